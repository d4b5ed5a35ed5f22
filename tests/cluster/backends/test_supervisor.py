"""The supervisor outlives its hosts, however they end."""

import signal
import subprocess

import psutil
import pytest

from p2pkit import Cluster
from p2pkit.core import ControlLost, SpawnFailed
from tests.support.leaks import gone, hosts_of, until
from tests.support.pinger import Pinger

pytestmark = pytest.mark.sockets


@pytest.mark.skipif(not hasattr(signal, "SIGRTMIN"), reason="no realtime signals")
@pytest.mark.slow
def test_host_killed_by_an_unnamed_signal_does_not_affect_others() -> None:
    number = signal.SIGRTMIN + 6  # only two realtime signals have names
    with Cluster(Pinger, nodes=3, processes=3, seed=7) as cluster:
        carrier = cluster.run.carrier
        calls = [
            carrier.begin(one, "call", f"n0{one}", "never", (), {}) for one in range(3)
        ]

        hosts_of()[0].send_signal(number)
        until(lambda: any(call.done() for call in calls), 10)

        [error] = [call.exception() for call in calls if call.done()]
        assert isinstance(error, ControlLost)
        assert f"ended by signal {number}" in str(error)
        assert [node.read() for node in cluster.alive] == [[], []]


class Starter(Pinger):
    """A node that starts a process and never waits for it."""

    def start(self) -> int:
        return subprocess.Popen(["setsid", "sleep", "1000"]).pid


@pytest.mark.slow
def test_process_started_by_a_node_exits_with_the_cluster() -> None:
    with Cluster(Starter, nodes=1, seed=7) as cluster:
        left = [psutil.Process(cluster[0].start())]
        cluster.kill(0)
        assert not gone(left)

    assert gone(left)


@pytest.mark.slow
def test_supervisor_survives_running_out_of_descriptors() -> None:
    before = set(psutil.Process().children())
    with Cluster(Pinger, nodes=1, seed=7) as cluster:
        (supervisor,) = set(psutil.Process().children()) - before
        soft, hard = supervisor.rlimit(psutil.RLIMIT_NOFILE)
        supervisor.rlimit(psutil.RLIMIT_NOFILE, (supervisor.num_fds(), hard))

        with pytest.raises(SpawnFailed, match="no process can be started for true"):
            cluster.spawn(["true"])

        supervisor.rlimit(psutil.RLIMIT_NOFILE, (soft, hard))
        assert cluster.spawn(["true"]).wait(20) == 0
        assert len(cluster.alive) == 1
