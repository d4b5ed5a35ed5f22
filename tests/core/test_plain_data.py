"""The default `inspect` loses no entry, key, order or attribute of a collection."""

import pickle
import random
import sys
import threading
from collections import OrderedDict, UserDict, UserList, defaultdict, deque
from dataclasses import dataclass
from enum import Enum

import pytest

from p2pkit import Cluster
from p2pkit.core import Message, MsgpackCodec, Operation, Protocol
from p2pkit.harness import Trial, converges
from p2pkit.observe import Kept


class Post(Message, frozen=True):
    content: object


class Packed(Message, frozen=True, array_like=True):
    content: object


@dataclass
class Slot:
    content: object


class Log(list):
    pass


class Table(dict):
    pass


class Cache(OrderedDict):
    pass


class Row(tuple):
    pass


class Window(deque):
    __slots__ = ("term",)


class Index(UserDict):
    pass


class Chain(UserList):
    pass


SEQUENCES = [list, list, tuple, deque, Log, Row, Window, Chain]
MAPPINGS = [dict, dict, OrderedDict, Table, Cache, Index]
SUBCLASSES = (Log, Row, Window, Chain, Table, Cache, Index)
MACHINERY = [lambda: Operation("write"), threading.Lock, lambda: lambda: None]


class Builder:
    """Builds the value that a seed describes, with one change if `edit` is a choice.

    `noise` decides only what equality ignores: the order of a plain dictionary.
    """

    def __init__(self, seed, edit=None, noise=0):
        self.rng = random.Random(seed)
        self.noise = random.Random(noise)
        self.edit = edit
        self.choices = 0

    def is_edited(self):
        self.choices += 1
        return self.choices - 1 == self.edit

    def value(self, depth=3):
        roll = self.rng.random() * (1 if depth else 0.3)
        if roll < 0.2:
            return self.rng.randrange(5) + 10 * self.is_edited()
        if roll < 0.3:
            machinery = self.rng.choice(MACHINERY)()
            return None if self.is_edited() else machinery
        if roll < 0.4:
            return self.rng.choice([Post, Packed, Slot])(self.value(depth - 1))
        return self.collection(depth)

    def collection(self, depth):
        kind = self.rng.choice(SEQUENCES + MAPPINGS)
        items = [self.value(depth - 1) for _ in range(self.rng.randrange(4))]
        if self.is_edited():
            items.append(Operation("leaked"))
        if kind in MAPPINGS:
            items = list(enumerate(items))
            if not issubclass(kind, OrderedDict):
                self.noise.shuffle(items)
            elif len(items) > 1 and self.is_edited():
                items.reverse()
        collection = kind(items)
        if kind in SUBCLASSES:
            collection.term = [self.value(depth - 1)]  # a bare lock would be left out
        return collection


class Replica(Protocol):
    codec = MsgpackCodec(Post)

    def receive(self, sender, message):
        pass

    def build(self, seed, edit=None, noise=0):
        self.value = Builder(seed, edit, noise).collection(3)


def inspected(value):
    node = Protocol(None)
    node.value = value
    return node.inspect()["value"]


def count_choices(seed):
    builder = Builder(seed)
    builder.collection(3)
    return builder.choices


@pytest.mark.slow
def test_generated_states_look_equal_exactly_if_they_are():
    for seed in range(300):
        state = inspected(Builder(seed).collection(3))

        assert state == inspected(Builder(seed, noise=1).collection(3)), seed
        assert state == pickle.loads(pickle.dumps(state)), seed
        for edit in range(count_choices(seed)):
            assert state != inspected(Builder(seed, edit).collection(3)), (seed, edit)


@pytest.mark.parametrize(
    "carrier",
    ["virtual", pytest.param("real", marks=[pytest.mark.sockets, pytest.mark.slow])],
)
def test_converges_sees_each_change_of_a_generated_state(carrier):
    agree = converges(lambda node: node.inspect())
    with Cluster(Replica, 2, 1, carrier=carrier) as cluster:
        for seed in range(30):
            cluster[0].build(seed)
            cluster[1].build(seed, noise=1)
            assert agree(cluster), seed
            for edit in range(count_choices(seed)):
                cluster[1].build(seed, edit)
                assert not agree(cluster), (seed, edit)


def test_keys_with_equal_copies_all_stay():
    waiting = {Operation("a"): 2, Operation("b"): 1, "other": 3}

    assert inspected(waiting) == {"Operation": 1, "Operation #2": 2, "other": 3}
    assert inspected({Operation("a"), Operation("b")}) == ["Operation"] * 2


def test_a_subclass_of_a_collection_is_used_like_its_base():
    class Groups(defaultdict):
        pass

    log = Log([1, 2])
    log.term = 3

    assert inspected(log) == [1, 2]
    assert inspected(log).term == 3
    assert repr(inspected(log)) == "[1, 2] with (term=3)"
    assert type(inspected(Groups(list, a=[1]))) is dict


def test_a_log_of_tuples_is_copied_again_after_any_change():
    node = Protocol(None)
    node.log = [(1, "a"), (2, "b")]
    first = node.inspect()
    node.log[1] = (2, Operation("write"))
    assert node.inspect() == {"log": [(1, "a"), (2, "Operation")]}

    inner = [1]
    node.log[1:] = [(2, "b"), (3, inner)]
    second = node.inspect()
    inner.append(2)

    assert first == {"log": [(1, "a"), (2, "b")]}
    assert second == {"log": [(1, "a"), (2, "b"), (3, [1])]}


