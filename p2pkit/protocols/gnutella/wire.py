"""The wire format of all messages, compatible with Wireshark and real servents.

Each starts with 23 bytes: GUID, type, TTL, hops and payload length. Lengths, ports and
counts are little-endian; addresses and query flags are in network order; strings are
zero-terminated. Text is written as UTF-8, and read as Latin-1 if it is not valid UTF-8.
Source: RFC-Gnutella 0.6, section 2; for tables, C. Rohrs, "Query Routing for the
Gnutella Network" (2002), section 3.
"""

import re
import struct
from collections import deque
from collections.abc import Callable, Iterable
from functools import lru_cache
from ipaddress import IPv4Address
from itertools import starmap
from typing import Any

import msgspec

from p2pkit.core import Address, FrameTooLarge, Framing, Message, RemoteProtocolError
from p2pkit.protocols.gnutella import messages

# Text messages: the header blocks with which every stream starts.
#
# Handshake and HTTP messages are lines that end with an empty line. Parsing is lenient:
# header names are lowercased, a line may end in a bare LF, and a line that starts with
# whitespace continues the previous one. After the handshake, messages are
# length-prefixed. The format depends on the traffic so far in both directions, so each
# stream has its own framing. Source: RFC-Gnutella 0.6, section 2.1, which follows HTTP
# (RFC 2616, section 4.2).

HEADERLESS_LINES = "GNUTELLA CONNECT/0.4", "GNUTELLA OK", "GIV "
"""First lines that have no headers and end in LF rather than CRLF."""

MAX_HEADERS = 64
"""Maximum header lines per block; real servents send about twenty."""

TEXT_PREFIXES = (b"GNUTELLA", b"GET ", b"HEAD ", b"HTTP/", b"GIV ")
"""The valid prefixes of a text message."""

HEADER_SPELLINGS = {
    "ggep": "GGEP",
    "remote-ip": "Remote-IP",
    "listen-ip": "Listen-IP",
    "x-max-ttl": "X-Max-TTL",
}
"""Headers whose customary spelling is not title case."""

_EMPTY_LINE = re.compile(rb"\n\r?\n")


class Text(Message, frozen=True, gc=False):
    """A text message: a first line, headers and an optional body."""

    line: str  # the first line, such as ``GNUTELLA CONNECT/0.6``
    # (lowercase name, value) pairs, in order
    headers: tuple[tuple[str, str], ...] = ()
    body: bytes = b""  # the body of an HTTP response

    def header(self, name: str, default: str = "") -> str:
        """Return the first value of a header, by its name in lower case."""
        for key, value in self.headers:
            if key == name:
                return value
        return default


class Greeting(Text, frozen=True, gc=False):
    """A handshake message."""


class Http(Text, frozen=True, gc=False):
    """An HTTP request or response, or the ``GIV`` line that answers a Push."""


def read_text(data: bytes) -> Text:
    """Parse a text message; whatever follows the empty line is its body.

    Raises `RemoteProtocolError` if it has too many lines or a malformed header.
    """
    end = end_of_head(data)
    if end < 0:
        return _read_head(data)
    text = _read_head(data[:end].rstrip())
    if end == len(data):
        return text
    return msgspec.structs.replace(text, body=bytes(data[end:]))


@lru_cache(8)  # each block is parsed by the framing, then by the codec
def _read_head(head: bytes) -> Text:
    first, *lines = decode_text(head).split("\n")
    if len(lines) > MAX_HEADERS:
        raise RemoteProtocolError("too many headers")
    headers: list[tuple[str, str]] = []
    for line in lines:
        if line[:1] in (" ", "\t") and headers:
            before, text = headers.pop()
            headers.append((before, f"{text} {line.strip()}"))
        else:
            headers.append(_read_header(line))
    kind = Greeting if head.startswith(b"GNUTELLA") else Http
    return kind(first.strip(), tuple(headers))


