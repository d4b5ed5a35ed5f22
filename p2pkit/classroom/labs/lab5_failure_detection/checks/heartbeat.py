"""Check 1.1: heartbeats."""

from collections import Counter
from collections.abc import Sequence
from typing import Any

from p2pkit.classroom.labs._advice import only_if
from p2pkit.classroom.labs._deadlines import deductions
from p2pkit.classroom.labs._runs import also_visible
from p2pkit.classroom.labs.check import ROUNDING, Case, check, essential
from p2pkit.classroom.labs.evidence import seen_in
from p2pkit.classroom.labs.lab5_failure_detection import wire
from p2pkit.classroom.labs.lab5_failure_detection.checks.harness import (
    FAKE_PEERS,
    LATE_START_S,
    STEP_S,
    Harness,
    with_long_period,
    with_visible_seed,
)
from p2pkit.core import Address
from p2pkit.harness import Finding, Subject, Verdict, ask
from p2pkit.harness.scenarios.comparison import compare, sends
from p2pkit.harness.scenarios.mock_neighbors import Sent


@check(
    "1.1", "Heartbeat sends to all members, and detects a silent one", points=5,
    kind="one peer", names=("Heartbeat",),
)  # fmt: skip
@also_visible("with a silence_s of 5.5 s", silence_s=5.5)
def sends_heartbeats(subject: Subject, case: Case) -> Verdict:
    case = with_visible_seed(case, "1.1")
    harness = Harness(subject.protocol("Heartbeat", wire.SPEC), case)
    node = harness.node
    config = harness.config
    sent = node.wait(3 * config.period_s)
    beats = [(peer, wire.Beat()) for peer in node.neighbors] * 3
    is_regular = Counter(x.to for x in sent if x.message == wire.Beat()) == Counter(
        node.neighbors * 3
    )
    silent = node.neighbors[3]
    others = node.neighbors[:3] + node.neighbors[4:]
    first = harness.down
    node.wait(config.silence_s)  # this member never receives a heartbeat
    fresh = Harness(subject.protocol("Heartbeat", wire.SPEC), case)
    times = _deaths_over_time(fresh, silent, others)
    early = [down for at_s, down in times if at_s < 1.5 + config.silence_s and down]
    late = times[-1][1]
    rule = "silence counts from the last beat or the start, for `self.config.silence_s`"
    claim = "no member is declared dead before the timeout"
    what = f"before {config.silence_s:g} s of silence, it declared dead:"
    hasty = harness.names(early[0] if early else first)
    patient = compare(claim, what, hasty, harness.names([]), rule)
    what = f"neighbor 3 fell silent at 1.5 s; by {times[-1][0]:g} s it declared dead:"
    dead, due = harness.names(late), harness.names([silent])
    if late == [silent]:
        what = f"no member sent a beat for {node.ctx.now_s:g} s, and it declared dead:"
        dead, due = harness.names(harness.down), harness.names(node.neighbors)
    is_exact = late == [silent] and len(harness.down) == FAKE_PEERS
    claim = "only the member that times out is declared dead, once"
    timed_out = compare(claim, what, dead, due, rule, 2.0, holds=is_exact)
    claim = "it sends one heartbeat per period to every member"
    findings = (
        sends(claim, sent, beats, holds=is_regular and len(sent) == len(beats)),
        seen_in(
            node if first else fresh.node,
            only_if(sent, "it sends no heartbeat", patient),
        ),
        seen_in(node if late == [silent] else fresh.node, timed_out),
    )
    required = (0,) if set(late) == {silent} else (0, 2)
    graded = essential(findings, *required)
    for further_run in (_check_silences, _check_late_start):
        if all(finding.holds for finding in graded):  # or it would repeat a failure
            graded += tuple(deductions(further_run, subject, case))
    return Verdict(graded, case.seed, fresh.node.last_events())


def _deaths_over_time(
    harness: Harness, silent: Address, others: Sequence[Address]
) -> list[tuple[float, list[Address]]]:
    """Let one member stop beating; return who is declared dead at each moment."""
    times: list[tuple[float, list[Address]]] = []
    while harness.node.ctx.now_s < 2 * harness.config.silence_s + 5:
        for peer in others:
            harness.node.hear(peer, wire.Beat())
        if harness.node.ctx.now_s < 2.0:
            harness.node.hear(silent, wire.Beat())
        harness.node.wait(0.5)
        times.append((harness.node.ctx.now_s, harness.down))
    return times


def _check_late_start(subject: Subject, case: Case) -> list[Finding]:
    """Start a member later than time 0, as on sockets, among silent peers."""

    class LateMember(subject.protocol("Heartbeat", wire.SPEC)):  # type: ignore[misc]
        def __init__(self, ctx: Any, config: Any) -> None:
            ctx.now_s = LATE_START_S  # an answer may read the clock in `__init__`
            super().__init__(ctx, config)

    harness = Harness(LateMember, case)
    node = harness.node
    config = harness.config
    node._begin_case(unlisted=(wire.Beat,))
    node.wait(config.silence_s - STEP_S)
    early = ask(
        "silence counts from the member's own start",
        not harness.down,
        f"no death within {config.silence_s:g} s of a start at {LATE_START_S:g} s",
        f"declared dead: {harness.names(harness.down)}",
        "count the first silence from `self.started_s`, not from 0",
    )
    early = seen_in(node, early)
    node.wait(3 * config.period_s)  # by then, all peers are declared dead
    node._begin_case()
    sent = node.wait(2 * config.period_s)
    beats = sends(
        "a member that is declared dead still gets heartbeats",
        sent,
        [(peer, wire.Beat()) for peer in node.neighbors] * 2,
        "send to each of `self.others`, also to those that you have declared dead",
        holds={packet.to for packet in sent}.issuperset(node.neighbors),
    )
    return [early, beats]


def _check_silences(subject: Subject, case: Case) -> list[Finding]:
    """Let peers fall silent at different points of a period; one never sends a beat."""
    harness = Harness(subject.protocol("Heartbeat", wire.SPEC), with_long_period(case))
    node = harness.node
    config = harness.config
    node._begin_case(unlisted=(wire.Beat,))
    mute, *others = node.neighbors
    heard_s = {mute: 0.0}
    replies = Sent([], node, [])
    for peer in others:
        node.wait(config.period_s / len(others))
        replies += node.hear(peer, wire.Beat())
        heard_s[peer] = node.ctx.now_s
    down_s = harness.wait_for_deaths(config.silence_s + 3 * config.period_s)
    latest_s = config.silence_s + config.period_s
    wrong = ""
    for peer, since_s in heard_s.items():
        silent_s = down_s.get(peer, node.ctx.now_s) - since_s
        # A member may count the silence of a mute peer from its own first period.
        grace_s = config.period_s if peer == mute else 0.0
        if not config.silence_s - ROUNDING <= silent_s <= latest_s + grace_s + ROUNDING:
            state = "declared dead" if peer in down_s else "not declared dead"
            wrong = f"{node.name_of(peer)} was {state} after {silent_s:.2f} s"
    findings = (
        ask(
            "a silent member is declared dead by the next period, and never earlier",
            not wrong,
            f"after {config.silence_s:g} to {latest_s:g} s of silence, with a period "
            f"of {config.period_s:g} s",
            wrong,
            "compare the seconds since the last beat, or since the start, with exactly "
            "`self.config.silence_s`",
        ),
        sends("a heartbeat gets no reply", replies, [], "only `on_period` sends them"),
    )
    return [seen_in(node, finding) for finding in findings]
