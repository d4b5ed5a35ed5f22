"""A scheduled step that fails is reported, on both backends."""

import pytest

from p2pkit import Cluster
from p2pkit.core import (
    ClusterError,
    TransportError,
)
from p2pkit.harness import Step, Trial
from tests.cluster.quiet import Quiet

pytestmark = pytest.mark.sockets


class Unrestartable(Quiet):
    def restore(self, saved: bytes) -> None:
        reason = "the port is taken"
        raise TransportError(reason)


class BuggyRestore(Quiet):
    def restore(self, saved: bytes) -> None:
        int(saved)


class BuggySave(Quiet):
    def save(self) -> bytes:
        return b"%d" % int(b"disk")


@pytest.mark.slow
@pytest.mark.parametrize("carrier", ["virtual", "real"])
def test_a_restart_that_fails_is_raised_once(carrier: str) -> None:
    with Cluster(Unrestartable, 2, 1, carrier=carrier) as cluster:
        cluster.at(0.0, "kill", 1, lasts_s=0.01)

        with pytest.raises(ClusterError, match="step failed: the port is taken"):
            cluster.wait_until(lambda one: one.run.failed_step is not None)

        assert cluster[0].read() == 1


@pytest.mark.parametrize("protocol", [BuggyRestore, BuggySave])
def test_a_bug_that_a_fault_triggers_fails_the_trial(protocol: type[Quiet]) -> None:
    trial = Trial(protocol, {"read": None}, [], plan=[Step(0.1, "kill", (1,), 0.1)])

    (wrong,) = trial.play(0).wrong

    assert "n01 crashed: ValueError" in wrong.detail


def test_scheduled_faults_for_a_dead_node_are_skipped() -> None:
    with Cluster(Quiet, 2, carrier="virtual") as cluster:
        cluster.at(0.1, "pause", 1, lasts_s=0.5)
        cluster.at(0.2, "kill", 1, lasts_s=2.0)
        cluster.at(0.3, "kill", 1, lasts_s=0.1)
        cluster.at(0.3, "pause", 1, lasts_s=0.1)
        cluster.at(0.3, "call", 1, "read")

        cluster.advance(1.0)
        assert cluster[1].state == "dead"
        cluster.advance(2.0)

        assert cluster[1].state == "alive"
        assert [one.outcome for one in cluster.history] == ["failed"]
