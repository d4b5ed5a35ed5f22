"""Checks of lab 3: intervals, a single member, whole rings, and questions."""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import pairwise, product
from math import log2
from statistics import fmean
from typing import Any

from msgspec.structs import replace

from p2pkit.classroom.labs._advice import (
    advice_needs,
    first_advice_only,
)
from p2pkit.classroom.labs._deadlines import REACTION_S, next_sent, wait_longer
from p2pkit.classroom.labs._repeatable import same_run
from p2pkit.classroom.labs._runs import (
    also_highest,
    also_visible,
    on_sockets,
    resized,
    success_rate,
    verdict_on,
)
from p2pkit.classroom.labs.check import (
    ROUNDING,
    Case,
    answer_finding,
    check,
    deduction,
    essential,
)
from p2pkit.classroom.labs.evidence import seen_in, worst
from p2pkit.classroom.labs.lab3_chord import wire
from p2pkit.core import Contact, LabError, Rng
from p2pkit.core.driver import seeded
from p2pkit.core.value_text import counted
from p2pkit.faults import Constant, Link
from p2pkit.harness import (
    Act,
    Bands,
    Chart,
    Curve,
    Fate,
    Finding,
    OneNode,
    Overlay,
    Rate,
    Run,
    Said,
    Scenario,
    Subject,
    Verdict,
    apart,
    ask,
    listed,
    play_whole,
    ramp,
    seed_of,
    shown,
)

RING_DEPS = ("Ring", "within")
FINGERED_DEPS = ("Fingered", *RING_DEPS)
LASTING_DEPS = ("Lasting", *FINGERED_DEPS)
"""The names that each class depends on: a bug in any of them can fail its checks."""

# Checks 1.1 and 1.2: intervals on the ring, and key ownership.

SMALL_BITS = 4
"""A ring small enough to test exhaustively: 16 ids, 4,096 (interval, id) pairs."""

KEYS = 200

_WITHIN_EXPECTED = "True for an id in the interval, and False for any other"


def owner_of(key: int, ids: Iterable[int]) -> int:
    """Return the first id at or after a key, around the ring.

    Examples
    --------
    >>> [owner_of(key, [3, 8, 14]) for key in (3, 4, 14, 15)]
    [3, 8, 14, 3]
    """
    order = sorted(ids)
    return order[bisect_left(order, key) % len(order)]


def successors_of(ids: Iterable[int]) -> dict[int, int]:
    """Return a mapping from each id to its successor on the ring.

    Examples
    --------
    >>> successors_of([3, 14, 8])
    {3: 8, 8: 14, 14: 3}
    """
    order = sorted(ids)
    return dict(zip(order, [*order[1:], *order[:1]], strict=True))


def _is_within(place: int, after: int, upto: int, bits: int) -> bool:
    """Return whether an id is in the ring interval ``(after, upto]``.

    Examples
    --------
    >>> [key for key in range(16) if _is_within(key, 14, 1, 4)]
    [0, 1, 15]
    """
    size = 1 << bits
    return ((place - after) % size or size) <= ((upto - after) % size or size)


@check(
    "1.1", "within tests whether an id is in an interval of the ring", points=6,
    kind="one peer", names=("within",),
)  # fmt: skip
def tests_interval(subject: Subject, case: Case) -> Verdict:
    size = 1 << SMALL_BITS
    wrong = defaultdict[str, list[str]](list)
    for after, upto, place in product(range(size), repeat=3):
        if error := _within_error(subject, place, after, upto, SMALL_BITS):
            wrong[_interval_kind(place, after, upto)].append(error)
    large = _large_ring_error(subject, case, case["bits"]) or _large_ring_error(
        subject, case, wire.MAX_BITS
    )
    findings = (
        _within_finding("where the interval does not cross zero", wrong["plain"]),
        _within_finding("where it goes around through zero", wrong["around"], 2.0),
        _within_finding("`after` is left out and `upto` belongs to it", wrong["ends"]),
        _within_finding("equal ends mean the whole ring", wrong["whole"]),
        ask(
            f"on rings of {case['bits']} and {wire.MAX_BITS} bits as well",
            not large,
            _WITHIN_EXPECTED,
            large or "all right",
            "" if any(wrong.values()) else "compute modulo 2**bits, whatever `bits` is",
        ),
    )
    return Verdict(essential(findings, 1), case.seed)


@check(
    "1.2", "a new node is handed the keys that are its own, and no others", points=4,
    kind="one peer", names=("handed_over", "within"),
)  # fmt: skip
@advice_needs(tests_interval)
@also_highest("with 24 bits", "lab3_chord")
def hands_over_keys(subject: Subject, case: Case) -> Verdict:
    bits = case["bits"]
    rng = seeded(case.seed, "keys")
    ids = sorted(rng.sample(range(1 << bits), case["nodes"]))
    findings: list[Finding] = []
    place = rng.randrange(1, case["nodes"] - 2)
    indexes = {  # of the new node among the ids
        "in the middle of the ring": place + 1,
        "where the new node is before zero, the owner after": -1,
        "where the new node is after zero": 0,
    }
    for claim, index in indexes.items():
        before = ids[index - 1]
        new = ids[index]
        owner = ids[index + 1]
        held = sorted({new, (new + 1) % (1 << bits), *_keys(before, owner, bits, rng)})
        right = [key for key in held if _is_within(key, before, new, bits)]
        got = subject.call("handed_over", held, new, owner, before, bits)
        findings.append(
            ask(
                f"the new node gets its keys {claim}",
                isinstance(got, list) and sorted(got) == sorted(right),
                f"{len(right)} of {len(held)} keys: those in ({before}, {new}]",
                _describe_keys(got, right),
                "the new node owns what lies between its predecessor and itself",
            )
        )
    return Verdict(
        tuple(findings), case.seed, pictures=(_handover_overlay(ids, place),)
    )


def _interval_kind(place: int, after: int, upto: int) -> str:
    if after == upto:
        return "whole"
    if place in (after, upto):
        return "ends"
    return "plain" if after < upto else "around"


def _within_error(subject: Subject, *arguments: int) -> str:
    """Call `within`; describe its result if that is wrong."""
    got = subject.call("within", *arguments)
    right = _is_within(*arguments)
    return "" if got is right else f"within{arguments} is {got!r} instead of {right}"


def _within_finding(where: str, wrong: Sequence[str], weight: float = 1.0) -> Finding:
    first = wrong and f"{len(wrong)} wrong; for example, {wrong[0]}"
    return ask(
        f"within is right: {where}",
        not wrong,
        _WITHIN_EXPECTED,
        first or "all right",
        "draw the circle: start at `after`, walk clockwise, stop at `upto`",
        weight,
    )


def _large_ring_error(subject: Subject, case: Case, bits: int) -> str:
    rng = seeded(case.seed, "large")
    for _ in range(KEYS):
        place, after, upto = (rng.randrange(1 << bits) for _ in range(3))
        if error := _within_error(subject, place, after, upto, bits):
            return error
    return ""


