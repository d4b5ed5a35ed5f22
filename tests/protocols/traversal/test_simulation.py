"""Protocols traverse NATs, even when relays fail and packets are lost."""

from random import Random

import pytest

from p2pkit import Cluster
from p2pkit.classroom.experiments.routers import keep_alive, matrix, street
from p2pkit.cluster import Router
from p2pkit.core import ClusterError, Delivered
from p2pkit.faults import Link, OneWayCut, Uniform
from p2pkit.harness.zoo import BUGS, WHOLE, without
from p2pkit.protocols import (
    Kademlia,
    Plumtree,
    Rumor,
    Swim,
    TraversalConfig,
    Turn,
)
from p2pkit.protocols.traversal.messages import Allocated, LayerCodec, Punch, Register
from p2pkit.protocols.traversal.relayed import TurnClient
from p2pkit.sim import Simulation
from p2pkit.systems.bittorrent.protocol import BitTorrent
from tests.support.talker import Talker

MIXED = {"symmetric": 1 / 3, "port-restricted": 1 / 3}


def nat_cluster(kind, nodes=9, routers=MIXED, **options):
    return Cluster(kind, nodes, seed=7, carrier="virtual", routers=routers, **options)


@pytest.mark.parametrize(("traversal", "told"), [(True, 9), (False, 4)])
def test_rumor_reaches_nodes_behind_nats_only_with_traversal(traversal, told):
    with nat_cluster(Rumor, traversal=traversal, k=8) as cluster:
        rumor = cluster[8].publish(b"news")

        cluster.advance(20)

        assert sum(one.knows(rumor) for one in cluster) == told


@pytest.mark.slow
def test_stream_broadcast_reaches_all_after_a_failure_and_idle_time():
    with nat_cluster(Plumtree).wait_ready() as cluster:
        cluster.kill(4)
        cluster.advance(70)

        cluster[8].broadcast(b"news")
        cluster.advance(5)

        assert len({one.node for one in cluster.trace.of(Delivered)}) == 8


def test_members_using_datagrams_and_streams_reach_each_other():
    with nat_cluster(Swim).wait_ready() as cluster:
        cluster.advance(40)

        assert {len(one.edges) for one in cluster.snapshot().nodes} == {8}


def test_relayed_stream_stays_intact_on_an_unreliable_link():
    link = Link(loss=0.1, duplication=0.1, corruption=0.05, latency=Uniform(0.01, 0.1))
    data = Random(7).randbytes(200_000)
    with nat_cluster(BitTorrent, 3, {"symmetric": [1, 2]}, link=link) as cluster:
        assert cluster[2].fetch(cluster[1].share("film", data)) == data

        assert cluster.routers.traffic().relayed_share > 0.95


def test_any_reachable_node_relays_and_a_dead_one_is_replaced():
    meet = TraversalConfig(rendezvous=(("198.18.0.1", 6881),))
    with nat_cluster(Rumor, 30, {"symmetric": [1, 2]}, traversal=meet) as cluster:
        for _ in range(2):
            assert cluster.routers.path(1, 2) == "relayed"
            (relay,) = cluster.routers.traffic().relays
            assert relay != "n00"
            cluster.kill(relay)
            cluster.advance(15)


def arrives(cluster, source, target, within_s=2.0):
    before = cluster[target].heard()
    cluster[source].say(cluster[target].address)
    cluster.advance(within_s)
    return cluster[target].heard() > before


@pytest.mark.parametrize("pair", [(7, 8), (4, 8), (8, 4)])
def test_pair_that_cannot_hole_punch_is_relayed_without_a_timeout(pair):
    with nat_cluster(Talker, traversal=TraversalConfig(resend_s=1.0)) as cluster:
        cluster.advance(1)

        assert arrives(cluster, *pair, within_s=0.2)


@pytest.mark.parametrize("cut", [(3, 4), (4, 3)])
def test_a_one_way_path_is_relayed_until_it_works_both_ways(cut):
    with nat_cluster(Talker, 5, {"full-cone": [3, 4]}) as cluster:
        with cluster.faults(OneWayCut(*([cluster[i].address] for i in cut))):
            assert arrives(cluster, 3, 4)
            assert arrives(cluster, 4, 3)
            assert cluster.routers.path(3, 4) == "relayed"

        assert all(arrives(cluster, 3, 4) for _ in range(6))
        assert cluster.routers.path(3, 4) == "direct"


@pytest.mark.parametrize(
    ("kind", "password"), [(Punch, "wrong"), (Register, "wrong"), (Punch, "p2pkit")]
)  # the last replays a valid punch from another address
def test_attacker_cannot_hijack_another_nodes_address(kind, password):
    codec = LayerCodec(Talker.codec, TraversalConfig(password=password))
    with nat_cluster(Talker) as cluster:
        cluster.advance(1)

        for i in range(3):
            cluster[8].send_raw(
                cluster[i].address, codec.encode(kind(cluster[4].address))
            )
        cluster.advance(1)

        assert arrives(cluster, 0, 4)


@pytest.mark.parametrize("seed", range(5))
def test_all_nat_types_connect_under_twenty_percent_loss(seed):
    with street(seed, carrier="virtual", link=Link(loss=0.2)) as cluster:
        assert "none" not in matrix(cluster).values()


