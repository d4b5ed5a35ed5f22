"""A wait of the wrong length is one finding, and no reason to blame other rules.

A check first times the node's wait, without relying on the solution's schedule. Each
finding that does rely on it passes through `at_pace`.
"""

from msgspec.structs import replace

from p2pkit.classroom.labs._advice import NOT_TESTED
from p2pkit.harness import Finding, ask

WRONG_PACE = "the check can judge this only once your wait has the right length"


def seconds(time_s: float) -> str:
    """Return a time for a report.

    Examples
    --------
    >>> seconds(0.30000004), seconds(12.0)
    ('0.3 s', '12 s')
    """
    return f"{round(time_s, 2) + 0.0:g} s"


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
