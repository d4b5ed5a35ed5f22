"""End-to-end grading: a submission earns points for what its code does."""

from pathlib import Path
from typing import Any

import nbformat
import pytest

from p2pkit.classroom.grading.notebooks import Submission
from p2pkit.classroom.grading.results import Result
from p2pkit.classroom.grading.running.grader import Examiner, Grader, Policy
from p2pkit.classroom.lab_files import Course, released
from p2pkit.classroom.labs.modules import LABS_PACKAGE
from p2pkit.classroom.sandbox.sandbox import Sandbox
from tests.support.sandbox import needs_sandbox

COURSE = Course(Path(__file__).parents[4] / "labs")
SLUG = "lab1_gossip"

pytestmark = [
    pytest.mark.slow,
    pytest.mark.usefixtures("one_processor"),
    needs_sandbox,
    pytest.mark.timeout(120),  # hundreds of processes
]


@pytest.fixture(scope="module")
def grader() -> Grader:
    return Grader(COURSE, SLUG, Policy(secret="of the tests"))


def graded(grader: Grader, notebook: Any) -> Result:
    submission = Submission(Path("ada.ipynb"), "ada", SLUG)
    return grader.grade(submission, nbformat.writes(notebook, version=4).encode())


def test_unmodified_notebook_earns_no_points(grader: Grader) -> None:
    result = graded(grader, released(grader.source))

    assert result.earned == 0
    assert result.refused == ""
    assert result.notes == ()
    assert "not written yet" in result.checks[0].cases[0].verdict.stopped


def test_partly_correct_class_earns_partial_credit(grader: Grader) -> None:
    source = grader.source
    notebook = released(source)
    for theirs, ours in zip(notebook.cells, source.cells, strict=True):
        mark = theirs.metadata.get("nbgrader", {})
        if mark.get("grade_id") == "push":
            wrong = "self.pick(self.config.fanout)[:1]"  # sends to only one peer
            theirs.source = ours.source.replace("self.pick(self.config.fanout)", wrong)

    left = grader.restore("ada", nbformat.writes(notebook, version=4).encode())
    with Sandbox([f"{LABS_PACKAGE}.{SLUG}"]) as sandbox:
        sandbox.load(left.code.cells)
        tickets = grader.tickets("ada")
        examiner = Examiner(
            grader.lab, grader.hidden, tickets, sandbox, left.code, grader.policy
        )
        result = examiner.check(grader.lab["1.1"])

    assert [case.hidden for case in result.cases] == [False, True]
    assert 0 < result.earned < 7
