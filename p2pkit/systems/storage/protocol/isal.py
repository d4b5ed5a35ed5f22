"""The fast path: the code of ``reed_solomon.py``, computed by Intel's ISA-L.

Both give identical fragments. ISA-L comes with pyeclib, in the extra ``fast``; if it is
missing or does not support the code's parameters, ``reed_solomon.py`` is used.
"""

import struct
from collections.abc import Mapping
from functools import lru_cache
from io import BytesIO
from typing import Any
from zlib import crc32

from p2pkit.systems.storage.protocol import reed_solomon

# pyeclib begins each fragment with liberasurecode's header, which we do not store:
# index, length, 0, size of the data; the backend; magic and version; checksum.
HEADER_BYTES = 80
CHECKED_BYTES = 59
CHECKSUM_AT = 67
SIZES = struct.Struct("=IIIQ")

MAX_FRAGMENTS = 32
"""Maximum fragments per code in liberasurecode."""

STRIPE_BYTES = 8192
"""Bytes of each fragment coded per call. pyeclib copies its input twice, and allocating
whole fragments would take longer than the arithmetic."""


@lru_cache(maxsize=16)
def driver(k: int, n: int) -> Any:
    """Return pyeclib's driver for a code; None if there is none."""
    if not 1 < k < n <= MAX_FRAGMENTS:
        return None
    try:
        from pyeclib.ec_iface import ECDriver, ECDriverError
    except ImportError:
        return None
    try:
        return ECDriver(k=k, m=n - k, ec_type="isa_l_rs_cauchy")
    except ECDriverError:  # built without ISA-L
        return None


def encode(data: bytes, k: int, n: int) -> list[bytes]:
    """Encode `data` into n fragments, each 1/k of its length."""
    if (fast := driver(k, n)) is None:
        return reed_solomon.encode(data, k, n)
    pieces = reed_solomon.split(data, k)
    parity = [BytesIO() for _ in range(k, n)]
    for offset in range(0, len(pieces[0]), STRIPE_BYTES):
        coded = fast.encode(
            b"".join([piece[offset : offset + STRIPE_BYTES] for piece in pieces])
        )
        for fragment, stripe in zip(parity, coded[k:], strict=True):
            fragment.write(memoryview(stripe)[HEADER_BYTES:])
    return pieces + [fragment.getvalue() for fragment in parity]


def decode(fragments: Mapping[int, bytes], k: int, size: int) -> bytes:
    """Return the `size` bytes of data from any k fragments, given by their indices."""
    indices = reed_solomon.choose_indices(fragments, k, size)
    if indices[-1] < k:
        return b"".join(fragments[index] for index in indices)[:size]
    if (fast := driver(k, indices[-1] + 1)) is None:
        return reed_solomon.decode(fragments, k, size)
    length = reed_solomon.fragment_bytes(size, k)
    data = BytesIO()
    for offset in range(0, length, STRIPE_BYTES):
        step = min(STRIPE_BYTES, length - offset)
        coded = [
            _header(fast, i, step) + fragments[i][offset : offset + step]
            for i in indices
        ]
        stripes = memoryview(fast.decode(coded))
        for piece in reversed(range(k)):  # last first, so `data` is allocated only once
            data.seek(piece * length + offset)
            data.write(stripes[piece * step : (piece + 1) * step])
    data.truncate(size)
    return data.getvalue()


@lru_cache(maxsize=1024)
def _header(fast: Any, index: int, length: int) -> bytes:
    header = bytearray(fast.encode(b"any")[0][:HEADER_BYTES])
    SIZES.pack_into(header, 0, index, length, 0, fast.k * length)
    struct.pack_into("=I", header, CHECKSUM_AT, crc32(header[:CHECKED_BYTES]))
    return bytes(header)
