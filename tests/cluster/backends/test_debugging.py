"""Endless loops, breakpoints and JupyterLab's debugger in a cluster on sockets."""

import os
import threading
from pathlib import Path

import pytest
from jupyter_client.manager import start_new_kernel

from p2pkit import Cluster
from p2pkit.cluster.backends import stalls
from p2pkit.core import RequestTimeout
from tests.support.pinger import Pinger

pytestmark = pytest.mark.sockets


class Buggy(Pinger):
    def block_until(self, path: str) -> None:
        stalls.CHECK_S = 0.1  # in this host, so that it notices sooner
        self.ctx.after(0, lambda: wait_for_file(path))

    def answer(self) -> int:
        return 42

    def save(self) -> bytes:
        return b"state"

    def restore(self, saved: bytes) -> None:
        pass

    def debug(self) -> int:
        breakpoint()
        return 42


def wait_for_file(path: str) -> None:
    while not Path(path).exists():
        pass


@pytest.mark.slow
@pytest.mark.parametrize("has_fork", [True, False])
def test_a_stuck_node_is_named_and_not_killed(
    has_fork: bool, tmp_path: Path, caplog, monkeypatch
) -> None:
    if not has_fork:
        monkeypatch.delattr(os, "fork", raising=False)
    named = "n01 is stuck in wait_for_file at line"
    with Cluster(Buggy, nodes=4, processes=2) as cluster:
        cluster[1].block_until(str(tmp_path / "go"))
        cluster.run.wait_until(lambda: named in caplog.text, 30)

        with pytest.raises(RequestTimeout, match=named):
            cluster[3].answer(timeout_s=0.1)
        with pytest.raises(RequestTimeout, match=named):
            cluster.call_many([(3, "answer", ())], timeout_s=0.1)
        with monkeypatch.context() as patch:
            patch.setattr("p2pkit.cluster.control.hosts.COMMAND_TIMEOUT_S", 0.1)
            with pytest.raises(RequestTimeout, match=named):
                cluster.heal()

        (tmp_path / "go").touch()
        assert cluster[1].answer() == 42
        cluster.run.wait_until(lambda: not cluster.run.carrier.why_blocked(), 30)


@pytest.mark.slow
def test_a_stuck_node_with_its_own_process_can_be_restarted(
    tmp_path: Path, caplog, monkeypatch
) -> None:
    monkeypatch.setattr("p2pkit.cluster.control.hosts.STUCK_GRACE_S", 0.1)
    with Cluster(Buggy, nodes=3, processes=3) as cluster:
        for index in (1, 2):
            cluster[index].block_until(str(tmp_path / "never"))
        cluster.run.wait_until(lambda: len(cluster.run.carrier.stuck_nodes()) == 2, 30)

        cluster.kill(1)
        cluster.restart(2)

        assert cluster[1].state == "dead"
        assert cluster[2].answer() == 42
        assert caplog.text.count("killed without saving its state") == 2


@pytest.mark.slow
def test_a_stuck_node_in_a_shared_process_refuses_a_kill_and_lets_the_run_be_saved(
    tmp_path: Path, caplog, monkeypatch
) -> None:
    monkeypatch.setattr("p2pkit.cluster.control.hosts.STUCK_GRACE_S", 0.1)
    with Cluster(Buggy, nodes=2, processes=1, run_folder=tmp_path) as cluster:
        cluster[1].block_until(str(tmp_path / "never"))
        cluster.run.wait_until(lambda: "n01 is stuck" in caplog.text, 30)

        with pytest.raises(RequestTimeout, match="n01 cannot be ended without"):
            cluster.kill(1)

    assert "the overlay is not stored: n01 is stuck" in caplog.text
    assert (tmp_path / "trace.msgpack").exists()


@pytest.mark.slow
def test_stopping_a_slow_node_saves_its_state(tmp_path: Path) -> None:
    with Cluster(Buggy, nodes=2, processes=2) as cluster:
        cluster[1].block_until(str(tmp_path / "go"))
        cluster.run.wait_until(lambda: bool(cluster.run.carrier.stuck_nodes()), 30)
        threading.Timer(4, (tmp_path / "go").touch).start()

        cluster.stop(1)

        assert cluster.run.by_name["n01"].disk == b"state"


@pytest.mark.slow
def test_an_interrupted_close_ends_the_hosts_and_saves_the_trace(
    tmp_path: Path, monkeypatch
) -> None:
    def interrupt(nodes: object) -> None:
        raise KeyboardInterrupt

    cluster = Cluster(Buggy, nodes=2, processes=1, run_folder=tmp_path)
    run = cluster.run
    monkeypatch.setattr(run.hosts, "stays_stuck", interrupt)

    with pytest.raises(KeyboardInterrupt):
        cluster.close()

    assert not run.carrier.is_up(0)
    assert (tmp_path / "trace.msgpack").exists()


@pytest.mark.slow
def test_a_breakpoint_in_a_host_says_to_use_virtual_time(monkeypatch) -> None:
    monkeypatch.delenv("PYTHONBREAKPOINT", raising=False)
    with (
        Cluster(Buggy, nodes=1, processes=1) as cluster,
        pytest.warns(UserWarning, match=r"virtual time.*in debug at line"),
    ):
        assert cluster[0].debug() == 42


CELL = """
import os
from p2pkit import Cluster
from p2pkit.protocols import Kademlia
with Cluster(Kademlia, 2, processes=1) as cluster:
    cluster.wait_ready()
vars(os).pop("fork", None)
with Cluster(Kademlia, 2, processes=1) as cluster:
    cluster.wait_ready()
"""


@pytest.mark.slow
def test_a_cluster_starts_under_the_debugger_of_jupyterlab() -> None:
    requests = {
        "initialize": {"clientID": "lab", "adapterID": "python", "pathFormat": "path"},
        "attach": {},
    }
    manager, client = start_new_kernel(startup_timeout=120)
    try:
        for seq, (command, arguments) in enumerate(requests.items(), 1):
            body = {"type": "request", "seq": seq, "command": command}
            request = client.session.msg(
                "debug_request", body | {"arguments": arguments}
            )
            client.control_channel.send(request)
            assert client.control_channel.get_msg(timeout=120)["content"]["success"]
        reply = client.execute(CELL, reply=True, timeout=240)["content"]
    finally:
        client.stop_channels()
        manager.shutdown_kernel(now=True)

    assert reply["status"] == "ok", reply["evalue"]
