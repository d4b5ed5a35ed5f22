"""After a fault, `wait_ready` repairs the overlay, or says why it cannot."""

from random import Random

import pytest

from benchmarks.recovery import OPERATIONS, disturb
from p2pkit import Cluster, check, textbook
from p2pkit.cluster.control import convergence
from p2pkit.core import ClusterError
from p2pkit.core.description import Description, State
from p2pkit.protocols import PROTOCOLS, Kademlia
from tests.support.sizes import thorough

VIRTUAL = {"carrier": "virtual", "seed": 7}
PATH = [(0, 1), (1, 2), (2, 3)]
ON_SOCKETS = [pytest.mark.slow, pytest.mark.sockets]
ONE_OF_EACH_FAMILY = {
    "kademlia",
    "textbook-chord",
    "rumor",
    "gnutella",
    "textbook-random-walk",
}


def cases_of(name):
    size = [] if name in ONE_OF_EACH_FAMILY else [thorough]
    return [
        (name, "virtual", "own", 12),
        pytest.param(name, "virtual", "shared", 12, marks=pytest.mark.slow),
        pytest.param(name, "real", "shared", 5, marks=ON_SOCKETS + size),
        pytest.param(name, "real", None, 12, marks=[*ON_SOCKETS, thorough]),
    ]


@pytest.mark.parametrize(
    ("name", "carrier", "addresses", "nodes"),
    [case for name in OPERATIONS for case in cases_of(name)],
)
def test_core_classes_work_after_each_fault(name, carrier, addresses, nodes):
    options = {"carrier": carrier, "addresses": addresses, "seed": 7}
    with Cluster(PROTOCOLS[name], nodes, 2, **options) as cluster:
        for stage in disturb(cluster, kills=nodes // 4, partition_s=0.2):
            assert check.converged(cluster.wait_ready()), stage
            assert OPERATIONS[name](cluster), stage


def test_repair_begins_with_only_the_nodes_that_lack_something(monkeypatch):
    maintained = []
    maintain = textbook.Chord.maintain

    def noting_maintain(node):
        maintained.append((node.ctx.now(), node.ctx.me.id))
        return maintain(node)

    with Cluster(textbook.Chord, 24, **VIRTUAL) as cluster:
        cluster.wait_ready().kill(0)
        monkeypatch.setattr(textbook.Chord, "maintain", noting_maintain)
        cluster.wait_ready()

    first_round = {node for at_s, node in maintained if at_s == maintained[0][0]}
    assert 0 < len(first_round) < 23


def test_kademlia_replaces_a_dead_contact_in_a_full_bucket():
    with Cluster(Kademlia, 32, **VIRTUAL) as cluster:
        cluster.wait_ready().kill(5)

        assert check.k_closest(cluster.wait_ready(60), lookups=10)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(12))
def test_textbook_chord_survives_simultaneous_restarts(seed):
    with Cluster(textbook.Chord, 16, carrier="virtual", seed=seed) as ring:
        victims = Random(seed).sample(range(16), 4)
        ring.wait_ready().kill(victims)
        ring.advance(5)
        ring.restart(victims)

        assert check.ring(ring.wait_ready())


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:the overlay is not the topology")
@pytest.mark.parametrize("topology", ["complete", "ring", "tree"])
@pytest.mark.parametrize("seed", range(3))
def test_textbook_chord_nodes_join_through_each_other_without_a_timeout(topology, seed):
    class Uneven(textbook.Chord):
        async def _find_successors(self, key, node):
            if self.ctx.now() < 0.001:  # as on sockets, some joins end before others
                await self.sleep(self.ctx.rng.choice([0, 0.15]))
            return await super()._find_successors(key, node)

    with Cluster(Uneven, 8, carrier="virtual", topology=topology, seed=seed) as ring:
        assert ring.now() < 1
        assert check.ring(ring.wait_ready())


@pytest.mark.slow
def test_two_rings_are_named_and_restarting_one_merges_them():
    with Cluster(textbook.Chord, 7, **VIRTUAL) as ring:
        with ring.wait_ready().partition([range(4), range(4, 7)]):
            ring.advance(120)
        with pytest.raises(ClusterError, match=r"two rings .* n04, n05, n06 outside"):
            ring.wait_ready(60)
        ring.restart([4, 5, 6])

        assert check.ring(ring.wait_ready())


