"""An old value is restored from its annotation, or else marked as unread."""

from collections import deque
from dataclasses import dataclass
from enum import Enum
from functools import cache, partialmethod
from typing import TYPE_CHECKING, Final, Generic, NotRequired, TypedDict, TypeVar

import pytest

from p2pkit import Cluster
from p2pkit.core import Message, MsgpackCodec, Protocol
from p2pkit.core.canonical import canonical
from p2pkit.observe._old_runs import LegacyReader, decode
from p2pkit.observe.calls import Call
from p2pkit.observe.stored_values import has_unread

if TYPE_CHECKING:
    from decimal import Decimal

T = TypeVar("T")


class Role(Enum):
    LEADER = "leader"


class Status[T](TypedDict):
    role: T
    votes: NotRequired[set[int]]


@dataclass
class Box[T]:
    items: list[T]


@dataclass
class TypeVarBox(Generic[T]):  # noqa: UP046
    items: list[T]


@dataclass
class RoleBox(Box[Role]):
    price: Decimal | None
    role: Final[Role]


class Name(str):
    __slots__ = ()


def read_result(annotation, result, outcome="ok"):
    def get(self, price: "Decimal | None", *roles: "Role"): ...

    get.__annotations__["return"] = annotation
    args = (None, Role.LEADER, Role.LEADER)
    stored = decode(canonical(Call(0, "get", args, 0.0, 1.0, outcome, result)))
    reader = LegacyReader(3, type("Node", (), {"get": get}), __name__)
    call = reader.read_call(stored, is_incomplete=False)
    assert call.args == args
    return call.result


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        ("set[int]", {1, 2}),
        ("Status[Role]", {"role": Role.LEADER, "votes": {1, 2}}),
        ("Box[Box[Role]] | None", Box([Box([Role.LEADER])])),
        ("Box", Box([1])),
        ("TypeVarBox[Role]", TypeVarBox([Role.LEADER])),
        ("RoleBox", RoleBox([Role.LEADER], None, Role.LEADER)),
        ("Role | str", "other"),
        ("list[Decimal]", []),
    ],
)
def test_restores_an_annotated_value(annotation, value):
    assert repr(read_result(annotation, value)) == repr(value)


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        ("Decimal", "1.5"),
        ("list[Decimal | None]", ["1.5"]),
        ("missing.Kind[int]", 1),
        ("not an expression", 1),
        ("T", Role.LEADER),
        ("Name", "ann"),
        (deque[int], [1]),
        ("Role | str", Role.LEADER),
        ("set[int] | list[int]", {1}),
        ("list[bytes] | list[bytearray]", [bytearray(b"a")]),
        ("Box[Role]", RoleBox([], None, Role.LEADER)),
    ],
)
def test_marks_what_an_annotation_does_not_restore(annotation, value):
    assert has_unread(read_result(annotation, value))


def test_error_message_is_not_read_as_the_result_type():
    assert read_result("Decimal", "no price", "failed") == "no price"


class Decorated:
    @staticmethod
    def static(role: Role) -> list[Role]: ...
    @classmethod
    def of_class(cls, role: Role) -> list[Role]: ...
    @cache  # noqa: B019  # never called
    def cached(self, role: Role) -> list[Role]: ...

    partial = partialmethod(cached)


def read_decorated(verb):
    call = Call(0, verb, (Role.LEADER,), 0.0, 1.0, "ok", [Role.LEADER])
    reader = LegacyReader(3, Decorated, __name__)
    return reader.read_call(decode(canonical(call)), is_incomplete=False)


@pytest.mark.parametrize("verb", ["static", "of_class", "cached"])
def test_uses_the_annotations_of_a_decorated_method(verb):
    call = read_decorated(verb)

    assert (call.args, call.result) == ((Role.LEADER,), [Role.LEADER])


def test_marks_the_result_of_a_method_whose_annotations_are_hidden():
    assert has_unread(read_decorated("partial").result)


class Hello(Message, frozen=True): ...


class Echo(Protocol):
    codec = MsgpackCodec(Hello)

    def receive(self, sender, message): ...

    def echo(self, a=1, b=2, c=3):
        return a, b, c


def test_records_a_named_argument_after_a_skipped_one():
    with Cluster(Echo, 1, carrier="virtual", seed=1) as cluster:
        cluster[0].echo(b=5)

    assert [call.args for call in cluster.history] == [(1, 5)]
