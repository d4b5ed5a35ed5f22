"""Values come back from a run folder with their types, or are marked as unread."""

import sys
import threading
from collections import Counter, OrderedDict, defaultdict
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from enum import Enum
from importlib import import_module
from pathlib import Path
from typing import NamedTuple

import msgspec
import pytest

import p2pkit
from p2pkit.core import Contact, Delivered, Event, Id, Joined, Operation, brief
from p2pkit.core.canonical import canonical
from p2pkit.observe.calls import Call
from p2pkit.observe.stored_values import Unread, dump, has_unread, load, subclasses
from p2pkit.protocols import rumor
from tests.observe.old_runs import old_run

CONTACT = Contact(2**150, ("127.0.0.1", 4000))


class Learned(Event, frozen=True):
    text: str


class Doubled(Event, frozen=True):
    number: int

    def __post_init__(self):
        msgspec.structs.force_setattr(self, "number", 2 * self.number)


class Color(Enum):
    RED = "red"
    BLUE = "blue"


class Pair(NamedTuple):
    left: int
    right: list[int]


@dataclass(frozen=True)
class Box:
    item: Pair


class Mine:
    def names(self) -> list[str]: ...
    def closest(self) -> Operation[list[Contact]]: ...
    def box(self) -> Box | None: ...
    def ident(self) -> Id | None: ...
    def anything(self): ...


@pytest.mark.parametrize(
    "value",
    [
        ["Joined", 3], ("Joined", "ann"), Joined(3), (-1, 2), [-1], (), [], {1}, "é",
        frozenset({(1, 2)}), {2**160: 1, -(2**70): 2, (1, 2): [3], CONTACT: None},
        Id(5), Counter("aab"), OrderedDict([(-1, 2), (0, [1])]), bytearray(b"a"),
        defaultdict(list, a=[1]), defaultdict(None, a=1), Counter(),
        -(2**600), Color.RED, Box(Pair(1, [2])), Doubled(2),
        Decimal("1.10"), float("inf"),
        datetime(2024, 1, 2, tzinfo=UTC), Learned("a"), rumor.Learned(b"a", None, 1),
    ],
    ids=repr,
)  # fmt: skip
def test_stored_value_round_trips_with_its_type(value):
    found = load(dump(value))

    assert (found, type(found), repr(found)) == (value, type(value), repr(value))


@pytest.mark.slow
def test_every_event_class_round_trips_through_storage():
    root = Path(p2pkit.__file__).parent
    for file in root.rglob("*.py"):
        if any(f"({base}, " in file.read_text("utf-8") for base in ("Event", "Heard")):
            import_module(".".join(file.relative_to(root.parent).with_suffix("").parts))
    kinds = [x for x in subclasses(Event) if x.__module__.startswith("p2pkit.")]
    events = [kind(**{x: x for x in kind.__struct_fields__}) for kind in kinds]

    assert {Delivered, rumor.Learned} <= set(kinds)
    assert load(dump(events)) == events


def test_stored_event_fields_are_matched_by_name_on_load():
    def stored(*names):
        types = [["p2pkit.core.events", "Heard", names]]
        tag = msgspec.msgpack.decode(dump(Joined(1)))[2][0]
        return load(msgspec.msgpack.encode([types, [], [tag, 2, b"id", None]]))

    assert stored("hops", "what", "sender") == p2pkit.core.Heard(b"id", None, 2)
    assert stored("hops", "gone", "sender") == Unread("Heard", (2, b"id", None))


def test_stored_struct_whose_class_gained_a_field_loads_as_a_placeholder(monkeypatch):
    data = dump(Learned("a"))
    grown = msgspec.defstruct("Learned", ["text", ("votes", int, 0)], module=__name__)
    monkeypatch.setitem(globals(), "Learned", grown)

    assert load(data) == Unread("Learned", ("a",))


@pytest.mark.parametrize("value", [{1: 2}, [1], (1,), {1}, b"a", "a", 1, 1.5], ids=repr)
def test_builtin_subclass_loads_as_a_placeholder_with_its_content(value):
    kind = type("Own", (type(value),), {})

    assert load(dump(kind(value))) == Unread("Own", (value,))


