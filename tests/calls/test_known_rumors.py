"""A rumor that nodes knew before a call is not shown as one that missed them."""

import pytest

from p2pkit import protocols, textbook, watch
from p2pkit.core import Address, Event, Heard, Message, MsgpackCodec, Protocol
from tests.calls.summaries import final_report, watched
from tests.classroom.labs.solved_classes import solved

NODES = 8
OTHERS = [f"n{index:02}" for index in range(1, NODES)]


class Shout(Message, frozen=True):
    text: str
    version: int = 0


class Learned(Event, frozen=True):
    text: str
    sender: Address | None


class Flood(Protocol):
    """A student's class, with an event of its own and no description."""

    codec = MsgpackCodec(Shout)

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self._seen = set()

    def publish(self, body, version=0):
        self.receive(None, Shout(body.decode(), version))

    def receive(self, sender, message):
        if message not in self._seen:
            self._seen.add(message)
            self._report(message.text, sender)
            for peer in self.contacts:
                self.ctx.send(peer, message)

    def _report(self, text, sender):
        self.ctx.emit(Learned(text, sender))


class Repeater(Flood):
    """Reports and sends all that it publishes, whether it is new or not."""

    def publish(self, body):
        self._seen.discard(Shout(body.decode()))
        super().publish(body)

    def _report(self, text, sender):
        self.ctx.emit(Heard(text.encode(), sender))


CLASSES = {
    "own": (lambda: Flood, {}),
    "textbook": (lambda: textbook.Rumor, {"k": 8}),
    "built-in": (lambda: protocols.Rumor, {"k": 8}),
    "naive": (lambda: protocols.NaiveGossip, {"probability": 1.0}),
    "lab": (lambda: solved("lab1_gossip"), {}),
}


def spread(cluster, *arguments):
    cluster[0].publish(b"storm warning", *arguments)
    cluster.advance(20)
    return final_report(cluster).summary


def forget(cluster, *indices):
    for index in indices:
        cluster[index].kill()
        cluster[index].restart(keep_state=False)


@pytest.mark.parametrize("name", CLASSES)
def test_a_restarted_node_publishes_what_all_others_know(name):
    kind, options = CLASSES[name]
    with watched(kind(), NODES, **options) as cluster:
        view = watch(cluster, where="cell", show=False)
        first = spread(cluster)
        forget(cluster, 0)
        if name == "built-in":  # its first round is not the call's, nor counted for it
            cluster.advance(0.5)

        again = spread(cluster)
        picture = view.still().svg()

    assert (first.reached, first.knew) == (NODES - 1, [])
    assert again.knew == OTHERS
    assert "all 7 others knew it already" in again.sentence
    assert {(sent.hop, sent.role) for sent in again.forward} == {(1, "wasted")}
    assert "7 knew it already" in picture
    for words in "not reached", "not delivered", "has not heard":
        assert words not in picture


def test_a_node_that_has_restarted_since_is_reached_or_missed():
    with watched(Flood, 4, topology=[(0, 1), (1, 2), (2, 3)]) as cluster:
        view = watch(cluster, where="cell", show=False)
        spread(cluster)
        forget(cluster, 0, 1, 3)

        again = spread(cluster)

        assert (again.reached, again.knew) == (1, ["n02"])
        assert "1 knew it already, 1 not reached" in view.still().svg()


def test_a_publisher_may_report_a_rumor_again():
    with watched(Repeater, NODES) as cluster:
        spread(cluster)

        assert spread(cluster).knew == OTHERS


@pytest.mark.parametrize("side", [[0], [0, 1, 2]])
def test_a_new_version_under_an_old_id_is_not_known_beyond_a_partition(side):
    with watched(Flood, NODES) as cluster:
        spread(cluster, 1)
        cluster.partition([side, [x for x in range(NODES) if x not in side]])

        again = spread(cluster, 2)

    assert (again.reached, again.knew) == (len(side) - 1, [])
