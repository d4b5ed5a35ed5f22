"""docs/kit.md stays short, its names exist, and its examples print what it says."""

import ast
import re
import subprocess
import sys
from doctest import ELLIPSIS, OutputChecker

import pytest

from tests.docs.surface import find
from tests.repository import tree

PAGE = (tree.ROOT / "docs" / "kit.md").read_text("utf-8")
ROW = re.compile(r"^\| `([\w.]+)` \| `([\w.]+)` \|", re.M)
EXAMPLE = re.compile(r"^```python\n(.*?)^```\n(?:\n```text\n(.*?)^```$)?", re.M | re.S)
SECTIONS = dict(re.findall(r"^## (.+?)\n(.*?)(?=^## |\Z)", PAGE, re.M | re.S))
GROUPS = [
    "Cluster", "Protocols", "Faults", "View", "Capture", "Checks", "Your own protocol",
]  # fmt: skip
NAMES = ROW.findall(PAGE)


def test_documented_core_api_has_about_30_names_from_at_most_5_modules():
    assert 25 <= len(set(NAMES)) == len(NAMES) <= 35
    assert len({module for _, module in NAMES}) <= 5
    assert [title for title, text in SECTIONS.items() if ROW.search(text)] == GROUPS


def test_every_documented_core_api_name_is_defined():
    for name, module in NAMES:
        assert find(f"{module}.{name}").__module__.split(".")[1] in tree.KIT, name


def test_examples_import_only_documented_core_api_names():
    imported = {
        (one.name, getattr(node, "module", None))
        for code, _ in EXAMPLE.findall(PAGE)
        for node in ast.walk(ast.parse(code))
        if isinstance(node, ast.Import | ast.ImportFrom)
        for one in node.names
    }

    assert imported <= {(name.partition(".")[0], module) for name, module in NAMES}


@pytest.mark.slow
@pytest.mark.sockets
@pytest.mark.parametrize("group", GROUPS)
def test_example_runs_as_a_script(group, tmp_path, monkeypatch):
    ((code, expected),) = EXAMPLE.findall(SECTIONS[group])
    (tmp_path / "example.py").write_text(code, "utf-8")
    monkeypatch.setenv("BROWSER", "true")  # a command that opens nothing

    done = subprocess.run(
        [sys.executable, "example.py"], cwd=tmp_path, capture_output=True, text=True
    )

    assert (done.returncode, done.stderr) == (0, "")
    assert OutputChecker().check_output(expected or "...", done.stdout, ELLIPSIS)
    for name in re.findall(r'\.save\("(.+?)"\)', code):
        assert (tmp_path / name).stat().st_size
