"""The wire format: ``E3``, a 32-bit length, an opcode and fields, all little-endian.

Source: the behavior of aMule 2.3.3, and the dissector of Wireshark.
"""

import struct
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple

from msgspec.structs import astuple

from p2pkit.core import FrameTooLarge, Framing, Message, RemoteProtocolError
from p2pkit.systems.edonkey.protocol import messages as m

EDONKEY = 0xE3
EMULE = 0xC5
COMPRESSED = 0xD4
HEADER = struct.Struct("<BIB")  # the length counts the opcode
MAX_MESSAGE_BYTES = 1 << 18
MAX_QUERY_DEPTH = 32
MAX_QUERY_BYTES = 1024

NAME, SIZE, KIND, EXTENSION, VERSION, SOURCES = (
    bytes([tag]) for tag in (0x01, 0x02, 0x03, 0x04, 0x11, 0x15)
)
INTEGER_TAGS = {3: 4, 4: 4, 5: 1, 8: 2, 9: 1, 11: 8}
"""Value size in bytes by tag type; floats (4) and booleans (5) are only skipped."""


class Reader:
    """Reads the fields of a message sequentially."""

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.offset = HEADER.size

    @property
    def left(self) -> int:
        return len(self.data) - self.offset

    def take(self, length: int) -> bytes:
        if length > self.left:
            raise RemoteProtocolError("truncated message")
        self.offset += length
        return self.data[self.offset - length : self.offset]

    def number(self, width: int) -> int:
        return int.from_bytes(self.take(width), "little")

    def text(self, length: int | None = None) -> str:
        raw = self.take(self.number(2) if length is None else length)
        try:
            return raw.decode("utf-8-sig")
        except UnicodeDecodeError:
            return raw.decode("latin-1")

    def tags(self) -> dict[bytes, Any]:
        """Read a list of named values; a type with bit 7 set has a one-byte name."""
        tags: dict[bytes, Any] = {}
        for _ in range(self.number(4)):
            is_short, kind = divmod(self.number(1), 0x80)
            name = self.take(1 if is_short else self.number(2))
            if kind in INTEGER_TAGS:
                value: Any = self.number(INTEGER_TAGS[kind])
            elif kind == 2 or 0x11 <= kind <= 0x26:  # these hold the text's length
                value = self.text(None if kind == 2 else kind - 0x10)
            elif kind in (1, 7):
                value = self.take(16 if kind == 1 else self.number(4))
            else:
                raise RemoteProtocolError("unknown tag type")
            tags.setdefault(name, value)  # aMule repeats a name in a second encoding
        return tags


class Field(NamedTuple):
    read: Callable[[Reader], Any]
    write: Callable[[Any], bytes]


def _number_field(width: int) -> Field:
    return Field(lambda r: r.number(width), lambda n: n.to_bytes(width, "little"))


def _list_field(count: Field, item: Field) -> Field:
    return Field(
        lambda r: tuple(item.read(r) for _ in range(count.read(r))),
        lambda items: count.write(len(items)) + b"".join(map(item.write, items)),
    )


def _prefix_length(data: bytes) -> bytes:
    return U16.write(len(data)) + data


def _write_tags(tags: dict[bytes, Any]) -> bytes:
    return U32.write(len(tags)) + b"".join(
        b"\2" + _prefix_length(name) + TEXT.write(value)
        if isinstance(value, str)
        else b"\3" + _prefix_length(name) + U32.write(value)
        for name, value in tags.items()
    )


def _tag(tags: dict[bytes, Any], name: bytes, default: Any) -> Any:
    value = tags.get(name, default)
    if type(value) is not type(default):
        raise RemoteProtocolError("tag of the wrong type")
    return value


def _read_file(reader: Reader) -> m.FileInfo:
    file_hash = reader.take(16)
    owner = ENDPOINT.read(reader)
    tags = reader.tags()
    name = _tag(tags, NAME, "")
    size = _tag(tags, SIZE, 0)
    kind = tags.get(KIND)
    kind = kind if isinstance(kind, str) else ""  # some clients send a number
    return m.FileInfo(file_hash, owner, name, size, kind, _tag(tags, SOURCES, 0))


