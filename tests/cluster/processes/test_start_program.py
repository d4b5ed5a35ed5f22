"""A program that this process starts is signaled and ended with all its descendants."""

import os
import sys
from contextlib import closing
from pathlib import Path

import pytest

from p2pkit.cluster.processes.programs import start_program
from p2pkit.core import SpawnFailed

pytestmark = [
    pytest.mark.sockets,
    pytest.mark.skipif(sys.platform != "linux", reason="reads /proc"),
]


def wait_for_state(pid: str, states: str) -> None:
    stat = Path("/proc", pid, "stat")
    while stat.read_text().rpartition(")")[2].split()[0] not in states:
        os.sched_yield()


def test_a_descendant_in_another_session_is_paused_resumed_and_killed() -> None:
    script = "(setsid sh -c 'echo pid $$; exec sleep 600' &); sleep 600"
    with closing(start_program(["sh", "-c", script], os.environ, ".")) as program:
        pid = program.wait_line("pid").split()[1]

        program.pause()
        wait_for_state(pid, "T")
        program.resume()
        wait_for_state(pid, "S")
        program.pause()

    assert not Path("/proc", pid).exists()


def test_pipes_connect_to_the_program_and_close_on_exit() -> None:
    argv = ["sh", "-c", "read line; echo got $line; echo log >&2"]
    with start_program(argv, os.environ, ".", is_piped=True) as program:
        program.stdin.write(b"this\n")

        assert program.stdout.read() == b"got this\n"
        assert (program.wait(30), program.take_lines()) == (0, ["log"])


def test_error_names_a_missing_program() -> None:
    with pytest.raises(SpawnFailed, match="no-such-program did not start"):
        start_program(["no-such-program"], os.environ, ".")
