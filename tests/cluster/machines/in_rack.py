"""Clusters over the machines of a rack; test_machines.py runs this in its network."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import distributed
import psutil
import pytest

from p2pkit import Cluster, DaskLauncher
from p2pkit.cluster.machines import agent
from p2pkit.cluster.machines.rack import SCHEDULER, SWITCH_IP, Rack
from p2pkit.cluster.processes.namespaces import run_ip
from p2pkit.core import CaptureError, ClusterError, ControlLost, SpawnFailed
from p2pkit.protocols import HyParView, Kademlia
from tests.support.leaks import descendants, gone, until
from tests.support.pinger import Pinger

pytestmark = pytest.mark.timeout(180)

WRONG_CLOCK = """
import socket, time
with socket.socket() as probe:
    try:
        probe.bind(("10.77.0.2", 0))
    except OSError:
        pass
    else:
        time.time = lambda right=time.time: right() + 3600
        time.time_ns = lambda right=time.time_ns: right() + 3600 * 10**9
"""


@pytest.fixture(scope="module")
def rack(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Rack]:
    """Two machines; the clock of the second is an hour ahead."""
    site = tmp_path_factory.mktemp("site")
    (site / "sitecustomize.py").write_text(WRONG_CLOCK)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(site), prepend=os.pathsep)
        with Rack(2) as rack:
            yield rack


@pytest.fixture(autouse=True)
def nothing_is_left(rack: Rack) -> Iterator[None]:
    yield
    until(lambda: not any(descendants(one.pid) for one in rack.workers.values()), 60)
    until(lambda: not list(rack.folder.rglob("p2pkit-*")), 30)


def launcher(**options: Any) -> DaskLauncher:
    return DaskLauncher(SCHEDULER, **{"workers": 2, "timeout_s": 60} | options)


@contextmanager
def unplugged(machine: int) -> Iterator[None]:
    """Disconnect a machine from the rack's bridge inside the ``with`` block."""
    run_ip(f"link set cable{machine} nomaster")
    try:
        yield
    finally:
        run_ip(f"link set cable{machine} master switch")


def test_nodes_bind_only_their_machines_address_and_connect(rack: Rack) -> None:
    with Cluster(Kademlia, nodes=12, port=7000, launcher=launcher()) as cluster:
        key = cluster.wait_ready()[0].put(b"hello")
        table = Path(f"/proc/{rack.workers[0].pid}/net/udp").read_text()
        bound = {line.split()[1] for line in table.splitlines()[1:]}
        listeners = [one for one in psutil.Process().net_connections() if not one.raddr]

        assert [one.get(key) for one in cluster] == [b"hello"] * 12
        assert cluster.addresses == [(rack.ips[n % 2], 7000 + n) for n in range(12)]
        assert bound == {f"01004D0A:{port:04X}" for port in range(7000, 7012, 2)}
        assert [one.laddr.ip for one in listeners] == [SWITCH_IP]
        assert "2 processes" in repr(cluster)

    assert [descendants(one.pid) for one in rack.workers.values()] == [[], []]


def test_nodes_and_captures_share_a_time_base_despite_clock_skew() -> None:
    class Clocked(Pinger):
        def clocks(self) -> tuple[float, float]:
            return self.ctx.now(), time.time()

    with Cluster(Clocked, nodes=2, wait_s=20, launcher=launcher()) as cluster:
        began_s = cluster.now()
        with cluster.capture(strict=True) as packets:
            cluster[0].ping(cluster[1].address)
            with pytest.raises(CaptureError, match="tapped already"), cluster.capture():
                pass
        now_s, wall_s = cluster[1].clocks()
        times = [
            now_s,
            *(float(one.time) - cluster.run.carrier.epoch_s for one in packets),
        ]

        assert wall_s - time.time() > 3000
        assert len(times) == 3
        assert all(began_s - 0.5 < one < cluster.now() + 0.5 for one in times)


