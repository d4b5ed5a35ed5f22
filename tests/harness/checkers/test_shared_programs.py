"""Small programs whose nodes do or do not share state, and their verdicts."""

import abc
import collections
import copy
import dataclasses
import enum
import functools
import ipaddress
import logging
import random
import re
import sqlite3
import struct
import sys
import tempfile
import threading
from contextlib import closing
from pathlib import Path
from unittest.mock import MagicMock

import networkx as nx
import numpy as np
import pandas as pd
import pytest

from p2pkit.aio import AsyncioNode
from p2pkit.harness import Step, Trial
from tests.harness import shared_log  # noqa: F401  # loaded before `imports` runs
from tests.harness.registers import CALLS, Local


def play(hook, **options):
    class Hooked(Local):
        def write(self, value):
            hook(self, value)
            self.value = value

    return Trial(Hooked, CALLS, [lambda cluster: True], **options).play(0)


@dataclasses.dataclass(frozen=True)
class Params:
    bits: int = 8

    @functools.cached_property
    def size(self):
        return 2**self.bits


class Block:
    def __init__(self, parent=None):
        self.parent = parent


class Color(enum.Enum):
    RED = 1

    @functools.cached_property
    def label(self):
        return "r"


class Interface(abc.ABC):
    @abc.abstractmethod
    def run(self): ...


class Dispatcher:
    @functools.singledispatchmethod
    def on(self, value):
        pass


Flags = enum.IntFlag("Flags", "A B")
PARAMS = Params()
LOG = logging.getLogger("shared")
CONSTANTS = re.compile("a"), np.arange(5), struct.Struct("!I"), float("nan")
LIBRARIES = nx.path_graph(4), Path("x/y"), ipaddress.ip_network("10.0.0.0/8")
FRAME = pd.DataFrame({"a": [1]})
CHAIN = functools.reduce(lambda parent, _: Block(parent), range(3000), None)
WORDS = {f"w{number}" for number in range(5000)}
CITIES = [Params(number) for number in range(2000)]
LOCK = threading.Lock()
RNG = random.Random(0)
SPY = MagicMock()
single = functools.singledispatch(lambda value: 1)
bounded = functools.lru_cache(4)(lambda value: [value])
unbounded = functools.cache(lambda value: {"value": value})

HARMLESS = {
    "logger": lambda node, x: LOG.debug("x"),
    "bounded cache": lambda node, x: bounded(x),
    "unbounded cache": lambda node, x: unbounded(x),
    "cached property": lambda node, x: (PARAMS.size, Color.RED.label),
    "flags": lambda node, x: 3 & ~Flags.A,
    "constants": lambda node, x: CONSTANTS[0].match("a"),
    "graph": lambda node, x: LIBRARIES[0].degree[0],
    "path": lambda node, x: (str(LIBRARIES[1]), LIBRARIES[2].broadcast_address),
    "data frame": lambda node, x: FRAME["a"],
    "long chain": lambda node, x: CHAIN.parent,
    "large set": lambda node, x: "a" in WORDS,
    "large list": lambda node, x: CITIES[3].size,
    "lock": lambda node, x: LOCK.locked(),
    "generator": lambda node, x: RNG.random(),
    "mock": lambda node, x: SPY(x),
    "deepcopy": lambda node, x: copy.deepcopy(Params()),
    "singledispatch": lambda node, x: (single(x), Dispatcher().on(x)),
    "abstract class": lambda node, x: isinstance(node, Interface),
    "temporary file": lambda node, x: tempfile.NamedTemporaryFile().close(),
    "file that is only read": lambda node, x: Path(__file__).read_bytes(),
}


@pytest.mark.parametrize("name", HARMLESS)
def test_a_program_that_shares_no_state_holds(name):
    assert play(HARMLESS[name]).holds


@pytest.mark.skipif(sys.version_info < (3, 15), reason="no lazy import")
def test_a_lazy_import_shares_nothing():
    names = {"__name__": __name__}
    exec("lazy from statistics import mean\nhook = lambda node, x: mean([1])", names)

    assert play(names["hook"]).holds


def test_a_first_import_inside_a_method_shares_nothing(tmp_path, monkeypatch):
    def hook(node, value):
        from late_helper import LIMIT, double

        return double(LIMIT)

    source = "LIMIT = 3\ndef double(x): return 2 * x\n"
    (tmp_path / "late_helper.py").write_text(source)
    monkeypatch.syspath_prepend(tmp_path)
    try:
        assert play(hook).holds
    finally:
        del sys.modules["late_helper"]


def holder():
    pass


def imports(node, value):
    from tests.harness.shared_log import Log

    Log.entries.append(value)


holder.data = []
BEHIND_TABLE = []
HANDLERS = {"write": lambda value: BEHIND_TABLE.append(value)}
GRAPH = nx.Graph()
USER_LIST = collections.UserList()
SLOTS = [0] * 5000
BALANCES = dict.fromkeys(range(5000), 0)
SEEN = set(range(-5000, 0))
WINDOW = dict.fromkeys(range(5000))
LONG_WINDOW = dict.fromkeys(range(25_000))
BLOCKS = [Block() for _ in range(2000)]
append = [].append
put = functools.partial(list.append, [])
boxes = functools.cache(lambda key: [])
few_boxes = functools.lru_cache(2)(lambda key: {})
boxes(0)
few_boxes(0)

