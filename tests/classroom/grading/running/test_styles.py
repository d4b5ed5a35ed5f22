"""A correct solution earns every point, however it is formatted and arranged."""

import ast
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from nbformat.v4 import new_code_cell

from p2pkit.classroom.grading.notebooks import Submission
from p2pkit.classroom.grading.running.grader import Grader, Policy
from p2pkit.classroom.lab_files import marked
from tests.classroom.grading.cheats.builders import (
    COURSE,
    bytes_of,
    cell,
    insert_cell,
    solved,
)
from tests.classroom.labs.solutions import shrink
from tests.support.sandbox import needs_sandbox
from tests.support.sizes import large

pytestmark = [
    pytest.mark.slow,
    pytest.mark.usefixtures("one_processor", "shared_fork_servers"),
    needs_sandbox,
]

HELPER = """\
try:
    from operator import getitem
except ImportError:
    getitem = None
READY = {}
for step in range(3):
    READY[step] = step
%timeit -n1 -r1 getitem(READY, 1)"""

MAGICS = (
    "%%time\n{}",
    "%matplotlib inline\nimport matplotlib.pyplot as plt\nplt.figure()\n{}\nmax?",
    "took = %time len([])\n!echo ready\n{}",
)


def formatted(source: str, width: int) -> str:
    command = [sys.executable, "-m", "ruff", "format", f"--line-length={width}", "-"]
    options: Any = {"capture_output": True, "text": True, "check": True}
    return subprocess.run([*command, "--isolated"], input=source, **options).stdout


def with_helper(source: str) -> str:
    """Return a cell whose functions fail unless the helper cell has run."""
    tree = ast.parse(source)
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef):
            node.body[:0] = ast.parse("getitem(READY, 2)").body
    return ast.unparse(tree)


def restyled(slug: str, width: int) -> Any:
    notebook = solved(slug)
    code = [(one, mark) for one, mark in marked(notebook) if one.cell_type == "code"]
    answers = [one for one, mark in code if mark.solution]
    for number, one in enumerate(answers):
        text = formatted(with_helper(one.source), width)
        one.source = MAGICS[(number + width) % 3].replace("{}", text)
    notebook.cells.insert(notebook.cells.index(answers[0]), new_code_cell(HELPER))
    return notebook


def failed_checks(
    slug: str, notebook: Any, only: tuple[str, ...] = ()
) -> dict[str, float]:
    grader = Grader(COURSE, slug, Policy("a secret"), only)
    grader.hidden = shrink(slug, grader.hidden)
    result = grader.grade(Submission(Path(), "ada", slug), bytes_of(notebook))
    assert result.checks, result.refused
    return {one.id: one.earned for one in result.checks if one.earned < one.points}


@pytest.mark.timeout(900)  # all checks of a lab
@pytest.mark.parametrize(
    ("slug", "width"),
    [
        (slug, width) if (slug, width) == ("lab0_wire", 30) else large(slug, width)
        for slug in COURSE.slugs
        for width in (30, 61, 122)
    ],
)
def test_reformatted_solution_with_magics_and_helpers_earns_full_points(
    slug: str, width: int
) -> None:
    assert failed_checks(slug, restyled(slug, width)) == {}


RIGHT = "def tick(own, heard=0):\n    return max(own, heard) + 1"
WRONG = "def tick(own, heard=0):\n    return own"


@pytest.mark.parametrize(
    ("in_place", "added", "before", "expected"),
    [
        (WRONG, RIGHT, "check-1-2", {}),  # what Run All shows
        (RIGHT, WRONG, "check-1-2", {}),  # an old copy
        (RIGHT, "tick = None", "answers", {}),  # a later experiment
        (WRONG, RIGHT, "answers", {"1.2": 0.0}),  # the check never saw it
    ],
)
def test_grader_picks_the_right_one_of_duplicate_definitions(
    in_place: str, added: str, before: str, expected: dict[str, float]
) -> None:
    notebook = solved("lab0_wire")
    cell(notebook, "tick").source = in_place
    insert_cell(notebook, added, before)

    assert failed_checks("lab0_wire", notebook, ("1.2",)) == expected


def test_answer_is_graded_with_its_value_at_the_check_cell() -> None:
    notebook = solved("lab0_wire")
    insert_cell(notebook, "right = answer_1\nanswer_1 = -1", "check-3-1")
    notebook.cells.append(new_code_cell("answer_1 = right\nanswer_2 = -1"))
    only = ("2.1", "2.2", "2.3", "2.4", "2.5", "3.1", "3.2")

    assert failed_checks("lab0_wire", notebook, only) == {"3.1": 0.0}
