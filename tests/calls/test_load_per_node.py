"""The load per node equals what the nodes have counted, and adds up to the calls."""

import gc
import pickle
import weakref
from collections import Counter
from contextlib import suppress

import pytest
from scapy.layers.inet import IP
from scapy.packet import Raw

from p2pkit import Cluster, measure_cost, protocols, textbook
from p2pkit.core import (
    CaptureError,
    Message,
    MsgpackCodec,
    P2PError,
    Protocol,
    topologies,
)
from p2pkit.faults import Link, Uniform
from tests.calls.generated_programs import seeds
from tests.support.private_network import needs_private_network

NODES = 12
UDP_HEADER_BYTES = 14 + 20 + 8
COLUMNS = [
    "sent_messages",
    "received_messages",
    "for_others",
    "sent_bytes",
    "received_bytes",
]
LINKS = {"topology": topologies.barabasi_albert(NODES, 2, 1)}
DESIGNS = {
    "flood": (textbook.Flooding, LINKS),
    "walkers": (textbook.RandomWalk, LINKS),
    "DHT": (textbook.Kademlia, {"k": 3}),
}
VIRTUAL = {"carrier": "virtual"}
SOCKETS = pytest.param({"processes": 2}, marks=[pytest.mark.sockets, pytest.mark.slow])
on_both_backends = pytest.mark.parametrize(
    "backend", [VIRTUAL, SOCKETS], ids=["virtual", "sockets"]
)


class CountingContext:
    """A node's context that counts what the node sends."""

    def __init__(self, ctx, count):
        self._ctx = ctx
        self._count = count

    def send(self, peer, message):
        self._count("sent", message)
        return self._ctx.send(peer, message)

    def __getattr__(self, name):
        return getattr(self._ctx, name)


def counting(kind):
    """Return a class whose nodes count their messages and bytes."""

    class Counting(kind):
        def __init__(self, ctx, config):
            self.counts = Counter()
            super().__init__(CountingContext(ctx, self._count), config)
            receive = self.receive  # with the replies, which never reach the method

            def count_and_receive(sender, message):
                self._count("received", message)
                return receive(sender, message)

            self.receive = count_and_receive

        def _count(self, way, message):
            size_bytes = len(self.codec.encode(message)) + UDP_HEADER_BYTES
            self.counts.update({f"{way}_messages": 1, f"{way}_bytes": size_bytes})

        def holds(self, key):
            return key in self.values

        def take_counts(self):
            counts = dict(self.counts)
            self.counts.clear()
            return counts

    return Counting


def prepare(kind, cluster):
    """Store a song; return a call that looks for it, and the nodes that lack it."""
    *others, owner = cluster
    if kind is textbook.Kademlia:
        key = owner.put(b"song")
        # On sockets, the ports decide which nodes hold it and so would send nothing.
        others = [node for node in others if not node.holds(key)]
        return lambda node: node.get(key), others
    owner.share("song")
    options = {"walkers": 4, "ttl": 12} if kind is textbook.RandomWalk else {}
    return lambda node: node.search("song", wait_s=0.3, **options), others


def rows_of(cost):
    return cost.per_node().set_index("node").to_dict("index")


def row(**counts):
    return dict.fromkeys(COLUMNS, 0) | counts


def assert_totals_agree(cost):
    assert cost.per_node().sent_messages.sum() == cost.calls().messages.sum() > 0
    assert cost.per_node().sent_bytes.sum() == cost.calls().sent_bytes.sum()


def compare(design, backend, seed, **faults):
    """Check a block of three callers against the nodes' counters; return its cost."""
    kind, settings = DESIGNS[design]
    options = {"seed": seed, "progress": "none", **settings, **backend}
    with Cluster(counting(kind), NODES, **options) as cluster:
        with measure_cost(cluster.wait_ready()):  # waits for what a put sets off
            call, callers = prepare(kind, cluster)
        cluster.link(Link(latency=Uniform(0.005, 0.02), **faults))
        expected = {node.name: Counter(row()) for node in cluster}
        for node in cluster:
            node.take_counts()
        with measure_cost(cluster) as cost:
            for caller in callers[:3]:
                with suppress(P2PError):
                    call(caller)
                # On sockets, the counters could not tell overlapping calls apart.
                if not cluster.run.is_virtual:
                    break
                cluster.advance(30)
                add_counts(expected, cluster, caller)
        add_counts(expected, cluster, caller)

    assert rows_of(cost) == {name: dict(counts) for name, counts in expected.items()}
    assert_totals_agree(cost)
    return cost


def add_counts(expected, cluster, caller):
    for node in cluster:
        counts = Counter(node.take_counts())
        if node.name != caller.name:
            counts["for_others"] = counts["received_messages"]
        expected[node.name].update(counts)


@pytest.mark.parametrize("seeds", seeds(3, 30, 3))
@pytest.mark.parametrize("design", DESIGNS)
def test_equals_the_nodes_counters_under_loss(design, seeds):
    lost = 0
    for seed in seeds:
        cost = compare(design, VIRTUAL, seed, loss=0.15)
        calls = cost.calls()
        arrived = calls.messages.sum() - calls.lost.sum()
        assert cost.per_node().received_messages.sum() == arrived
        lost += calls.lost.sum()

    assert lost


@pytest.mark.slow
@pytest.mark.sockets
@pytest.mark.parametrize("design", DESIGNS)
def test_equals_the_nodes_counters_on_sockets(design):
    compare(design, {"processes": 2}, seed=1, loss=0.15)


@on_both_backends
def test_a_duplicated_message_is_sent_once_and_received_twice(backend):
    load = compare("flood", backend, seed=1, duplication=0.5).per_node()

    assert load.received_messages.sum() > load.sent_messages.sum()


