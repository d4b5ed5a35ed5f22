"""A solution that breaks one rule of a lab's text loses points at that rule's check."""

from pathlib import Path
from typing import Any

import pytest

from p2pkit.classroom.lab_files import Course, marked
from p2pkit.classroom.labs import LabSession, find

COURSE = Course(Path(__file__).parents[3] / "labs")


def points(slug: str, cells: str, check_id: str, old: str, new: str) -> set[float]:
    """Return what two students earn at a check after one edit of the solution."""
    code = {mark.grade_id: cell.source for cell, mark in marked(COURSE.source(slug))}
    source = "\n".join(code[one] for one in cells.split())
    assert source.count(old) == 1
    names: dict[str, Any] = {"__name__": "__lab__"}
    exec(source.replace(old, new), names)
    return {LabSession(find(slug), names, ticket=x).check(check_id) for x in "ab"}


@pytest.mark.parametrize(
    ("check_id", "old", "new", "expected"),
    [
        ("1.1", "self.heard_s[sender] = self.ctx.now()", "pass", 0),
        ("1.1", "get(peer, self.started_s)", "get(peer, self.ctx.now())", 2.5),
        ("1.1", "> self.config.silence_s", "> 2 * self.config.silence_s", 1.25),
        (
            "1.1",
            "get(peer, self.started_s)",
            "setdefault(peer, self.ctx.now())",
            5,
        ),  # correct
        ("2.2", "return Ack(request.tag)", "pass", 2.4),
        ("3.2", "elif overrides(", 'elif news.state != "alive" and overrides(', 5.09),
        ("3.2", ") == news:", ').state == "suspect":', 5.6),
        ("3.2", ") == news:", ").incarnation == news.incarnation:", 7),  # correct
    ],
)
def test_failure_detector(check_id: str, old: str, new: str, expected: float) -> None:
    cells = "setup heartbeat prober overrides swim"

    assert points("lab5_failure_detection", cells, check_id, old, new) == {expected}


@pytest.mark.parametrize(
    ("check_id", "old", "new", "expected"),
    [
        ("2.1", "copies[x] == fewest", "x == max(fit)", 0),
        ("2.1", "copies[x] == fewest]", "copies[x] == 1] or fit", 0),
        ("2.1", "copies[x] == fewest", "copies[x] <= fewest", 10),  # correct
        ("3.1", "self.ctx.rng.choice(rest)", "sorted(rest)[self.turn % len(rest)]", 10),
    ],
)
def test_swarm(check_id: str, old: str, new: str, expected: float) -> None:
    cells = "setup taker picker trader"

    assert points("lab8_swarm", cells, check_id, old, new) == {expected}


def test_unit_with_the_value_zero_is_decided_once() -> None:
    edit = "unit in self.accepted", "self.accepted.get(unit)"

    assert points("lab9_volunteers", "setup voter", "1.1", *edit) == {6}


def test_lowest_claim_may_arrive_last() -> None:
    cells, edit = "setup voter planner banker", ("in right)", "in right[:-1])")

    assert points("lab9_volunteers", cells, "3.1", *edit) == {0}


@pytest.mark.parametrize("order", "<>")
@pytest.mark.parametrize("key", ["{}", "len(self.branch({}))"])
def test_fork_choice_breaks_no_tie(key: str, order: str) -> None:
    new = f"{key.format('block.id')} {order} {key.format('self.tip')}"
    edit = "theirs > ours", f"theirs > ours or theirs == ours and {new}"

    assert points("lab10_chain", "setup follower", "2.1", *edit) == {10}


@pytest.mark.parametrize("part", [":1", "-1:"])
def test_every_payment_of_an_ancestor_counts(part: str) -> None:
    edit = "one.payments", f"(one.payments if one is block else one.payments[{part}])"

    assert points("lab10_chain", "setup follower auditor", "3.1", *edit) == {9}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("new", "expected"),
    [
        ("sorted(log) != sorted(logs[0])", 0),
        ("{*log} != {*origins} or len(log) != len(logs[0])", 0),
        ("{*log} != {*origins} or len(log) != len(origins)", 10),  # correct
    ],
)
def test_logs_that_agree_may_all_be_wrong(new: str, expected: float) -> None:
    cells, old = "setup broadcast-ok", "sorted(log) != sorted(origins)"

    assert points("lab12_break_it", cells, "2.1", old, new) == {expected}


@pytest.mark.slow
def test_value_may_overtake_a_cause_that_is_not_next_to_it() -> None:
    edit = "<= before(value, log)", ".isdisjoint(log[log.index(value) + 1 :][:1])"

    assert points("lab12_break_it", "setup broadcast-ok", "2.1", *edit) == {0}


def test_list_in_place_of_a_call_fails_the_check() -> None:
    edit = "  return newest[1]", "  self.finish(versions, call)"

    assert points("lab12_break_it", "setup repaired", "3.1", *edit) == {0}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (
            'field(arguments, b"implied_port", int)',
            'b"implied_port" in arguments',
            7.11,
        ),
        ("if one != peer]", "if one[4:] != peer[4:]]", 7.11),
        ("> MAX_TORRENTS", "> 1", 7.11),
        ("[*others, peer]", "[peer, *others]", 8),  # correct
    ],
)
def test_project_stores_every_peer(old: str, new: str, expected: float) -> None:
    cells = "setup bencode node hosted"

    assert points("lab13_project", cells, "6.1", old, new) == {expected}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("for raw in", 'b"values" in values and self.peers.clear()\n{}for raw in', 5.6),
        ("if has_room and", "if has_room and not self.peers and", 7),  # correct
    ],
)
def test_lookup_keeps_earlier_peers(old: str, new: str, expected: float) -> None:
    cells, new = "setup bencode node hosted", new.format(" " * 12)

    assert points("lab13_project", cells, "6.2", old, new) == {expected}


@pytest.mark.parametrize(
    ("new", "expected"),
    [
        ("nodes / (k - 1)", 3),  # exact: the mean of 1 / p, p ~ Beta(k, nodes - k + 1)
        ("(nodes + 1) / k", 3),  # at the mean of p
        ("2 * nodes / k", 0),
        ("nodes / k / 2", 0),
    ],
)
@pytest.mark.slow
def test_price_of_sybil_ids(new: str, expected: float) -> None:
    assert points("lab7_sybil_eclipse", "price", "1.2", "nodes / k", new) == {expected}


def test_flood_remembers_more_than_the_last_query() -> None:
    edit = "ttl, hops = ", "self.seen = {query.id: True}; ttl, hops = "

    assert points("lab2_search", "setup flood", "1.2", *edit) == {5}


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("isinstance(key, bytes)", "True", 2),
        ("isinstance(name, bytes)", "name", 3),
        ('isinstance(message.get(b"y"), bytes)', "True", 3),
        ("isinstance(name, bytes)", "type(name) is bytes", 4),  # correct
    ],
)
@pytest.mark.slow
def test_datagram_with_wrong_types(old: str, new: str, expected: float) -> None:
    assert points("lab6_bandwidth", "bdecode kind", "2.3", old, new) == {expected}
