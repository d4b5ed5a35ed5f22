"""Host processes start quickly, are isolated from each other, and never leak."""

import gc
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
import pytest

from p2pkit import Cluster
from p2pkit.cluster.processes.launcher import SpawnLauncher
from p2pkit.core import (
    ClusterError,
    ControlLost,
    PeerUnreachable,
    RequestTimeout,
    SpawnFailed,
    TransportError,
)
from p2pkit.protocols import Kademlia
from tests.support.leaks import (
    assert_no_leaks,
    descendants,
    gone,
    hosts_of,
    private_folders,
    until,
)
from tests.support.pinger import Pinger

pytestmark = pytest.mark.sockets


ROOT = Path(__file__).parents[3]


@pytest.fixture
def each_alone() -> Iterator[Cluster]:
    """Four nodes, each in a separate process."""
    with Cluster(Pinger, nodes=4, processes=4, seed=7) as cluster:
        yield cluster


def run_child(code: str) -> subprocess.Popen[str]:
    """Start a Python subprocess that runs `code` and keeps its stdin open."""
    return subprocess.Popen(
        [sys.executable, "-c", code],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        cwd=ROOT,
    )


CONTROLLER = """
import os, sys
from p2pkit import Cluster
from tests.support.pinger import Pinger
cluster = Cluster(Pinger, nodes=8, processes=4, seed=7).start()
{extra}
print("ready", flush=True)
sys.stdin.read()
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    "extra",
    ["", "cluster[0].hang()", "cluster.pause(1)"],
    ids=["idle", "busy", "still"],
)
def test_no_process_outlives_a_killed_controller(extra: str) -> None:
    if "hang" in extra:
        extra = "cluster.run.carrier.begin(0, 'call', 'n00', 'hang', (), {})"
    if "pause" in extra:
        extra = "cluster.run.carrier.signal(1, 'pause')"
    controller = run_child(CONTROLLER.format(extra=extra))
    with controller:
        assert controller.stdout is not None
        assert controller.stdout.readline() == "ready\n"
        processes = descendants(controller.pid)
        assert len(processes) == 5

        os.kill(controller.pid, signal.SIGKILL)

        until(lambda: gone(processes), limit_s=5)
        assert not private_folders(controller.pid)


@pytest.mark.slow
def test_no_process_outlives_a_killed_supervisor(each_alone: Cluster) -> None:
    # Earlier tests may leave helpers of `multiprocessing`, which live until exit.
    supervisor = max(psutil.Process().children(), key=psutil.Process.create_time)
    hosts = supervisor.children()

    supervisor.kill()

    until(lambda: gone(hosts), limit_s=5)
    until(lambda: not each_alone.alive, limit_s=5)


@pytest.mark.slow
def test_no_process_outlives_a_script_that_forgets_to_close() -> None:
    with run_child(CONTROLLER.format(extra="")) as controller:
        assert controller.stdout is not None
        assert controller.stdin is not None
        assert controller.stdout.readline() == "ready\n"
        processes = descendants(controller.pid)

        controller.stdin.close()

        assert controller.wait(10) == 0
        until(lambda: gone(processes), limit_s=5)
        assert not private_folders(controller.pid)


def test_killed_host_shows_as_dead_within_two_seconds(each_alone: Cluster) -> None:
    victim = hosts_of()[2]

    os.kill(victim.pid, signal.SIGKILL)
    until(
        lambda: "dead" in dict(each_alone.graph().nodes(data="state")).values(),
        limit_s=2,
    )

    dead = [node for node in each_alone if node.state == "dead"]
    assert len(dead) == 1
    each_alone.restart(each_alone.addresses.index(dead[0].address))
    assert len(each_alone.alive) == 4


@pytest.mark.slow
def test_host_killed_during_calls_does_not_affect_other_hosts(
    each_alone: Cluster,
) -> None:
    victim = hosts_of()[1]
    calls = [(i % 4, "inspect", ()) for i in range(20_000)]

    with ThreadPoolExecutor(1) as pool:
        answers = pool.submit(
            each_alone.call_many, calls, in_flight=10_000, return_errors=True
        )
        os.kill(victim.pid, signal.SIGKILL)
        # A call in flight is lost; a later one finds its node dead.
        lost = [one for one in answers.result(15) if isinstance(one, ClusterError)]

    assert 0 < len(lost) <= 5_000
    assert len(each_alone.alive) == 3
    assert all(node.inspect() is not None for node in each_alone.alive)
    dead = [node for node in each_alone if node.state == "dead"]
    each_alone.restart(each_alone.addresses.index(dead[0].address))


@pytest.mark.slow
def test_pending_calls_fail_when_their_host_dies(each_alone: Cluster) -> None:
    waiting = each_alone.run.carrier.begin(1, "call", "n01", "never", (), {})
    each_alone.run.carrier.signal(1, "kill")

    with pytest.raises(ControlLost, match=r"host process 1 is gone.*SIGKILL"):
        each_alone.run.hosts.result(waiting, "never", 5)


@pytest.mark.slow
def test_call_to_a_dead_host_always_names_the_cause(each_alone) -> None:
    carrier = each_alone.run.carrier
    hosts = hosts_of()
    supervisor = hosts[0].parent()
    supervisor.suspend()  # so the connections close before the cause is reported
    try:
        for one in hosts:
            one.kill()
        until(lambda: gone(hosts), 5)
        early_calls = []
        until(
            lambda: (
                early_calls.append(carrier.begin(1, "flush"))
                or len(carrier._controller._links[1].unsent) > 2
            ),
            5,
        )
    finally:
        supervisor.resume()
    until(lambda: not carrier.is_up(1), 5)

    for call in (*early_calls, carrier.begin(1, "flush")):
        with pytest.raises(ControlLost, match=r"host process 1 is gone.*SIGKILL"):
            call.result(5)


@pytest.mark.slow
def test_kill_and_pause_signal_a_single_node_process(
    each_alone: Cluster,
) -> None:
    before = {one.pid for one in hosts_of()}

    each_alone.kill(1)
    each_alone.pause(2)

    assert len(hosts_of()) == 3
    states = [one.status() for one in hosts_of()]
    assert states.count(psutil.STATUS_STOPPED) == 1
    assert [one.state for one in each_alone.snapshot().nodes] == [
        "alive", "dead", "paused", "alive",
    ]  # fmt: skip
    with pytest.raises(PeerUnreachable):
        each_alone[0].ping(each_alone[2].address, wait_s=0.3)
    each_alone.resume(2)
    each_alone.restart(1)
    assert each_alone[1].ping(each_alone[2].address) >= 0
    assert len({one.pid for one in hosts_of()} - before) == 1


@pytest.mark.slow
def test_fault_rules_apply_to_resumed_and_new_processes(each_alone: Cluster) -> None:
    each_alone.pause(1)
    each_alone.kill(2)
    each_alone.partition([[0], [1, 2]])

    each_alone.resume(1)
    each_alone.restart(2)

    for index in (1, 2):
        with pytest.raises(PeerUnreachable):
            each_alone[index].ping(each_alone[0].address, wait_s=0.3)
    assert each_alone[1].ping(each_alone[2].address) >= 0


@pytest.mark.slow
def test_hanging_method_blocks_only_its_own_process() -> None:
    with Cluster(Pinger, nodes=2, processes=2, seed=7) as cluster:
        with pytest.raises(RequestTimeout):
            cluster[0].hang(timeout_s=0.2)

        assert cluster[1].read() == []


@pytest.mark.slow
def test_repeated_start_close_cycles_leak_no_resources() -> None:
    def once() -> None:
        with Cluster(Pinger, nodes=4, processes=2, seed=7) as cluster:
            cluster[0].note("here")

    once()  # warm-up: lazily loaded resources stay

    with assert_no_leaks():
        for _ in range(3):
            once()
        gc.collect()
    assert not private_folders()


@pytest.mark.slow
def test_garbage_collected_cluster_stops_its_processes() -> None:
    before = descendants()  # such as the resource tracker of multiprocessing
    cluster = Cluster(Pinger, nodes=2, seed=7).start()
    processes = [one for one in descendants() if one not in before]
    assert len(processes) == 3

    del cluster
    gc.collect()

    until(lambda: gone(processes), limit_s=5)


@pytest.mark.slow
def test_exit_of_a_forked_child_does_not_close_the_cluster() -> None:
    code = """
