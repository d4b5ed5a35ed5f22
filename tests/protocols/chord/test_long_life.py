"""An aged ring survives outages, restarts, growth and leaves with all its writes."""

import random
from contextlib import suppress

import pytest

from p2pkit import Cluster, check
from p2pkit.core import P2PError, PeerUnreachable
from p2pkit.faults import Constant
from p2pkit.protocols import Chord
from p2pkit.protocols.chord import messages as m
from p2pkit.protocols.chord.lookup import LookupFailed
from p2pkit.protocols.chord.values import NotStored
from tests.protocols.chord.one_node import OnePosition, contact_for

pytestmark = pytest.mark.slow

NODES = 12
RECOVERY_S = 300  # the time that docs/chord.md states


class Workload:
    """Writes to a cluster, and the values that each key may have afterwards."""

    def __init__(self, cluster):
        self.cluster, self.rng = cluster, random.Random(cluster.seed)
        self.allowed = {}
        self.keys = [self.rng.getrandbits(160) for _ in range(24)]

    def write(self, count=8):
        """Overwrite random keys; a write that failed may still take effect."""
        for key in self.rng.sample(self.keys, count):
            value = b"%d" % self.rng.getrandbits(32)
            self.allowed.setdefault(key, {None}).add(value)
            with suppress(P2PError):
                self.rng.choice(self.cluster.alive).put(value, key)
                self.allowed[key] = {value}

    def wrong_reads(self):
        alive = self.cluster.alive
        read = {key: self.rng.choice(alive).get(key) for key in self.allowed}
        return {key: one for key, one in read.items() if one not in self.allowed[key]}

    def some(self, count):
        return self.rng.sample([one.name for one in self.cluster.alive], count)


def partition(size, seconds):
    def apply(cluster, load):
        side = load.some(size)
        with cluster.partition([side, [n.name for n in cluster if n.name not in side]]):
            load.write()
            cluster.advance(seconds)
            load.write()

    return apply


def restart(count, one_by_one=False):
    def apply(cluster, load):
        down = load.some(count)
        cluster.kill(down)
        cluster.advance(load.rng.choice((0.1, 10, 600)))
        if count < NODES:
            load.write()
        for group in [[one] for one in down] if one_by_one else [down]:
            cluster.restart(group)

    return apply


def lose_bootstrap_node(cluster, load):
    cluster.kill(0)
    cluster.add(3)


def churn(cluster, load):
    for _ in range(2 * NODES):
        cluster.kill(load.some(1))
        cluster.add(1)
        load.write(2)
        cluster.advance(20)


def grow(cluster, load):
    cluster.add(9 * NODES)
    load.write()
    cluster.wait_ready()


def leave(cluster, load):
    ring = sorted(cluster, key=lambda node: node.id)
    for node in load.rng.choice([ring, ring[::-1], list(cluster)])[:-2]:
        node.leave()
        node.stop()
    cluster.wait_ready()


FAULTS = {
    "short outage": partition(1, 16), "long outage": partition(1, 900),
    "short partition": partition(6, 45), "long partition": partition(5, 7200),
    "restart of some": restart(5), "restart of all": restart(NODES),
    "restart one by one": restart(NODES, one_by_one=True),
    "bootstrap lost": lose_bootstrap_node, "churn": churn, "growth": grow,
    "leaves": leave,
}  # fmt: skip


def survives(fault, seed, **settings):
    with Cluster(Chord, NODES, carrier="virtual", seed=seed, **settings) as cluster:
        load = Workload(cluster.wait_ready())
        load.write(24)
        cluster.advance(200)  # past the time after which a replica is stale
        load.write()

        FAULTS[fault](cluster, load)
        if fault not in ("growth", "leaves"):  # these end with wait_ready
            cluster.advance(RECOVERY_S)

        assert check.ring(cluster), check.ring(cluster)
        assert not load.wrong_reads()


@pytest.mark.parametrize("fault", [one for one in FAULTS if one != "long partition"])
def test_one_ring_and_the_last_writes_remain(fault):
    survives(fault, seed=1)


@pytest.mark.thorough
@pytest.mark.parametrize("fault", FAULTS)
def test_one_ring_and_the_last_writes_remain_with_virtual_nodes(fault):
    survives(fault, seed=2, virtual_nodes=2, lookup="recursive")


def test_all_nodes_restart_on_real_sockets():
    with Cluster(Chord, 6, processes=2, seed=3) as cluster:
        keys = [cluster.wait_ready()[i].put(b"%d" % i) for i in range(6)]
        cluster.kill(range(6))
        cluster.restart(range(6))
        cluster.wait_ready()

        assert [cluster[5].get(key) for key in keys] == [b"%d" % i for i in range(6)]


@pytest.mark.sockets
def test_outage_on_real_sockets():
    with Cluster(Chord, 4, processes=2, seed=3, replicas=2, seek_s=1.0) as cluster:
        node = cluster.wait_ready()[0]
        key = node.put(b"before")
        with cluster.partition([[0], [1, 2, 3]]), pytest.raises(NotStored):
            node.put(b"during")

        assert cluster.wait_ready()[0].get(key) == b"before"


