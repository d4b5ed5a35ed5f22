"""The cause log: what one host's nodes send and receive, and what made them send it.

Each node has a `cause`: the number of the call or the receipt that it is handling.
Timers, requests and connection attempts inherit it. Nothing is added to a message, so a
host cannot know which receipts belong to an operation; `joined_log` joins them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import cache
from math import inf
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

from p2pkit.cluster.telemetry.default_drawing import look_function
from p2pkit.cluster.telemetry.reporter import read_look
from p2pkit.core import Address, Node, Record, Tap

if TYPE_CHECKING:
    from p2pkit.net import Network
    from p2pkit.sim import Simulation

MAX_ENTRIES = 100_000
"""Maximum entries that a host logs for one operation; about 30 MB."""

MAX_LOOK_BYTES = 20_000_000
"""Maximum size of the looks that a host reads for one operation, changed or not."""

ENTRY_BYTES = 512
"""A payload counts as one more entry for each multiple of this size."""

MAX_PAYLOAD_BYTES = 1500
"""The prefix of a payload that is kept; with its size, it identifies a message."""


class LogEntry(NamedTuple):
    """One message or event at one node."""

    at_s: float
    node: str
    way: Literal["sent", "heard", "lost", "event", "look", "full", "no more looks"]
    cause: int  # for ``heard``, the number of this receipt
    kind: str  # the class of the message or event, or the reason for a loss
    what: Any  # a payload's prefix and size, an event, or a look from `read_look`
    peer: Address = ("", 0)
    is_stream: bool = False  # for ``sent``


class CauseLog:
    """A tap that logs every message with its cause, in front of the `driver`'s tap.

    It also logs events, and the look of a node after each of its reactions.
    `numbers` yields the numbers of receipts, which must be even and never repeat.
    `cause` is that of the operation for which the log began.
    """

    sends = hears = True

    def __init__(
        self,
        nodes: Mapping[str, Node],
        driver: Network | Simulation,
        numbers: Iterator[int],
        cause: int,
        has_looks: bool,
    ) -> None:
        self.cause = cause
        self._nodes = nodes
        self._driver = driver
        self._now = driver.now
        self._numbers = numbers
        self._behind: Tap | None = None
        self._until_s = inf
        self._entries: list[LogEntry] = []
        self._count = 0
        self._max_count = MAX_ENTRIES
        self._quota: int | None = None
        self._is_stopped = False
        self._look_bytes_left = MAX_LOOK_BYTES
        self._look_of: Callable[[Any], Any] = cache(
            lambda kind: look_function(kind, len(nodes))
        )
        self._looks: dict[str, bytes] = {}
        # When and why each node has begun to react since its look was read
        self._reacting = dict.fromkeys(nodes, (self._now(), 0))
        if not has_looks:
            self._end_looks()
        self._log_looks()
        self.install()

    def install(self) -> None:
        """Go in front of the driver's present tap, unless the log has stopped."""
        if not self._is_stopped and self._driver.tap is not self:
            self._behind = self._driver.tap
            self._driver.tap = self

    def limit(self, until_s: float, entries: int | None) -> None:
        """Stop at a time; with `entries`, after that many more, and without looks."""
        self._until_s = until_s
        if entries != self._quota:  # the same limit again does not renew it
            self._quota = entries
            self._max_count = min(self._count + (entries or MAX_ENTRIES), MAX_ENTRIES)
        if entries is not None:
            self._end_looks()
        if self._now() > until_s:
            self.stop()

    def stop(self) -> None:
        """Log nothing more, and give the driver its own tap back."""
        self._is_stopped = True
        if self._driver.tap is self:
            self._driver.tap = self._behind

    def take(self, is_idle: bool) -> list[LogEntry]:
        """Return the entries since the last call; `is_idle` if no node is reacting."""
        if is_idle:
            self._log_looks()
        taken, self._entries = self._entries, []
        return taken

    def sent(self, node: Node, to: Address, message: Any, data: bytes) -> None:
        kind = type(message).__name__
        self._log(node.name, "sent", kind, _identify(data), to, node.is_on_stream)
        if self._behind is not None and self._behind.sends:
            self._behind.sent(node, to, message, data)

    def heard(self, node: Node, sender: Address, message: Any, data: bytes) -> None:
        self._log_looks()
        # By name, since `node` may be an extra socket of the node that reacts.
        self._nodes[node.name].cause = next(self._numbers)
        self._log(node.name, "heard", "", _identify(data), sender)
        if self._behind is not None and self._behind.hears:
            self._behind.heard(node, sender, message, data)

    def lost(self, node: Node, peer: Address, data: bytes, reason: str) -> None:
        if reason not in node.counters.rejected:  # else it came from `peer`
            self._log(node.name, "lost", reason, _identify(data), peer)
        if self._behind is not None:
            self._behind.lost(node, peer, data, reason)

    def on_record(self, record: Record) -> None:
        self._log(record.node, "event", type(record.event).__name__, record.event)

    def _log(self, name: str, way: Any, kind: str, what: Any, *details: Any) -> None:
        if self._is_stopped or name not in self._nodes:
            return
        now_s = self._now()
        if now_s > self._until_s:
            self.stop()
            return
        cause = self._nodes[name].cause
        if self._look_bytes_left > 0 and name not in self._reacting:
            self._log_looks()
            self._reacting[name] = now_s, cause
        self._entries.append(LogEntry(now_s, name, way, cause, kind, what, *details))
        self._count += 1 if way == "event" else 1 + len(what[0]) // ENTRY_BYTES
        if self._count >= self._max_count:
            self._entries.append(LogEntry(now_s, name, "full", 0, "", None))
            self.stop()

    def _end_looks(self) -> None:
        if self._look_bytes_left > 0:
            self._look_bytes_left = 0
            self._entries.append(
                LogEntry(self._now(), "", "no more looks", 0, "", None)
            )

    def _log_looks(self) -> None:
        """Log the looks that have changed; call it when the reactions are over."""
        reacting, self._reacting = self._reacting, {}
        for name, (at_s, cause) in reacting.items():
            node = self._nodes[name]
            function = self._look_of(type(node.protocol))
            if function is None or node.state == "dead" or self._look_bytes_left <= 0:
                continue
            look = read_look(function, node.protocol)
            if len(look) >= self._look_bytes_left:
                self._end_looks()
                return
            self._look_bytes_left -= len(look)
            if look != self._looks.get(name):
                self._looks[name] = look
                self._entries.append(LogEntry(at_s, name, "look", cause, "", look))


def _identify(data: bytes) -> tuple[bytes, int]:
    return bytes(data[:MAX_PAYLOAD_BYTES]), len(data)
