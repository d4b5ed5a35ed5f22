"""A visible case that runs again with other parameters shows them to the code."""

import json
from pathlib import Path

import pytest

from p2pkit.classroom.grading.notebooks import Submission
from p2pkit.classroom.grading.running.grader import Grader, Policy
from p2pkit.classroom.lab_files import marked
from p2pkit.classroom.labs import find
from p2pkit.classroom.sandbox.child import Cell
from p2pkit.classroom.sandbox.portable import Request, run_check
from tests.classroom.labs.solutions import COURSE
from tests.support.sandbox import needs_sandbox

SLUG = "lab8_swarm"

pytestmark = [
    pytest.mark.slow,
    pytest.mark.parametrize(
        ("slots", "share"), [("lab.parameters.slots", 1), ("SLOTS", 1), ("3", 0)]
    ),
]


def solution_with(slots):
    notebook = COURSE.source(SLUG)
    [cell] = [cell for cell, mark in marked(notebook) if mark.grade_id == "trader"]
    cell.source = cell.source.replace("self.config.slots", slots)
    cell.source = f"SLOTS = lab.parameters.slots\n{cell.source}"
    return notebook


def test_notebook_rejects_only_a_fixed_size(slots, share):
    lab = find(SLUG)
    code = {mark.grade_id: cell.source for cell, mark in marked(solution_with(slots))}
    names = "setup", "open", "taker", "picker", "trader"
    cells = [Cell(number, name, code[name]) for number, name in enumerate(names, 1)]
    package = f"p2pkit.classroom.labs.{SLUG}"
    request = Request(package, "3.1", lab.case("3.1", "ada"), cells, set())

    verdict = run_check(request, [package], lab.all_closed).verdict

    assert (verdict.share, verdict.stopped) == (share, "")


@needs_sandbox
def test_grader_rejects_only_a_fixed_size(slots, share):
    grader = Grader(COURSE, SLUG, Policy("a secret"), only=["1.1", "3.1"])
    data = json.dumps(solution_with(slots)).encode()

    result = grader.grade(Submission(Path("ada.ipynb"), "ada", SLUG), data)

    assert result.checks[-1].cases[0].verdict.share == share
    assert result.checks[-1].earned == 10 * share
