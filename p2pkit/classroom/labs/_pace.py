"""A wait of the wrong length is one finding, and no reason to blame other rules.

A check first times the node's wait, without relying on the solution's schedule. Each
finding that does rely on it passes through `at_pace` or `excused`.
"""

from collections.abc import Callable, Sequence
from functools import wraps

from msgspec.structs import replace

from p2pkit.classroom.labs._deadlines import is_on_schedule, wait_longer
from p2pkit.classroom.labs.check import NOT_TESTED, Case, Judge
from p2pkit.harness import Finding, OneNode, Subject, Verdict, ask
from p2pkit.harness.scenarios.mock_neighbors import Sent
from p2pkit.harness.scenarios.student_errors import CheckStopped

WRONG_PACE = "the check can judge this only once your wait has the right length"

MAX_WATCH_S = 120.0
"""How long a check waits for a slow node: ten times the longest setting of a lab."""


def watch_until(node: OneNode, is_over: Callable[[], object], step_s: float) -> Sent:
    """Give a slow node ever longer steps of time to act; return what it sends."""
    sent = Sent([], node, [])
    end_s = node.ctx.now_s + MAX_WATCH_S
    while not is_over() and node.ctx.now_s < end_s:
        sent += wait_longer(node, step_s)
        step_s *= 1.5
    return sent


def times_of(node: OneNode, kind: type) -> list[float]:
    """Return when a node has sent each message, or emitted each event, of a kind."""
    return [
        entry.at_s
        for entry in node.ctx.log
        if entry.kind in ("sent", "event") and isinstance(entry.value, kind)
    ]


def seconds(time_s: float) -> str:
    """Return a time for a report.

    Examples
    --------
    >>> seconds(0.30000004), seconds(12.0), seconds(0.001)
    ('0.3 s', '12 s', '0.001 s')
    """
    rounded_s = round(time_s, 2) or round(time_s, 3)
    return f"{rounded_s + 0.0:g} s"


def timed(
    claim: str,
    holds: bool,
    what: str,
    waited_s: float,
    due_s: float,
    rule: str,
    weight: float = 1.0,
) -> Finding:
    """Return the finding on the length of a wait; `what` has a ``{}`` for that length.

    Examples
    --------
    >>> pace = timed("it waits", False, "it waited {} for a pong", 1.0, 0.5, "")
    >>> pace.measured, pace.expected
    ('it waited 1 s for a pong', '0.5 s')
    """
    measured = "" if holds else what.format(seconds(waited_s))
    return ask(claim, holds, seconds(due_s), measured, rule, weight)


def on_schedule(
    claim: str,
    step: str,
    times_s: Sequence[float],
    timeout_s: float,
    rule: str,
    weight: float = 1.0,
) -> Finding:
    """Require a `step` at time 0 and after each timeout; show the first wrong wait.

    Examples
    --------
    >>> on_schedule("it waits", "try", [0, 0.5, 1.5], 0.5, "").measured
    'it waited 1 s after try 2'
    """
    for number, at_s in enumerate(times_s):
        if is_on_schedule(times_s[: number + 1], timeout_s):
            continue
        if not number:
            what = f"it waited {{}} before {step} 1"
            return timed(claim, False, what, at_s, 0.0, rule, weight)
        what = f"it waited {{}} after {step} {number}"
        waited_s = at_s - times_s[number - 1]
        return timed(claim, False, what, waited_s, timeout_s, rule, weight)
    return ask(claim, True, weight=weight)


def at_pace(pace: Finding, finding: Finding) -> Finding:
    """Return a finding; while `pace` fails, as not tested and with the log of `pace`.

    At another pace, the finding may fail or hold by chance. So it earns nothing.
    """
    if pace.holds:
        return finding
    return replace(
        pace,
        claim=finding.claim,
        share=0.0,
        expected=NOT_TESTED,
        measured=WRONG_PACE,
        hint="",
        weight=finding.weight,
    )


def excused(pace: Finding, finding: Finding) -> Finding:
    """Return a finding; as not tested if both it and `pace` fail.

    Use it for a finding that cannot hold by chance. It never changes what that earns.
    """
    if finding.holds:
        return finding
    return replace(at_pace(pace, finding), share=finding.share)


def needs_pace(
    pace_of: Callable[[Subject, Case], Finding],
) -> Callable[[Judge], Judge]:
    """Make a check that fails time the node's wait, and blame that if it is wrong.

    Use it where runs end too soon for a slow node. It never changes what a check earns.
    """

    def decorate(judge: Judge) -> Judge:
        @wraps(judge)
        def paced(subject: Subject, case: Case) -> Verdict:
            try:
                verdict = judge(subject, case)
            except CheckStopped:  # a wrong wait can make the messages never end
                if (pace := pace_of(subject, case)).holds:
                    raise
                return Verdict((pace,), case.seed)
            if verdict.passed or (pace := pace_of(subject, case)).holds:
                return verdict
            findings = (excused(pace, finding) for finding in verdict.findings)
            return replace(verdict, findings=(replace(pace, weight=0.0), *findings))

        return paced

    return decorate
