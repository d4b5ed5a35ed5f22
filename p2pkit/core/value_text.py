"""Shows a count, or a value from a node's state, as short text.

The work is bounded however large the value is, and no `__repr__` of a user's class
runs, since it may raise, take long or change the node.
"""

import numbers
import re
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import Enum
from itertools import groupby, islice
from math import ceil
from typing import Any, TypeGuard

import msgspec

from p2pkit.core.addresses import Address, Contact, Id, format_address, short

NameOf = Callable[[Address | int], str | None]
"""Returns the name of the node with an address or an id, or None."""

MAX_ITEMS = 256
"""Maximum items of one collection that are read."""

MAX_DEPTH = 4

MAX_PLAIN_INT = 2**64
"""A larger number is shown as an id."""

COLLECTIONS = (list, tuple, set, frozenset, deque)

_NOT_TEXT = re.compile("[\0-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\ufffd]")


def value_text(
    value: Any,
    name_of: NameOf | None = None,
    max_chars: int = 60,
    id_bits: int = 160,
    *,
    decode: bool = False,
) -> str:
    """Return a value as one line of at most `max_chars` characters.

    A node's address, contact or id reads as its name. Other ids show their leading
    hexadecimal digits, zeros included, so that a shared prefix can be seen. With
    `decode`, bytes that are text in UTF-8 read as a string.

    Examples
    --------
    >>> names = {("127.0.0.1", 7000): "n03"}
    >>> value_text({Id(0x0AF4 << 144): [("127.0.0.1", 7000)] * 5}, names.get)
    '{0af40000…: [n03 (5 times)]}'
    >>> value_text(list(range(10**6)), max_chars=16)
    '[0, 1, 2, 3, 4,…'
    """
    kind = _DecodingWriter if decode else _Writer
    writer = kind(name_of or (lambda _: None), max_chars, id_bits)
    try:
        return writer.text(value, MAX_DEPTH)
    except Exception:  # noqa: BLE001  # a user's collection may raise anything
        return cut(f"<{type(value).__name__}>", max_chars)


def is_address(value: Any) -> TypeGuard[Address]:
    """Return whether a value has the form of an address: an IP address and a port."""
    if not isinstance(value, tuple) or len(value) != 2:
        return False
    host, port = value
    is_host = isinstance(host, str) and (host.count(".") == 3 or host.count(":") >= 2)
    return is_host and type(port) is int


def is_id(value: Any) -> TypeGuard[int]:
    """Return whether a value is an `Id`, or a number too large to be a count."""
    return isinstance(value, Id) or (type(value) is int and value >= MAX_PLAIN_INT)


class _Writer:
    def __init__(self, name_of: NameOf, max_chars: int, id_bits: int) -> None:
        self._name_of = name_of
        self._max_chars = max_chars
        self._id_bits = id_bits
        self._values_left = 8 * MAX_ITEMS

    def text(self, value: Any, depth: int) -> str:
        self._values_left -= 1
        simple = self._peer(value) or self._scalar(value)
        if not simple and (depth == 0 or self._values_left < 0):
            return "…"
        return cut(simple or self._compound(value, depth - 1), self._max_chars)

    def _peer(self, value: Any) -> str:
        if isinstance(value, Contact):
            return self._peer(value.address)
        if is_address(value):
            return self._name_of(value) or format_address(value)
        if not is_id(value):
            return ""
        if name := self._name_of(value):
            return name
        bits = self._id_bits
        if value.bit_length() > bits:  # a longer hash
            bits = 32 * ceil(value.bit_length() / 32)
        return short(value, bits) + "…" * (bits > 32)

    def _scalar(self, value: Any) -> str:
        match value:
            case Enum():
                return str(value.name)
            case None | bool():
                return repr(value)
            case int():
                return int.__repr__(value)
            case float():
                return f"{float(value):.6g}"
            case str():
                return repr(value[: self._max_chars])
            case bytes() | bytearray():
                return self._bytes(value)
        is_number = isinstance(value, numbers.Number)
        home = type(value).__module__
        is_known = home in ("builtins", "decimal", "fractions", "numpy")
        return str(value) if is_number and is_known else ""

    def _bytes(self, data: bytes | bytearray) -> str:
        head = bytes(data[: self._max_chars])
        if head.isascii() and head.decode().isprintable():
            return repr(head)
        return head[:4].hex() + "…" * (len(data) > 4)

    def _compound(self, value: Any, depth: int) -> str:
        name = type(value).__name__
        if isinstance(value, Mapping):
            pairs = (
                f"{self.text(key, depth)}: {self.text(element, depth)}"
                for key, element in value.items()
            )
            return f"{{{self._joined(pairs)}}}"
        if (fields := _fields(value)) is not None:
            parts = (f"{key}={self.text(field, depth)}" for key, field in fields)
            return f"{name}({self._joined(parts)})"
        if not isinstance(value, COLLECTIONS):
            return f"<{name}>"
        items: Iterable[str] = (
            self.text(element, depth) for element in islice(value, MAX_ITEMS)
        )
        if isinstance(value, (set, frozenset)):
            return f"{{{self._joined(sorted(items))}}}"
        more = ["…"] * (len(value) > MAX_ITEMS)
        listed = self._joined([*_runs(items, is_whole=not more), *more])
        return f"({listed})" if isinstance(value, tuple) else f"[{listed}]"

    def _joined(self, parts: Iterable[str]) -> str:
        text = ""
        for part in parts:
            text = f"{text}, {part}" if text else part
            if len(text) > self._max_chars:
                break
        return text


class _DecodingWriter(_Writer):
    def _bytes(self, data: bytes | bytearray) -> str:
        head = data[: 4 * self._max_chars + 4]  # a character has at most 4 bytes
        text = head.decode(errors="replace")[: self._max_chars]
        return super()._bytes(data) if _NOT_TEXT.search(text) else repr(text)


def _fields(value: Any) -> Iterable[tuple[str, Any]] | None:
    """Return the fields of a struct, a named tuple or a dataclass; else None."""
    kind: Any = type(value)
    if isinstance(value, msgspec.Struct):
        names = kind.__struct_fields__
    elif isinstance(value, tuple):
        names = getattr(kind, "_fields", None)
    else:
        names = getattr(kind, "__dataclass_fields__", None)
    return None if names is None else ((name, getattr(value, name)) for name in names)


def _runs(items: Iterable[str], is_whole: bool) -> Iterator[str]:
    """Yield the items, and a long run of equal ones as one, as in a finger table."""
    for text, run in groupby(items):
        count = sum(1 for _ in run)
        is_exact = is_whole and "…" not in text  # shortened items may differ
        if count > 3 and is_exact:
            yield f"{text} ({count} times)"
        else:
            yield from [text] * count


def cut(text: str, max_chars: int) -> str:
    """Return a text that ends with an ellipsis if it had to be shortened."""
    return text if len(text) <= max_chars else text[: max_chars - 1] + "…"


def counted(number: int, noun: str, plural: str = "") -> str:
    """Return a number with its noun; `plural` is for one that takes no plain s.

    Examples
    --------
    >>> counted(1, "lab"), counted(2, "lab"), counted(2, "copy", "copies")
    ('1 lab', '2 labs', '2 copies')
    """
    return f"{number:,} {noun if number == 1 else plural or f'{noun}s'}"
