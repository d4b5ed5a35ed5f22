"""Checks 2.1, 2.2 and 3.1: one member whose neighbors the check simulates."""

from collections.abc import Sequence
from itertools import pairwise
from typing import Any

from msgspec.structs import replace

from p2pkit.classroom.labs._advice import (
    advice_needs,
    builds_on,
    first_advice_only,
    only_if,
)
from p2pkit.classroom.labs._deadlines import REACTION_S, next_sent
from p2pkit.classroom.labs._pace import excused, timed, times_of, watch_until
from p2pkit.classroom.labs._runs import also_highest, also_visible
from p2pkit.classroom.labs.check import ROUNDING, Case, check, deduction, essential
from p2pkit.classroom.labs.evidence import seen_in
from p2pkit.classroom.labs.lab3_chord import wire
from p2pkit.classroom.labs.lab3_chord.checks.intervals import (
    FINGERED_DEPS,
    RING_DEPS,
    owner_of,
    tests_interval,
)
from p2pkit.core import Contact
from p2pkit.core.driver import seeded
from p2pkit.harness import Finding, OneNode, Said, Subject, Verdict, ask
from p2pkit.harness.scenarios.comparison import Text, compare, sends
from p2pkit.harness.scenarios.findings import in_turn
from p2pkit.harness.scenarios.mock_neighbors import Sent
from p2pkit.harness.scenarios.student_errors import CheckStopped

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

    def find(self, key: int) -> Sent:
        """Deliver another node's `Find` for `key`; return what the member sends."""
        self.node._begin_case()
        asker = self.after[8]
        question = wire.Find(77, key % self.size, asker, 3)
        return self.node.hear(self.after[-1].address, question)

    def neighbors(
        self, before: Contact | None, after: Sequence[Contact]
    ) -> Sent | None:
        """Answer an `Ask` to the first successor; return the reaction, or None."""
        sender = self.after[0]
        self.node._begin_case()
        for _ in range(STEPS):
            for packet in self.node.wait(STEP_S).only(wire.Ask):
                if packet.to == sender.address:
                    tag = packet.message.tag
                    reply = wire.Neighbors(tag, sender, before, tuple(after))
                    return self.answer(sender, reply)
        return None

    def answer(self, sender: Contact, reply: wire.Neighbors) -> Sent:
        """Deliver the reply to an `Ask`; return the member's reaction."""
        sent = self.node.hear(sender.address, reply)
        return sent or sent + next_sent(self.node, wire.Notify, REACTION_S)

    def expect(
        self, claim: str, what: str, actual: object, expected: object, rule: str = "",
        weight: float = 1.0,
    ) -> Finding:  # fmt: skip
        """Compare two ids, or lists or tables of ids, and show them as the log does."""
        texts = self._shown(actual), self._shown(expected)
        finding = compare(claim, what, *texts, rule, weight, holds=actual == expected)
        return seen_in(self.node, finding)

    def _shown(self, ids: object) -> object:
        if isinstance(ids, dict):
            return {key: self._shown(ids[key]) for key in sorted(ids, key=str)}
        return Text(self.text(ids))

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
        raise CheckStopped(reason).after(self.node.last_events())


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
            claim = f"{name} is answered with the successor{where}"
            found = wire.Found(77, key % harness.size, first, 3)
            reply = harness.after[8].address, found
            rule = "a key in (me, successor] gets a Found, which goes to the asker"
            findings.append(sends(claim, harness.find(key), [reply], rule))
        for key, name in (
            (second.id, "a key further on"), (harness.id, "this member's own id")
        ):  # fmt: skip
            claim = f"{name} is passed on to the successor{where}"
            passed = first.address, wire.Find(77, key, harness.after[8], 4)
            rule = "a key outside (me, successor] goes on, with one more hop"
            findings.append(sends(claim, harness.find(key), [passed], rule))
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
        distant = harness.after[-1]
        for claim, reported in (
            ("after an empty answer, the same successor is notified", None),
            (
                "after a reply that names this node, the same one is notified",
                harness.me,
            ),
            ("a node outside the interval is neither adopted nor notified", distant),
        ):
            findings.append(_check_reply(harness, claim + where, reported, first))
        claim = f"a node in between becomes the successor, and is notified{where}"
        findings.append(_check_reply(harness, claim, new, new, 2.0))
    retried = _check_retransmission(ring, case)
    pace = retried if retried.holds else time_retry(subject, case)
    findings = [excused(pace, finding) for finding in findings]  # replies came too late
    required = [len(findings)]  # it adopts a predecessor
    if middle.table()["successor"] == middle.after[0].id:
        required.append(3)  # it adopts a closer successor
    findings += _check_notify(ring, case)
    findings.append(in_turn(pace, retried))
    findings.append(excused(pace, _check_later_rounds(ring, case)))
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
        asked = answer_fingers(harness, case["bits"])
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
                passed = wire.Find(77, key % harness.size, harness.after[8], 4)
                claim = (
                    f"a key {far + 1} members away ({name}) goes to the "
                    f"closest known member before it{where}"
                )
                sent = harness.find(key)
                rule = "the next hop is the last finger or successor in (me, key)"
                findings.append(
                    sends(claim, sent, [(right.address, passed)], rule, 0.5)
                )
    refreshed = _check_refresh(middle, case["bits"])
    is_sequel = not (findings[0].holds and findings[1].holds)
    findings.append(replace(refreshed, hint="") if is_sequel else refreshed)
    findings.append(_check_later_routes(fingered, case))
    findings.append(_check_one_finger_per_call(last, case))
    # Required: correct fingers, and their use for a distant key.
    return Verdict(essential(findings, 1, 6), case.seed, last.node.last_events())


