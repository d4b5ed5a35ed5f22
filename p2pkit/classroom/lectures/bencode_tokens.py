"""A bencode tokenizer: where each string, number, list and dictionary starts and ends.

What it shows: the format can be read by hand. A string is its length, a colon and that
many bytes; a number is enclosed by ``i`` and ``e``; ``l`` begins a list and ``d`` a
dictionary, and ``e`` ends either.

Source: BEP 3, "bencoding". p2pkit itself parses with `core.bencode`, which is strict;
this tokenizer is lenient, and rejects only what it cannot read at all.
"""

from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from p2pkit.core import LabError

COLUMN_WIDTH = 16
"""Width in characters of the column that shows a token."""


class Token(NamedTuple):
    """The smallest meaningful unit of a bencoded value."""

    at: int  # byte offset
    raw: bytes
    depth: int  # number of enclosing lists and dictionaries
    means: str  # a short description


def bencode_tokens(data: bytes) -> Iterator[Token]:
    """Yield the tokens of bencoded data in order; together they cover every byte.

    Raises
    ------
    LabError
        If the data is not valid bencoding; the message gives the byte offset.

    Examples
    --------
    >>> for token in bencode_tokens(b"d1:y1:qe"):
    ...     print(token.at, token.raw, token.means)
    0 b'd' dictionary begins
    1 b'1:y' key y
    4 b'1:q' 'q'
    7 b'e' dictionary ends
    """
    offset = 0
    is_key = False
    open_ones: list[str] = []
    while offset < len(data):
        first = data[offset : offset + 1]
        if first == b"e" and open_ones:
            kind = open_ones.pop()
            yield Token(offset, first, len(open_ones), f"{kind} ends")
            offset += 1
            is_key = True  # the container that just ended was a value
        elif first in (b"d", b"l"):
            kind = "dictionary" if first == b"d" else "list"
            yield Token(offset, first, len(open_ones), f"{kind} begins")
            open_ones.append(kind)
            offset += 1
            is_key = kind == "dictionary"
        else:
            raw, means = _scalar(data, offset)
            names = is_key and open_ones[-1] == "dictionary"
            shown = f"key {means.strip(chr(39))}" if names else means
            yield Token(offset, raw, len(open_ones), shown)
            offset += len(raw)
            is_key = not names


def bencode_outline(data: bytes) -> str:
    """Format one line per token: its offset, its readable text, and its meaning.

    Examples
    --------
    >>> print(bencode_outline(b"d1:t2:aae"))
      0 d               dictionary begins
      1 1:t                 key t
      4 2:aa                'aa'
      8 e               dictionary ends
    """
    return "\n".join(
        f"{token.at:3} {_printable_text(token.raw):16}"
        f"{'    ' * token.depth}{token.means}"
        for token in bencode_tokens(data)
    )


def _printable_text(raw: bytes) -> str:
    text = raw.decode("latin-1")
    is_text = raw.isascii() and text.isprintable() and len(text) < COLUMN_WIDTH
    return text if is_text else text.partition(":")[0] + ":..."


def _scalar(data: bytes, offset: int) -> tuple[bytes, str]:
    """Return the raw string or number at `offset`, and its description."""
    with suppress(ValueError):  # reported below
        if data[offset : offset + 1] == b"i":
            end = data.index(b"e", offset)
            return data[offset : end + 1], f"number {int(data[offset + 1 : end])}"
        colon = data.index(b":", offset)
        start = colon + 1
        length = int(data[offset:colon])
        text = data[start : start + length]
        if 0 <= length == len(text):
            raw = data[offset : start + length]
            if text and text.isascii() and text.decode().isprintable():
                return raw, repr(text.decode())
            return raw, f"{length} bytes {text.hex()[:8]}"
    reason = (
        f"byte {offset} begins no bencoded value: expected a length, i, l, d or e, and "
        f"there is {data[offset : offset + 1]!r}"
    )
    raise LabError(reason)
