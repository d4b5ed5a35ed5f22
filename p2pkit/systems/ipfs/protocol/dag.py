"""A block store, and limits on untrusted DAGs.

What it shows: a hash proves that these are the bytes that were named, not that they are
harmless. Five blocks that each link a thousand times to the next are a valid file of a
petabyte. So a DAG is measured, each block once, before it is expanded.
Source: Merkle, "A Digital Signature Based on a Conventional Encryption Function", 1987.
Read next: ``car.py``.
"""

from collections.abc import Iterator
from typing import NamedTuple

from p2pkit.systems.ipfs.protocol.cid import (
    IDENTITY,
    MAX_BLOCK_BYTES,
    Cid,
    ContentError,
)
from p2pkit.systems.ipfs.protocol.unixfs import DagNode

MAX_DEPTH = 128  # nested folders plus the levels of a file
MAX_LINKS = 1_000_000  # 260 GB in chunks of the usual size
MEMORY_BYTES = 1 << 30


class NotFound(ContentError):
    """A block is unavailable, or a folder has no entry with that name."""


class StoreFull(ContentError):
    """A block does not fit in the store's memory or disk space."""


class Blocks:
    """An in-memory block store of up to `max_bytes`; callers verify blocks first."""

    def __init__(self, max_bytes: int = MEMORY_BYTES) -> None:
        self.max_bytes = max_bytes
        self.size_bytes = 0
        self._cids: dict[bytes, Cid] = {}  # by multihash, as is the data
        self._data: dict[bytes, bytes] = {}

    def __len__(self) -> int:
        return len(self._cids)

    def __iter__(self) -> Iterator[Cid]:
        return iter(self._cids.values())

    def __contains__(self, cid: Cid) -> bool:
        return cid.is_inline or cid.multihash in self._cids

    def __getitem__(self, cid: Cid) -> bytes:
        if cid not in self:
            reason = f"block {cid} is missing"
            raise NotFound(reason)
        if cid.is_inline:
            return cid.digest if cid.hash == IDENTITY else b""
        return self._read(cid)

    def node(self, cid: Cid) -> DagNode:
        return DagNode.decode(cid, self[cid])

    def put(self, cid: Cid, block: bytes) -> None:
        if cid in self:
            return
        if len(block) > MAX_BLOCK_BYTES:
            reason = f"block {cid} has over {MAX_BLOCK_BYTES:,} bytes: cut it smaller"
            raise ContentError(reason)
        if self.size_bytes + len(block) > self.max_bytes:
            reason = (
                f"the store is full at {self.max_bytes:,} bytes: raise "
                "max_bytes or, if it is on a disk, free some space"
            )
            raise StoreFull(reason)
        self._write(cid, block)
        self._count(cid, block)

    def _count(self, cid: Cid, block: bytes) -> None:
        self._cids[cid.multihash] = cid
        self.size_bytes += len(block)

    def _read(self, cid: Cid) -> bytes:
        return self._data[cid.multihash]

    def _write(self, cid: Cid, block: bytes) -> None:
        self._data[cid.multihash] = block


class DagSize(NamedTuple):
    """The expanded size of a DAG, counting a block once for each link to it."""

    size: int = 0
    links: int = 0
    depth: int = 0

    def require_bounded(self, root: Cid, max_bytes: int = 0) -> None:
        if self.size > max_bytes:
            why = f"it claims {self.size:,} bytes, and the limit is {max_bytes:,}"
        elif self.links > MAX_LINKS:
            why = f"it has more than {MAX_LINKS:,} links"
        elif self.depth > MAX_DEPTH:
            why = f"its links go more than {MAX_DEPTH} levels deep"
        else:
            return
        reason = f"{root} is refused: {why}"
        raise ContentError(reason)


def measure(blocks: Blocks, root: Cid) -> DagSize:
    """Return a DAG's expanded `DagSize`; raise `ContentError` if over a limit."""
    known: dict[Cid, DagSize] = {}

    def extent(cid: Cid, depth: int) -> DagSize:
        if cid not in known:
            block = blocks[cid]
            node = DagNode.decode(cid, block)
            DagSize(node.size, 0, depth).require_bounded(root, blocks.max_bytes)
            below = [extent(link.cid, depth + 1) for link in node.links]
            known[cid] = DagSize(
                len(block) + sum(child.size for child in below),
                sum(1 + child.links for child in below),
                max((1 + child.depth for child in below), default=0),
            )
            known[cid].require_bounded(root, blocks.max_bytes)
        return known[cid]

    return extent(root, 0)


def walk(blocks: Blocks, root: Cid, *, repeat: bool = False) -> Iterator[Cid]:
    """Yield the CIDs of a DAG, depth first; with `repeat`, once for each link.

    Each is yielded before its block is read, so the caller may fetch it then.
    """
    todo = [(root, 0)]
    seen = set[Cid]()
    count = 0
    while todo:
        cid, depth = todo.pop()
        if repeat or cid not in seen:
            seen.add(cid)
            yield cid
            links = blocks.node(cid).links
            count += len(links)
            DagSize(0, count, depth).require_bounded(root)
            todo += [(link.cid, depth + 1) for link in reversed(links)]
