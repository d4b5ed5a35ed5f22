"""The README's examples run, and it and the table of layers state true sizes."""

import re
import subprocess
import sys

import pytest

from tests.repository import tree

TEXT = " ".join((tree.ROOT / "README.md").read_text("utf-8").split())
LISTINGS = [tree.ROOT / one for one in re.findall(r"p2pkit/textbook/\w+\.py", TEXT)]


def lines_of(files):
    return sum(map(tree.line_count, files))


def test_the_size_of_the_listings_is_a_fair_rounding():
    (stated,) = re.findall(r"five listings have about (\d+) lines", TEXT)

    assert int(stated) == pytest.approx(lines_of(LISTINGS), rel=0.1)


def test_the_sizes_of_the_layers_are_fair_roundings():
    page = (tree.ROOT / "docs/architecture.md").read_text("utf-8")
    rows = re.findall(r"\| (?:kit|add-on) \| (.*?) \| (.*?) \|", page)

    assert rows
    for packages, stated in rows:
        folders = [tree.PACKAGE / name for name in re.findall(r"\w+", packages)]
        lines = sum(lines_of(folder.rglob("*.py")) for folder in folders)
        assert int(stated.replace(",", "")) == pytest.approx(lines, rel=0.1), packages


@pytest.mark.slow
@pytest.mark.sockets
@pytest.mark.essential
def test_the_examples_run_one_after_the_other(tmp_path, monkeypatch):
    readme = (tree.ROOT / "README.md").read_text("utf-8")
    program = "".join(re.findall(r"```python\n(.*?)```", readme, re.S))
    monkeypatch.setenv("BROWSER", "true")  # a command that opens nothing

    command = [sys.executable, "-c", program]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True)

    assert (done.returncode, done.stderr) == (0, b"")
    assert b"KRPC" in done.stdout
    assert "step-1" in (tmp_path / "route.html").read_text("utf-8")


def test_the_excerpt_stands_in_the_textbook_file():
    (excerpt,) = re.findall(r"```py (.*?) ```", TEXT)
    source = (tree.PACKAGE / "textbook" / "rumor.py").read_text("utf-8")

    assert excerpt in " ".join(source.split())
