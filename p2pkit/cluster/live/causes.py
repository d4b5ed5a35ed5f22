"""The cause log: what one host's nodes send and receive, and what made them send it.

Each node has a `cause`: the number of the call or the receipt that it is handling.
Timers, requests and connection attempts inherit it. Nothing is added to a message, so a
host cannot know which receipts belong to an operation; `following` joins the logs.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Any, Literal, NamedTuple

from p2pkit.core import Address, Finished, Node, Record, Tap
from p2pkit.observe.epidemic import receipt_of

MAX_ENTRIES = 100_000
"""Maximum entries that a host logs for one operation; about 30 MB."""

MAX_PAYLOAD_BYTES = 512
"""The prefix of a payload that is kept; with its size, it identifies a message."""


class LogEntry(NamedTuple):
    """One message or event at one node."""

    at_s: float
    node: str
    way: Literal["sent", "heard", "lost", "origin", "receipt", "lookup", "full"]
    cause: int  # for ``heard``, the number of this receipt
    kind: str  # the class of the message or event, or the reason for a loss
    what: Any  # a payload's prefix and size, a broadcast's id, or a `Finished` event
    peer: Address = ("", 0)


class CauseLog:
    """A tap that logs every message with its cause, and passes it on to `behind`.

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
        self._nodes, self._now, self._numbers, self.behind = nodes, now, numbers, behind
        self._entries: list[LogEntry] = []
        self._left = MAX_ENTRIES

    def take(self) -> list[LogEntry]:
        """Return the entries since the last call."""
        taken, self._entries = self._entries, []
        return taken

    def sent(self, node: Node, to: Address, message: Any, data: bytes) -> None:
        self._log(node.name, "sent", type(message).__name__, _identify(data), to)
        if self.behind.sends:
            self.behind.sent(node, to, message, data)

    def heard(self, node: Node, sender: Address, message: Any, data: bytes) -> None:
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
        """Log the end of a lookup, or the origin or a receipt of a broadcast."""
        event, kind = record.event, type(record.event).__name__
        if isinstance(event, Finished) and event.steps:
            self._log(record.node, "lookup", kind, event)
        elif (heard := receipt_of(event)) is not None:
            what: object = heard.what  # a user's own event may have any id
            what = what if isinstance(what, bytes) else repr(what)
            way = "origin" if heard.sender is None else "receipt"
            self._log(record.node, way, kind, what)

    def _log(self, name: str, way: Any, *details: Any) -> None:
        if self._left and name in self._nodes:
            way, cause = "full" if self._left == 1 else way, self._nodes[name].cause
            self._left -= 1
            self._entries.append(LogEntry(self._now(), name, way, cause, *details))


def _identify(data: bytes) -> tuple[bytes, int]:
    return bytes(data[:MAX_PAYLOAD_BYTES]), len(data)
