"""Writing and parsing pcapng blocks."""

import struct

from p2pkit.observe.capture import pcapng


def test_block_has_its_length_at_both_ends_and_is_padded_to_32_bits():
    block = pcapng.block(pcapng.NAMES, b"abcde")

    (length,) = struct.unpack_from("<I", block, 4)
    assert len(block) == length == 20
    assert block[-4:] == block[4:8]


def test_a_packet_keeps_time_length_and_bytes():
    at_ns, data = 1_796_051_346_444_972_008, b"0123456789abcde"

    block = pcapng.packet(at_ns, 1500, data, pcapng.comment("n03 > n17"))

    assert pcapng.packet_at(block, 0) == (at_ns, 1500, data)
    assert b"n03 > n17" in block


def test_empty_comment_encodes_to_no_bytes():
    assert pcapng.comment("") == b""
