"""A scenario can set the ids of its nodes."""

from collections.abc import Sequence
from typing import Any

from p2pkit.core import Address, Context, Message, MsgpackCodec, Settings
from p2pkit.harness import LocalSubject, OneNode, ProtocolSpec, Scenario, play_whole


class Hello(Message, frozen=True):
    """A placeholder message that is never sent."""


class Named:
    """A node that returns its id."""

    def __init__(self, ctx: Context, config: Settings) -> None:
        self.ctx = ctx

    def bootstrap(self, contacts: Sequence[Address]) -> None:
        """Ignore the contacts."""

    def receive(self, sender: Address, message: Hello) -> None:
        """Ignore the message."""

    def who(self) -> int:
        """Return the id."""
        return self.ctx.me.id


SPEC = ProtocolSpec(
    codec=MsgpackCodec(Hello), config=Settings, verbs=("who",), messages=(Hello,)
)
NAMED: type[Any] = LocalSubject({"Named": Named}).protocol("Named", SPEC)


def test_nodes_have_the_ids_of_their_scenario() -> None:
    run = play_whole(
        NAMED, Scenario(nodes=2, seed=7, config=Settings(), ids=(40, 12), lasts_s=1.0)
    )

    assert [run.ask(number, "who") for number in range(2)] == [40, 12]


def test_node_ids_default_to_their_indices() -> None:
    run = play_whole(NAMED, Scenario(nodes=2, seed=7, config=Settings(), lasts_s=1.0))

    assert [run.ask(number, "who") for number in range(2)] == [0, 1]


def test_node_with_mock_neighbors_uses_the_given_id() -> None:
    node = OneNode(NAMED, Settings(), node_id=99)

    assert node.ask("who") == 99
