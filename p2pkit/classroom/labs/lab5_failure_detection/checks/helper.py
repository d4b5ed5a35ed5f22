"""Check 2.2: a member answers pings, and pings for others."""

from p2pkit.classroom.labs._advice import builds_on, first_advice_only, only_if
from p2pkit.classroom.labs._deadlines import deductions
from p2pkit.classroom.labs.check import Case, check, deduction
from p2pkit.classroom.labs.evidence import seen_in
from p2pkit.classroom.labs.lab5_failure_detection import wire
from p2pkit.classroom.labs.lab5_failure_detection.checks.harness import (
    PROBER_DEPS,
    Harness,
    without_updates,
)
from p2pkit.classroom.labs.lab5_failure_detection.checks.prober import check_not_saved
from p2pkit.core import Address
from p2pkit.harness import Finding, Said, Subject, Verdict, ask
from p2pkit.harness.scenarios.comparison import compare, sends
from p2pkit.harness.scenarios.findings import in_turn
from p2pkit.harness.scenarios.mock_neighbors import Sent


@check(
    "2.2", "Prober answers, and pings for others", points=6, kind="one peer",
    names=PROBER_DEPS,
)  # fmt: skip
def relays_probes(subject: Subject, case: Case) -> Verdict:
    harness = Harness(subject.protocol("Prober", wire.SPEC), case)
    node = harness.node
    asker = node.neighbors[0]
    other = node.neighbors[1]
    target = node.neighbors[5]
    direct = without_updates(node.hear(asker, wire.Ping(41)))
    first = without_updates(node.hear(asker, wire.PingReq(7, target)))
    second = without_updates(node.hear(other, wire.PingReq(7, target)))
    pings = (first + second).only(wire.Ping)
    tags = [ping.message.tag for ping in pings]
    replies = [harness.ack_to_helper(target, tag) for tag in tags]
    again = [without_updates(node.hear(target, wire.Ack(tag))) for tag in tags]
    nothing = Sent([], node, [])
    acks = [(asker, wire.Ack(7)), (other, wire.Ack(7))]
    claim = "the ack is relayed to the requester, with the requester's tag"
    rule = "the Ack that `relay` returns goes to the requester"
    each = zip([*replies, nothing, nothing], acks, strict=False)
    relayed = in_turn(*(sends(claim, sent, [ack], rule, 2.0) for sent, ack in each))
    relayed = only_if(len(pings) <= 2, "it sends more pings than requested", relayed)
    reason = "it did not ping the target with two different tags"
    relayed = builds_on(len(set(tags)) == 2, reason, relayed)
    rule = "a duplicate of the target's ack is not passed on"
    once = sends("an answer is passed on once", sum(again, nothing), [], rule)
    findings: tuple[Finding, ...] = (
        in_turn(
            sends("a ping is answered with its tag", direct, [(asker, wire.Ack(41))]),
            sends("a PingReq causes a ping", first, "a Ping", holds=bool(pings)),
        ),
        sends(
            "for a PingReq the target is pinged, with a tag of its own",
            first + second,
            "one Ping to neighbor 5 for each, with two different tags",
            "the requesters' tags may be equal: use a new tag for your own ping",
            holds=len(first) == len(second) == 1
            and [ping.to for ping in pings] == [target, target]
            and len(set(tags)) == 2,
        ),
        only_if(pings, "it does not ping the target", relayed),
        only_if(any(replies), "it passes no answer on", once),
        _check_silent_target(subject, case),
        _check_later_relays(subject, case),
    )
    if all(finding.holds for finding in findings):  # or it would repeat a failure
        findings += tuple(deductions(_check_busy_helper, subject, case))
    return Verdict(tuple(first_advice_only(findings)), case.seed, node.last_events())


def _check_later_relays(subject: Subject, case: Case) -> Finding:
    """Ask one helper several times; of two targets at once, only the first answers."""
    harness = Harness(subject.protocol("Prober", wire.SPEC), case)
    node = harness.node
    first, second = node.neighbors[5:7]
    relayed = []
    for requests in {7: first}, {8: second, 9: first}, {10: first}:
        sent = [
            x
            for tag, to in requests.items()
            for x in node.hear(0, wire.PingReq(tag, to))
        ]
        live = next(iter(requests.values()))
        for ping in [x for x in sent if x.to == live]:
            sent += harness.ack_to_helper(live, ping.message.tag)
        relayed.append([x.message.tag for x in sent if isinstance(x.message, wire.Ack)])
    right = [[7], [8], [10]]
    finding = compare(
        "each later request is answered only by the ack of its own target",
        "in three rounds of requests, it passed on acks with the tags",
        relayed,
        right,
        "each request has its own ping, requester and tag",
        holds=relayed == right or relayed[0] != right[0],
    )
    return seen_in(node, deduction(finding))


def _check_silent_target(subject: Subject, case: Case) -> Finding:
    harness = Harness(subject.protocol("Prober", wire.SPEC), case)
    node = harness.node
    sent = node.hear(0, wire.PingReq(7, node.neighbors[5]))
    sent += node.wait(2 * harness.config.period_s)
    claim = "if the target is silent, the requester gets no ack"
    rule = "an Ack says that the target is alive: send none after a timeout"
    acks = sent.only(wire.Ack)
    return deduction(sends(claim, acks, "no Ack", rule, holds=not acks))


def _check_busy_helper(subject: Subject, case: Case) -> list[Finding]:
    """Compare helpers with an idle member; no peer answers their own probes."""
    prober = subject.protocol("Prober", wire.SPEC)
    idle = Harness(prober, case)
    own = idle.node.wait(2 * idle.config.period_s).only(wire.Ping)
    findings = [_check_one_ping(Harness(prober, case), len(own))]
    if own and own[0].to in idle.down:  # or check 2.1 reports it
        findings.append(_check_shared_tags(Harness(prober, case), own[0]))
        findings.append(_check_dead_target(idle, own[0].to))
    return findings


def _check_one_ping(harness: Harness, own_pings: int) -> Finding:
    """Count a helper's pings of a silent target, beyond those of its own probes."""
    node = harness.node
    sent = node.hear(0, wire.PingReq(7, node.neighbors[5]))
    sent += node.wait(2 * harness.config.period_s)
    pings = len(sent.only(wire.Ping)) - own_pings
    finding = ask(
        "a helper pings a silent target once",
        pings <= 1,
        "1 Ping besides its own probes",
        f"{pings} of them",
        "a helper does not retransmit its ping",
    )
    return seen_in(node, finding)


def _check_shared_tags(harness: Harness, probe: Said) -> Finding:
    """Let a member help with a live target while its own first probe waits."""
    node = harness.node
    requester, live, *_ = (peer for peer in node.neighbors if peer != probe.to)
    harness.wait_after(probe, 0.0)
    for ping in node.hear(requester, wire.PingReq(7, live)).only(wire.Ping):
        harness.ack(ping)
    harness.wait_after(probe, harness.config.period_s)
    if probe.to not in harness.down:
        harness.wait_for_failure(probe)
    return check_not_saved(harness, probe, "the ack of a ping for another member")


def _check_dead_target(harness: Harness, dead: Address) -> Finding:
    node = harness.node
    requester = next(peer for peer in node.neighbors if peer != dead)
    node._begin_case()
    sent = node.hear(requester, wire.PingReq(7, dead))
    return sends(
        "a helper also pings a target that it has declared dead",
        sent,
        f"one Ping to {node.name_of(dead)}",
        "a helper pings the target once per request: its own verdict may be false",
        holds=[packet.to for packet in sent] == [dead],
    )