def test_object_with_state_outside_its_fields_loads_as_a_placeholder():
    class Slotted(Box):
        __slots__ = ("extra",)

    values = [Box(1), Slotted(1), Counter()]
    for one in values:
        object.__setattr__(one, "extra", 1)
    found = load(dump([*values, defaultdict(lambda: 1)]))

    assert [one.fields for one in found[:3]] == [(brief(one),) for one in values]
    assert found[3].kind == "defaultdict"


def test_dict_keys_that_load_as_equal_placeholders_are_not_merged():
    class Peer:
        def __repr__(self):
            return "Peer"

    peer = Unread(Peer.__qualname__, ("Peer",))

    assert load(dump({Peer(): 1, Peer(): 2})) == Unread("dict", ((peer, 1), (peer, 2)))
    assert load(dump({Peer(), Peer()})) == Unread("set", (peer, peer))
    assert has_unread(load(dump(OrderedDict(a=Peer()))))


def test_only_the_unserializable_part_of_a_value_loads_as_a_placeholder():
    cycle = [1, threading.Lock(), "\ud800"]
    cycle.append(cycle)

    first, *others = load(dump(cycle))

    assert first == 1
    assert [one.kind for one in others] == ["lock", "str", "list"]


@pytest.mark.parametrize(
    ("protocol", "version", "stored", "event"),
    [
        (f"{__name__}.Mine", 3, ["Learned", "a"], Learned("a")),
        ("p2pkit.protocols.rumor.node.Rumor", 3, ["Learned", b"a", None, 1],
         rumor.Learned(b"a", None, 1)),
        ("other.Mine", 3, ["Learned", b"a", None, 1],
         Unread("Learned", (b"a", None, 1))),
        ("other.Mine", 3, ["Joined", "ann"], Unread("Joined", ("ann",))),
        ("p2pkit.protocols.plumtree.node.Plumtree", 1,
         ["Delivered", "t", b"a", None, 1],
         Delivered(b"a", None, 1, "t")),
    ],
)  # fmt: skip
def test_event_in_an_old_run_format_loads_as_its_protocols_event_class(
    tmp_path, protocol, version, stored, event
):
    assert (
        old_run(tmp_path, protocol, [stored], version=version).trace[0].event == event
    )


@pytest.mark.parametrize(
    ("verb", "result", "found"),
    [
        ("names", ["Learned", "ann"], ["Learned", "ann"]),
        ("closest", [CONTACT], [CONTACT]),
        ("ident", 5, Id(5)),
        ("box", Box(Pair(1, [2])), Box(Pair(1, [2]))),
        ("anything", ["Joined", "ann"], ("Joined", "ann")),
        ("anything", ["Joined", 3], Unread("Joined", (3,))),
    ],
)
def test_result_in_an_old_run_format_is_decoded_by_its_return_annotation(
    tmp_path, verb, result, found
):
    call = Call(0, verb, (), 0.0, 1.0, "ok", result)

    history = old_run(tmp_path, f"{__name__}.Mine", calls=[call]).history

    assert history[0].result == found
    assert type(history[0].result) is type(found)
    assert bool(history.incomplete) == isinstance(found, Unread)


def test_renumbered_enum_member_loads_as_a_placeholder(monkeypatch):
    first, second = Color
    data = dump([first, second])
    swapped = Enum("Color", {second.name: first.value, first.name: second.value})
    monkeypatch.setattr(sys.modules[Color.__module__], "Color", swapped)

    assert load(data) == [Unread("Color", (x.value, x.name)) for x in (first, second)]


def test_the_digest_of_a_dict_with_any_keys_ignores_their_order():
    items = [(2, "b"), (("127.0.0.1", 7), "c"), (1 << 100, "d"), (b"k", "e")]

    assert canonical(dict(items)) == canonical(dict(reversed(items)))
    assert canonical(dict(items)) != canonical(dict(items[1:]))
