"""The cause log: what one host's nodes send and receive, and what made them send it.

Each node has a `cause`: the number of the call or the receipt that it is handling.
Timers, requests and connection attempts inherit it. Nothing is added to a message, so a
host cannot know which receipts belong to an operation; `following` joins the logs.
"""

from collections.abc import Callable, Iterator, Mapping
from functools import cache
from typing import Any, Literal, NamedTuple

from p2pkit.cluster.telemetry.default_drawing import look_function
from p2pkit.cluster.telemetry.reporter import read_look
from p2pkit.core import Address, Node, Record, Tap

MAX_ENTRIES = 100_000
"""Maximum entries that a host logs for one operation; about 30 MB."""

MAX_LOOK_BYTES = 20_000_000
"""Maximum size of the looks that a host reads for one operation, changed or not."""

MAX_PAYLOAD_BYTES = 512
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
    """A tap that logs every message with its cause, and passes it on to `behind`.

    It also logs events, and the look of a node after each of its reactions.
    `numbers` yields the numbers of receipts, which must be even and never repeat.
    """

    sends = hears = True

    def __init__(
        self,
        nodes: Mapping[str, Node],
        now: Callable[[], float],
        numbers: Iterator[int],
        behind: Tap,
    ) -> None:
        self._nodes = nodes
        self._now = now
        self._numbers = numbers
        self.behind = behind
        self._entries: list[LogEntry] = []
        self._left = MAX_ENTRIES
        self._look_bytes_left = MAX_LOOK_BYTES
        self._look_of: Callable[[Any], Any] = cache(
            lambda kind: look_function(kind, len(nodes))
        )
        self._looks: dict[str, bytes] = {}
        # When and why each node has begun to react since its look was read
        self._reacting = dict.fromkeys(nodes, (now(), 0))
        self._log_looks()

    def take(self) -> list[LogEntry]:
        """Return the entries since the last call."""
        self._log_looks()
        taken, self._entries = self._entries, []
        return taken

    def sent(self, node: Node, to: Address, message: Any, data: bytes) -> None:
        kind = type(message).__name__
        self._log(node.name, "sent", kind, _identify(data), to, node.is_on_stream)
        if self.behind.sends:
            self.behind.sent(node, to, message, data)

    def heard(self, node: Node, sender: Address, message: Any, data: bytes) -> None:
        self._log_looks()
        # By name, since `node` may be an extra socket of the node that reacts.
        self._nodes[node.name].cause = next(self._numbers)
        self._log(node.name, "heard", "", _identify(data), sender)
        if self.behind.hears:
            self.behind.heard(node, sender, message, data)

    def lost(self, node: Node, peer: Address, data: bytes, reason: str) -> None:
        if reason not in node.counters.rejected:  # else it came from `peer`
            self._log(node.name, "lost", reason, _identify(data), peer)
        self.behind.lost(node, peer, data, reason)

    def on_record(self, record: Record) -> None:
        self._log(record.node, "event", type(record.event).__name__, record.event)

    def _log(self, name: str, way: Any, *details: Any) -> None:
        if self._left and name in self._nodes:
            way = "full" if self._left == 1 else way
            cause = self._nodes[name].cause
            self._left -= 1
            now_s = self._now()
            if name not in self._reacting:
                self._log_looks()
                self._reacting[name] = now_s, cause
            self._entries.append(LogEntry(now_s, name, way, cause, *details))

    def _log_looks(self) -> None:
        """Log the looks that have changed; call it when the reactions are over."""
        reacting, self._reacting = self._reacting, {}
        for name, (at_s, cause) in reacting.items():
            node = self._nodes[name]
            function = self._look_of(type(node.protocol))
            if function is None or node.state == "dead" or self._look_bytes_left <= 0:
                continue
            look = read_look(function, node.protocol)
            self._look_bytes_left -= len(look)
            if self._look_bytes_left <= 0:
                self._entries.append(LogEntry(at_s, name, "no more looks", 0, "", None))
            elif look != self._looks.get(name):
                self._looks[name] = look
                self._entries.append(LogEntry(at_s, name, "look", cause, "", look))


def _identify(data: bytes) -> tuple[bytes, int]:
    return bytes(data[:MAX_PAYLOAD_BYTES]), len(data)
