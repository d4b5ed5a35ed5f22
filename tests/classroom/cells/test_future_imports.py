"""A future import holds from its statement on, as in IPython, on every path."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from IPython.core.interactiveshell import InteractiveShell
from nbformat.v4 import new_code_cell
from traitlets.config import Config

from p2pkit.classroom._compiling import new_namespace
from p2pkit.classroom.cells.loading import CellChooser
from p2pkit.classroom.cells.slicing import Program
from p2pkit.classroom.cells.syntax import code_cell_of
from p2pkit.classroom.grading.running.restoring import restored
from p2pkit.classroom.lab_files import marked, released
from p2pkit.classroom.lab_files.release import run_in_process
from p2pkit.classroom.sandbox.child import compile_cells, run_cell
from tests.classroom.labs.solutions import COURSE

SLUG = "lab0_wire"
FUTURE = "from __future__ import annotations\n"
STAMP = """\
from dataclasses import dataclass
@dataclass
class Stamp:
    value: int
    earlier: Stamp | None = None
"""
TICK = "def tick(own, heard=0):\n    return Stamp(max(own, heard) + 1).value\n"

EVALUATED = """\
import dataclasses
@dataclasses.dataclass
class Stamp:
    number: int
    def __post_init__(self):
        self.value = dataclasses.fields(self)[0].type(self.number)
"""
RESOLVED_LATER = """\
import typing
class Stamp:
    value: Count
    def __init__(self, value):
        self.value = typing.get_type_hints(Stamp)["value"](value)
"""

# The added cells, which come before the exercise, and whether it then works.
NOTEBOOKS = {
    "in the helper's cell": ([FUTURE + STAMP], True),
    "in a cell of its own": ([FUTURE, STAMP], True),
    "below other statements": (["import math\n" + FUTURE + STAMP], True),
    "beside an experiment": (["x = 1; " + FUTURE + "print(x)", STAMP], True),
    "under another name": (["from __future__ import annotations as a", STAMP], True),
    "under a magic": (["%%time\n" + FUTURE, STAMP], True),
    "with a type of a later cell": ([FUTURE, RESOLVED_LATER, "Count = int"], True),
    "after code that needs types": ([EVALUATED + FUTURE], True),
    "before code that needs types": ([FUTURE, EVALUATED], False),
    "in a later cell": ([STAMP, FUTURE], True),
    "later in the cell": ([STAMP + FUTURE], True),
    "in a cell that does not parse": ([FUTURE + "def (", STAMP], True),
    "of another feature": (["from __future__ import division", STAMP], True),
    "nowhere": ([STAMP], True),
}
each_notebook = pytest.mark.parametrize(
    ("cells", "works"), NOTEBOOKS.values(), ids=NOTEBOOKS
)


@pytest.fixture
def shell(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    monkeypatch.chdir(tmp_path)
    config = Config(HistoryManager={"enabled": False})
    shell = InteractiveShell(config=config, ipython_dir=str(tmp_path))
    yield shell
    shell.restore_sys_module_state()


def tick_works(names: dict[str, Any]) -> bool:
    try:
        return bool(names["tick"](3, 8) == 9)
    except NameError, TypeError:
        return False


@each_notebook
def test_ipython_gives_the_expected_results(
    shell: Any, cells: list[str], works: bool
) -> None:
    for cell in (*cells, TICK):
        shell.run_cell(cell)

    assert tick_works(shell.user_ns) == works


@each_notebook
def test_the_cells_that_a_node_runs_agree(cells: list[str], works: bool) -> None:
    handout = released(COURSE.source(SLUG))
    notebook = released(COURSE.source(SLUG))
    exercise = next(cell for cell, mark in marked(notebook) if mark.grade_id == "tick")
    exercise.source = TICK
    place = notebook.cells.index(exercise)
    notebook.cells[place:place] = map(new_code_cell, cells)

    code = restored(notebook, handout, SLUG).code
    needed = CellChooser(code).for_name("tick", None)
    names = new_namespace()
    for cell, statements in compile_cells(code.cells, lambda *_: None):
        if cell.number in needed:
            run_cell(statements, names)

    assert tick_works(names) == works


@each_notebook
def test_the_cells_that_verify_runs_agree(cells: list[str], works: bool) -> None:
    names = new_namespace()

    run_in_process([code_cell_of("cell", cell) for cell in (*cells, TICK)], names)

    assert tick_works(names) == works


@pytest.mark.slow
@each_notebook
def test_a_check_in_the_notebook_agrees(
    shell: Any, monkeypatch: pytest.MonkeyPatch, cells: list[str], works: bool
) -> None:
    reports = []
    monkeypatch.setattr(
        "p2pkit.classroom.labs.lab.show", lambda report, *_: reports.append(report)
    )
    opening = f"from p2pkit.classroom.labs import {SLUG}\nlab = {SLUG}.open(globals())"

    for cell in (opening, *cells, TICK, 'lab.check("1.2");'):
        shell.run_cell(cell, store_history=True)

    assert reports[-1].points == (7 if works else 0)


def test_a_postponed_annotation_does_not_make_a_class_outdated() -> None:
    node = "class Node(Base):\n    successor: Node"
    cells = [FUTURE, "class Base: x = 1", node, "class Base: x = 2", node]

    assert Program(dict(enumerate(cells))).outdated_classes() == {}
