"""A field of the wrong type is an error at `send`; what receivers accept is sent."""

import enum
from collections import Counter, deque
from typing import Annotated, Any, Literal

import msgspec
import numpy as np
import pytest

from p2pkit import Cluster
from p2pkit.attacks.spoofing import Forged
from p2pkit.core import (
    Address,
    Contact,
    Id,
    LocalProtocolError,
    Message,
    MsgpackCodec,
    Protocol,
    RemoteProtocolError,
    Reply,
    Request,
    RequestTimeout,
)
from p2pkit.harness import OneNode

ADDRESS = "127.0.0.1", 1


class Color(enum.IntEnum):
    RED = 1


class Point(msgspec.Struct, frozen=True):
    x: int


def note_of(annotation, value, **options):
    """Return a codec, and a message whose second field has a type and a value."""
    fields = [("key", Id), ("body", annotation)]
    kind = msgspec.defstruct("Note", fields, bases=(Message,), **options)
    return MsgpackCodec(kind), kind(Id(1), value)


@pytest.mark.parametrize(
    ("annotation", "value", "received"),
    [
        (float, 1, 1.0),
        (int, Color.RED, 1),
        (Color, 1, Color.RED),
        (bytes, bytearray(b"a"), b"a"),
        (bytes, memoryview(b"a"), b"a"),
        (tuple[int, ...], [1], (1,)),
        (tuple[int, ...], {1}, (1,)),
        (list[int], (1,), [1]),
        (frozenset[str], ["a"], frozenset("a")),
        (Address, list(ADDRESS), ADDRESS),
        (Id, 5, 5),
        (Id, 2**100, 2**100),
        (Id, bytes(20), 0),
        (Contact, Contact(2**100, ADDRESS), Contact(2**100, ADDRESS)),
        (Point, {"x": 1}, Point(1)),
        (dict, Point(1), {"x": 1}),
        (dict[str, float], {"a": 1}, {"a": 1.0}),
        (str | None, None, None),
        (Any, (1, "a"), [1, "a"]),
        (object, b"a", b"a"),
    ],
)
def test_a_value_that_receivers_convert_is_sent(annotation, value, received):
    codec, note = note_of(annotation, value)

    assert codec.decode(codec.encode(note)).body == received


@pytest.mark.parametrize("options", [{}, {"array_like": True}, {"rename": "upper"}])
@pytest.mark.parametrize(
    ("annotation", "value", "clause"),
    [
        (str, 5, "str, but holds 5 (int)"),
        (str, b"a", "str, but holds b'a' (bytes)"),
        (int, 1.5, "int, but holds 1.5 (float)"),
        (int, None, "int, but holds None"),
        (int, np.int64(1), "int, but holds np.int64(1) (numpy.int64)"),
        (Id, "a", "Id, but holds 'a' (str)"),
        (bytes | None, Point(1), "bytes | None, but holds Point(x=1) (Point)"),
        (tuple[int, ...], [1, "a"], "tuple[int, ...], but holds [1, 'a'] (list)"),
        (dict[str, int], {1: 1}, "dict[str, int], but holds {1: 1} (dict)"),
        (Address, ("a", 1, 2), "tuple[str, int], but holds ('a', 1, 2) (tuple)"),
        (Literal["a"], "b", "Literal['a'], but holds 'b' (str)"),
        (Annotated[int, msgspec.Meta(ge=0)], "a", "int, but holds 'a' (str)"),
    ],
)
def test_the_error_names_the_field_and_both_types(annotation, value, clause, options):
    codec, note = note_of(annotation, value, **options)

    with pytest.raises(LocalProtocolError) as raised:
        codec.encode(note)

    assert f"Note.body is declared as {clause}" in str(raised.value)


def test_a_long_key_is_not_blamed_for_another_field():
    codec, note = note_of(str, 5)

    with pytest.raises(LocalProtocolError, match=r"Note\.body is declared as str"):
        codec.encode(msgspec.structs.replace(note, key=2**100))


def test_a_value_out_of_bounds_is_sent_with_a_warning():
    codec, note = note_of(Annotated[int, msgspec.Meta(ge=0)], -1)

    with pytest.warns(match=r"Note\.body has an invalid value"):
        data = codec.encode(note)

    with pytest.raises(RemoteProtocolError):
        codec.decode(data)


def test_a_class_of_the_same_name_sends_a_wrong_type_on_purpose():
    honest, _ = note_of(str, "a")
    hostile, note = note_of(Any, 5)
    data = hostile.encode(note)

    with pytest.raises(RemoteProtocolError):
        honest.decode(data)


