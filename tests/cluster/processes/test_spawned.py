"""External programs start inside the cluster's network and exit with the cluster."""

import os
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from p2pkit import Cluster
from p2pkit.cluster.processes.launcher import SpawnLauncher
from p2pkit.cluster.processes.programs import OutputBuffer
from p2pkit.core import ClusterError, RequestTimeout, SpawnFailed
from p2pkit.faults import Loss
from tests.support.leaks import assert_no_leaks, gone, until
from tests.support.ordinary_user import OrdinaryUser
from tests.support.pinger import Pinger
from tests.support.private_network import needs_private_network

pytestmark = pytest.mark.sockets


SLEEP = ["sleep", "1000"]
IGNORED_SIGNALS = (signal.SIGINT, signal.SIGPIPE, signal.SIGXFSZ)
"""Signals that hosts or Python ignore. The test runner may ignore others."""


@pytest.fixture(
    scope="module",
    params=["host", pytest.param("private", marks=needs_private_network)],
)
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    with Cluster(Pinger, nodes=2, seed=7, network=request.param) as cluster:
        yield cluster


def python(code: str) -> list[str]:
    return [sys.executable, "-c", code]


def offspring(pid: int) -> list[psutil.Process]:
    """Return a program and all its descendants, including daemonized ones."""
    keeper = psutil.Process(pid).parent()
    assert keeper is not None
    return keeper.children(recursive=True)


def test_output_and_exit_status_are_captured(cluster: Cluster) -> None:
    code = "import sys; print('out'); sys.stdout.flush(); sys.exit('err')"

    program = cluster.spawn(python(code))

    assert program.wait(20) == 1
    assert program.lines() == ["out", "err"]
    assert program.poll() == 1
    assert repr(program).endswith(f"process {program.pid}, ended: 1>")


def test_program_gets_the_given_env_and_cwd(cluster: Cluster, tmp_path: Path) -> None:
    code = "import os; print(os.getcwd(), os.environ['WORD'], 'HOME' in os.environ)"
    word = b"caf\xe9"  # not valid UTF-8, as on some systems

    program = cluster.spawn(
        python(code.replace("os.environ['WORD']", "os.environb[b'WORD']")),
        env={"WORD": os.fsdecode(word)},
        cwd=tmp_path,
    )

    assert program.wait(20) == 0, program.lines()
    assert program.lines() == [f"{tmp_path} {word!r} False"]


