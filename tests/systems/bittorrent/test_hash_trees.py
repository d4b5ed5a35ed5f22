"""BitTorrent v2 Merkle trees: any range of hashes is verifiable against the root."""

import random
from hashlib import sha256
from typing import Any

import pytest
from msgspec.structs import replace

from p2pkit.core import LocalProtocolError
from p2pkit.core.libraries import bdecode, bencode
from p2pkit.protocols import BitTorrent
from p2pkit.systems.bittorrent.protocol import Magnet, MemoryStore, Metainfo
from p2pkit.systems.bittorrent.protocol import messages as m
from p2pkit.systems.bittorrent.protocol.hash_trees import (
    Tree,
    build_tree,
    split,
    tree_height,
)
from p2pkit.systems.bittorrent.protocol.pieces import describe_bytes
from tests.systems.bittorrent.one_peer import OTHER, THEIR_ID, Streams

CONTENT = random.Random(7).randbytes(600 * 16_384 - 5)
READ = MemoryStore(CONTENT).read
META = describe_bytes("lecture.txt", CONTENT, 1 << 14, version="v2")
"""600 pieces: more hashes than fit one message."""


def computed_root(asked: m.HashRequest, found: list[bytes]) -> bytes:
    """Return the root computed from the requested hashes and their proof."""
    row, index = found[: asked.length], asked.index
    proofs = found[asked.length :]
    while len(row) > 1:
        pairs = zip(row[::2], row[1::2], strict=True)
        row, index = [sha256(a + b).digest() for a, b in pairs], index >> 1
    (here,) = row
    for one in proofs:
        pair = one + here if index & 1 else here + one
        here, index = sha256(pair).digest(), index >> 1
    return here


@pytest.mark.parametrize("piece_length", [1 << 14, 1 << 16, 1 << 20, 1 << 24])
def test_any_requested_hash_range_verifies_against_the_root(piece_length: int) -> None:
    tree, rng = build_tree(READ, 0, len(CONTENT), piece_length), random.Random(7)
    whole, seen = (1 << tree.count) - 1, 0

    for _ in range(30):
        base = rng.choice((0, tree.height))
        wide = tree_height(600) - base
        length = 1 << rng.randint(0, min(9, wide, tree.height if not base else 9))
        index = rng.randrange(0, 1 << wide, length)
        asked = m.HashRequest(tree.root, base, index, length, wide - 1)
        if answer := tree.hashes_for(asked, READ, whole):
            assert computed_root(asked, split(answer)) == tree.root
            seen += 1

    assert seen >= 15


def test_unavailable_or_invalid_hash_range_is_not_served() -> None:
    tree = build_tree(READ, 0, len(CONTENT), 1 << 16)
    asked = m.HashRequest(tree.root, 0, 4, 4, 2)

    assert tree.hashes_for(asked, READ, pieces=0b10)
    assert not tree.hashes_for(asked, READ, pieces=0b01)
    for change in (
        {"base": 1}, {"index": 1 << 31}, {"length": 1 << 31}, {"length": 0},
        {"length": 8}, {"base": 2, "index": 255, "length": 2},
    ):  # fmt: skip
        assert not tree.hashes_for(replace(asked, **change), READ, (1 << 200) - 1)


def magnet_node() -> tuple[Streams, BitTorrent, Any]:
    """Return a node that has a magnet link and has received the info dictionary."""
    ctx = Streams()
    node = BitTorrent(ctx)
    operation = node.learn(Magnet.read(META.magnet([OTHER])))
    node.on_connected(OTHER)
    node.receive(OTHER, m.Handshake(META.infohash, THEIR_ID))
    said = {b"m": {b"ut_metadata": 3}, b"metadata_size": len(META.info)}
    node.receive(OTHER, m.Extended(0, bencode(said)))
    head = bencode({b"msg_type": 1, b"piece": 0, b"total_size": len(META.info)})
    node.receive(OTHER, m.Extended(1, head + META.info))
    return ctx, node, operation


def serve_hashes(ctx: Streams, node: BitTorrent, tree: Tree) -> int:
    """Answer all of the node's hash requests and return their number."""
    answered = 0
    while requests := ctx.take_all(m.HashRequest):
        for _, one in requests:
            said = one.root, one.base, one.index, one.length, one.proofs
            hashes = tree.hashes_for(replace(one, root=tree.root), READ, 0)
            node.receive(OTHER, m.Hashes(*said, hashes))
            answered += 1
    return answered


def test_magnet_download_requests_piece_layers_from_a_peer() -> None:
    ctx, node, operation = magnet_node()

    assert serve_hashes(ctx, node, META.trees[0]) == 2

    assert operation.result == META


def test_peer_sending_wrong_hashes_is_disconnected() -> None:
    ctx, node, operation = magnet_node()
    other = build_tree(MemoryStore(len(CONTENT)).read, 0, len(CONTENT), 1 << 14)

    serve_hashes(ctx, node, other)

    assert ctx.closed == [OTHER]
    assert not operation.done


def test_rejects_torrent_with_mismatched_piece_layers() -> None:
    whole = bdecode(META.torrent())
    whole[b"piece layers"] = {META.trees[0].root: bytes(32 * 600)}

    with pytest.raises(LocalProtocolError, match="do not fit those of its files"):
        Metainfo.read(bencode(whole))
