"""A node handles behavior that the BEPs allow and other clients use."""

from p2pkit.core.libraries import bencode
from p2pkit.protocols import BitTorrent
from p2pkit.systems.bittorrent.protocol import File, MemoryStore
from p2pkit.systems.bittorrent.protocol import messages as m
from p2pkit.systems.bittorrent.protocol.metainfo import pad_to_pieces
from p2pkit.systems.bittorrent.protocol.pieces import Content, metainfo_of_store
from tests.systems.bittorrent.one_peer import META, OTHER, Streams, greet, seeder


def test_seeder_dials_a_discovered_peer_only_once():
    ctx, node = seeder()
    leecher = ("127.0.0.3", 7)

    node.meet([leecher])
    node.on_closed(leecher)
    node._on_round()

    assert ctx.dialed == [leecher]


def test_a_canceled_request_is_rejected():
    ctx, node = seeder()
    node.receive(OTHER, m.Interested())

    node.receive(OTHER, m.Request(1, 0, 16_384))
    node.receive(OTHER, m.Cancel(1, 0, 16_384))

    assert ctx.take(m.RejectRequest)[1] == m.RejectRequest(1, 0, 16_384)


def test_later_extension_handshake_updates_only_the_listed_fields():
    ctx = Streams()
    node = BitTorrent(ctx)
    node.learn(META.link())
    greet(ctx, node)

    def handshake(**numbers):
        said = {b"m": {name.encode(): one for name, one in numbers.items()}}
        node.receive(OTHER, m.Extended(0, bencode(said | {b"metadata_size": 99})))
        return node.peers[OTHER].extension_ids, len(node.metadata.sources)

    handshake(ut_metadata=3, ut_pex=4)

    assert handshake(ut_pex=0) == ({"ut_metadata": 3}, 1)
    assert handshake(ut_metadata=0) == ({}, 0)


def test_v2_padding_reads_as_zeros_and_is_not_counted_as_missing():
    files = list(pad_to_pieces([File(("a",), 20_000), File(("b",), 7)], 1 << 14))
    store = MemoryStore(b"a" * 20_000 + b"?" * 12_768 + b"b" * 7)
    metainfo = metainfo_of_store("x", 1 << 14, files, store.read, "v2")
    content = Content(metainfo, store, pieces=0b010)

    assert content.read(m.Request(1, 0, 16_384)) == b"a" * 3_616 + bytes(12_768)
    assert content.read(m.Request(1, 1, 16_384)) == b""
    assert content.missing_bytes == 16_384 + 7
