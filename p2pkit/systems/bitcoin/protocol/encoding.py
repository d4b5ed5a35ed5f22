"""Bitcoin's serialization: little-endian integers, counted lists and double SHA-256."""

from collections.abc import Callable, Sequence
from hashlib import sha256
from typing import Any, NamedTuple

from p2pkit.core import RemoteProtocolError

NO_HASH = bytes(32)
VARINT_WIDTHS = {0xFD: 2, 0xFE: 4, 0xFF: 8}
"""The width in bytes after each varint prefix; smaller counts are a single byte."""


def require(holds: object, rule: str) -> None:
    """Raise `RemoteProtocolError` unless `holds`; rule names are Bitcoin Core's."""
    if not holds:
        raise RemoteProtocolError(rule)


def sha256d(data: bytes) -> bytes:
    return sha256(sha256(data).digest()).digest()


def to_hex(digest: bytes) -> str:
    """Return a hash in its usual display form: hexadecimal, with bytes reversed."""
    return digest[::-1].hex()


def uint(number: int, size: int = 4) -> bytes:
    return number.to_bytes(size, "little")


def varint(count: int) -> bytes:
    """Return the shortest variable-length encoding (CompactSize) of a count.

    >>> varint(252).hex(), varint(515).hex()
    ('fc', 'fd0302')
    """
    if count < 0xFD:
        return bytes([count])
    first = next(first for first, size in VARINT_WIDTHS.items() if count < 256**size)
    return bytes([first]) + uint(count, VARINT_WIDTHS[first])


def var_bytes(data: bytes) -> bytes:
    return varint(len(data)) + data


def counted(items: Sequence[bytes]) -> bytes:
    return varint(len(items)) + b"".join(items)


class Reader:
    """A cursor that reads fields from untrusted bytes."""

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.at = 0

    @property
    def left(self) -> int:
        return len(self.data) - self.at

    def take(self, size: int) -> bytes:
        self.at += size
        require(self.at <= len(self.data), "truncated")
        return self.data[self.at - size : self.at]

    def hash(self) -> bytes:
        return self.take(32)

    def uint(self, size: int = 4) -> int:
        return int.from_bytes(self.take(size), "little")

    def varint(self) -> int:
        if (first := self.uint(1)) < 0xFD:
            return first
        count = self.uint(VARINT_WIDTHS[first])
        require(varint(count)[0] == first, "non-canonical-size")
        return count

    def var_bytes(self) -> bytes:
        return self.take(self.varint())

    def counted[T](
        self, read: Callable[[Reader], T], most: int = 2**17
    ) -> tuple[T, ...]:
        count = self.varint()
        require(count <= most, "too-many-items")
        return tuple([read(self) for _ in range(count)])


class Field(NamedTuple):
    """The functions that encode and decode one field of a message."""

    pack: Callable[[Any], bytes]
    read: Callable[[Reader], Any]


def list_of(of: Field, most: int = 1 << 16) -> Field:
    return Field(
        lambda xs: counted([*map(of.pack, xs)]), lambda r: r.counted(of.read, most)
    )


def pair_of(a: Field, b: Field) -> Field:
    return Field(
        lambda x: a.pack(x[0]) + b.pack(x[1]), lambda r: (a.read(r), b.read(r))
    )


HASH = Field(bytes, Reader.hash)
COUNT = Field(varint, Reader.varint)
U64 = Field(lambda x: uint(x, 8), lambda r: r.uint(8))
FLAG = Field(lambda x: uint(x, 1), lambda r: bool(r.uint(1)))
BYTE = Field(lambda x: uint(x, 1), lambda r: r.uint(1))
TEXT = Field(var_bytes, Reader.var_bytes)
REST_BYTES = Field(bytes, lambda r: r.take(r.left))