import os, sys
from p2pkit import Cluster
from tests.support.pinger import Pinger
with Cluster(Pinger, nodes=2, seed=7) as cluster:
    if os.fork() == 0:
        sys.exit()
    os.wait()
    print(len(cluster.alive), cluster[1].read())
"""
    with run_child(code) as child:
        assert child.stdout is not None
        assert child.stdout.read() == "2 []\n"


@pytest.fixture
def hears_ctrl_c() -> Iterator[None]:
    # Tests that a shell starts in the background inherit an ignored SIGINT.
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, before)


@pytest.mark.slow
def test_hosts_run_the_same_p2pkit_as_their_controller(tmp_path: Path) -> None:
    # As when one copy is installed and a notebook imports another checkout.
    shutil.copytree(ROOT / "p2pkit", tmp_path / "p2pkit")
    code = f"""
import sys
sys.path.insert(0, {str(tmp_path)!r})
import p2pkit
from tests.support.pinger import Pinger
class Teller(Pinger):
    def where(self):
        import p2pkit.cluster.backends.host
        return p2pkit.cluster.backends.host.__file__
with p2pkit.Cluster(Teller, nodes=1, launcher={{launcher}}) as cluster:
    print(cluster[0].where())
"""
    spawned = "p2pkit.cluster.processes.launcher.SpawnLauncher()"
    for launcher in (
        "None",
        f"__import__('p2pkit.cluster.processes.launcher') and {spawned}",
    ):
        with run_child(code.format(launcher=launcher)) as child:
            assert child.stdout is not None
            printed = child.stdout.read().strip()

        assert printed == str(tmp_path / "p2pkit/cluster/backends/host.py")


@pytest.mark.slow
@pytest.mark.usefixtures("hears_ctrl_c")
def test_ctrl_c_interrupts_the_call_but_not_the_cluster(each_alone: Cluster) -> None:
    timer = threading.Timer(0.3, os.kill, [os.getpid(), signal.SIGINT])
    timer.start()

    with pytest.raises(KeyboardInterrupt):
        each_alone[0].never(timeout_s=20)

    timer.join()
    assert each_alone[0].read() == []
    assert len(each_alone.alive) == 4


@pytest.mark.slow
def test_concurrent_clusters_use_distinct_addresses() -> None:
    with (
        Cluster(Pinger, nodes=3, seed=7) as one,
        Cluster(Pinger, nodes=3, seed=7) as other,
    ):
        assert not set(one.addresses) & set(other.addresses)
        assert other[0].ping(other[2].address) >= 0


@pytest.mark.slow
def test_port_in_use_raises_and_leaks_no_process() -> None:
    before = len(descendants())
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as taken:
        taken.bind(("127.0.0.1", 0))
        port = taken.getsockname()[1]

        with pytest.raises(TransportError, match=rf"127\.0\.0\.1:{port}.*taken"):
            Cluster(Pinger, nodes=2, addresses="shared", port=port).start()

    assert len(descendants()) == before


def test_port_bound_on_all_interfaces_raises() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as taken:
        taken.bind(("0.0.0.0", 0))
        port = taken.getsockname()[1]

        with pytest.raises(TransportError, match=f"port {port} is taken"):
            Cluster(Pinger, nodes=2, port=port).start()


class FailingLauncher(SpawnLauncher):
    """A launcher whose hosts exit during start-up, as with too few descriptors."""

    def _spawn(self, identity: str) -> subprocess.Popen[bytes]:
        with self._log.open("ab") as log:
            return subprocess.Popen(
                [sys.executable, "-c", "raise OSError(24, 'Too many open files')"],
                stdin=subprocess.PIPE,
                stderr=log,
            )


@pytest.mark.slow
def test_host_startup_failure_is_reported_and_leaks_no_process() -> None:
    before = len(descendants())

    with pytest.raises(SpawnFailed, match=r"(?s)host \d did not start.*Too many open"):
        Cluster(Pinger, nodes=2, launcher=FailingLauncher()).start()

    assert len(descendants()) == before


@pytest.mark.slow
def test_hosts_can_be_spawned_where_there_is_no_fork() -> None:
    with Cluster(Pinger, nodes=2, launcher=SpawnLauncher()) as cluster:
        assert cluster[0].ping(cluster[1].address) >= 0
        cluster.kill(1)
        cluster.restart(1)
        assert len(cluster.alive) == 2


class SlowKillLauncher(SpawnLauncher):
    """Its kills return only after the controller's thread has seen the exit."""

    def __init__(self):
        self.has_seen_exit = threading.Event()

    def _spawn(self, identity):
        process = super()._spawn(identity)
        kill = process.kill

        def kill_and_wait():
            kill()
            assert self.has_seen_exit.wait(30)

        process.kill = kill_and_wait
        return process

    def deaths(self):
        if exits := super().deaths():
            self.has_seen_exit.set()
        return exits


