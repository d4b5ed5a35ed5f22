"""Multistream-select: one side proposes protocols until the other echoes one.

What it shows: the same small dialog picks the encryption, then the multiplexer, then
the protocol of every stream. Only the first is in the clear, so a capture of libp2p has
two kinds of message: a few `Select`, and then `Noise` to the end.
Source: libp2p specifications, "Connection Establishment".
Read next: ``noise.py``.
"""

from collections.abc import Callable, Sequence
from typing import Self

from p2pkit.core import Framing, Message, RemoteProtocolError
from p2pkit.systems.ipfs.protocol.libp2p.encoding import prefix_length, take_prefixed

MULTISTREAM = "/multistream/1.0.0"
NOISE = "/noise"
NOT_AVAILABLE = "na"
MAX_LINE_BYTES = 1024


class Select(Message, frozen=True):
    """A plaintext negotiation line, sent before encryption starts."""

    protocol: str


class EncryptedContent(bytes):
    """A frame's data that its sender knows to hold blocks, for the cost of a call."""


class Noise(Message, frozen=True):
    """A Noise handshake message or an encrypted frame."""

    data: bytes


def encode_line(protocol: str) -> bytes:
    return prefix_length(f"{protocol}\n".encode())


class Negotiation:
    """One side of a negotiation; `protocols` are those supported, preferred first."""

    def __init__(
        self, protocols: Sequence[str], say: Callable[[str], None], *, proposes: bool
    ) -> None:
        self.protocols = list(protocols)
        self.send_line = say
        self.proposes = proposes
        self.agreed = ""
        self._got_header = False
        say(MULTISTREAM)
        if proposes:
            say(protocols[0])

    @property
    def has_failed(self) -> bool:
        return not self.protocols

    def on_line(self, line: str) -> None:
        if not self._got_header and line == MULTISTREAM:
            self._got_header = True
        elif not self._got_header or self.has_failed:
            raise RemoteProtocolError("not multistream")
        elif not self.proposes:
            self.agreed = line if line in self.protocols else ""
            self.send_line(self.agreed or NOT_AVAILABLE)
        elif line == self.protocols[0]:
            self.agreed = line
        else:
            del self.protocols[0]
            if self.protocols:
                self.send_line(self.protocols[0])

    def read(self, buffer: bytearray) -> str:
        """Consume lines until a protocol is agreed and return it; leave the rest."""
        lines = take_prefixed(buffer, MAX_LINE_BYTES)
        while not self.agreed and (received := next(lines, None)) is not None:
            self.on_line(received.decode("latin-1").removesuffix("\n"))
        return self.agreed


class Libp2pCodec:
    """The codec for negotiation lines (1-byte length) and Noise frames (2-byte)."""

    max_bytes = 2 + 0xFFFF

    def encode(self, message: Select | Noise) -> bytes:
        if isinstance(message, Select):
            return encode_line(message.protocol)
        return len(message.data).to_bytes(2) + message.data

    def decode(self, data: bytes) -> Select | Noise:
        if data.endswith(b"\n") and data[0] == len(data) - 1:
            return Select(data[1:-1].decode("latin-1"))
        if int.from_bytes(data[:2]) == len(data) - 2:
            return Noise(data[2:])
        raise RemoteProtocolError("not libp2p")


class Libp2pFraming(Framing):
    """Stream framing: negotiation lines up to ``/noise``, then Noise frames."""

    def __init__(self) -> None:
        self._length_bytes = 1

    def start(self) -> Self:
        return type(self)()

    def split(self, buffer: bytearray) -> list[bytes]:
        frames: list[bytes] = []
        while len(buffer) >= 2:
            if self._length_bytes == 1 and buffer[1] not in b"/n":
                raise RemoteProtocolError("not multistream")
            end = self._length_bytes + int.from_bytes(buffer[: self._length_bytes])
            if end > len(buffer):
                break
            frames.append(bytes(buffer[:end]))
            del buffer[:end]
            if self._length_bytes == 1 and frames[-1] == encode_line(NOISE):
                self._length_bytes = 2
        return frames
