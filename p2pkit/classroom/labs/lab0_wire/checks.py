"""The checks of lab 0: one of each kind."""

from collections.abc import Mapping
from functools import partial
from math import ceil
from typing import Any

from p2pkit.classroom.labs._advice import SOCKETS_ADVICE, first_advice_only, only_if
from p2pkit.classroom.labs._deadlines import (
    MAX_LATE_SHARE,
    deductions,
    next_sent,
    wait_longer,
)
from p2pkit.classroom.labs._pace import (
    at_pace,
    excused,
    needs_pace,
    on_schedule,
    times_of,
    watch_until,
)
from p2pkit.classroom.labs._repeatable import same_contents
from p2pkit.classroom.labs._runs import also_visible, configured, on_sockets, verdict_on
from p2pkit.classroom.labs.check import Case, check, deduction, essential, exact, near
from p2pkit.classroom.labs.evidence import seen_in, worst
from p2pkit.classroom.labs.lab0_wire import wire
from p2pkit.core.driver import seeded
from p2pkit.core.value_text import counted
from p2pkit.faults import Constant, Link
from p2pkit.harness import (
    Act,
    Bands,
    Exchange,
    Finding,
    OneNode,
    Run,
    Said,
    Scenario,
    Subject,
    Verdict,
    apart,
    ask,
    listed,
    play_whole,
)
from p2pkit.harness.scenarios.comparison import (
    Text,
    compare,
    returns,
    sends,
)
from p2pkit.harness.scenarios.findings import in_turn
from p2pkit.harness.scenarios.mock_neighbors import Sent

PINGER_DEPS = ("Pinger", "tick")

COST_BANDS = Bands(((1.0, 1.0), (1.5, 0.5), (3.0, 0.2)), floor=1.0)
OWN_RUN_LOSS = 0.3
LATE_CLOCK = 40
_TRIES_RULE = "a pong is reported once, with the number of the try that was answered"
REPORT_CLAIM = "a pong to the first or the last try is reported in time, with its tries"
ANSWERED_MARGIN = 0.25
"""Allowed shortfall from the expected share of answered pings: four standard deviations
at sixty pings."""


@check(
    "1.1", "A message has exactly these bytes", points=8, kind="one peer",
    names=("to_wire",),
)  # fmt: skip
def encodes_message(subject: Subject, case: Case) -> Verdict:
    rng = seeded(case.seed, "messages")
    findings = []
    for kind in (wire.Ping, wire.Pong):
        message = kind(rng.randrange(2**16), rng.randrange(100))
        claim = f"`to_wire` gives the bytes of a {kind.__name__}"
        cases = [(message, wire.CODEC.encode(message))]
        rule = "the codec defines the bytes of a message"
        findings.append(returns(claim, subject, "to_wire", cases, rule))
    return Verdict(tuple(findings), case.seed)


@check(
    "1.2", "The Lamport clock exceeds both clocks", points=7, kind="one peer",
    names=("tick",),
)  # fmt: skip
def ticks_clock(subject: Subject, case: Case) -> Verdict:
    rng = seeded(case.seed, "clocks")
    pairs = [(0, 0), (7, 7), (7, 0), (0, 7)]
    pairs += [(rng.randrange(50), rng.randrange(50)) for _ in range(20)]
    finding = returns(
        "`tick` is later than both clocks, by one",
        subject,
        "tick",
        [(own, received, max(own, received) + 1) for own, received in pairs],
        "continue from the larger of the two clocks, and add one",
    )
    return Verdict((finding,), case.seed)


@check("2.1", "Pinger answers a ping", points=10, kind="one peer", names=PINGER_DEPS)
def answers_ping(subject: Subject, case: Case) -> Verdict:
    node = _single_node(subject, case)
    sent = node.hear(2, wire.Ping(77, 5))
    finding = sends(
        "a ping gets a pong with the same number, sent to its sender",
        sent,
        "Pong(number=77) to neighbor 2, and nothing else",
        holds=[(packet.to, getattr(packet.message, "number", None)) for packet in sent]
        == [(node.neighbors[2], 77)]
        and isinstance(sent[0].message, wire.Pong),
    )
    findings = finding, _check_more_pongs(subject, case)
    return Verdict(findings, case.seed, node.last_events())