@pytest.mark.slow
def test_a_spawned_host_may_exit_before_its_kill_returns() -> None:
    with Cluster(Pinger, nodes=2, processes=2, launcher=SlowKillLauncher()) as cluster:
        cluster.kill(0)

        assert [node.name for node in cluster.alive] == ["n01"]


@pytest.mark.slow
def test_hosts_import_no_heavy_packages(each_alone: Cluster) -> None:
    loaded = set(each_alone[0].loaded())

    assert not loaded & {"networkx", "numpy", "pandas", "scapy", "IPython", "pytest"}


@pytest.mark.slow
def test_running_a_cluster_imports_no_heavy_packages() -> None:
    code = (
        "import sys, p2pkit.protocols as kit; from p2pkit import Cluster; "
        "Cluster(kit.Kademlia, 2, 1).wait_ready().close(); print(*sys.modules)"
    )

    loaded = subprocess.check_output([sys.executable, "-c", code], text=True).split()

    assert not {*loaded} & {"networkx", "numpy", "pandas", "scapy", "IPython"}


@pytest.mark.slow
def test_run_folder_records_seed_settings_and_versions(tmp_path: Path) -> None:
    with Cluster(Pinger, nodes=2, seed=7, run_folder=tmp_path / "run") as cluster:
        cluster[0].note("kept")

    note = json.loads((tmp_path / "run" / "run.json").read_text())
    assert (note["seed"], note["nodes"], note["network"]) == (7, 2, "host")
    assert note["settings"] == {"wait_s": 5.0}
    assert note["versions"]["python"]
    assert b"Noted" in (tmp_path / "run" / "trace.msgpack").read_bytes()


def test_the_control_socket_is_private_to_its_user() -> None:
    with Cluster(Pinger, nodes=1, seed=7):
        (folder,) = private_folders()
        assert folder.stat().st_mode & 0o077 == 0


@pytest.mark.slow
def test_sixteen_nodes_in_sixteen_processes_find_a_value() -> None:
    with Cluster(Kademlia, nodes=16, processes=16, seed=7) as cluster:
        cluster.wait_ready()

        key = cluster[3].put(b"hello")

        assert {cluster[index].get(key) for index in range(16)} == {b"hello"}


@pytest.mark.slow
def test_closed_cluster_rejects_calls(each_alone: Cluster) -> None:
    each_alone.close()
    each_alone.close()

    with pytest.raises(ClusterError, match="this cluster is closed: make a new one"):
        each_alone.snapshot()
