"""Merkle trees of version 2 torrents: one root hash per file covers every block.

What it shows: the root is enough to verify any part that an untrusted peer sends. So a
magnet link is enough to start, and identical files have identical hashes.
Source: BEP 52. Blocks of 16 KiB are the leaves, and each piece is a subtree; where a
file ends, zeros fill the tree up. Hashes that a link does not bring are asked of one
neighbor at a time, so that a liar is known by its lie.
Read first: ``metainfo.py``, ``extensions.py``.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import lru_cache
from hashlib import sha256
from typing import Any

from msgspec import Struct

from p2pkit.core import Address, Context
from p2pkit.protocols.bittorrent.messages import Hashes, HashReject, HashRequest
from p2pkit.protocols.bittorrent.neighbor import Neighbor

LEAF_BYTES, HASH_BYTES = 1 << 14, 32

MOST_HASHES = 512
"""Hashes of one level in a message (BEP 52)."""

Read = Callable[[int, int], bytes]
"""Returns bytes of content: from a place, so many."""


def levels(hashes: Sequence[bytes], height: int, below: int = 0) -> list[list[bytes]]:
    """Return the levels of a tree that is `height` high, its top last.

    `hashes`: the lowest level; what it lacks is filled up. `below`: how high the
    subtrees are that these are the tops of; where a file has ended all are zeros.

    Examples
    --------
    >>> [len(one) for one in levels([b"a" * 32] * 5, height=3)]
    [8, 4, 2, 1]
    """
    blank = bytes(HASH_BYTES)
    for _ in range(below):
        blank = sha256(blank + blank).digest()
    row = [*hashes, *[blank] * ((1 << height) - len(hashes))]
    found = [row]
    while len(row) > 1:
        pairs = zip(row[::2], row[1::2], strict=True)
        row = [sha256(left + right).digest() for left, right in pairs]
        found.append(row)
    return found


def height_over(count: int) -> int:
    """Return how high a tree over so many hashes is."""
    return max(0, count - 1).bit_length()


def split(hashes: bytes) -> list[bytes]:
    """Return hashes that were one after the other."""
    return [hashes[at : at + HASH_BYTES] for at in range(0, len(hashes), HASH_BYTES)]


def leaves(read: Read, at: int, size: int) -> list[bytes]:
    """Return the hash of each block in a stretch of content."""
    return [
        sha256(read(begin, min(LEAF_BYTES, at + size - begin))).digest()
        for begin in range(at, at + size, LEAF_BYTES)
    ]


@lru_cache(maxsize=16)
def levels_above_pieces(layer: bytes, below: int) -> list[list[bytes]]:
    """Return the upper levels of a file's tree, for which many ask in turn."""
    hashes = split(layer)
    return levels(hashes, height_over(len(hashes)), below)


