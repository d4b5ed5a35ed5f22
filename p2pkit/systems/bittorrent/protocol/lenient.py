"""A lenient bencode decoder, which accepts what clients write despite BEP 3.

Real torrents and tracker replies have unsorted or repeated keys, leading zeros and
trailing bytes. Such a value cannot be encoded again to the same bytes, so whatever is
hashed must be sliced from the original bytes, as `spans` does.
"""

import re
from typing import Any

from p2pkit.core import RemoteProtocolError
from p2pkit.core.libraries import bdecode

MAX_DEPTH = 200
INTEGER = re.compile(rb"i(-?\d{1,20})e")
LENGTH = re.compile(rb"(\d{1,10}):")


def decode(data: bytes) -> Any:
    """Return the first value in `data`; of repeated keys the first counts.

    Examples
    --------
    >>> decode(b"d1:bi07e1:a0:e and a newline")
    {b'b': 7, b'a': b''}
    """
    try:
        return bdecode(data)  # the usual case, and a hundred times as fast
    except RemoteProtocolError:
        return value_at(data, len(data) - len(data.lstrip()))[0]


def spans(data: bytes) -> dict[bytes, bytes]:
    """Return the original bytes of each value in a dictionary."""
    raw_values: dict[bytes, bytes] = {}
    offset = data.index(b"d") + 1
    while data[offset : offset + 1] != b"e":
        key, start = value_at(data, offset)
        _, offset = value_at(data, start)
        raw_values.setdefault(key, data[start:offset])
    return raw_values


def value_at(data: bytes, offset: int, depth: int = 0) -> tuple[Any, int]:
    """Return the value that begins at an offset, and the offset after it."""
    kind = data[offset : offset + 1]
    if kind in (b"l", b"d") and depth < MAX_DEPTH:
        items = []
        offset = offset + 1
        while data[offset : offset + 1] != b"e":
            item, offset = value_at(data, offset, depth + 1)
            items.append(item)
        if kind == b"l":
            return items, offset + 1
        if len(items) % 2 == 0 and all(type(key) is bytes for key in items[::2]):
            dictionary: dict[bytes, Any] = {}
            for key, value in zip(items[::2], items[1::2], strict=True):
                dictionary.setdefault(key, value)
            return dictionary, offset + 1
    elif number := INTEGER.match(data, offset):
        return int(number[1]), number.end()
    elif (length := LENGTH.match(data, offset)) and (
        end := length.end() + int(length[1])
    ) <= len(data):
        return data[length.end() : end], end
    raise RemoteProtocolError("not bencoded")