def _keys(before: int, owner: int, bits: int, rng: Rng) -> list[int]:
    """Return random keys in the ring interval ``(before, owner]``, with both ends."""
    size = 1 << bits
    steps = (owner - before) % (1 << bits)
    drawn = {rng.randrange(1, steps + 1) for _ in range(40)}
    return sorted({(before + step) % size for step in drawn | {1, steps}})


def _describe_keys(got: object, right: list[int]) -> str:
    if not isinstance(got, list):
        return f"{got!r}, which is no list of keys"
    missing = [key for key in right if key not in got]
    extra = [key for key in got if key not in right]
    return f"{counted(len(got), 'key')}; {len(missing)} missing, {len(extra)} too many"


def _handover_overlay(ids: list[int], place: int) -> Overlay:
    groups = dict.fromkeys(map(str, ids), "member")
    groups |= {str(ids[place + 1]): "newcomer", str(ids[place + 2]): "owner so far"}
    links = tuple((str(a), str(b)) for a, b in successors_of(ids).items())
    title = "The ring, with the joining node and the previous owner of its keys"
    return Overlay(title, groups, links)


# Checks 2.1, 2.2 and 3.1: one member whose neighbors the check simulates.

FAKE_PEERS = 12
"""Number of members that the check simulates."""

# A time step shorter than any timeout, and the number of steps in two rounds.
STEP_S = 0.1
STEPS = 20

LATE_REPLY_S = 0.3
"""Longer than between two calls of `fix_fingers`, shorter than a lookup's timeout."""


