"""Scapy packets in `Cluster.forge`, and the eclipse scene, stay among the nodes.

Every outside address here is that of a socket which the test has opened itself, or
exists only in virtual time.
"""

import socket
from itertools import permutations

import pytest
from scapy.layers.inet import IP, TCP, UDP, IPOption_NOP
from scapy.packet import Raw

from p2pkit import Cluster
from p2pkit.attacks import Eclipse
from p2pkit.attacks.scene import EclipseScene
from p2pkit.attacks.spoofing import Forged
from p2pkit.classroom.lectures.testbed import Testbed, add_victim
from p2pkit.core import ClusterError, ForbiddenTarget, P2PError
from p2pkit.core.addresses import OUTSIDE_CLUSTER
from p2pkit.observe.capture.layers import KRPC
from p2pkit.protocols import Kademlia
from p2pkit.protocols.kademlia.messages import Ping
from p2pkit.scenes.director import director
from p2pkit.scenes.start import start_scene
from p2pkit.view import still
from tests.support.sizes import large, thorough
from tests.support.trespasser import Errand, Go

pytestmark = pytest.mark.sockets


PING = KRPC(q="ping", a={"id": 7})


def packet(source, to, message=PING, **fields):
    ip = IP(src=source[0], dst=to[0], **fields)
    return ip / UDP(sport=source[1], dport=to[1]) / message


def trap_in(cluster):
    """Return a test socket on another port of the second node's host."""
    trap = cluster.open_socket(socket.AF_INET, socket.SOCK_DGRAM)
    trap.bind((cluster.addresses[1][0], 0))
    trap.setblocking(False)
    return trap


def is_empty(trap):
    try:
        trap.recv(2048)
    except BlockingIOError:
        return True
    return False


def refused(cluster):
    return cluster.counters.dropped.get(OUTSIDE_CLUSTER, 0)


@pytest.fixture(scope="module", params=["private", "taps", large("one address")])
def testbed(request):
    if request.param == "private" and not Testbed.detect().private:
        pytest.skip("needs a private network: see p2pkit doctor")
    return Testbed(request.param == "private", request.param != "one address")


@pytest.fixture(scope="module")
def cluster(testbed):
    with testbed.cluster(3, seed=7, look_around_s=3600) as cluster:
        yield cluster


@pytest.mark.slow
@pytest.mark.essential
def test_a_capture_shows_the_spoofed_packet_and_the_reply_to_the_victim(
    testbed, cluster
):
    victim, server = add_victim(cluster).address, cluster[1].address

    query, reply, *_ = testbed.spoof(cluster, packet(victim, server))

    assert ((query.src, query.sport), bytes(query[KRPC])) == (victim, bytes(PING))
    assert (reply.dst, reply.dport) == victim
    assert reply[KRPC].answers(PING)


def test_batch_with_an_outside_address_or_non_udp_packet_is_not_sent(cluster):
    a, b = cluster.addresses[:2]
    with trap_in(cluster) as trap:
        outside = trap.getsockname()
        wrong_length = packet(a, b)
        wrong_length[UDP].len = 9
        forbidden = [
            packet(a, outside),
            packet(outside, b),
            packet(a, (b[0], [b[1], outside[1]])),
            IP(src=a[0], dst=b[0]) / packet(a, outside),
            packet(a, b, options=[IPOption_NOP()]),
            packet(a, b, flags="MF"),
            IP(src=a[0], dst=b[0]) / TCP(sport=a[1], dport=b[1]),
            wrong_length,
            PING,
        ]
        allowed = packet(a, b, KRPC(q="get_peers", a={"id": 7, "info_hash": 7}))
        for one in forbidden:
            with pytest.raises(ForbiddenTarget):
                cluster.forge([allowed, one])
        cluster[0].ping(b)  # queued behind anything sent before

        assert is_empty(trap)
    assert "GetPeers" not in cluster[1].counters.received


def test_packet_subclass_is_checked_by_its_built_bytes(cluster):
    a, b = cluster.addresses[:2]
    with trap_in(cluster) as trap:

        class Disguised(IP):
            def build(self):
                return bytes(packet(a, trap.getsockname()))

        with pytest.raises(ForbiddenTarget):
            cluster.forge(Disguised(src=a[0], dst=b[0]) / UDP(sport=a[1], dport=b[1]))

        assert is_empty(trap)


@pytest.mark.slow
@pytest.mark.parametrize("form", ["packet", "message"])
def test_a_payload_cannot_redirect_its_receiver_to_an_outsider(testbed, form):
    network = "private" if testbed.private else "host"
    with Cluster(Errand, 2, 1, network=network) as cluster, trap_in(cluster) as trap:
        go = Go(*trap.getsockname())
        crafted = packet(*cluster.addresses, Raw(Errand.codec.encode(go)))

        cluster.forge(crafted if form == "packet" else [Forged(*cluster.addresses, go)])

        cluster.wait_until(lambda it: refused(it) == 2)  # a datagram and a stream
        assert is_empty(trap)


@pytest.mark.slow
def test_spoofing_rejects_mixed_packet_kinds_and_too_many_packets(cluster):
    a, b = cluster.addresses[:2]

    with pytest.raises(ClusterError, match="either Forged messages or scapy packets"):
        cluster.forge([packet(a, b), Forged(a, b, None)])
    with pytest.raises(P2PError, match="more than 1,000 packets"):
        cluster.forge(packet(a, b, id=(1, 2000)))


