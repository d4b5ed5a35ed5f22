"""Send and receive records are paired into flights despite loss and duplication."""

import random

import pytest

from p2pkit.core import Observation, format_address
from p2pkit.observe.frames import MessageTransit, decoded, pair
from tests.support.pinger import Ping, Pinger

ONE, TWO = ("127.1.0.1", 6881), ("127.1.1.1", 6881)
NAMES = {ONE: "n00", TWO: "n01"}


def name_of(address):
    return NAMES.get(address) or format_address(address)


def sent(at_s, data=b"x", node="n00", to=TWO):
    return Observation(at_s, node, to, "sent", "Ping", data)


def received(at_s, data=b"x", node="n01", sender=ONE):
    return Observation(at_s, node, sender, "heard", "Ping", data)


def lost(at_s, reason, data=b"x", node="n00", peer=TWO):
    return Observation(at_s, node, peer, "lost", "", data, reason)


def times(flights):
    return [(one.sent_s, one.heard_s, one.lost) for one in flights]


def test_send_and_receive_events_are_paired_into_one_message_record():
    flights = pair([received(1.2), sent(1.0)], name_of)

    assert flights == [MessageTransit(1.0, 1.2, "n00", "n01", "Ping", b"x")]


def test_message_in_transit_has_no_arrival_time():
    assert times(pair([sent(1.0)], name_of)) == [(1.0, None, "")]


def test_arrival_is_paired_with_the_retransmission():
    seen = [sent(1.0), lost(1.0, "loss"), sent(1.5), received(1.6)]

    assert times(pair(seen, name_of)) == [(1.0, None, "loss"), (1.5, 1.6, "")]


def test_duplicate_arrival_has_no_send_time():
    seen = [sent(1.0), received(1.1), received(1.2)]

    assert times(pair(seen, name_of)) == [(1.0, 1.1, ""), (None, 1.2, "")]


def test_drop_at_the_receiver_records_its_reason():
    refused = lost(1.1, "too hot", node="n01", peer=ONE)

    assert times(pair([sent(1.0), refused], name_of)) == [(1.0, None, "too hot")]
    seen = [sent(1.0), received(1.1), refused]
    assert times(pair(seen, name_of)) == [(1.0, 1.1, "too hot")]


def test_pairing_tolerates_small_clock_skew():
    assert times(pair([received(0.999), sent(1.0)], name_of)) == [(1.0, 0.999, "")]


def test_external_peer_is_named_by_its_address():
    (flight,) = pair([received(1.0, sender=("127.0.0.1", 5))], name_of)

    assert (flight.source, flight.target) == ("127.0.0.1:5", "n01")


@pytest.mark.parametrize("seed", range(20))
def test_pairs_many_identical_messages_under_loss(seed):
    rng = random.Random(seed)
    truth, seen = [], []
    for number in range(200):
        at_s = number * 0.01
        data = bytes([rng.randrange(3)])  # many identical payloads
        is_lost = rng.random() < 0.5
        arrival = lost(at_s, "loss", data) if is_lost else received(at_s + 0.004, data)
        seen += [sent(at_s, data), arrival]
        truth.append((at_s, None if is_lost else at_s + 0.004))

    flights = pair(seen, name_of)

    assert [(one.sent_s, one.heard_s) for one in flights] == truth, seed


def test_decoded_message_lists_each_field():
    data = Pinger.codec.encode(Ping(5, b"\x01" * 40))
    flight = MessageTransit(1.0, None, "n00", "n01", "Ping", data)

    text = decoded(flight, Pinger.codec)

    assert text == f"Ping\n  number = 5\n  sender = {'01' * 24}... (40 bytes)"


def test_decoded_message_reports_undecodable_bytes():
    flight = MessageTransit(1.0, None, "n00", "n01", "", b"\xff")

    assert "1 bytes that do not decode" in decoded(flight, Pinger.codec)
