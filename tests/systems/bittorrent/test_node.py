"""One BitTorrent node, with the test acting as its remote peer."""

import pytest

from p2pkit.core import Address, LocalProtocolError, RemoteProtocolError
from p2pkit.core.libraries import bdecode, bencode
from p2pkit.protocols import BitTorrent
from p2pkit.systems.bittorrent.protocol import (
    Magnet,
    MemoryStore,
    Metainfo,
    PieceRefused,
)
from p2pkit.systems.bittorrent.protocol import messages as m
from p2pkit.systems.bittorrent.protocol.extensions import peers_message
from p2pkit.systems.bittorrent.protocol.pieces import BLOCK_BYTES
from tests.systems.bittorrent.one_peer import (
    CONTENT,
    META,
    OTHER,
    THEIR_ID,
    Streams,
    greet,
    leecher,
    seeder,
)

UT_METADATA_ID = 3
"""The extension message id that the test advertises for ``ut_metadata``."""


def serve_requests(ctx: Streams, node: BitTorrent, content: bytes) -> int:
    """Answer block requests until they stop or the stream closes; return the count."""
    sent = 0
    while requests := ctx.take_all(m.Request):
        for _, one in requests:
            if ctx.closed:
                return sent
            at = one.index * META.piece_length + one.begin
            block = content[at : at + one.length]
            node.receive(OTHER, m.Piece(one.index, one.begin, block))
            sent += 1
    return sent


def test_leecher_requests_each_block_once_and_announces_pieces() -> None:
    ctx, node = leecher()

    node.receive(OTHER, m.HaveAll())
    assert ctx.take(m.Interested)
    assert node.waits_for() == "a peer with a free slot: those that have more are busy"
    node.receive(OTHER, m.Unchoke())

    assert serve_requests(ctx, node, CONTENT) == 7
    assert sorted(one.index for _, one in ctx.take_all(m.Have)) == [0, 1, 2, 3]
    assert ctx.take(m.NotInterested)
    assert node.complete.result == len(CONTENT)
    assert node.exchange is not None
    assert node.exchange.content.store.read(0, 200_000) == CONTENT


def test_peer_sending_a_corrupt_piece_is_banned() -> None:
    ctx, node = leecher()
    node.receive(OTHER, m.HaveAll())
    node.receive(OTHER, m.Unchoke())

    serve_requests(ctx, node, bytes(len(CONTENT)))
    node.meet([OTHER])

    (refused,) = [one for one in ctx.events if isinstance(one, PieceRefused)]
    assert refused.senders == (OTHER,)
    assert ctx.closed == ctx.dialed == [OTHER]
    assert not node.complete.done


def test_seeder_serves_only_unchoked_peers() -> None:
    ctx, node = seeder()
    request = m.Request(3, 0, 1_696)

    node.receive(OTHER, request)
    ctx.advance(0)
    assert ctx.take(m.RejectRequest)[1] == m.RejectRequest(3, 0, 1_696)
    node.receive(OTHER, m.Interested())
    assert ctx.take(m.Unchoke)
    node.receive(OTHER, request)
    ctx.advance(0)

    assert ctx.take(m.Piece)[1] == m.Piece(3, 0, CONTENT[-1_696:])
    node.receive(OTHER, m.Request(3, 0, 1_697))
    ctx.advance(0)
    assert ctx.take(m.RejectRequest)
    with pytest.raises(
        RemoteProtocolError, match="block too large or too many requests"
    ):
        node.receive(OTHER, m.Request(0, 0, 20_000))


def send_metadata(node: BitTorrent, info: bytes) -> None:
    """Advertise the metadata extension and send `info` as the metadata."""
    handshake = {b"m": {b"ut_metadata": UT_METADATA_ID}, b"metadata_size": len(info)}
    node.receive(OTHER, m.Extended(0, bencode(handshake)))
    head = bencode({b"msg_type": 1, b"piece": 0, b"total_size": len(info)})
    node.receive(OTHER, m.Extended(1, head + info))