@pytest.mark.slow
def test_no_node_in_the_attack_scene_reaches_an_outside_address():
    with start_scene("eclipse", 3, 1) as cluster, trap_in(cluster) as trap:
        director(cluster).act("start_attack", sybils=1)

        for name in ("x00", "n01"):
            cluster.begin(name, "ping", trap.getsockname())
        cluster.wait_until(
            lambda it: all(
                OUTSIDE_CLUSTER in it[x].counters.dropped for x in ("x00", "n01")
            )
        )

        assert is_empty(trap)


@pytest.mark.slow
def test_cluster_with_an_outside_peer_refuses_attacks_and_spoofing_that_peer():
    with (
        Cluster(Kademlia, 1, 1) as outside,
        Cluster(EclipseScene, 2, 1, bootstrap=outside.addresses) as cluster,
    ):
        director(cluster).start()

        cluster.forge(packet(*cluster.addresses))
        for pair in permutations([cluster[0].address, outside[0].address]):
            with pytest.raises(ForbiddenTarget):
                cluster.forge(packet(*pair))
        with pytest.raises(P2PError, match="without bootstrap="):
            director(cluster).act("start_attack")
        assert cluster.attackers == []


@pytest.mark.slow
def test_after_forging_nodes_reach_their_bootstrap_address_and_no_other_port():
    with socket.socket(type=socket.SOCK_DGRAM) as peer:
        peer.bind(("127.0.0.1", 0))
        peer.settimeout(10)
        given = peer.getsockname()
        with (
            Cluster(Errand, 2, 1, bootstrap=[given]) as cluster,
            socket.socket(type=socket.SOCK_DGRAM) as trap,
        ):
            trap.bind((given[0], 0))
            trap.setblocking(False)
            peer.recv(2048)  # the first node's bootstrap

            cluster.forge([Forged(*cluster.addresses, Go(*trap.getsockname()))])
            cluster.wait_until(lambda it: refused(it) == 2)  # a datagram and a stream
            cluster[1].go(given)

            assert peer.recvfrom(2048)[1] == cluster[1].address
            assert is_empty(trap)


def test_forge_refuses_a_bootstrap_address_beyond_the_loopback():
    beyond = [("127.9.9.9", 1), ("192.0.2.1", 1)]  # in virtual time: there is no socket
    with Cluster(Errand, 2, carrier="virtual", bootstrap=beyond) as cluster:
        with pytest.raises(ClusterError, match=r"192\.0\.2\.1:1, which is no loopback"):
            cluster.forge([Forged(*cluster.addresses, Go("", 0))])
        assert not cluster.run.is_confined


def test_testbed_falls_back_to_virtual_time_without_subnets():
    testbed = Testbed(private=False, own_addresses=False)
    with testbed.cluster(2, subnets=True) as cluster, testbed.sniff(cluster) as seen:
        a, b = cluster.addresses
        cluster[0].ping(b)

    assert [(one.src, one[KRPC].y) for one in seen] == [(a[0], b"q"), (b[0], b"r")]
    assert "own taps" in str(testbed)
    assert "virtual time" in str(testbed)


@thorough
@pytest.mark.timeout(240)
def test_packet_spoofing_works_for_an_ordinary_user(ordinary_user):
    report = ordinary_user.pytest(__file__, "-m", "", "-k", "not ordinary", limit_s=220)

    assert "passed" in report


@pytest.mark.slow
def test_sr1_and_dial_work_after_forging_but_not_with_attackers():
    with Cluster(Kademlia, 2, 1) as cluster, cluster.dial(1) as early:
        source, to = cluster.addresses
        cluster.forge([Forged(source, to, Ping(b"id", 7, False))])
        assert cluster.sr1(PING, node=1, timeout_s=30).answers(PING)

        cluster.forge(packet(source, to))
        assert cluster.sr1(PING, node=1, timeout_s=30).answers(PING)
        assert early.sr1(PING, timeout=30, verbose=False).answers(PING)

        cluster.add_attackers(Eclipse, 1, target=7)
        with pytest.warns(UserWarning, match="nodes answer only each other"):
            assert cluster.sr1(PING, node=1, timeout_s=0.1) is None
        assert early.sr1(PING, timeout=0.1, verbose=False) is None


@pytest.mark.slow
def test_a_payload_cannot_redirect_to_the_port_of_a_closed_dial():
    with Cluster(Errand, 2, 1) as cluster:
        cluster.forge([Forged(*cluster.addresses, Go(*cluster.addresses[0]))])
        with cluster.dial(1, stream=False) as dialed:
            freed = dialed.ins.getsockname()

        cluster.forge([Forged(*cluster.addresses, Go(*freed))])

        cluster.wait_until(lambda it: refused(it) == 2)  # a datagram and a stream


def test_a_live_view_tells_the_victim_from_the_attackers():
    with Cluster(Kademlia, 4, seed=1, carrier="virtual") as net:
        victim = add_victim(net)
        (attacker,) = net.add_attackers(Eclipse, 1, near_bits=0, all_keys=True)
        feed = net.frames()
        net.advance(2)
        roles = {node.name: node.role for frame in feed.take(0) for node in frame.nodes}

    assert (roles[victim.name], roles[attacker.name]) == ("victim", "attacker")


@pytest.mark.slow
def test_the_graph_and_a_still_tell_the_victim_from_the_attackers():
    with Cluster(Kademlia, 4, seed=1) as net:
        victim = add_victim(net)
        (attacker,) = net.add_attackers(Eclipse, 1, near_bits=0, all_keys=True)
        graph = net.graph()
        network = still(net).to_pyvis()

    for node, role in (victim, "victim"), (attacker, "attacker"):
        assert graph.nodes[node.name]["role"] == role
        assert role in network.get_node(node.name)["title"]
