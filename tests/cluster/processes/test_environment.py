"""Clusters in scripts with edited modules, low limits or unusual paths."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path
from textwrap import dedent

import pytest

from p2pkit import Cluster
from p2pkit.cluster.processes.programs import start_program
from p2pkit.cluster.run_folders import private_folder
from p2pkit.core import SpawnFailed
from tests.support.pinger import Pinger

pytestmark = pytest.mark.sockets


ROOT = Path(__file__).parents[3]

MODULE = """
from __future__ import annotations
import dataclasses
from p2pkit.core import Message, MsgpackCodec, Protocol
from .limits import LIMIT
FANOUT = 1
@dataclasses.dataclass
class Inner:
    n: int
@dataclasses.dataclass
class Outer:
    inner: Inner
class Note(Message, frozen=True):
    outer: Outer
class Mine(Protocol):
    codec = MsgpackCodec(Note)
    RETRIES = 1
    def receive(self, sender, message):
        pass
    def version(self, note=Note(None)):
        from . import limits
        return "old", max(LIMIT, limits.LIMIT), FANOUT, self.RETRIES, type(note) is Note
def version(case):
    return Mine.version(Mine)
"""

START = """
import os, pathlib
from p2pkit import Cluster
from p2pkit.harness.support.worker_processes import map_parallel
from package import mine
def edit(name, old, new):
    path = pathlib.Path(mine.__file__).with_name(name)
    path.write_text(path.read_text().replace(old, new))
"""


def run(folder: Path, code: str) -> list[str]:
    """Write a small package, run a script next to it, and return its output."""
    package = folder / "package"
    package.mkdir()
    (package / "__init__.py").write_text("")
    (package / "limits.py").write_text("LIMIT = 1")
    (package / "mine.py").write_text(MODULE)
    done = subprocess.run(
        [sys.executable, "-W", "error", "-c", dedent(code)],
        capture_output=True,
        text=True,
        timeout=180,
        cwd=folder,
        env=os.environ | {"PYTHONPATH": str(ROOT)},
        check=False,
    )
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout.splitlines()


@pytest.mark.slow
@pytest.mark.parametrize(
    "change",
    [
        "pass",
        "edit('limits.py', '1', '22')",
        "edit('mine.py', 'def ', 'half an edit ')",
        "os.remove(mine.__file__)",
    ],
)
def test_hosts_and_workers_run_the_code_that_is_loaded(tmp_path, change):
    code = f"""
{change}
mine.FANOUT, mine.Mine.RETRIES = 2, 3
with Cluster(mine.Mine, 1, 1) as cluster:
    print(cluster[0].version(mine.Note(mine.Outer(mine.Inner(1)))))
print(*dict(map_parallel(mine.version, [0])).values())
"""
    assert run(tmp_path, START + code) == ["('old', 1, 2, 3, True)"] * 2


@pytest.mark.slow
def test_a_process_that_restarts_after_an_edit_runs_the_same_code(tmp_path):
    code = """
with Cluster(mine.Mine, 1, 1) as cluster:
    edit("mine.py", "old", "new")
    cluster.kill(0)
    cluster.restart(0)
    print(cluster[0].version(mine.Note(None)))
