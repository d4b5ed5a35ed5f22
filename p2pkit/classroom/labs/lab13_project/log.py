"""The log of a report: one command or one exchange, in the terms of the lab's text."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Address
from typing import Any, cast

from msgspec.structs import replace

from p2pkit.classroom.labs.evidence import quoted
from p2pkit.classroom.labs.lab13_project.wire import Output
from p2pkit.core import Record, RemoteProtocolError, brief, format_address
from p2pkit.core.libraries import bdecode
from p2pkit.harness import Run, Scenario
from p2pkit.harness.scenarios.comparison import Text, abridged
from p2pkit.harness.scenarios.message_journal import Entry, Journal, shown_value
from p2pkit.observe.frames import Mark

COMMAND_TIMEOUT_S = 20.0

ID_BYTES = 20
PEER_BYTES = 6
CONTACT_BYTES = ID_BYTES + PEER_BYTES
MAX_SHOWN_ADDRESSES = 8


@dataclass
class Command:
    """A command that the node got, and what it has printed since."""

    number: int
    text: str  # without the number
    at_s: float
    result: list[str] | None = None  # None until a line begins with the number
    # The `Output` of that line, and before it of the first without a command's number
    printed: list[Record] = field(default_factory=list)
    is_over: bool = False  # whether the check has stopped waiting for it

    def __str__(self) -> str:
        return f"`{self.text}`"

    @property
    def addresses(self) -> list[str]:
        """The addresses that are known to be in the result."""
        return self.result or []

    @property
    def until_s(self) -> float:
        """The time of the result, or else of its deadline."""
        if self.result is None:
            return self.at_s + COMMAND_TIMEOUT_S
        return self.printed[-1].at_s

    @property
    def outcome(self) -> str:
        """The result, or what the node printed in its place, as a sentence."""
        if self.result is not None:
            return f"{self} gave {abridged(self.result)}"
        text = (
            f"in {COMMAND_TIMEOUT_S:g} s after `{self.number} {self.text}`, it printed "
            f"no line that begins with {self.number}"
        )
        if not self.printed:
            return text
        line = line_in(self.printed[0])
        stray = abridged(line) if line.strip() else "an empty line"
        return f"{text}; meanwhile it printed {stray}"

    @property
    def key(self) -> bytes:
        """The key that the command is about; empty if it has none."""
        verb, *args = self.text.split()
        return bytes.fromhex(args[0]) if args and verb not in ("ping", "join") else b""


def line_in(record: Record) -> str:
    """Return the line that the record of an `Output` holds."""
    return cast("Output", record.event).line


def fields_of(data: bytes) -> dict[bytes, Any]:
    """Return the dictionary in a datagram; an empty one if it holds none."""
    try:
        message = bdecode(data)
    except RemoteProtocolError:
        return {}
    return message if isinstance(message, dict) else {}


def is_query(data: bytes) -> bool:
    """Return whether a datagram says that it is a query."""
    return fields_of(data).get(b"y") == b"q"


def datagram_text(data: bytes) -> str:
    r"""Return a datagram by its fields, whether valid or not; else by its bytes.

    Examples
    --------
    >>> datagram_text(b"d1:ad4:port2:80e1:q13:announce_peer1:t2:aa1:y1:qe")
    "announce_peer(t=b'aa', port=b'80')"
    >>> datagram_text(b"d1:rd6:valuesl6:\x7f\r\1\1\0Pee1:t2:aa1:y1:re")
    "response(t=b'aa', values=[127.13.1.1:80])"
    >>> datagram_text(b"i7e")
    "b'i7e'"
    """
    name, fields = _name_and_fields(data)
    if not fields:
        return brief(data)
    return f"{name}({', '.join(f'{key}={text}' for key, text in fields)})"


def _name_and_fields(data: bytes) -> tuple[str, tuple[tuple[str, str], ...]]:
    """Return the name and the fields of a datagram; none if it is no message."""
    match fields_of(data):
        case {b"y": b"q", b"t": tid, b"q": bytes(method), b"a": dict(values)}:
            name = _as_text(method)
        case {b"y": b"r", b"t": tid, b"r": dict(values)}:
            name = "response"
        case {b"y": b"e", b"t": tid, b"e": error}:
            name = "error"
            values = {b"e": error}
        case _:
            return "", ()
    pairs = (b"t", tid), *values.items()
    return name, tuple((_as_text(key), _field_text(key, value)) for key, value in pairs)


def _as_text(name: bytes) -> str:
    return name.decode("ascii", "backslashreplace")


def _field_text(key: bytes, value: Any) -> str:
    match key, value:
        case b"id", bytes(raw) if len(raw) == ID_BYTES:
            return f"{raw[:4].hex()}..."
        case b"target" | b"info_hash", bytes(raw) if len(raw) == ID_BYTES:
            return raw.hex()
        case b"nodes", bytes(raw) if len(raw) % CONTACT_BYTES == 0:
            ends = range(CONTACT_BYTES, len(raw) + 1, CONTACT_BYTES)
            return _addresses_text([raw[end - PEER_BYTES : end] for end in ends])
        case b"values", list(peers):
            return _addresses_text(peers)
        case b"t" | b"token", bytes(raw):
            return shown_value(raw, None)
    return brief(value)


def _addresses_text(compact: list[Any]) -> str:
    addresses = [
        Text(f"{IPv4Address(raw[:4])}:{int.from_bytes(raw[4:])}")
        if isinstance(raw, bytes) and len(raw) == PEER_BYTES
        else Text(brief(raw))
        for raw in compact[:MAX_SHOWN_ADDRESSES]
    ]
    more = [Text("...")] if len(compact) > MAX_SHOWN_ADDRESSES else []
    return repr(addresses + more)


class KrpcRun(Run):
    """A run whose log names nodes by their addresses, as commands and results do."""

    def __init__(self, scenario: Scenario, journal: Journal) -> None:
        super().__init__(scenario, journal)
        self.addresses: dict[str, str] = {}  # by the name of a node in the journal

    def add(self, node: Any) -> None:
        """Add a node; the first is the student's."""
        address = node.me.address
        self.journal.names[address] = node.name
        self.addresses[node.name] = format_address(address)
        self.nodes.append(node)

    def log_of(
        self, entries: Sequence[Entry], command: Command | None = None
    ) -> tuple[str, ...]:
        """Return the last of some messages, between a command and what it printed."""
        if command is None:
            return quoted(self, entries)
        typed = f"{command.number} {command.text}"
        first = f"T={command.at_s:.3f} your node gets the command {typed!r}"
        return quoted(self, entries, [first], command.printed)

    def _message_marks(self, from_s: float | None) -> list[Mark]:
        """Return the messages of a replay, with the addresses and fields of the log."""
        marks = []
        for mark in super()._message_marks(from_s):
            source = self.addresses.get(mark.source, mark.source)
            target = self.addresses.get(mark.target, mark.target)
            fields = _name_and_fields(mark.data)[1] or mark.fields
            ends = ("from", source), ("to", target)
            marks.append(replace(mark, fields=(*ends, *fields)))
        return marks

    def _lines(self, messages: list[Entry], records: list[Record]) -> list[str]:
        lines = [(entry.at_s, self._line(entry)) for entry in messages]
        for record in records:
            text = f"your node prints {abridged(line_in(record))}"
            lines.append((record.at_s, f"T={record.at_s:.3f} {text}"))
        return [text for _, text in sorted(lines, key=lambda line: line[0])]

    def _line(self, entry: Entry) -> str:
        own = self.nodes[0].name
        node, peer = (
            "your node" if name == own else self.addresses.get(name, name)
            for name in (entry.node, entry.peer)
        )
        arrow = {"sent": "->", "heard": "<-", "lost": "-x"}[entry.way]
        text = "lost" if entry.way == "lost" else datagram_text(entry.data)
        return f"T={entry.at_s:.3f} {node} {arrow} {peer}: {text}"
