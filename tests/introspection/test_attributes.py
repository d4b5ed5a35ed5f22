"""Every reader of a node's state sees the same data."""

import asyncio
import hashlib
import json
from array import array
from collections import Counter, UserDict, defaultdict, deque, namedtuple
from dataclasses import dataclass
from datetime import date
from enum import Enum
from fractions import Fraction
from functools import cached_property
from types import SimpleNamespace

import networkx as nx
import numpy as np
import pytest

from p2pkit import Cluster
from p2pkit.aio import AsyncioNode
from p2pkit.cluster.telemetry.default_drawing import read_attributes
from p2pkit.core import Message, MsgpackCodec, Operation, Protocol
from p2pkit.harness import Trial, converges
from p2pkit.harness.support.node_state import stable_text, state_of
from p2pkit.protocols.registry import tables_of
from p2pkit.view.code.state import attributes_of

BACKENDS = ["virtual", pytest.param("real", marks=pytest.mark.sockets)]
Pair = namedtuple("Pair", "left right")


class Role(Enum):
    FOLLOWER = 1
    LEADER = 2


class Post(Message, frozen=True):
    content: object


@dataclass(frozen=True)
class Entry:
    term: int


@dataclass(slots=True)
class SlottedEntry:
    term: int


@dataclass
class Store:
    size: int

    def __post_init__(self):
        self.log = [self.size]
        self.size = 0


class Helper:
    def __init__(self, value):
        self._value = value


class Slotted:
    __slots__ = ("value",)

    def __init__(self, value):
        self.value = value


def queue_of(item):
    queue = asyncio.Queue()
    queue.put_nowait(item)
    return queue


# How to make a value from a number, and what `inspect` gives for the number 1.
VALUES = {
    "deque": (lambda n: deque([n]), [1]),
    "enum": (Role, Role.FOLLOWER),
    "enum_in_helper": (lambda n: Slotted(Role(n)), {"value": Role.FOLLOWER}),
    "enum_in_log": (lambda n: [Entry(Role(n))], [{"term": 1}]),
    "log": (lambda n: [Entry(0), Helper(n)], [{"term": 0}, {"_value": 1}]),
    "slotted_log": (lambda n: [SlottedEntry(n)], [{"term": 1}]),
    "mixed_log": (lambda n: [0, Store(n)], [0, {"size": 0, "log": [1]}]),
    "dataclass": (Entry, {"term": 1}),
    "extra_attribute": (lambda n: [Store(n)], [{"size": 0, "log": [1]}]),
    "defaultdict": (lambda n: defaultdict(deque, a=deque([n])), {"a": [1]}),
    "counter": (lambda n: Counter(a=n), {"a": 1}),
    "mapping": (lambda n: UserDict(a=n), {"a": 1}),
    "numpy_array": (lambda n: np.array([[n, 0]]), [[1, 0]]),
    "numpy_scalar": (np.int64, 1),
    "array": (lambda n: array("i", [n]), [1]),
    "bytearray": (lambda n: bytearray([n]), b"\x01"),
    "object": (Helper, {"_value": 1}),
    "objects": (lambda n: {"a": [Slotted(n)]}, {"a": [{"value": 1}]}),
    "namespace": (lambda n: SimpleNamespace(a=n), {"a": 1}),
    "named_tuple": (lambda n: Pair(n, deque()), (1, [])),
    "struct": (lambda n: Post(deque([n])), {"type": "Post", "content": [1]}),
    "object_keys": (lambda n: {Entry(n): 0}, {"Entry(term=1)": 0}),
    "set_of_sets": (lambda n: {frozenset([9]), frozenset([n])}, [[1], [9]]),
    "fraction": (lambda n: Fraction(n, 3), "1/3"),
    "date": (lambda n: date(2020, 1, n), "2020-01-01"),
    "queue": (queue_of, [1]),
}


class Replica(Protocol):
    codec = MsgpackCodec(Post)

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.heartbeat = ctx.after(600 + ctx.rng.random(), print)
        self.retry = None
        self.pending = {}
        self.peer = Post(None)
        self.generator = ctx.rng

    def receive(self, sender, message):
        pass

    def fill(self):
        for name, (make, _) in VALUES.items():
            setattr(self, name, make(1))

    def wait(self):
        self.heartbeat = None
        self.retry = self.ctx.after(600, print)
        self.pending[7] = Operation("wait")
        self.peer = Post(self.retry)
        self.later = Operation("later")


def node_with(value):
    node = Protocol(None)
    node.value = value
    return node


