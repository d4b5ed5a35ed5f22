"""The bundled sample captures are small, complete and fully dissected."""

import shutil
from typing import Any

import pytest

from p2pkit.classroom.lectures import sample_captures
from p2pkit.core import CaptureError
from p2pkit.observe.capture import Packets
from p2pkit.observe.capture import packets as samples
from p2pkit.protocols import Swim
from tests.support.wireshark import complaints, needs_tshark

pytest.importorskip("scapy", reason="scapy is not installed: pip install scapy")

from scapy.layers.inet import TCP, UDP
from scapy.packet import NoPayload, Raw

LIMIT_BYTES = 300_000
TSHARK_FILTERS = {
    "forged": ("udp && !bt-dht",),
    "kademlia": ("udp && !bt-dht",),
    "gnutella": ("_ws.expert.group == 0x07000000", "-d", "tcp.port==6346,gnutella"),
}
"""Per sample, a display filter that must match nothing, then tshark options."""


def test_every_sample_generator_has_a_sample() -> None:
    assert samples.names() == sorted(sample_captures.SAMPLES)


def test_sample_captures_stay_within_their_total_size_limit() -> None:
    assert (
        sum(one.stat().st_size for one in samples.SAMPLE_FOLDER.iterdir()) < LIMIT_BYTES
    )


def test_unknown_sample_name_raises() -> None:
    with pytest.raises(CaptureError, match="no sample 'tor'; there are forged, gnut"):
        Packets.sample("tor")


@pytest.mark.slow
@pytest.mark.parametrize("name", samples.names())
def test_sample_is_complete_and_every_datagram_is_dissected(name: str) -> None:
    packets = Packets.sample(name)

    assert packets.balance.closes is (name != "forged")
    assert {
        one for one in packets.table()["source"] if not one.startswith("n")
    } == set()
    carried: list[Any] = [one[UDP].payload for one in packets[:] if UDP in one]
    streamed = [one[TCP].payload for one in packets[:] if TCP in one]
    assert any(type(one) is not NoPayload for one in carried + streamed)
    assert not [one for one in carried if isinstance(one, Raw)]


@pytest.mark.parametrize("name", samples.names())
def test_ledger_accounts_for_all_bytes_and_names_spoofed_ones(name: str) -> None:
    ledger = Packets.sample(name).ledger()

    assert ledger.residue_bytes == 0
    assert ("forged" in str(ledger)) is (name == "forged")


def test_spoofed_packets_are_not_counted_as_sent_by_nodes() -> None:
    balance = Packets.sample("forged").balance

    assert balance.from_nodes - balance.sent == 2
    assert balance.to_nodes == balance.received


@pytest.mark.slow
@needs_tshark
@pytest.mark.parametrize("name", TSHARK_FILTERS)
def test_wireshark_finds_nothing_wrong_with_a_sample(name: str) -> None:
    which, *options = TSHARK_FILTERS[name]

    assert complaints(samples.sample_path(name), which, *options) == []


@pytest.mark.parametrize(
    ("name", "protocol"),
    [
        ("kademlia", None),
        ("kademlia", "swim"),
        ("swim", Swim),
        ("gnutella", "gnutella"),
    ],
)
def test_capture_without_a_note_gets_the_same_layers(name, protocol, tmp_path):
    ours = Packets.sample(name)
    foreign = Packets.open(shutil.copy(ours.path, tmp_path))
    foreign.protocol = protocol
    some = ours.messages().packet[:40].tolist()

    found = [foreign[number].layers() for number in some]

    assert found
    assert found == [ours[number].layers() for number in some]
