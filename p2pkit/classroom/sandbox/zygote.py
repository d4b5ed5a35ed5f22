"""The zygote: a process that preloads the allowed modules and forks the children.

A new interpreter for every node would cost 100 ms or more; a fork costs a few
milliseconds. The zygote has one thread, runs no student code, and holds only the
submission's own cells. Each child gets one socket, its CPU and memory limits and the
seccomp filter before it runs any student code.

There are two zygotes. One keeps the lab's checks, for children that run a check inside;
it is forked from the other, which unloads the checks and then forks all the nodes.

The grader sends each of them JSON frames on a socket; a new child's socket is passed
along with the fork command.
"""

import gc
import os
import pickle
import signal
import socket
import sys
import traceback
from collections.abc import Sequence
from contextlib import suppress
from time import monotonic  # the real clock, bound before it is patched
from types import CodeType
from typing import NoReturn

import msgspec

from p2pkit.classroom.labs.modules import LABS_PACKAGE, lab_folders
from p2pkit.classroom.sandbox import guards, wire
from p2pkit.classroom.sandbox.child import (
    Cell,
    ChildArgs,
    SharedState,
    compile_cell,
    run_child,
)
from p2pkit.classroom.sandbox.isolation import Isolation, die_with_parent
from p2pkit.harness.scenarios.student_calls import CALL_MONITOR, WATCHDOG_INTERVAL_S

ENVIRONMENT = {
    "PYTHONHASHSEED": "0",
    # Threads that numpy starts would not survive a fork, but their locks would. They
    # would also count as processor time.
    "OPENBLAS_NUM_THREADS": "1",
    "OMP_NUM_THREADS": "1",
}
"""Variables of every process that runs a student's code."""

EXIT_GRACE_S = 0.05
"""Grace period for a child whose socket has closed to exit with its own status."""

CRASH_MARKER = b"\0\0\0\0"
"""A marker, in place of a length prefix, that precedes the zygote's own traceback."""

CONTROL_FD = 3
"""The file descriptor of the control socket, in a zygote and in a child."""


class ZygoteCommand(msgspec.Struct, kw_only=True):
    """A command from the grader to a zygote."""

    do: str  # "load" cells, "register" an object, or "fork", "find" or "end" a child
    cells: list[Cell] = []  # to load for all children, or to test in a trial
    only: list[int] = []  # numbers of the cells that this child runs
    child: int = 0  # its number, chosen by the grader
    known: bytes = b""  # a pickled object that requests refer to by index, from 0
    done: list[int] = []  # children that are no longer needed; they are killed first
    cpu_s: int = 1
    memory_bytes: int = 0
    is_trial: bool = False
    parameters_ticket: str = ""


class ExitStatus(msgspec.Struct):
    """How a child exited: its status or signal, and the CPU time that it used."""

    child: int
    status: int
    signal: int
    cpu_s: float
    was_ours: bool = False  # whether the zygote had to kill it


encode_order = msgspec.json.Encoder().encode
decode_order = msgspec.json.Decoder(ZygoteCommand).decode
decode_exit_status = msgspec.json.Decoder(ExitStatus).decode


