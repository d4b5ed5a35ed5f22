"""Checks 3.1 and 4.1: the lookups and values of one node, among simulated peers."""

from collections import Counter
from collections.abc import Sequence
from itertools import islice
from typing import Any

from p2pkit.classroom.labs._advice import advice_needs, first_advice_only, only_if
from p2pkit.classroom.labs._deadlines import (
    REACTION_S,
    deductions,
    next_sent,
    wait_longer,
)
from p2pkit.classroom.labs._runs import also_visible
from p2pkit.classroom.labs.check import Case, check, deduction, essential
from p2pkit.classroom.labs.evidence import seen_in
from p2pkit.classroom.labs.lab4_kademlia.checks.harness import (
    BUCKET,
    DATA,
    FINDER_DEPS,
    KADEMLIA_DEPS,
    POPULATION,
    REQUEST_TYPES,
    FakeOverlay,
    Harness,
    reply_ids,
    text,
)
from p2pkit.classroom.labs.lab4_kademlia.checks.table import uses_xor_metric
from p2pkit.classroom.labs.lab4_kademlia.wire import (
    BITS,
    SPEC,
    FindNode,
    FindValue,
    Nodes,
    Ping,
    Pong,
    Store,
    Value,
    config_of,
)
from p2pkit.core import Contact
from p2pkit.core.value_text import counted
from p2pkit.harness import Finding, OneNode, Said, Subject, Verdict, ask, listed, shown
from p2pkit.harness.scenarios.comparison import compare, sends
from p2pkit.harness.scenarios.findings import in_turn


