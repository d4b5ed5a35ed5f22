"""BitTorrent wire format: round trips, arbitrary segmentation and fuzzing."""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2pkit.core import FrameTooLarge, RemoteProtocolError
from p2pkit.systems.bittorrent.protocol import messages as m
from p2pkit.systems.bittorrent.protocol.extensions import (
    extension_handshake,
    peers_message,
)
from tests.systems.bittorrent.one_peer import (
    CONTENT,
    META,
    OTHER,
    greet,
    leecher,
    seeder,
)

NUMBER = st.integers(0, (1 << 32) - 1)
BYTES = st.binary(max_size=300)
HASH = st.binary(min_size=20, max_size=20)
ROOT = st.binary(min_size=32, max_size=32)
MESSAGES = st.one_of(
    st.builds(m.Handshake, HASH, HASH, st.binary(min_size=8, max_size=8)),
    st.builds(m.Port, st.integers(0, 65_535)),
    st.builds(m.Bitfield, BYTES),
    st.builds(m.Piece, NUMBER, NUMBER, BYTES),
    st.builds(m.Extended, st.integers(0, 255), BYTES),
    *(st.builds(kind, ROOT, *[NUMBER] * 4) for kind in (m.HashRequest, m.HashReject)),
    st.builds(m.Hashes, ROOT, *[NUMBER] * 4, BYTES),
    *(
        st.builds(kind, *[NUMBER] * len(kind.__struct_fields__))
        for kind in [m.KeepAlive, *m.MESSAGE_TYPES.values()]
        if kind not in (m.Port, m.Bitfield, m.Piece, m.Extended)
        and "root" not in kind.__struct_fields__
    ),
)

CODEC, FRAMING = m.PeerCodec(), m.PeerFraming()


@given(st.lists(MESSAGES, max_size=8), st.integers(1, 40))
def test_messages_round_trip_through_a_segmented_stream(
    said: list[m.Message], step: int
) -> None:
    stream = b"".join(FRAMING.wrap(CODEC.encode(one)) for one in said)
    buffer, received = bytearray(), []

    for at in range(0, len(stream), step):
        buffer += stream[at : at + step]
        received += [CODEC.decode(one) for one in FRAMING.split(buffer)]

    assert received == said
    assert not buffer


@given(BYTES)
def test_arbitrary_bytes_are_decoded_or_rejected(data: bytes) -> None:
    try:
        payloads = FRAMING.split(bytearray(data))
    except FrameTooLarge:
        return
    for one in payloads:
        try:
            assert CODEC.encode(CODEC.decode(one)) == one
        except RemoteProtocolError:
            continue


SAMPLE_MESSAGES = [
    m.HaveAll(), m.Bitfield(b"\xf0"), m.Have(3), m.Unchoke(), m.Choke(), m.Interested(),
    m.Request(0, 0, 1 << 14), m.Piece(3, 0, CONTENT[-1_696:]), m.SuggestPiece(1),
    m.RejectRequest(0, 0, 1 << 14), m.Cancel(0, 0, 1 << 14), m.AllowedFast(1),
    extension_handshake(6881, 100), peers_message(2, [("127.0.0.9", 6881)]),
    m.Extended(1, b"d8:msg_typei0e5:piecei0ee"), m.KeepAlive(), m.Port(6881),
    m.HashRequest(bytes(32), 0, 0, 2, 1), m.Hashes(bytes(32), 0, 0, 2, 1, bytes(96)),
]  # fmt: skip


def mutated(data: bytes, rng: random.Random) -> bytes:
    """Return the data with some bytes changed, and possibly truncated or extended."""
    found = bytearray(data)
    for _ in range(rng.randint(1, 3)):
        if found:
            found[rng.randrange(len(found))] = rng.randrange(256)
    cut = rng.choice((len(found), len(found), rng.randint(0, len(found))))
    return bytes(found[:cut]) + rng.randbytes(rng.choice((0, 0, 5)))


@pytest.mark.parametrize("make", [seeder, leecher])
def test_mutated_messages_cause_no_crash_or_unbounded_state(make: object) -> None:
    ctx, node = make()  # type: ignore[operator]
    rng, refused = random.Random(7), 0

    for _ in range(5_000):
        if OTHER not in node.peers:
            node._banned.clear()
            greet(ctx, node)
        data = CODEC.encode(rng.choice(SAMPLE_MESSAGES))
        try:
            node.receive(OTHER, CODEC.decode(mutated(data, rng)))
        except RemoteProtocolError:
            refused += 1
        ctx.sent.clear()
        ctx.advance(0.1)

    assert refused > 1_000
    peer, exchange = node.peers.get(OTHER), node.exchange
    assert len(node.peers) <= 1
    assert len(node.known) <= 500
    assert len(exchange.picker.partial) <= META.count
    assert len(exchange.downloader._duplicated) <= 7
    assert peer is None or len(peer.outstanding) <= 7
    assert peer is None or len(peer.suggested) <= 11
    assert len(peer.pex_sent if peer else ()) <= 500
    assert ctx.timers <= 2
    assert exchange.content.missing or exchange.content.store.content == CONTENT
