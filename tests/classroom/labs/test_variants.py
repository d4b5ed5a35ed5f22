"""The lectures' ways pass, the hints' mistakes fail, and neither does so by luck.

A lab's ``variants.toml`` lists edits of its solution, and what they earn at the checks
that they concern. Unlike the files in ``wrong/``, they are not graded as whole labs.
"""

import re
import tomllib
from collections.abc import Sequence
from functools import cache
from typing import Any

import msgspec
import pytest

from p2pkit.classroom.lab_files import marked
from p2pkit.classroom.lab_files.verify import (
    CellEdit,
    WrongAnswer,
    apply_wrong_answer,
    read_wrong,
    valid_cases,
)
from p2pkit.classroom.labs import find
from p2pkit.classroom.labs.check import earned
from p2pkit.classroom.labs.lab import hidden_ticket_of, ticket_of
from p2pkit.harness import LocalSubject
from p2pkit.harness.scenarios.student_calls import watched
from tests.classroom.labs.solutions import COURSE

STUDENTS = [f"s{number:02}" for number in range(40)]
GIVEN_CELLS = ("setup", "hosted", "rewrite")  # what the solutions need in order to run

CHEAP_CHECKS = [
    ("lab0_wire", "2.3"),
    ("lab6_bandwidth", "1.2"),
    ("lab13_project", "4.1"),
]
"""Checks that are tried with all students, besides those of the kind "one peer"."""


class Variant(msgspec.Struct, forbid_unknown_fields=True):
    says: str
    earns: dict[str, float]  # by check
    edits: tuple[CellEdit, ...]


source_of = cache(COURSE.source)


@cache
def variants_of(slug: str) -> dict[str, Variant]:
    text = COURSE.source_path(slug).with_name("variants.toml").read_text("utf-8")
    return msgspec.convert(tomllib.loads(text), dict[str, Variant])


def edited(slug: str, edits: tuple[CellEdit, ...]) -> LocalSubject:
    """Load an edited solution, without the runs that answer the lab's questions."""
    notebook = apply_wrong_answer(source_of(slug), WrongAnswer("", {}, edits))
    names: dict[str, Any] = {"__name__": "__lab__"}
    for cell, mark in marked(notebook):
        is_exercise = mark.solution and not re.search(r"answer_\d", cell.source)
        if cell.cell_type == "code" and (is_exercise or mark.grade_id in GIVEN_CELLS):
            exec(cell.source, names)
    return LocalSubject(names, find(slug).all_closed)


def points(
    slug: str, check_id: str, edits: tuple[CellEdit, ...], students: Sequence[str]
) -> set[tuple[float, float]]:
    """Return the points that the students are shown at a check, with their grades."""
    lab = find(slug)
    check = lab[check_id]
    hidden = valid_cases(source_of(slug), lab)[check_id]
    subject = edited(slug, edits)
    found = set()
    for student in students:
        ticket = ticket_of(student, "")
        hidden_ticket = hidden_ticket_of(student, "")
        cases = [lab.case(check_id, ticket)]
        cases += [lab.case(check_id, ticket, hidden_ticket, x.given) for x in hidden]
        with watched():
            verdicts = [check.examine(subject, case) for case in cases]
        found.add((earned(check.points, verdicts[0]), earned(check.points, *verdicts)))
    return found


def one_peer_checks() -> list[tuple[str, str]]:
    named = {
        (slug, check_id)
        for slug in COURSE.slugs
        for variant in variants_of(slug).values()
        for check_id in variant.earns
    }
    return [(slug, x) for slug, x in sorted(named) if find(slug)[x].kind == "one peer"]


@pytest.mark.slow
@pytest.mark.timeout(240)  # a few variants need whole networks
@pytest.mark.parametrize("slug", COURSE.slugs)
def test_variants_earn_their_points(slug: str) -> None:
    for name, variant in variants_of(slug).items():
        for check_id, due in variant.earns.items():
            found = points(slug, check_id, variant.edits, STUDENTS[:1])

            assert found == {(due, due)}, f"{name} at {check_id}"


@pytest.mark.thorough
@pytest.mark.timeout(1800)  # a dozen answers, each for all students
@pytest.mark.parametrize(("slug", "check_id"), one_peer_checks() + CHEAP_CHECKS)
def test_all_students_earn_the_same_points(slug: str, check_id: str) -> None:
    full = find(slug)[check_id].points
    answers = {"solution": Variant("", {check_id: full}, ()), **variants_of(slug)}
    for name, variant in answers.items():
        if (due := variant.earns.get(check_id)) is not None:
            assert points(slug, check_id, variant.edits, STUDENTS) == {(due, due)}, name
    for path in COURSE.wrong_paths(slug):
        wrong = read_wrong(path)
        if check_id in wrong.loses:  # some are meant to pass the visible case
            found = points(slug, check_id, wrong.edits, STUDENTS)

            assert len({graded for _, graded in found}) == 1, path.stem


def test_forgotten_hop_is_reported_as_that_and_nothing_else() -> None:
    lab = find("lab1_gossip")
    subject = edited(lab.slug, variants_of(lab.slug)["monger_adds_no_hop"].edits)

    verdicts = [lab[x].examine(subject, lab.case(x, "generic")) for x in ("2.1", "2.2")]

    failed = [x.claim for verdict in verdicts for x in verdict.findings if not x.holds]
    assert failed == ["the hop count grows by one"]
