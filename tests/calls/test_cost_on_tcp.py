"""What calls cost on TCP, whose last packets follow the end of a call."""

import os
from collections import Counter

import pytest

from p2pkit import Cluster, measure_cost
from p2pkit.calls import cost as cost_module
from p2pkit.calls.measured_calls import MAX_POLL_S
from p2pkit.cluster.backends.real import RealCarrier
from p2pkit.core import ClusterError, Message, MsgpackCodec, Protocol
from p2pkit.faults import Uniform
from p2pkit.protocols import Floodsub
from tests.support.private_network import needs_private_network

pytestmark = [
    pytest.mark.sockets,
    pytest.mark.slow,
    needs_private_network,
]

QUIET_S = 0.6
"""Three times the longest delay of an acknowledgment on Linux."""


class Get(Message, frozen=True):
    pass


class Block(Message, frozen=True):
    pass


class Download(Protocol):
    """Asks a peer for a block, on a new connection unless it has one."""

    carrier = "stream"
    codec = MsgpackCodec(Get, Block)
    server = None

    def get(self, server, *, closes):
        self.closes = closes
        if self.server:
            self.ctx.send(self.server, Get())
        else:
            self.server = tuple(server)
            self.ctx.connect(self.server)

    def hang_up(self):
        self.ctx.close(self.server)

    def fail(self):
        raise ZeroDivisionError

    def exit(self):
        os._exit(1)

    def linger(self):
        self.ctx.after(QUIET_S, lambda: None)

    def on_connected(self, peer):
        if peer == self.server:
            self.ctx.send(peer, Get())

    def receive(self, sender, message):
        if isinstance(message, Get):
            self.ctx.send(sender, Block())
        elif self.closes:
            self.hang_up()


class Ping(Protocol):
    codec = MsgpackCodec(Get)

    def get(self, server, *, closes):
        self.ctx.send(tuple(server), Get())

    def receive(self, sender, message):
        pass


def started(protocol, nodes=2, **options):
    return Cluster(
        protocol, nodes, processes=2, network="private", progress="none", **options
    )


def types(packets):
    return Counter(packets.table().type)


@pytest.fixture
def after_the_call(monkeypatch):
    """Return a list of functions that run as the wait for TCP begins."""
    actions = []
    advance = RealCarrier.advance

    def act_and_advance(carrier, seconds):
        if seconds > MAX_POLL_S:
            due = actions.copy()
            actions.clear()
            for action in due:
                action()
        advance(carrier, seconds)

    monkeypatch.setattr(RealCarrier, "advance", act_and_advance)
    return actions


@pytest.mark.essential
def test_a_flood_has_exactly_the_packets_of_a_longer_capture():
    # Without `rejoin`, the nodes send nothing of their own accord.
    with started(Floodsub, 8, seed=1, rejoin=False) as cluster:
        for node in cluster.wait_ready():
            node.subscribe("news")
        cluster.advance(QUIET_S)
        links = cluster.graph().to_undirected().number_of_edges()
        with cluster.sniffer() as sniffer:
            with measure_cost(cluster) as cost:
                cluster[0].publish("news", b"hello")
            cluster.advance(QUIET_S)

    sniffed = sorted(bytes(packet) for packet in sniffer.results)
    assert sorted(bytes(packet) for packet in cost.packets) == sniffed
    assert cost.wire_bytes == sum(map(len, sniffed))
    assert len(cost.packets.messages()) == 2 * links - 8 + 1
    assert cost.notes == []


@pytest.mark.parametrize("latency", [0.0, 0.4, 1.3, Uniform(0.4, 0.41)])
def test_counts_the_close_of_a_connection_that_the_call_opened(latency):
    with started(Download) as cluster:
        cluster.link(latency=latency)
        with cluster.capture() as everything:
            with measure_cost(cluster) as cost:
                cluster[0].get(cluster[1].address, closes=True)
            cluster.advance(QUIET_S)

    assert types(cost.packets)["fin"] == 2
    assert types(cost.packets) == types(everything)


def crash_by_a_bug(cluster, index):
    with pytest.raises(ClusterError, match="ZeroDivisionError"):
        cluster[index].fail()


def exit_process(cluster, index):
    with pytest.raises(ClusterError, match="process"):
        cluster[index].exit()


@pytest.mark.parametrize("is_open", [False, True], ids=["new", "older"])
@pytest.mark.parametrize(
    "end", [Cluster.kill, Cluster.restart, crash_by_a_bug, exit_process]
)
def test_leaves_out_the_closes_of_a_peer_that_ends_later(after_the_call, end, is_open):
    with started(Download) as cluster:
        server = cluster[1].address
        if is_open:
            with measure_cost(cluster):
                cluster[0].get(server, closes=False)
        after_the_call.append(lambda: end(cluster, 1))
        with cluster.capture() as everything, measure_cost(cluster) as cost:
            cluster[0].get(server, closes=False)

    seen = list(everything.table().type)
    assert list(cost.packets.table().type) == seen[: seen.index("fin")]
    assert types(cost.packets)["data"] == 2


def test_keeps_a_close_that_precedes_the_crash_of_the_peer(after_the_call):
    with started(Download) as cluster:
        cluster.link(latency=0.3)
        after_the_call.append(lambda: cluster.advance(0.3 + QUIET_S))
        after_the_call.append(lambda: cluster.kill(1))
        with measure_cost(cluster) as cost:
            cluster[0].get(cluster[1].address, closes=True)

    assert types(cost.packets)["fin"] == 2


def test_counts_the_close_of_an_older_connection_while_the_calls_last():
    with started(Download) as cluster:
        server = cluster[1].address
        with measure_cost(cluster):
            cluster[0].get(server, closes=False)
        with measure_cost(cluster) as cost:
            cluster[0].get(server, closes=True)
            cluster[0].linger()

    assert types(cost.packets)["fin"] == 2


def test_leaves_out_a_later_close_of_an_older_connection(after_the_call):
    with started(Download) as cluster:
        server = cluster[1].address
        with measure_cost(cluster):
            cluster[0].get(server, closes=False)
        after_the_call.append(cluster[0].hang_up)
        with cluster.capture() as everything, measure_cost(cluster) as cost:
            cluster[0].get(server, closes=False)

    assert types(everything)["fin"] == 2
    assert types(cost.packets)["fin"] == 0


@pytest.mark.parametrize(
    ("protocol", "source", "waits"),
    [(Download, "ring", 1), (Download, "tap", 0), (Ping, "ring", 0)],
)
def test_only_a_kernel_capture_of_tcp_waits(monkeypatch, protocol, source, waits):
    monkeypatch.setattr(cost_module, "_DELAYED_ACK_S", 1000)
    pauses_s = []
    with started(protocol) as cluster:
        monkeypatch.setattr(cluster.run.carrier, "advance", pauses_s.append)
        with measure_cost(cluster, source=source):
            cluster[0].get(cluster[1].address, closes=False)

    assert sum(pause_s >= 1000 for pause_s in pauses_s) == waits
