"""Pieces: the unit of hashing and of availability, transferred in blocks.

What it shows: a set of pieces fits in one integer. Bit i stands for piece i, so
``theirs & ~ours`` is what a peer has and we lack, and is 0 if there is nothing.

Source: BEP 3. Read next: ``picking.py``.
"""

from collections.abc import Sequence
from hashlib import sha1
from typing import Protocol

from msgspec.structs import replace

from p2pkit.core import RemoteProtocolError
from p2pkit.systems.bittorrent.protocol.hash_trees import Read, build_tree
from p2pkit.systems.bittorrent.protocol.messages import HashRequest, Request, Version
from p2pkit.systems.bittorrent.protocol.metainfo import (
    File,
    Metainfo,
    default_piece_length,
    describe,
)

BLOCK_BYTES = 1 << 14
"""The size of one request; clients disconnect peers that ask for more."""

HASH_CHUNK_BYTES = 1 << 20
"""Bytes read into memory at a time while hashing a piece."""


def piece_indices(pieces: int) -> list[int]:
    """Return the indices of the pieces in a bitmask, in ascending order.

    Examples
    --------
    >>> piece_indices(0b1101)
    [0, 2, 3]
    """
    bits = f"{pieces:b}"[::-1]
    indices = list[int]()
    index = -1
    while (index := bits.find("1", index + 1)) >= 0:
        indices.append(index)
    return indices


