"""Reads a student's node on her laptop, for the room's view and oracles."""

import logging
import time
from collections.abc import Callable
from functools import partial
from typing import Any

from p2pkit.cluster.room import frames
from p2pkit.cluster.room.activity import NodeReading
from p2pkit.cluster.room.values import dump_value
from p2pkit.cluster.telemetry.default_drawing import look_function
from p2pkit.cluster.telemetry.reporter import read_look
from p2pkit.core import Crashed
from p2pkit.core.description import Look
from p2pkit.core.state import details_of

REPORT_S = 0.05
"""Minimum time between two readings of the whole state, unless a call has ended."""

PAUSE_FACTOR = 50
"""The time between two such readings is also this multiple of what one takes."""

_PART_NAMES = {"edges": "neighbors", "details": "state", "look": "picture"}


class Reporter:
    """Reads a node's look after each reaction, and the rest as often as is cheap."""

    def __init__(self, protocol: Any, nodes: int) -> None:
        look = look_function(type(protocol), nodes) or (lambda _: Look())
        self._look_function = look
        self._protocol = protocol
        self._readers: dict[str, Callable[[], Any]] = {
            "edges": lambda: list(protocol.neighbors()),
            "details": partial(details_of, protocol),
            "look": partial(look, protocol),
        }
        self._stale = set(self._readers)
        self._look = b""  # pickled, to see cheaply that it has not changed
        self._reported: dict[str, bytes] = {}
        self._warned: set[str] = set()
        self._due_s = 0.0

    def on_reaction(self) -> None:
        """Note that the node's state may have changed."""
        self._stale.update(self._readers)

    def hurry(self) -> None:
        """Have the next report complete, so that a result comes with its state."""
        self._due_s = 0.0

    def wait_s(self) -> float | None:
        """Return the time until the next report; None if nothing can have changed."""
        return max(0.0, self._due_s - time.monotonic()) if self._stale else None

    def take(self) -> frames.Report | None:
        """Return the parts that are due and have changed, if any."""
        began_s = time.monotonic()
        is_complete = began_s >= self._due_s and bool(self._stale)
        due = set(self._stale) if is_complete else self._stale & {"look"}
        self._stale -= due
        spent_s = time.thread_time()
        if "look" in due and not self._may_look_differ():
            due.remove("look")
        parts = {part: self._read(part) for part in due}
        changed = dict(parts.items() - self._reported.items())
        self._reported |= parts
        if is_complete:
            took_s = time.thread_time() - spent_s
            self._due_s = began_s + max(REPORT_S, PAUSE_FACTOR * took_s)
        return frames.Report(**changed) if changed else None

    def latest(self) -> NodeReading:
        """Return the node with its latest report, for the student's own view."""
        report = frames.Report(**self._reported.copy())
        return NodeReading(self._protocol, report.edges, report.details)

    def _may_look_differ(self) -> bool:
        before = self._look
        self._look = read_look(self._look_function, self._protocol)
        return self._look != before

    def _read(self, part: str) -> bytes:
        try:
            return dump_value(self._readers[part](), frames.MAX_VALUE_BYTES)
        except Exception as error:  # noqa: BLE001  # her node works without its picture
            if part not in self._warned:
                self._warned.add(part)
                failure = Crashed.of(error)
                logging.getLogger("p2pkit").warning(
                    "the room cannot show the %s of your node: %s%s",
                    _PART_NAMES[part],
                    failure.error,
                    failure.where and f", {failure.where}",
                )
            return b""