def _check_more_pongs(subject: Subject, case: Case) -> Finding:
    """Ping a node with another number, from another peer, and with a retransmission."""
    node = _single_node(subject, case)
    pings = (2, 77), (2, 78), (3, 77), (2, 77)
    replies = [node.hear(peer, wire.Ping(number, 5)) for peer, number in pings]
    numbers = [[pong.message.number for pong in sent] for sent in replies]
    right = [[number] for _, number in pings]
    wrong = min(range(len(pings)), key=lambda i: numbers[i] == right[i])
    finding = sends(
        "so does every later ping, also a repeated one",
        replies[wrong],
        f"one Pong(number={pings[wrong][1]})",
        "every ping is answered: an earlier pong may have been lost",
        holds=numbers == right or numbers[0] != [77],
    )
    return deduction(finding)


@check(
    "2.2", "Pinger retransmits, gives up, and stops when the reply arrives", points=15,
    kind="one peer", names=PINGER_DEPS, needs=("2.1",),
    tries=3,  # with two, one try too few would be no retransmission at all
)  # fmt: skip
@also_visible("with 5 tries and a timeout of 0.25 s", tries=5, timeout_s=0.25)
def retransmits(subject: Subject, case: Case) -> Verdict:
    config = _config(case)
    node = _single_node(subject, case)
    node.ask("ping", 1, 5)
    at_once = node.take()
    later = _wait_for_end(node, config)
    pace = _check_pace(node, config)
    what = "it emitted"
    gave_up = [wire.GaveUp(5)]
    ends = compare("after the last try it gives up", what, node.ctx.events, gave_up)
    if not node.ctx.events:  # it may be slower than a check can wait
        ends = excused(pace, ends)
    node.hear(1, wire.Pong(5, 9))
    late = compare("a late pong is ignored", what, node.ctx.events, gave_up)
    findings = (
        Finding(
            "a ping is sent at once, and without a reply `tries` times in all",
            (bool(later) + (len(at_once) == 1 and len(later) == config.tries - 1)) / 2,
            f"1 ping at once, and {config.tries - 1} later",
            f"at once: {listed(at_once, node)}; later: {listed(later, node)}",
            "after each timeout ask again, `self.config.tries` times in all",
            2.0,
        ),
        deduction(in_turn(_check_recipient(subject, case), pace)),
        in_turn(ends, late),
        _check_second_try(subject, case, pace, times_of(node, wire.Ping)),
        _check_later_pings(subject, case),
    )
    graded = essential(first_advice_only(findings), 0)
    if all(finding.holds for finding in graded):  # or they would repeat a failure
        reports = [
            apart(REPORT_CLAIM, partial(_check_report, subject, case, tries))
            for tries in (1, config.tries)
        ]
        graded = (*graded, deduction(worst(reports, lambda finding: finding.share)))
    return Verdict(graded, case.seed, node.last_events())


def _check_report(subject: Subject, case: Case, tries: int) -> Finding:
    """Answer one try halfway through its timeout; the node may look at the end."""
    timeout_s = _config(case).timeout_s
    node = _single_node(subject, case)
    node.ask("ping", 1, 5)
    pings = node.take()
    for _ in range(tries - 1):
        pings += next_sent(node, wire.Ping, 2 * timeout_s)
    sent_s = max((ping.at_s for ping in pings), default=0.0)
    node.wait(sent_s + timeout_s / 2 - node.ctx.now_s)
    node.hear(1, wire.Pong(5, 9))
    wait_longer(node, (0.5 + MAX_LATE_SHARE) * timeout_s)
    what = f"after a pong to try {tries}, it had emitted"
    right = [wire.Answered(5, tries)]
    finding = compare(REPORT_CLAIM, what, node.ctx.events, right, _TRIES_RULE)
    return seen_in(node, finding)


