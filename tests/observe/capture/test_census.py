"""A census attributes packets to nodes and counts each stream byte once."""

import struct

import pytest

from p2pkit.observe.capture import census
from p2pkit.observe.capture.census import FlowTable, Names, endpoints_of
from p2pkit.observe.capture.synthesis import ACK, FIN, RST, SYN, Segment, Stream
from tests.observe.capture.ring_blocks import HERE, THERE, frame

STRANGER = ("127.9.9.9", 4444)


@pytest.fixture
def flows():
    return FlowTable(Names({HERE: "n00", THERE: "n01"}))


def test_datagrams_are_counted_by_sender_and_receiver(flows):
    for _ in range(3):
        flows.label_packet(frame(b"x"))
    flows.label_packet(frame(b"y", THERE, STRANGER))
    flows.label_packet(frame(b"z", STRANGER, STRANGER))

    found = flows.census()

    assert found.packets == 5
    assert found.sent == {"n00": 3, "n01": 1}
    assert found.received == {"n01": 3}


def test_unknown_host_is_labeled_by_its_address(flows):
    assert b"127.9.9.9:4444 > n01" in flows.label_packet(frame(b"x", STRANGER, THERE))
    assert flows.label_packet(frame(b"x", STRANGER, STRANGER)) == b""


def test_fragmented_datagram_is_counted_once(flows):
    whole = bytearray(frame(b"x" * 100))
    later = bytearray(whole)
    struct.pack_into("!H", whole, 20, 0x2000)  # more fragments follow
    struct.pack_into("!H", later, 20, 0x0010)

    flows.label_packet(bytes(whole))
    flows.label_packet(bytes(later))

    assert flows.census().sent == {"n00": 1}
    assert flows.census().packets == 2


def test_options_of_the_ip_header_do_not_hide_the_ports(flows):
    plain = frame(b"x")
    with_options = plain[:14] + b"\x46" + plain[15:34] + bytes(4) + plain[34:]

    assert endpoints_of(with_options) == endpoints_of(plain)
    assert flows.label_packet(with_options) == flows.label_packet(plain)
    assert flows.census().sent == {"n00": 2}


@pytest.mark.parametrize("length", [0, 13, 14, 20, 33, 37])
def test_truncated_frame_is_attributed_to_no_node(flows, length):
    flows.label_packet(frame(b"x")[:length])

    found = flows.census()
    assert (found.packets, found.sent, found.received) == (1, {}, {})


def segments(*told, begun=False):
    stream = Stream(is_begun=begun)
    return [stream.segment(one, 1) for one in told]


def test_retransmitted_stream_bytes_are_counted_once(flows):
    data = Segment(HERE, THERE, ACK, b"12345")
    sent = segments(
        Segment(HERE, THERE, SYN), data, data, Segment(HERE, THERE, FIN | ACK)
    )

    for one in (*sent[:2], sent[1], *sent[2:]):
        flows.label_packet(one)

    assert flows.census().stream_sent == {"n00": 10}


def test_syn_and_fin_do_not_count_as_stream_bytes(flows):
    ending = Segment(HERE, THERE, FIN | ACK)
    for one in segments(Segment(HERE, THERE, SYN), ending, Segment(HERE, THERE, ACK)):
        flows.label_packet(one)

    assert flows.census().stream_sent == {"n00": 0}


def test_data_sent_to_a_closed_socket_is_not_counted_as_received(flows):
    for one in segments(
        Segment(THERE, HERE, ACK, b"hello"),
        Segment(HERE, THERE, ACK, b"123"),
        Segment(THERE, HERE, FIN | ACK),
        Segment(HERE, THERE, ACK, b"too late"),
        Segment(THERE, HERE, RST),
        begun=True,
    ):
        flows.label_packet(one)

    assert flows.census().stream_sent == {"n00": 11, "n01": 5}
    assert flows.census().stream_received == {"n00": 5, "n01": 3}


def test_data_acknowledged_by_a_reset_counts_as_received(flows):
    for one in segments(
        Segment(THERE, HERE, ACK, b"hello"),
        Segment(HERE, THERE, ACK, b"123"),
        Segment(THERE, HERE, RST | ACK),
        begun=True,
    ):
        flows.label_packet(one)

    assert flows.census().stream_received == {"n00": 5, "n01": 3}


def test_stream_from_an_ephemeral_port_is_attributed_by_host(flows):
    (one,) = segments(Segment((HERE[0], 50_000), THERE, ACK, b"123"), begun=True)

    flows.label_packet(one)

    assert flows.census().stream_sent == {"n00": 3}


def test_stream_on_a_shared_host_is_attributed_by_source_port():
    nodes = {("127.0.0.1", 7000): "n00", ("127.0.0.1", 7001): "n01"}
    flows = FlowTable(Names(nodes, {("127.0.0.1", 50_000): "n00"}))
    here = ("127.0.0.1", 50_000)
    (one,) = segments(Segment(here, ("127.0.0.1", 7001), ACK, b"12"), begun=True)

    flows.label_packet(one)

    assert flows.census().stream_sent == {"n00": 2}
    assert flows.census().stream_received == {"n01": 2}


def test_counts_stay_exact_beyond_the_flow_limit(flows, monkeypatch):
    monkeypatch.setattr(census, "MAX_FLOWS", 10)

    for port in range(1, 101):
        flows.label_packet(frame(b"x", ("127.9.9.9", port), THERE))

    assert flows.census().received == {"n01": 100}