SHARING = {
    "holder.data": lambda node, x: holder.data.append(x),
    "Log.entries": imports,
    "BEHIND_TABLE": lambda node, x: HANDLERS["write"](x),
    "GRAPH": lambda node, x: GRAPH.add_edge(0, len(GRAPH) + 1),
    "USER_LIST": lambda node, x: USER_LIST.append(x),
    "SLOTS": lambda node, x: SLOTS.__setitem__(1234, SLOTS[1234] + 1),
    "BALANCES": lambda node, x: BALANCES.update({1234: BALANCES[1234] + 1}),
    "SEEN": lambda node, x: SEEN.add(len(SEEN)),
    "WINDOW": lambda node, x: WINDOW.setdefault(WINDOW.popitem()[0] + 1),
    "LONG_WINDOW": lambda node, x: LONG_WINDOW.setdefault(LONG_WINDOW.popitem()[0] + 1),
    "BLOCKS": lambda node, x: setattr(BLOCKS[1234], "parent", [BLOCKS[1234].parent]),
    "append": lambda node, x: append(x),
    "put": lambda node, x: put(x),
    "<lambda>()": lambda node, x: boxes(0).append(x),
}


@pytest.mark.parametrize("name", SHARING)
def test_a_program_that_shares_state_is_inconclusive_until_it_is_accepted(name):
    [verdict] = play(SHARING[name]).undecided

    assert f"variable {name} changed" in verdict.detail
    assert play(SHARING[name], accept_shared=[name]).holds


def test_a_changed_result_of_a_bounded_cache_is_shared():
    assert play(lambda node, x: few_boxes(0).update({x: x})).undecided


def write_and_read(file):
    file.write_text("1")
    file.read_text()


def replace_and_read(file):
    with tempfile.NamedTemporaryFile(dir=file.parent, delete=False) as new:
        pass
    Path(new.name).replace(file)
    file.read_text()


def query(file, statement="insert into t values (zeroblob(5000))"):
    with closing(sqlite3.connect(file)) as database, database:
        database.execute("create table if not exists t (x)")
        database.execute(statement)


@pytest.mark.parametrize("use", [write_and_read, replace_and_read, query])
def test_a_file_is_shared_unless_each_node_has_its_own(tmp_path, use):
    def shares(node, value):
        use(tmp_path / "state")

    def owns(node, value):
        use(tmp_path / node.ctx.me.address[0])

    [verdict] = play(shares).undecided

    assert "accept_shared=['state']" in verdict.detail
    assert play(shares, accept_shared=["state"]).holds
    assert play(owns, plan=[Step(0.5, "kill", (1,), lasts_s=0.1)]).holds


@pytest.mark.parametrize("mode", ["a", "a+"])
def test_a_common_log_and_a_database_that_is_only_read_are_not_shared(tmp_path, mode):
    query(tmp_path / "cities")

    def hook(node, value):
        query(tmp_path / "cities", "select * from t")
        with (tmp_path / "log").open(mode) as log:
            log.write("x")

    assert play(hook).holds


def test_asyncio_programs_share_a_file(tmp_path):
    class Stores(AsyncioNode):
        async def start(self, peers):
            pass

        async def write(self, value):
            write_and_read(tmp_path / "state")

    played = Trial(Stores, {"write": CALLS["write"]}, [lambda cluster: True]).play(0)

    assert "wrote the file state" in repr(played)


def test_a_search_notices_a_shared_file(tmp_path):
    class Stores(Local):
        def write(self, value):
            write_and_read(tmp_path / "state")

    trial = Trial(Stores, {"write": lambda rng: 1}, [lambda cluster: True])

    assert "wrote the file state" in repr(trial.explore(calls=1))


@pytest.mark.parametrize(
    ("uri", "is_shared"),
    [
        ("{folder}/a%20b.db?mode=rwc", True),
        ("file:a%20b.db", True),
        ("file:a_b.db?mode=memory&cache=shared", True),
        ("file:a_b.db?mode=memory", False),
        ("{folder}/{ip}.db?mode=rwc", False),
    ],
)
def test_a_database_is_known_by_its_uri(tmp_path, monkeypatch, uri, is_shared):
    monkeypatch.chdir(tmp_path)

    def hook(node, value):
        name = uri.format(folder=tmp_path.as_uri(), ip=node.ctx.me.address[0])
        with closing(sqlite3.connect(name, uri=True)) as database, database:
            database.execute("pragma synchronous = off")
            database.execute("create table if not exists t (x)")
            database.execute("insert into t values (zeroblob(5000))")

    details = [verdict.detail for verdict in play(hook).undecided]

    assert ["['a_b.db']" in detail for detail in details] == [True] * is_shared