@lru_cache(256)  # servents send the same headers to every peer
def _read_header(line: str) -> tuple[str, str]:
    name, colon, value = line.partition(":")
    if not colon or not name.strip():
        raise RemoteProtocolError("malformed header line")
    return name.strip().lower(), value.strip()


def write_text(message: Text) -> bytes:
    if message.line.startswith(HEADERLESS_LINES):
        return f"{message.line}\n\n".encode()
    lines = [message.line, *starmap(_write_header, message.headers), "", ""]
    return "\r\n".join(lines).encode() + message.body


def end_of_head(buffer: bytes | bytearray) -> int:
    """Return the offset after the first empty line; -1 if there is none yet."""
    match = _EMPTY_LINE.search(buffer)
    return -1 if match is None else match.end()


@lru_cache(256)
def _write_header(name: str, value: str) -> str:
    spelled = "-".join(part.capitalize() for part in name.split("-"))
    return f"{HEADER_SPELLINGS.get(name, spelled)}: {value}"


def decode_text(data: bytes) -> str:
    """Decode text as UTF-8, falling back to Latin-1."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        return data.decode("latin-1")


# Framing: splitting a stream into messages.

HEADER_BYTES = 23

MAX_PAYLOAD_BYTES = 65_536
"""Maximum payload size; real servents also disconnect at 64 kB."""

MAX_HEAD_BYTES = 8_192
"""Maximum size of a header block."""

MAX_BODY_BYTES = 1 << 20
"""Maximum HTTP response body; larger files are fetched in ranges."""

ACCEPT_PREFIXES = b"GNUTELLA/0.6 200", b"GNUTELLA OK"
"""Handshake replies that switch a stream to binary (the 0.4 one also when sent)."""


class GnutellaFraming(Framing):
    """A factory that gives each stream its own message framer, a `GnutellaStream`."""

    def start(self) -> GnutellaStream:
        return GnutellaStream()

    def split(self, buffer: bytearray) -> list[bytes]:
        """Remove and return the complete messages at the start of a new stream."""
        return self.start().split(buffer)


class GnutellaStream:
    """The framing of one stream, which tracks whether text or binary comes next."""

    def __init__(self) -> None:
        self._is_text = True
        self._requests: deque[bool] = deque()  # per pending request: has a body?

    def start(self) -> GnutellaStream:
        return GnutellaStream()

    def wrap(self, payload: bytes) -> bytes:
        """Return the payload unchanged, recording which format to expect in reply."""
        if self._is_text:
            if payload.startswith(b"GNUTELLA OK"):
                self._is_text = False
            elif payload.startswith((b"GET ", b"HEAD ")):
                self._requests.append(payload.startswith(b"GET "))
        return payload

    def split(self, buffer: bytearray) -> list[bytes]:
        """Remove and return the complete messages at the front of `buffer`.

        Raises `FrameTooLarge` if the next message exceeds its size limit, and
        `RemoteProtocolError` if text is expected and something else arrives.
        """
        frames = []
        start = 0
        while start < len(buffer):
            if self._is_text:
                length = self._text_length(buffer, start)
            else:
                length = _binary_length(buffer, start)
            if length < 0:
                break
            frames.append(bytes(buffer[start : start + length]))
            start += length
        del buffer[:start]
        return frames

    def _text_length(self, buffer: bytearray, start: int) -> int:
        """Return the length of the next text message; -1 if it is incomplete."""
        head = bytes(buffer[start : start + MAX_HEAD_BYTES + 4])
        if not head.startswith(TEXT_PREFIXES):
            if not any(prefix.startswith(head) for prefix in TEXT_PREFIXES):
                raise RemoteProtocolError("invalid handshake line")
            return -1
        end = end_of_head(head)
        if end < 0:
            if len(head) > MAX_HEAD_BYTES:
                reason = f"a block of text without an end in {MAX_HEAD_BYTES} bytes"
                raise FrameTooLarge(reason)
            return -1
        text = _read_head(head[:end].rstrip())  # a parse error closes the stream
        self._is_text = not head.startswith(ACCEPT_PREFIXES)
        if not head.startswith(b"HTTP/"):
            return end
        length = end + self._body_length(text)
        if len(buffer) - start < length:
            return -1
        self._requests.popleft()
        return length

    def _body_length(self, answer: Text) -> int:
        if not self._requests:
            raise RemoteProtocolError("unsolicited HTTP response")
        text = answer.header("content-length", "0")
        if not (text.isascii() and text.isdigit() and len(text) < 16):
            raise RemoteProtocolError("missing or invalid Content-Length")
        length = int(text) if self._requests[0] else 0
        if length > MAX_BODY_BYTES:
            reason = f"a body of {length} bytes, and {MAX_BODY_BYTES} are taken"
            raise FrameTooLarge(reason)
        return length


def _binary_length(buffer: bytearray, start: int) -> int:
    """Return the length of the next binary message; -1 if it is incomplete."""
    left = len(buffer) - start
    if left < HEADER_BYTES:
        return -1
    length = int.from_bytes(buffer[start + 19 : start + 23], "little")
    if length > MAX_PAYLOAD_BYTES:
        reason = f"a payload of {length} bytes, and {MAX_PAYLOAD_BYTES} are taken"
        raise FrameTooLarge(reason)
    return HEADER_BYTES + length if left >= HEADER_BYTES + length else -1


HEADER = struct.Struct("<16sBBBI")


class GnutellaCodec:
    """Encodes and decodes Gnutella messages."""

    def __init__(self) -> None:
        # Cache the last encoding: a flood sends one immutable message to many peers.
        self._last: Any = None
        self._bytes = b""

    max_bytes = max(HEADER_BYTES + MAX_PAYLOAD_BYTES, MAX_HEAD_BYTES + MAX_BODY_BYTES)

    def encode(self, message: Any) -> bytes:
        if message is self._last:
            return self._bytes
        if isinstance(message, Text):
            return write_text(message)
        kind, write = WRITERS[type(message)]
        payload = write(message)
        if kind is None:
            kind = _kind(message)
        header = message.guid, kind, message.ttl, message.hops, len(payload)
        self._bytes = HEADER.pack(*header) + payload
        self._last = message
        return self._bytes

    def decode(self, data: bytes) -> Message:
        """Decode one message.

        Raises `RemoteProtocolError` if the data is malformed.
        """
        # Payload lengths are below 2 ** 24, so a binary header ends in a zero byte,
        # which text never contains: a GUID that looks like text is not misread.
        if data[HEADER_BYTES - 1 : HEADER_BYTES] != b"\0":
            if data.startswith(TEXT_PREFIXES):
                return read_text(data)
            raise RemoteProtocolError("neither a binary message nor text")
        guid, kind, ttl, hops, length = HEADER.unpack_from(data)
        if len(data) != HEADER_BYTES + length:
            raise RemoteProtocolError("wrong length")
        header = {"guid": guid, "ttl": ttl, "hops": hops}
        read = READERS.get(kind)
        if read is None:
            return messages.Other(**header, kind=kind, payload=data[HEADER_BYTES:])
        try:
            return read(data[HEADER_BYTES:], header)
        except (struct.error, IndexError, ValueError) as error:
            raise RemoteProtocolError("malformed payload") from error


def _kind(message: messages.Vendor | messages.Other) -> int:
    if isinstance(message, messages.Other):
        return message.kind
    return 0x32 if message.is_standard else 0x31


# Payloads: the part of each message after the header.

MAX_RESULTS = 255
HIT_HEAD_BYTES = 11


def _read_pong(data: bytes, header: dict[str, Any]) -> messages.Pong:
    port, host, files, kbytes = struct.unpack_from("<H4sII", data)
    address = (str(IPv4Address(host)), port)
    ext = data[14:]
    return messages.Pong(**header, address=address, files=files, kbytes=kbytes, ext=ext)


def _write_pong(pong: messages.Pong) -> bytes:
    counts = struct.pack("<II", clamp_u32(pong.files), clamp_u32(pong.kbytes))
    return write_address(pong.address) + counts + pong.ext


def _read_bye(data: bytes, header: dict[str, Any]) -> messages.Bye:
    (code,) = struct.unpack_from("<H", data)
    reason = decode_text(data[2:].partition(b"\0")[0])
    return messages.Bye(**header, code=code, reason=reason)


def _write_bye(bye: messages.Bye) -> bytes:
    return struct.pack("<H", bye.code) + bye.reason.encode() + b"\0"


def _read_push(data: bytes, header: dict[str, Any]) -> messages.Push:
    servent, index, host, port = struct.unpack_from("<16sI4sH", data)
    address = (str(IPv4Address(host)), port)
    known = {"servent": servent, "index": index, "address": address}
    return messages.Push(**header, **known, ext=data[26:])


def _write_push(push: messages.Push) -> bytes:
    host, port = IPv4Address(push.address[0]).packed, push.address[1]
    return struct.pack("<16sI4sH", push.servent, push.index, host, port) + push.ext


def _read_query(data: bytes, header: dict[str, Any]) -> messages.Query:
    (flags,) = struct.unpack_from(">H", data)
    text, _, ext = data[2:].partition(b"\0")
    return messages.Query(**header, flags=flags, text=decode_text(text), ext=ext)


def _write_query(query: messages.Query) -> bytes:
    return struct.pack(">H", query.flags) + query.text.encode() + b"\0" + query.ext


def _read_hit(data: bytes, header: dict[str, Any]) -> messages.QueryHit:
    count, port, host, speed = struct.unpack_from("<BH4sI", data)
    end = len(data) - messages.GUID_BYTES
    if end < HIT_HEAD_BYTES:
        raise RemoteProtocolError("malformed payload")
    results, offset = read_results(data, HIT_HEAD_BYTES, end, count)
    if len(results) < count:
        raise RemoteProtocolError("malformed payload")
    address = (str(IPv4Address(host)), port)
    return messages.QueryHit(
        **header,
        address=address,
        results=tuple(results),
        servent=data[end:],
        speed=speed,
        trailer=data[offset:end],
    )


def _write_hit(hit: messages.QueryHit) -> bytes:
    count = struct.pack("<B", min(len(hit.results), MAX_RESULTS))
    head = count + write_address(hit.address) + struct.pack("<I", clamp_u32(hit.speed))
    return head + write_results(hit.results[:MAX_RESULTS]) + hit.trailer + hit.servent


def _read_vendor(data: bytes, header: dict[str, Any]) -> messages.Vendor:
    vendor, selector, version = struct.unpack_from("<4sHH", data)
    known = {"vendor": vendor, "selector": selector, "version": version}
    return messages.Vendor(**header, **known, data=data[8:])


def _write_vendor(message: messages.Vendor) -> bytes:
    return (
        struct.pack("<4sHH", message.vendor, message.selector, message.version)
        + message.data
    )


RESET = 0
PATCH = 1

_RESET = struct.Struct("<BIB")
_PATCH = struct.Struct("<BBBBB")


def _read_route(data: bytes, header: dict[str, Any]) -> messages.Descriptor:
    if data[0] == RESET:
        _, entries, infinity = _RESET.unpack_from(data)
        return messages.RouteReset(**header, entries=entries, infinity=infinity)
    if data[0] != PATCH:
        raise RemoteProtocolError("malformed payload")
    _, number, pieces, packing, bits = _PATCH.unpack_from(data)
    return messages.RoutePatch(
        **header,
        number=number,
        pieces=pieces,
        packing=packing,
        entry_bits=bits,
        data=data[_PATCH.size :],
    )


def _write_reset(reset: messages.RouteReset) -> bytes:
    return _RESET.pack(RESET, reset.entries, reset.infinity)


def _write_patch(patch: messages.RoutePatch) -> bytes:
    head = PATCH, patch.number, patch.pieces, patch.packing, patch.entry_bits
    return _PATCH.pack(*head) + patch.data


Reader = Callable[[bytes, dict[str, Any]], Message]

READERS: dict[int, Reader] = {
    0x00: lambda data, header: messages.Ping(**header, ext=data),
    0x01: _read_pong,
    0x02: _read_bye,
    0x30: _read_route,
    0x31: _read_vendor,
    0x32: lambda data, header: _read_vendor(data, header | {"is_standard": True}),
    0x40: _read_push,
    0x80: _read_query,
    0x81: _read_hit,
}

WRITERS: dict[type, tuple[int | None, Callable[[Any], bytes]]] = {
    messages.Ping: (0x00, lambda ping: ping.ext),
    messages.Pong: (0x01, _write_pong),
    messages.Bye: (0x02, _write_bye),
    messages.Push: (0x40, _write_push),
    messages.Query: (0x80, _write_query),
    messages.QueryHit: (0x81, _write_hit),
    messages.RouteReset: (0x30, _write_reset),
    messages.RoutePatch: (0x30, _write_patch),
    messages.Vendor: (None, _write_vendor),
    messages.Other: (None, lambda message: message.payload),
}


# Fields shared by several payloads.


def write_address(address: Address) -> bytes:
    """Return a port, little-endian, and an IPv4 address, in network order."""
    return struct.pack("<H", address[1]) + IPv4Address(address[0]).packed


def clamp_u32(number: int) -> int:
    return min(max(number, 0), 0xFFFF_FFFF)


def read_results(
    data: bytes, offset: int, end: int, most: int
) -> tuple[list[messages.Result], int]:
    """Parse up to `most` results from ``data[offset:end]``; also return their end.

    Raises `struct.error` or `ValueError` if a result is truncated.
    """
    results: list[messages.Result] = []
    while offset < end and len(results) < most:
        index, size = struct.unpack_from("<II", data, offset)
        name_end = data.index(b"\0", offset + 8, end)
        ext_end = data.index(b"\0", name_end + 1, end)
        name = decode_text(data[offset + 8 : name_end])
        ext = data[name_end + 1 : ext_end]
        results.append(messages.Result(index, size, name, ext))
        offset = ext_end + 1
    return results, offset


def write_results(results: Iterable[messages.Result]) -> bytes:
    """Encode the result set of a hit: index, size, name and extensions of each."""
    return b"".join(
        struct.pack("<II", clamp_u32(result.index), clamp_u32(result.size_bytes))
        + result.name.encode().replace(b"\0", b"")
        + b"\0"
        + result.ext
        + b"\0"
        for result in results
    )


# The QueryHit trailer, after the results: the vendor code and extensions.
#
# It has a four-letter vendor code, two bytes of flags, and then private data or a GGEP
# block. Ours carries the number of steps that a walker took, because its hit may travel
# farther than `hops` is allowed to count.

STEPS_EXTENSION = "P2PS"

HAS_GGEP = 0x20

PLAIN_TRAILER = messages.VENDOR + bytes([2, 0, 0])


def write_trailer(steps: int) -> bytes:
    """Return the trailer of a hit that a walker found after `steps` links."""
    ggep = messages.write_ggep({STEPS_EXTENSION: steps.to_bytes(4, "little")})
    return messages.VENDOR + bytes([2, HAS_GGEP, HAS_GGEP]) + ggep


def read_steps(trailer: bytes) -> int:
    """Return the walker's step count in a trailer; 0 if there is none."""
    start = trailer.find(messages.GGEP_MAGIC, len(messages.VENDOR))
    if start < 0 or not trailer.startswith(messages.VENDOR):
        return 0
    try:
        extensions, _ = messages.read_ggep(trailer[start:])
    except RemoteProtocolError:
        return 0
    return int.from_bytes(extensions.get(STEPS_EXTENSION, b"")[:4], "little")