@pytest.fixture
def impatient(monkeypatch):
    monkeypatch.setattr(convergence, "STALL_SHARE", 0.001)
    monkeypatch.setattr(convergence, "SPLIT_STALL_ROUNDS", 3)


@pytest.mark.usefixtures("impatient")
@pytest.mark.parametrize(
    ("carrier", "delay_s"),
    [("virtual", 200), pytest.param("real", 1.5, marks=ON_SOCKETS)],
)
def test_a_slow_timer_still_repairs_a_stalled_overlay(carrier, delay_s):
    class Late(textbook.Flooding):
        def bootstrap(self, contacts):
            self.ctx.after(delay_s, lambda: self.links.update(contacts))

    with Cluster(Late, 4, 1, carrier=carrier) as cluster:
        assert check.connected(cluster.wait_ready())


@pytest.mark.sockets
@pytest.mark.slow
@pytest.mark.usefixtures("impatient")
def test_on_sockets_a_stall_ends_the_wait_unless_a_step_is_pending():
    with Cluster(textbook.Flooding, processes=1, topology=PATH) as cluster:
        cluster.wait_ready().kill(1)
        with pytest.raises(ClusterError, match="n00 has no live neighbor") as raised:
            cluster.wait_ready()
        assert "after 60 s" not in str(raised.value)
        cluster.at(1.0, "restart", 1)

        assert check.connected(cluster.wait_ready())


@pytest.mark.sockets
@pytest.mark.slow
@pytest.mark.usefixtures("impatient")
@pytest.mark.parametrize("rounds", [3, 1000], ids=["stalled", "too few rounds"])
def test_maintenance_that_waits_for_the_clock_is_explained_and_awaited(
    rounds, caplog, monkeypatch
):
    monkeypatch.setattr(convergence, "SPLIT_STALL_ROUNDS", rounds)

    class Patient(textbook.Flooding):
        def bootstrap(self, contacts):
            self.spares = contacts
            self.rounds = 0

        async def maintain(self):
            self.rounds += 1
            if self.rounds <= 10:
                await self.sleep(0.02)  # so that the stall outlasts the patience
                self.due_s = self.ctx.now() + 0.5
            elif self.ctx.now() > self.due_s:
                self.links.update(self.spares)

    with Cluster(Patient, 4, 1, progress="none") as cluster:
        assert check.connected(cluster.wait_ready())
    assert caplog.text.count("n01, n02, n03 have no live neighbor") == 1


@pytest.mark.sockets
@pytest.mark.slow
@pytest.mark.usefixtures("impatient")
@pytest.mark.filterwarnings("ignore:the overlay is not the topology")
def test_on_sockets_a_listing_is_given_up_despite_its_timers(monkeypatch):
    monkeypatch.setattr(convergence, "SPLIT_STALL_ROUNDS", 1)  # each waits for timeouts
    with Cluster(textbook.Chord, processes=1, topology=[(0, 1), (1, 2)]) as ring:
        ring.kill([0, 1, 2])
        ring.restart([0, 2])
        with pytest.raises(ClusterError, match="no live neighbor") as raised:
            ring.wait_ready()
        assert "after 60 s" not in str(raised.value)


@pytest.mark.parametrize("steps", [(1, 2), (2, 1), (2, 3)])
def test_a_list_of_predecessors_needs_the_nearest(steps):
    class Ring(textbook.Flooding):
        description = Description(
            state=State(links={"successor": "right", "predecessor": "left"})
        )
        left = right = ()

        @staticmethod
        def start_converged(nodes):
            for index, node in enumerate(nodes):
                node.right = nodes[(index + 1) % len(nodes)].ctx.me
                node.left = [nodes[index - step].ctx.me for step in steps]

    with Cluster(Ring, 8, converged=True, **VIRTUAL) as cluster:
        assert bool(check.converged(cluster)) == (1 in steps)
