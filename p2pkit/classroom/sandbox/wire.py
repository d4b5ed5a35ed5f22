"""The messages between the grader and a sandboxed process, and their framing.

Requests are pickles: they come from the trusted grader, and unpickling can affect only
the child. Replies are msgpack, restricted to the types below, because their sender may
be malicious.
"""

import os
import struct
import typing
from typing import Annotated

import msgspec
from msgspec import Meta

from p2pkit.untrusted.effects import (
    Closed,
    Data,
    Emitted,
    Name,
    Number,
    Opened,
    Sent,
    Text,
    TimerCanceled,
    TimerSet,
)

LENGTH_PREFIX = struct.Struct("<I")
"""The length prefix of each frame, in bytes."""

MAX_REQUEST_BYTES = 8 << 20
RECEIVE_BYTES = 1 << 16


class Raised(msgspec.Struct, array_like=True, frozen=True):
    """An exception raised by the student's code."""

    kind: Name  # the name of a p2pkit exception class
    text: Text
    lines: Text = ""  # the student's traceback lines, most recent last
    classes: tuple[Name, ...] = ()  # as `StudentError.raised`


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
