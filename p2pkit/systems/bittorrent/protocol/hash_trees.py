"""Merkle trees of version 2 torrents: one root hash per file covers every block.

What it shows: the root is enough to verify any part that an untrusted peer sends. So a
magnet link is enough to start, and identical files have identical hashes.

Source: BEP 52. The leaves are 16 KiB blocks, each piece is a subtree, and the tree is
padded with zeros after a file's end. A magnet link lacks the piece hashes; they are
fetched from one neighbor at a time, so that bad data has a known sender.
Read first: ``metainfo.py``, ``extensions.py``.
"""

from collections.abc import Callable, Sequence
from functools import lru_cache
from hashlib import sha256
from typing import Any

from msgspec import Struct

from p2pkit.core import Address, Context
from p2pkit.systems.bittorrent.protocol.messages import Hashes, HashReject, HashRequest
from p2pkit.systems.bittorrent.protocol.neighbor import Neighbor

LEAF_BYTES = 1 << 14
HASH_BYTES = 32

MAX_HASHES = 512
"""Maximum hashes of one level in a message (BEP 52)."""

Read = Callable[[int, int], bytes]
"""A function that reads content, given an offset and a length."""


def levels(hashes: Sequence[bytes], height: int, below: int = 0) -> list[list[bytes]]:
    """Return the levels of a tree of the given `height`, with the root last.

    `hashes` is the lowest level, padded as needed. `below` is the height of the
    subtrees under that level; the padding is the root of an all-zero subtree.

    Examples
    --------
    >>> [len(row) for row in levels([b"a" * 32] * 5, height=3)]
    [8, 4, 2, 1]
    """
    blank = bytes(HASH_BYTES)
    for _ in range(below):
        blank = sha256(blank + blank).digest()
    row = [*hashes, *[blank] * ((1 << height) - len(hashes))]
    rows = [row]
    while len(row) > 1:
        pairs = zip(row[::2], row[1::2], strict=True)
        row = [sha256(left + right).digest() for left, right in pairs]
        rows.append(row)
    return rows


def tree_height(count: int) -> int:
    """Return the height of a tree with `count` leaves."""
    return max(0, count - 1).bit_length()


def split(hashes: bytes) -> list[bytes]:
    """Split concatenated hashes into a list."""
    return [
        hashes[start : start + HASH_BYTES]
        for start in range(0, len(hashes), HASH_BYTES)
    ]


def leaves(read: Read, offset: int, size: int) -> list[bytes]:
    """Return the hash of each block in a byte range of the content."""
    return [
        sha256(read(begin, min(LEAF_BYTES, offset + size - begin))).digest()
        for begin in range(offset, offset + size, LEAF_BYTES)
    ]


@lru_cache(maxsize=16)
def levels_above_pieces(layer: bytes, below: int) -> list[list[bytes]]:
    """Return the upper levels of a file's tree; cached, as many peers request them."""
    hashes = split(layer)
    return levels(hashes, tree_height(len(hashes)), below)


