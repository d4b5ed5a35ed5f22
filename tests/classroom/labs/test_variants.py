"""The lectures' ways pass, and the hints' mistakes fail with fitting advice.

A lab's ``variants.toml`` lists edits of its solution, and what they earn at the checks
that they concern. Unlike the files in ``wrong/``, they are not graded as whole labs.
"""

import re
import tomllib
from functools import cache
from itertools import product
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
from p2pkit.classroom.labs.lab import hidden_ticket_of
from p2pkit.harness import LocalSubject
from p2pkit.harness.scenarios.student_calls import watched
from tests.classroom.labs.solutions import COURSE
from tests.support.sizes import large

GIVEN_CELLS = ("setup", "hosted", "rewrite")  # what the solutions need in order to run

LONG = {
    "lab5_failure_detection": {"late_failure"},
    "lab6_bandwidth": {"always_replies_with_versions", "polls_for_its_period"},
    "lab7_sybil_eclipse": {"shuffles_with_the_random_module"},
    "lab11_packets": {"blames_a_loss"},
}
"""Variants that take seconds each."""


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
    slug: str, check_id: str, edits: tuple[CellEdit, ...]
) -> tuple[float, float]:
    """Return the points that a student is shown at a check, and her grade."""
    lab = find(slug)
    check = lab[check_id]
    subject = edited(slug, edits)
    cases = [lab.case(check_id, "generic")]
    hidden = valid_cases(source_of(slug), lab)[check_id]
    cases += [
        lab.case(check_id, "generic", hidden_ticket_of(""), x.given) for x in hidden
    ]
    with watched():
        verdicts = [check.examine(subject, case) for case in cases]
    return earned(check.points, verdicts[0]), earned(check.points, *verdicts)


@pytest.mark.slow
@pytest.mark.timeout(240)  # a few variants need whole networks
@pytest.mark.parametrize(
    ("slug", "is_long"),
    [*((slug, False) for slug in COURSE.slugs), *(large(slug, True) for slug in LONG)],
)
def test_variants_earn_their_points(slug: str, is_long: bool) -> None:
    variants = variants_of(slug)
    long = LONG.get(slug, set())
    names = long if is_long else [name for name in variants if name not in long]

    earns = {
        (name, check_id): points(slug, check_id, variants[name].edits)
        for name in names
        for check_id in variants[name].earns
    }

    assert earns == {(name, x): (variants[name].earns[x],) * 2 for name, x in earns}


def losses_by_secret(slug: str, name: str, secrets: int) -> dict[str, list[int]]:
    """Return the secrets under which a variant loses points, by one-node check."""
    lab = find(slug)
    variant = variants_of(slug)[name]
    subject = edited(slug, variant.edits)
    hidden = valid_cases(source_of(slug), lab)
    check_ids = [x for x in variant.earns if lab[x].kind == "one peer"]
    losses: dict[str, list[int]] = {}
    for check_id, secret in product(check_ids, range(secrets)):
        ticket = hidden_ticket_of(f"secret-{secret}")
        for sizes in hidden[check_id]:
            case = lab.case(check_id, "generic", ticket, sizes.given)
            with watched():
                verdict = lab[check_id].examine(subject, case)
            if verdict.share < 1:
                losses.setdefault(check_id, []).append(secret)
    return losses


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("slug", "secrets"),
    [
        ("lab0_wire", 2),
        ("lab2_search", 2),
        ("lab5_failure_detection", 5),
        *(large(slug, 50) for slug in COURSE.slugs),
    ],
)
def test_right_variants_earn_full_points_under_any_secret(
    slug: str, secrets: int
) -> None:
    lab = find(slug)
    right = [
        name
        for name, variant in variants_of(slug).items()
        if all(lab[x].points == earns for x, earns in variant.earns.items())
    ]

    losses = {name: losses_by_secret(slug, name, secrets) for name in right}

    assert {name: lost for name, lost in losses.items() if lost} == {}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("check_id", "cell", "setting", "delay"),
    [
        ("2.1", "prober", "ack_s", "0.3 + -self.ctx.now() % 0.5"),
        ("3.2", "swim", "suspicion_s", "12 + self.ctx.now() % 1 * 6"),
    ],
)
def test_the_secret_does_not_decide_how_late_a_member_is(
    check_id: str, cell: str, setting: str, delay: str
) -> None:
    lab = find("lab5_failure_detection")
    edit = CellEdit(cell=cell, old=f"self.config.{setting}", new=delay)
    subject = edited(lab.slug, (edit,))
    tickets = [hidden_ticket_of(f"secret-{secret}") for secret in range(8)]
    cases = [lab.case(check_id, "generic", ticket) for ticket in tickets]

    with watched():
        shares = {lab[check_id].examine(subject, case).share for case in cases}

    assert len(shares) == 1
    assert shares != {0}


@pytest.mark.parametrize("slug", COURSE.slugs)
def test_each_exercise_that_waits_has_a_variant_that_polls(slug: str) -> None:
    waits = re.compile(r"\bawait self\.|\.after\(").search
    exercises = [pair for pair in marked(source_of(slug)) if pair[1].solution]
    waiting = {mark.grade_id for cell, mark in exercises if waits(cell.source)}

    polling = {
        edit.cell
        for name, variant in variants_of(slug).items()
        if name.startswith("polls_")
        for edit in variant.edits
    }

    assert waiting <= polling


