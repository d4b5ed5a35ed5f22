"""Partitioned rings and isolated nodes merge automatically once the network heals."""

import pytest

from p2pkit.core import LocalProtocolError
from p2pkit.faults import Partition
from p2pkit.observe import check
from p2pkit.protocols.chord.values import NotStored
from p2pkit.protocols.rejoining import MAX_LOST
from tests.protocols.chord.rings import ChordRing
from tests.support.sizes import large

PARTITION_S = 100.0  # long enough for each side to forget the others


def split(ring, parts):
    """Partition the nodes at random, independently of their ids."""
    some = ring.rng.sample(ring.nodes, len(ring.nodes))
    groups = [[one.me.address for one in some[i::parts]] for i in range(parts)]
    ring.faults.add(Partition(groups))
    ring.sim.advance(PARTITION_S)


def merges(ring, within_s=600):
    """Advance time without any calls; return whether the ring merges and stabilizes."""
    for _ in range(within_s // 10):
        ring.sim.advance(10)
        if check.ring(ring) and check.symmetry(ring) and check.successor_lists(ring):
            return True
    return False


@pytest.mark.slow
@pytest.mark.parametrize(
    ("parts", "settings"),
    [
        (2, {}),
        (3, {"lookup": "recursive"}),
        large(5, {"successors": 2}),
        large(2, {"virtual_nodes": 4}),
        (20, {}),  # every node isolated
    ],
)
def test_partitioned_rings_merge_without_losing_values(parts, settings):
    ring = ChordRing(20, **settings)
    ring.settle()
    keys = {ring[i].put(b"before %d" % i): b"before %d" % i for i in range(20)}
    split(ring, parts)
    cycles = check.appendages(ring).evidence["cycles"]
    # With short successor lists, a node may know no other in its part.
    writers = [i for i in range(20) if list(ring.nodes[i].protocol.neighbors())]
    assert len(writers) == {5: 11, 20: 0}.get(parts, 20)
    for i in sorted({*range(20)} - {*writers}):
        with pytest.raises(NotStored):
            ring[i].put(b"isolated %d" % i)
    keys |= {ring[i].put(b"parted %d" % i): b"parted %d" % i for i in writers}

    ring.faults.clear()
    together = merges(ring)
    ring.sim.advance(6 * ring.config.replicate_s)

    assert cycles >= parts
    assert together, check.ring(ring)
    assert {key: ring[7].get(key) for key in keys} == keys
    assert check.replicas(ring), check.replicas(ring)


@pytest.mark.slow
@pytest.mark.parametrize("index", [0, 5])
def test_isolated_node_rejoins_automatically(index):
    """This includes the first node, which has no bootstrap contact."""
    ring = ChordRing(12)
    ring.settle()
    others = [one.me.address for one in ring.nodes]
    lonely = others.pop(index)
    ring.faults.add(Partition([[lonely], others]))
    ring.sim.advance(PARTITION_S)
    assert check.appendages(ring).evidence["cycles"] == 2

    ring.faults.clear()

    assert merges(ring), check.ring(ring)


@pytest.mark.slow
def test_list_of_lost_peers_is_bounded():
    ring = ChordRing(40)
    ring.settle()
    ring.run(node.protocol.fix_fingers() for node in ring.nodes)
    first = ring.nodes[0].protocol
    known = {edge.to.address for edge in first.neighbors()}
    for node in ring.nodes[1:]:
        first.members.on_lost(node.me)

    lost = set(first.members.merger.lost)
    assert len(lost) == min(MAX_LOST, len(known)) > 0
    assert lost <= known


@pytest.mark.slow
def test_lost_peers_are_no_longer_probed_after_the_merge():
    ring = ChordRing(12)
    ring.settle()
    split(ring, 2)
    ring.faults.clear()
    assert merges(ring)

    ring.sim.advance(16 * 30 * ring.config.seek_s / 10)

    assert [list(one.protocol.members.merger.lost) for one in ring.nodes] == [[]] * 12


def test_one_of_two_concurrent_joins_with_the_same_id_fails():
    ring = ChordRing(4, hashed_ids=False, id_bits=16)
    ring.settle()
    taken = 4711
    twins = [
        ring.sim.add(
            f"twin{i}",
            ring.protocol,
            (f"127.2.0.{i}", 6881),
            config=ring.config,
            node_id=taken,
        )
        for i in (1, 2)
    ]
    joins = [one.protocol.bootstrap([ring.nodes[0].me.address]) for one in twins]
    for join in joins:
        while not join.done:
            ring.sim.advance(0.1)

    errors = [join.error for join in joins if join.error is not None]
    ring.nodes += [twins[i] for i in (0, 1) if joins[i].error is None]
    ring.settle()
    assert [type(error) for error in errors] == [LocalProtocolError]
    assert "is taken by the node at 127.2.0." in str(errors[0])
    assert check.ring(ring).total == 5
    assert check.ring(ring), check.ring(ring)


@pytest.mark.parametrize("seed", range(4))
def test_virtual_nodes_with_colliding_ids_are_skipped(seed):
    # 24 virtual nodes among 64 ids, so many ids collide.
    ring = ChordRing(1, seed=seed, hashed_ids=False, id_bits=6, virtual_nodes=4)
    for _ in range(5):
        ring.nodes.append(_with_a_free_id(ring))
        ring.run([ring.begin_join(ring.nodes[-1], ring.nodes[:-1])])
    ring.settle()

    places = [place for one in ring.nodes for place in one.protocol.positions]
    assert 6 < len(places) == len({place.me.id for place in places})
    assert check.ring(ring), check.ring(ring)
    assert check.symmetry(ring), check.symmetry(ring)


def _with_a_free_id(ring):
    number = len(ring.nodes)
    used_ids = {place.me.id for one in ring.nodes for place in one.protocol.positions}
    free = next(one for one in range(number * 10, 64) if one not in used_ids)
    return ring.sim.add(
        f"n{number:03}",
        ring.protocol,
        (f"127.1.0.{number}", 6881),
        config=ring.config,
        node_id=free,
    )
