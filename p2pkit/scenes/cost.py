"""Measures what calls cost: waits for all that they cause, and saves those packets.

The messages and their roles are those of the picture, from a `Follower`. The bytes are
those of a capture, in which ``cost_packets.py`` finds these messages.
"""

from __future__ import annotations

import logging
import os
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from p2pkit.cluster.control.operations import QUIET_S
from p2pkit.cluster.options import require_seconds
from p2pkit.cluster.packets.capture import empty_packets
from p2pkit.core import CaptureError, validate
from p2pkit.observe.capture.packets import Packets, reserved
from p2pkit.scenes.cost_packets import Selection
from p2pkit.scenes.following import INCOMPLETE, NOTES, Follower, Report

if TYPE_CHECKING:
    from p2pkit.cluster.cluster import Cluster

POLL_S = 0.25
"""Seconds between two looks at whether a call's activity has ended."""

_LATE_TIMERS = (
    f"What a timer sends after {QUIET_S:g} s of silence may be missed; "
    "cluster.capture() records all traffic."
)


class Cost:
    """The result of `measure_cost`, which is filled in when its block ends.

    Attributes
    ----------
    packets : Packets
        The packets that the calls caused, and no others.
    parts : dict
        Their bytes: ``useful``, ``protocol overhead``, ``waste`` and ``headers``.
    is_lower_bound : bool
        Whether the calls may have caused more.
    notes : list of str
        In which ways the count may be inexact.
    """

    def __init__(self, packets: Packets) -> None:
        self.packets = packets
        self.parts: dict[str, int] = {}
        self.is_lower_bound = False
        self.notes: list[str] = []

    @property
    def wire_bytes(self) -> int:
        """The size of all its packets."""
        if not self.parts:
            reason = "the cost is not known until its block has ended without an error"
            raise CaptureError(reason)
        return sum(self.parts.values())

    def __repr__(self) -> str:
        if not self.parts:
            return "<Cost: not measured yet>"
        bound = "at least " if self.is_lower_bound else ""
        total = f"{bound}{self.wire_bytes:,} bytes in {len(self.packets):,} packets"
        parts = ", ".join(f"{name} {size:,}" for name, size in self.parts.items())
        return "\n".join([f"The calls cost {total}: {parts}.", *self.notes])


@contextmanager
def measure_cost(
    cluster: Cluster,
    path: str | os.PathLike[str] | None = None,
    source: str = "auto",
    *,
    timeout_s: float = 60.0,
    overwrite: bool = False,
) -> Iterator[Cost]:
    """Capture just the packets that the calls in a ``with`` block cause.

    The block ends when their activity has ended, which may be long after they have
    returned. It yields a `Cost`, of which ``packet_plots.overhead`` draws several.

    Parameters
    ----------
    cluster : Cluster
        A cluster on real sockets; it need not be watched.
    path, source, overwrite
        As for `Cluster.capture`.
    timeout_s : float
        The longest wait at the end of the block; nor is a call followed for more than
        15 s after its result. Activity beyond that gives a warning and a lower bound.

    Raises
    ------
    ClusterError
        In virtual time, which has no packets.
    CaptureError
        As `Cluster.capture` does; also if blocks are nested, or make no call or more
        than 100.
    """
    validate(hasattr(type(cluster), "capture"), "give a Cluster", cluster, TypeError)
    timeout_s = require_seconds("timeout_s", timeout_s)
    capture = cluster.capture(source=source)
    cost = Cost(empty_packets(path))
    run = cluster.run
    with reserved(cost.packets, overwrite=overwrite):
        with run.watching.operations.measure() as calls, capture as everything:
            yield cost
            if not calls:
                reason = (
                    "no call to measure: call a node of this cluster in the block, or "
                    "use cluster.capture() for all traffic"
                )
                raise CaptureError(reason)
            deadline_s = cluster.now() + timeout_s
            followers = [Follower(run, call) for call in calls]
            reports = [_wait(cluster, follower, deadline_s) for follower in followers]
            unmeasured = run.watching.operations.unmeasured
        selection = Selection(everything, reports)
    selection.save(cost.packets)
    cost.parts = selection.parts()
    gaps = list(selection.gaps())
    if not all(report.is_complete for report in reports):
        gaps.append(f"Incomplete: it had not ended after timeout_s={timeout_s:g}.")
    if unmeasured:
        gaps.append(
            f"Incomplete: calls from callbacks are not counted ({unmeasured:,}); "
            "make them in the block itself."
        )
    doubts = _doubts(reports)
    cost.is_lower_bound = bool(gaps) or any(doubts[key] for key in INCOMPLETE)
    notes = [NOTES[key].format(count) for key, count in doubts.items()]
    cost.notes = [*gaps, *notes, *selection.remarks(), _LATE_TIMERS]
    if cost.is_lower_bound:
        logging.getLogger("p2pkit").warning("%s", cost)
    else:
        print(cost)  # noqa: T201 (below the capture's own line)


def _doubts(reports: list[Report]) -> Counter[str]:
    """Return the counts for `NOTES`; what one call leaves out may be another's."""
    doubts = sum((report.doubts for report in reports), Counter[str]())
    del doubts["other"], doubts["looks"]
    counted = {id(message.sent) for report in reports for message in report.logged}
    if all(id(sent) in counted for report in reports for sent in report.periodic):
        del doubts["periodic"]
    return doubts


def _wait(cluster: Cluster, follower: Follower, deadline_s: float) -> Report:
    """Return a call's complete report, or what is known at the deadline."""
    while not (report := follower.report()).is_complete and cluster.now() < deadline_s:
        cluster.advance(POLL_S)
    return report