def advice(slug: str, mistake: str, check_id: str) -> list[str]:
    """Return the advice that a wrong answer gets in the visible case of a check."""
    path = COURSE.source_path(slug).parent / "wrong" / f"{mistake}.toml"
    lab = find(slug)
    subject = edited(slug, read_wrong(path).edits)
    verdict = lab[check_id].examine(subject, lab.case(check_id, "generic"))
    return [x.hint for x in verdict.findings if x.hint and not x.holds]


@pytest.mark.parametrize(
    ("slug", "mistake", "check_id", "words"),
    [
        ("lab1_gossip", "echoes", "1.2", "does not reply"),
        ("lab1_gossip", "never_cools", "2.2", "stop at the k-th"),
        ("lab2_search", "copies_the_listing", "1.3", "straight to the asker"),
        ("lab2_search", "no_memory", "1.2", "remembers the id"),
        ("lab2_search", "walks_on_from_a_hit", "3.2", "nothing is left to pass on"),
        ("lab2_search", "content_with_any_hit", "2.1", "this title alone"),
        ("lab4_kademlia", "first_inserted", "2.1", "least recently seen"),
        ("lab4_kademlia", "counts_bits", "2.2", "pass 1.1 first"),
        ("lab7_sybil_eclipse", "any_id", "3.1", "derived from the contact's host"),
        ("lab7_sybil_eclipse", "counts_by_16", "3.1", "reject honest contacts"),
        ("lab8_swarm", "asks_in_order", "2.1", "how many neighbors have it"),
        ("lab8_swarm", "first_of_the_rarest", "3.3", "2.1"),
        ("lab9_volunteers", "impatient", "2.3", "2.2"),
        ("lab8_swarm", "believes_everybody", "1.2", "compare the hash"),
        ("lab9_volunteers", "leaves_a_host_idle", "2.1", "any open unit"),
        ("lab1_gossip", "repair_resets_hops", "3.1", "same hop count"),
        ("lab4_kademlia", "empty_value_is_none", "4.1", 'b"" is false'),
        ("lab5_failure_detection", "counts_from_zero", "1.1", "not from 0"),
        ("lab5_failure_detection", "no_beat_to_the_dead", "1.1", "declared dead"),
        ("lab8_swarm", "trusts_duplicates", "2.1", "a piece that you have"),
    ],
)
def test_advice_names_the_mistake_and_no_other(
    slug: str, mistake: str, check_id: str, words: str
) -> None:
    [hint] = advice(slug, mistake, check_id)

    assert words in hint


@pytest.mark.parametrize(
    ("slug", "check_id", "old", "new", "words"),
    [
        (
            "lab2_search",
            "1.3",
            "if query.id in self.seen:\n            return",
            "if query.id in self.seen or query.asker in self.seen: return\n"
            "        self.seen[query.asker] = True",
            ["", "one asker"],
        ),
        (
            "lab5_failure_detection",
            "3.2",
            "self.ctx.after(wait_s, partial(self.on_suspicion_end, news))",
            "self.last = news; "
            "self.ctx.after(wait_s, lambda: self.on_suspicion_end(self.last))",
            ["its own suspect", "its own suspect"],
        ),
    ],
)
def test_advice_allows_for_shared_state_where_the_cause_is_open(
    slug: str, check_id: str, old: str, new: str, words: list[str]
) -> None:
    hints = advice_after_edit(slug, check_id, old, new)

    assert all(word in hint for word, hint in zip(words, hints, strict=True))


def advice_after_edit(slug: str, check_id: str, old: str, new: str) -> list[str]:
    """Return the advice of each failed finding, after one edit of the solution."""
    lab = find(slug)
    exercises = [pair for pair in marked(source_of(slug)) if pair[1].solution]
    [cell] = [mark.grade_id for code, mark in exercises if old in code.source]
    subject = edited(slug, (CellEdit(cell, new, old),))
    verdict = lab[check_id].examine(subject, lab.case(check_id, "generic"))
    return [finding.hint for finding in verdict.findings if not finding.holds]


@pytest.mark.parametrize(
    ("slug", "check_id", "old", "new", "words"),
    [
        ("lab0_wire", "2.2", "(number, tries)", "(number, 1)", "number of the try"),
        (
            "lab1_gossip",
            "3.1",
            "[peer] = self.pick()\n        with",
            "if not self.known: return\n        [peer] = self.pick()\n        with",
            "while you hold no rumor",
        ),
        (
            "lab3_chord",
            "4.1",
            "self.fingers.items() if one != peer",
            "()",
            "keep the other fingers",
        ),
        (
            "lab4_kademlia",
            "2.1",
            "bucket.remove(oldest)\n            self.heard(peer)",
            "if peer not in bucket: bucket[bucket.index(oldest)] = peer",
            "goes to the end",
        ),
    ],
)
def test_advice_tells_apart_the_causes_of_one_failure(
    slug: str, check_id: str, old: str, new: str, words: str
) -> None:
    [hint] = advice_after_edit(slug, check_id, old, new)

    assert words in hint


def test_forgotten_hop_is_reported_as_that_and_nothing_else() -> None:
    lab = find("lab1_gossip")
    subject = edited(lab.slug, variants_of(lab.slug)["monger_adds_no_hop"].edits)

    verdicts = [lab[x].examine(subject, lab.case(x, "generic")) for x in ("2.1", "2.2")]

    failed = [x.claim for verdict in verdicts for x in verdict.findings if not x.holds]
    assert failed == ["the hop count grows by one"]
