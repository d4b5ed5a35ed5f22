"""Plain values and the lab's messages, as bytes that are safe to read.

What comes back is made anew from exact built-in types and from classes the reader
names: no subclass, no overridden comparison and no method of the writer's survives.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Callable, Iterable, Mapping
from socket import socket
from typing import Annotated, Any

import msgspec
from msgspec import Meta
from msgspec.msgpack import Ext

MAX_DEPTH = 24

MAX_ENTRIES = 10_000
"""Entries of a dictionary or a set: keys that collide cost their number squared."""

MAX_INTEGER_BYTES = 512
"""Room for any id, and far from what would keep the reader busy."""


class Code:
    """Marks of what msgpack has no form for, or only one that loses the type."""

    TUPLE = 1
    SET = 2
    FROZENSET = 3
    INTEGER = 4
    STRUCT = 5
    DICT = 6


_encode = msgspec.msgpack.Encoder().encode


class NotPlain(TypeError):
    """A value cannot be sent between grader and sandbox; the message says why."""


def dump(value: Any) -> bytes:
    """Return the bytes of a plain value; `NotPlain` if it is none, or too deep.

    Plain are None, bool, int, float, str, bytes, lists, tuples, sets, dictionaries, and
    structs of msgspec; of subclasses of these, only the plain part is kept.

    Examples
    --------
    >>> load(dump({"ids": (1, 2**200), "seen": {b"x"}}))
    {'ids': (1, 1606938044258990275541962092341162602522202993782792835301376), \
'seen': {b'x'}}
    """
    try:
        return _encode(_flat(value, MAX_DEPTH))
    except (UnicodeEncodeError, msgspec.MsgspecError, RecursionError) as error:
        reason = f"the value cannot be sent to the grader: {error}"
        raise NotPlain(reason) from None


def load(data: bytes, known: Iterable[type] = ()) -> Any:
    """Return the value in `data`, whose structs must be of the classes `known`.

    `NotPlain` if `dump` writes no such bytes, or they break one of its bounds.
    """
    classes = {one.__name__: one for one in known}
    try:
        return _load(data, classes, MAX_DEPTH)
    except (ValueError, TypeError, RecursionError) as error:
        raise NotPlain(str(error)) from None


def _flat(value: Any, depth: int) -> Any:
    if depth == 0:
        reason = f"it is nested more than {MAX_DEPTH} deep"
        raise NotPlain(reason)
    kind = type(value)
    if value is None or kind in (bool, float, str, bytes):
        return value
    if kind is int:
        return _flat_int(value)
    if kind is list:
        return [_flat(one, depth - 1) for one in value]
    for base, write in _WRITERS.items():
        if isinstance(value, base):
            return write(value, depth - 1)
    name = clipped_name(kind)
    reason = f"a {name} cannot be sent to the grader: return plain values"
    raise NotPlain(reason)


def clipped_name(kind: type) -> str:
    """Return a class's name, as much of it as a sentence can bear."""
    return str(kind.__name__)[:60]


def _flat_int(value: int) -> Any:
    if -(1 << 63) <= value < 1 << 64:
        return value
    length = value.bit_length() // 8 + 1
    if length > MAX_INTEGER_BYTES:
        reason = f"a number of {length} bytes is longer than {MAX_INTEGER_BYTES}"
        raise NotPlain(reason)
    return Ext(Code.INTEGER, value.to_bytes(length, "big", signed=True))


def _many(code: int) -> Callable[[Any, int], Ext]:
    def write(value: Any, depth: int) -> Ext:
        return Ext(code, _encode([_flat(one, depth) for one in value]))

    return write


def _dict(value: Any, depth: int) -> Ext:
    pairs = [[_flat(one, depth), _flat(it, depth)] for one, it in value.items()]
    return Ext(Code.DICT, _encode(pairs))


def _struct(value: Any, depth: int) -> Ext:
    kind = type(value)
    fields = [_flat(getattr(value, one), depth) for one in kind.__struct_fields__]
    return Ext(Code.STRUCT, _encode([kind.__name__, *fields]))


_WRITERS: dict[type, Callable[[Any, int], Any]] = {
    # bool is final, and an enum of numbers or words is what it is worth.
    int: lambda value, _: _flat_int(int(value)),
    float: lambda value, _: float(value),
    str: lambda value, _: str(value),
    bytes: lambda value, _: bytes(value),
    bytearray: lambda value, _: bytes(value),
    list: lambda value, depth: [_flat(one, depth) for one in value],
    tuple: _many(Code.TUPLE),
    frozenset: _many(Code.FROZENSET),
    set: _many(Code.SET),
    dict: _dict,
    msgspec.Struct: _struct,
}


def _load(data: bytes, classes: Mapping[str, type], depth: int) -> Any:
    def hook(code: int, inner: memoryview) -> Any:
        return _extended(code, bytes(inner), classes, depth - 1)

    return msgspec.msgpack.decode(data, ext_hook=hook)


def _extended(code: int, data: bytes, classes: Mapping[str, type], depth: int) -> Any:
    if depth <= 0:
        reason = f"it is nested more than {MAX_DEPTH} deep"
        raise NotPlain(reason)
    if code == Code.INTEGER and len(data) <= MAX_INTEGER_BYTES:
        return int.from_bytes(data, "big", signed=True)
    parts = _load(data, classes, depth)
    if type(parts) is not list or len(parts) > MAX_ENTRIES:
        reason = f"not a list, or one of more than {MAX_ENTRIES}"
        raise NotPlain(reason)
    match code:
        case Code.TUPLE:
            return tuple(parts)
        case Code.SET:
            return set(parts)
        case Code.FROZENSET:
            return frozenset(parts)
        case Code.STRUCT:
            return _made(classes, *parts)
        case Code.DICT:
            return dict(parts)
    reason = f"no value is written with the code {code}"
    raise NotPlain(reason)


