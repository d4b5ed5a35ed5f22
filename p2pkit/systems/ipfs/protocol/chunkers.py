"""Chunkers: split a file at fixed offsets, or at content-defined boundaries.

What it shows: with fixed-size chunks, one inserted byte shifts all later data, so every
later chunk gets a new CID. Content-defined boundaries shift too, so one chunk changes.

Source: Muthitacharoen et al., "A Low-bandwidth Network File System", SOSP 2001; the
gear hash as in Xia et al., "FastCDC", USENIX ATC 2016. If no hash is low enough they
cut at the maximum length; we cut at the lowest hash, which is also content-defined.
Read next: ``unixfs.py``.
"""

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
SIZE_RATIO = 4  # maximum factor between a content-defined chunk's size and the mean
GEAR = struct.unpack("<256I", shake_128(b"gear").digest(4 * 256))
"""The gear table: an arbitrary number per byte value; changing it changes CIDs."""


def as_file(source: Source) -> IO[bytes]:
    return BytesIO(source) if isinstance(source, bytes | bytearray) else source


def by_size(source: Source, size: int = CHUNK_BYTES) -> Iterator[bytes]:
    """Yield chunks of `size` bytes, and the rest.

    >>> list(by_size(b"abcdefg", 3))
    [b'abc', b'def', b'g']
    """
    _require_size(size, 1)
    file = as_file(source)
    while chunk := file.read(size):
        yield chunk


def by_content(source: Source, size: int = CHUNK_BYTES) -> Iterator[bytes]:
    """Yield chunks of `size` bytes on average, each ending where the hash is low."""
    _require_size(size, SIZE_RATIO * WINDOW_BYTES)
    file = as_file(source)
    ahead = b""
    while ahead := ahead + file.read(SIZE_RATIO * size - len(ahead)):
        end = first_cut(ahead, size)
        yield ahead[:end]
        ahead = ahead[end:]


def first_cut(data: bytes, size: int) -> int:
    """Return the length of the first chunk of `data`."""
    least = size // SIZE_RATIO
    low = 2**32 // (size - least)  # one hash in ``size - least`` is below it
    lowest: list[tuple[int, int]] = []
    for start in range(least, len(data), least):  # in steps, to avoid wasted hashing
        hashes = gear_hashes(data[start - WINDOW_BYTES : start + least])
        if hashes.min() < low:
            return start + int((hashes < low).argmax())
        lowest.append((int(hashes.min()), start + int(hashes.argmin())))
    is_last = len(data) < SIZE_RATIO * size
    return len(data) if is_last else min(lowest)[1]


def gear_hashes(data: bytes) -> NDArray[np.uint32]:
    """Return the gear hash of every 32-byte window.

    Sequentially it is ``h = (h << 1) + GEAR[byte]`` in 32 bits, so a byte drops out
    after 32 steps. This vectorized form doubles the window width five times.
    """
    import numpy as np  # lazy: it is slow to load, and starts threads

    hashes = np.array(GEAR, np.uint32).take(np.frombuffer(data, np.uint8))
    for width in (1, 2, 4, 8, 16):
        hashes = (hashes[:-width] << np.uint32(width)) + hashes[width:]
    return hashes


def _require_size(size: int, least: int) -> None:
    if size < least:
        reason = f"chunks of {size} bytes are too small: ask for {least} or more"
        raise LocalProtocolError(reason)
