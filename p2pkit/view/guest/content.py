"""What a student's view says: her neighbors, her messages and her state, as text."""

from datetime import datetime
from typing import Any, NamedTuple

import msgspec

from p2pkit.cluster.room.activity import Activity, LoggedMessage
from p2pkit.cluster.room.values import Classes, load_value
from p2pkit.core import Address, Edge, Protocol, Reply, Request, format_address
from p2pkit.core.plain_data import with_stand_ins
from p2pkit.core.value_text import value_text
from p2pkit.introspection.attributes import dotted_attributes
from p2pkit.untrusted.values import NotSerializable

MAX_CHARS = 400
"""Maximum length of a message's field, or of an attribute of the state."""


class Line(NamedTuple):
    """A message in the list."""

    number: int
    clock: str
    is_sent: bool
    peer: str
    kind: str
    text: str

    @property
    def route(self) -> str:
        """Its sender and its receiver."""
        return f"you → {self.peer}" if self.is_sent else f"{self.peer} → you"


class Describer:
    """Puts one moment of a node into words, with names in place of addresses."""

    def __init__(self, codec: Any, classes: Classes, activity: Activity) -> None:
        self._codec = codec
        self._classes = classes
        self._node = activity.node
        config = activity.node and getattr(activity.node.protocol, "config", None)
        self._id_bits = getattr(config, "id_bits", 160)
        self._names: dict[Address | int, str] = {}
        for name, contact in activity.roster.values():
            self._names[contact.address] = self._names[contact.id] = name

    def line(self, logged: LoggedMessage) -> Line:
        """Return a message as it is listed."""
        try:
            message = self._codec.decode(logged.data)
        except Exception:  # noqa: BLE001  # the codec may be the student's own
            kind = "invalid"
            text = f"{len(logged.data)} bytes that cannot be decoded"
        else:
            kind = type(message).__name__
            text = self._message_text(message)
        clock = f"{datetime.fromtimestamp(logged.at_s):%H:%M:%S}"
        peer = self._name_of(logged.peer)
        return Line(logged.number, clock, logged.is_sent, peer, kind, text)

    def neighbors(self) -> dict[str, list[str]] | None:
        """Return the kinds of link to each neighbor by name; None if unreadable."""
        if self._node is None:
            return {}
        edges = _load(self._node.edges, self._classes)
        if edges is None or not all(isinstance(edge, Edge) for edge in edges):
            return None
        kinds: dict[str, list[str]] = {}
        for edge in edges:
            kinds.setdefault(self._name_of(edge.to.address), []).append(edge.kind)
        return {name: sorted(set(kinds[name])) for name in kinds}

    def state(self) -> dict[str, str] | None:
        """Return the text of each part of the state; None if it has just changed."""
        if self._node is None:
            return {}
        inspect = getattr(type(self._node.protocol), "inspect", None)
        if inspect is not Protocol.inspect:  # the class says what its state is
            details = _load(self._node.details, self._classes)
            if isinstance(details, dict):
                return {str(name): self._text(value) for name, value in details.items()}
        try:
            attributes = dotted_attributes(self._node.protocol)
        except RuntimeError:  # her node has added an attribute during this reading
            return None
        return {
            name: self._text(value)
            for name, value in with_stand_ins(self._node.protocol, attributes).items()
            if not any(part.startswith("_") for part in name.split("."))
        }

    def _name_of(self, address: Address) -> str:
        return self._names.get(address) or format_address(address)

    def _message_text(self, message: Any) -> str:
        if not isinstance(message, msgspec.Struct):
            return self._text(message)
        fields = msgspec.structs.asdict(message)
        if isinstance(message, Request | Reply):
            del fields["tid"]
        texts = {name: self._text(value) for name, value in fields.items()}
        parts = [f"{name}={text}" for name, text in texts.items()]
        is_text = all(isinstance(value, str | bytes) for value in fields.values())
        if is_text and len(parts) == 1:
            parts = list(texts.values())
        return f"{type(message).__name__}({', '.join(parts)})"

    def _text(self, value: Any) -> str:
        return value_text(value, self._names.get, MAX_CHARS, self._id_bits, decode=True)


def _load(data: bytes, classes: Classes) -> Any:
    try:
        return load_value(data, classes) if data else None
    except NotSerializable:
        return None