"""
    assert run(tmp_path, START + code) == ["('old', 1, 1, 1, True)"]


@pytest.mark.slow
def test_too_few_file_descriptors_give_a_clear_error(tmp_path):
    code = """
        import os, resource
        from p2pkit import Cluster
        from p2pkit.core import SpawnFailed
        from p2pkit.protocols import Kademlia
        hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        for free in range(2, 60):
            limit = len(os.listdir("/dev/fd")) + free
            resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
            try:
                with Cluster(Kademlia, 4, 4) as cluster:
                    print(cluster[1].get(cluster.wait_ready()[0].put(b"works")))
                break
            except SpawnFailed as error:
                print(error)
    """
    *errors, last = run(tmp_path, code)

    assert last == "b'works'"
    assert errors
    assert all("ulimit -n" in one for one in errors)


@pytest.mark.slow
def test_rerunning_a_cell_does_not_exhaust_file_descriptors(tmp_path):
    code = """
        import os, resource
        os.environ["IPYTHONDIR"] = os.getcwd()
        from IPython.core.interactiveshell import InteractiveShell
        shell = InteractiveShell.instance()
        shell.run_cell("from p2pkit import *; from p2pkit.protocols import Kademlia")
        hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        limit = len(os.listdir("/dev/fd")) + 50  # room for two clusters
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
        for _ in range(5):
            cell = "cluster = Cluster(Kademlia, 1, 1).start(); cluster"
            shell.run_cell(cell, store_history=True).raise_error()
        print(["closed" in repr(one) for one in shell.user_ns["Out"].values()])
    """
    assert run(tmp_path, code)[-1] == "[True, True, True, True, False]"


@pytest.mark.slow
def test_virtual_time_and_trials_do_not_import_zmq(tmp_path):
    code = """
        import sys
        from p2pkit import Cluster
        from p2pkit.harness import Trial
        from p2pkit.protocols import Kademlia
        with Cluster(Kademlia, 4, carrier="virtual", run_folder="run") as cluster:
            print(cluster[1].get(cluster.wait_ready()[0].put(b"works")))
        print("zmq" in sys.modules)
    """
    assert run(tmp_path, code) == ["b'works'", "False"]


@pytest.mark.slow
def test_cluster_starts_with_a_long_multibyte_temp_path(monkeypatch):
    with tempfile.TemporaryDirectory(dir="/tmp") as home:
        folder = Path(home, "\N{SNOWMAN}" * 30)
        folder.mkdir()
        monkeypatch.setattr(tempfile, "tempdir", str(folder))

        with Cluster(Pinger, 1, 1) as cluster:
            assert cluster[0].state == "alive"


def test_control_socket_has_the_same_path_in_every_locale(monkeypatch):
    with tempfile.TemporaryDirectory("\xe9", dir="/tmp") as home:
        monkeypatch.setattr(tempfile, "tempdir", home)
        (folder := private_folder()).rmdir()

    assert str(folder).isascii()


def test_windows_keeps_a_long_temp_path(monkeypatch, tmp_path):
    (home := tmp_path / ("x" * 70)).mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(home))
    monkeypatch.setattr(sys, "platform", "win32")

    assert private_folder().parent == home


def test_windows_refuses_external_programs_with_advice(monkeypatch):
    monkeypatch.setattr(sys, "platform", "win32")

    with pytest.raises(SpawnFailed, match="use WSL"):
        start_program([sys.executable, "-V"], {}, ".")


@pytest.mark.slow
def test_modules_import_and_nodes_pause_without_unix_names(tmp_path):
    code = """
        import asyncio, importlib, os, pkgutil, select, signal, sys
        import p2pkit
        for module, names in {
            signal: "SIGKILL SIGSTOP SIGCONT SIGCHLD SIGHUP SIGALRM SIGPROF setitimer",
            os: "fork killpg setsid WNOHANG pread pwrite sched_getaffinity",
            select: "poll POLLIN POLLOUT",
        }.items():
            for name in names.split():
                vars(module).pop(name, None)
        sys.modules.update(fcntl=None, resource=None)
        for _, name, _ in pkgutil.walk_packages(p2pkit.__path__, "p2pkit."):
            try:
                name.endswith("__main__") or importlib.import_module(name)
            except ImportError as error:  # libraries still take this system for Unix
                trace = error.__traceback__
                while trace.tb_next:
                    trace = trace.tb_next
                if trace.tb_frame.f_globals["__name__"].startswith("p2pkit"):
                    raise
        signal.SIGKILL = 9  # for the Unix version of Popen.kill
        with p2pkit.Cluster(p2pkit.protocols.Kademlia, 2, 2) as cluster:
            key = cluster.wait_ready()[0].put(b"works")
            cluster.pause(1)
            print(cluster[1].state)
            cluster.resume(1)
            print(cluster[1].get(key))
    """
    assert run(tmp_path, code) == ["paused", "b'works'"]


@pytest.mark.slow
def test_a_programs_exit_is_seen_with_over_1024_open_files(tmp_path):
    code = """
    import os
    from p2pkit.cluster.processes.programs import start_program
    from p2pkit.cluster.backends.supervisor import raise_file_limit
    raise_file_limit()
    files = [os.open(os.devnull, os.O_RDONLY) for _ in range(1024)]
    with start_program(["sh", "-c", "sleep 5 & echo hi"], os.environ, ".") as program:
        print(program.wait(10), program.lines())
    """
    assert run(tmp_path, code) == ["0 ['hi']"]