def _check_uses_next_hop(harness: Harness) -> Finding:
    key = harness.after[4].id
    hop = harness.after[3]
    harness.node.ask("_divert_for_check", key, hop.id, *hop.address)
    sent = harness.find(key)
    return sends(
        "if a subclass overrides `next_hop`, a lookup goes where that says",
        sent,
        f"a Find to {harness.text(hop.id)}, which `next_hop` returns for this key",
        "forward to `self.next_hop(find.key)`: section 3 overrides that method",
        holds=[packet.to for packet in sent] == [hop.address],
    )


def _check_single_node(ring: type[Any], case: Case) -> Finding:
    node = OneNode(ring, wire.config_of(case), 0, case.seed, node_id=5)
    asker = Contact(9, ("127.1.0.9", 7000))
    node._peer_ids[asker.address] = asker.id
    sent = node.hear(asker.address, wire.Find(3, 40, asker))
    found = wire.Found(3, 40, Contact(5, node.ctx.me.address), 0)
    rule = "alone, your successor is yourself, and (me, me] is the whole ring"
    return sends("a single node owns every key", sent, [(asker.address, found)], rule)


NO_ASK = "it sent no Ask to the successor that it joined with"


def _check_reply(
    harness: Harness, claim: str, reported: Contact | None, right: Contact,
    weight: float = 1.0,
) -> Finding:  # fmt: skip
    """Let the successor report a predecessor; require that `right` is the successor."""
    sent = harness.neighbors(reported, [])
    successor = harness.table()["successor"]
    named = harness.text(reported and reported.id)
    what = f"after a reply with predecessor {named}, its successor is"
    rule = "the reported node is adopted if, and only if, it is in (me, successor)"
    adopts = harness.expect(claim, what, successor, right.id, rule, weight)
    if sent is None or not adopts.holds:
        return only_if(sent is not None, NO_ASK, adopts)
    rule = "after each reply, the successor is notified once, whether new or not"
    return sends(claim, sent, [(right.address, wire.Notify(harness.me))], rule, weight)


def _check_retransmission(ring: type[Any], case: Case) -> Finding:
    harness = Harness(ring, case)
    config = wire.config_of(case)
    harness.node._begin_case()
    asks = harness.node.wait(2 * config.stabilize_s).only(wire.Ask)
    in_round = [
        packet.at_s
        for packet in asks
        if packet.at_s < asks[0].at_s + config.stabilize_s - STEP_S
    ]
    finding = ask(
        "an Ask that times out is retransmitted, once",
        len(in_round) == 2 and in_round[1] - in_round[0] > config.answer_s / 2,
        f"2 in one round, {config.answer_s:g} s apart",
        f"the first round's Asks went out at {[round(at_s, 2) for at_s in in_round]} s",
        "one lost packet must not evict the successor: ask again after a timeout",
        2.0,
    )
    return seen_in(harness.node, deduction(only_if(asks, "it sent no Ask", finding)))


def time_retry(subject: Subject, case: Case) -> Finding:
    """Time the first `Ask` that is not the start of a round, however late it comes.

    The handout names no timeout, so any will do that ends well within a round.
    """
    node = Harness(subject.protocol("Ring", wire.SPEC), case).node
    config = wire.config_of(case)
    node._begin_case()

    def waits_s() -> list[float]:
        times_s = times_of(node, wire.Ask)
        return [
            at_s - times_s[0]
            for number, at_s in enumerate(times_s)
            if at_s < times_s[0] + number * config.stabilize_s - ROUNDING
        ]

    watch_until(node, waits_s, config.stabilize_s)
    waited_s = next(iter(waits_s()), config.answer_s)
    finding = timed(
        "an Ask waits for one timeout before it is retransmitted",
        config.answer_s / 2 + ROUNDING < waited_s < config.stabilize_s - STEP_S,
        "it waited {} for a reply",
        waited_s,
        config.answer_s,
        "the default timeout of `self.ask` lets a reply arrive, and two tries fit "
        "into a round",
    )
    return seen_in(node, finding)


