"""Joins the two ends of the streams in a log: who accepted or noticed what.

Both ends know a stream by its *client*, the address from which it was opened.
"""

from collections import defaultdict

from p2pkit.cluster.telemetry.causes import LogEntry
from p2pkit.core import Address


class Connections:
    """The ``accepted`` and ``closed`` entries of a log, whose clocks may differ."""

    def __init__(self, skew_s: float) -> None:
        self._skew_s = skew_s
        self._ends = defaultdict[tuple[str, Address | None], list[LogEntry]](list)

    def add(self, end: LogEntry) -> None:
        """Note that a node was told of a stream's beginning or end."""
        self._ends[end.way, end.client].append(end)

    def effects_of(self, act: LogEntry) -> list[LogEntry]:
        """Return how the nodes were told of a ``dial`` or a ``close``."""
        if act.way == "dial":
            accepted = self._ends.get(("accepted", act.client), [])
            # A later stream may have the same client.
            return sorted(accepted, key=lambda end: abs(end.at_s - act.at_s))[:1]
        by_node: dict[str, LogEntry] = {}
        for end in self._ends.get(("closed", act.client), ()):
            if end.at_s >= act.at_s - self._skew_s:
                by_node.setdefault(end.node, end)
        return list(by_node.values())
