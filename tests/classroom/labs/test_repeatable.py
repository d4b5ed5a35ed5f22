"""Runs are compared with their contents, and an address in a message is no fault."""

import os
from zlib import crc32

import pytest

from p2pkit.classroom.labs._repeatable import same_contents, same_run
from p2pkit.core import Message, MsgpackCodec, Protocol, Settings
from p2pkit.harness import Scenario, play_whole, same_again

SCENARIO = Scenario(nodes=12, seed=1, config=Settings(), lasts_s=1.0)


class Note(Message, frozen=True):
    text: str


def greeter(text_of, order=list):
    class Greeter(Protocol):
        codec = MsgpackCodec(Note)

        def bootstrap(self, contacts):
            for peer in order(contacts):
                self.ctx.send(peer, Note(text_of(self.ctx)))

        def receive(self, sender, message):
            pass

    return Greeter


@pytest.mark.parametrize(
    "text_of",
    [
        lambda ctx: str(ctx.rng.random()),
        lambda ctx: ctx.me.address[0],
        lambda ctx: str(crc32(ctx.me.address[0].encode())),
    ],
)
def test_accepts_contents_from_the_nodes_generator_or_address(text_of):
    assert same_run(greeter(text_of), SCENARIO).holds


def test_rejects_random_contents_that_same_again_accepts():
    protocol = greeter(lambda ctx: os.urandom(8).hex())

    finding = same_run(protocol, SCENARIO)

    assert not finding.holds
    assert finding.measured.count("n00 -> n01: Note(text=") == 2
    assert not same_contents(protocol, play_whole(protocol, SCENARIO)).holds
    assert same_again(protocol, SCENARIO).holds  # a teacher's lab keeps its points


def test_rejects_the_order_of_a_set():
    assert not same_run(greeter(lambda ctx: "hello", set), SCENARIO).holds