def _wait_for_end(node: OneNode, config: wire.Config) -> Sent:
    """Let a ping go unanswered until it ends, or has had too many tries."""

    def is_over() -> bool:
        return bool(node.ctx.events) or len(times_of(node, wire.Ping)) > config.tries

    due_s = config.tries * config.timeout_s
    return node.wait(3 * due_s) + watch_until(node, is_over, due_s)


def _check_pace(node: OneNode, config: wire.Config) -> Finding:
    """Judge the times at which a node sent an unanswered ping, and gave up."""
    times_s = times_of(node, wire.Ping)
    times_s += [at_s for at_s in times_of(node, wire.GaveUp)[-1:] if times_s]
    claim = "each try waits for one timeout"
    rule = "each try waits `self.config.timeout_s`"
    return seen_in(
        node, on_schedule(claim, "try", times_s, config.timeout_s, rule, 2.0)
    )


def _time_tries(subject: Subject, case: Case) -> Finding:
    node = _single_node(subject, case)
    node.ask("ping", 1, 5)
    _wait_for_end(node, _config(case))
    return _check_pace(node, _config(case))


def _check_recipient(subject: Subject, case: Case) -> Finding:
    node = _single_node(subject, case)
    node.ask("ping", 3, 5)
    tries = _wait_for_end(node, _config(case))
    peers = sorted({node.name_of(ping.to) for ping in tries})
    claim = "each try goes to the contact that was named"
    rule = "each try goes to `self.contacts[place]`"
    named = ask(claim, {*peers} <= {"neighbor 3"}, "neighbor 3", ", ".join(peers), rule)
    return seen_in(node, named)


def _check_second_try(
    subject: Subject, case: Case, pace: Finding, tries_s: list[float]
) -> Finding:
    """Answer the second try twice; `tries_s` are the node's times without a reply."""
    timeout_s = _config(case).timeout_s
    pong_s = 1.5 * timeout_s
    can_answer = len(tries_s) > 2 and tries_s[1] < tries_s[2]
    if can_answer and not pace.holds:
        pong_s = (tries_s[1] + tries_s[2]) / 2
    node = _single_node(subject, case)
    node.ask("ping", 1, 6)
    node.wait(pong_s)
    more = node.hear(1, wire.Pong(6, 9))
    more += node.hear(1, wire.Pong(6, 9))  # a duplicate
    more += node.wait(10 * max(timeout_s, pong_s / 1.5))
    claim = "an answer is reported once, with its number of tries"
    what = f"after a pong at {pong_s:.2f} s, it had emitted"
    right = [wire.Answered(6, 2)]
    reported = compare(claim, what, node.ctx.events, right, _TRIES_RULE, 2.0)
    ended = seen_in(node, in_turn(sends("no try follows a pong", more, []), reported))
    return ended if can_answer else at_pace(pace, ended)


_Plan = Mapping[int, tuple[int, float, float | None]]
"""By a ping's number: its peer, its start, and the time of its pong, in timeouts."""

_PINGS: _Plan = {
    5: (1, 0.0, 1.5),
    6: (2, 0.2, None),
    7: (3, 0.7, 0.9),
    8: (2, 25.0, 25.5),
    9: (1, 26.0, None),
}
"""Three pings that overlap, and two after those have ended."""


def _check_later_pings(subject: Subject, case: Case) -> Finding:
    """Compare each ping of a busy node with the same ping of a new node."""
    node = _single_node(subject, case)
    together = _outcomes(node, case, _PINGS)
    alone = {
        number: _outcomes(_single_node(subject, case), case, {number: ping})[number]
        for number, ping in _PINGS.items()
    }
    number = min(_PINGS, key=lambda number: together[number] == alone[number])
    finding = compare(
        "a ping is not affected by the pings before it and beside it",
        f"among other pings, ping {number} was",
        Text(together[number]),
        Text(alone[number]),
        "each ping has its own tries and its own end, as on a new node",
        2.0,
    )
    return seen_in(node, deduction(finding))


