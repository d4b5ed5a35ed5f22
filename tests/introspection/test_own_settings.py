"""What a node changes in its settings, no other node sees."""

import copy
import pickle
import threading
from dataclasses import dataclass
from functools import reduce
from types import MappingProxyType
from typing import Any
from unittest.mock import MagicMock, Mock

import networkx as nx
import numpy as np
import pytest

from p2pkit import Cluster
from p2pkit.core import Settings
from p2pkit.harness import Register, Trial, linearizable
from p2pkit.introspection.own_settings import own_settings
from tests.harness.registers import Local


class Config(Settings, frozen=True):
    initial: dict[str, list[int]] = {}  # noqa: RUF012  # msgspec copies it
    extra: Any = None


class Store(Local):
    Config = Config

    def write(self, value):
        self.config.initial["x"][0] = value

    def read(self):
        return self.config.initial["x"][0]

    def extra_id(self):
        return id(self.config.extra)


class Box:
    def __init__(self, *items):
        self.items = list(items)


@pytest.mark.parametrize("carrier", ["virtual", "real"])
def test_a_node_changes_only_its_own_settings(carrier):
    with Cluster(Store, 2, 1, carrier=carrier, initial={"x": [0]}) as cluster:
        cluster[0].write(1)

        assert [node.read() for node in cluster] == [1, 0]
        assert cluster.config.initial == {"x": [0]}


def test_a_register_in_a_setting_fails_a_trial_and_a_search():
    calls = {"write": lambda rng: rng.randrange(1, 9), "read": None}
    trial = Trial(Store, calls, [linearizable(Register(0))], initial={"x": [0]})

    assert trial.play(0).outcome == "fails"
    assert trial.explore().outcome == "violated"


@pytest.mark.parametrize("extra", [1, ((1, "a"),), frozenset("a"), print, object()])
def test_immutable_settings_are_not_copied(extra):
    class Plain(Settings, frozen=True):
        extra: Any

    config = Plain(extra)

    assert own_settings(Store, config) is config


def test_a_copy_keeps_callbacks_locks_sentinels_and_mocks():
    kept = Box().__init__, threading.Lock(), object(), Mock(), MagicMock()
    config = Config(extra=(Box(*kept),))
    [box] = own_settings(Store, config).extra

    assert box.items is not config.extra[0].items
    assert list(map(id, box.items)) == list(map(id, kept))


@pytest.mark.parametrize(
    "extra", [nx.path_graph(1000), [[0.1] * 300 for _ in range(300)]]
)
def test_a_large_setting_is_copied_only_for_a_few_nodes(extra):
    with Cluster(Store, 300, 1, carrier="virtual", extra=extra) as cluster:
        assert 1 < len({node.extra_id() for node in cluster}) < 30


def test_a_trial_reports_a_change_to_a_setting_that_is_too_large_to_copy():
    class Large(Store):
        def write(self, value):
            self.config.extra.items[7] += 1

    calls = {"write": lambda rng: 1}
    trial = Trial(Large, calls, [lambda cluster: True], extra=Box(*[0] * 500_001))
    [verdict] = trial.play(0).undecided

    assert "config.extra changed" in verdict.detail


@pytest.mark.parametrize(
    "extra",
    [
        reduce(lambda parent, _: Box(parent), range(2000), None),
        MappingProxyType({"a": [1]}),
        {"a": 1}.keys(),
    ],
)
def test_a_setting_that_python_cannot_copy_is_passed_as_it_is(extra):
    assert own_settings(Store, Config(extra=extra)).extra is extra


def test_an_array_is_copied_for_a_few_nodes_and_read_only_for_many():
    config = Config(extra=np.zeros(200_000))
    own_settings(Store, config, 3).extra[0] = 1
    large = own_settings(Store, config, 1000).extra

    assert config.extra[0] == 0
    assert config.extra.flags.writeable
    assert np.shares_memory(large, config.extra)
    with pytest.raises(ValueError, match="read-only"):
        large[0] = 1


@pytest.mark.parametrize(
    "change",
    [
        lambda table: table.pop("row"),
        lambda table: table.update(a=1),
        lambda table: table["row"].append(1),
        lambda table: table["row"].__setitem__(0, 1),
        lambda table: table["members"].add(2),
    ],
)
def test_a_large_collection_is_read_only_for_many_nodes_but_its_copy_is_not(change):
    config = Config(extra={"row": [0] * 2000, "members": {1}})
    shared = own_settings(Store, config, 1000).extra

    with pytest.raises(TypeError, match="read-only, since its setting is too large"):
        change(shared)
    for copied in copy.deepcopy(shared), pickle.loads(pickle.dumps(shared)):
        assert type(copied) is dict
        change(copied)
        assert copied != shared
    assert shared == config.extra == {"row": [0] * 2000, "members": {1}}
    assert repr(shared) == repr(config.extra)


@pytest.mark.parametrize("kind", [nx.Graph, nx.DiGraph, nx.MultiGraph])
def test_a_large_graph_is_read_only_for_many_nodes_but_its_copy_is_not(kind):
    graph = nx.cycle_graph(300, kind)
    assert len(graph.nodes) == len(graph.edges) == len(graph.adj)  # caches its views
    shared = own_settings(Store, Config(extra=graph), 1000).extra

    with pytest.raises(TypeError, match="read-only"):
        shared.remove_edge(0, 1)
    with pytest.raises(TypeError, match="read-only"):
        shared.nodes[0]["is_down"] = True
    for copied in shared.copy(), copy.deepcopy(shared):
        copied.remove_node(1)
        assert len(copied.edges) == 298
    assert nx.shortest_path(shared, 0, 2) == [0, 1, 2]
    assert nx.utils.graphs_equal(shared, graph)


@dataclass
class Rate:
    hz: float


GREEDY = Box("greedy")
SLOW = Rate(0.1)
PAYOFFS = {Box("honest"): 3}
extra = Box()  # the protocol uses this name only for an attribute


class Player(Store):
    async def recognizes(self):
        greedy, slow, honest, _ = self.config.extra
        return [greedy is GREEDY, slow is SLOW, honest in PAYOFFS]

    def keep(self, item):
        self.config.extra[-1].items.append(item)
        return self.config.extra[-1].items


@pytest.mark.parametrize("carrier", ["virtual", "real"])
def test_an_object_that_the_protocol_names_stays_itself(carrier):
    objects = [GREEDY, SLOW, *PAYOFFS, extra]

    with Cluster(Player, 2, 1, carrier=carrier, extra=objects) as cluster:
        assert cluster[1].recognizes() == [True, True, True]
        assert [node.keep(1) for node in cluster] == [[1], [1]]


def test_an_object_in_two_settings_stays_one_object():
    class Teams(Settings, frozen=True):
        leader: Any
        weights: Any

    leader = Box()
    own = own_settings(Store, Teams(leader, {leader: 2}))

    assert own.leader is not leader
    assert own.weights[own.leader] == 2
