"""Check 1.1: heartbeats."""

from collections import Counter
from typing import Any

from p2pkit.classroom.labs._advice import only_if
from p2pkit.classroom.labs._deadlines import deductions
from p2pkit.classroom.labs._pace import excused, seconds, times_of, watch_until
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
from p2pkit.harness import Finding, Subject, Verdict, ask
from p2pkit.harness.scenarios.comparison import compare, sends
from p2pkit.harness.scenarios.findings import in_turn
from p2pkit.harness.scenarios.mock_neighbors import Sent

NO_EARLY_DEATH = "no member is declared dead before the timeout"
IN_TIME = "a silent member is declared dead by the next period, and never earlier"
IN_TIME_RULE = (
    "compare the seconds since the last beat, or since the start, with exactly "
    "`self.config.silence_s`"
)
SILENCE_RULE = (
    "silence counts from the last beat or the start, for `self.config.silence_s`"
)
LAST_BEAT_S = 1.5  # of the member that falls silent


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
    hasty = _check_no_death(harness)  # this member never receives a heartbeat
    node.wait(config.silence_s)
    claim = "it sends one heartbeat per period to every member"
    regular = sends(claim, sent, beats, holds=is_regular and len(sent) == len(beats))
    fresh = Harness(subject.protocol("Heartbeat", wire.SPEC), case)
    patient = in_turn(hasty, _let_one_fall_silent(fresh))
    silent = node.neighbors[3]
    late = fresh.down
    what = (
        f"neighbor 3 fell silent at {LAST_BEAT_S:g} s; by {fresh.node.ctx.now_s:g} s "
        "it declared dead:"
    )
    dead, due = harness.names(late), harness.names([silent])
    if late == [silent]:
        what = f"no member sent a beat for {node.ctx.now_s:g} s, and it declared dead:"
        dead, due = harness.names(harness.down), harness.names(node.neighbors)
    is_exact = late == [silent] and len(harness.down) == FAKE_PEERS
    claim = "only the member that times out is declared dead, once"
    timed_out = compare(claim, what, dead, due, SILENCE_RULE, 2.0, holds=is_exact)
    pace = patient if patient.holds and is_exact else _time_silence(subject, case)
    findings = (
        regular,
        in_turn(pace, only_if(sent, "it sends no heartbeat", patient)),
        excused(pace, seen_in(node if late == [silent] else fresh.node, timed_out)),
    )
    required = (0,) if set(late) == {silent} else (0, 2)
    graded = essential(findings, *required)
    for further_run in (_check_silences, _check_late_start):
        if all(finding.holds for finding in graded):  # or it would repeat a failure
            graded += tuple(deductions(further_run, subject, case))
    if any(x.claim == IN_TIME and not x.holds for x in graded[len(findings) :]):
        graded = graded[:1] + graded[2:]  # the finer run may refute that tick
    return Verdict(graded, case.seed, fresh.node.last_events())


def _due(config: wire.Config) -> str:
    return (
        f"after {config.silence_s:g} to {config.silence_s + config.period_s:g} s of "
        f"silence, with a period of {config.period_s:g} s"
    )


def _time_silence(subject: Subject, case: Case) -> Finding:
    """Time the first death after one beat from each member, however late it comes."""
    harness = Harness(subject.protocol("Heartbeat", wire.SPEC), case)
    node = harness.node
    config = harness.config
    node._begin_case(unlisted=(wire.Beat,))
    for peer in node.neighbors:
        node.hear(peer, wire.Beat())
    watch_until(node, lambda: harness.down, config.period_s)
    silent_s = min(times_of(node, wire.Down), default=config.silence_s)
    is_right = -ROUNDING <= silent_s - config.silence_s <= config.period_s + ROUNDING
    measured = f"it declared a death after {seconds(silent_s)} of silence"
    return seen_in(node, ask(IN_TIME, is_right, _due(config), measured, IN_TIME_RULE))


def _check_no_death(harness: Harness) -> Finding:
    """Require that a member has declared no death so far."""
    what = f"by {seconds(harness.node.ctx.now_s)}, it declared dead:"
    names = harness.names(harness.down), harness.names([])
    finding = compare(NO_EARLY_DEATH, what, *names, SILENCE_RULE)
    return seen_in(harness.node, finding)


def _let_one_fall_silent(harness: Harness) -> Finding:
    """Let neighbor 3 stop beating; require no death before its timeout."""
    node = harness.node
    silence_s = harness.config.silence_s
    silent = node.neighbors[3]
    others = node.neighbors[:3] + node.neighbors[4:]
    node._begin_case(unlisted=(wire.Beat,))
    patient = ask(NO_EARLY_DEATH, True)
    while node.ctx.now_s < 2 * silence_s + 5:
        for peer in others:
            node.hear(peer, wire.Beat())
        if node.ctx.now_s <= LAST_BEAT_S:
            node.hear(silent, wire.Beat())
        node.wait(0.5)
        if patient.holds and node.ctx.now_s < LAST_BEAT_S + silence_s:
            patient = _check_no_death(harness)
    return patient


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
        ask(IN_TIME, not wrong, _due(config), wrong, IN_TIME_RULE),
        sends("a heartbeat gets no reply", replies, [], "only `on_period` sends them"),
    )
    return [seen_in(node, finding) for finding in findings]
