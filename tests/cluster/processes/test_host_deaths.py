"""A host that dies says why, and a suspended program keeps its hosts."""

import contextlib
import os
import shutil
import signal
import subprocess
import sys

import pytest
import zmq

from p2pkit import Cluster
from p2pkit.cluster.backends.output import MAX_OUTPUT_CHARS
from p2pkit.cluster.processes import sockets
from p2pkit.cluster.processes.launcher import SpawnLauncher
from p2pkit.cluster.processes.wire import HostStartup
from p2pkit.core import ClusterError, Message, MsgpackCodec, Protocol, SpawnFailed
from tests.support.leaks import hosts_of, until
from tests.support.sizes import slow

pytestmark = pytest.mark.sockets


class Note(Message, frozen=True):
    pass


class Mortal(Protocol):
    codec = MsgpackCodec(Note)

    def receive(self, sender, message):
        pass

    def pid(self):
        return os.getpid()

    def note(self):
        os.write(2, b"all is well\n")

    def exit_soon(self):
        self.ctx.after(0.1, lambda: os._exit(3))

    def say(self, chars):
        sys.stdout.write("x" * chars)


@pytest.fixture(params=["fork", slow("spawn")])
def cluster(request):
    launcher = SpawnLauncher() if request.param == "spawn" else None
    with Cluster(Mortal, 4, 2, launcher=launcher) as started:
        yield started


def lose_host_1(cluster):
    run = cluster.run
    os.kill(cluster[1].pid(), signal.SIGKILL)
    until(lambda: run.records[3].state == "dead", 20)


def test_the_next_call_reports_a_killed_host_once(cluster, caplog):
    lose_host_1(cluster)
    cluster[0].pid()
    cluster[0].pid()

    (warning,) = caplog.messages
    assert "host process 1 is gone, and with it n01, n03" in warning
    for call in cluster[3].pid, cluster[3].pause:
        with pytest.raises(ClusterError, match=r"n03 is dead.*gone: .*SIGKILL"):
            call()

    cluster.restart(3)
    cluster.kill(3)
    with pytest.raises(ClusterError, match=r"restart\(3\) first\. n03 was killed$"):
        cluster[3].pid()


@pytest.mark.slow
def test_a_host_that_exits_gives_its_status_and_no_line_of_another_host(cluster):
    cluster[0].note()
    node = cluster[1]
    with contextlib.suppress(ClusterError):  # on a busy machine, before it has replied
        node.exit_soon()
    until(lambda: node.state == "dead", 20)

    with pytest.raises(ClusterError, match="exit status 3") as caught:
        node.pid()
    assert "all is well" not in str(caught.value)


@pytest.mark.slow
def test_a_kill_and_a_close_are_not_reported(caplog):
    with Cluster(Mortal, 2, 2) as cluster:
        cluster.kill(1)
        cluster[0].pid()

    assert not caplog.messages


@pytest.mark.slow
def test_a_killed_supervisor_is_named(caplog):
    with Cluster(Mortal, 2, 1) as cluster:
        node = cluster[0]
        hosts_of()[0].parent().kill()
        until(lambda: node.state == "dead", 20)

        for call in node.pid, node.restart:
            with pytest.raises(ClusterError, match="supervisor process has ended"):
                call()
        with pytest.raises(ClusterError, match="cannot pid: make a new cluster"):
            node.pid()
    assert caplog.messages[0].endswith("has ended; make a new cluster")


@pytest.mark.slow
def test_a_restart_names_a_temporary_folder_that_was_cleaned(cluster):
    shutil.rmtree(cluster.run.carrier._controller.log.parent)
    lose_host_1(cluster)

    with pytest.raises(SpawnFailed, match=r"p2pkit-.* was deleted"):
        cluster.restart(1)
    assert cluster[0].pid()


@pytest.mark.slow
def test_a_restart_names_a_lack_of_file_descriptors(cluster):
    resource = pytest.importorskip("resource")
    lose_host_1(cluster)
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (3, limits[1]))
    try:
        with pytest.raises(SpawnFailed, match="too many open files"):
            cluster.restart(1)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)

    cluster.restart(1)
    assert cluster[1].pid()


@pytest.mark.slow
def test_output_that_is_cut_says_how_much(cluster, capsys):
    cluster[0].say(MAX_OUTPUT_CHARS)
    assert capsys.readouterr().out == "x" * MAX_OUTPUT_CHARS

    cluster[0].say(MAX_OUTPUT_CHARS + 1234)
    assert "x\n[1,234 more characters" in capsys.readouterr().out


@pytest.mark.parametrize("is_remote", [False, True])
def test_only_remote_hosts_give_up_on_a_silent_controller(is_remote):
    keys = sockets.make_keys()[0], *sockets.make_keys()
    startup = HostStartup("inproc://nobody", *keys, [], [], is_remote)

    with (
        zmq.Context() as context,
        sockets.connect_dealer(context, startup, b"0.0") as dealer,
    ):
        assert bool(dealer.heartbeat_ivl) == is_remote


SUSPENDED = """
import os, signal
from p2pkit import Cluster
from p2pkit.textbook import Rumor

class Freezer(Rumor):
    async def freeze(self, pid, seconds):
        os.kill(pid, signal.SIGSTOP)
        await self.sleep(seconds)
        os.kill(pid, signal.SIGCONT)
        await self.sleep(0.3)

with Cluster(Freezer, 2, 1) as cluster:
    cluster[0].freeze(os.getpid(), {seconds}, timeout_s=5)
    print(len(cluster.alive))
"""


@pytest.mark.slow
@pytest.mark.timeout(120)
@pytest.mark.parametrize("seconds", [8, pytest.param(45, marks=pytest.mark.thorough)])
def test_a_suspended_program_keeps_its_cluster_and_its_call(seconds):
    command = [sys.executable, "-c", SUSPENDED.format(seconds=seconds)]

    assert subprocess.check_output(command, text=True) == "2\n"