def _outcomes(node: OneNode, case: Case, plan: _Plan) -> dict[int, str]:
    """Play some pings; describe the transmissions and the events of each."""
    config = _config(case)
    steps = [(start, number) for number, (_, start, _) in plan.items()]
    steps += [(end, number) for number, (_, _, end) in plan.items() if end]
    sent: list[Said] = []
    for moment, number in sorted(steps):
        sent += node.wait(moment * config.timeout_s - node.ctx.now_s)
        peer, start, _ = plan[number]
        if moment == start:
            node.ask("ping", peer, number)
        else:
            sent += node.hear(peer, wire.Pong(number, 9))
    # A slow ping gets as much time alone as among the others.
    end = max(start for _, start, _ in _PINGS.values()) + 3 * config.tries
    sent += node.wait(end * config.timeout_s - node.ctx.now_s)
    events: list[Any] = node.ctx.events
    outcomes = {}
    for number, (peer, _, _) in plan.items():
        wanted = node.neighbors[peer], number
        copies = [(ping.to, ping.message.number) for ping in sent].count(wanted)
        ends = [event for event in events if event.number == number]
        outcomes[number] = f"sent {counted(copies, 'time')}, then {ends}"
    return outcomes


@check(
    "2.3", "Every message is later than what led to it", points=10, kind="simulated",
    names=PINGER_DEPS, needs=("2.1",),
)  # fmt: skip
def keeps_causal_order(subject: Subject, case: Case) -> Verdict:
    protocol = subject.protocol("Pinger", wire.SPEC)
    run = play_whole(protocol, _all_ping(case, case.seed))
    latest = dict.fromkeys(run.names, 0)
    mistakes = []
    for entry in run.journal.entries:
        clock = getattr(entry.message, "clock", 0)
        if entry.way == "sent" and clock <= latest[entry.node]:
            mistakes.append(f"{entry} was sent when {latest[entry.node]} had been seen")
        latest[entry.node] = max(latest[entry.node], clock)
    finding = ask(
        "each message has a higher Lamport clock than all that the node sent or "
        "received before",
        not mistakes,
        "a clock that grows, on every message",
        mistakes[0] if mistakes else "",
        "tick with the received clock, and tick again before sending",
    )
    finding = only_if(run.journal.count("sent"), "no message was sent", finding)
    rules = _check_pong_clock(subject, case), _check_retry_clock(subject, case)
    repeatable = deduction(same_contents(protocol, run))  # the questions need this
    findings = [finding, *rules, repeatable]
    if all(finding.holds for finding in findings):  # or it would repeat a failure
        findings += deductions(_check_mixed_clocks, subject, case)
    return verdict_on(run, findings, _picture(run))


def _check_mixed_clocks(subject: Subject, case: Case) -> list[Finding]:
    """Deliver a ping with a high clock between two tries, and a pong with a low one."""
    timeout_s = _config(case).timeout_s
    node = _single_node(subject, case)
    node.ask("ping", 1, 5)
    sent = node.take() + node.hear(2, wire.Ping(9, LATE_CLOCK))
    sent += node.wait(1.5 * timeout_s)
    sent += node.hear(1, wire.Pong(5, 2)) + node.wait(timeout_s)
    node.ask("ping", 1, 6)
    sent += node.take()
    clocks = [packet.message.clock for packet in sent]
    finding = ask(
        "the clock never goes back, whatever arrives while a ping waits",
        clocks == sorted(set(clocks)),
        "a clock that grows with each message",
        f"its messages had the clocks {clocks}",
        "each message continues from `self.clock` as it is at that moment",
    )
    return [seen_in(node, finding)]


