"""A private copy of a capture file's bytes, decompressed if necessary.

A mapping of the file itself would change when the file is rewritten, and would end the
process with SIGBUS when it is truncated. Read next: ``files.py``.
"""

import gzip
import mmap
import os
import shutil
import struct
import sys
import tempfile
import zlib
from io import BufferedReader
from pathlib import Path
from typing import IO

import numpy as np
from numpy.typing import NDArray

from p2pkit.core import CaptureError
from p2pkit.core.errors import os_errors_as
from p2pkit.observe.capture.pcapng import INTERFACE, NAMES, RING_BLOCK, SECTION

Bytes = NDArray[np.uint8]

MAX_MEMORY_BYTES = 1 << 29
"""Largest file that is copied to memory; a larger one goes to a temporary file."""

GZIP = bytes.fromhex("1f8b")

# Maximum decompression ratio, though 64 MiB is always allowed. Packets compress about
# 5:1; more than 100:1 indicates a decompression bomb.
MAX_GZIP_RATIO = 100
MIN_GZIP_LIMIT = 1 << 26

UNPACK_BYTES = 1 << 20
"""Bytes decompressed at a time."""

_BLOCK_HEAD = struct.Struct("<II")


def read_contents(path: Path, max_rings: int = 0) -> tuple[Bytes, str]:
    """Return a file's bytes, and an error message if only a part could be unpacked.

    `max_rings`: for a capture in progress, how many of its last ring blocks to copy; 0
    means all. Raises `CaptureError` if the file is empty, cannot be read, or is
    rewritten meanwhile.
    """
    if path.exists() and not path.is_file():  # a pipe could block forever
        reason = f"{path} cannot be read: it is not a regular file"
        raise CaptureError(reason)
    with os_errors_as(CaptureError, f"{path} cannot be read"), path.open("rb") as file:
        if max_rings and (latest := _latest_rings(file, max_rings)):
            return np.frombuffer(latest, np.uint8), ""
        before = os.fstat(file.fileno())
        if not before.st_size:
            reason = f"{path.name} is empty: nothing was captured, or not written"
            raise CaptureError(reason)
        file.seek(0)
        is_packed = file.read(len(GZIP)) == GZIP
        file.seek(0)
        if is_packed:
            contents = _decompress(file, path.name, before.st_size)
        else:
            contents = _copy(file, before.st_size), ""
        after = os.fstat(file.fileno())
    has_grown = after.st_size > before.st_size  # as a running capture does
    is_same = (after.st_size, after.st_mtime_ns) == (before.st_size, before.st_mtime_ns)
    if not (is_same or has_grown):
        reason = f"{path.name} was rewritten while it was being read: open it again"
        raise CaptureError(reason)
    return contents


def _copy(file: BufferedReader, size: int) -> Bytes:
    if size <= MAX_MEMORY_BYTES:
        memory = _allocate(size)
        return memory[: file.readinto(memory.data)]
    failure = f"{size:,} bytes cannot be copied to {tempfile.gettempdir()} (TMPDIR)"
    with os_errors_as(CaptureError, failure), tempfile.TemporaryFile() as copy:
        shutil.copyfileobj(file, copy)
        return _mapped(copy)


def _allocate(size: int) -> Bytes:
    """Return a buffer; Linux provides all pages at once faster than one at a time."""
    if sys.platform != "linux":
        return np.empty(size, np.uint8)
    flags = mmap.MAP_PRIVATE | mmap.MAP_POPULATE
    return np.frombuffer(mmap.mmap(-1, size, flags=flags), np.uint8)


def _mapped(copy: IO[bytes]) -> Bytes:
    """Map a temporary file, which has no name by which others could change it."""
    if not copy.tell():
        return np.empty(0, np.uint8)
    copy.flush()
    return np.frombuffer(mmap.mmap(copy.fileno(), 0, access=mmap.ACCESS_READ), np.uint8)


def _latest_rings(file: IO[bytes], max_rings: int) -> bytes:
    """Return the headers and last ring blocks of a running capture; else nothing."""
    headers: list[tuple[int, int]] = []
    rings: list[tuple[int, int]] = []
    offset = 0
    while len(head := _read_at(file, offset, _BLOCK_HEAD.size)) == _BLOCK_HEAD.size:
        kind, length = _BLOCK_HEAD.unpack(head)
        if kind not in (SECTION, INTERFACE, NAMES, RING_BLOCK) or length < len(head):
            return b""
        (rings if kind == RING_BLOCK else headers).append((offset, length))
        offset += length
    return b"".join(_read_at(file, *block) for block in headers + rings[-max_rings:])


def _read_at(file: IO[bytes], offset: int, length: int) -> bytes:
    file.seek(offset)
    return file.read(length)


def _decompress(file: IO[bytes], name: str, packed_bytes: int) -> tuple[Bytes, str]:
    """Decompress a gzip file; return its content, and an error message if partial."""
    max_bytes = max(MIN_GZIP_LIMIT, MAX_GZIP_RATIO * packed_bytes)
    failure = f"{name} cannot be unpacked"
    with os_errors_as(CaptureError, failure), tempfile.TemporaryFile() as whole:
        why = _decompress_into(file, whole, max_bytes)
        data = _mapped(whole)
    if not len(data):
        reason = f"{name} is packed, and nothing is in it"
        raise CaptureError(reason)
    return data, why and (
        f"{name} is packed, and only its first {len(data):,} bytes could be read: {why}"
    )


def _decompress_into(file: IO[bytes], whole: IO[bytes], max_bytes: int) -> str:
    """Decompress a file into `whole`; return the reason if it stops early."""
    with gzip.open(file) as packed:
        while whole.tell() <= max_bytes:
            try:
                data = packed.read1(UNPACK_BYTES)
            except (EOFError, gzip.BadGzipFile, zlib.error) as error:
                return str(error).rstrip(".")
            if not data:
                return ""
            whole.write(data)
    return "it comes to a hundred times its size; unpack it yourself"
