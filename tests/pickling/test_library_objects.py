"""An object that an installed module holds stays itself, unless the user edits it."""

import dataclasses
import functools
import importlib
import sys
from types import ModuleType

import pytest

from p2pkit import Cluster
from p2pkit.observe.values import copied
from p2pkit.pickling.packing import pack, unpack

LIBRARY = """
import collections, dataclasses, enum, functools, types

class Marker:
    def __init__(self, name):
        self.name = name

class Shadowed:
    pass

@dataclasses.dataclass
class Policy:
    tags: set
    marker: Marker

def scale_by(factor):
    return lambda number: factor * number

BARE = object()
NAMED = Marker("named")
Shadowed = Shadowed()
POLICY = Policy({"a", "b", "c", "d"}, NAMED)
OPTIONS = types.SimpleNamespace(peers=[])
REGISTRY = {"a": 1}
Info = collections.namedtuple("peer_info", "host port")
Color = enum.Enum("color", "RED GREEN")
RED = Color.RED
Made = type("made", (), {"limit": 1})
double = scale_by(2)
parse_hex = functools.partial(int, base=16)
"""

SENTINELS = ["BARE", "NAMED", "Shadowed", "Info", "Color", "RED", "Made", "double"]
NAMES = [*SENTINELS, "POLICY", "OPTIONS", "REGISTRY", "parse_hex"]

CELL = f"""
from dataclasses import MISSING, dataclass, fields
from LIBRARY import {", ".join(NAMES)}
import LIBRARY as tinylib
from p2pkit.core import Message, MsgpackCodec, Protocol

class Hello(Message, frozen=True):
    pass

@dataclass
class Entry:
    key: str

class Peer(Protocol):
    codec = MsgpackCodec(Hello)

    def receive(self, sender, message):
        pass

    def copies(self):
        mine = dict({", ".join(f"{name}={name}" for name in NAMES)})
        return [name for name in mine if mine[name] is not getattr(tinylib, name)]

    def lacks_default(self):
        return fields(Entry)[0].default is MISSING

    def holds(self, name, value):
        return value is getattr(tinylib, name)

    def give(self, name):
        return getattr(tinylib, name)

    def edited(self):
        greeting = Info("h", 1).greet()
        return NAMED.name, OPTIONS.peers, REGISTRY, Made.limit, double(1), greeting
"""

EDITS = """
NAMED.name = "edited"
OPTIONS.peers.append(7)
REGISTRY["b"] = 2
Made.limit = 5
double = tinylib.double = tinylib.scale_by(3)
Info.greet = lambda self: f"hello {self.host}"
BARE = tinylib.ADDED = object()
"""


@pytest.fixture
def cell(tmp_path, monkeypatch):
    """Return the variables of a notebook that has imported an installed library."""
    packages = tmp_path / "site-packages"
    packages.mkdir()
    name = f"lib_{tmp_path.name}"
    (packages / f"{name}.py").write_text(LIBRARY)
    monkeypatch.syspath_prepend(packages)
    importlib.invalidate_caches()
    variables = {"__name__": "__main__"}
    exec(CELL.replace("LIBRARY", name), variables)
    yield variables
    vars(sys.modules[name]).clear()  # or later workers would get its edits


@pytest.mark.sockets
@pytest.mark.parametrize("carrier", ["real", "virtual"])
def test_a_librarys_objects_stay_themselves(cell, carrier):
    with Cluster(cell["Peer"], 1, carrier=carrier) as cluster:
        node = cluster[0]

        assert node.copies() == []
        assert node.lacks_default()
        for name in SENTINELS:
            assert node.holds(name, cell[name]), name
            assert node.give(name) is cell[name], name
        assert not node.holds("OPTIONS", cell["OPTIONS"])  # the node might change it


@pytest.mark.slow
@pytest.mark.sockets
def test_edits_of_a_librarys_objects_reach_the_hosts(cell):
    exec(EDITS, cell)

    with Cluster(cell["Peer"], 1) as cluster:
        edited = cluster[0].edited()

    assert edited == ("edited", [7], {"a": 1, "b": 2}, 5, 3, "hello h")


def test_a_copy_keeps_only_the_sentinels_of_libraries():
    own = object()

    missing, other = copied([dataclasses.MISSING, own])

    assert missing is dataclasses.MISSING
    assert other is not own


SHARING = """
POLICY.tags = TAGS = {"e"}
OPTIONS.policy = POLICY
OPTIONS.itself = OPTIONS

class Sharing(Peer):
    def shares(self):
        return [
            POLICY.tags is TAGS,
            POLICY.marker is NAMED,
            OPTIONS.policy is POLICY,
            OPTIONS.itself is OPTIONS,
        ]
"""


@pytest.mark.slow
@pytest.mark.sockets
def test_an_edited_object_still_shares_its_parts(cell):
    exec(SHARING, cell)

    with Cluster(cell["Sharing"], 1) as cluster:
        assert cluster[0].shares() == [True] * 4


@pytest.mark.slow
@pytest.mark.sockets
def test_sentinels_of_a_module_outside_site_packages_stay_themselves(
    tmp_path, monkeypatch
):
    name = f"editable_{tmp_path.name}"
    (tmp_path / f"{name}.py").write_text(LIBRARY)
    monkeypatch.syspath_prepend(tmp_path)
    cell = {"__name__": "__main__"}
    exec(CELL.replace("LIBRARY", name), cell)

    with Cluster(cell["Peer"], 1) as cluster:
        copies = cluster[0].copies()
    exec(EDITS, cell)
    with Cluster(cell["Peer"], 1) as cluster:
        edited = cluster[0].edited()

    assert {"BARE", "NAMED", "Shadowed", "Info", "Color", "Made"}.isdisjoint(copies)
    assert edited == ("edited", [7], {"a": 1, "b": 2}, 5, 3, "hello h")


def sent(value):
    return unpack(pack(value))


def test_a_library_is_found_that_takes_the_place_of_a_removed_module(
    request, monkeypatch
):
    monkeypatch.setitem(sys.modules, "removed", ModuleType("removed"))
    sent(functools.partial(int))  # imports all that it needs
    sent(functools.partial(int))
    del sys.modules["removed"]

    cell = request.getfixturevalue("cell")

    assert sent(cell["parse_hex"]) is cell["parse_hex"]


def test_a_library_is_found_after_it_is_imported_again(cell):
    name = cell["tinylib"].__name__
    sent([cell["NAMED"], cell["parse_hex"]])
    del sys.modules[name]

    again = importlib.import_module(name)

    assert sent(again.NAMED) is again.NAMED
    assert sent(again.parse_hex) is again.parse_hex


@pytest.mark.sockets
def test_a_look_at_a_partials_attributes_is_no_edit(cell):
    assert vars(cell["parse_hex"]) == {}  # Python makes this dict on demand

    with Cluster(cell["Peer"], 1) as cluster:
        assert cluster[0].copies() == []
