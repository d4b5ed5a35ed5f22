"""Serialization of plain values and lab messages that is safe for untrusted input.

A decoded value is rebuilt from exact built-in types and from classes that the reader
lists: no subclass, overridden comparison or method of the sender survives.
"""

from __future__ import annotations

import os
import struct
import typing
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Annotated, Any

import msgspec
from msgspec import Meta
from msgspec.msgpack import Ext

MAX_DEPTH = 24

MAX_ENTRIES = 10_000
"""Maximum entries of a dict or set: colliding keys take quadratic time."""

MAX_INTEGER_BYTES = 512
"""Maximum integer size: enough for any id, and still cheap to process."""


class ExtCode:
    """Extension codes for types that msgpack cannot represent or would not preserve."""

    TUPLE = 1
    SET = 2
    FROZENSET = 3
    INTEGER = 4
    STRUCT = 5
    DICT = 6


encode = msgspec.msgpack.Encoder().encode


class NotSerializable(TypeError):
    """A value cannot be sent between grader and sandbox; the message says why."""


def dump(value: Any) -> bytes:
    """Serialize a plain value; raise `NotSerializable` for any other, or if too deep.

    Plain values are None, bool, int, float, str, bytes, lists, tuples, sets, dicts and
    msgspec structs; instances of subclasses are converted to the base type.

    Examples
    --------
    >>> load(dump({"ids": (1, 2**200), "seen": {b"x"}}))
    {'ids': (1, 1606938044258990275541962092341162602522202993782792835301376), \
'seen': {b'x'}}
    """
    try:
        return encode(_to_packable(value, MAX_DEPTH))
    except (UnicodeEncodeError, msgspec.MsgspecError, RecursionError) as error:
        reason = f"the value cannot be sent to the grader: {error}"
        raise NotSerializable(reason) from None


def load(data: bytes, known: Iterable[type] = ()) -> Any:
    """Deserialize `data`, whose structs must be of the classes in `known`.

    Raises `NotSerializable` if `dump` could not have written it, or it exceeds a limit.
    """
    classes = {one.__name__: one for one in known}
    try:
        return _load(data, classes, MAX_DEPTH)
    except (ValueError, TypeError, RecursionError) as error:
        raise NotSerializable(str(error)) from None


def _to_packable(value: Any, depth: int) -> Any:
    if depth == 0:
        reason = f"it is nested more than {MAX_DEPTH} deep"
        raise NotSerializable(reason)
    kind = type(value)
    if value is None or kind in (bool, float, str, bytes):
        return value
    if kind is int:
        return _encode_int(value)
    if kind is list:
        return [_to_packable(one, depth - 1) for one in value]
    for base, write in _WRITERS.items():
        if isinstance(value, base):
            return write(value, depth - 1)
    name = short_type_name(kind)
    reason = f"a {name} cannot be sent to the grader: return plain values"
    raise NotSerializable(reason)


def short_type_name(kind: type) -> str:
    """Return a class's name, truncated for use in an error message."""
    return str(kind.__name__)[:60]


def _encode_int(value: int) -> Any:
    if -(1 << 63) <= value < 1 << 64:
        return value
    length = value.bit_length() // 8 + 1
    if length > MAX_INTEGER_BYTES:
        reason = f"a number of {length} bytes is longer than {MAX_INTEGER_BYTES}"
        raise NotSerializable(reason)
    return Ext(ExtCode.INTEGER, value.to_bytes(length, "big", signed=True))


def _encode_items(code: int, value: Any, depth: int) -> Ext:
    return Ext(code, encode([_to_packable(one, depth) for one in value]))


def _encode_dict(value: Any, depth: int) -> Ext:
    pairs = [[_to_packable(one, depth) for one in pair] for pair in value.items()]
    return Ext(ExtCode.DICT, encode(pairs))


def _encode_struct(value: Any, depth: int) -> Ext:
    kind = type(value)
    fields = [_to_packable(getattr(value, x), depth) for x in kind.__struct_fields__]
    return Ext(ExtCode.STRUCT, encode([kind.__name__, *fields]))


