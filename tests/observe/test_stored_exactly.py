"""Storing or opening a run changes no value, and neither does a call."""

from collections import Counter, OrderedDict
from collections.abc import MutableSequence, Set
from enum import Enum
from typing import Literal, NewType

import pytest

from p2pkit import Cluster
from p2pkit.core import ClusterError, Event, Message, MsgpackCodec, Protocol
from p2pkit.observe import Kept
from p2pkit.observe._stored_values import Unread, dump, load
from tests.observe.test_stored_losses import old_history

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

    (call,) = old_history(tmp_path, "get", stored, (1,), f"{__name__}.Store")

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
