"""memberlist's wire format: the envelopes around messages.

What it shows: a datagram nests at most a checksum, compression, a compound and
messages, in that order and each once; anything else is rejected before it costs work.
Decompression is bounded. On a stream, messages have no length prefix, so
`MemberlistFraming` parses to split.
Source: memberlist's net.go as seen on the wire, protocol versions 1 to 5.
Read first: ``memberlist.py``.
"""

import zlib
from itertools import accumulate, pairwise
from typing import Any, Final

from p2pkit.core import FrameTooLarge, Framing, Message, RemoteProtocolError
from p2pkit.core.driver import MAX_DATAGRAM_BYTES
from p2pkit.protocols.swim import memberlist as kind
from p2pkit.protocols.swim.bodies import INCOMPLETE, from_raw, value_end
from p2pkit.protocols.swim.memberlist import write
from p2pkit.protocols.swim.messages import Compound, Unreadable

MAX_STREAM_BYTES: Final = 2 << 20
"""Maximum size of a stream message: a table of about 12,000 members."""


class MemberlistCodec:
    """The codec for datagrams, and for the messages framed from a stream."""

    max_bytes = MAX_STREAM_BYTES

    def encode(self, message: Message) -> bytes:
        """Encode `message` in a form that old memberlist versions also understand."""
        return write(message)

    def decode(self, data: bytes) -> Any:
        """Decode the message in `data`, or a `Compound` of several.

        Raises `RemoteProtocolError` if it is not a memberlist message; an invalid part
        of a compound becomes an `Unreadable`.
        """
        if data[:1] == b"\x0c":
            data = _verify_checksum(data)
        if data[:1] == b"\x09":
            data = decompress(data[1:], MAX_DATAGRAM_BYTES)
        if data[:1] == b"\x07":
            return Compound(tuple(_decode_part(part) for part in _split_compound(data)))
        return _decode_message(data)


def decompress(body: bytes, max_bytes: int) -> bytes:
    """Decompress the body of a compress message, up to `max_bytes`."""
    compressed = kind.compressed(body)
    if compressed.algo != 0:
        raise RemoteProtocolError("unknown compression")
    return lzw_decompress(from_raw(compressed.buf, len(body)), max_bytes)


def _verify_checksum(data: bytes) -> bytes:
    if zlib.crc32(data[5:]) != int.from_bytes(data[1:5], "big") or len(data) < 6:
        raise RemoteProtocolError("checksum mismatch")
    return data[5:]


def _split_compound(data: bytes) -> list[bytes]:
    count = data[1] if len(data) > 1 else 0
    start = 2 + 2 * count
    lengths = [int.from_bytes(data[2 * i + 2 : 2 * i + 4], "big") for i in range(count)]
    if not count or start + sum(lengths) > len(data):
        raise RemoteProtocolError("truncated compound message")
    return [data[a:b] for a, b in pairwise(accumulate(lengths, initial=start))]


def _decode_part(data: bytes) -> Any:
    try:
        return _decode_message(data)
    except RemoteProtocolError as error:
        return Unreadable(error.reason)


def _decode_message(data: bytes) -> Any:
    if not data:
        raise RemoteProtocolError("empty message")
    if data[0] == kind.ENCRYPT:
        raise RemoteProtocolError("encrypted")
    reader = kind.READERS.get(data[0])
    if reader is None:
        raise RemoteProtocolError("unknown type of message")
    return reader(data[1:])