def test_program_inherits_env_and_cwd_by_default(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("WORD", "of ours")
    monkeypatch.chdir(tmp_path)

    program = cluster.spawn(["sh", "-c", 'echo "$WORD"; pwd'])

    assert program.wait(20) == 0
    assert program.lines() == ["of ours", str(tmp_path)]


@pytest.mark.slow
def test_wait_line_returns_the_matching_line_or_times_out(cluster: Cluster) -> None:
    with cluster.spawn(["sh", "-c", "echo up; echo ready; cat; sleep 1000"]) as one:
        assert one.wait_line("read", 20) == "ready"
        with pytest.raises(RequestTimeout, match=r"(?s)not written 'more'.*up\nready"):
            one.wait_line("more", 0.1)


def test_wait_line_raises_if_the_program_has_exited(cluster: Cluster) -> None:
    program = cluster.spawn(["sh", "-c", "echo only"])

    with pytest.raises(ClusterError, match=r"(?s)ended without writing 'more'.*only"):
        program.wait_line("more", 20)


def test_unterminated_last_line_is_kept_exactly_once() -> None:
    ours, theirs = os.pipe()
    written = OutputBuffer(ours)
    os.write(theirs, b"first\nlast")
    os.close(theirs)

    written.drain()  # the exit is reported before the pipe's EOF
    written.read()
    written.close()

    assert list(written.lines) == ["first", "last"]


@pytest.mark.slow
def test_output_is_bounded_and_keeps_the_latest_lines(cluster: Cluster) -> None:
    code = "for i in range(30_000): print(i)\nprint('x' * 25_000, end='')"

    program = cluster.spawn(python(code))

    assert program.wait(20) == 0
    lines = program.lines()
    assert len(lines) == 10_000
    assert [len(one) for one in lines[-3:]] == [10_000, 10_000, 5_000]
    assert lines[-4] == "29999"


def test_terminate_reaches_the_program_and_its_group(cluster: Cluster) -> None:
    program = cluster.spawn(["sh", "-c", "sleep 1000 & echo up; wait"])
    program.wait_line("up", 20)
    processes = offspring(program.pid)

    program.terminate()

    assert program.wait(5) == -signal.SIGTERM
    until(lambda: gone(processes), limit_s=5)


def test_kill_reaches_descendants_outside_the_process_group(cluster: Cluster) -> None:
    program = cluster.spawn(["sh", "-c", "setsid sh -c 'sleep 1000 & wait' & wait"])
    until(lambda: len(offspring(program.pid)) == 3, limit_s=20)
    processes = offspring(program.pid)

    program.kill()

    assert program.wait(5) == -signal.SIGKILL
    until(lambda: gone(processes), limit_s=5)
    until(lambda: program.is_gone, limit_s=5)


@pytest.mark.slow
def test_daemon_outlives_its_parent_but_not_the_cluster() -> None:
    with Cluster(Pinger, nodes=1, seed=7) as cluster:
        program = cluster.spawn(["sh", "-c", "setsid sleep 1000 & echo $!"])
        assert program.wait(20) == 0
        daemon = [psutil.Process(int(program.lines()[0]))]
        assert not gone(daemon)
        assert not program.is_gone

    until(lambda: gone(daemon), limit_s=5)
    assert program.is_gone


def test_close_kills_a_suspended_program(cluster: Cluster) -> None:
    program = cluster.spawn(SLEEP)
    os.kill(program.pid, signal.SIGSTOP)
    until(lambda: psutil.Process(program.pid).status() == "stopped", limit_s=5)

    program.close()

    assert program.poll() == -signal.SIGKILL


def test_killing_the_wrapper_process_kills_the_spawned_program(
    cluster: Cluster,
) -> None:
    program = cluster.spawn(["sh", "-c", "sleep 1000 & wait"])
    until(lambda: len(offspring(program.pid)) == 2, limit_s=20)
    keeper = psutil.Process(program.pid).parent()
    assert keeper is not None
    (shell,) = keeper.children()

    keeper.kill()

    assert program.wait(5) == -signal.SIGKILL
    until(lambda: gone([keeper, shell]), limit_s=5)
    assert len(cluster.alive) == 2


def test_program_does_not_inherit_ignored_signals(cluster: Cluster) -> None:
    program = cluster.spawn(["grep", "SigIgn", "/proc/self/status"])

    assert program.wait(20) == 0
    ignored = int(program.lines()[0].split()[1], 16)
    assert [one for one in IGNORED_SIGNALS if ignored >> (one - 1) & 1] == []


def test_program_inherits_no_file_descriptors(cluster: Cluster) -> None:
    with cluster.spawn(SLEEP):
        program = cluster.spawn(["ls", "/proc/self/fd"])

        assert program.wait(20) == 0
        assert program.lines() == ["0", "1", "2", "3"]  # the last is opened by `ls`


@pytest.mark.parametrize(
    ("argv", "sentence"),
    [
        (["no-such-program"], "no-such-program did not start: .*No such file"),
        (["/etc/passwd"], "/etc/passwd did not start: .*Permission denied"),
        (["echo", "a\0b"], "echo did not start: .*null byte"),
    ],
)
def test_spawn_failure_is_reported_and_leaks_nothing(
    cluster: Cluster, argv: list[str], sentence: str
) -> None:
    with pytest.raises(SpawnFailed, match=sentence):
        cluster.spawn(argv)

    with assert_no_leaks(within_s=5), pytest.raises(SpawnFailed, match=sentence):
        cluster.spawn(argv)


def test_spawn_rejects_a_string_command(cluster: Cluster) -> None:
    with pytest.raises(ClusterError, match="spawn takes a list such as"):
        cluster.spawn("serf agent")


def test_spawn_is_refused_in_virtual_time() -> None:
    with Cluster(Pinger, nodes=2, carrier="virtual", seed=7) as cluster:
        with pytest.raises(ClusterError, match="virtual time has no network"):
            cluster.spawn(SLEEP)
        with pytest.raises(ClusterError, match="virtual time has no network"):
            cluster.open_socket(2, 2)


def test_spawn_is_refused_without_fork() -> None:
    with (
        Cluster(Pinger, nodes=1, seed=7, launcher=SpawnLauncher()) as cluster,
        pytest.raises(ClusterError, match="start the program yourself"),
    ):
        cluster.spawn(SLEEP)


def test_missing_program_is_not_blamed_on_an_unreadable_path_entry(
    cluster: Cluster, tmp_path: Path
) -> None:
    (closed := tmp_path / "closed").mkdir(mode=0)  # except to root: see the next test

    with pytest.raises(SpawnFailed, match="No such file on the PATH"):
        cluster.spawn(["no-such-program"], env={"PATH": str(closed)})
    closed.rmdir()


@pytest.mark.slow
@pytest.mark.timeout(180)  # all of the above once more
def test_spawning_works_without_root(ordinary_user: OrdinaryUser) -> None:
    path = "tests/cluster/processes/test_spawned.py"

    report = ordinary_user.pytest(path, "-k", "not without_root", limit_s=170)

    assert "passed" in report


def test_faults_that_would_miss_a_spawned_program_are_refused(cluster: Cluster) -> None:
    link = cluster.run.link
    with cluster.spawn(SLEEP), cluster.spawn(SLEEP):
        with pytest.raises(ClusterError, match=r"send \(sleep, sleep\)"):
            cluster.faults(Loss(0.5))
        with pytest.raises(ClusterError, match="exempt=True"):
            cluster.link(loss=1.0)

    assert (cluster.run.rules, cluster.run.link) == ((), link)


def test_only_an_exempt_program_starts_under_faults(cluster: Cluster) -> None:
    with cluster.faults(Loss(0.5)):
        with pytest.raises(ClusterError, match=r"spawned programs send \(sleep\)"):
            cluster.spawn(SLEEP)
        assert cluster.spawn(["true"], exempt=True).wait(30) == 0