@check(
    "3.1", "a lookup asks the closest first, and ends when they have answered",
    points=10, kind="one peer", names=FINDER_DEPS,
)  # fmt: skip
@advice_needs(uses_xor_metric)
@also_visible("with a k of 8 and an alpha of 4", k=8, alpha=4)
def looks_up_iteratively(subject: Subject, case: Case) -> Verdict:
    finder = subject.protocol("Finder", SPEC)
    world = FakeOverlay(finder, case)
    first = world.begin("find")
    node = world.node
    begins = world.harness.expect(
        f"it begins with the {world.alpha} closest that it knows",
        f"its lookup of {text(world.target)} first queried",
        world.asked,
        world.known[: world.alpha],
        "at the start, next() returns `self.alpha` contacts, the closest first",
    )
    after = first
    best = world.closest[0]
    if first:
        after = world.answer(first[0])
        best = world.closest[world.closest.index(world.by_address[first[0].to]) // 3]
    goes_on = sends(
        "after a reply it queries one more contact, the closest now known",
        after,
        f"one FindNode, to {text(best.id)}",
        "a free slot is used at once, for the closest of all contacts so far",
        2.0,
        holds=[request.to for request in after] == [best.address],
    )
    findings = [begins, only_if(first, "it sent no request to reply to", goes_on)]
    world.answer_all([*first[1:], *after])
    findings += _check_result(world)
    findings += _check_timeouts(finder, case)
    if all(finding.holds for finding in findings):  # or it would repeat a failure
        findings.append(_check_later_calls(finder, case, _FINDS))
    if all(finding.holds for finding in findings):
        findings += deductions(_check_no_waiting, finder, case)
    if all(finding.holds for finding in findings):
        findings += deductions(_check_no_contacts, finder, case)
    graded = essential(first_advice_only(findings), 2)
    return Verdict(graded, case.seed, node.last_events())


def _check_end(
    world: FakeOverlay, claim: str, right: list[Contact], rule: str,
    weight: float = 1.0, *, once: bool = True,
) -> Finding:  # fmt: skip
    """Require the result of a lookup, and with `once`, that it is reported once."""
    ended = world.ended()
    ids = [contact.id for contact in right]
    if not ended or (once and len(ended) > 1):
        measured = f"it ended {len(ended)} times" if ended else "it did not end"
        finding = ask(
            claim, False, f"one end, with {text(ids)}", measured, rule, weight
        )
        return seen_in(world.node, finding)
    what = f"its lookup of {text(world.target)} ended with"
    return world.harness.expect(claim, what, list(ended[0].closest), ids, rule, weight)


def _check_result(world: FakeOverlay) -> list[Finding]:
    right = world.closest[: world.k]
    claim = f"it ends once, with the {world.k} closest of all, the closest first"
    rule = "it is done when the k closest that you know have all answered"
    ends = _check_end(world, claim, right, rule, 3.0)
    if ends.holds:
        skipped = [contact.id for contact in right if contact.id not in world.answered]
        what = "at its end, those of the result that had not answered were"
        ends = world.harness.expect(claim, what, skipped, [], rule, 3.0)
    repeated = [node_id for node_id, times in Counter(world.asked).items() if times > 1]
    twice = f"it queried {text(repeated[:1])} more than once"
    once = ask("it queries no node twice", not repeated, "one request per node", twice)
    requests = ask(
        "it queries at most alpha nodes at a time",
        world.max_in_flight <= world.alpha,
        f"at most {world.alpha} in flight",
        f"{world.max_in_flight} requests were in flight at once",
        "a request is in flight until its reply or its timeout",
        2.0,
    )
    return [ends, in_turn(once, requests)]


def _check_no_waiting(finder: type[Any], case: Case) -> list[Finding]:
    """Let only the k-th reply name contacts, and one of those never answer."""
    world = FakeOverlay(finder, case)
    node = world.node
    pending: list[Said] = world.begin("find")
    for _ in range(world.k - 1):
        for request in pending[:1]:
            peer = world.by_address[request.to]
            sent = node.hear(peer.address, Nodes(request.message.tag, peer))
            pending = pending[1:] + sent.only(FindNode)
    asked = pending[1:] + world.answer(pending[0]).only(FindNode) if pending else []
    fills_slots = ask(
        "a reply with many closer contacts fills all free slots at once",
        len(asked) >= world.alpha,
        f"{world.alpha} requests in flight",
        f"{len(asked)} in flight, to {text([world._id(request) for request in asked])}",
        "next() returns a contact for each free slot",
    )
    if not fills_slots.holds:
        return [seen_in(node, fills_slots)]
    world.answer_all(asked[:-1])
    finding = ask(
        "it does not wait for a slow peer that is no longer among the closest",
        bool(world.ended()),
        f"its end, once the {world.k} closest have answered",
        "" if world.ended() else f"it still waits for {node.name_of(asked[-1].to)}",
        "is_done() depends on the contacts of result(), and not on other requests",
    )
    return [seen_in(node, finding)]


def _check_no_contacts(finder: type[Any], case: Case) -> list[Finding]:
    node = Harness(finder, case).node
    finding = compare(
        "a lookup without any contact is done",
        "with an empty routing table, is_done() was",
        node.ask("_is_done_at_once", 1),
        True,
        "is_done() is true when all contacts of result() have replied, also if there "
        "are none",
    )
    return [seen_in(node, finding)]


_Calls = tuple[tuple[tuple[str, int], ...], ...]
"""Groups of calls that overlap; each call has a verb and the index of its key."""

_FINDS: _Calls = ((("find", 0),), (("find", 1), ("find", 2)))
_PUTS_AND_GETS: _Calls = (
    (("put", 0),),
    (("get", 1),),
    (("put", 2), ("put", 4), ("get", 3), ("get", 5)),
    (("get", 6),),
)
"""The overlay has a value for each key with an odd index."""


def _check_later_calls(protocol: type[Any], case: Case, groups: _Calls) -> Finding:
    """Compare each call of a busy node with the same call of a new node."""
    world = FakeOverlay(protocol, case)
    together: dict[tuple[str, int], str] = {}
    for calls in groups:
        together |= _outcomes(world, calls)
    alone = {x: _outcomes(FakeOverlay(protocol, case), [x])[x] for x in together}
    odd = min(together, key=lambda call: together[call] == alone[call])
    finding = ask(
        f"a {' or '.join(dict.fromkeys(verb for verb, _ in together))} is not affected "
        "by those for other keys, before it and beside it",
        together == alone,
        f"for a {odd[0]}, as on a new node: {alone[odd]}",
        together[odd],
        "calls may overlap, so each has its own `Lookup` and its own variables",
        3.0,
    )
    return seen_in(world.node, deduction(finding))


def _outcomes(
    world: FakeOverlay, calls: Sequence[tuple[str, int]]
) -> dict[tuple[str, int], str]:
    """Start calls at once, among peers that know all others; describe their results."""
    node = world.node
    keys = [world.peers[index].id ^ 1 for index in range(7)]
    values = {key: b"card %d" % index for index, key in enumerate(keys)}
    for verb, index in calls:
        arguments = [values[keys[index]]] if verb == "put" else []
        node.ask(verb, keys[index], *arguments)
    sent = node.take()
    for request in islice(sent, 6 * POPULATION):  # it grows meanwhile
        peer = world.by_address.get(request.to)
        if peer and (reply := _reply_of(world, peer, request.message, keys, values)):
            sent += node.hear(peer.address, reply)
    sent += wait_longer(node, REACTION_S)
    stores = [(x.to, x.message) for x in sent if isinstance(x.message, Store)]
    outcomes = {}
    for verb, index in calls:
        key = keys[index]
        ends = [end for end in world.ended() if end.target == key]
        right = Store(world.harness.me, key, values[key])
        holders = [x.id for x in world.peers if (x.address, right) in stores]
        outcomes[verb, index] = {
            "find": f"it ends with {text([list(end.closest) for end in ends])}",
            "get": f"it returns {[end.value for end in ends]}",
            "put": f"it stores at {text(holders)}",
        }[verb]
    return outcomes


def _reply_of(
    world: FakeOverlay, peer: Contact, request: Any, keys: list[int],
    values: dict[int, bytes],
) -> Pong | Value | Nodes | None:  # fmt: skip
    """Return the reply of a peer; the closest holds each key with an odd index."""
    if isinstance(request, Ping):
        return Pong(request.tag, peer)
    if not isinstance(request, REQUEST_TYPES):
        return None
    key = request.key if isinstance(request, FindValue) else request.target
    if isinstance(request, FindValue) and key in keys[1::2] and peer.id ^ key == 1:
        return Value(request.tag, peer, values[key])
    others = [other for other in world.peers if other != peer]
    others.sort(key=lambda other: other.id ^ key)
    return Nodes(request.tag, peer, tuple(others[: world.k]))


def _check_timeouts(finder: type[Any], case: Case) -> list[Finding]:
    world = FakeOverlay(finder, case, silent=2)
    world.answer_all(world.begin("find"))
    alone = FakeOverlay(finder, case, silent=POPULATION)
    alone.answer_all(alone.begin("find"))
    claim = "an unresponsive peer is skipped, and is not in the result"
    right = world.closest[2 : world.k + 2]
    rule = "a timeout drops the peer from the lookup, and frees its slot for the next"
    return [
        _check_end(world, claim, right, rule, 2.0, once=False),
        _check_end(alone, "it ends if no peer responds", [], rule),
    ]


@check(
    "4.1", "values are put at the closest nodes, kept, and found", points=6,
    kind="one peer", names=KADEMLIA_DEPS, needs=("3.1",),
)  # fmt: skip
@advice_needs(uses_xor_metric)
@also_visible("with a k of 8 and an alpha of 4", k=8, alpha=4)
def stores_values(subject: Subject, case: Case) -> Verdict:
    kademlia = subject.protocol("Kademlia", SPEC)
    far = FakeOverlay(kademlia, case, distance=2**BITS - 1)
    near = FakeOverlay(kademlia, case, distance=1)
    findings = [
        _check_put(far, f"put stores it at the {far.k} closest, once each"),
        deduction(_check_put(near, "also for a key next to the node's own id")),
        *_check_find_value(kademlia, case),
        *_check_get(kademlia, case),
    ]
    if all(finding.holds for finding in findings):
        findings.append(_check_later_calls(kademlia, case, _PUTS_AND_GETS))
        findings.append(_check_no_repetition(far.node, config_of(case).answer_s))
        findings += deductions(_check_empty_value, kademlia, case)
    return Verdict(essential(findings, 0), case.seed, far.node.last_events())


def _check_empty_value(kademlia: type[Any], case: Case) -> list[Finding]:
    """Store an empty value at a node; ask for it with `FindValue` and with `get`."""
    harness = Harness(kademlia, case)
    node = harness.node
    peer = harness.new_contact(BUCKET)
    node.hear(peer.address, Store(peer, peer.id, b""))
    replies = node.hear(peer.address, FindValue(4, peer, peer.id))
    node.ask("get", peer.id)
    asked = node.take()
    claim = 'a stored b"" is a value too'
    rule = 'b"" is false, but a node has a value if its key is in `self.values`'
    value = Value(4, harness.me, b"")
    if value not in [reply.message for reply in replies]:
        return [sends(claim, replies, [(peer.address, value)], rule)]
    return [sends(claim, asked, [], rule)]


def _check_no_repetition(node: OneNode, answer_s: float) -> Finding:
    """Go on listening to a node whose `put` has sent its `Store` messages."""
    sent = wait_longer(node, 9 * answer_s)
    again = [packet for packet in sent if isinstance(packet.message, Store)]
    finding = ask(
        "put sends no Store again later",
        not again,
        "one Store to each of the closest",
        f"later it sent {listed(again, node)}",
        "a Store has no reply, so do not retransmit it",
        2.0,
    )
    return seen_in(node, deduction(finding))


def _check_put(world: FakeOverlay, claim: str) -> Finding:
    """Check where a value goes; the node may count itself among the closest, or not."""
    me = world.harness.me
    stored = world.answer_all(world.begin("put", DATA))
    stored = stored or next_sent(world.node, Store, REACTION_S)
    others = world.closest[: world.k]
    with_me = sorted([me, *others], key=lambda node: node.id ^ world.target)[: world.k]
    allowed = [others, with_me]
    if world.node.ask("holds", world.target):  # its own copy needs no message
        allowed.append([node for node in with_me if node != me])
    recipients = sorted(store.to for store in stored)
    store = Store(me, world.target, DATA)
    wrong = [packet for packet in stored if packet.message != store]
    reached = [
        contact.id
        for contact in (me, *world.closest)
        for to in recipients
        if to == contact.address
    ]
    finding = ask(
        claim,
        not wrong
        and any(
            recipients == sorted(node.address for node in nodes) for nodes in allowed
        ),
        f"{shown(store, world.node._ids)} to {text([node.id for node in others])}",
        f"it sent {listed(wrong, world.node)}"
        if wrong
        else f"it sent {counted(len(stored), 'Store')}, to {text(reached)}",
        "each of the k closest, by a lookup of the key, ends up with the value",
        2.0,
    )
    return seen_in(world.node, finding)


def _check_find_value(kademlia: type[Any], case: Case) -> list[Finding]:
    harness = Harness(kademlia, case)
    peers = [harness.new_contact(bucket) for bucket in range(31, 11, -1)]
    for peer in peers:
        harness.ping_from(peer)
    asker = peers[0]
    key = peers[1].id & ~1  # far from the node's own id
    harness.node._begin_case()
    before = harness.node.hear(asker.address, FindValue(4, asker, key))
    harness.node.hear(asker.address, Store(asker, key, DATA))
    after = harness.node.hear(asker.address, FindValue(5, asker, key))
    other = harness.node.hear(asker.address, FindValue(6, asker, key + 1))
    closest = reply_ids(harness.node.hear(asker.address, FindNode(7, asker, key + 1)))
    value = asker.address, Value(5, harness.me, DATA)
    rule = "`receive` returns Value(value=...) for a key that it has"
    with_value = sends("a node with the value returns it", after, [value], rule)
    claim = "a node without it returns its closest contacts"
    rule = "`receive` returns Nodes(contacts=...) with the k closest to a key it lacks"
    replies = before + other
    without_value = sends(
        claim,
        replies,
        f"Nodes for each; the second as for FindNode, with {text(closest)}",
        rule,
        holds=[type(packet.message) for packet in replies] == [Nodes, Nodes]
        and [packet.message.tag for packet in replies] == [4, 6],
    )
    if without_value.holds and sorted(reply_ids(other)) != sorted(closest):
        what = f"its reply to a FindValue for {text(key + 1)} names"
        without_value = harness.expect(claim, what, reply_ids(other), closest, rule)
        reason = "a FindNode, for comparison, got no single reply with contacts"
        without_value = only_if(closest, reason, without_value)
    return [with_value, without_value]


def _check_get(kademlia: type[Any], case: Case) -> list[Finding]:
    world = FakeOverlay(kademlia, case)
    world.answer_all(world.begin("get"), holder=world.closest[1].id)
    values = world.wait_for_values()
    without = FakeOverlay(kademlia, case)
    without.answer_all(without.begin("get"))
    nothing = without.wait_for_values()
    own = FakeOverlay(kademlia, case)
    sender = own.peers[0]
    own.harness.node.hear(sender.address, Store(sender, own.target, DATA))
    asked = own.begin("get")
    mine = [event.value for event in own.ended()]
    claim = "a value stored here needs no lookup"
    rule = "get looks at the node's own values first"
    rule_of_lookup = "get sends FindValue requests, and returns the value or None"
    return [
        _check_value(
            world, "get finds it, and returns it", values, DATA, rule_of_lookup, 2.0
        ),
        _check_value(
            without,
            "if no node has the value, get returns None",
            nothing,
            None,
            rule_of_lookup,
        ),
        sends(claim, asked, [], rule)
        if asked
        else _check_value(own, claim, mine, DATA, rule),
    ]


def _check_value(
    world: FakeOverlay, claim: str, results: list[bytes | None], right: bytes | None,
    rule: str, weight: float = 1.0,
) -> Finding:  # fmt: skip
    outcome = (
        f"returned {', then '.join(map(repr, results))}" if results else "did not end"
    )
    measured = f"get({world.target:#x}) {outcome}"
    return seen_in(
        world.node, ask(claim, results == [right], right, measured, rule, weight)
    )
