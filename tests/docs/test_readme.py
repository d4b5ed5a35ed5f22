"""The README's examples run, its sizes are true, and its map of folders is whole."""

import re
import subprocess
import sys

import pytest

from tests.repository import tree

TEXT = " ".join((tree.ROOT / "README.md").read_text("utf-8").split())
LISTINGS = {tree.ROOT / one for one in re.findall(r"p2pkit/textbook/\w+\.py", TEXT)}


def lines_of(files):
    return sum(map(tree.line_count, files))


def test_the_size_of_the_listings_is_a_fair_rounding():
    (stated,) = re.findall(r"textbook listings have about (\d+) lines", TEXT)

    assert int(stated) == pytest.approx(lines_of(LISTINGS), rel=0.1)


def test_the_sizes_of_kit_and_addons_are_fair_roundings():
    (stated,) = re.findall(r"of ([\d,]+) lines of Python, with \S+ of ([\d,]+)", TEXT)
    kit = sum(lines_of((tree.PACKAGE / name).rglob("*.py")) for name in tree.KIT)
    addons = lines_of(tree.PACKAGE.rglob("*.py")) - kit

    sizes = [int(size.replace(",", "")) for size in stated]
    assert sizes == pytest.approx([kit, addons], rel=0.1)


@pytest.mark.parametrize("page", ["README.md", "docs/architecture.md"])
def test_the_table_of_parts_has_every_package(page):
    text = (tree.ROOT / page).read_text("utf-8")
    packages = [path.parent.name for path in tree.PACKAGE.glob("*/__init__.py")]
    listed = []

    for part, cell in re.findall(r"\| (kit|add-on) \| (.*?) \|", text):
        names = re.findall(r"\w+", cell)
        assert {name in tree.KIT for name in names} == {part == "kit"}, cell
        listed += names

    assert sorted(listed) == sorted(packages)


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
