"""A node that cannot save or restore its state fails its run, whatever it raises."""

import pytest

from p2pkit import Cluster
from p2pkit.core import (
    LocalProtocolError,
    Message,
    MsgpackCodec,
    Protocol,
    RemoteProtocolError,
)
from p2pkit.harness import Step, Trial


class Entry(Message, frozen=True):
    value: int


class Truncates(Protocol):
    codec = MsgpackCodec(Entry)

    def read(self):
        return 0

    def receive(self, sender, message):
        pass

    def save(self):
        return self.codec.encode(Entry(1))[:-1]

    def restore(self, saved):
        self.codec.decode(saved)


class CannotSave(Truncates):
    def save(self):
        raise LocalProtocolError("the snapshot is too large")


@pytest.mark.parametrize(
    "carrier",
    ["virtual", pytest.param("real", marks=[pytest.mark.sockets, pytest.mark.slow])],
)
@pytest.mark.parametrize(
    ("protocol", "method"), [(Truncates, "restore"), (CannotSave, "save")]
)
def test_a_protocol_error_fails_the_run_with_node_and_line(protocol, method, carrier):
    plan = [Step(0.1, "kill", (1,), lasts_s=0.05)]
    trial = Trial(protocol, {"read": None}, [], plan=plan, lasts_s=3.0)

    [wrong] = trial.play(0, carrier).wrong

    assert wrong.claim == "no node crashes"
    assert wrong.detail.startswith("n01 crashed")
    assert f"in {method} at line" in wrong.detail


def test_a_direct_restart_raises_the_error_itself():
    with (
        Cluster(Truncates, 2, carrier="virtual", progress="none") as cluster,
        pytest.raises(RemoteProtocolError),
    ):
        cluster.restart(1)
