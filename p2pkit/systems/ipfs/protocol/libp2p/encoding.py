"""Varints, protobuf fields and base 58: the basic encodings of libp2p and IPFS.

What it shows: a protobuf message is a list of numbered fields. We write them in the
order given, as no protobuf library does: dag-pb puts field 2 before field 1, and any
other order has another hash.
Source: the unsigned-varint specification of multiformats; Protocol Buffers, "Encoding".
Read next: ``identity.py``.
"""

from base64 import b32decode
from collections.abc import Callable, Iterator
from string import ascii_lowercase, digits

from p2pkit.core import RemoteProtocolError

VARINT = 0
FIXED_64 = 1
BYTES = 2
FIXED_32 = 5
MAX_VARINT_BYTES = 10
BASE58 = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"


def varint(number: int) -> bytes:
    """Encode a number in 7-bit groups, lowest first; bit 8 means that more follow.

    >>> varint(1).hex(), varint(300).hex()
    ('01', 'ac02')
    """
    out = bytearray()
    while number > 0x7F:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    out.append(number)
    return bytes(out)


def read_varint(data: bytes | bytearray, offset: int = 0) -> tuple[int, int]:
    """Decode the varint at `offset`; return its value and end offset."""
    number = 0
    for count, byte in enumerate(data[offset : offset + MAX_VARINT_BYTES]):
        number |= (byte & 0x7F) << 7 * count
        if byte < 0x80:
            return number, offset + count + 1
    raise RemoteProtocolError("unterminated varint")


def prefix_length(data: bytes) -> bytes:
    """Return `data` prefixed with its length as a varint."""
    return varint(len(data)) + data


def take_prefixed(buffer: bytearray, max_bytes: int) -> Iterator[bytes]:
    """Remove and yield complete length-prefixed messages from `buffer`, lazily."""
    while len(buffer) >= MAX_VARINT_BYTES or any(byte < 0x80 for byte in buffer):
        length, start = read_varint(buffer)
        if length > max_bytes:
            raise RemoteProtocolError("message too long")
        if len(buffer) < start + length:
            return
        message = bytes(buffer[start : start + length])
        del buffer[: start + length]
        yield message


def protobuf(*fields: tuple[int, int | bytes | None]) -> bytes:
    """Encode (number, value) fields as a protobuf message, omitting None values."""
    parts: list[bytes] = []
    for number, value in fields:
        if isinstance(value, int):
            parts += varint(number << 3 | VARINT), varint(value)
        elif value is not None:
            parts += varint(number << 3 | BYTES), varint(len(value)), value
    return b"".join(parts)


class Fields:
    """A decoded protobuf message; absent fields read as 0 or empty.

    >>> fields = Fields(protobuf((1, 150), (2, b"a"), (2, b"b")))
    >>> fields.number(1), fields.blobs(2), fields.blob(3)
    (150, [b'a', b'b'], b'')
    """

    def __init__(self, data: bytes) -> None:
        self._numbers: dict[int, list[int]] = {}
        self._blobs: dict[int, list[bytes]] = {}
        offset = 0
        while offset < len(data):
            key, offset = read_varint(data, offset)
            field, kind = divmod(key, 8)
            if kind == VARINT:
                number, offset = read_varint(data, offset)
                self._numbers.setdefault(field, []).append(number)
            elif kind == BYTES:
                length, start = read_varint(data, offset)
                offset = start + length
                self._blobs.setdefault(field, []).append(data[start:offset])
            elif kind in (FIXED_32, FIXED_64):
                offset += 4 if kind == FIXED_32 else 8
            else:
                raise RemoteProtocolError("not protobuf")
        if offset > len(data):
            raise RemoteProtocolError("truncated protobuf")

    def number(self, field: int) -> int:
        return self._numbers.get(field, [0])[-1]

    def blob(self, field: int) -> bytes:
        return self._blobs.get(field, [b""])[-1]

    def blobs(self, field: int) -> list[bytes]:
        return self._blobs.get(field, [])

    def numbers(self, field: int) -> list[int]:
        """Return the values of a repeated varint field, packed or not."""
        numbers = list(self._numbers.get(field, ()))
        packed = b"".join(self.blobs(field))
        offset = 0
        while offset < len(packed):
            number, offset = read_varint(packed, offset)
            numbers.append(number)
        return numbers


def to_base58(data: bytes) -> str:
    number = int.from_bytes(data)
    text = ""
    while number:
        number, digit = divmod(number, 58)
        text = BASE58[digit] + text
    return "1" * (len(data) - len(data.lstrip(b"\0"))) + text


def from_digits(text: str, alphabet: str = BASE58) -> bytes:
    """Decode digits in `alphabet` to bytes; raise `ValueError` for an invalid one."""
    number = 0
    for digit in text:
        number = number * len(alphabet) + alphabet.index(digit)
    zeros = len(text) - len(text.lstrip(alphabet[0]))
    return bytes(zeros) + number.to_bytes((number.bit_length() + 7) // 8)


BASES: dict[str, Callable[[str], bytes]] = {
    "b": lambda text: b32decode(text + "=" * (-len(text) % 8), casefold=True),
    "f": bytes.fromhex,
    "k": lambda text: from_digits(text.lower(), digits + ascii_lowercase),
    "z": from_digits,
}
