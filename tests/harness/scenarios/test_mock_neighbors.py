"""`OneNode` tests a single node against mock neighbors."""

from typing import Any

import pytest

from p2pkit.core import MsgpackCodec, Protocol, Reply, Request
from p2pkit.harness import LocalSubject, OneNode, StudentError, listed
from tests.harness.echo import SPEC, Echo, EchoConfig, Ping, Pong


class Ticking(Echo):
    """Pings a random peer periodically."""

    def bootstrap(self, contacts: Any) -> None:
        super().bootstrap(contacts)
        self.ctx.after(self.config.every_s, self.on_tick)

    def on_tick(self) -> None:
        self.ctx.send(self.ctx.rng.choice(self.view), Ping(1))
        self.ctx.after(self.config.every_s, self.on_tick)


def one_node(kind: type[Any] = Echo, **changes: Any) -> OneNode:
    protocol = LocalSubject({"Echo": kind}).protocol("Echo", SPEC)
    return OneNode(protocol, EchoConfig(), **changes)


def test_time_advances_only_explicitly() -> None:
    node = one_node(Ticking)

    assert node.wait(0.5) == []
    assert [one.at_s for one in node.wait(3.0)] == [1.0, 2.0, 3.0]


def test_same_seed_makes_the_same_choices() -> None:
    first, second = (one_node(Ticking, seed=3).wait(20.0) for _ in range(2))

    assert first == second
    assert len({one.to for one in first}) > 1


def test_event_log_shows_messages_in_both_directions() -> None:
    node = one_node()
    node.hear(1, Ping(4))

    assert node.last_events() == (
        "T=0.000 neighbor 1 -> node: Ping(number=4)",
        "T=0.000 node reports Heard(number=4)",
        "T=0.000 node -> neighbor 1: Pong(number=4)",
    )


def test_methods_can_be_called_between_incoming_messages() -> None:
    node = one_node(neighbors=2)

    node.ask("poke", 9)
    node.hear(0, Pong(9))

    assert node.ask("count") == 1
    assert node.take() == []


def test_sent_messages_are_summarized_briefly() -> None:
    node = one_node(neighbors=6)
    node.ask("poke", 1)

    said = node.take()

    assert listed([], node) == "nothing was sent"
    assert listed(said, node).startswith("Ping(number=1) to neighbor 0; ")
    assert listed(said, node).endswith("and 2 more")


class Query(Request, frozen=True):
    pass


class Count(Reply, frozen=True):
    value: int


class Relay(Protocol):
    """Answers a query with one more than its last neighbor does."""

    codec = MsgpackCodec(Query, Count)

    async def count(self) -> int:
        reply = await self.ask(self.contacts[-1], Query())
        return reply.value + 1

    async def receive(self, sender: Any, message: Any) -> Count:
        return Count(await self.count())


def as_exercise(kind: type[Relay]) -> type[Any]:
    return LocalSubject({"Relay": kind}).protocol("Relay", Relay)


@pytest.mark.parametrize("protocol", [Relay, as_exercise(Relay)])
def test_requests_and_replies_need_no_transaction_id(protocol: type[Any]) -> None:
    node = OneNode(protocol, neighbors=3)
    node.hear(0, Query())
    node.hear(1, Query(tid=b"mine"))

    assert node.hear(0, Count(9)) == []  # it was not asked
    assert node.hear(2, Count(1)) == [(0, node.neighbors[1], Count(2, tid=b"mine"))]
    assert node.hear(2, Count(5)) == [(0, node.neighbors[0], Count(6))]
    assert node.hear(2, Count(5)) == []


@pytest.mark.parametrize("protocol", [Relay, as_exercise(Relay)])
def test_result_is_that_of_the_latest_call_once_it_returns(protocol: type[Any]) -> None:
    node = OneNode(protocol)

    for value in 1, 5:
        node.ask("count")
        assert node.result is None
        node.hear(7, Count(value))
        assert node.result == value + 1


def test_an_uncaught_timeout_is_the_students_error() -> None:
    node = OneNode(as_exercise(Relay))
    node.ask("count")

    with pytest.raises(StudentError, match="did not reply to Query"):
        node.wait(3.0)


def test_rejects_a_reply_that_a_real_peer_would_drop() -> None:
    class Sends(Relay):
        def receive(self, sender: Any, message: Any) -> Any:
            self.ctx.send(sender, Count(1))

    with pytest.raises(StudentError, match="let receive return it"):
        OneNode(as_exercise(Sends)).hear(0, Query())


def test_a_subclass_may_set_its_own_result():
    class Silent(Protocol):
        codec = MsgpackCodec(Ping)

        def double(self, number):
            return 2 * number

    class Recording(OneNode):
        def __init__(self, protocol):
            self.result = []
            super().__init__(protocol)

    node = Recording(Silent)
    node.result.append(node.ask("double", 4))

    assert node.result == [8]
