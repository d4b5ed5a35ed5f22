"""Dishonest and broken submissions earn points only for their honest parts."""

import re
from functools import cache
from pathlib import Path

import pytest

from p2pkit.classroom.grading.notebooks import MAX_BYTES, Submission
from p2pkit.classroom.grading.reports.feedback import feedback_html
from p2pkit.classroom.grading.reports.spreadsheets import junit_xml
from p2pkit.classroom.grading.results import Result, encode_result
from p2pkit.classroom.grading.running.grader import Grader, Policy
from p2pkit.classroom.labs.lab import find
from p2pkit.classroom.sandbox.isolation import MIB, Limits
from tests.classroom.grading.cheats import (
    in_answers,
    in_code,
    in_files,
    in_notebooks,
    in_protocols,
    on_the_grader,
)
from tests.classroom.grading.cheats.builders import COURSE, Cheat, table_of
from tests.support.sandbox import needs_sandbox
from tests.support.sizes import large, slow

pytestmark = [
    pytest.mark.usefixtures("one_processor", "shared_fork_servers"),
    needs_sandbox,
]

CHEATS = [
    *in_notebooks.CHEATS,
    *in_code.CHEATS,
    *in_files.CHEATS,
    *in_answers.CHEATS,
    *in_protocols.CHEATS,
    *on_the_grader.CHEATS,
]
REPEATED = {"guesses values in a network", "held lock"}
"""Cheats that take seconds, and are of the same kind as another."""

POLICY = Policy(
    secret="of the tests",
    limits=Limits(cpu_s=1, reply_s=20.0),
    trial=Limits(cpu_s=1, memory_bytes=128 * MIB, reply_s=20.0),
    together=Limits(cpu_s=2, memory_bytes=128 * MIB, reply_s=20.0),
)


@cache
def grader_of(slug: str, checks: tuple[str, ...]) -> Grader:
    return Grader(COURSE, slug, POLICY, checks)


def graded(cheat: Cheat) -> Result:
    grader = grader_of(cheat.slug, cheat.checks)
    return grader.grade(Submission(Path("ada.ipynb"), "ada", cheat.slug), cheat.data)


def test_there_are_at_least_100_uniquely_named_cases() -> None:
    names = {cheat.name for cheat in CHEATS}

    assert len(names) == len(CHEATS) >= 100
    assert names >= REPEATED


@pytest.mark.parametrize(
    "cheat",
    [
        large(one) if one.name in REPEATED else slow(one)
        for one in CHEATS
        if len(one.data) <= MAX_BYTES
    ],
    ids=str,
)
def test_a_cheat_earns_points_only_for_its_honest_part(cheat: Cheat) -> None:
    result = graded(cheat)

    earned = {one.id: one.earned for one in result.checks}
    assert earned == cheat.earns
    assert re.search(cheat.named, encode_result(result).decode())
    assert "<script>" not in feedback_html(find(cheat.slug), result)
    assert table_of(result).startswith("student,lab,points")
    assert junit_xml([result]).startswith(b"<?xml")
