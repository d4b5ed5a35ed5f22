"""Both drivers report a node's state changes to the protocol's `on_lifecycle`."""

from pathlib import Path

import pytest

from p2pkit import Cluster
from p2pkit.core import Protocol
from tests.support.contract_protocols import Speaker


class LifecycleRecorder(Protocol):
    codec = Speaker.codec
    states = ()
    path = None

    def receive(self, sender, message):
        pass

    def report_to(self, path):
        self.path = path

    def on_lifecycle(self, state):
        self.states += (state,)
        if self.path:
            Path(self.path).write_text(" ".join(self.states))


@pytest.mark.parametrize("end", ["kill", "stop"])
def test_each_change_of_state_is_reported_once(bench, end):
    node = bench.add("n00", LifecycleRecorder)
    for change in ("pause", "pause", "resume", "resume", end, end):
        getattr(node, change)()
    assert node.protocol.states == ("paused", "alive", "dead")


def test_a_crash_is_reported(bench):
    node = bench.add("n00", LifecycleRecorder)
    node.crash(ValueError("a bug"))
    assert node.protocol.states == ("dead",)


def test_the_end_of_a_virtual_run_is_reported(tmp_path):
    with Cluster(LifecycleRecorder, nodes=1, carrier="virtual") as cluster:
        cluster[0].report_to(str(tmp_path / "states"))
    assert (tmp_path / "states").read_text() == "dead"
