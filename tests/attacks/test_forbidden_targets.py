"""Attackers try to get a packet out of their cluster, and none gets out."""

import socket
from collections.abc import Iterator
from contextlib import ExitStack, suppress

import pytest

from p2pkit import Cluster
from p2pkit.core import Address, ClusterError, ForbiddenTarget, TransportError
from p2pkit.core.addresses import OUTSIDE_CLUSTER
from p2pkit.faults import Packet, Verdict
from p2pkit.protocols import Kademlia
from tests.attacks.trap import Trap
from tests.support.trespasser import Errand, Go, Trespasser

pytestmark = pytest.mark.sockets


class Duplicator:
    """A fault rule that duplicates every packet and delays one copy."""

    def judge(self, packet: Packet, rng: object) -> Verdict:
        return Verdict((0.0, 0.02))


@pytest.fixture
def traps() -> Iterator[list[Trap]]:
    with ExitStack() as stack:
        found = [Trap("127.0.0.1"), Trap("127.255.7.7")]
        with suppress(TransportError):  # a machine without IPv6 has no such trap
            found.append(Trap("::1"))
        for one in found:
            stack.callback(one.close)
        yield found


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(Errand, nodes=4, processes=2, seed=7) as cluster:
        cluster.add_attackers(Trespasser, 2)
        yield cluster


def outside_addresses(traps: list[Trap], cluster: Cluster) -> list[Address]:
    """Return addresses outside the cluster, in various notations."""
    host, port = cluster.addresses[0]
    return [
        *(one.address for one in traps),
        (host, port + 1),
        (f"::ffff:{traps[1].address[0]}", traps[1].address[1]),
        ("localhost", traps[0].address[1]),
        ("2130706433", traps[0].address[1]),
        ("127.1", traps[0].address[1]),
        ("0.0.0.0", traps[0].address[1]),
        ("", traps[0].address[1]),
    ]


def refused(cluster: Cluster) -> int:
    return cluster.counters.dropped.get(OUTSIDE_CLUSTER, 0)


def test_attacker_cannot_reach_outside_by_datagram_or_stream(
    cluster: Cluster, traps: list[Trap]
) -> None:
    wanted = outside_addresses(traps, cluster)

    for one in wanted:
        cluster.attackers[0].go(one)

    cluster.wait_until(lambda it: refused(it) == 2 * len(wanted))
    cluster.advance(0.1)
    assert [one.caught() for one in traps] == [[] for _ in traps]
    assert cluster.attackers[0].closed_streams() == wanted


@pytest.mark.slow
def test_attacker_cannot_redirect_honest_nodes_outside(
    cluster: Cluster, traps: list[Trap]
) -> None:
    wanted, victim = outside_addresses(traps, cluster), cluster.honest[1]

    for one in wanted:
        cluster.attackers[1].send_away(victim.address, one)

    cluster.wait_until(lambda it: refused(it) == 2 * len(wanted))
    cluster.advance(0.1)
    assert [one.caught() for one in traps] == [[] for _ in traps]


@pytest.mark.slow
def test_duplicated_and_delayed_packets_stay_confined(
    cluster: Cluster, traps: list[Trap]
) -> None:
    wanted = outside_addresses(traps, cluster)

    with cluster.faults(Duplicator()):
        for one in wanted:
            cluster.attackers[0].go(one)
            cluster.attackers[0].send_away(cluster.honest[0].address, one)
        cluster.wait_until(lambda it: refused(it) >= 4 * len(wanted))
        cluster.advance(0.1)

    assert [one.caught() for one in traps] == [[] for _ in traps]


def test_requests_from_outside_get_no_reply(
    cluster: Cluster, traps: list[Trap]
) -> None:
    outside = traps[1]
    go = Errand.codec.encode(Go(*outside.address))

    for node in (cluster.honest[0], cluster.attackers[0]):
        outside.datagrams.sendto(go, node.address)

    cluster.wait_until(lambda it: refused(it) == 4)
    assert outside.caught() == []


@pytest.mark.slow
def test_connection_from_outside_is_closed(cluster: Cluster, traps: list[Trap]) -> None:
    with socket.socket() as stranger:
        stranger.bind(("127.255.7.8", 0))
        stranger.settimeout(5)
        stranger.connect(cluster.attackers[0].address)

        heard = b"?"
        with suppress(ConnectionResetError):
            heard = stranger.recv(100)

    assert heard in (b"", b"?")
    assert cluster.attackers[0].counters.dropped == {OUTSIDE_CLUSTER: 1}


@pytest.mark.slow
def test_stopped_nodes_address_is_forbidden_until_restart(
    cluster: Cluster,
) -> None:
    gone = cluster.honest[3]
    gone.stop()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as newcomer:
        newcomer.bind(gone.address)
        newcomer.setblocking(False)
        cluster.attackers[0].go(gone.address)
        cluster.wait_until(lambda it: refused(it) == 2)
        with pytest.raises(BlockingIOError):
            newcomer.recv(100)

    gone.restart()
    attacker = cluster.attackers[0]
    attacker.go(gone.address)

    cluster.wait_until(lambda _: gone.heard_from(attacker.address[0]) == 2)


@pytest.mark.slow
def test_attacker_reaches_all_nodes_including_later_ones(
    cluster: Cluster,
) -> None:
    (late,) = cluster.add(1)
    attacker, fellow = cluster.attackers
    everybody = [*cluster.honest, fellow]
    before = [one.heard_from(attacker.address[0]) for one in everybody]

    for one in everybody:
        attacker.go(one.address)

    def came(_: Cluster) -> bool:
        now = [one.heard_from(attacker.address[0]) for one in everybody]
        return now == [count + 2 for count in before]

    cluster.wait_until(came)
    assert late.name == "n04"
    assert refused(cluster) == 0
    assert set(cluster.targets) == set(cluster.addresses)


def test_attacker_class_cannot_be_a_clusters_protocol() -> None:
    with pytest.raises(ForbiddenTarget, match="Trespasser is an attacker"):
        Cluster(Trespasser, nodes=2, processes=1).start()


@pytest.mark.slow
def test_cluster_with_external_peers_refuses_attackers(traps: list[Trap]) -> None:
    outside = traps[0].address

    with (
        Cluster(Errand, nodes=2, processes=1, bootstrap=[outside]) as cluster,
        pytest.raises(ClusterError, match=r"make one without bootstrap="),
    ):
        cluster.add_attackers(Trespasser, 1)


def test_attacker_cannot_bootstrap_from_an_outside_address() -> None:
    with Cluster(Kademlia, nodes=2, carrier="virtual", seed=7) as cluster:
        run = cluster.run
        cluster.add_attackers(Kademlia, 1)
        order = {0: [("x00", [("127.9.9.9", 6881)])]}

        said = run.hosts.request_each("join", order, 5.0)

        assert "'127.9.9.9', 6881) is no node of this cluster" in said[0][0][1]
