"""Framing splits a stream into messages, regardless of how the bytes arrive."""

import pytest

from p2pkit.core import FrameTooLarge, LengthPrefix


def test_reassembles_messages_received_byte_by_byte():
    framing, buffer, messages = LengthPrefix(), bytearray(), []

    for byte in framing.wrap(b"one") + framing.wrap(b"") + framing.wrap(b"three"):
        buffer.append(byte)
        messages += framing.split(buffer)

    assert (messages, bytes(buffer)) == ([b"one", b"", b"three"], b"")


def test_an_unfinished_message_stays_in_the_buffer():
    framing = LengthPrefix()
    buffer = bytearray(framing.wrap(b"one") + b"\x00\x00\x00\x05thr")

    assert framing.split(buffer) == [b"one"]
    assert bytes(buffer) == b"\x00\x00\x00\x05thr"


def test_accepts_a_message_of_exactly_the_maximum_length():
    framing = LengthPrefix(max_bytes=4)

    assert framing.split(bytearray(framing.wrap(b"four"))) == [b"four"]


def test_oversized_length_is_rejected_before_the_payload_arrives():
    with pytest.raises(FrameTooLarge, match="5 bytes was announced, and at most 4"):
        LengthPrefix(max_bytes=4).split(bytearray(b"\x00\x00\x00\x05"))


def test_the_length_is_four_bytes_in_network_order():
    assert LengthPrefix().wrap(b"abc") == b"\x00\x00\x00\x03abc"
