"""Scapy layers dissect what our codecs encode, and build what they decode."""

import random
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2pkit.core import MsgpackCodec
from p2pkit.protocols import Gnutella, Kademlia, Swim
from p2pkit.protocols.swim import messages as swim
from tests.protocols import membership_samples as kit
from tests.protocols.gnutella import strategies as gnutella
from tests.protocols.swim import strategies as memberlist
from tests.support.krpc_datagrams import DATAGRAMS, NASTY, VALID, spoil

pytest.importorskip("scapy", reason="scapy is not installed: pip install scapy")

from scapy.layers.inet import IP, UDP
from scapy.packet import Packet, Raw

from p2pkit.observe.capture.layers.binding import Binding, layers_of
from p2pkit.observe.capture.layers.krpc import KRPC

PORT = 6881
MSGPACK_SAMPLES = [
    (one, message) for one, said in kit.SAMPLES.items() for message in said
]


def rebuilt(packet: Packet) -> bytes:
    """Rebuild a packet from its fields, ignoring its cached raw bytes."""
    clone = packet.copy()
    clone.clear_cache()
    for layer in clone.iterpayloads():
        layer.fields.pop("Lengths", None)  # recomputed for a compound
    return bytes(clone)


def round_trips(protocol_class: Any, message: Any) -> bool:
    """Return whether a message is unchanged after dissecting and rebuilding it."""
    codec, layer = protocol_class.codec, layers_of(protocol_class).datagram
    data = codec.encode(message)
    packet = layer(data)
    assert type(packet) is not Raw
    assert bytes(packet) == data
    assert packet == layer(data)
    return codec.decode(rebuilt(packet)) == message


@pytest.mark.parametrize("message", VALID, ids=lambda one: type(one).__name__)
def test_krpc_message_round_trips(message: Any) -> None:
    codec = Kademlia.codec
    data = codec.encode(message)

    assert bytes(KRPC(data)) == rebuilt(KRPC(data)) == data


@pytest.mark.slow
@given(st.one_of(memberlist.SINGLE, memberlist.TABLES))
def test_memberlist_message_round_trips(message: Any) -> None:
    assert round_trips(Swim, message)


@pytest.mark.slow
@given(st.lists(memberlist.SINGLE, min_size=1, max_size=20))
def test_compound_message_round_trips(parts: list[Any]) -> None:
    assert round_trips(Swim, swim.Compound(tuple(parts)))


@pytest.mark.slow
@given(gnutella.MESSAGES)
def test_gnutella_message_round_trips(message: Any) -> None:
    assert round_trips(Gnutella, message)


@pytest.mark.parametrize(
    ("protocol_class", "message"),
    MSGPACK_SAMPLES,
    ids=[
        f"{one.__name__}-{type(message).__name__}" for one, message in MSGPACK_SAMPLES
    ],
)
def test_msgpack_message_round_trips(protocol_class: Any, message: Any) -> None:
    assert isinstance(protocol_class.codec, MsgpackCodec)
    packet = layers_of(protocol_class).datagram(protocol_class.codec.encode(message))

    assert type(packet).__name__ == type(message).__name__
    assert round_trips(protocol_class, message)


@given(st.integers(0, 1 << 32))
def test_dissecting_a_mutated_datagram_preserves_all_bytes(seed: int) -> None:
    rng = random.Random(seed)
    data = spoil(rng.choice(DATAGRAMS), rng)

    for protocol_class in (Kademlia, Swim, Gnutella):
        with Binding([PORT], layers_of(protocol_class)):
            whole = bytes(IP() / UDP(sport=PORT, dport=1) / data)
            assert bytes(IP(whole)) == whole


@pytest.mark.parametrize("data", NASTY)
def test_dissecting_a_malformed_payload_preserves_all_bytes(data: bytes) -> None:
    for protocol_class in (Kademlia, Swim, Gnutella):
        with Binding([PORT], layers_of(protocol_class)):
            packet = UDP(bytes(UDP(sport=PORT, dport=1) / data))
            assert bytes(packet.payload) == data
