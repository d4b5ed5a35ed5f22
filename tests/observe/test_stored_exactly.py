"""Storing or opening a run changes no value, and neither does a call."""

from collections import Counter, OrderedDict
from collections.abc import MutableSequence, Set
from dataclasses import dataclass
from enum import Enum
from typing import Literal, NewType

import numpy as np
import pytest

from p2pkit import Cluster
from p2pkit.core import ClusterError, Event, Id, Message, MsgpackCodec, Protocol
from p2pkit.observe import Kept
from p2pkit.observe.stored_values import Unread, dump, load
from tests.observe.old_runs import old_history

BACKENDS = [
    {"carrier": "virtual"},
    pytest.param({"processes": 1}, marks=[pytest.mark.sockets, pytest.mark.slow]),
]


class Route(Event, frozen=True):
    hops: list
    visits: dict

    def __post_init__(self):
        self.hops.reverse()
        self.visits["log"].append(len(self.hops))


class Role(Enum):
    LEADER = "leader"


class Ping(Message, frozen=True):
    pass


class Store(Protocol):
    codec = MsgpackCodec(Ping)

    def receive(self, sender, message): ...
    def get(self, key): ...
    def echo(self, key: bytes, message: bytes):
        return key, message

    def inspect(self):
        return {"mean": 1 / 0}


class Friendless(Store):
    is_broken = False

    def get(self, key):
        self.is_broken = True

    def neighbors(self):
        if self.is_broken:
            raise KeyError(self)
        return super().neighbors()


def test_post_init_does_not_change_loaded_fields_in_place():
    route = Route([Route([1, 2], {"log": []}), 3], {"log": []})

    assert load(dump(route)) == route


@pytest.mark.parametrize(
    ("hint", "stored", "value"),
    [
        (Set[int], [1, 2], {1, 2}),
        (Set | None, [1], {1}),
        (MutableSequence[Role], ["leader"], [Role.LEADER]),
        (Literal[Role.LEADER], "leader", Role.LEADER),
        (NewType("Log", list), [1], [1]),
        (Counter[str], {"a": 2}, Counter("aa")),
        (OrderedDict[str, int], {"a": 1}, OrderedDict(a=1)),
        (OrderedDict, {"b": 1, "a": 2}, Unread("OrderedDict", ({"a": 2, "b": 1},))),
    ],
)
def test_old_result_follows_its_annotation(tmp_path, monkeypatch, hint, stored, value):
    def read(self, key) -> hint: ...

    monkeypatch.setattr(Store, "get", read)

    (call,) = old_history(tmp_path, f"{__name__}.Store", "get", stored, (1,))

    assert (call.result, type(call.result)) == (value, type(value))


@pytest.mark.parametrize("backend", BACKENDS)
@pytest.mark.parametrize("protocol", [Store, Friendless])
def test_closing_a_run_crashes_no_node(tmp_path, caplog, protocol, backend):
    with Cluster(protocol, nodes=3, seed=1, run_folder=tmp_path, **backend) as cluster:
        cluster.wait_ready()[0].get(1)
        digest = cluster.trace.digest()
    kept, log = Kept(tmp_path), tmp_path / "hosts.log"

    assert kept.trace.digest() == digest
    assert "not stored" in caplog.text + (log.read_text() if log.exists() else "")
    if protocol is Store:
        assert [one.details for one in kept.alive] == [None] * 3
    else:
        with pytest.raises(ClusterError, match="without its overlay"):
            kept.snapshot()


def test_text_stays_text_if_another_method_leaves_that_parameter_unannotated():
    with Cluster(Store, nodes=1, carrier="virtual") as cluster:
        assert cluster.wait_ready()[0].echo("a", "b") == ("a", b"b")


@dataclass
class Summary:
    mean: float
    count: int


class Noted(Event, frozen=True):
    value: object


class Statistician(Protocol):
    codec = MsgpackCodec(Ping)

    def receive(self, sender, message): ...
    def summarize(self):
        self.mean, self.votes = np.mean([1, 2]), {None: {1, "a"}, "b": [np.int64(2)]}
        self.ctx.emit(Noted(Summary(self.mean, 2)))
        self.ctx.emit(Noted(np.str_("a\0")))

    def remember(self):
        self.store, self.leader = {Id(1): "a", Id(2**100): "b"}, Id(7)

    def grow(self):
        log = {"seen": [1]}
        self.ctx.emit(Noted((log,)))
        log["seen"].append(2)
        self.ctx.emit(Noted((log,)))


@pytest.mark.parametrize("backend", BACKENDS)
def test_numpy_values_and_mixed_keys_are_stored_as_python_values(backend, tmp_path):
    with Cluster(Statistician, 2, seed=1, run_folder=tmp_path, **backend) as cluster:
        cluster.wait_ready()[0].summarize()

    kept = Kept(tmp_path)

    assert kept.trace.digest() == cluster.trace.digest()
    assert kept[0].details == {"mean": 1.5, "votes": {"b": [2], None: ["a", 1]}}


@pytest.mark.parametrize("backend", BACKENDS)
def test_changing_an_emitted_value_does_not_rewrite_the_trace(backend):
    with Cluster(Statistician, 2, seed=1, **backend) as cluster:
        cluster.wait_ready()[0].grow()

    values = [one.event.value for one in cluster.trace.of(Noted)]
    assert values == [({"seen": [1]},), ({"seen": [1, 2]},)]


@pytest.mark.parametrize("backend", BACKENDS)
def test_ids_in_a_node_s_state_keep_their_values(backend, tmp_path):
    with Cluster(Statistician, 1, seed=1, run_folder=tmp_path, **backend) as cluster:
        cluster.wait_ready()[0].remember()

    assert Kept(tmp_path)[0].details == {"leader": 7, "store": {1: "a", 2**100: "b"}}
