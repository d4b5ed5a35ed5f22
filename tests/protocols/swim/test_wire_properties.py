"""SWIM messages round-trip, bad input is rejected, and member state stays valid."""

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2pkit.core import FrameTooLarge, RemoteProtocolError
from p2pkit.protocols.swim import Swim
from p2pkit.protocols.swim import messages as m
from p2pkit.protocols.swim.members import STATES
from p2pkit.protocols.swim.wire import lzw_decompress
from tests.protocols.swim.one_member import STRANGER, OneMember, at
from tests.protocols.swim.strategies import (
    SINGLE,
    TABLES,
)
from tests.support.lzw_packer import pack

CODEC, FRAMING = Swim.codec, Swim.framing
STATE_UPDATES = st.one_of(
    st.builds(m.Alive, st.integers(0, 9), st.just("m1"), st.just(at(1))),
    st.builds(m.Suspect, st.integers(0, 9), st.just("m1"), st.just("m2")),
    st.builds(m.Dead, st.integers(0, 9), st.just("m1"), st.sampled_from(["m1", "m2"])),
)


@given(st.one_of(SINGLE, TABLES, st.lists(SINGLE, min_size=1).map(tuple)))
def test_every_message_round_trips(message):
    if isinstance(message, tuple):
        message = m.Compound(message[:255])

    assert CODEC.decode(CODEC.encode(message)) == message


@pytest.mark.slow
@given(st.lists(TABLES, max_size=4), st.data())
def test_push_pull_framing_is_independent_of_segment_boundaries(tables, data):
    whole = b"".join(CODEC.encode(one) for one in tables)
    cut = data.draw(st.integers(0, len(whole)))
    buffer = bytearray(whole[:cut])

    found = FRAMING.split(buffer)
    buffer += whole[cut:]
    found += FRAMING.split(buffer)

    assert [CODEC.decode(one) for one in found] == tables
    assert buffer == b""


@given(st.binary(max_size=300), st.integers(0, 13))
def test_arbitrary_bytes_are_decoded_or_rejected(data, kind):
    for junk in (data, bytes((kind,)) + data):
        with suppress(RemoteProtocolError):
            CODEC.decode(junk)
        with suppress(RemoteProtocolError, FrameTooLarge):
            FRAMING.split(bytearray(junk))


@given(SINGLE, st.data())
def test_message_with_a_flipped_byte_is_decoded_or_rejected(message, data):
    packet = bytearray(CODEC.encode(message))
    packet[data.draw(st.integers(0, len(packet) - 1))] ^= data.draw(st.integers(1, 255))

    with suppress(RemoteProtocolError):
        CODEC.decode(bytes(packet))


@given(st.binary(max_size=3000), st.integers(1, 30))
def test_lzw_round_trips(data, times):
    assert lzw_decompress(pack(data * times), len(data) * times) == data * times


@given(st.binary(max_size=500), st.integers(0, 500))
def test_lzw_output_never_exceeds_its_limit(data, most):
    with suppress(RemoteProtocolError):
        assert len(lzw_decompress(data, most)) <= most


@given(st.lists(STATE_UPDATES, max_size=12))
def test_incarnation_never_decreases_and_member_state_is_consistent(said):
    one = OneMember(hearsay=True)
    one.add_members("m1", "m2")
    member, before = one.node.members.by_name["m1"], 0

    for claim in said:
        one.deliver(at(2), claim)
        assert member.incarnation >= before
        assert member.state in STATES
        assert (member.name in one.node.beliefs.suspicions) == (
            member.state == "suspect"
        )
        assert one.node.members.up == sum(known.is_up for known in one.node.members)
        before = member.incarnation


@given(st.lists(SINGLE, max_size=8))
def test_non_member_cannot_change_the_state_of_members(said):
    one = OneMember()
    one.add_members("m1", "m2")
    before = one.node.sync.table().entries[1:]

    for message in said:
        one.deliver(STRANGER, message)

    table = {entry.node: entry for entry in one.node.sync.table().entries}
    assert [table[entry.node] for entry in before] == list(before)
