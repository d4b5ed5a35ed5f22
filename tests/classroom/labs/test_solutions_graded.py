"""A correct solution earns full points, both in its notebook and in the sandbox."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from p2pkit.classroom.grading.grader import Grader, Policy
from p2pkit.classroom.grading.notebooks import Submission
from p2pkit.classroom.lab_files import Course, released
from p2pkit.classroom.lab_files.release import export, personalized, run_in_process
from p2pkit.classroom.lab_files.verify import points_of, valid_cases
from p2pkit.classroom.labs import find
from p2pkit.classroom.sandbox import isolation
from p2pkit.harness import LocalSubject
from tests.support.sizes import large, slow

pytestmark = pytest.mark.usefixtures("one_processor")


COURSE = Course(Path(__file__).parents[3] / "labs")

SMALL = {"nodes": 8, "runs": 1}
"""Case sizes at which every check still starts processes, but only a few."""

ATTACKED = {"nodes": 16}
"""Size for cases with attackers, who would outnumber fewer honest nodes."""

STATISTICAL_SIZES = {
    ("lab3_chord", "3.2"): {"nodes": 24, "lookups": 20},
    ("lab5_failure_detection", "2.3"): {"runs": 10},
}
"""Larger sizes for checks that compare a mean with theory; small runs are too noisy."""

FAST_TO_GRADE = "lab0_wire", "lab2_search", "lab6_bandwidth"
"""Labs that are graded in seconds. Together they cover every kind of check."""

FAST_TO_CHECK = "lab1_gossip", "lab9_volunteers", "lab10_chain"
"""Labs that are checked in seconds without the sandbox; the others are slow."""

needs_sandbox = pytest.mark.skipif(
    isolation.why_no_seccomp() != "", reason=isolation.why_no_seccomp()
)


def shrink(slug: str, hidden: dict[str, list[Any]]) -> dict[str, list[Any]]:
    """Return a lab's hidden cases at the smallest sizes that remain meaningful."""
    small = SMALL | (ATTACKED if slug == "lab7_sybil_eclipse" else {})
    return {
        check_id: [
            replace(
                one,
                given=one.given | small | STATISTICAL_SIZES.get((slug, check_id), {}),
            )
            for one in cases
            # They work alike, but take seconds
            if find(slug)[check_id].kind != "sockets"
        ]
        for check_id, cases in hidden.items()
    }


@pytest.mark.timeout(120)  # all checks of a lab
@pytest.mark.parametrize(
    "slug", [one if one in FAST_TO_CHECK else slow(one) for one in COURSE.slugs]
)
def test_solution_earns_every_point_in_its_notebook(slug: str) -> None:
    lab, source = find(slug), personalized(COURSE.source(slug), "")
    hidden = shrink(slug, valid_cases(source, lab))
    namespace: dict[str, Any] = {"__name__": "__lab__"}

    assert run_in_process(export(source), namespace) == []

    subject = LocalSubject(namespace, lab.all_closed)
    for one in lab:
        assert points_of(lab, one, subject, "", hidden[one.id]) == one.points, one.id


def failed_checks(grader: Grader) -> dict[str, float]:
    """Grade a lab's solution; return the score of each check that lost points."""
    notebook = released(grader.source)
    for theirs, ours in zip(notebook.cells, grader.source.cells, strict=True):
        if theirs.metadata.get("nbgrader", {}).get("solution"):
            theirs.source = ours.source
    submission = Submission(Path("ada.ipynb"), "ada", grader.lab.slug)

    result = grader.grade(submission, json.dumps(notebook).encode())

    assert len(result.checks) == len(grader.lab.checks)
    return {one.id: one.earned for one in result.checks if one.earned < one.points}


@needs_sandbox
@pytest.mark.timeout(300)  # a process for each node of each hidden case
@pytest.mark.parametrize(
    "slug", [one if one in FAST_TO_GRADE else large(one) for one in COURSE.slugs]
)
def test_solution_earns_every_point_from_the_grader(slug: str) -> None:
    grader = Grader(COURSE, slug, Policy("a secret"))
    grader.hidden = shrink(slug, grader.hidden)

    assert failed_checks(grader) == {}


@needs_sandbox
@pytest.mark.thorough
@pytest.mark.timeout(900)  # hidden cases at full size
@pytest.mark.parametrize("slug", COURSE.slugs)
def test_solution_earns_every_point_in_cases_of_full_size(slug: str) -> None:
    assert failed_checks(Grader(COURSE, slug, Policy("a secret"))) == {}
