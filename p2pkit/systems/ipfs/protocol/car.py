"""CAR files: the roots of a DAG, then its blocks, each prefixed with its CID.

What it shows: an archive that needs no checksum and no signature. Every block is
verified against its CID, and every link from the root down must lead to a block.
Source: the IPLD specifications of CARv1 and CARv2. We write the first and read both.
Read next: ``bitswap.py``.
"""

import struct
from collections.abc import Iterator
from io import BytesIO
from math import inf
from typing import IO, Any

from p2pkit.core import RemoteProtocolError
from p2pkit.systems.ipfs.protocol.chunkers import Source, as_file
from p2pkit.systems.ipfs.protocol.cid import (
    IDENTITY,
    MAX_BLOCK_BYTES,
    MAX_DIGEST_BYTES,
    Cid,
    ContentError,
)
from p2pkit.systems.ipfs.protocol.dag import Blocks, walk
from p2pkit.systems.ipfs.protocol.libp2p import encoding

# major types of CBOR
NUMBER = 0
BYTES = 2
TEXT = 3
ARRAY = 4
MAP = 5
TAG = 6
CID_TAG = 42
V2_HEADER = struct.Struct("<16xQQ8x")  # where the CARv1 inside starts, and its length
MAX_SECTION_BYTES = MAX_BLOCK_BYTES + 2 * MAX_DIGEST_BYTES
MAX_ROOTS = 256
NO_HEADER = f"it has no header with 1 to {MAX_ROOTS} roots"
NO_ROOT = Cid.parse("bafkqaaa")  # the customary placeholder root


def export_car(root: Cid, blocks: Blocks) -> bytes:
    """Return a DAG as a CAR, byte-identical to ``ipfs dag export``."""
    return header(root) + b"".join(section(c, blocks[c]) for c in walk(blocks, root))


def import_car(source: Source, blocks: Blocks) -> list[Cid]:
    """Store a CAR's blocks and return its roots; `ContentError` if incomplete."""
    car = CarReader(as_file(source))
    named = set[tuple[int, bytes]]()
    for cid, block in car:
        blocks.put(cid, block)
        named.add((cid.codec, cid.multihash))
    for root in dict.fromkeys(car.roots):
        for cid in walk(blocks, root):
            if cid.hash != IDENTITY and (cid.codec, cid.multihash) not in named:
                reason = f"the CAR is incomplete: block {cid} is missing; get it again"
                raise ContentError(reason)
    return car.roots


def header(root: Cid) -> bytes:
    """Return ``{"roots": [root], "version": 1}`` in DAG-CBOR, length-prefixed."""
    link = b"\0" + bytes(root)
    length = [0x40 + len(link)] if len(link) < 24 else [0x58, len(link)]
    roots = b"\x81\xd8\x2a" + bytes(length) + link
    return encoding.prefix_length(b"\xa2\x65roots" + roots + b"\x67version\x01")


def section(cid: Cid, block: bytes) -> bytes:
    return b"" if cid.hash == IDENTITY else encoding.prefix_length(bytes(cid) + block)


class CarReader:
    """An iterator over a CAR's verified blocks; `at` is the end of the valid data."""

    def __init__(self, file: IO[bytes], *, skip_damaged: bool = False) -> None:
        self.file = file
        self.skip_damaged = skip_damaged
        self.at = 0
        self._end = inf
        self.roots: list[Cid] = []  # known once reading has begun

    def __iter__(self) -> Iterator[tuple[Cid, bytes]]:
        try:
            self.roots = self._header()
            self.at = self.file.tell()
            while self.at < self._end and (data := self._section()) is not None:
                cid, start = Cid.read(data)
                if cid.names(block := data[start:]):
                    self.at = self.file.tell()
                    yield cid, block
                elif not self.skip_damaged:
                    reason = f"block {cid} does not match its hash"
                    raise ValueError(reason)
        except (RemoteProtocolError, ValueError, OverflowError) as error:
            reason = f"the CAR is damaged after byte {self.at:,}: {error}; get it again"
            raise ContentError(reason) from error

    def _header(self) -> list[Cid]:
        file = BytesIO(self._section() or b"")
        match _read_cbor(file), file.read():
            case {"version": 2}, b"" if self._end == inf:
                start, length = V2_HEADER.unpack(
                    _read_exactly(self.file, V2_HEADER.size)
                )
                self._end = self.file.seek(start) + length
                return self._header()
            case {"version": 1, "roots": [*roots]}, b"":
                if {type(root) for root in roots} == {Cid} and len(roots) <= MAX_ROOTS:
                    return list(roots)
        raise ValueError(NO_HEADER)

    def _section(self) -> bytes | None:
        if not (length := self.file.read(1)):
            return None
        while length[-1] & 0x80 and len(length) < encoding.MAX_VARINT_BYTES:
            length += _read_exactly(self.file, 1)
        return _read_exactly(self.file, encoding.read_varint(length)[0])


def _read_exactly(file: IO[bytes], size: int) -> bytes:
    if size > MAX_SECTION_BYTES:
        reason = f"it announces a block of {size:,} bytes"
        raise ValueError(reason)
    if len(data := file.read(size)) < size:
        raise ValueError("it is cut short")
    return data


def _read_cbor(file: IO[bytes], depth: int = 0) -> Any:
    """Read one CBOR value, of the types that a CAR header uses."""
    kind, number = divmod(_read_exactly(file, 1)[0], 32)
    if number >= 24:
        number = int.from_bytes(_read_exactly(file, 1 << number - 24))
    inside = (_read_cbor(file, depth + 1) for _ in range(number * (1 + (kind == MAP))))
    if kind == NUMBER:
        return number
    if kind in (BYTES, TEXT):
        data = _read_exactly(file, number)
        return data if kind == BYTES else data.decode("latin-1")
    if (kind, depth) == (MAP, 0):
        return {str(key): next(inside) for key in inside}
    if (kind, depth) == (ARRAY, 1):
        return list(inside)
    if (kind, number, depth) == (TAG, CID_TAG, 2):
        link = next(inside)
        if isinstance(link, bytes) and link.startswith(b"\0"):
            return Cid.decode(link[1:])
    raise ValueError(NO_HEADER)
