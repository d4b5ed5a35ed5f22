"""An address in a call's result reads as the name of its node."""

import pytest

from p2pkit.core import Message, MsgpackCodec, Protocol
from p2pkit.scenes.director import director
from tests.calls.summaries import final_report, watched


class Note(Message, frozen=True):
    pass


class Directory(Protocol):
    codec = MsgpackCodec(Note)
    topology = "complete"

    def tell_and_return(self, value):
        self.ctx.send(self.contacts[0], Note())
        return value

    def where(self):
        return [self.ctx.me.address]

    def receive(self, sender, message):
        pass


@pytest.mark.parametrize(
    ("make", "text"),
    [
        (lambda a, b: a, "n01"),
        (lambda a, b: [a, b], "n01 and n02"),
        (lambda a, b: (a, 3), "(n01, 3)"),
        (lambda a, b: {a: [b]}, "{n01: [n02]}"),
        (lambda a, b: ("192.0.2.1", 80), "('192.0.2.1', 80)"),
        (lambda a, b: ("tea", 2), "('tea', 2)"),
    ],
)
def test_a_calls_result_names_nodes(make, text):
    with watched(Directory, 3) as cluster:
        cluster[0].tell_and_return(make(cluster[1].address, cluster[2].address))

        assert f"; it returned {text}" in final_report(cluster).summary.sentence


def test_another_port_of_a_nodes_host_is_not_that_node():
    with watched(Directory, 3) as cluster:
        address = cluster[1].address[0], 1
        cluster[0].tell_and_return(address)

        assert final_report(cluster).summary.result == repr(address)


def test_a_buttons_result_names_nodes():
    with watched(Directory, 3) as cluster:
        assert director(cluster).act("where", 1) == "n01 ran where: [n01]"