def test_magnet_link_fetches_metadata_and_rejects_a_bad_copy() -> None:
    ctx = Streams()
    node = BitTorrent(ctx)
    operation = node.learn(Magnet(META.infohash, peers=(OTHER,)))
    greet(ctx, node)

    send_metadata(node, META.info.replace(b"lecture", b"lexture"))
    assert ctx.closed == [OTHER]
    assert not operation.done

    ctx.sent.clear()
    node.on_closed(OTHER)
    node._banned.clear()  # as if an honest peer had replaced it
    greet(ctx, node)
    send_metadata(node, META.info)

    assert operation.result == META


def test_messages_received_before_the_metadata_are_applied() -> None:
    ctx = Streams()
    node = BitTorrent(ctx)
    node.learn(Magnet(META.infohash, peers=(OTHER,)))
    greet(ctx, node)
    node.receive(OTHER, m.HaveAll())
    node.receive(OTHER, m.Unchoke())

    node.take_part(META, MemoryStore(META.length))

    assert serve_requests(ctx, node, CONTENT) == 7
    assert node.complete.done


def test_duplicate_connections_are_resolved_by_peer_id() -> None:
    ctx, node = leecher()  # dialed first; has the higher id
    back, again = (OTHER[0], 50_000), (OTHER[0], 50_001)

    greet(ctx, node, back)
    node.on_connected(again)
    with pytest.raises(RemoteProtocolError, match="duplicate connection"):
        node.receive(again, m.Handshake(META.infohash, THEIR_ID))

    assert node.peer_id > THEIR_ID
    assert ctx.closed == [OTHER, again]
    assert list(node.peers) == [back]


def test_redials_with_encryption_if_plaintext_is_refused() -> None:
    ctx, node = leecher()
    mse_peer = (OTHER[0], 7000)  # another peer on that host may be connected
    node.meet([mse_peer])
    node.on_connected(mse_peer)
    assert ctx.take(m.Handshake)[0] == mse_peer

    node.on_closed(mse_peer)
    ctx.advance(1.0)
    node.on_connected(mse_peer)

    assert ctx.dialed == [OTHER, mse_peer, mse_peer]
    assert ctx.take(m.Secret)[0] == mse_peer


def test_node_rejects_a_second_torrent() -> None:
    _, node = seeder()

    with pytest.raises(LocalProtocolError, match="takes part in a torrent already"):
        node.share("another", b"hello")


def test_inspect_reports_role_and_piece_map() -> None:
    (_, full), (ctx, half) = seeder(), leecher()

    half.receive(OTHER, m.HaveAll())
    half.receive(OTHER, m.Unchoke())
    first = ctx.take(m.Request)[1].index
    for begin in range(0, META.piece_size(first), BLOCK_BYTES):
        at = first * META.piece_length + begin
        half.receive(OTHER, m.Piece(first, begin, CONTENT[at : at + BLOCK_BYTES]))

    assert (full.inspect()["role"], full.inspect()["map"]) == ("seeder", "████")
    assert half.inspect()["role"] == "leecher"
    assert half.inspect()["map"] == "".join("·█"[i == first] for i in range(4))


def test_peers_exchange_dht_ports() -> None:
    ctx, received = Streams(), list[Address]()
    node = BitTorrent(ctx)
    node.dht_port, node.on_dht_node = 7001, received.append
    node.take_part(META, MemoryStore(CONTENT), (1 << META.count) - 1)
    speaks_dht = bytes.fromhex("0000000000100005")

    node.on_connected(OTHER)
    node.receive(OTHER, m.Handshake(META.infohash, THEIR_ID, speaks_dht))
    node.receive(OTHER, m.Port(7002))

    assert ctx.take(m.Handshake)[1].has_dht
    assert ctx.take(m.Port) == (OTHER, m.Port(7001))
    assert received == [(OTHER[0], 7002)]


def test_private_torrent_ignores_peer_exchange() -> None:
    info = {**bdecode(META.info), b"private": 1}
    private, ctx = Metainfo.of(bencode(info)), Streams()
    node = BitTorrent(ctx)
    node.take_part(private, MemoryStore(private.length))
    node.meet([OTHER])
    node.on_connected(OTHER)
    node.receive(OTHER, m.Handshake(private.infohash, THEIR_ID))

    node.receive(OTHER, peers_message(2, [("127.0.0.9", 6881)]))

    assert node.is_private
    assert ctx.dialed == [OTHER]