class Tree(Struct, frozen=True):
    """The hashes of one file, down to its pieces.

    `root`: the top. `length`: bytes of the file. `first`: its first piece in the
    torrent. `piece_length`: bytes of a piece. `layer`: the hash of each piece, one
    after the other; empty if they are not known.
    """

    root: bytes
    length: int
    first: int
    piece_length: int
    layer: bytes = b""

    @property
    def count(self) -> int:
        """How many pieces the file has."""
        return -(-self.length // self.piece_length)

    @property
    def height(self) -> int:
        """How high the subtree of a piece is."""
        return height_over(-(-min(self.length, self.piece_length) // LEAF_BYTES))

    def with_layer(self, layer: bytes) -> Tree | None:
        """Return the tree with the hashes of its pieces, if these are the true ones."""
        if self.count == 1:
            layer = self.root
        is_whole = len(layer) == HASH_BYTES * self.count
        if not is_whole or levels_above_pieces(layer, self.height)[-1] != [self.root]:
            return None
        return Tree(self.root, self.length, self.first, self.piece_length, layer)

    def piece_size(self, index: int) -> int:
        """Return how many bytes of the file are in a piece of the torrent."""
        at = (index - self.first) * self.piece_length
        return min(self.piece_length, self.length - at)

    def is_whole(self, read: Read, index: int) -> bool:
        """Tell whether content has the right bytes in a piece of the torrent."""
        at, size = index * self.piece_length, self.piece_size(index)
        top = levels(leaves(read, at, size), self.height)[-1][0]
        return self.layer.startswith(top, (index - self.first) * HASH_BYTES)

    def answer(self, asked: HashRequest, read: Read, pieces: int) -> bytes:
        """Return hashes that were asked for, and then one a level that lead to the top.

        Empty if the tree has no such hashes, or they are of blocks in several pieces,
        or in one that is not there: we have those that `pieces` tells of.
        """
        if not self.layer:
            return b""
        rows = [(0, row) for row in levels_above_pieces(self.layer, self.height)]
        if asked.base == 0 < self.height:
            piece = asked.index >> self.height
            index = self.first + piece
            if piece >= self.count or not pieces >> index & 1:
                return b""
            here = leaves(read, index * self.piece_length, self.piece_size(index))
            within = levels(here, self.height)[:-1]
            start = piece << self.height
            rows = [(start >> i, row) for i, row in enumerate(within)] + rows
        elif asked.base != self.height:
            return b""
        start, row = rows[0]
        begin, end = asked.index - start, asked.index - start + asked.length
        if not 0 <= begin < end <= len(row) or asked.length > MOST_HASHES:
            return b""
        found = row[begin:end]
        # What was asked for makes up the lowest of the levels above it by itself.
        lowest, above = height_over(asked.length), min(asked.proofs + 1, len(rows) - 1)
        for level in range(lowest, above):
            start, row = rows[level]
            found.append(row[(asked.index >> level ^ 1) - start])
        return b"".join(found)


def grown(read: Read, at: int, length: int, piece_length: int) -> Tree:
    """Return the tree of a file, from its content, which begins at a place."""
    bare = Tree(b"", length, at // piece_length, piece_length)
    layer = b"".join(
        levels(leaves(read, begin, bare.piece_size(index)), bare.height)[-1][0]
        for index, begin in enumerate(range(at, at + length, piece_length), bare.first)
    )
    root = levels_above_pieces(layer, bare.height)[-1][0]
    return Tree(root, length, bare.first, piece_length, layer)


class Learning:
    """Hashes of pieces that are asked of neighbors, for a link does not bring them.

    `ctx`: the node's driver. `trees`: those whose hashes are unknown. `neighbors`: whom
    it can ask, by stream. `on_known`: called with the hashes of each file's pieces, by
    its root. `ban`: called with a neighbor that sends false ones.
    """

    def __init__(
        self,
        ctx: Context,
        trees: Sequence[Tree],
        neighbors: dict[Address, Neighbor],
        on_known: Callable[[dict[bytes, bytes]], None],
        ban: Callable[[Neighbor], None],
    ) -> None:
        self.ctx, self.neighbors = ctx, neighbors
        self._on_known, self._ban = on_known, ban
        self._lacking = {one.root: one for one in trees}
        self._known: dict[bytes, bytes] = {}
        self._got: list[bytes] = []  # of the first file that is lacking
        self._teacher: Neighbor | None = None
        self._refused: set[Address] = set()  # streams of those that were of no use
        self._is_silent = False

    def ask(self) -> None:
        """Ask for what comes next, somebody else if the last one is gone."""
        if self._teacher is None:
            fit = (x for at, x in self.neighbors.items() if at not in self._refused)
            self._teacher, self._got = next(fit, None), []
        if self._teacher is not None and self._lacking:
            self.ctx.send(self._teacher.stream, self._next())

    def forget(self, peer: Neighbor) -> None:
        """Hear that a neighbor is gone."""
        if peer is self._teacher:
            self._give_up()
            self.ask()

    def _next(self) -> HashRequest:
        tree, index = next(iter(self._lacking.values())), len(self._got)
        width = min(MOST_HASHES, 1 << height_over(tree.count))
        return HashRequest(tree.root, tree.height, index, width, 0)

    def on_round(self) -> None:
        """Ask the next one if the last is silent."""
        if self._teacher is None:
            self._refused.clear()
        elif self._is_silent:
            self._give_up()
        self._is_silent = True
        if self._teacher is None:
            self.ask()

    def receive(self, peer: Neighbor, message: Any) -> None:
        """Handle what a neighbor answers."""
        if peer is not self._teacher or not self._lacking:
            return
        asked = self._next()
        if isinstance(message, HashReject):
            self._give_up()
            self.ask()
        elif isinstance(message, Hashes) and message.index == asked.index:
            self._is_silent = False
            self._on_hashes(peer, split(message.hashes)[: asked.length])

    def _on_hashes(self, peer: Neighbor, hashes: list[bytes]) -> None:
        tree = next(iter(self._lacking.values()))
        self._got += hashes
        if len(hashes) == MOST_HASHES and len(self._got) < tree.count:
            self.ask()
            return
        whole = tree.with_layer(b"".join(self._got[: tree.count]))
        self._got = []
        if whole is None:
            self._ban(peer)  # and then we hear that it is gone
            return
        self._known[whole.root] = whole.layer
        del self._lacking[whole.root]
        if self._lacking:
            self.ask()
        else:
            self._on_known(self._known)

    def _give_up(self) -> None:
        assert self._teacher is not None
        self._refused.add(self._teacher.stream)
        self._teacher = None
