"""STUN's wire format, tested with RFC 5769's vectors and corrupted input."""

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2pkit.core import RemoteProtocolError
from p2pkit.protocols.traversal import stun
from p2pkit.protocols.traversal.stun import Attribute

CODEC, KEY = stun.StunCodec(), b"VOkJxbRl1RmTxUk/WvJxBt"
TID = "2112a442 b7e7a701 bc34d686 fa87dfae"
REQUEST = bytes.fromhex(f"""00010058 {TID} 80220010 5354554e 20746573 7420636c 69656e74
    00240004 6e0001ff 80290008 932ff9b1 51263b36 00060009 6576746a 3a683676 59202020
    00080014 9aeaa70c bfd8cb56 781ef2b5 b2d3f249 c1b571a2 80280004 e57a3bcf""")
IPV4 = bytes.fromhex(f"""0101003c {TID} 8022000b 74657374 20766563 746f7220
    00200008 0001a147 e112a643
    00080014 2b91f599 fd9e90c3 8c7489f9 2af9ba53 f06be7d7 80280004 c07d4c96""")
IPV6 = bytes.fromhex(f"""01010048 {TID} 8022000b 74657374 20766563 746f7220
    00200014 0002a147 0113a9fa a5d3f179 bc25f4b5 bed2b9d9
    00080014 a382954e 4be67bf1 1784c97c 8292c275 bfe3ed41 80280004 c8fb0b4c""")
LONG_TERM = bytes.fromhex("""00010060 2112a442 78ad3433 c6ad72c0 29da412e
    00060012 e3839ee3 8388e383 aae38383 e382afe3 82b90000
    0015001c 662f2f34 39396b39 35346436 4f4c3334 6f4c3946 53547679 36347341
    0014000b 6578616d 706c652e 6f726700
    00080014 f6702465 6dd64a3e 02b8e071 2e85c9a2 8ca89666""")


def test_the_sample_request_is_read_and_verified():
    request = CODEC.decode(REQUEST)

    assert (type(request), request.kind) == (stun.Binding, stun.REQUEST)
    assert request.get(Attribute.USERNAME) == b"evtj:h6vY"
    assert request.is_signed_with(KEY)
    assert not request.is_signed_with(KEY.lower())


@pytest.mark.parametrize(
    ("data", "host"),
    [(IPV4, "192.0.2.1"), (IPV6, "2001:db8:1234:5678:11:2233:4455:6677")],
    ids=["4", "6"],
)
def test_sample_responses_decode_and_their_addresses_encode(data, host):
    response, name = CODEC.decode(data), Attribute.XOR_MAPPED_ADDRESS

    ours = CODEC.decode(REQUEST).answer({name: (host, 32853)})

    assert response.is_signed_with(KEY)
    assert response.address(name) == (host, 32853)
    assert ours.get(name) == response.get(name)


def test_long_term_credential_signature_matches_the_sample():
    key = stun.long_term_key("マトリックス", "example.org", "TheMatrIX")
    sample = CODEC.decode(LONG_TERM)

    ours = stun.Binding(stun.REQUEST, sample.tid, sample.attributes[:-1], key)

    assert sample.is_signed_with(key)
    assert CODEC.encode(ours)[4:-8] == LONG_TERM[4:]  # ours has a fingerprint too


def test_any_bit_flip_in_a_signed_message_is_detected():
    accepted = []
    for bit in range(8 * (len(REQUEST) - 8)):
        data = bytearray(REQUEST)
        data[bit // 8] ^= 1 << bit % 8
        with suppress(RemoteProtocolError):
            accepted += [bit] * CODEC.decode(bytes(data)).is_signed_with(KEY)

    assert accepted == []


@given(st.lists(st.binary(max_size=9), max_size=4), st.integers(1, 30))
def test_framing_gives_the_same_messages_for_any_segmentation(payloads, step):
    framing, buffer, got = stun.StunFraming(), bytearray(), []
    sent = [CODEC.encode(stun.ChannelData(0x4001, one)) for one in payloads] + [IPV4]
    data = b"".join(map(framing.wrap, sent))

    for at in range(0, len(data), step):
        buffer += data[at : at + step]
        got += framing.split(buffer)

    assert got == sent