@pytest.mark.parametrize("carrier", BACKENDS)
def test_inspect_copies_data_and_names_the_timers_and_calls_in_it(carrier):
    expected = {name: plain for name, (_, plain) in VALUES.items()}
    expected.update(retry=None, pending={}, peer={"type": "Post", "content": None})
    waiting = {"pending": {7: "Operation"}, "retry": "<active>"}
    waiting["peer"] = {"type": "Post", "content": "NodeTimer"}

    with Cluster(Replica, 2, 1, carrier=carrier) as cluster:
        for node in cluster:
            node.fill()
        cluster[1].wait()

        assert cluster[0].inspect() == expected
        assert cluster[1].inspect() == expected | waiting


@pytest.mark.parametrize("name", VALUES)
def test_all_readers_tell_different_values_from_equal_ones(name):
    make, _ = VALUES[name]
    first, equal, other = (node_with(make(number)) for number in (1, 1, 2))

    def report(node):
        return stable_text(state_of(node), {})

    for read in Protocol.inspect, report, attributes_of:
        assert read(first) == read(equal) != read(other), read
    drawn = read_attributes(first).data.values
    assert {key.partition(".")[0] for key in drawn} == {"value"}


def test_node_panel_names_the_member_of_an_enum():
    node = node_with(Role.LEADER)
    node.neighbors = lambda: ()

    _, state = tables_of(node)

    assert [(name, cell.value) for name, cell in state.rows] == [("value", "LEADER")]


def test_an_invariant_finds_two_leaders_by_the_member_of_an_enum():
    class Usurper(Replica):
        def lead(self):
            self.role = Role.LEADER

    def one_leader(run):
        return sum(node.inspect().get("role") is Role.LEADER for node in run) <= 1

    trial = Trial(Usurper, {"lead": None}, [], always=[one_leader], nodes=3)

    assert str(trial.seeds(1, processes=1).outcome) == "fails"


@pytest.mark.slow
def test_a_task_does_not_make_asyncio_programs_differ():
    class Program(AsyncioNode):
        async def start(self, peers):
            self.task = None

        async def work(self):
            self.task = asyncio.create_task(asyncio.sleep(600))

    with Cluster(Program, 2, carrier="virtual") as cluster:
        cluster.wait_ready()[0].work()

        assert {node.inspect()["task"] for node in cluster} == {"<active>", None}
        assert converges(lambda node: node.inspect())(cluster)


def test_state_that_a_protocol_creates_on_first_use_is_copied():
    class Lazy(Protocol):
        @cached_property
        def log(self):
            return []

    node = Lazy(None)
    node.log.append(Helper(1))
    state = node.inspect()
    node.log[0]._value = 2

    assert state == {"log": [{"_value": 1}]}


def test_cached_views_of_a_graph_are_not_state():
    fresh = nx.path_graph(3)
    used = nx.path_graph(3)
    assert used.degree[1] == len(used.edges)

    assert node_with(fresh).inspect() == node_with(used).inspect()
    assert node_with(fresh).inspect() != node_with(nx.cycle_graph(3)).inspect()


def test_a_reference_to_the_node_is_not_followed():
    node = node_with(None)
    node.value = Slotted(node)

    assert node.inspect() == {"value": {"value": "<the enclosing Protocol>"}}


@pytest.mark.slow
@pytest.mark.parametrize(("length", "branches"), [(5000, 1), (40, 2)])
def test_a_structure_that_is_too_large_to_copy_says_so(length, branches):
    block = None
    for _ in range(length):
        block = Slotted([block] * branches)

    assert "<cannot copy " in json.dumps(node_with(block).inspect())


@pytest.mark.parametrize(
    ("make", "outcome"),
    [
        (lambda data: deque([data]), "fails"),
        (hashlib.sha1, "inconclusive"),
        (lambda data: deque(), "holds"),
    ],
)
def test_converges_passes_only_if_it_compared_all_the_data(make, outcome):
    class Diverging(Replica):
        def __init__(self, ctx, config):
            super().__init__(ctx, config)
            self.log = make(ctx.rng.randbytes(8))

    agree = converges(lambda node: node.inspect()["log"])
    trial = Trial(Diverging, {"wait": None}, [agree], nodes=3)

    assert str(trial.seeds(1, processes=1).outcome) == outcome


def test_a_timer_is_active_until_it_fires_or_is_canceled_and_converges_ignores_it():
    class Retries(Replica):
        def arm(self):
            self.retry = self.ctx.after(1, lambda: None)

        def disarm(self):
            self.retry.cancel()

    with Cluster(Retries, 2, carrier="virtual") as cluster:
        node = cluster[0]
        for end in node.disarm, lambda: cluster.advance(2):
            node.arm()
            assert node.inspect()["retry"] == "<active>"
            assert converges(lambda node: node.inspect())(cluster)
            end()
            assert node.inspect()["retry"] is None
