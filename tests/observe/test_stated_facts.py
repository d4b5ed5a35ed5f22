"""Oracles read a user's class through its `State`, and say when they cannot."""

from dataclasses import replace
from hashlib import sha1

import pytest

from p2pkit import Cluster, check, protocols, textbook
from p2pkit.core import Contact, Id, LocalProtocolError, MsgpackCodec, Protocol, Request
from p2pkit.core.description import Description, State


class Keep(Request, frozen=True):
    key: Id


def gap(a, b):
    return min((a - b) % 2**160, (b - a) % 2**160)


class Nearest(Protocol):
    """Stores a key at the numerically closest node, as Pastry does."""

    codec = MsgpackCodec(Keep)

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.items = ["an attribute that only has this name"]
        self.stored = {}

    def bootstrap(self, contacts):
        peers = [Contact(self.choose_id(None, x, None), x) for x in contacts]
        self.table = {one.id >> 152: one for one in peers}
        self.after = min(peers, key=lambda one: (one.id - self.ctx.me.id) % 2**160)
        return super().bootstrap(())

    def lookup(self, key):
        return min([self.ctx.me, *self.table.values()], key=lambda x: gap(x.id, key))

    def put(self, value):
        key = Id.parse(sha1(value).digest())
        self.ctx.send(self.lookup(key).address, Keep(key))
        return key

    def receive(self, sender, message):
        self.stored[message.key] = True


STATE = State(links={"route": "table"}, keys="stored", distance=gap, copies=1)


def running(state):
    kind = type("Stated", (Nearest,), {"description": Description(state=state)})
    cluster = Cluster(kind, 8, carrier="virtual", seed=1).start()
    key = cluster[0].put(b"hello")
    cluster.advance(1)
    return cluster, key


ORACLES = [
    check.appendages, check.buckets, check.connected, check.converged, check.fingers,
    check.k_closest, check.keys, check.load, check.replicas, check.ring,
    check.successor_lists, check.symmetry, check.table_size,
]  # fmt: skip


def test_every_oracle_is_inconclusive_about_a_class_that_states_nothing():
    cluster, key = running(None)
    with cluster:
        found = [oracle(cluster) for oracle in ORACLES]
        found += check.holders(cluster, key), check.owners(cluster, [key])

    assert [one for one in found if one.outcome != "inconclusive"] == []
    assert "State(keys=" in found[-2].detail


def test_a_few_facts_give_a_class_its_oracles():
    cluster, key = running(STATE)
    with cluster:
        assert check.holders(cluster, key)
        assert check.k_closest(cluster, lookups=20)
        assert check.connected(cluster)
        assert check.holders(cluster, key + 1).outcome == "fails"


def test_lookups_fail_under_another_distance():
    cluster, _ = running(replace(STATE, distance=lambda a, b: (a - b) % 2**160))
    with cluster:
        assert check.k_closest(cluster, lookups=20).outcome == "fails"


@pytest.mark.parametrize(
    ("change", "detail"),
    [({"keys": "storde"}, "no attribute 'storde'"), ({"copies": None}, "copies")],
)
def test_holders_names_the_fact_that_it_lacks(change, detail):
    cluster, key = running(replace(STATE, **change))
    with cluster:
        verdict = check.holders(cluster, key)

    assert verdict.outcome == "inconclusive"
    assert detail in verdict.detail


def test_a_ring_is_judged_only_by_the_links_that_it_states():
    cluster, _ = running(State(links={"successor": "after"}))
    with cluster:
        assert check.ring(cluster)
        assert check.converged(cluster)
        for oracle in (check.symmetry, check.fingers, check.keys):
            assert oracle(cluster).outcome == "inconclusive"


@pytest.mark.parametrize("settings", [{}, {"virtual_nodes": 3}])
def test_holders_reads_the_positions_of_the_full_chord(settings):
    options = {"carrier": "virtual", "seed": 7, "replicas": 3, **settings}
    with Cluster(protocols.Chord, 8, converged=True, **options) as cluster:
        key = cluster[0].put(b"hello")
        cluster.advance(2)
        verdict = check.holders(cluster, key)

        assert (verdict.exact, verdict.total) == (3, 3)
        assert check.holders(cluster, key, k=4).outcome == "fails"
        assert "Held by no node" in check.holders(cluster, key + 1).detail


def test_the_textbook_chord_gets_the_oracles_of_its_distance():
    with Cluster(textbook.Chord, 12, carrier="virtual", converged=True) as cluster:
        assert check.holders(cluster, cluster[0].put(b"hello"))
        assert check.k_closest(cluster, lookups=10)


@pytest.mark.parametrize(
    "facts", [{"links": "table"}, {"keys": 5}, {"copies": 0}, {"distance": "xor"}]
)
def test_rejects_a_fact_of_the_wrong_type(facts):
    with pytest.raises(LocalProtocolError, match=next(iter(facts))):
        State(**facts)