class Zygote:
    """The server that forks and reaps sandboxed children."""

    def __init__(
        self, control: socket.socket, trust: bool, shared: SharedState
    ) -> None:
        self.control = control
        stream = wire.Descriptor(CONTROL_FD)
        self.channel = wire.Channel(stream, wire.MAX_REQUEST_BYTES)  # for children
        self.shared = shared
        self.fakes = guards.FakeSources()
        guards.restrict_imports()
        CALL_MONITOR.is_watched = True  # by a timer signal: a child can have no thread
        signal.signal(signal.SIGPROF, guards.interrupt_if_stuck)
        self.isolation = Isolation(trust)
        self.cells: list[tuple[Cell, Sequence[CodeType]]] = []
        self.pids: dict[int, int] = {}  # by the child's number

    def run(self) -> None:
        """Execute the grader's commands until it closes the control socket."""
        while True:
            head, handed, _, _ = socket.recv_fds(self.control, 4, 1)
            if not head:
                return
            order = decode_order(self._read(wire.LENGTH_PREFIX.unpack(head)[0]))
            for child in order.done:
                self._kill(child)
            getattr(self, f"_do_{order.do}")(order, handed)

    def close(self) -> NoReturn:
        """Exit after all children; in a container nothing may reap orphans."""
        for pid in self.pids.values():
            os.kill(pid, signal.SIGKILL)
        with suppress(ChildProcessError):
            while True:
                os.wait()  # the other zygote too
        os._exit(0)

    def _do_register(self, order: ZygoteCommand, _handed: Sequence[int]) -> None:
        """Store an object that later requests to children refer to by index."""
        self.shared.known.append(pickle.loads(order.known))

    def _do_load(self, order: ZygoteCommand, _handed: Sequence[int]) -> None:
        """Compile the student's cells for later children; a test run has passed."""
        flags = 0
        self.cells = []
        for cell in order.cells:
            code, flags = compile_cell(cell, flags)
            self.cells.append((cell, code))
        gc.collect()
        gc.freeze()  # so that a child's collector does not touch, and copy, our pages

    def _do_fork(self, order: ZygoteCommand, handed: Sequence[int]) -> None:
        """Fork a child that serves the socket passed with the request."""
        pid = os.fork()
        if pid == 0:
            self._run_as_child(order, handed[0])
        os.close(handed[0])
        self.pids[order.child] = pid

    def _do_find(self, order: ZygoteCommand, _handed: Sequence[int]) -> None:
        """Report a child's process id."""
        text = str(self.pids[order.child]).encode()
        self.control.sendall(wire.LENGTH_PREFIX.pack(len(text)) + text)

    def _do_end(self, order: ZygoteCommand, _handed: Sequence[int]) -> None:
        """Terminate a child after a short grace period, and report how it exited."""
        until_s = monotonic() + EXIT_GRACE_S
        death = self._reap(order.child, os.WNOHANG)
        while death is None and monotonic() < until_s:
            os.sched_yield()
            death = self._reap(order.child, os.WNOHANG)
        if death is None:
            death = self._kill(order.child) or ExitStatus(order.child, 0, 0, 0.0)
            death.was_ours = True
        text = msgspec.json.encode(death)
        self.control.sendall(wire.LENGTH_PREFIX.pack(len(text)) + text)

    def _kill(self, child: int) -> ExitStatus | None:
        if child in self.pids:
            os.kill(self.pids[child], signal.SIGKILL)
        return self._reap(child, 0)

    def _reap(self, child: int, options: int) -> ExitStatus | None:
        """Return how a child exited, or None if it is still running."""
        if child not in self.pids:
            return ExitStatus(child, 0, 0, 0.0)
        gone, status, usage = os.wait4(self.pids[child], options)
        if gone == 0:
            return None
        del self.pids[child]
        code = os.waitstatus_to_exitcode(status)
        cpu_s = usage.ru_utime + usage.ru_stime
        return ExitStatus(child, max(code, 0), max(-code, 0), cpu_s)

    def _read(self, length: int) -> bytes:
        data = b""
        while len(data) < length:
            data += self.control.recv(length - len(data))
        return data

    def _run_as_child(self, order: ZygoteCommand, handed: int) -> None:
        """Turn the forked process into a child; does not return."""
        try:
            # It keeps descriptors 0 to 2 (/dev/null); its socket replaces ours.
            os.dup2(handed, CONTROL_FD)
            os.close(handed)
            # For `guards.interrupt_if_stuck`
            signal.setitimer(
                signal.ITIMER_PROF, WATCHDOG_INTERVAL_S, WATCHDOG_INTERVAL_S
            )
            self.isolation.confine_child(order.cpu_s, order.memory_bytes)
            cells: list[tuple[Cell, Sequence[CodeType]]]
            cells = [(cell, ()) for cell in order.cells]
            cells += [pair for pair in self.cells if pair[0].number in order.only]
            args = ChildArgs(
                cells, order.child, order.is_trial, order.parameters_ticket
            )
            run_child(self.channel, self.shared, self.fakes, args)
        finally:
            os._exit(1)


def start_script(module: str, *args: object) -> str:
    """Return a program that calls a module's `main`, with this process's paths."""
    path = [os.path.abspath(folder) for folder in sys.path]
    places = [os.path.abspath(folder) for folder in lab_folders()]
    return (
        f"import sys; sys.path[:] = {path!a}; import {LABS_PACKAGE} as labs; "
        f"labs.__path__[:] = {places!a}; from {module} import main; main(*{args!a})"
    )


def main(
    preload: Sequence[str], closed: Sequence[str], trust: bool, second: int, owner: int
) -> None:
    """Run both zygotes until the grader exits.

    They import the allowed modules of `preload`, which the student's cells name;
    exercises may not use those in `closed`. `second` is the socket of the zygote that
    keeps the checks; the other uses stdin. Both exit with `owner`, the process that
    started them.
    """
    die_with_parent(owner)
    if second == CONTROL_FD:
        second = os.dup(second)
    os.dup2(0, CONTROL_FD)
    null = os.open(os.devnull, os.O_RDWR)
    guards.load_allowed(preload, closed)
    knows_checks = os.fork() == 0
    if knows_checks:
        os.dup2(second, CONTROL_FD)
    os.close(second)
    for number in range(3):
        os.dup2(null, number)  # errors before this point reach the grader's stderr
    os.close(null)
    control = socket.socket(fileno=CONTROL_FD)
    try:
        server = Zygote(control, trust, SharedState(knows_checks, closed))
        with suppress(ConnectionError):  # the grader left a reply unread
            server.run()
        server.close()
    except Exception:
        control.sendall(CRASH_MARKER + traceback.format_exc().encode())
        raise
