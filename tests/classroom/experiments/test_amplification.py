"""Amplification factors, measured on packets, with and without the defense."""

import pytest

from p2pkit import Cluster
from p2pkit.attacks.spoofing import KademliaProber
from p2pkit.classroom.experiments.amplification import (
    RESTRAINED,
    kademlia_levers,
    measure_probes,
    other_amplification,
)
from p2pkit.protocols import Kademlia
from p2pkit.protocols.kademlia import messages as m

pytestmark = pytest.mark.sockets


AMPLIFYING_QUERIES = {"FindNode", "GetPeers, none", "GetPeers, 50", "Get, none",
                      "Get, 900 bytes", "SampleInfohashes"}  # fmt: skip


def test_standard_dht_node_amplifies_about_tenfold() -> None:
    found = {one.query: one for one in kademlia_levers(7)}

    assert {
        name for name, one in found.items() if one.ip_factor > 1.5
    } == AMPLIFYING_QUERIES
    assert found["Get, 900 bytes"].ip_factor > 10
    assert 5 < found["GetPeers, 50"].ip_factor < 7
    assert found["Ping"].ip_factor < 1
    assert found["AnnouncePeer"].ip_factor < 1


@pytest.mark.slow
def test_defense_keeps_amplification_below_one() -> None:
    found = kademlia_levers(7, **RESTRAINED)

    assert len(found) == 8
    assert max(one.ip_factor for one in found) < 1
    assert all(one.received_bytes < one.sent_bytes for one in found)


def test_swim_and_gnutella_barely_amplify() -> None:
    found = {one.protocol: one for one in other_amplification(7)}

    assert set(found) == {"SWIM", "Gnutella"}
    assert all(0 < one.ip_factor < 1.1 for one in found.values())


@pytest.mark.slow
def test_amplification_factors_match_the_captured_bytes() -> None:
    tid, key = b"1234", 5
    probes = [
        ("Ping", 1, lambda it: m.Ping(tid, it, False)),
        ("FindNode", 1, lambda it: m.FindNode(tid, it, False, key)),
        ("Get", 2, lambda it: m.Get(tid, it, False, key)),
    ]
    with Cluster(Kademlia, 8, 2, seed=7, progress="none") as cluster:
        cluster.wait_ready()
        with cluster.capture() as packets:
            found = list(measure_probes(cluster, "Kademlia", KademliaProber, probes))
        names = [one.name for one in cluster.attackers]
        table = packets.table()

    for lever, name in zip(found, names, strict=True):
        sent, received = table[table.source == name], table[table.destination == name]
        assert (len(sent), sent.payload_bytes.sum()) == (lever.sent, lever.sent_bytes)
        assert len(received) == lever.received > 0
        assert received.payload_bytes.sum() == lever.received_bytes
        layers = ["network_bytes", "transport_bytes", "payload_bytes"]
        factor = received[layers].sum().sum() / sent[layers].sum().sum()
        assert lever.ip_factor == pytest.approx(factor)
