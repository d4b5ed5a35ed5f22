"""Check the solutions of the course's labs at small sizes."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

from p2pkit.classroom.grading.notebooks import Submission
from p2pkit.classroom.grading.running.grader import Grader
from p2pkit.classroom.lab_files import Course, released
from p2pkit.classroom.labs import find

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