class Harness:
    """A test harness: one member on the ring, surrounded by simulated contacts.

    `member` is the result of `Subject.protocol`, `case` determines the ids, and `place`
    is the number of contacts with smaller ids than the member.
    """

    def __init__(self, member: type[Any], case: Case, place: int = 6) -> None:
        self.size = 1 << case["bits"]
        rng = seeded(case.seed, "stand", place)
        gap = self.size // (FAKE_PEERS + 1)
        # Gaps are at least half the mean, so that a new id fits between any two.
        ids = [gap * i + rng.randrange(gap // 2) + 2 for i in range(FAKE_PEERS + 1)]
        self.id = ids.pop(place)
        self.node = OneNode(
            member, wire.config_of(case), FAKE_PEERS, case.seed, 1, self.id
        )
        self.after = [
            Contact(node_id, self.node.neighbors[number])
            for number, node_id in enumerate(ids[place:] + ids[:place])
        ]
        self.me = Contact(self.id, self.node.ctx.me.address)
        self.node._peer_ids = {contact.address: contact.id for contact in self.after}
        self.text = wire.config_of(case)._id_format().text
        join = self._join_request()
        owner = self.after[0]
        self.node.hear(owner.address, wire.Found(join.tag, self.id, owner, 1))

    def find(self, key: int) -> list[Said]:
        """Deliver another node's `Find` for `key`; return what the member sends."""
        self.node._begin_case()
        asker = self.after[8]
        question = wire.Find(77, key % self.size, asker, 3)
        return self.node.hear(self.after[-1].address, question)

    def neighbors(
        self, sender: Contact, before: Contact | None, after: Sequence[Contact]
    ) -> list[Said]:
        """Wait for an `Ask` to `sender` and answer it; return the member's reaction."""
        self.node._begin_case()
        for _ in range(STEPS):
            for packet in self.node.wait(STEP_S):
                if isinstance(packet.message, wire.Ask) and packet.to == sender.address:
                    reply = wire.Neighbors(
                        packet.message.tag, sender, before, tuple(after)
                    )
                    return self.answer(sender, reply)
        return []

    def answer(self, sender: Contact, reply: wire.Neighbors) -> list[Said]:
        """Deliver the reply to an `Ask`; return the member's reaction."""
        sent = self.node.hear(sender.address, reply)
        return sent or next_sent(self.node, wire.Notify, REACTION_S)

    def table(self) -> dict[str, Any]:
        """Return the member's routing state."""
        table: dict[str, Any] = self.node.ask("table")
        return table

    def newcomer(self) -> Contact:
        """Return a new contact halfway between the member and its successor."""
        gap = (self.after[0].id - self.id) % self.size
        new = Contact((self.id + gap // 2) % self.size, ("127.1.9.0", 7000))
        self.node._peer_ids[new.address] = new.id
        return new

    def _join_request(self) -> wire.Find:
        for packet in self.node.take():
            if isinstance(packet.message, wire.Find):
                return packet.message
        reason = "it did not join: leave `bootstrap` of the base class as it is"
        raise LabError(reason)


@check(
    "2.1", "Ring answers what its successor owns, and passes the rest on", points=8,
    kind="one peer", names=RING_DEPS,
)  # fmt: skip
@advice_needs(tests_interval)
@also_visible("with 12 bits", bits=12)
def routes_find(subject: Subject, case: Case) -> Verdict:
    ring = subject.protocol("Ring", wire.SPEC)
    findings: list[Finding] = []
    middle = Harness(ring, case)
    last = Harness(ring, case, FAKE_PEERS)
    for harness, where in ((middle, ""), (last, ", where that crosses zero")):
        first, second = harness.after[:2]
        for key, name in (
            (first.id, "the successor's own id"),
            (harness.id + 1, "the place right after this member"),
        ):
            got = harness.find(key)
            found = wire.Found(77, key % harness.size, first, 3)
            findings.append(
                _expect_message(
                    f"{name} is answered with the successor{where}",
                    got,
                    harness,
                    found,
                    harness.after[8],
                )
            )
        for key, name in (
            (second.id, "a key further on"), (harness.id, "this member's own id")
        ):  # fmt: skip
            passed = wire.Find(77, key, harness.after[8], 4)
            findings.append(
                _expect_message(
                    f"{name} is passed on to the successor{where}",
                    harness.find(key),
                    harness,
                    passed,
                    first,
                )
            )
    findings.append(_check_single_node(ring, case))
    if all(finding.holds for finding in findings):  # or it would repeat a failure
        findings.append(deduction(_check_uses_next_hop(Harness(ring, case))))
    return Verdict(essential(findings, 1, 2), case.seed, last.node.last_events())


@check(
    "2.2", "Ring stabilizes: it updates its successor and predecessor", points=10,
    kind="one peer", names=RING_DEPS, needs=("2.1",),
)  # fmt: skip
@advice_needs(tests_interval)
@also_highest("with 24 bits", "lab3_chord")
def stabilizes(subject: Subject, case: Case) -> Verdict:
    ring = subject.protocol("Ring", wire.SPEC)
    findings: list[Finding] = []
    middle = Harness(ring, case)
    last = Harness(ring, case, FAKE_PEERS)
    for harness, where in ((middle, ""), (last, ", across zero")):
        first = harness.after[0]
        new = harness.newcomer()
        findings += [
            _keeps_successor(
                harness,
                first,
                None,
                f"after an empty answer, the same successor is notified{where}",
            ),
            _keeps_successor(
                harness,
                first,
                harness.me,
                f"after a reply that names this node, the same one is notified{where}",
            ),
            _keeps_successor(
                harness,
                first,
                harness.after[-1],
                f"a node outside the interval is neither adopted nor notified{where}",
            ),
        ]
        got = harness.neighbors(first, new, [])
        successor = harness.table()["successor"]
        findings.append(
            seen_in(
                harness.node,
                ask(
                    f"a node in between becomes the successor, and is notified{where}",
                    successor == new.id
                    and [(packet.to, packet.message) for packet in got]
                    == [(new.address, wire.Notify(harness.me))],
                    f"successor {harness.text(new.id)}, and Notify(me) to it alone",
                    f"successor {harness.text(successor)}; {listed(got, harness.node)}",
                    "adopt a node in between first, then notify it",
                    2.0,
                ),
            )
        )
    required = [len(findings)]  # it adopts a predecessor
    if middle.table()["successor"] == middle.after[0].id:
        required.append(3)  # it adopts a closer successor
    findings += _check_notify(ring, case)
    findings.append(_check_retransmission(ring, case))
    findings.append(_check_later_rounds(ring, case))
    graded = essential(first_advice_only(findings), *required)
    return Verdict(graded, case.seed, last.node.last_events())


@check(
    "3.1", "Fingered routes to the closest preceding finger", points=8,
    kind="one peer", names=FINGERED_DEPS, needs=("2.1",),
)  # fmt: skip
@advice_needs(routes_find)
@advice_needs(stabilizes)
@also_highest("with 24 bits", "lab3_chord")
@also_visible("with 13 bits", bits=13)
def routes_by_fingers(subject: Subject, case: Case) -> Verdict:
    fingered = subject.protocol("Fingered", wire.SPEC)
    findings: list[Finding] = []
    middle = Harness(fingered, case)
    last = Harness(fingered, case, FAKE_PEERS)
    for harness, where in ((middle, ""), (last, " on the other side of zero")):
        asked = _answer_fingers(harness, case["bits"])
        if harness is last:  # where the fingers wrap around
            findings[:0] = _check_fingers(harness, asked, case["bits"])
        known = {harness.after[0].id, *harness.table()["fingers"].values()}
        ids = [member.id for member in harness.after]
        # In every ring, the first two targets are fingers and the last is not.
        for distance in (harness.size // 4, harness.size // 2, ids[-1] - harness.id):
            far = ids.index(owner_of((harness.id + distance) % harness.size, ids))
            target = harness.after[far]
            for key, name in ((target.id, "just its id"), (target.id + 1, "one more")):
                right = _closest(harness, key, known)
                got = harness.find(key)
                passed = wire.Find(77, key % harness.size, harness.after[8], 4)
                claim = (
                    f"a key {far + 1} members away ({name}) goes to the "
                    f"closest known member before it{where}"
                )
                findings.append(
                    _expect_message(claim, got, harness, passed, right, 0.5)
                )
    refreshed = _check_refresh(middle, case["bits"])
    is_sequel = not (findings[0].holds and findings[1].holds)
    findings.append(replace(refreshed, hint="") if is_sequel else refreshed)
    findings.append(_check_later_routes(fingered, case))
    findings.append(_check_one_finger_per_call(last, case))
    # Required: correct fingers, and their use for a distant key.
    return Verdict(essential(findings, 1, 6), case.seed, last.node.last_events())


def _expect_message(
    claim: str, got: list[Said], harness: Harness, message: Any, to: Contact,
    weight: float = 1.0,
) -> Finding:  # fmt: skip
    holds = [(packet.to, packet.message) for packet in got] == [(to.address, message)]
    own, successor = map(harness.text, (harness.id, harness.after[0].id))
    finding = ask(
        claim,
        holds,
        f"{shown(message, harness.node._ids)} to {harness.text(to.id)}",
        listed(got, harness.node),
        f"you are {own}, your successor is {successor}: does it own the key? "
        "If not, which known node is the last before the key?",
        weight,
    )
    return seen_in(harness.node, finding)


def _check_uses_next_hop(harness: Harness) -> Finding:
    key = harness.after[4].id
    hop = harness.after[3]
    harness.node.ask("_divert_for_check", key, hop.id, *hop.address)
    sent = harness.find(key)
    finding = ask(
        "if a subclass overrides `next_hop`, a lookup goes where that says",
        [packet.to for packet in sent] == [hop.address],
        f"a Find to {harness.text(hop.id)}, which `next_hop` returns for this key",
        listed(sent, harness.node),
        "forward to `self.next_hop(find.key)`: section 3 overrides that method",
    )
    return seen_in(harness.node, finding)


def _check_single_node(ring: type[Any], case: Case) -> Finding:
    node = OneNode(ring, wire.config_of(case), 0, case.seed, node_id=5)
    asker = Contact(9, ("127.1.0.9", 7000))
    node._peer_ids[asker.address] = asker.id
    got = node.hear(asker.address, wire.Find(3, 40, asker))
    me = Contact(5, node.ctx.me.address)
    return seen_in(
        node,
        ask(
            "a single node owns every key",
            [(packet.to, packet.message) for packet in got]
            == [(asker.address, wire.Found(3, 40, me, 0))],
            "Found with this member as the owner",
            listed(got, node),
            "alone, your successor is yourself, and (me, me] is the whole ring",
        ),
    )


def _keeps_successor(
    harness: Harness, first: Contact, reply: Contact | None, claim: str
) -> Finding:
    got = harness.neighbors(first, reply, [])
    successor = harness.table()["successor"]
    finding = ask(
        claim,
        successor == first.id
        and [(packet.to, packet.message) for packet in got]
        == [(first.address, wire.Notify(harness.me))],
        f"successor {harness.text(first.id)} stays, and receives Notify(me)",
        f"successor {harness.text(successor)}; {listed(got, harness.node)}",
        "notify the successor once after each reply, also if it stays"
        if successor == first.id
        else "adopt the reported node only if it is between you and your successor",
    )
    return seen_in(harness.node, finding)


def _check_retransmission(ring: type[Any], case: Case) -> Finding:
    harness = Harness(ring, case)
    config = wire.config_of(case)
    harness.node._begin_case()
    sent = harness.node.wait(2 * config.stabilize_s)
    times_s = [packet.at_s for packet in sent if isinstance(packet.message, wire.Ask)]
    in_round = [
        time_s
        for time_s in times_s
        if time_s < times_s[0] + config.stabilize_s - STEP_S
    ]
    finding = seen_in(
        harness.node,
        ask(
            "an Ask that times out is retransmitted, once",
            len(in_round) == 2 and in_round[1] - in_round[0] > config.answer_s / 2,
            f"2 in one round, {config.answer_s:g} s apart",
            f"{len(in_round)} in the first round",
            "one lost packet must not evict the successor: ask again after a timeout",
            2.0,
        ),
    )
    return deduction(finding)


def _next_two_asks(node: OneNode) -> list[Said]:
    """Wait until a node has sent two `Ask`s, for at most two rounds."""
    asks: list[Said] = []
    for _ in range(STEPS):
        asks += [x for x in node.wait(STEP_S) if isinstance(x.message, wire.Ask)]
        if len(asks) > 1:
            break
    return asks


def _check_later_rounds(ring: type[Any], case: Case) -> Finding:
    """In each round, answer only the retransmission, and name a closer successor."""
    harness = Harness(ring, case)
    node = harness.node
    node._begin_case()
    successor = harness.after[0]
    round_s = wire.config_of(case).stabilize_s
    adopted = []
    for number in range(1, 4):
        gap = (successor.id - harness.id) % harness.size
        new = Contact(
            (harness.id + gap // 2) % harness.size, (f"127.1.9.{number}", 7000)
        )
        node._peer_ids[new.address] = new.id
        asks = _next_two_asks(node)
        is_retried = len(asks) > 1 and asks[1].at_s - asks[0].at_s < round_s - STEP_S
        if is_retried and asks[1].to == successor.address:
            reply = wire.Neighbors(asks[1].message.tag, successor, new, ())
            harness.answer(successor, reply)
        adopted.append(harness.table()["successor"] == new.id)
        successor = new
    finding = ask(
        "later rounds retransmit and adopt a closer successor as the first does",
        all(adopted) or not adopted[0],
        "a retransmission and a new successor in each of 3 rounds",
        f"in {sum(adopted)} of them",
        "each round starts anew, with the current successor and with two tries",
        2.0,
    )
    return seen_in(node, deduction(finding))


def _check_notify(ring: type[Any], case: Case) -> list[Finding]:
    harness = Harness(ring, case, 0)
    last = harness.after[-1]
    before = harness.after[-2]
    findings = []
    own = harness.text(harness.id)
    harness.node._begin_case()
    for peer, right, claim in (
        (before, before, "the first node that notifies becomes the predecessor"),
        (last, last, "a closer node replaces it"),
        (before, last, "a more distant node does not"),
        (harness.me, last, "it does not become its own predecessor"),
    ):
        got = harness.node.hear(peer.address, wire.Notify(peer))
        now = harness.table()["predecessor"]
        findings.append(
            seen_in(
                harness.node,
                ask(
                    claim,
                    now == right.id and not got,
                    f"predecessor {harness.text(right.id)}, and no message",
                    f"predecessor {harness.text(now)}; {listed(got, harness.node)}",
                    f"you are {own}: is it a peer between your predecessor and you?",
                ),
            )
        )
    return findings


def _check_refresh(harness: Harness, bits: int) -> Finding:
    """Give all members but the successor new ids, and answer each lookup late."""
    harness.after[1:] = [Contact(x.id - 1, x.address) for x in harness.after[1:]]
    harness.node._peer_ids = {member.address: member.id for member in harness.after}
    harness.node._begin_case()
    asked = _answer_fingers(harness, bits, LATE_REPLY_S)
    _, owners = _check_fingers(harness, asked, bits)
    finding = replace(
        owners,
        claim="the fingers follow a change of the ring, also if replies are late",
        hint="refresh all fingers in turn, forever; keep the finger's number in a "
        "local variable, since the next call may come before the reply",
    )
    return deduction(finding)


def _check_one_finger_per_call(harness: Harness, case: Case) -> Finding:
    """Judge the times of a member's past lookups, which were answered within a step."""
    fix_s = wire.config_of(case).fix_s
    starts_s: dict[int, float] = {}  # by tag, since a retry is no new lookup
    for at_s, kind, message, _ in harness.node.ctx.log:
        if kind != "sent" or not isinstance(message, wire.Find):
            continue
        is_join = message.key == harness.id
        if message.asker == harness.me and not is_join:
            starts_s.setdefault(message.tag, at_s)
    gaps_s = [later - earlier for earlier, later in pairwise(starts_s.values())]
    gap_s = min(gaps_s, default=fix_s)
    finding = ask(
        "each call of `fix_fingers` looks up one finger",
        gap_s > fix_s / 2,
        f"at most one lookup per call, and so every {fix_s:g} s",
        f"two lookups {gap_s:.2f} s apart",
        "look up one finger, and leave the next to the next call",
    )
    return deduction(finding)


def _check_later_routes(fingered: type[Any], case: Case) -> Finding:
    """Route a key before the fingers are known, and again with them."""
    used, new = (Harness(fingered, case) for _ in range(2))
    key = used.after[-2].id
    used.find(key)
    for harness in used, new:
        _answer_fingers(harness, case["bits"])
    again = used.find(key)
    first = new.find(key)
    finding = ask(
        "a key that was routed before goes by the fingers as they are now",
        [find.to for find in again] == [find.to for find in first],
        listed(first, new.node),
        listed(again, used.node),
        "choose the next hop anew for each lookup",
        2.0,
    )
    return seen_in(used.node, deduction(finding))


def _answer_fingers(harness: Harness, bits: int, delay_s: float = 0.0) -> list[int]:
    """Answer the member's finger lookups; return the keys that it looked up."""
    asked: list[int] = []
    replies: list[tuple[float, wire.Found]] = []  # with the time when each is due
    ids = {contact.id: contact for contact in [*harness.after, harness.me]}
    for _ in range(6 * bits):
        for packet in harness.node.wait(STEP_S):
            message = packet.message
            if isinstance(message, wire.Find) and message.asker == harness.me:
                asked.append(message.key)
                owner = ids[owner_of(message.key, ids)]
                found = wire.Found(message.tag, message.key, owner, 2)
                replies.append((packet.at_s + delay_s, found))
            elif isinstance(message, wire.Ask):
                first = harness.after[0]
                reply = wire.Neighbors(
                    message.tag, first, harness.me, tuple(harness.after[1:3])
                )
                harness.node.hear(first.address, reply)
        while replies and replies[0][0] <= harness.node.ctx.now_s:
            _, found = replies.pop(0)
            harness.node.hear(found.owner.address, found)
    return asked


def _check_fingers(harness: Harness, asked: list[int], bits: int) -> list[Finding]:
    ids = [contact.id for contact in [*harness.after, harness.me]]
    starts = [(harness.id + (1 << i)) % harness.size for i in range(bits)]
    far = [i for i in range(bits) if owner_of(starts[i], ids) != harness.after[0].id]
    fingers = harness.table()["fingers"]
    right = [i for i in far if fingers.get(i) == owner_of(starts[i], ids)]
    odd = [key for key in asked if key not in starts]
    return [
        seen_in(
            harness.node,
            ask(
                "it looks up me.id + 2**i, around the ring",
                bool(asked) and not odd,
                f"keys such as {harness.text(min(starts))}",
                f"{counted(len(asked), 'lookup')}, {len(odd)} of them for other keys",
                "does i stay below `bits`, and does the sum wrap around?"
                if odd
                else "",
                2.0,
            ),
        ),
        seen_in(
            harness.node,
            ask(
                "finger i is the owner of me.id + 2**i",
                right == far,
                f"entries {far} of the finger table are correct",
                f"{len(right)} of {len(far)} are",
                "does each call look up the next of all `bits` fingers, and store it?",
                2.0,
            ),
        ),
    ]


def _closest(harness: Harness, key: int, known: set[int]) -> Contact:
    """Return the known member that most closely precedes the key."""
    way = (key - harness.id) % harness.size
    inside = [
        contact
        for contact in harness.after
        if 0 < (contact.id - harness.id) % harness.size < way
    ]
    return [contact for contact in inside if contact.id in known][-1]


# Simulated rings whose members join, crash and look up keys, in virtual time.

SPACING_S = 2.0
"""Seconds between sequential joins."""

CLOSE_ROUNDS = 12
"""Stabilization rounds allowed for the ring to close after eight concurrent joins; the
reference solution took at most 5 in 40 runs of 12 to 64 members."""

HEAL_ROUNDS = 20
"""Rounds allowed for the ring to close after a crash; the reference solution took at
most 6 in 40 runs of 24 to 64 members. With 2 % packet loss, 32 such runs were closed
after 20 rounds, and with 60 lookups each, one lookup in all found a wrong owner."""

SETTLE_S = 2.5
"""Seconds allowed for the last lookups of a run, including retries."""


@dataclass(frozen=True)
class JoinPlan:
    """The ids and the join schedule of a ring's members."""

    ids: tuple[int, ...]  # ids of the members, in order of joining
    one_by_one: int  # how many join sequentially; the rest then join at once

    @property
    def joined_s(self) -> float:
        """The time at which the last member starts to join."""
        return SPACING_S * self.one_by_one

    def scenario(self, case: Case, seed: int, lasts_s: float) -> Scenario:
        """Return a scenario with only the joins: no lookups and no faults."""
        rng = seeded(seed, "joins")
        count = len(self.ids)
        base = min(self.one_by_one, count)
        starts = {i: SPACING_S * min(i, base) for i in range(count)}
        joins = {
            i: tuple(rng.sample(range(min(i, base)), min(3, i, base)))
            for i in range(1, count)
        }
        loss = case.given.get("loss", 0.0)
        return Scenario(
            nodes=count,
            seed=seed,
            config=wire.config_of(case),
            joins=joins,
            starts_s=starts,
            ids=self.ids,
            lasts_s=lasts_s,
            link=Link(latency=Constant(0.01), loss=loss),
        )


def join_plan(case: Case, seed: int) -> JoinPlan:
    """Return a join plan for a case, in which the last eight join concurrently."""
    rng = seeded(seed, "ids")
    count = case["nodes"]
    ids = tuple(rng.sample(range(1 << case["bits"]), count))
    return JoinPlan(ids, max(1, count - 8))


def pick_victims(plan: JoinPlan, length: int, seed: int) -> list[int]:
    """Return the members to crash: `length` - 1 adjacent ones and some scattered.

    The first member survives, and no successor list loses all of its entries.
    """
    order = sorted(range(len(plan.ids)), key=lambda number: plan.ids[number])
    turn = order.index(0) + 1 + seeded(seed, "victims").randrange(len(order) // 4)
    order = order[turn:] + order[:turn]
    chosen = order[2 : 2 + length - 1]
    alone = order[2 + length + 2 :: 5]
    return [number for number in [*chosen, *alone] if number != 0]


@dataclass
class RingObservation:
    """A run, and the observations made on its ring."""

    run: Run
    # When the ring closed, and when it first broke, in seconds since the start
    closed_s: float | None = None
    broke_s: float | None = None


def is_closed(run: Run, alive: Sequence[int] = ()) -> bool:
    """Return whether each live member's successor is the next live member.

    `alive` defaults to the run's live nodes. Pass it for a run on sockets, where no
    node is alive once the sockets are closed.
    """
    ids = run.scenario.ids
    alive = alive or run.alive
    after = successors_of(ids[number] for number in alive)
    return all(
        run.ask(number, "table")["successor"] == after[ids[number]] for number in alive
    )


def grow_ring(ring: type[Any], case: Case, seed: int) -> RingObservation:
    """Run the joins until the ring is closed or the time limit is reached."""
    plan = join_plan(case, seed)
    closed_s: float | None = None
    broke_s: float | None = None

    def look(run: Run) -> bool:
        nonlocal closed_s, broke_s
        now_s = run.journal.now()
        if now_s > plan.joined_s:
            if is_closed(run):
                closed_s = now_s
        elif broke_s is None and not _is_connected(run, plan, now_s):
            broke_s = now_s
        return closed_s is not None

    run = play_whole(
        ring, plan.scenario(case, seed, plan.joined_s + CLOSE_ROUNDS), look
    )
    look(run)
    return RingObservation(run, closed_s, broke_s)


def _has_closed(ring: RingObservation) -> bool:
    return ring.closed_s is not None


def _is_connected(run: Run, plan: JoinPlan, now_s: float) -> bool:
    """Return whether one successor cycle holds all but the most recent joiners."""
    old = [i for i in range(plan.one_by_one) if SPACING_S * i < now_s - 5 * SPACING_S]
    number_of = {node_id: number for number, node_id in enumerate(plan.ids)}
    met = {0}
    here = 0
    for _ in plan.ids:
        here = number_of.get(run.ask(here, "table")["successor"], 0)
        met.add(here)
        if here == 0:
            break
    return here == 0 and met.issuperset(old)


def _stable_s(plan: JoinPlan, case: Case) -> float:
    """Return when the ring is closed, and all fingers have been refreshed twice."""
    config = wire.config_of(case)
    return plan.joined_s + CLOSE_ROUNDS + 2 * config.fix_s * config.bits


def run_lookups(
    protocol: type[Any], case: Case, seed: int, at_s: float, lookups: int,
    crash_s: float | None = None, look: Callable[[Run], bool] | None = None,
) -> Run:  # fmt: skip
    """Run the joins, crash some members at `crash_s`, and let the others look up."""
    plan = join_plan(case, seed)
    rng = seeded(seed, "lookups")
    dead = [] if crash_s is None else pick_victims(plan, case["successors"], seed)
    fates = tuple(Fate(crash_s or 0.0, number, "kill") for number in dead)
    alive = [number for number in range(case["nodes"]) if number not in dead]
    acts = tuple(
        Act(
            at_s + 0.02 * i,
            rng.choice(alive),
            "locate",
            (rng.randrange(1 << case["bits"]),),
        )
        for i in range(lookups)
    )
    lasts_s = at_s + 0.02 * lookups + SETTLE_S
    scenario = plan.scenario(case, seed, lasts_s).but(acts=acts, fates=fates)
    return play_whole(protocol, scenario, look)


def run_crashes(lasting: type[Any], case: Case, seed: int) -> RingObservation:
    """Grow a ring, crash some members, wait, and run lookups on the survivors."""
    crash_s = _stable_s(join_plan(case, seed), case)
    closed = list[float]()

    def look(run: Run) -> bool:
        # Packet loss may reopen the ring briefly, so record only the first closing.
        now_s = run.journal.now()
        if now_s > crash_s and not closed and is_closed(run):
            closed.append(now_s)
        return False

    run = run_lookups(lasting, case, seed, crash_s + HEAL_ROUNDS, 60, crash_s, look)
    return RingObservation(run, min(closed, default=None))


def _full_lists(run: Run, length: int) -> float:
    """Return the share of live members with a full, correct successor list."""
    order = sorted(run.scenario.ids[number] for number in run.alive)
    full = 0
    for number in run.alive:
        place = order.index(run.scenario.ids[number])
        right = (order[place + 1 :] + order[:place])[:length]
        full += run.ask(number, "table")["successors"][: len(right)] == right
    return full / len(run.alive)


def count_correct(run: Run, acts: Sequence[int] = (), alive: Sequence[int] = ()) -> int:
    """Return how many lookups found the true owner among the live members."""
    ids = [run.scenario.ids[number] for number in alive or run.alive]
    located = {(node, event.tag): event for _, node, event in run.events(wire.Located)}
    right = 0
    for act in acts or range(len(run.scenario.acts)):
        asked = run.scenario.acts[act]
        event = located.get((run.scenario.name(asked.node), run.results.get(act, 0)))
        key = asked.args[0]
        right += (
            event is not None and event.key == key and event.owner == owner_of(key, ids)
        )
    return right


def _wrong_lookup(runs: Sequence[Run]) -> Run:
    """Return a run, set to show a lookup that missed the owner, or else the last."""
    for run in runs:
        for number, act in enumerate(run.scenario.acts):
            if not count_correct(run, [number]):
                run._show_case(act)
                return run
    runs[-1]._show_case(runs[-1].scenario.acts[-1])
    return runs[-1]


def mean_hops(run: Run) -> float:
    """Return the mean number of `Find` messages per lookup, from the journal."""
    ids = run.scenario.ids
    acts = run.scenario.acts
    asked = {(ids[act.node], run.results.get(i)) for i, act in enumerate(acts)}
    finds = sum(
        (entry.message.asker.id, entry.message.tag) in asked
        for entry in run.journal.of("sent", wire.Find)
    )
    return finds / len(acts)


def ring_overlay(run: Run, alive: Sequence[int] = ()) -> Overlay:
    """Return a picture of the members around the ring at the end of a run."""
    ids = run.scenario.ids
    alive = alive or run.alive
    number_of = {node_id: number for number, node_id in enumerate(ids)}
    after = successors_of(ids[number] for number in alive)
    groups = {}
    links = []
    for _, number in sorted(number_of.items()):
        name = run.scenario.name(number)
        if number not in alive:
            groups[name] = "crashed"
            continue
        got = run.ask(number, "table")["successor"]
        groups[name] = "right" if got == after[ids[number]] else "wrong successor"
        if got in number_of:
            links.append((name, run.scenario.name(number_of[got])))
    title = "Members around the ring, each with its successor at the end"
    return Overlay(title, groups, tuple(links))


# Checks 2.3, 3.2 and 4.1 to 4.3: whole rings, in virtual time and on sockets.


@check(
    "2.3", "members that join one by one and eight at once form one ring", points=10,
    kind="simulated", names=RING_DEPS, needs=("2.1", "2.2"), runs=6,
)  # fmt: skip
@advice_needs(stabilizes)
def forms_one_ring(subject: Subject, case: Case) -> Verdict:
    ring = subject.protocol("Ring", wire.SPEC)
    rate, watched = success_rate(case, partial(grow_ring, ring, case), _has_closed, 0.7)
    seeds = [observation.run.scenario.seed for observation in watched[:3]]
    last = worst(
        watched,
        lambda observation: _has_closed(observation) - bool(observation.broke_s) / 2,
    ).run
    closed_s = join_plan(case, case.seed).joined_s + CLOSE_ROUNDS
    runs = [run_lookups(ring, case, seed, closed_s, 40) for seed in seeds]
    right = sum(map(count_correct, runs))
    asked = 40 * len(seeds)
    findings = (
        _rate_finding(
            f"{case['nodes']} members form one ring, {CLOSE_ROUNDS} rounds after the "
            "last has joined",
            rate,
            "see in the picture which arrow skips a node. Do on_neighbors and "
            "on_notify both prefer the closer node?",
            3.0,
        ),
        ask(
            "the ring stays connected while nodes join",
            not any(observation.broke_s for observation in watched),
            "an unbroken ring at any time",
            _first_break(watched),
            "never give up a successor for one further away",
        ),
        seen_in(
            _wrong_lookup(runs),
            ask(
                "every lookup finds the owner",
                right == asked,
                "the true owner each time",
                f"{right} of {asked} lookups",
                "the owner of a key is the first member at or after it",
                2.0,
            ),
        ),
    )
    return verdict_on(last, essential(findings, 0), ring_overlay(last))


@check(
    "3.2", "a lookup takes about half of log2 N hops", points=20, kind="cost",
    names=FINGERED_DEPS, needs=("2.1", "3.1"), nodes=64, lookups=80,
)  # fmt: skip
@advice_needs(stabilizes)
def lookup_hops(subject: Subject, case: Case) -> Verdict:
    fingered = subject.protocol("Fingered", wire.SPEC)
    sizes = sorted({case["nodes"] // 4, case["nodes"] // 2, case["nodes"]})
    runs = []
    for nodes in sizes:
        few = resized(case, nodes)
        seed = seed_of(case.seed, nodes)
        quiet_s = _stable_s(join_plan(few, seed), few)
        runs.append(run_lookups(fingered, few, seed, quiet_s, case["lookups"]))
    wrong = sum(case["lookups"] - count_correct(run) for run in runs)
    means = [mean_hops(run) for run in runs]
    shares = map(HOP_BANDS.share, means, map(expected_hops, sizes))
    yours = Curve("yours", tuple(zip(map(float, sizes), means, strict=True)))
    theory = Curve("half of log2", tuple((float(n), expected_hops(n)) for n in sizes))
    title = "Hops of a lookup to the key's predecessor"
    chart = Chart(title, "members", "hops (mean)", (yours, theory))
    costly = Finding(
        "a lookup takes half of log2 N hops",
        0.0 if wrong else fmean(shares),
        f"for {sizes[-1]} members {HOP_BANDS.says(expected_hops(sizes[-1]), 'hops')}",
        "; ".join(f"{m:.2f} of {n}" for m, n in zip(means, sizes, strict=True))
        + (f"; {wrong} lookups found no owner, or a wrong one" if wrong else ""),
        "go as far as you can without passing the key: the closest known member "
        "before it",
    )
    return Verdict((costly,), case.seed, _wrong_lookup(runs).last_events(), (chart,))


def expected_hops(nodes: int) -> float:
    """Return log2(nodes) / 2, the mean hop count that the Chord paper predicts."""
    return 0.5 * log2(nodes)


HOP_BANDS = Bands(((1.35, 1.0), (1.8, 0.6), (2.5, 0.3)), floor=0.5)
"""Cost bands relative to log2(N) / 2. The reference solution took 0.81 to 1.17 times
that in 36 runs of 12 to 64 members with 60 lookups each; without fingers, 64 members
take ten times as much."""


@check(
    "4.1", "the ring recovers from crashes of adjacent nodes", points=12,
    kind="lossy", names=LASTING_DEPS, needs=("2.1", "2.2"), runs=4,
)  # fmt: skip
@advice_needs(stabilizes)
def survives_crashes(subject: Subject, case: Case) -> Verdict:
    lasting = subject.protocol("Lasting", wire.SPEC)
    rules = _check_list_rules(subject, case).findings
    if not all(rule.holds for rule in rules):
        # Running whole rings would only obscure the cause.
        return Verdict(essential(rules, 0, 1), case.seed)
    crash = partial(run_crashes, lasting, case)
    probability = case.given.get("odds", 0.7)
    rate, healed = success_rate(case, crash, _has_closed, probability)
    runs = [observation.run for observation in healed]
    last = worst(healed, _has_closed).run
    right = sum(map(count_correct, runs))
    of = sum(len(run.scenario.acts) for run in runs)
    length = [_full_lists(run, case["successors"]) for run in runs]
    findings = (
        _rate_finding(
            f"{case['successors'] - 1} neighbors crash at once, and others elsewhere: "
            f"{HEAL_ROUNDS} rounds later the ring is closed",
            rate,
            "when the successor times out, drop it and take the next of the "
            "successor list",
            3.0,
        ),
        Finding(
            "lookups find the owner among the live nodes",
            ramp(right / of, 0.7, case.given.get("enough", 1.0)),
            f"{case.given.get('enough', 1.0):.0%} of {of}",
            f"{right} of them",
            "if 3.1 passes: is a dead finger still used?",
            2.0,
        ),
        ask(
            "lists are full again",
            min(length) >= case.given.get("full", 1.0),
            f"{case['successors']} living successors, in order, in each list",
            f"{min(length):.0%} of the members have that",
            "your list is your successor, and then the start of its list",
        ),
        *rules,
        _check_second_timeout(lasting, case),
        deduction(apart(SILENCE_CLAIM, lambda: _check_silence(lasting, case))),
        deduction(apart(RETRY_CLAIM, lambda: _check_answered_retry(lasting, case))),
    )
    return verdict_on(last, essential(findings, 0), ring_overlay(last))


@also_highest("with 24 bits and 5 successors", "lab3_chord")
def _check_list_rules(subject: Subject, case: Case) -> Verdict:
    lasting = subject.protocol("Lasting", wire.SPEC)
    rules = (
        _check_successor_list(lasting, case),
        apart(EVICTION_CLAIM, lambda: _check_timeout(lasting, case)),
    )
    return Verdict(rules, case.seed)


def _check_successor_list(lasting: type[Any], case: Case) -> Finding:
    harness = Harness(lasting, case)
    wrong = ""
    first, *rest = harness.after
    new = harness.newcomer()
    for before, theirs, expected in (
        (harness.me, rest, [first, *rest]),
        (harness.me, [rest[0], harness.me], [first, rest[0]]),
        (new, rest, [new, first, *rest]),
    ):
        harness.neighbors(first, before, theirs[: case["successors"]])
        right = [contact.id for contact in expected[: case["successors"]]]
        if (got := harness.table()["successors"]) != right:
            wrong = f"{harness.text(got)} instead of {harness.text(right)}"
            break
    return seen_in(
        harness.node,
        ask(
            "the successor list is the successor, then its list, without this node",
            not wrong,
            "the right list after each of three replies",
            wrong,
            "a node that has joined in between comes first, and `sender` second",
        ),
    )


EVICTION_CLAIM = (
    "a successor that times out leaves the successor list and the finger table"
)


SILENCE_CLAIM = "a successor is dropped when its second Ask times out"
RETRY_CLAIM = "a successor that answers the second Ask stays"


def _await_retry(harness: Harness, case: Case) -> list[Said]:
    """Fill a member's list, ignore its next `Ask`, and return that and its retry.

    Return neither if the second `Ask` follows at once, or could be the next round's.
    """
    config = wire.config_of(case)
    first, *rest = harness.after
    harness.neighbors(first, harness.me, rest[: config.successors])
    harness.node._begin_case(unlisted=(wire.Find,))
    asks = _next_two_asks(harness.node)
    gap_s = asks[1].at_s - asks[0].at_s if len(asks) > 1 else 0.0
    max_gap_s = config.stabilize_s - REACTION_S + ROUNDING
    return asks[:2] if config.answer_s / 2 < gap_s <= max_gap_s else []


def _check_silence(lasting: type[Any], case: Case) -> Finding:
    """Look at the successor just after the second `Ask`, and after its timeout.

    The handout names no timeout, so a node may choose its own, and double it.
    """
    harness = Harness(lasting, case)
    asks = _await_retry(harness, case)
    if not asks:
        return ask(SILENCE_CLAIM, True)
    first_s, retry_s = (request.at_s for request in asks)
    latest_s = 2 * (retry_s - first_s) + REACTION_S

    def is_dropped_after(delay_s: float) -> bool:
        wait_longer(harness.node, retry_s + delay_s - harness.node.ctx.now_s)
        return bool(harness.table()["successor"] != harness.after[0].id)

    is_early = is_dropped_after(STEP_S)
    is_late = not is_early and not is_dropped_after(latest_s)
    measured = "it was dropped before that timeout" if is_early else ""
    if is_late:
        measured = f"it was still the successor {latest_s:.2f} s after that Ask"
    finding = ask(
        SILENCE_CLAIM,
        not (is_early or is_late),
        f"at that timeout, or up to {REACTION_S:g} s later",
        measured,
        "in `stabilize_once`, call `on_silence` as soon as both tries have timed out; "
        "the default timeout of `self.ask` suits both",
    )
    return seen_in(harness.node, finding)


def _check_answered_retry(lasting: type[Any], case: Case) -> Finding:
    harness = Harness(lasting, case)
    first, *rest = harness.after
    asks = _await_retry(harness, case)
    if not asks or harness.table()["successor"] != first.id:  # reported above
        return ask(RETRY_CLAIM, True)
    theirs = tuple(rest[: case["successors"]])
    reply = wire.Neighbors(asks[1].message.tag, first, harness.me, theirs)
    harness.answer(first, reply)
    successor = harness.table()["successor"]
    finding = ask(
        RETRY_CLAIM,
        successor == first.id,
        f"successor {harness.text(first.id)}",
        f"successor {harness.text(successor)}",
        "call `on_silence` only if neither try gets a reply",
    )
    return seen_in(harness.node, finding)


def _check_second_timeout(lasting: type[Any], case: Case) -> Finding:
    """Let two successors in a row time out."""
    harness = Harness(lasting, case)
    first, *rest = harness.after
    harness.neighbors(first, harness.me, rest[: case["successors"]])
    harness.node._begin_case()
    successors = []
    for _ in range(3 * STEPS):
        harness.node.wait(STEP_S)
        successors.append(harness.table()["successor"])
    finding = ask(
        "if the next successor times out too, the one after it takes over",
        rest[1].id in successors,
        f"successor {harness.text(rest[0].id)}, then {harness.text(rest[1].id)}",
        harness.text(list(dict.fromkeys(successors))),
        "each successor has its own two tries, and each timeout evicts",
        2.0,
    )
    return seen_in(harness.node, deduction(finding))


def _check_timeout(lasting: type[Any], case: Case) -> Finding:
    harness = Harness(lasting, case)
    first, second = harness.after[:2]
    _answer_fingers(harness, case["bits"])
    fingers = {
        n: finger
        for n, finger in harness.table()["fingers"].items()
        if finger != first.id
    }
    harness.node._begin_case()
    for _ in range(3 * STEPS):
        if harness.table()["successor"] == first.id:
            harness.node.wait(STEP_S)
    table = harness.table()
    # A pending lookup may already have replaced a dropped finger with the new owner.
    kept = {n: finger for n, finger in table["fingers"].items() if n in fingers}
    added = {finger for n, finger in table["fingers"].items() if n not in fingers}
    text = harness.text
    advice = "remove it from the list and the fingers, then take the next successor"
    if table["successor"] == second.id and kept != fingers:
        advice = "remove only the fingers that name it, and keep the other fingers"
    finding = ask(
        EVICTION_CLAIM,
        table["successor"] == second.id
        and first.id not in table["successors"]
        and kept == fingers
        and added <= {second.id},
        f"successor {text(second.id)}, no entry for {text(first.id)}, other fingers "
        "unchanged",
        f"successor {text(table['successor'])}, list {text(table['successors'])}, "
        f"fingers to {text(list(dict.fromkeys(table['fingers'].values())))}",
        advice,
    )
    finding = seen_in(harness.node, finding)
    harness.node.wait(HEAL_ROUNDS)  # the list runs empty, which must raise no error
    return finding


@check(
    "4.2", "the same seed gives the same run, wherever the members are", points=4,
    kind="simulated", names=LASTING_DEPS, needs=("2.2", "3.1"), nodes=16,
)  # fmt: skip
def is_deterministic(subject: Subject, case: Case) -> Verdict:
    lasting = subject.protocol("Lasting", wire.SPEC)
    plan = join_plan(case, case.seed)
    acts = (Act(plan.joined_s + CLOSE_ROUNDS, 3, "locate", (5,)),)
    lasts_s = plan.joined_s + CLOSE_ROUNDS + SPACING_S
    fates = (
        Fate(plan.joined_s + CLOSE_ROUNDS - CRASH_S, 5, "kill"),
    )  # as in `own_run`
    scenario = plan.scenario(case, case.seed, lasts_s).but(acts=acts, fates=fates)
    return Verdict((same_run(lasting, scenario),), case.seed)


@check(
    "4.3", "Lasting closes its ring on real sockets as well", points=8, kind="sockets",
    names=LASTING_DEPS, needs=("2.3", "3.1"), nodes=10,
)  # fmt: skip
def runs_on_sockets(subject: Subject, case: Case) -> Verdict:
    lasting = subject.protocol("Lasting", wire.SPEC)
    nodes = case["nodes"]
    plan = join_plan(case, case.seed)
    rng = seeded(case.seed, "lookups")
    asked = [
        (rng.randrange(nodes), rng.randrange(1 << case["bits"]))
        for _ in range(UDP_LOOKUPS)
    ]
    acts = tuple(
        Act(at_s + 0.01 * i, node, "locate", (key,))
        for at_s in LOOKUP_TIMES_S
        for i, (node, key) in enumerate(asked)
    )
    starts = {i: 0.1 * i for i in range(nodes)}
    quick = wire.Config.of(wire.config_of(case), stabilize_s=0.25, fix_s=0.05)
    scenario = plan.scenario(case, case.seed, LOOKUP_TIMES_S[-1] + 2.0).but(
        acts=acts, config=quick, starts_s=starts, joins={i: (0,) for i in starts if i}
    )
    rounds = [range(i, i + UDP_LOOKUPS) for i in range(0, len(acts), UDP_LOOKUPS)]

    def state(run: Run) -> tuple[int, bool]:
        correct = max(count_correct(run, lookups, range(nodes)) for lookups in rounds)
        return correct, is_closed(run, range(nodes))

    run = on_sockets(lasting, scenario, lambda run: state(run) == (UDP_LOOKUPS, True))
    right, closed = state(run)
    finding = ask(
        f"{nodes} members on sockets close their ring, and lookups find owners",
        closed and right == UDP_LOOKUPS,
        f"a closed ring, {UDP_LOOKUPS} lookups right",
        f"{'a closed' if closed else 'no closed'} ring, {right} lookups right",
        "if the checks in virtual time pass: does it need messages in a certain order?",
    )
    return verdict_on(run, [finding], ring_overlay(run, range(nodes)))


LOOKUP_TIMES_S = (3.0, 5.0, 9.0)
"""Times at which the run on sockets looks up all keys. The reference solution is
correct at the first; a loaded machine may need the later ones."""

UDP_LOOKUPS = 20


def _rate_finding(claim: str, rate: Rate, hint: str, weight: float) -> Finding:
    share = ramp(rate.successes / rate.trials, 0.5, 1.0)
    return Finding(
        claim,
        1.0 if rate.is_enough else min(0.5, share),
        f"{rate.needed} of {rate.planned} runs",
        str(rate),
        hint,
        weight,
    )


def _first_break(watched: Sequence[RingObservation]) -> str:
    for observation in watched:
        if observation.broke_s is not None:
            seed = observation.run.scenario.seed
            return f"broken at T={observation.broke_s:.2f} in the run with seed {seed}"
    return f"unbroken in {len(watched)} runs"


# Check 5.1: questions about the student's own run, which is repeated here.

LOOKUPS = 100

CRASH_S = 1.0
"""Seconds between the crash of some members and the first lookup."""


def own_run(subject: Subject, case: Case) -> Run:
    """Run the student's `Lasting` with the student's seed.

    A ring grows, some members crash, and one second later 100 keys are looked up.
    """
    lasting = subject.protocol("Lasting", wire.SPEC)
    seed = case["seed"]
    joined_s = join_plan(case, seed).joined_s
    at_s = joined_s + CLOSE_ROUNDS
    run = run_lookups(lasting, case, seed, at_s, LOOKUPS, crash_s := at_s - CRASH_S)
    ids = dict(zip(run.names, run.scenario.ids, strict=True))
    before = successors_of(ids.values())
    after = successors_of(run.scenario.ids[number] for number in run.alive)
    for entry in run.journal.of("sent", wire.Ask):  # each goes to the current successor
        right = (before if entry.at_s < crash_s else after).get(ids[entry.node])
        if ids.get(entry.peer) == right:
            run.label(entry.node, "correct successor", "green", entry.at_s)
        elif entry.at_s > joined_s:
            run.label(entry.node, "dead or wrong successor", "orange", entry.at_s)
    return run


@check(
    "5.1", "you can read your own run", points=10, kind="question",
    names=("answer_1", "answer_2", "answer_3", "answer_4", *LASTING_DEPS),
    needs=("3.1",),
)  # fmt: skip
def own_run_answers(subject: Subject, case: Case) -> Verdict:
    run = own_run(subject, case)
    hops = [event.hops for _, _, event in run.events(wire.Located)]
    last = (1 << case["bits"]) - 1
    findings = (
        answer_finding(
            subject,
            "answer_1",
            owner_of(last, run.scenario.ids),
            0,
            f"the owner of key {last} before the crash",
        ),
        answer_finding(
            subject,
            "answer_2",
            count_correct(run),
            0,
            f"how many of the {LOOKUPS} lookups found the living owner",
        ),
        answer_finding(
            subject,
            "answer_3",
            fmean(hops) if hops else -1,
            0.02,
            "how many hops the answered ones took, on average",
        ),
        answer_finding(
            subject,
            "answer_4",
            0.5,
            0.05,
            "how many hops more it will be for twice as many members",
        ),
    )
    return Verdict(findings, case["seed"])