class Hello(Message, frozen=True):
    text: str


class Greeter(Protocol):
    codec = MsgpackCodec(Hello)

    def greet(self):
        self.ctx.send(self.contacts[0], Hello(5))

    def receive(self, sender, message):
        pass


@pytest.mark.parametrize(
    "carrier", ["virtual", pytest.param("real", marks=pytest.mark.sockets)]
)
def test_the_caller_gets_the_error_with_its_line(carrier):
    with Cluster(Greeter, 2, 1, carrier=carrier) as cluster:
        with pytest.raises(LocalProtocolError, match=r"Hello\.text") as raised:
            cluster[0].greet()

        assert "Hello(5))" in str(raised.getrepr(style="short"))
        assert not cluster.counters.rejected


class Fuzzer(Greeter):
    is_attacker = True

    def fuzz(self, victim: Address):
        self.ctx.send(victim, Hello(5))


@pytest.mark.filterwarnings("ignore:Hello.text has an invalid value")
@pytest.mark.parametrize(
    "carrier", ["virtual", pytest.param("real", marks=pytest.mark.sockets)]
)
def test_an_attacker_and_a_forgery_send_a_wrong_type(carrier):
    with Cluster(Greeter, 2, 1, carrier=carrier) as cluster:
        victim, other = cluster
        cluster.add_attackers(Fuzzer, 1)

        cluster.attackers[0].fuzz(victim.address)
        cluster.forge([Forged(other.address, victim.address, Hello(5))])

        cluster.wait_until(lambda _: sum(cluster.counters.rejected.values()) == 2)
        with pytest.raises(LocalProtocolError):
            victim.greet()


def test_a_checks_neighbor_sends_a_wrong_type():
    node = OneNode(Greeter)
    Greeter.codec.reported.clear()

    with pytest.warns(match=r"Hello\.text"):
        node.hear(0, Hello(5))

    assert "refuses it" in node.last_events()[-1]


def test_a_value_that_cannot_be_encoded_is_a_type_error():
    codec, note = note_of(list[float], np.zeros(2))

    with pytest.raises(TypeError, match=r"Note\.body"):
        codec.encode(note)


class Get(Request, frozen=True):
    pass


class Got(Reply, frozen=True):
    value: bytes


class Store(Protocol):
    codec = MsgpackCodec(Get, Got)

    async def get(self):
        return await self.ask(self.contacts[0], Get())

    def receive(self, sender, message):
        return Got("text")


@pytest.mark.filterwarnings("ignore::p2pkit.core.CrashWarning")
def test_a_reply_of_the_wrong_type_crashes_its_sender():
    with Cluster(Store, 2, carrier="virtual") as cluster:
        with pytest.raises(RequestTimeout, match=r"Store\.receive .*Got\.value"):
            cluster[0].get()

        assert cluster[1].state == "dead"


class Forwarder(Store):
    def receive(self, sender, message):
        self.ctx.send(sender, Got("text"))


class LateForwarder(Store):
    def receive(self, sender, message):
        return self._forward(sender)

    async def _forward(self, sender):
        await self.sleep(0.1)
        self.ctx.send(sender, Got("text"))


@pytest.mark.filterwarnings("ignore::p2pkit.core.CrashWarning")
@pytest.mark.parametrize("kind", [Forwarder, LateForwarder])
def test_a_wrong_type_in_the_handler_of_a_request_crashes_its_sender(kind):
    with Cluster(kind, 2, carrier="virtual") as cluster:
        with pytest.raises(RequestTimeout, match=r'n01 crashed.*Got\("text"\)'):
            cluster[0].get()

        assert cluster[1].state == "dead"


@pytest.mark.parametrize(
    ("annotation", "value", "cause"),
    [
        (tuple[int], (1, 2, 3), r"length 1, got 3.*write tuple\[int, \.\.\.\]"),
        (tuple[int, str], (1, "a", 2), "length 2, got 3"),
        (Counter[str], Counter("aab"), "do not support Counter"),
        (list[Counter[str]], [Counter("aab")], "do not support Counter"),
        (deque[int], deque([1]), "do not support deque"),
    ],
)
def test_the_error_says_why_a_value_of_the_declared_class_fails(
    annotation, value, cause
):
    codec, note = note_of(annotation, value)

    with pytest.raises(TypeError, match=cause):
        codec.encode(note)