@pytest.mark.parametrize("noticed_s", [0, 60])
def test_isolated_node_reports_no_success(noticed_s):
    with Cluster(Chord, 6, carrier="virtual", seed=1) as cluster:
        node = cluster.wait_ready()[2]
        node.put(b"held", node.id)
        with cluster.partition([[2], [0, 1, 3, 4, 5]]):
            cluster.advance(noticed_s)
            with pytest.raises(LookupFailed):
                node.get(node.id - 1)
            with pytest.raises(NotStored):
                node.put(b"new", node.id - 1)
            with pytest.raises(LookupFailed):
                node.lookup(cluster[0].id)
            with pytest.raises(PeerUnreachable, match="stays on the ring"):
                node.leave()
        cluster.wait_ready()

        assert cluster[0].get(node.put(b"after")) == b"after"


def test_last_node_after_graceful_leaves_serves_all_values():
    with Cluster(Chord, 8, carrier="virtual", seed=1, replicas=1) as cluster:
        keys = [cluster.wait_ready()[0].put(b"%d" % i) for i in range(30)]
        for node in cluster[1:]:
            node.leave()
            node.stop()
        cluster.advance(3)  # a ping must time out to confirm the last leave notice

        assert [cluster[0].get(key) for key in keys] == [b"%d" % i for i in range(30)]
        assert cluster[0].get(1) is None
        assert cluster[0].leave() == 0


def test_neighbors_that_leave_at_once_lose_no_value():
    with Cluster(Chord, 10, carrier="virtual", seed=1, replicas=1) as cluster:
        keys = [cluster.wait_ready()[0].put(b"%d" % i) for i in range(60)]
        leaving = [one.name for one in sorted(cluster, key=lambda one: one.id)[:6]]
        cluster.call_many([(name, "leave", ()) for name in leaving])
        cluster.stop(leaving)
        reader = cluster.wait_ready().alive[0]

        assert [reader.get(key) for key in keys] == [b"%d" % i for i in range(60)]


def test_full_nodes_fail_the_put_and_log_a_warning(caplog):
    with Cluster(Chord, 3, carrier="virtual", seed=1, max_keys=1) as cluster:
        cluster.wait_ready()[0].put(b"first")
        with pytest.raises(NotStored, match="max_keys"):
            cluster[0].put(b"second")

    assert "raise max_keys" in caplog.text


def test_failed_joins_share_one_chain_of_retries(recorders):
    one = OnePosition(recorders)
    peer = contact_for(7).address
    for _ in range(3):
        joined = one.node.bootstrap([peer])
        _, request = one.next_request(m.GetLinks)
        one.deliver(peer, m.Refused(request.tid, bytes([7]), m.NOT_JOINED))
        assert isinstance(joined.error, PeerUnreachable)
    one.node.timers.stop()
    one.ctx.advance(60)

    assert not one.ctx.sent


def test_last_member_warns_that_it_leaves_with_its_values(caplog):
    with Cluster(Chord, 1, carrier="virtual", seed=1) as cluster:
        key = cluster.wait_ready()[0].put(b"a")
        assert cluster[0].leave() == 0
        cluster[0].bootstrap([])
        assert cluster[0].get(key) == b"a"
    assert "left as the last member" in caplog.text


@pytest.mark.parametrize("seed", range(4))
def test_virtual_nodes_form_one_ring_after_heavy_loss(seed):
    with Cluster(Chord, 3, carrier="virtual", seed=seed, virtual_nodes=3) as cluster:
        cluster.wait_ready().link(loss=0.6)
        cluster.advance(60)
        cluster.link(loss=0)
        cluster.advance(RECOVERY_S)

        assert check.ring(cluster)


@pytest.mark.parametrize("replicas", [1, 3])
@pytest.mark.parametrize(("down", "up"), [("kill", "restart"), ("pause", "resume")])
def test_owner_that_returns_does_not_hide_later_writes(down, up, replicas):
    with Cluster(Chord, 4, carrier="virtual", seed=1, replicas=replicas) as cluster:
        cluster.wait_ready()
        keys = [cluster[2].id - 1 - i for i in range(60)]
        for key in keys:
            cluster[0].put(b"old", key)
        getattr(cluster, down)(2)
        cluster.advance(30)
        for key in keys:
            cluster[0].put(b"new", key)
        cluster.link(latency=Constant(0.05))
        getattr(cluster, up)(2)
        reads = [cluster[i].get(key) for key in keys[::-6] for i in (2, 0)]
        assert reads == [b"new"] * 20


def test_owner_that_has_just_joined_does_not_deny_a_value():
    with Cluster(Chord, 4, carrier="virtual", seed=1, replicas=1) as cluster:
        cluster.wait_ready()
        values = {cluster[0].put(b"%d" % i): b"%d" % i for i in range(300)}
        cluster.link(latency=Constant(0.05))
        (new,) = cluster.add(1)
        ids = sorted(node.id for node in cluster)
        owners = {key: next((i for i in ids if i >= key), ids[0]) for key in values}
        moved = [key for key in values if owners[key] == new.id][-3:]
        assert len(moved) == 3
        assert [new.get(key) for key in moved] == [values[key] for key in moved]