def test_processes_on_other_machines_are_paused_killed_and_restarted(
    rack: Rack,
) -> None:
    with Cluster(HyParView, nodes=2, launcher=launcher(interface="eth0")) as cluster:
        _, host = descendants(rack.workers[1].pid)

        cluster.pause(1)
        assert host.status() == psutil.STATUS_STOPPED
        cluster.kill(1)
        assert gone([host])
        cluster.restart(1)
        assert cluster.wait_ready().graph().has_edge("n00", "n01")


def test_nodes_of_a_killed_worker_are_dead_until_it_is_replaced(rack: Rack) -> None:
    with Cluster(
        Pinger, nodes=4, wait_s=20, launcher=launcher(silence_s=600)
    ) as cluster:
        theirs = descendants(rack.workers[1].pid)
        waiting = cluster.run.call(1, "never", (), {})

        rack.workers[1].kill()

        assert isinstance(waiting.exception(30), ControlLost)
        assert [one.name for one in cluster.alive] == ["n00", "n02"]
        until(lambda: gone(theirs), 30)
        assert {one.address[0] for one in cluster.add(2)} == {rack.ips[0]}
        with distributed.Client(SCHEDULER) as client:
            until(lambda: len(client.nthreads()) == 1, 30)
            with pytest.raises(SpawnFailed, match="no worker is left at 10"):
                cluster.restart(1)
            rack.start_worker(1)
            client.wait_for_workers(2, 90)
        cluster.restart([1, 3])
        assert cluster[0].ping(cluster[3].address) > 0


def test_slow_machine_is_tolerated_and_silent_machine_times_out(rack: Rack) -> None:
    with Cluster(Pinger, nodes=4, launcher=launcher(silence_s=60)) as cluster:
        theirs = descendants(rack.workers[1].pid)
        with unplugged(1):
            late = cluster.run.call(1, "note", ("late",), {})
            cluster.advance(0.5)
            assert not late.done()
        assert late.result(30) == 1

        cluster.run.fleet.silence_s = 3
        with unplugged(1), pytest.raises(ControlLost, match="silent for 3 s"):
            cluster[1].note("never")

        until(lambda: gone(theirs), 60)
        assert [one.name for one in cluster.alive] == ["n00", "n02"]


def test_killed_controller_leaks_nothing_on_any_machine() -> None:
    code = f"""
import os, p2pkit, p2pkit.protocols
launcher = p2pkit.DaskLauncher({SCHEDULER!r})
with p2pkit.Cluster(p2pkit.protocols.Kademlia, nodes=4, launcher=launcher):
    os.kill(os.getpid(), 9)
"""

    assert subprocess.call([sys.executable, "-c", code]) == -signal.SIGKILL


def test_two_clusters_share_a_client_and_leave_it_open_and_without_tasks() -> None:
    with distributed.Client(SCHEDULER) as client:
        shared = DaskLauncher(client)
        with Cluster(Pinger, nodes=1, launcher=shared) as first:
            Cluster(Pinger, nodes=1, launcher=shared).start().close()
            assert first[0].note("still here") == 1

        def tasks(dask_scheduler: Any) -> int:
            return len(dask_scheduler.tasks)

        until(lambda: client.run_on_scheduler(tasks) == 0, 30)


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({"workers": 3, "timeout_s": 2}, "2 of 3 workers"),
        ({"listen": f"{SWITCH_IP}:8786"}, "another listen="),
        ({"interface": "ib7"}, "cannot run nodes.*ib7"),
        ({"interface": "lo"}, "lo is a loopback"),
    ],
)
def test_startup_errors_name_their_cause(options: Any, said: str) -> None:
    with pytest.raises(SpawnFailed, match=said):
        Cluster(Pinger, nodes=2, launcher=launcher(**options)).start()


def test_workers_refuse_a_version_mismatch(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(agent, "VERSIONS", "p2pkit 99")

    with pytest.raises(ClusterError, match="install p2pkit 99 on all machines"):
        Cluster(Pinger, nodes=2, launcher=launcher()).start()