def test_refused_permission_does_not_break_other_relayed_paths():
    with nat_cluster(Talker, traversal=TraversalConfig(max_peers=1)) as cluster:
        assert arrives(cluster, 8, 7)

        assert not arrives(cluster, 8, 6)

        assert arrives(cluster, 7, 8)
        assert len(list(cluster.trace.of(Allocated))) == 1


def test_queued_messages_survive_dead_relays():
    meet = TraversalConfig(rendezvous=(("198.18.0.1", 6881),))
    with nat_cluster(Talker, 9, {"symmetric": 2 / 3}, traversal=meet) as cluster:
        cluster.advance(1)
        cluster.kill([1, 2])

        for i in range(3, 8):
            cluster[i].say(cluster[8].address)
        cluster.advance(6)

        assert cluster[8].heard() == 5


def test_no_relay_is_asked_again_while_another_is_untried():
    sim, relays = Simulation(seed=7), [(f"192.0.2.{i}", 7) for i in (1, 2, 3)]
    ctx = sim.add("client", Turn, ("192.0.2.9", 7)).protocol.ctx
    client, asked = TurnClient(ctx, TraversalConfig(), Talker.codec), []

    for _ in range(6):
        client.permit_peer(("192.0.2.8", 7), relays, pytest.fail)
        asked.append(client.server)
        sim.advance(3)

    assert asked == relays * 2


@pytest.mark.parametrize("pair", [(3, 4), (4, 3)])
@pytest.mark.parametrize(
    "fault", ["kill relay", "restart relay", "restart n03", "restart n04"]
)
def test_call_survives_a_fault_on_its_relayed_path(fault, pair):
    with nat_cluster(Kademlia, 5, {"symmetric": [3, 4]}) as cluster:
        assert cluster.routers.path(3, 4) == "relayed"
        (relay,) = cluster.routers.traffic().relays
        verb, whom = fault.replace("relay", relay).split()

        getattr(cluster, verb)(whom)

        caller, called = (cluster[i] for i in pair)
        assert caller.ping(called.address) == called.id


def test_rendezvous_is_distributed_and_survives_public_node_failures():
    with nat_cluster(Rumor, 40, {"port-restricted": 0.75}) as cluster:
        assert {cluster.routers.path(10, i) for i in range(12, 40)} == {"direct"}
        assert sum("Introduce" in one.counters.received for one in cluster) >= 7

        cluster.kill(range(6))
        cluster.advance(35)

        assert {cluster.routers.path(11, i) for i in range(12, 40)} == {"direct"}


@pytest.mark.slow
def test_allocation_is_refreshed_for_an_hour_and_released_when_idle():
    with nat_cluster(Rumor, 3, {"symmetric": [1, 2]}, round_s=3600) as cluster:
        for _ in range(40):  # permissions, the allocation and the nonce all expire
            assert cluster.routers.path(1, 2) == "relayed"
            cluster.advance(100)
        assert len(list(cluster.trace.of(Allocated))) == 1

        cluster.advance(100)

        assert cluster.routers.traffic().relays == {}


def test_traversal_needs_at_least_one_rendezvous_node():
    with nat_cluster(Rumor) as cluster:
        cluster.kill([0, 1])
        assert cluster.routers.path(3, 4) == "direct"

        cluster.kill(2)
        assert cluster.routers.path(3, 5) == "none"


def test_partition_applies_to_nodes_behind_nats():
    with nat_cluster(Rumor) as cluster:
        cluster.partition([[0, 1, 2, 3], [4]])
        assert cluster.routers.path(3, 4) == "none"

        cluster.heal()
        cluster.advance(10)
        assert cluster.routers.path(3, 4) == "direct"


def test_node_is_reachable_while_its_nat_mapping_lasts():
    (often, dear), (rarely, cheap) = keep_alive(20), keep_alive(120)

    assert (often, rarely) == (1.0, 30 / 120)
    assert dear / cheap == pytest.approx(6, rel=0.01)


def test_watched_run_is_identical_and_shows_only_known_nodes():
    with nat_cluster(Kademlia) as plain, nat_cluster(Kademlia) as watched:
        plain[8].put(b"hello")
        with watched.messages() as window:
            watched[8].put(b"hello")

        assert plain.trace.digest() == watched.trace.digest()
        assert {one.target for one in window.flights} <= {one.name for one in plain}


@pytest.mark.slow
def test_trial_passes_only_with_every_safeguard():
    assert WHOLE["routers"].seeds(range(2)).failed == []
    assert all(
        without("routers", one).seeds(range(1)).failed for one in BUGS["routers"]
    )


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({"routers": {"cone": 0.5}}, "one of full-cone"),
        ({"routers": {"symmetric": 2}}, "invalid share"),
        ({"routers": {"symmetric": 0.7, "full-cone": 0.7}}, "invalid share"),
        ({"routers": {"symmetric": 1.0}}, "leave one public"),
        ({"routers": {"symmetric": [9]}}, "no node 9"),
        ({"routers": {"symmetric": [1], "full-cone": [1]}}, "two routers"),
        ({"routers": Router("symmetric", [])}, "1 to 250 nodes"),
        ({"routers": "symmetric"}, "routers are given as"),
        ({"traversal": "yes"}, "True, False or"),
        ({"carrier": "real"}, 'network="private"'),
    ],
)
def test_rejects_invalid_nat_configurations(options, said):
    with pytest.raises(ClusterError, match=said):
        Cluster(Rumor, 9, **{"carrier": "virtual", "routers": MIXED} | options)