@pytest.mark.parametrize("has_rows", [False, True])
def test_a_log_that_is_edited_at_random_is_copied_as_a_new_one_is(has_rows):
    rng = random.Random(1)
    node = Protocol(None)
    node.value = [0]
    for _ in range(2000):
        number = rng.randrange(4)
        item = rng.choice([number, (number, "set")])
        if has_rows:
            item = {"term": item if rng.random() < 0.05 else number, "done": False}
        if node.value and type(row := rng.choice(node.value)) is dict:
            row["done"] = rng.choice([0, False, True])
        if rng.random() < 0.05:
            item = rng.choice([(number, [1]), Operation("write"), deque([number])])
        start = rng.randrange(len(node.value) + 1)
        node.value[start : start + rng.randrange(3)] = [item] * rng.randrange(3)
        del node.value[:-6]

        assert repr(node.inspect()["value"]) == repr(inspected(deque(node.value)))


def test_the_timer_of_a_helper_object_is_shown_as_the_nodes_own():
    assert inspected(Slot(Operation("probe"))) == inspected(Slot("<active>"))


def test_a_run_folder_keeps_the_items_of_a_subclass(tmp_path):
    class Logging(Replica):
        def fill(self):
            self.log = Log([OrderedDict(b=1, a=2)])
            self.log.term = 3

    with Cluster(Logging, 1, carrier="virtual", run_folder=tmp_path) as cluster:
        cluster[0].fill()

    (node,) = Kept(tmp_path).snapshot().nodes
    assert node.details == {"log": [OrderedDict(b=1, a=2)]}


@pytest.mark.parametrize(("leaks", "outcome"), [(True, "fails"), (False, "holds")])
def test_a_trial_finds_leaked_requests(leaks, outcome):
    class Writer(Replica):
        def __init__(self, ctx, config):
            super().__init__(ctx, config)
            self.pending = {}

        def write(self):
            number = self.ctx.rng.getrandbits(60)
            self.pending[number] = Operation("write")
            take = self.pending.get if leaks else self.pending.pop
            self.ctx.after(0.01, lambda: take(number).finish(None))
            return self.pending[number]

    def nothing_is_pending(cluster):
        return not any(node.inspect()["pending"] for node in cluster)

    trial = Trial(Writer, {"write": None}, [nothing_is_pending], nodes=2)

    assert trial.play(0).outcome == outcome


def count_python_calls(function):
    events = []
    previous = sys.getprofile()
    sys.setprofile(lambda _frame, event, _arg: events.append(event))
    try:
        function()
    finally:
        sys.setprofile(previous)
    return events.count("call")


@pytest.mark.parametrize("kind", [Log, Row, Table, Cache, OrderedDict])
@pytest.mark.parametrize("item", [(1, "a"), Post(1), Row([1])])
@pytest.mark.parametrize("is_nested", [False, True])
def test_the_items_of_a_subclass_are_not_copied_one_by_one(kind, item, is_nested):
    items = [item] * 1000
    collection = kind(enumerate(items) if kind in MAPPINGS else items)
    if kind in SUBCLASSES:
        collection.term = 3
    node = Protocol(None)
    node.value = {"inner": collection} if is_nested else collection
    node.inspect()

    assert count_python_calls(node.inspect) < 200


def test_inspecting_a_cache_is_not_a_read():
    class Recent(OrderedDict):
        def __getitem__(self, key):
            raise AssertionError(key)

    cache = Recent(a=1, b=2)
    cache.move_to_end("a")

    assert list(inspected(cache).items()) == [("b", 2), ("a", 1)]


@pytest.mark.parametrize("kind", [set, list, dict, OrderedDict, deque, UserList])
@pytest.mark.parametrize("is_nested", [False, True])
def test_only_the_public_data_of_a_collection_is_compared(kind, is_nested):
    class Store(kind):
        def size(self):
            return len(self)

    class Keeper(Replica):
        def fill(self, reads, is_waiting, **public):
            store = Store()
            store._reads = reads
            store.count = store.size
            store.timer = self.ctx.after(60, print) if is_waiting else None
            vars(store).update(public)
            self.value = [store] if is_nested else store

    agree = converges(lambda node: node.inspect())
    with Cluster(Keeper, 2, carrier="virtual") as cluster:
        cluster[0].fill(1, True)
        assert " with " not in repr(cluster[0].inspect())

        for public in {}, {"term": 1}:
            cluster[0].fill(1, True, **public)
            cluster[1].fill(2, False, **public)
            assert agree(cluster)
            assert cluster[0].inspect() == cluster[1].inspect()

        cluster[1].fill(1, True, term=None)
        assert not agree(cluster)
        assert cluster[0].inspect() != cluster[1].inspect()


Phase = Enum("Phase", ["PREPARE", "COMMIT"])
Kind = Enum("Kind", ["READ"])


@pytest.mark.parametrize(
    "keys",
    [
        (Phase.PREPARE, Kind.READ),
        (Phase.PREPARE, 1),
        (frozenset({1, 2}), (1, 2)),
        ((Phase.PREPARE, "a"), (Kind.READ, "a")),
    ],
)
@pytest.mark.parametrize("kind", [dict, Table, OrderedDict])
def test_data_keys_with_equal_copies_all_stay(keys, kind):
    counts = kind(zip(keys, [5, 0], strict=True))

    assert sorted(inspected(counts).values()) == [0, 5]
    assert inspected([Slot(counts)]) == [{"content": inspected(counts)}]
    assert len(inspected(set(keys))) == 2


def test_keys_with_equal_copies_are_numbered_by_their_class():
    state = inspected({Phase.PREPARE: 5, Kind.READ: 0})

    assert state == inspected({Kind.READ: 0, Phase.PREPARE: 5})
    assert state != inspected({Phase.PREPARE: 0, Kind.READ: 5})
