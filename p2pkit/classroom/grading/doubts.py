"""Reasons to doubt an automatic result, and the withholding of a doubted grade."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from msgspec import structs

from p2pkit.classroom.grading.result_facts import (
    CheckFailed,
    NewerPython,
    OtherExercises,
    WrongTicket,
)
from p2pkit.classroom.grading.results import CheckResult, Result
from p2pkit.classroom.grading.settings import Reason
from p2pkit.classroom.labs.lab import Lab
from p2pkit.classroom.labs.own_labs import is_own_lab

WITHHELD = "the points are withheld: "


class Doubt(NamedTuple):
    """Why a grade may be wrong."""

    why: str  # with the step that settles it; the same text for all who share it
    reason: Reason | None = None  # its word in the setting `accept`, if it has one
    effect: str = "let the points stand"  # of accepting it
    detail: str = ""  # what tells apart the students who share it


def withheld(result: Result, doubts: Sequence[Doubt]) -> Result:
    """Return a result without a grade, if there are doubts about it."""
    if not doubts:
        return result
    why = "; ".join(doubt.why for doubt in doubts)
    return structs.replace(result, refused=WITHHELD + why)


def doubts_about(result: Result, lab: Lab) -> Iterator[Doubt]:
    """Yield why the points that a result has lost may not be the student's doing."""
    lost = {check.id: check for check in result.checks if check.earned < check.points}
    if not lost:
        return
    newer = [fact for fact in result.facts or () if isinstance(fact, NewerPython)]
    if errors := [fact.error for fact in newer if fact.check in lost]:
        yield Doubt(
            "the code raised an error that a newer Python than the grader's may not "
            "raise; grade the download on the students' Python with --fresh, as "
            "docs/grading.md shows",
            "python",
            detail=errors[0],
        )
    personal = {check.id for check in lab if check._is_personal or is_own_lab(check)}
    answered = {check.id for check in lost.values() if _was_judged(check)}
    if result.has(WrongTicket) and personal & answered:
        yield Doubt(
            "the notebook was not released for this student with this secret, so its "
            "answers are about another run; if the secret or the roster's id column "
            "has changed, restore it and grade the download again",
            "secret",
        )
    if result.has(OtherExercises):
        yield Doubt(
            "the notebook has other exercises or points than the lab; grade it again "
            "with the --course that you released from",
            "edited-lab",
        )
    if result.has(CheckFailed):
        yield Doubt(
            "a check itself raised an error, which its page in review/ shows; correct "
            "the check and grade the download again",
            "check-error",
        )


def _was_judged(check: CheckResult) -> bool:
    return any(case.verdict.findings for case in check.cases)
