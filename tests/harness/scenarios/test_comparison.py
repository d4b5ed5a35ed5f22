"""Findings show values from the run, and keep them out of their claims and hints."""

import pytest

from p2pkit.classroom.labs.lab5_failure_detection.wire import Ping
from p2pkit.core import LocalProtocolError, Message, MsgpackCodec, Protocol
from p2pkit.harness import LocalSubject, OneNode, StudentError, returns, sends
from p2pkit.harness.scenarios.comparison import contrast


class Number(Message, frozen=True):
    value: int


class Echo(Protocol):
    codec = MsgpackCodec(Number)

    def receive(self, sender, message):
        self.ctx.send(sender, message)


@pytest.mark.parametrize(
    ("actual", "expected"),
    [
        (bytes(500) + b"a", bytes(500) + b"b"),
        (bytes(500), bytes(501)),
        ([[0] * 99 + [1]], [[0] * 99 + [2]]),
        ([0] * 99 + [True], [0] * 99 + [1]),
        ({"a": bytes(500)}, {"a": bytes(500), "b": 1}),
        ("x" * 500 + "a", "x" * 500 + "b"),
        (None, bytes(500)),
    ],
)
def test_long_values_are_cut_around_their_difference(actual, expected):
    first, second = contrast(actual, expected)

    assert first != second
    assert max(len(first), len(second)) < 150


def test_a_wrong_result_is_shown_with_the_arguments_as_they_were_given():
    subject = LocalSubject({"last": lambda items: items.pop() or None})

    finding = returns("claim", subject, "last", [([1], 1), ([1, 0], 0)], "rule")

    assert finding.measured == "wrong in 1 of 2 calls; last([1, 0]) returned None"
    assert (finding.expected, finding.claim, finding.hint) == ("0", "claim", "rule")


def test_an_error_names_its_call():
    subject = LocalSubject({"inverse": lambda number: 1 / number})

    with pytest.raises(StudentError, match=r"the call was inverse\(0\)"):
        returns("claim", subject, "inverse", [(1, 1), (0, 0)])


def test_a_node_is_shown_with_the_inputs_that_led_to_its_messages():
    node = OneNode(Echo)
    node.hear(2, Number(9))
    sent = node.hear(0, Number(1)) + node.wait(0.5)
    node.hear(2, Number(9))

    finding = sends("claim", sent, [(1, Number(1))], "rule")

    assert sends("claim", sent, [(0, Number(1))]).holds
    assert finding.measured == (
        "given Number(value=1) from neighbor 0, then 0.5 s to run, "
        "it sent Number(value=1) to neighbor 0"
    )
    assert finding.expected == "Number(value=1) to neighbor 1"
    assert (finding.claim, finding.hint) == ("claim", "rule")


@pytest.mark.parametrize(
    ("message", "advice"), [(Ping(1), "send less$"), (Ping("1"), "declared type$")]
)
def test_no_error_advises_to_edit_a_message_of_a_lab(message, advice):
    codec = MsgpackCodec(Ping, max_bytes=2 if message.tag == 1 else 100)

    with pytest.raises((LocalProtocolError, TypeError), match=advice):
        codec.encode(message)
