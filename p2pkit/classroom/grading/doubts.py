"""Reasons to doubt an automatic result, and the withholding of a doubted grade."""

import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from msgspec import structs

from p2pkit.classroom.grading.restoring import LOST_CUT
from p2pkit.classroom.grading.results import CheckResult, Result
from p2pkit.classroom.grading.settings import Reason
from p2pkit.classroom.labs._own_labs import is_own_lab
from p2pkit.classroom.labs.lab import Lab

WITHHELD = "the points are withheld: "

# Stored results have these texts at the start of a note.
NEWER_PYTHON = "this notebook ran on a newer Python than the grader"
OTHER_PYTHON = "this notebook shows more points than the grader gave"
WRONG_TICKET = "this notebook was released for another student, or with another secret"

CHECK_FAILED = re.compile(r"check \S+ itself failed: ")

VERSION_ERROR = re.compile(
    r"\b(Attribute|Import|ModuleNotFound|Name|Syntax|Type|Value|Pattern)Error\b"
    r"(?!.*'NoneType')|\braised error\b"
)
"""The errors that an older Python raises for a newer name, argument or format."""


class Doubt(NamedTuple):
    """Why a grade may be wrong."""

    why: str  # with the step that settles it; the same text for all who share it
    reason: Reason | None = None  # its word in the setting `accept`, if it has one
    effect: str = "let the points stand"  # of accepting it


def withheld(result: Result, doubts: Sequence[Doubt]) -> Result:
    """Return a result without a grade, if there are doubts about it."""
    if not doubts:
        return result
    why = "; ".join(doubt.why for doubt in doubts)
    return structs.replace(result, refused=WITHHELD + why)


def doubts_about(result: Result, lab: Lab) -> Iterator[Doubt]:
    """Yield why the points that a result has lost may not be the student's doing."""
    lost = _lost(result)
    if not lost:
        return

    def has_note(*starts: str) -> bool:
        return any(note.startswith(starts) for note in result.notes)

    if has_note(NEWER_PYTHON, OTHER_PYTHON) and version_error(result):
        yield Doubt(
            "the code raised an error that a newer Python than the grader's may not "
            "raise; grade the download on the students' Python with --fresh, as "
            "docs/grading.md shows",
            "python",
        )
    personal = {check.id for check in lab if check._is_personal or is_own_lab(check)}
    answered = {check.id for check in lost if _was_judged(check)}
    if has_note(WRONG_TICKET) and personal & answered:
        yield Doubt(
            "the notebook was not released for this student with this secret, so its "
            "answers are about another run; if the secret or the roster's id column "
            "has changed, restore it and grade the download again",
            "secret",
        )
    if has_note(LOST_CUT) or _lacks_exercise(result):
        yield Doubt(
            "the notebook has other exercises or points than the lab; grade it again "
            "with the --course that you released from",
            "edited-lab",
        )
    if any(map(CHECK_FAILED.match, result.notes)):
        yield Doubt(
            "a check itself raised an error, which its page in review/ shows; correct "
            "the check and grade the download again",
            "check-error",
        )


def version_error(result: Result) -> str:
    """Return an error that cost points, and that another Python may not raise."""
    verdicts = [case.verdict for check in _lost(result) for case in check.cases]
    if not verdicts:
        return ""
    stops = [verdict.stopped for verdict in verdicts if verdict.stopped]
    findings = [finding for verdict in verdicts for finding in verdict.findings]
    failures = [finding.measured for finding in findings if not finding.holds]
    problems = [cell.problem for cell in result.cells]
    errors = [*filter(VERSION_ERROR.search, [*stops, *failures, *problems])]
    if stops:  # a cell that cannot be parsed defines nothing, so its checks stop
        errors += [note for note in result.notes if " is not Python" in note]
    return errors[0] if errors else ""


def _lost(result: Result) -> list[CheckResult]:
    return [check for check in result.checks if check.earned < check.points]


def _was_judged(check: CheckResult) -> bool:
    return any(case.verdict.findings for case in check.cases)


def _lacks_exercise(result: Result) -> bool:
    """Return whether an exercise is missing with its check, as in another release."""
    endings = {note.rpartition(" is missing: ")[2] for note in result.notes}
    return {"it is an exercise", "it was restored"} <= endings
