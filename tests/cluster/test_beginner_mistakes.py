"""The message for a beginner's mistake says what to write instead."""

import itertools

import pytest

from p2pkit import Cluster
from p2pkit.core import (
    Address,
    ClusterError,
    Contact,
    LocalProtocolError,
    MsgpackCodec,
    Protocol,
    Request,
    Settings,
    iterators,
)


class Hello(Request, frozen=True):
    origin: Address | None = None
    path: tuple[Address, ...] = ()


class BeginnerConfig(Settings, frozen=True):
    fanout = 3


class Beginner(Protocol):
    codec = MsgpackCodec(Hello)
    Config = BeginnerConfig

    async def read_field(self):
        return await self.ask(self.contacts[0], Hello()).value

    async def loop_without_await(self):
        for _ in self.gather([self.sleep(1)]):
            pass

    def count(self, end=None):
        return itertools.islice(itertools.count(), end)

    def grow(self):
        return (bytes(1000 * size) for size in itertools.count())

    def receive(self, sender, message):
        pass


@pytest.fixture
def node():
    with Cluster(Beginner, 2, carrier="virtual") as cluster:
        yield cluster[0]


def test_a_contact_in_an_address_field_is_named():
    codec = MsgpackCodec(Hello)
    address = "127.0.0.1", 1
    with pytest.raises(LocalProtocolError, match=r"Hello\.origin .*ctx\.me\.address"):
        codec.encode(Hello(Contact(2**100, address)))
    with pytest.raises(LocalProtocolError, match=r"Hello\.path .*ctx\.me\.address"):
        codec.encode(Hello(path=(Contact(1, address),)))


def test_a_setting_needs_an_annotation():
    with pytest.raises(LocalProtocolError, match="annotation: write fanout: int = 3"):
        Cluster(Beginner, 2, fanout=2)
    with pytest.raises(LocalProtocolError, match=r"it has none$"):
        Cluster(Beginner, 2, fanin=2)


def test_an_attribute_is_read_with_inspect(node):
    with pytest.raises(AttributeError, match=r"call its inspect\(\)"):
        _ = node.finger_table


def test_an_await_needs_parentheses(node):
    with pytest.raises(ClusterError, match="parentheses") as raised:
        node.read_field()

    assert "(await self.ask(...)).value" in str(raised.value)


def test_a_loop_needs_only_the_await(node):
    with pytest.raises(ClusterError, match="put await before") as raised:
        node.loop_without_await()

    assert "parentheses" not in str(raised.value)


@pytest.mark.parametrize("verb", ["count", "grow"])
def test_an_endless_iterator_is_refused_without_a_crash(node, verb, monkeypatch):
    monkeypatch.setattr(iterators, "MAX_ITEMS", 1000)
    monkeypatch.setattr(iterators, "MAX_BYTES", 1 << 20)

    with pytest.raises(LocalProtocolError, match=f"{verb} .* 1,000 items or 1 MiB"):
        getattr(node, verb)()
    assert node.count(1000) == tuple(range(1000))
