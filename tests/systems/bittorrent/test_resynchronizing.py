"""BitTorrent's messages are found after a gap, and in a capture begun midstream."""

import random
import struct

import pytest

from p2pkit.observe.capture import Packets
from p2pkit.observe.capture.streams import MessageSplitter, OrderedChunk
from p2pkit.observe.capture.wires import wire_of

WIRE = wire_of("bittorrent")


@pytest.mark.parametrize("fill", [random.Random(1).randbytes, bytes])
@pytest.mark.parametrize("lost", [range(3, 4), range(5)], ids=["gap", "midstream"])
def test_gap_in_a_captured_stream_loses_only_the_affected_torrent_block(fill, lost):
    blocks = [struct.pack("!IBII", 16_393, 7, n, 0) + fill(16_384) for n in range(10)]
    stream = b"\x13BitTorrent protocol" + bytes(48) + b"".join(blocks)
    cutter, found = MessageSplitter(WIRE, is_whole=0 not in lost), []

    for number, at in enumerate(range(0, len(stream), 1448)):
        if number not in lost:
            gap = 1448 * (number - 1 in lost)
            found += cutter.feed(OrderedChunk(number, stream[at : at + 1448], gap))

    assert [one.data for one in found][0 not in lost :] == [x[4:] for x in blocks[1:]]


@pytest.mark.parametrize(
    "stream",
    [
        b"GET /announce HTTP/1.1\r\nUser-Agent: " + b"x" * 200,
        b"\x16\x03\x01\x02\x00" + random.Random(1).randbytes(512),
        random.Random(2).randbytes(300),
    ],
    ids=["HTTP", "TLS", "encrypted"],
)
def test_a_stream_that_cannot_be_read_has_no_messages(stream):
    splitter = MessageSplitter(WIRE, is_whole=True)

    assert splitter.feed(OrderedChunk(0, stream)) == []
    assert splitter.unread_bytes == len(stream)


@pytest.mark.slow
def test_all_packets_are_dissected_unless_a_limit_is_given():
    packets = Packets.sample("kademlia")

    assert len(packets.packets()) == len(packets) > 200