def next_two_asks(node: OneNode) -> list[Said]:
    """Wait until a node has sent two `Ask`s, for at most two rounds."""
    asks: list[Said] = []
    for _ in range(STEPS):
        asks += node.wait(STEP_S).only(wire.Ask)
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
    named = []
    adopted = []
    for number in range(1, 4):
        gap = (successor.id - harness.id) % harness.size
        new = Contact(
            (harness.id + gap // 2) % harness.size, (f"127.1.9.{number}", 7000)
        )
        node._peer_ids[new.address] = new.id
        asks = next_two_asks(node)
        is_retried = len(asks) > 1 and asks[1].at_s - asks[0].at_s < round_s - STEP_S
        if is_retried and asks[1].to == successor.address:
            reply = wire.Neighbors(asks[1].message.tag, successor, new, ())
            harness.answer(successor, reply)
        named.append(new.id)
        adopted.append(harness.table()["successor"])
        successor = new
    finding = harness.expect(
        "later rounds retransmit and adopt a closer successor as the first does",
        "with replies only to retransmissions, its successors in 3 rounds were",
        adopted,
        named if adopted[0] == named[0] else adopted,  # or another finding reports it
        "each round starts anew, with the current successor and with two tries",
        2.0,
    )
    return deduction(finding)


def _check_notify(ring: type[Any], case: Case) -> list[Finding]:
    harness = Harness(ring, case, 0)
    last = harness.after[-1]
    before = harness.after[-2]
    findings: list[Finding] = []
    rule = "the first peer is adopted, and later ones if in (predecessor, me)"
    harness.node._begin_case()
    for peer, right, claim in (
        (before, before, "the first node that notifies becomes the predecessor"),
        (last, last, "a closer node replaces it"),
        (before, last, "a more distant node does not replace it"),
        (harness.me, last, "it does not become its own predecessor"),
    ):
        earlier = harness.table()["predecessor"]
        sent = harness.node.hear(peer.address, wire.Notify(peer))
        what = f"after a Notify from {harness.text(peer.id)}, its predecessor is"
        now = harness.table()["predecessor"]
        adopts = harness.expect(claim, what, now, right.id, rule)
        silence = sends("a Notify gets no reply", sent, [])
        if peer != right:  # this Notify must change nothing
            adopts = builds_on(now != earlier, "its predecessor was wrong", adopts)
        elif findings:
            adopts = builds_on(now is not None, "it adopts no predecessor", adopts)
        findings.append(in_turn(silence, adopts))
    return findings


def _check_refresh(harness: Harness, bits: int) -> Finding:
    """Give all members but the successor new ids, and answer each lookup late."""
    harness.after[1:] = [Contact(x.id - 1, x.address) for x in harness.after[1:]]
    harness.node._peer_ids = {member.address: member.id for member in harness.after}
    harness.node._begin_case()
    asked = answer_fingers(harness, bits, LATE_REPLY_S)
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
        answer_fingers(harness, case["bits"])
    again = used.find(key)
    first = new.find(key)
    finding = sends(
        "a key that was routed before goes by the fingers as they are now",
        again,
        [(find.to, find.message) for find in first],
        "the next hop is chosen anew for each lookup",
        2.0,
        holds=[find.to for find in again] == [find.to for find in first],
    )
    return deduction(finding)


def answer_fingers(harness: Harness, bits: int, delay_s: float = 0.0) -> list[int]:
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
    odd = [key for key in asked if key not in starts]
    keys = ask(
        "it looks up me.id + 2**i, around the ring",
        bool(asked) and not odd,
        f"keys among {harness.text(starts)}",
        f"it looked up {harness.text(odd[0]) if odd else 'no key'}",
        "i runs from 0 to `bits` - 1, and the sum is taken modulo 2**bits",
        2.0,
    )
    owners = harness.expect(
        "finger i is the owner of me.id + 2**i",
        "the fingers that should lie beyond its successor are",
        {i: fingers.get(i) for i in far},
        {i: owner_of(starts[i], ids) for i in far},
        "the calls look up all `bits` fingers in turn, and store each owner",
        2.0,
    )
    return [seen_in(harness.node, keys), owners]


def _closest(harness: Harness, key: int, known: set[int]) -> Contact:
    """Return the known member that most closely precedes the key."""
    way = (key - harness.id) % harness.size
    inside = [
        contact
        for contact in harness.after
        if 0 < (contact.id - harness.id) % harness.size < way
    ]
    return [contact for contact in inside if contact.id in known][-1]