_WRITERS: dict[type, Callable[[Any, int], Any]] = {
    # bool cannot be subclassed; an int or str enum is converted to its base type.
    int: lambda value, _: _encode_int(int(value)),
    float: lambda value, _: float(value),
    str: lambda value, _: str(value),
    bytes: lambda value, _: bytes(value),
    bytearray: lambda value, _: bytes(value),
    tuple: partial(_encode_items, ExtCode.TUPLE),
    frozenset: partial(_encode_items, ExtCode.FROZENSET),
    set: partial(_encode_items, ExtCode.SET),
    # After those three, which also pass for lists when `as_returned` has made them
    list: lambda value, depth: [_to_packable(one, depth) for one in value],
    dict: _encode_dict,
    msgspec.Struct: _encode_struct,
}


def _load(data: bytes, classes: Mapping[str, type], depth: int) -> Any:
    def hook(code: int, inner: memoryview) -> Any:
        return _decode_ext(code, bytes(inner), classes, depth - 1)

    return msgspec.msgpack.decode(data, ext_hook=hook)


def _decode_ext(code: int, data: bytes, classes: Mapping[str, type], depth: int) -> Any:
    if depth <= 0:
        reason = f"it is nested more than {MAX_DEPTH} deep"
        raise NotSerializable(reason)
    if code == ExtCode.INTEGER and len(data) <= MAX_INTEGER_BYTES:
        return int.from_bytes(data, "big", signed=True)
    parts = _load(data, classes, depth)
    is_bounded = code != ExtCode.TUPLE
    if type(parts) is not list or (is_bounded and len(parts) > MAX_ENTRIES):
        reason = f"not a list, or one of more than {MAX_ENTRIES}"
        raise NotSerializable(reason)
    match code:
        case ExtCode.TUPLE:
            return tuple(parts)
        case ExtCode.SET:
            return set(parts)
        case ExtCode.FROZENSET:
            return frozenset(parts)
        case ExtCode.STRUCT:
            return _build_struct(classes, *parts)
        case ExtCode.DICT:
            return dict(parts)
    reason = f"no value is written with the code {code}"
    raise NotSerializable(reason)


def _build_struct(classes: Mapping[str, type], name: Any = None, *fields: Any) -> Any:
    kind: Any = classes.get(name) if type(name) is str else None
    if kind is None:
        reason = f"no class of the lab is called {str(name)[:60]}"
        raise NotSerializable(reason)
    names = kind.__struct_fields__
    if len(fields) != len(names):
        reason = f"a {name} has {len(names)} fields, not {len(fields)}"
        raise NotSerializable(reason)
    return msgspec.convert(dict(zip(names, fields, strict=True)), kind)


# Messages between the grader and a sandboxed process, and their framing.
#
# Requests are pickles: they come from the trusted grader, and unpickling can affect
# only the child. Replies are msgpack, restricted to the types below, because their
# sender may be malicious.

LENGTH_PREFIX = struct.Struct("<I")
"""The length prefix of each frame, in bytes."""

MAX_REQUEST_BYTES = 8 << 20
RECEIVE_BYTES = 1 << 16
Name = Annotated[str, Meta(max_length=120)]
Text = Annotated[str, Meta(max_length=4000)]
Data = Annotated[bytes, Meta(max_length=1 << 20)]
Number = Annotated[int, Meta(ge=0, le=1 << 62)]
Host = Annotated[str, Meta(max_length=45)]  # the longest way to write an IPv6 address
Port = Annotated[int, Meta(ge=0, le=0xFFFF)]
Peer = tuple[Host, Port]


class Effect(msgspec.Struct, array_like=True, frozen=True):
    """A side effect of a node during a call; a reply lists them in order."""


class Sent(Effect, frozen=True, tag=0):
    """The node sent a message; `data` is its encoding."""

    to: Peer
    data: Data


class TimerSet(Effect, frozen=True, tag=1):
    """The node set a timer; `timer` is the node's own id for it."""

    timer: Number
    delay_s: float