class Note(Message, frozen=True):
    pass


class Notes(Protocol):
    codec = MsgpackCodec(Note)
    topology = None

    def tell(self, *peers):
        for peer in peers:
            self.ctx.send(tuple(peer), Note())

    def receive(self, sender, message):
        pass


NOTE_BYTES = len(Notes.codec.encode(Note())) + UDP_HEADER_BYTES
SENT_A_NOTE = {"sent_messages": 1, "sent_bytes": NOTE_BYTES}
GOT_A_NOTE = {"received_messages": 1, "for_others": 1, "received_bytes": NOTE_BYTES}


@on_both_backends
def test_has_a_row_for_nodes_that_were_idle_killed_or_added(backend):
    with Cluster(Notes, 4, progress="none", **backend) as cluster:
        cluster.wait_ready().kill(1)
        with measure_cost(cluster) as cost:
            cluster[0].tell(cluster[1].address)
            [added] = cluster.add()
            cluster[2].tell(added.address)
            cluster.wait_until(lambda _: added.counters.received)
            cluster.kill(2)
        cluster.add()

    assert rows_of(cost) == {
        "n00": row(**SENT_A_NOTE),
        "n01": row(),
        "n02": row(**SENT_A_NOTE),
        "n03": row(),
        "n04": row(**GOT_A_NOTE),
    }
    assert_totals_agree(cost)


@on_both_backends
def test_calls_without_messages_give_zeros(backend):
    cluster = Cluster(Notes, 2, **backend)
    with cluster, measure_cost(cluster.wait_ready()) as cost:
        cluster[0].tell()

    assert rows_of(cost) == {"n00": row(), "n01": row()}
    assert list(cost.per_node()) == ["node", *COLUMNS]


@on_both_backends
def test_overlapping_calls_each_count_for_their_own_caller(backend):
    with Cluster(Notes, 2, **backend).wait_ready() as cluster:
        cluster.link(latency=0.05)
        both = [node.address for node in cluster]
        with measure_cost(cluster) as cost:
            cluster.call_many([(0, "tell", both), (1, "tell", both + both)])

    assert list(cost.per_node().received_messages) == [3, 3]
    assert list(cost.per_node().for_others) == [2, 1]


@pytest.mark.sockets
def test_an_attacker_gets_a_row_after_the_nodes():
    with Cluster(Notes, 2).wait_ready() as cluster, measure_cost(cluster) as cost:
        cluster.send_packet(Raw(Notes.codec.encode(Note())), node=1)

    assert list(rows_of(cost).items()) == [
        ("n00", row()),
        ("n01", row(**GOT_A_NOTE)),
        ("attacker", row(**SENT_A_NOTE)),
    ]


def test_a_message_that_serves_several_calls_counts_once():
    cluster = Cluster(protocols.AntiEntropy, 8, seed=1, **VIRTUAL)
    with cluster, measure_cost(cluster.wait_ready()) as cost:
        cluster[0].put(b"first key", b"one")
        cluster[0].put(b"second key", b"two")
        cluster.advance(20)

    assert cost.per_node().sent_messages.sum() < cost.calls().messages.sum()
    assert cost.per_node().sent_bytes.sum() == cost.calls().sent_bytes.sum()


class Streams(Notes):
    carrier = "stream"

    def dial(self, peer):
        self.ctx.connect(tuple(peer))

    def on_connected(self, peer):
        self.ctx.send(peer, Note())


@needs_private_network
@pytest.mark.slow
@pytest.mark.sockets
def test_tcp_has_the_captured_handshakes_and_acknowledgments_of_each_node():
    with Cluster(Streams, 4, network="private").wait_ready() as cluster:
        hosts = {node.name: node.address[0] for node in cluster}
        cluster.kill(3)
        with measure_cost(cluster) as cost:
            cluster[0].dial(cluster[1].address)
            cluster[2].dial(cluster[3].address)

    packets = cost.packets
    assert list(rows_of(cost)) == list(hosts)
    for name, counts in rows_of(cost).items():
        sent = [len(packet) for packet in packets if packet[IP].src == hosts[name]]
        received = [len(packet) for packet in packets if packet[IP].dst == hosts[name]]
        assert (counts["sent_bytes"], counts["received_bytes"]) == (
            sum(sent),
            sum(received),
        )
    assert_totals_agree(cost)


@on_both_backends
def test_a_flood_on_tcp_adds_up(backend):
    with Cluster(protocols.Floodsub, 6, seed=1, **backend) as cluster:
        with measure_cost(cluster.wait_ready()):  # waits until all peers know
            for node in cluster:
                node.subscribe("news")
        with measure_cost(cluster) as cost:
            cluster[0].publish("news", b"hello")

    assert len(cost.per_node()) == 6
    assert_totals_agree(cost)


def test_a_cost_can_be_pickled_and_does_not_keep_its_cluster():
    with Cluster(Notes, 2, **VIRTUAL).wait_ready() as cluster:
        with measure_cost(cluster) as cost:
            cluster[0].tell(cluster[1].address)
        run = weakref.ref(cluster.run)
    del cluster
    gc.collect()

    assert run() is None
    assert rows_of(pickle.loads(pickle.dumps(cost)))["n01"] == row(**GOT_A_NOTE)


def test_is_unknown_until_the_block_has_ended():
    with Cluster(Notes, 2, **VIRTUAL) as cluster, measure_cost(cluster) as cost:
        cluster[0].tell()
        with pytest.raises(CaptureError, match="until its block has ended"):
            cost.per_node()
