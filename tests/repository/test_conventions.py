"""Packages import only lower layers, and tests never sleep."""

import ast
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.repository import tree

# Maps a path to why it may sleep. "path:line" keys would change with every edit.
EXCEPTIONS: dict[str, str] = {}


def sleep_lines(module: ast.Module) -> Iterator[int]:
    """Yield the lines that call or import ``time.sleep``."""
    for node in ast.walk(module):
        match node:
            case ast.Attribute(value=ast.Name(id="time"), attr="sleep"):
                yield node.lineno
            case ast.ImportFrom(module="time", names=names):
                yield from [node.lineno for n in names if n.name == "sleep"]


@pytest.mark.slow
def test_no_test_waits_by_sleeping() -> None:
    found = [
        f"{name}:{line}"
        for path in tree.python_files(tree.TESTS)
        if (name := tree.name_of(path)) not in EXCEPTIONS
        if b"sleep" in path.read_bytes()  # parsing every file takes seconds
        for line in sleep_lines(tree.parse(path))
    ]

    assert found == []


def test_sleep_is_detected_in_both_import_styles() -> None:
    module = ast.parse("import time\ntime.sleep(1)\nfrom time import sleep\n")

    assert sorted(sleep_lines(module)) == [2, 3]


# Searched as text, to cover pages, notebooks and programs that are given as strings.
TEST_FILE_IMPORT = re.compile(
    r"""
    \btests(\.\w+)*\.test_\w+                # its dotted name, anywhere
    | from\ \.[\w.]*\btest_\w+\ import       # a relative import of its names
    | from\ (tests\b|\.)[\w.]*\ import       # an import from its package,
      (\ \([^)]*|[\w ,]*)\btest_\w+          # with or without parentheses
    """,
    re.VERBOSE,
)


@pytest.mark.slow
def test_nothing_imports_from_a_test_file() -> None:
    found = [
        f"{tree.name_of(path)}: {match[0]}"
        for path in tree.repository_files()
        if path.suffix in (".py", ".md", ".ipynb")
        for match in TEST_FILE_IMPORT.finditer(path.read_text(encoding="utf-8"))
    ]

    assert found == [], "move what is shared to a support module beside the tests"


@pytest.mark.parametrize(
    "source",
    [
        "from tests.sim.{} import run",
        "import tests.sim.{}",
        "from tests.sim import {} as other",
        "from tests.sim import (\n    clocks,\n    {},\n)",
        "from .{} import run",
        "from . import clocks, {}",
        'code = "from tests.sim.{} import run; run()"',
        'import_module("tests.sim.{}")',
    ],
)
def test_an_import_is_detected_only_if_it_names_a_test_file(source: str) -> None:
    assert TEST_FILE_IMPORT.search(source.format("test_gossip"))
    assert not TEST_FILE_IMPORT.search(source.format("latest_gossip"))


@pytest.mark.slow
def test_the_import_contracts_hold() -> None:
    lint_imports = Path(sys.executable).with_name("lint-imports")

    run = subprocess.run(
        # Its cache does not notice an import under `if TYPE_CHECKING`.
        [lint_imports, "--no-logo", "--no-cache"],
        cwd=tree.ROOT,
        capture_output=True,
        text=True,
    )

    assert run.returncode == 0, run.stdout + run.stderr


def eager_imports(module: ast.AST) -> Iterator[str]:
    """Yield the modules that a module imports at load time."""
    for node in ast.iter_child_nodes(module):
        match node:
            case ast.Import(names=names):
                yield from [one.name for one in names]
            case ast.ImportFrom(module=str(name), names=names):
                yield from [name, *(f"{name}.{one.name}" for one in names)]
            case ast.If(test=ast.Name(id="TYPE_CHECKING")):
                pass
            case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.expr():
                pass
            case _:
                yield from eager_imports(node)


def test_scapy_layers_are_imported_lazily() -> None:
    folder = tree.PACKAGE / "observe" / "capture" / "layers"
    loading = [
        f"{tree.name_of(path)}: {name}"
        for path in tree.python_files(tree.PACKAGE)
        if not path.is_relative_to(folder) and b"layers" in path.read_bytes()
        for name in eager_imports(tree.parse(path))
        if name.startswith("p2pkit.observe.capture.layers")
    ]

    assert loading == []


def test_every_scapy_layer_file_has_a_license_header() -> None:
    folder = tree.PACKAGE / "observe" / "capture" / "layers"
    files = tree.python_files(folder)
    line = "# SPDX-License-Identifier: GPL-2.0-only"

    assert (folder / "LICENSE.md").is_file()
    assert len(files) > 5
    assert [one for one in files if not one.read_text().startswith(line)] == []
