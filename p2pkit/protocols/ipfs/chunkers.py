"""Chunkers: cut a file every so many bytes, or where its content says so.

What it shows: one inserted byte moves all that follows past the cuts by size, and every
later chunk gets a new name. Cuts by content move along, so one chunk changes.
Source: Muthitacharoen et al., "A Low-bandwidth Network File System", SOSP 2001; the
gear hash as in Xia et al., "FastCDC", USENIX ATC 2016. Where they cut at the greatest
length for want of a low hash, we cut at the lowest hash: that, too, moves along.
Read next: ``unixfs.py``.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from hashlib import shake_128
from io import BytesIO
from typing import IO, TYPE_CHECKING

from p2pkit.core import LocalProtocolError

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

Source = bytes | IO[bytes]

CHUNK_BYTES = 256 << 10  # kubo's default
WINDOW_BYTES = 32
SPREAD = 4  # chunks by content are at most this factor from their mean size
GEAR = struct.unpack("<256I", shake_128(b"gear").digest(4 * 256))
"""An arbitrary number for each value of a byte; other numbers give other CIDs."""


def opened(source: Source) -> IO[bytes]:
    return BytesIO(source) if isinstance(source, bytes | bytearray) else source


def by_size(source: Source, size: int = CHUNK_BYTES) -> Iterator[bytes]:
    """Yield chunks of `size` bytes, and the rest.

    >>> list(by_size(b"abcdefg", 3))
    [b'abc', b'def', b'g']
    """
    _require_size(size, 1)
    file = opened(source)
    while chunk := file.read(size):
        yield chunk


def by_content(source: Source, size: int = CHUNK_BYTES) -> Iterator[bytes]:
    """Yield chunks of `size` bytes on average, each ending where the hash is low."""
    _require_size(size, SPREAD * WINDOW_BYTES)
    file, ahead = opened(source), b""
    while ahead := ahead + file.read(SPREAD * size - len(ahead)):
        end = first_cut(ahead, size)
        yield ahead[:end]
        ahead = ahead[end:]


def first_cut(data: bytes, size: int) -> int:
    """Return the length of the first chunk of `data`."""
    least = size // SPREAD
    low = 2**32 // (size - least)  # one hash in ``size - least`` is below it
    lowest: list[tuple[int, int]] = []
    for start in range(least, len(data), least):  # in steps, to avoid wasted hashing
        hashes = gear_hashes(data[start - WINDOW_BYTES : start + least])
        if hashes.min() < low:
            return start + int((hashes < low).argmax())
        lowest.append((int(hashes.min()), start + int(hashes.argmin())))
    is_last = len(data) < SPREAD * size
    return len(data) if is_last else min(lowest)[1]


def gear_hashes(data: bytes) -> NDArray[np.uint32]:
    """Return a hash of every window of 32 bytes.

    Byte by byte it is ``h = (h << 1) + GEAR[byte]`` in 32 bits, where a byte has been
    shifted out after 32 steps. Here all windows are doubled at once, five times.
    """
    import numpy as np  # late: it is slow to load, and starts threads

    hashes = np.array(GEAR, np.uint32).take(np.frombuffer(data, np.uint8))
    for width in (1, 2, 4, 8, 16):
        hashes = (hashes[:-width] << np.uint32(width)) + hashes[width:]
    return hashes


def _require_size(size: int, least: int) -> None:
    if size < least:
        reason = f"chunks of {size} bytes are too small: ask for {least} or more"
        raise LocalProtocolError(reason)