def _check_retry_clock(subject: Subject, case: Case) -> Finding:
    node = _single_node(subject, case)
    node.ask("ping", 1, 5)
    sent = node.wait(1.5 * _config(case).timeout_s)
    clocks = [ping.message.clock for ping in sent]
    finding = sends(
        "a retransmission has a higher clock too",
        sent,
        "a clock that grows with each try",
        "each try is a new Ping, after a tick",
        0.25,
        holds=clocks == sorted(set(clocks)),
    )
    return deduction(finding)


def _check_pong_clock(subject: Subject, case: Case) -> Finding:
    """Check that a pong advances the clock, provided that a ping does."""

    def clock_after(node: OneNode, heard: wire.Ping | wire.Pong) -> int:
        node.ask("ping", 1, 5)
        node.hear(1, heard)
        if isinstance(heard, wire.Pong):  # the node may poll for it
            node.wait(MAX_LATE_SHARE * _config(case).timeout_s)
        node.ask("ping", 1, 6)
        return max((packet.message.clock for packet in node.take()), default=0)

    node = _single_node(subject, case)
    after_ping = clock_after(_single_node(subject, case), wire.Ping(5, LATE_CLOCK))
    after_pong = clock_after(node, wire.Pong(5, LATE_CLOCK))
    finding = ask(
        "the clock of a pong counts too",
        after_pong > LATE_CLOCK or after_ping <= LATE_CLOCK,
        f"a clock above {LATE_CLOCK} on the next ping",
        f"after a pong with a clock of {LATE_CLOCK}, its highest was {after_pong}",
        "a node ticks with the clock of each pong that `ask` returns",
    )
    return seen_in(node, deduction(finding))