def _write_file(file: m.FileInfo) -> bytes:
    tags = {NAME: file.name, SIZE: file.size_bytes, KIND: file.kind}
    tags = {k: v for k, v in (tags | {SOURCES: file.sources}).items() if v}
    return file.hash + ENDPOINT.write(file.owner) + _write_tags(tags)


def _read_query(reader: Reader, depth: int = 0) -> m.Query:
    if depth > MAX_QUERY_DEPTH or reader.left > MAX_QUERY_BYTES:
        raise RemoteProtocolError("query too large")
    kind = reader.number(1)
    if kind == 0 and (code := reader.number(1)) <= 2:
        left = _read_query(reader, depth + 1)
        return m.Operator(code, left, _read_query(reader, depth + 1))
    if kind == 1:
        return reader.text()
    if kind in (2, 3, 8):
        value = reader.text() if kind == 2 else reader.number(4 if kind == 3 else 8)
        if (comparison := 0 if kind == 2 else reader.number(1)) <= 5:
            return m.Constraint(reader.take(reader.number(2)), comparison, value)
    raise RemoteProtocolError("unknown query term")


def _write_query(query: m.Query) -> bytes:
    if isinstance(query, str):
        return b"\1" + TEXT.write(query)
    if isinstance(query, m.Operator):
        return bytes([0, query.code]) + b"".join(map(_write_query, query[1:]))
    if isinstance(query.value, str):
        return b"\2" + TEXT.write(query.value) + _prefix_length(query.tag)
    condition = struct.pack("<BIB", 3, query.value, query.comparison)
    return condition + _prefix_length(query.tag)


def _read_ranges(reader: Reader) -> tuple[tuple[int, int], ...]:
    offsets = struct.unpack("<6I", reader.take(24))
    return tuple(x for x in zip(offsets[:3], offsets[3:], strict=True) if any(x))


def _write_ranges(ranges: tuple[tuple[int, int], ...]) -> bytes:
    starts, ends = zip(*ranges, *[(0, 0)] * (3 - len(ranges)), strict=True)
    return struct.pack("<6I", *starts, *ends)


U8 = _number_field(1)
U16 = _number_field(2)
U32 = _number_field(4)
OPTIONAL = Field(lambda r: r.number(min(4, r.left)), U32.write)
FLAG = Field(lambda r: bool(r.number(min(1, r.left))), U8.write)
HASH = Field(lambda r: r.take(16), bytes)
REST_BYTES = Field(lambda r: r.take(r.left), bytes)
TEXT = Field(Reader.text, lambda text: _prefix_length(text.encode()))
ENDPOINT = Field(
    lambda r: m.Endpoint(r.number(4), r.number(2)), lambda e: struct.pack("<IH", *e)
)
NICK = Field(
    lambda r: _tag(r.tags(), NAME, ""), lambda s: _write_tags({NAME: s, VERSION: 0x3C})
)
SIZED_HASH = Field(lambda r: r.take(17)[1:], lambda user: b"\x10" + user)
FILES = _list_field(U32, Field(_read_file, _write_file))