class TimerCanceled(Effect, frozen=True, tag=2):
    """A timer was canceled."""

    timer: Number


class Emitted(Effect, frozen=True, tag=3):
    """The node emitted an event; `data` is the struct, serialized by `dump`."""

    data: Data


class Opened(Effect, frozen=True, tag=4):
    """The node requested a stream connection."""

    to: Peer


class Closed(Effect, frozen=True, tag=5):
    """A stream was closed."""

    to: Peer


class Raised(msgspec.Struct, array_like=True, frozen=True):
    """An exception raised by the student's code."""

    kind: Name  # the name of a p2pkit exception class
    text: Text
    lines: Text = ""  # the student's traceback lines, most recent last


class Answer(msgspec.Struct, array_like=True, frozen=True):
    """The reply to a request: the effects and the result of the call."""

    number: Number  # echoes the request's number
    effects: list[Sent | TimerSet | TimerCanceled | Emitted | Opened | Closed] = []
    value: Data = b""  # what the call returned, as `dump` writes it
    raised: Raised | None = None
    printed: Annotated[str, Meta(max_length=1 << 16)] = ""  # truncated output
    printed_chars: Number = 0  # total length of the output
    # Clocks and random generators used outside the context.
    strange: Annotated[list[Name], Meta(max_length=16)] = []


class CellReport(msgspec.Struct, array_like=True, frozen=True):
    """The result of compiling or running one notebook cell in a test process."""

    cell: Number
    raised: Raised | None
    printed: Text
    printed_chars: Number


decode_answer = msgspec.msgpack.Decoder(Answer).decode
decode_report = msgspec.msgpack.Decoder(CellReport).decode


class ChannelClosed(Exception):
    """The other end closed the connection, possibly in the middle of a frame."""


class FrameTooLong(Exception):
    """The other end sent a frame that exceeds the size limit."""


class Stream(typing.Protocol):
    """What a `Channel` needs of a socket."""

    def recv(self, most: int, /) -> bytes: ...

    def sendall(self, data: bytes, /) -> None: ...


class Descriptor:
    """A stream socket as a raw descriptor, cheaper for a child than a socket object."""

    def __init__(self, number: int) -> None:
        self._number = number

    def recv(self, most: int, /) -> bytes:
        return os.read(self._number, most)

    def sendall(self, data: bytes, /) -> None:
        while data:
            data = data[os.write(self._number, data) :]


class Channel:
    """One end of a stream that carries frames of at most `max_bytes`."""

    def __init__(self, line: Stream, max_bytes: int) -> None:
        self.stream = line
        self.max_bytes = max_bytes
        self._buffer = bytearray()

    def send(self, frame: bytes) -> None:
        """Send one frame; raise OSError if it is not accepted before the timeout."""
        self.stream.sendall(LENGTH_PREFIX.pack(len(frame)) + frame)

    def receive(self) -> bytes:
        """Return the next frame; raise `FrameTooLong` if it is oversized.

        Raises `ChannelClosed` on EOF, and OSError on a timeout or a connection reset.
        """
        length = LENGTH_PREFIX.unpack(self._read_exactly(LENGTH_PREFIX.size))[0]
        if length > self.max_bytes:
            reason = f"an answer of {length} bytes, where {self.max_bytes} are allowed"
            raise FrameTooLong(reason)
        return self._read_exactly(length)

    @property
    def has_more(self) -> bool:
        """Whether extra bytes were received after the last frame."""
        return bool(self._buffer)

    def _read_exactly(self, count: int) -> bytes:
        while len(self._buffer) < count:
            part = self.stream.recv(RECEIVE_BYTES)
            if not part:
                reason = "the other end closed"
                raise ChannelClosed(reason)
            self._buffer += part
        data = bytes(self._buffer[:count])
        del self._buffer[:count]
        return data


def truncate(text: Any, most: int = 4000) -> str:
    r"""Truncate a text, and replace characters that cannot be encoded.

    Examples
    --------
    >>> truncate("a lone \ud800 surrogate", 12)
    'a lone ? sur'
    """
    return str(text)[:most].encode("utf-8", "replace").decode()
