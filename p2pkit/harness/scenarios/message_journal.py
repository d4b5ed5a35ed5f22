"""The journal of a run: the messages that each node sent, received and lost.

A node's own reports may be wrong or dishonest, whereas the driver records what it
actually sent and received. Checks therefore rely only on the journal.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from typing import Any, Literal, NamedTuple

from p2pkit.core import (
    Address,
    Contact,
    Node,
    Observation,
    Reply,
    Request,
    format_address,
)
from p2pkit.harness.scenarios.id_format import IdFormat
from p2pkit.observe.frames import (
    MessageTransit,
    pair,
)

MAX_SHOWN_BYTES = 24
"""Maximum length in bytes of a text field that is shown in full."""

MAX_HEX_BYTES = 4
"""How much of any other bytes field is shown, in hexadecimal."""

MAX_SHOWN_ITEMS = 4

Direction = Literal["sent", "heard", "lost"]


class Entry(NamedTuple):
    """One message as seen by its sender or its receiver.

    `at_s` is the run time in seconds, `node` and `peer` are names, `message` is the
    decoded value (None if it was lost), and `data` its bytes.
    """

    at_s: float
    node: str
    peer: str
    way: Direction
    message: Any
    data: bytes

    def __str__(self) -> str:
        return self._line(None)

    def _line(self, ids: IdFormat | None) -> str:
        arrow = {"sent": "->", "heard": "<-", "lost": "-x"}[self.way]
        text = shown(self.message, ids) if self.way != "lost" else "lost"
        return f"T={self.at_s:.3f} {self.node} {arrow} {self.peer}: {text}"


class Journal:
    """A tap that records every message, up to a limit.

    Parameters
    ----------
    names : dict of Address to str
        Node names by address; may grow.
    now : callable
        The run's clock, in seconds.
    most : int
        The number of sent messages at which the run is stopped.
    """

    sends = True
    hears = True

    def __init__(
        self, names: dict[Address, str], now: Callable[[], float], most: int
    ) -> None:
        self.names = names
        self.now = now
        self.most = most
        self.entries: list[Entry] = []
        self.messages_sent = 0
        self.is_endless = False  # stuck in a timer loop; set by the runner

    @property
    def is_full(self) -> bool:
        """Whether more messages were sent than allowed."""
        return self.messages_sent > self.most

    def sent(self, node: Node, to: Address, message: Any, data: bytes) -> None:
        """Record a message that a node sent."""
        self.messages_sent += 1
        self._record(node, to, "sent", message, data)

    def heard(self, node: Node, sender: Address, message: Any, data: bytes) -> None:
        """Record a message that a node received."""
        self._record(node, sender, "heard", message, data)

    def lost(self, node: Node, peer: Address, data: bytes, reason: str) -> None:
        """Record a message that was dropped at a node."""
        self._record(node, peer, "lost", None, data)

    def name_of(self, address: Address) -> str:
        """Return the name of the node at an address."""
        return self.names.get(address) or format_address(address)

    def of(self, way: Direction, kind: type[Any] | None = None) -> Iterator[Entry]:
        """Yield the sent or received messages in order, of one class or of all."""
        for entry in self.entries:
            if entry.way == way and (kind is None or type(entry.message) is kind):
                yield entry

    def count(self, way: Direction, kind: type[Any] | None = None) -> int:
        """Return how many messages were sent or received."""
        return sum(1 for _ in self.of(way, kind))

    def counts(self) -> dict[str, int]:
        """Return how many messages of each class were sent."""
        kinds = Counter(type(entry.message).__name__ for entry in self.of("sent"))
        return dict(sorted(kinds.items()))

    def bytes_sent(self) -> int:
        """Return the total payload bytes sent."""
        return sum(len(entry.data) for entry in self.of("sent"))

    def first_heard(self, kind: type[Any]) -> dict[str, Entry]:
        """Return the first message of a class that each node received."""
        first: dict[str, Entry] = {}
        for entry in self.of("heard", kind):
            first.setdefault(entry.node, entry)
        return first

    def flights(self) -> list[MessageTransit]:
        """Pair each send with its receipt, for a space-time diagram."""
        back = {name: address for address, name in self.names.items()}
        observations = [
            Observation(
                entry.at_s,
                entry.node,
                back.get(entry.peer, (entry.peer, 0)),
                entry.way,
                type(entry.message).__name__ if entry.message is not None else "",
                entry.data,
                "lost" if entry.way == "lost" else "",
            )
            for entry in self.entries
        ]
        return pair(observations, self.name_of)

    def _record(
        self, node: Node, peer: Address, way: Direction, message: Any, data: bytes
    ) -> None:
        if not self.is_full:
            name = self.name_of(peer)
            self.entries.append(Entry(self.now(), node.name, name, way, message, data))


def gap_line(count: int) -> str:
    """Return the line of a log that stands for events that it leaves out."""
    return f"... {count:,} more ..."


def shown(message: Any, ids: IdFormat | None = None) -> str:
    """Format a message for display, with ids in hex and long values truncated."""
    if message is None:
        return "nothing"
    fields = (f"{name}={text}" for name, text in shown_fields(message, ids))
    return f"{type(message).__name__}({', '.join(fields)})"


def shown_event(
    event: Any, ids: IdFormat | None, name_of: Callable[[Address], str]
) -> str:
    """Format an event; if it holds an address, add that peer's name in the log."""
    for field in getattr(event, "__struct_fields__", ()):
        match getattr(event, field):
            case (str(host), int(port)) if host.startswith("127."):
                return f"{shown(event, ids)}, about {name_of((host, port))}"
    return shown(event, ids)


def shown_fields(
    message: Any, ids: IdFormat | None, most: int = MAX_SHOWN_ITEMS
) -> Iterator[tuple[str, str]]:
    """Yield the name and the text of each field; a list shows `most` items."""
    for name in getattr(message, "__struct_fields__", ()):
        if name == "tid" and isinstance(message, Request | Reply):
            continue  # `ask` sets it, and no exercise reads it
        is_id = ids is not None and name in ids.fields
        yield name, shown_value(getattr(message, name), ids, is_id=is_id, most=most)


def shown_value(
    value: Any, ids: IdFormat | None, *, is_id: bool = True, most: int = MAX_SHOWN_ITEMS
) -> str:
    """Format a value; with `ids`, a contact shows as its id."""
    if isinstance(value, bytes):
        if value.isascii() and len(value) <= MAX_SHOWN_BYTES:
            return repr(value)
        return value[:MAX_HEX_BYTES].hex() + "..." * (len(value) > MAX_HEX_BYTES)
    if isinstance(value, (list, tuple)):
        items = ", ".join(
            shown_value(element, ids, is_id=is_id) for element in value[:most]
        )
        return f"[{items}{', ...' if len(value) > most else ''}]"
    if ids is not None and isinstance(value, Contact):
        return ids.text(value.id)
    if ids is not None and is_id and type(value) is int:
        return ids.text(value)
    return repr(value)