@check(
    "2.4", "A ping costs two messages without packet loss", points=20, kind="cost",
    names=PINGER_DEPS, needs=("2.1", "2.2"),
)  # fmt: skip
def message_cost(subject: Subject, case: Case) -> Verdict:
    scenario = _all_ping(case, case.seed)
    run = play_whole(subject.protocol("Pinger", wire.SPEC), scenario)
    due = 2 * len(scenario.acts)
    done = len(run.events(wire.Answered))
    finding = Finding(
        "without packet loss a ping costs two messages",
        COST_BANDS.share(run.journal.messages_sent, due),
        f"{due} messages for {len(scenario.acts)} pings",
        f"{run.journal.messages_sent} messages",
        "a ping is answered, and its answer ends the tries",
    )
    answered = compare("each ping ends in Answered", "pings that did:", done, due // 2)
    return verdict_on(run, [in_turn(answered, finding)])


@check(
    "2.5", "Every ping ends exactly once under packet loss", points=10, kind="lossy",
    names=PINGER_DEPS, needs=("2.1", "2.2"), loss=0.3, nodes=30,
)  # fmt: skip
@needs_pace(_time_tries)
@also_visible("with 3 tries and 40% packet loss", nodes=36, tries=3, loss=0.4)
def survives_loss(subject: Subject, case: Case) -> Verdict:
    protocol = subject.protocol("Pinger", wire.SPEC)
    run = play_whole(protocol, _all_ping(case, case.seed, case["loss"]))
    kinds = (wire.Answered, wire.GaveUp)
    detail = [
        (record.node, record.event)
        for record in run.records
        if type(record.event) in kinds
    ]
    ended = [(node, getattr(event, "number", None)) for node, event in detail]
    begun = [(run.scenario.name(act.node), act.args[1]) for act in run.scenario.acts]
    ends = [ended.count(ping) for ping in begun]
    answered = len(run.events(wire.Answered))
    total = len(ends)
    least = 1 - (1 - (1 - case["loss"]) ** 2) ** case["tries"] - ANSWERED_MARGIN
    findings = (
        ask(
            "each ping ends, and once",
            set(ends) == {1},
            f"{total} ends for {total} pings",
            f"{ends.count(1)} ended once, {ends.count(0)} never, "
            f"{sum(count > 1 for count in ends)} several times",
            "emit Answered or GaveUp once for each ping",
        ),
        ask(
            "most pings are eventually answered",
            answered >= least * total,
            f"at least {ceil(least * total)}",
            f"{answered} of {total} pings",
            "an unanswered ping is sent `self.config.tries` times in all",
        ),
    )
    return verdict_on(run, essential(findings, 0), _picture(run))


@check(
    "2.6", "It works on real sockets", points=10, kind="sockets", names=PINGER_DEPS,
    needs=("2.1", "2.2"),
)  # fmt: skip
def runs_on_sockets(subject: Subject, case: Case) -> Verdict:
    scenario = Scenario(
        nodes=4,
        seed=case.seed,
        config=wire.Config(timeout_s=0.5, tries=5),
        acts=tuple(Act(0.05, node, "ping", (1, node)) for node in range(4)),
        lasts_s=4.0,
        link=Link(latency=Constant(0.001)),
        most_messages=2_000,
    )
    run = on_sockets(
        subject.protocol("Pinger", wire.SPEC),
        scenario,
        lambda run: len(run.events(wire.Answered)) >= len(scenario.acts),
    )
    answered = {node for _, node, _ in run.events(wire.Answered)}
    finding = ask(
        "over UDP all pings are answered",
        len(answered) == scenario.nodes,
        f"{scenario.nodes} nodes",
        f"{len(answered)} nodes",
        SOCKETS_ADVICE,
    )
    return verdict_on(run, [finding])


def own_run(subject: Subject, case: Case) -> Run:
    """Have each node ping two others, with packet loss and the student's seed."""
    protocol = subject.protocol("Pinger", wire.SPEC)
    run = play_whole(protocol, _all_ping(case, case["seed"], OWN_RUN_LOSS))
    for name in run.names:
        run.label(name, "no reply yet", "gray")
    for at_s, name, _ in run.events(wire.Answered):
        run.label(name, "got a reply", "blue", at_s)
    given_up = dict.fromkeys(run.names, 0)
    for at_s, name, _ in run.events(wire.GaveUp):
        given_up[name] += 1
        run.label(name, "gave up", "orange", at_s, str(given_up[name]))
    return run


@check(
    "3.1", "How many pings of your own run were given up?", points=5, kind="question",
    names=("answer_1", *PINGER_DEPS), needs=("2.1",),
)  # fmt: skip
def abandoned_pings(subject: Subject, case: Case) -> Verdict:
    truth = len(own_run(subject, case).events(wire.GaveUp))
    return exact(subject, case, "answer_1", truth, "pings were given up")


@check(
    "3.2", "Which share of the messages of your own run was lost?", points=5,
    kind="question", names=("answer_2", *PINGER_DEPS), needs=("2.1",),
)  # fmt: skip
def lost_share(subject: Subject, case: Case) -> Verdict:
    journal = own_run(subject, case).journal
    truth = journal.count("lost") / journal.count("sent")
    return near(subject, case, "answer_2", truth, "lost, of all messages sent")


def _config(case: Case) -> wire.Config:
    return configured(wire.config_of(case), case)


def _single_node(subject: Subject, case: Case) -> OneNode:
    return OneNode(subject.protocol("Pinger", wire.SPEC), _config(case), 4, case.seed)


def _all_ping(case: Case, seed: int, loss: float = 0.0) -> Scenario:
    nodes = case["nodes"]
    acts = tuple(
        Act(0.1 + 0.05 * node, node, "ping", (place, 10 * node + place))
        for node in range(nodes)
        for place in (0, 1)
    )
    return Scenario(
        nodes=nodes,
        seed=seed,
        config=_config(case),
        acts=acts,
        lasts_s=15.0,
        link=Link(latency=Constant(0.02), loss=loss),
        most_messages=2_000,
    )


def _picture(run: Run) -> Exchange:
    arrows = tuple(
        (
            flight.sent_s or 0.0,
            flight.heard_s or -1.0,
            flight.source,
            flight.target,
            flight.kind,
        )
        for flight in run.journal.flights()[:24]
        if flight.sent_s is not None
    )
    return Exchange("The first messages, from sender to receiver", arrows)