def _made(classes: Mapping[str, type], name: Any = None, *fields: Any) -> Any:
    kind: Any = classes.get(name) if type(name) is str else None
    if kind is None:
        reason = f"no class of the lab is called {str(name)[:60]}"
        raise NotPlain(reason)
    names = kind.__struct_fields__
    if len(fields) != len(names):
        reason = f"a {name} has {len(names)} fields, not {len(fields)}"
        raise NotPlain(reason)
    return msgspec.convert(dict(zip(names, fields, strict=True)), kind)


# What crosses between the grader and a sandboxed process, and how it is framed.
#
# Requests go in as pickles: they are the grader's own, and whoever unpickles them may
# do to itself what it likes. Answers come out as msgpack of the types below and of
# nothing else, because whatever wrote them may mean harm.

HEAD = struct.Struct("<I")
"""Before each frame stands its length in bytes."""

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
    """Something a node did during a call, in the order in which it did it."""


class Sent(Effect, frozen=True, tag=0):
    """A message was sent; `data` is it, encoded."""

    to: Peer
    data: Data


class TimerSet(Effect, frozen=True, tag=1):
    """A timer was set; the number is the node's own for it."""

    timer: Number
    delay_s: float


class TimerCanceled(Effect, frozen=True, tag=2):
    """A timer was canceled."""

    timer: Number


class Emitted(Effect, frozen=True, tag=3):
    """An event was reported; `data` is it, a struct as `dump` writes it."""

    data: Data


class Opened(Effect, frozen=True, tag=4):
    """A stream was asked for."""

    to: Peer


class Shut(Effect, frozen=True, tag=5):
    """A stream was closed."""

    to: Peer


class Raised(msgspec.Struct, array_like=True, frozen=True):
    """An error came out of the student's code."""

    kind: Name  # the name of its class, one of the kit's own
    text: Text
    lines: Text = ""  # the student's own that led there, the latest last


class Answer(msgspec.Struct, array_like=True, frozen=True):
    """What a call came to."""

    number: Number  # that of the request
    effects: list[Sent | TimerSet | TimerCanceled | Emitted | Opened | Shut] = []
    value: Data = b""  # what the call returned, as `dump` writes it
    raised: Raised | None = None
    printed: Annotated[str, Meta(max_length=1 << 16)] = ""  # the beginning of it
    printed_chars: Number = 0  # of all of it
    # Clocks and generators it used that are not the context's.
    strange: Annotated[list[Name], Meta(max_length=16)] = []


class CellReport(msgspec.Struct, array_like=True, frozen=True):
    """What came of one cell when it was tried out: compiled, and later run."""

    cell: Number
    raised: Raised | None
    printed: Text
    printed_chars: Number


encode = msgspec.msgpack.Encoder().encode
decode_answer = msgspec.msgpack.Decoder(Answer).decode
decode_report = msgspec.msgpack.Decoder(CellReport).decode


class Broken(Exception):
    """The other end closed in the middle of something, or for good."""


class TooLong(Exception):
    """The other end sent more than it may."""


class Descriptor:
    """A stream socket known by its number, which costs a child less than an object."""

    def __init__(self, number: int) -> None:
        self._number = number

    def recv(self, most: int, /) -> bytes:
        return os.read(self._number, most)

    def sendall(self, data: bytes, /) -> None:
        while data:
            data = data[os.write(self._number, data) :]


class Channel:
    """One end of a stream that carries frames of at most `max_bytes`.

    A socket's time-out is that of one frame's parts.
    """

    def __init__(self, line: socket | Descriptor, max_bytes: int) -> None:
        self.line, self.max_bytes = line, max_bytes
        self._buffer = b""

    def send(self, frame: bytes) -> None:
        """Send one frame; OSError if nobody takes it until the time-out."""
        self.line.sendall(HEAD.pack(len(frame)) + frame)

    def receive(self) -> bytes:
        """Return the next frame; `Broken` or `TooLong` if there is none that counts.

        OSError if nothing comes until the time-out, or the other end was torn down.
        """
        length = HEAD.unpack(self._take(HEAD.size))[0]
        if length > self.max_bytes:
            reason = f"an answer of {length} bytes, where {self.max_bytes} are allowed"
            raise TooLong(reason)
        return self._take(length)

    @property
    def has_more(self) -> bool:
        """Whether bytes beyond the last frame have come with it."""
        return bool(self._buffer)

    def _take(self, count: int) -> bytes:
        buffer = self._buffer
        if len(buffer) < count:
            parts, have = [buffer], len(buffer)
            while have < count:
                part = self.line.recv(RECEIVE_BYTES)
                if not part:
                    reason = "the other end closed"
                    raise Broken(reason)
                parts.append(part)
                have += len(part)
            buffer = b"".join(parts)
        self._buffer = buffer[count:]
        return buffer[:count]


def clipped(text: Any, most: int = 4000) -> str:
    r"""Return the beginning of a text, with what cannot be encoded replaced.

    Examples
    --------
    >>> clipped("a lone \ud800 surrogate", 12)
    'a lone ? sur'
    """
    return str(text)[:most].encode("utf-8", "replace").decode()
