"""Deadlines in checks mean "not before, and soon after", since an answer may poll."""

from collections.abc import Callable, Sequence
from itertools import pairwise
from typing import Any

from p2pkit.classroom.labs.check import ROUNDING, deduction
from p2pkit.harness import Finding, OneNode, Said, StudentError
from p2pkit.harness.scenarios.findings import failed_with

MAX_LATE_SHARE = 0.4
"""How late a node may act, as a share of its timeout or period. That allows for a
poll each 0.1 s in the shortest timeout of the labs, 0.25 s. The handouts state it."""

REACTION_S = 0.25  # how late a node may act in labs 3 and 4, as their handouts state
PRECISION_S = 0.005  # verdicts show times with two decimals
GRACE_STEPS = 10


def is_on_schedule(times_s: Sequence[float], timeout_s: float) -> bool:
    """Return whether a node acted at time 0, and then soon after each timeout.

    Examples
    --------
    >>> [is_on_schedule([0, gap_s, 2 * gap_s], 0.25) for gap_s in (0.2, 0.3, 0.5)]
    [False, True, False]
    """
    if times_s and times_s[0] > PRECISION_S:
        return False
    max_gap_s = (1 + MAX_LATE_SHARE) * timeout_s + ROUNDING
    return all(
        number * timeout_s - PRECISION_S <= at_s <= previous_s + max_gap_s
        for number, (previous_s, at_s) in enumerate(pairwise(times_s), 1)
    )


def wait_longer(node: OneNode, seconds: float) -> list[Said]:
    """Give a node more time for a missing reaction; return what it sends.

    More time must never cost points. So if the node raises an error, its reaction stays
    missing, which fails one finding and not the whole check.
    """
    try:
        return node.wait(seconds + ROUNDING)
    except StudentError:
        return []


def deductions(observe: Callable[..., list[Finding]], *args: Any) -> list[Finding]:
    """Return the findings of a further run, each as a `deduction`.

    If the node raises an error there, that fails one finding and not the whole check.
    """
    try:
        return [deduction(finding) for finding in observe(*args)]
    except StudentError as error:
        return [failed_with(error, "your code raises no error")]


def next_sent(node: OneNode, kind: type, within_s: float) -> list[Said]:
    """Wait until a node sends messages of a kind, and return only those."""
    for _ in range(GRACE_STEPS):
        sent = wait_longer(node, within_s / GRACE_STEPS)
        if wanted := [packet for packet in sent if isinstance(packet.message, kind)]:
            return wanted
    return []