def to_bits(pieces: int, count: int) -> bytes:
    """Return a bitfield for the wire: its highest bit is the first piece.

    Examples
    --------
    >>> to_bits(0b1101, count=10).hex()
    'b000'
    """
    size = -(-count // 8)
    return int(f"{pieces:0{8 * size}b}"[::-1], 2).to_bytes(size, "big")


def from_bits(bits: bytes, count: int) -> int:
    """Decode a bitfield; raise `RemoteProtocolError` if its size is wrong.

    Examples
    --------
    >>> bin(from_bits(bytes.fromhex("b000"), count=10))
    '0b1101'
    """
    size = -(-count // 8)
    pieces = int(f"{int.from_bytes(bits, 'big'):0{8 * size}b}"[::-1], 2)
    if len(bits) != size or pieces >> count:
        raise RemoteProtocolError("bitfield of the wrong size")
    return pieces


def blocks(metainfo: Metainfo, index: int) -> list[Request]:
    """Return the requests that make up a piece."""
    size = metainfo.piece_size(index)
    return [
        Request(index, begin, min(BLOCK_BYTES, size - begin))
        for begin in range(0, size, BLOCK_BYTES)
    ]


class Store(Protocol):
    """Storage for the content, addressed as the concatenation of all files."""

    def read(self, at: int, size: int) -> bytes:
        """Return the bytes at an offset; short or zero where nothing was written."""
        ...

    def write(self, at: int, data: bytes) -> None:
        """Write bytes at an offset."""
        ...


class MemoryStore:
    """An in-memory `Store`, for simulations and small files."""

    def __init__(self, content: bytes | int) -> None:
        self.content = bytearray(content)

    def read(self, at: int, size: int) -> bytes:
        """Return the bytes at an offset."""
        return bytes(self.content[at : at + size])

    def write(self, at: int, data: bytes) -> None:
        """Write bytes at an offset."""
        self.content[at : at + len(data)] = data


def piece_hash(read: Read, offset: int, size: int) -> bytes:
    """Return the SHA-1 of a byte range of the content."""
    hashed = sha1()
    for begin in range(offset, offset + size, HASH_CHUNK_BYTES):
        hashed.update(read(begin, min(HASH_CHUNK_BYTES, offset + size - begin)))
    return hashed.digest()


def is_valid_piece(metainfo: Metainfo, store: Store, index: int) -> bool:
    """Return whether a stored piece matches its hash.

    In a hybrid torrent, the hashes of both versions must match.
    """
    if metainfo.trees and not metainfo.tree(index).verify_piece(store.read, index):
        return False
    offset = index * metainfo.piece_length
    size = metainfo.piece_size(index)
    is_v2 = not metainfo.hashes
    return is_v2 or piece_hash(store.read, offset, size) == metainfo.piece_hash(index)


class Content:
    """One peer's local copy of a torrent's content.

    `metainfo` describes it, `store` holds the data, and `pieces` is the bitmask of the
    verified pieces.
    """

    def __init__(self, metainfo: Metainfo, store: Store, pieces: int) -> None:
        self.metainfo = metainfo
        self.store = store
        self.pieces = pieces
        self.all = (1 << metainfo.count) - 1
        self.trees = {tree.root: tree for tree in metainfo.trees}

    @property
    def missing(self) -> int:
        """The bitmask of the missing pieces; 0 for a seeder."""
        return self.all & ~self.pieces

    def check_index(self, index: int) -> int:
        """Return `index`; raise `RemoteProtocolError` if there is no such piece."""
        if index >= self.metainfo.count:
            raise RemoteProtocolError("no such piece")
        return index

    @property
    def missing_bytes(self) -> int:
        """The bytes of files in the missing pieces; padding does not count."""
        missing = set(piece_indices(self.missing))
        size = self.metainfo.piece_length
        total = start = 0
        for file in self.metainfo.files:
            end = start + file.length
            if not file.is_padding:
                for index in range(start // size, -(-end // size)):
                    if index in missing:
                        total += min(end, (index + 1) * size) - max(start, index * size)
            start = end
        return total

    def read(self, request: Request) -> bytes:
        """Return a block; nothing if we lack it, or if the file was truncated."""
        metainfo = self.metainfo
        end = request.begin + request.length
        size = metainfo.piece_size(request.index)
        # In version 2 a file's last piece is short, but libtorrent 2.0 asks for whole
        # blocks there and expects zeros after the file's end.
        allowed = size if metainfo.hashes else metainfo.piece_length
        if not (self.pieces >> request.index & 1) or end > allowed:
            return b""
        length = max(0, min(end, size) - request.begin)
        block = self.store.read(self._offset(request), length)
        return block.ljust(request.length, b"\0") if len(block) == length else b""

    def hashes(self, asked: HashRequest, *, with_blocks: bool) -> bytes:
        """Return the requested version 2 hashes; empty if we lack them."""
        tree = self.trees.get(asked.root)
        pieces = self.pieces if with_blocks else 0
        return tree.hashes_for(asked, self.store.read, pieces) if tree else b""

    def write(self, request: Request, block: bytes) -> None:
        """Store a received block."""
        self.store.write(self._offset(request), block)

    def digest(self, request: Request) -> bytes:
        """Return the hash of a block as it is stored, verified or not."""
        return piece_hash(self.store.read, self._offset(request), request.length)

    def verify(self, index: int) -> bool:
        """Check a piece's hash, mark it present if valid, and return the result."""
        is_good = is_valid_piece(self.metainfo, self.store, index)
        self.pieces |= is_good << index
        return is_good

    def _offset(self, request: Request) -> int:
        return request.index * self.metainfo.piece_length + request.begin


def describe_bytes(
    name: str, data: bytes, piece_length: int = 0, version: Version = "v1"
) -> Metainfo:
    """Return the metainfo of an in-memory file; piece length 0 picks the default."""
    size = piece_length or default_piece_length(len(data))
    file = File((), len(data))
    return metainfo_of_store(name, size, [file], MemoryStore(data).read, version)


def metainfo_of_store(
    name: str, piece_length: int, files: Sequence[File], read: Read, version: Version
) -> Metainfo:
    """Return the metainfo of files whose content is available through `read`.

    For version 2 and hybrid torrents, the files must be aligned by `pad_to_pieces`.
    """
    length = sum(file.length for file in files)
    hashes = list[bytes]()
    if version != "v2":
        places = range(0, length, piece_length)
        hashes = [
            piece_hash(read, start, min(piece_length, length - start))
            for start in places
        ]
    if version == "v1":
        return describe(name, piece_length, hashes, files)
    rooted = list(files)
    layers = dict[bytes, bytes]()
    offset = 0
    for index, file in enumerate(files):
        if file.length and not file.is_padding:
            tree = build_tree(read, offset, file.length, piece_length)
            layers[tree.root] = tree.layer
            rooted[index] = replace(file, root=tree.root)
        offset += file.length
    return describe(name, piece_length, hashes, rooted, layers)
