"""Maelstrom's wire format: one JSON object per line, and the form of each reply.

An empty list may be ``null``, as Go writes it; an empty object may not. Clients write
integers, and ``1.0``, ``"1"`` and ``true`` do not equal 1.
"""

from functools import cache
from typing import Any

import msgspec

from p2pkit.core import RemoteProtocolError

MAX_INLINE_BYTES = 4096
"""Maximum bytes of a line in its datagram; a longer line is passed by reference."""

MAX_TYPES = 200
"""Maximum number of message types that counters and diagrams distinguish."""

DEFINITE_CODES = frozenset({1, 10, 11, 12, 14, 20, 21, 22, 30})
"""Error codes that promise that the operation had no effect, and never will."""

NOT_SUPPORTED = 10
NO_SUCH_KEY = 20
PRECONDITION_FAILED = 22

Body = dict[str, Any]


class Line(msgspec.Struct, kw_only=True, forbid_unknown_fields=True):
    """One message; the network numbers it with `id`."""

    id: int = 0
    src: str
    dest: str
    body: Body


parse = msgspec.json.Decoder(Line).decode
encode = msgspec.json.Encoder().encode


class _TruncatedLine(bytes):
    """The truncated bytes of an oversized line, with a reference to the full line."""

    line: Line | None


class LineCodec:
    """A codec that carries lines of any length in the simulator's datagrams."""

    max_bytes = MAX_INLINE_BYTES

    def __init__(self) -> None:
        self._classes: dict[str, Any] = {}

    def typed(self, line: Line) -> Line:
        """Return the line as an instance of a class named after its message type."""
        name = line.body.get("type")
        if not isinstance(name, str) or not name.isprintable():
            return line
        if name not in self._classes:
            if len(self._classes) >= MAX_TYPES:
                return line
            self._classes[name] = msgspec.defstruct(name[:40], [], bases=(Line,))
        kind: type[Line] = self._classes[name]
        return kind(id=line.id, src=line.src, dest=line.dest, body=line.body)

    def encode(self, message: Line) -> bytes:
        """Return the datagram of a line."""
        data = encode(message)
        if len(data) <= self.max_bytes:
            return data
        head = _TruncatedLine(data[: self.max_bytes])
        head.line = message
        return head

    def decode(self, data: bytes) -> Line:
        """Decode a datagram to its line; an oversized one can be decoded only once."""
        if not isinstance(data, _TruncatedLine):
            return self.typed(parse(data))
        line, data.line = data.line, None  # recordings keep the datagram
        if line is None:
            reason = f"longer than the {self.max_bytes:,} bytes that are recorded"
            raise RemoteProtocolError(reason)
        return line


@cache
def _reply_class(field: str | None, form: Any) -> Any:
    fields: list[Any] = [("type", str), ("in_reply_to", int)]
    fields += [(field, form)] if field else []
    fields += [("msg_id", int, 0)]
    return msgspec.defstruct("Reply", fields, forbid_unknown_fields=True)


def reply_problem(body: Body, verb: str, field: str | None, form: Any) -> str:
    """Return why a body is not the reply to `verb`, with `field` of type `form`.

    Returns "" if it is. As in Maelstrom, a reply may have no other fields.
    """
    if body.get("type") != f"{verb}_ok":
        return f'Expected the type "{verb}_ok" or "error"'
    try:
        msgspec.convert(body, _reply_class(field, form))
    except msgspec.ValidationError as error:
        return str(error)
    return ""


def error(code: int, text: str) -> Body:
    """Return the body of an error."""
    return {"type": "error", "code": code, "text": text}