LAYOUTS: dict[type[Message], tuple[int, tuple[Field, ...]]] = {
    m.Hello: (0x01, (SIZED_HASH, ENDPOINT, NICK, ENDPOINT)),
    m.Login: (0x01, (HASH, ENDPOINT, NICK)),
    m.GetServerList: (0x14, ()),
    m.OfferFiles: (0x15, (FILES,)),
    m.Search: (0x16, (Field(_read_query, _write_query),)),
    m.GetSources: (0x19, (HASH, OPTIONAL)),
    m.CallbackRequest: (0x1C, (U32,)),
    m.ServerList: (0x32, (_list_field(U8, ENDPOINT),)),
    m.SearchResult: (0x33, (FILES, FLAG)),
    m.ServerStatus: (0x34, (U32, U32)),
    m.CallbackRequested: (0x35, (ENDPOINT,)),
    m.CallbackFailed: (0x36, ()),
    m.ServerMessage: (0x38, (TEXT,)),
    m.IdChange: (0x40, (U32, OPTIONAL)),
    m.FoundSources: (0x42, (HASH, _list_field(U8, ENDPOINT))),
    m.SendingPart: (0x46, (HASH, U32, U32, REST_BYTES)),
    m.RequestParts: (0x47, (HASH, Field(_read_ranges, _write_ranges))),
    m.NoFile: (0x48, (HASH,)),
    m.HelloAnswer: (0x4C, (HASH, ENDPOINT, NICK, ENDPOINT)),
    m.StatusRequest: (0x4F, (HASH,)),
    m.FileStatus: (0x50, (HASH, U16, REST_BYTES)),
    m.HashSetRequest: (0x51, (HASH,)),
    m.HashSet: (0x52, (HASH, _list_field(U16, HASH))),
    m.SlotRequest: (0x54, (HASH,)),
    m.SlotGiven: (0x55, ()),
    m.SlotRelease: (0x56, ()),
    m.SlotTaken: (0x57, ()),
    m.FileRequest: (0x58, (HASH,)),
    m.FileName: (0x59, (HASH, TEXT)),
}
"""Each message's opcode and fields. Bytes after them are extensions, and ignored."""

MESSAGE_TYPES = {opcode: kind for kind, (opcode, _) in LAYOUTS.items()}


class EdonkeyCodec:
    """Encodes messages as whole frames."""

    max_bytes = MAX_MESSAGE_BYTES

    def encode(self, message: Message) -> bytes:
        if isinstance(message, m.Unsupported):
            return HEADER.pack(message.protocol, 1, message.opcode)
        opcode, fields = LAYOUTS[type(message)]
        values = zip(fields, astuple(message), strict=True)
        body = b"".join(field.write(value) for field, value in values)
        return HEADER.pack(EDONKEY, len(body) + 1, opcode) + body

    def decode(self, data: bytes) -> Message:
        if len(data) < HEADER.size or _frame_bytes(data, 0) != len(data):
            raise RemoteProtocolError("wrong length")
        protocol, _, opcode = HEADER.unpack_from(data)
        if protocol != EDONKEY or opcode not in MESSAGE_TYPES:
            return m.Unsupported(protocol, opcode)
        # Hello and Login share an opcode. Hello starts with 16, as a user hash may.
        if MESSAGE_TYPES[opcode] is m.Login and data.startswith(b"\x10", HEADER.size):
            with suppress(RemoteProtocolError):
                return _decode(m.Hello, data)
        return _decode(MESSAGE_TYPES[opcode], data)


def _decode(kind: type[Message], data: bytes) -> Message:
    reader = Reader(data)
    return kind(*[field.read(reader) for field in LAYOUTS[kind][1]])


def _frame_bytes(data: bytes | bytearray, start: int) -> int:
    protocol, length, _ = HEADER.unpack_from(data, start)
    if protocol not in (EDONKEY, EMULE, COMPRESSED) or not length:
        raise RemoteProtocolError("not eDonkey")
    return int(HEADER.size - 1 + length)


class EdonkeyFraming(Framing):
    """Splits a stream into frames, which keep their headers."""

    def split(self, buffer: bytearray) -> list[bytes]:
        frames = []
        start = 0
        while len(buffer) - start >= HEADER.size:
            length = _frame_bytes(buffer, start)
            if length > MAX_MESSAGE_BYTES:
                reason = f"a frame of {length} bytes exceeds {MAX_MESSAGE_BYTES}"
                raise FrameTooLarge(reason)
            if start + length > len(buffer):
                break
            frames.append(bytes(buffer[start : start + length]))
            start += length
        del buffer[:start]
        return frames