class Tree(Struct, frozen=True):
    """The Merkle tree of one file, down to the piece layer.

    `root` is the root hash, `length` the file size and `piece_length` the piece size in
    bytes. `first` is the index of the file's first piece in the torrent. `layer` holds
    the concatenated piece hashes, or is empty if they are unknown.
    """

    root: bytes
    length: int
    first: int
    piece_length: int
    layer: bytes = b""

    @property
    def count(self) -> int:
        """The number of pieces in the file."""
        return -(-self.length // self.piece_length)

    @property
    def height(self) -> int:
        """The height of one piece's subtree."""
        return tree_height(-(-min(self.length, self.piece_length) // LEAF_BYTES))

    def with_layer(self, layer: bytes) -> Tree | None:
        """Return the tree with this piece layer; None if it does not fit the root."""
        if self.count == 1:
            layer = self.root
        is_whole = len(layer) == HASH_BYTES * self.count
        if not is_whole or levels_above_pieces(layer, self.height)[-1] != [self.root]:
            return None
        return Tree(self.root, self.length, self.first, self.piece_length, layer)

    def piece_size(self, index: int) -> int:
        """Return how many bytes of the file are in a piece of the torrent."""
        offset = (index - self.first) * self.piece_length
        return min(self.piece_length, self.length - offset)

    def verify_piece(self, read: Read, index: int) -> bool:
        """Return whether the content of a piece matches its hash."""
        offset = index * self.piece_length
        size = self.piece_size(index)
        top = levels(leaves(read, offset, size), self.height)[-1][0]
        return self.layer.startswith(top, (index - self.first) * HASH_BYTES)

    def hashes_for(self, asked: HashRequest, read: Read, pieces: int) -> bytes:
        """Return the requested hashes, followed by one proof hash per level above.

        The result is empty if the tree has no such hashes, or if they are block hashes
        that span several pieces or belong to a piece missing from the mask `pieces`.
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
        if not 0 <= begin < end <= len(row) or asked.length > MAX_HASHES:
            return b""
        hashes = row[begin:end]
        # The lowest levels above can be computed from the requested hashes alone.
        lowest = tree_height(asked.length)
        above = min(asked.proofs + 1, len(rows) - 1)
        for level in range(lowest, above):
            start, row = rows[level]
            hashes.append(row[(asked.index >> level ^ 1) - start])
        return b"".join(hashes)


def build_tree(read: Read, offset: int, length: int, piece_length: int) -> Tree:
    """Compute the tree of a file whose content starts at `offset`."""
    bare = Tree(b"", length, offset // piece_length, piece_length)
    layer = b"".join(
        levels(leaves(read, begin, bare.piece_size(index)), bare.height)[-1][0]
        for index, begin in enumerate(
            range(offset, offset + length, piece_length), bare.first
        )
    )
    root = levels_above_pieces(layer, bare.height)[-1][0]
    return Tree(root, length, bare.first, piece_length, layer)


class LayerFetcher:
    """A fetcher for the piece hashes that a magnet link does not include.

    `ctx` is the node's driver, `trees` are those without a piece layer, and `neighbors`
    the peers by stream. `on_known` is called with each file's piece layer, by root.
    `ban` is called with a neighbor that sends wrong hashes.
    """

    def __init__(
        self,
        ctx: Context,
        trees: Sequence[Tree],
        neighbors: dict[Address, Neighbor],
        on_known: Callable[[dict[bytes, bytes]], None],
        ban: Callable[[Neighbor], None],
    ) -> None:
        self.ctx = ctx
        self.neighbors = neighbors
        self._on_known = on_known
        self._ban = ban
        self._missing = {tree.root: tree for tree in trees}
        self._layers: dict[bytes, bytes] = {}
        self._received: list[bytes] = []  # hashes received for the current file
        self._source: Neighbor | None = None
        self._failed: set[Address] = set()  # streams of peers that failed to deliver
        self._is_silent = False

    def request_next(self) -> None:
        """Request the next hashes, choosing a new source if there is none."""
        if self._source is None:
            fit = (
                peer
                for stream, peer in self.neighbors.items()
                if stream not in self._failed
            )
            self._source = next(fit, None)
            self._received = []
        if self._source is not None and self._missing:
            self.ctx.send(self._source.stream, self._next_request())

    def forget(self, peer: Neighbor) -> None:
        """Handle a neighbor's disconnection."""
        if peer is self._source:
            self._drop_source()
            self.request_next()

    def _next_request(self) -> HashRequest:
        tree = next(iter(self._missing.values()))
        index = len(self._received)
        width = min(MAX_HASHES, 1 << tree_height(tree.count))
        return HashRequest(tree.root, tree.height, index, width, 0)

    def on_round(self) -> None:
        """Fetch hashes from another peer if the current one sent none this round."""
        if self._source is None:
            self._failed.clear()
        elif self._is_silent:
            self._drop_source()
        self._is_silent = True
        if self._source is None:
            self.request_next()

    def receive(self, peer: Neighbor, message: Any) -> None:
        """Handle a neighbor's `Hashes` or `HashReject` reply to our hash request."""
        if peer is not self._source or not self._missing:
            return
        asked = self._next_request()
        if isinstance(message, HashReject):
            self.forget(peer)
        elif isinstance(message, Hashes) and message.index == asked.index:
            self._is_silent = False
            self._on_hashes(peer, split(message.hashes)[: asked.length])

    def _on_hashes(self, peer: Neighbor, hashes: list[bytes]) -> None:
        tree = next(iter(self._missing.values()))
        self._received += hashes
        if len(hashes) == MAX_HASHES and len(self._received) < tree.count:
            self.request_next()
            return
        whole = tree.with_layer(b"".join(self._received[: tree.count]))
        self._received = []
        if whole is None:
            self._ban(peer)  # this leads to a call of `forget`
            return
        self._layers[whole.root] = whole.layer
        del self._missing[whole.root]
        if self._missing:
            self.request_next()
        else:
            self._on_known(self._layers)

    def _drop_source(self) -> None:
        assert self._source is not None
        self._failed.add(self._source.stream)
        self._source = None