class MemberlistFraming(Framing):
    """Incremental framing of one stream into messages.

    Finding the end of a table means parsing it entry by entry, so the position is kept
    between calls. Restarting for each byte of a slowly sent two-megabyte table would
    cost the receiver an hour of CPU time, and the sender nothing.
    """

    def __init__(self) -> None:
        self.offset = 0  # parse offset in a partly received table
        self.remaining = 0  # entries still to come
        self.user_bytes = 0  # length of the user state after them

    def start(self) -> MemberlistFraming:
        """Return a framing for one stream."""
        return MemberlistFraming()

    def split(self, buffer: bytearray) -> list[bytes]:
        """Remove the complete messages from `buffer`; return them decompressed."""
        messages: list[bytes] = []
        while buffer:
            end = self._end_of_message(buffer)
            if end == INCOMPLETE:
                if len(buffer) > MAX_STREAM_BYTES:
                    reason = f"no message has ended after {len(buffer)} bytes"
                    raise FrameTooLarge(reason)
                break
            self.offset = 0
            message = bytes(buffer[:end])
            del buffer[:end]
            if message[0] == kind.COMPRESS:
                message = decompress(message[1:], MAX_STREAM_BYTES)
            if message and message[0] == kind.USER:  # in a datagram it has no header
                message = message[:1] + message[value_end(message, 1) :]
            messages.append(message)
        return messages

    def _end_of_message(self, buffer: bytearray) -> int:
        first = buffer[0]
        if first == kind.PUSH_PULL:
            return self._end_of_table(buffer)
        if first in (kind.PING, kind.ACK, kind.COMPRESS, kind.FAILURE):
            return value_end(buffer, 1)
        if first == kind.USER:
            return self._end_of_user(buffer)
        reason = "encrypted" if first == kind.ENCRYPT else "invalid stream message type"
        raise RemoteProtocolError(reason)

    def _end_of_user(self, buffer: bytearray) -> int:
        start = value_end(buffer, 1)
        if start == INCOMPLETE:
            return INCOMPLETE
        end = start + kind.decode_user_header(bytes(buffer[1:start])).user_msg_len
        return end if end <= len(buffer) else INCOMPLETE

    def _end_of_table(self, buffer: bytearray) -> int:
        if not self.offset:
            start = value_end(buffer, 1)
            if start == INCOMPLETE:
                return INCOMPLETE
            header = kind.read_header(bytes(buffer[1:start]))
            self.offset = start
            self.remaining = header.nodes
            self.user_bytes = header.user_state_len
        while self.remaining:
            end = value_end(buffer, self.offset)
            if end == INCOMPLETE:
                return INCOMPLETE
            self.offset = end
            self.remaining = self.remaining - 1
        end = self.offset + self.user_bytes
        return end if end <= len(buffer) else INCOMPLETE


# LZW decompression as in Go's compress/lzw: low bits first, bytes as symbols.
#
# What it shows: a compressed message may expand a thousandfold, so the caller gives a
# size limit. Each dictionary entry is a slice of the output so far, one byte longer
# than the previous code's output. So the dictionary holds offsets, not copies, and is
# bounded by the same limit.
# Source: T. Welch, "A Technique for High-Performance Data Compression", IEEE Computer
# 1984; the variant is that of GIF and of Go, with codes of 9 to 12 bits.

CLEAR = 256  # control code: reset the dictionary
END = 257  # control code: end of data

FIRST_ENTRY = 258

FIRST_WIDTH, LAST_WIDTH = 9, 12
"""Code width in bits for an empty dictionary, and for a full one."""


def lzw_decompress(data: bytes, max_bytes: int) -> bytes:
    r"""Decompress LZW data.

    `data`: LZW codes, low bits first. `max_bytes`: maximum length of the result.
    Raises `RemoteProtocolError` if the result is longer, or the data is malformed.

    Examples
    --------
    >>> lzw_decompress(bytes.fromhex("00c3081c1810"), 100)
    b'aaaaaa'
    """
    out = bytearray()
    table = _LzwTable(out)
    bits = held = offset = 0
    while True:
        while bits < table.width:
            if offset == len(data):
                raise RemoteProtocolError("truncated compressed message")
            held |= data[offset] << bits
            bits = bits + 8
            offset = offset + 1
        code = held & (1 << table.width) - 1
        held = held >> table.width
        bits = bits - table.width
        if code == END:
            return bytes(out)
        if code == CLEAR:
            table.clear()
            continue
        table.write(code)
        if len(out) > max_bytes:
            raise RemoteProtocolError("compressed message too large")


class _LzwTable:
    """The LZW dictionary: codes from 258 on, as (start, end) slices of `out`."""

    def __init__(self, out: bytearray) -> None:
        self.out = out
        self.clear()

    def clear(self) -> None:
        """Reset the dictionary."""
        self.entries: list[tuple[int, int]] = []
        self.width = FIRST_WIDTH
        self.previous: tuple[int, int] | None = None  # where the last code was written

    def write(self, code: int) -> None:
        """Output a code's bytes, and add the next entry to the LZW dictionary."""
        out = self.out
        previous = self.previous
        start = len(self.out)
        if code < CLEAR:
            out.append(code)
        elif code - FIRST_ENTRY < len(self.entries):
            first, last = self.entries[code - FIRST_ENTRY]
            out += out[first:last]
        elif code - FIRST_ENTRY == len(self.entries) and previous is not None:
            first, last = previous  # the entry that this very code completes
            out += out[first:last]
            out.append(out[first])
        else:
            raise RemoteProtocolError("compressed message is malformed")
        size = FIRST_ENTRY + len(self.entries)
        if previous is not None and size < 1 << LAST_WIDTH:
            self.entries.append((previous[0], previous[1] + 1))
            size += 1
        if size >= 1 << self.width and self.width < LAST_WIDTH:
            self.width += 1
        self.previous = (start, len(out))
