"""The supervisor: a small single-threaded process that forks the host processes.

A notebook's kernel has threads, so it must not fork, and a new interpreter would cost
80 ms per host. So the kernel starts this process, which imports what hosts need and
then forks each in a few milliseconds. It reaps them and reports each exit at once. When
its controller exits, it kills them all and exits too.

It may enter a private network before it forks anything; the hosts, external programs
and the sockets that it opens on request are then all inside.

The controller sends it JSON lines on the socket that is its stdin, see
`launcher.SupervisorClient`.

Python's fork server would not do: it neither signals nor reports, and outlives its
controller.
"""

import contextlib
import errno
import gc
import importlib
import os
import shutil
import signal
import socket
import sys
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any, NoReturn

import msgspec

from p2pkit.cluster.processes import keeper
from p2pkit.cluster.processes.descriptors import detach_stdin
from p2pkit.cluster.processes.private import NetworkRefused, enter_private_network
from p2pkit.cluster.processes.wire import HostStartup, describe_exit
from p2pkit.core.driver import CLUSTER_FOLDER
from p2pkit.net.node import open_socket

PARENT_POLL_S = 1.0
"""Interval for checking that the parent is alive, in case another process has inherited
the other end of the control socket and keeps it open."""

SIGNALS = {"kill": "SIGKILL", "pause": "SIGSTOP", "resume": "SIGCONT"}


class Supervisor(keeper.CommandLoop):
    """Forks, signals and reaps the hosts of one cluster."""

    def __init__(self, control: socket.socket) -> None:
        super().__init__(control)
        self.pids: dict[int, tuple[int, int]] = {}  # pid -> host, generation
        self.keepers: set[int] = set()  # pids, one per external program
        self.handover: HostStartup | None = None
        self.liveness_pipe = -1
        self.folder = ""
        self.is_clean_exit = False

    def end(self) -> None:
        """Kill all descendants, and remove the folder if the controller died."""
        keeper.kill_descendants({*self.pids, *self.keepers})
        if self.folder and not self.is_clean_exit:
            shutil.rmtree(self.folder, ignore_errors=True)

    def _execute(self, order: dict[str, Any]) -> None:
        match order["do"]:
            case "prepare":
                self._prepare(order)
            case "launch":
                for host, generation in order["hosts"]:
                    self._launch(host, generation)
            case "socket":
                self._open(*order["kind"])
            case "spawn":
                self._spawn()
            case "end":
                self.is_clean_exit = self.is_over = True
            case name:
                self._signal(order["host"], getattr(signal, SIGNALS[name]))

    def _prepare(self, order: dict[str, Any]) -> None:
        self.handover = msgspec.convert(order["handover"], HostStartup)
        self.liveness_pipe = order["life_line"]
        self.folder = order["folder"]
        os.set_inheritable(self.liveness_pipe, False)  # forked hosts still inherit it
        os.environ[CLUSTER_FOLDER] = self.folder
        sys.path[:] = self.handover.sys_path
        # Loading numpy starts threads, and a process with threads gets no namespace.
        os.environ["OPENBLAS_NUM_THREADS"] = "1"
        for name in self.handover.preload:
            importlib.import_module(name)
        gc.collect()
        gc.freeze()  # so that a host's collector does not touch, and copy, our pages
        reply = {}
        if order["network"] == "private":
            # Last, because inside even root cannot read other users' private files.
            try:
                enter_private_network()
            except NetworkRefused as error:
                reply = {"step": error.step, "errno": error.number}
        self._reply(reply)

    def _open(self, family: int, kind: int, proto: int) -> None:
        try:
            with open_socket(family, kind, proto) as opened:
                self._reply({}, [opened.fileno()])
        except OSError as error:
            self._reply({"errno": error.errno or errno.EIO})

    def _spawn(self) -> None:
        """Fork a monitor process; the controller tells it which program to start."""
        own_pid = os.getpid()
        try:
            ours, theirs = socket.socketpair()
            with ours, theirs, _pipe() as (output, written):
                if (pid := os.fork()) == 0:
                    os.close(output)
                    run = partial(keeper.run_keeper, theirs, written, own_pid)
                    self._run_in_child(run, ours)
                self.keepers.add(pid)
                self._reply({}, [ours.fileno(), output])
        except OSError as error:
            self._reply({"errno": error.errno or errno.EIO})

    def _launch(self, host: int, generation: int) -> None:
        own_pid = os.getpid()
        try:
            pid = os.fork()
        except OSError as error:
            self._report_exit(host, generation, str(error))
            return
        if pid == 0:
            self._run_in_child(lambda: self._run_host(host, generation, own_pid))
        self.pids[pid] = host, generation

    def _run_host(self, host: int, generation: int, supervisor: int) -> None:
        keeper.die_with_parent(supervisor)
        from p2pkit.cluster.backends.host import serve

        assert self.handover is not None
        serve(self.handover, f"{host}.{generation}".encode(), self.liveness_pipe)

    def _run_in_child(
        self, target: Callable[[], None], *others: socket.socket
    ) -> NoReturn:
        """Run a function in the newly forked child, then exit."""
        status = 1
        try:
            signal.set_wakeup_fd(-1)
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            for sock in (self.channel, self.wake_send, self.wake_recv, *others):
                sock.close()
            target()
            status = 0
        except BaseException:  # noqa: BLE001  # only the log can report the error
            sys.excepthook(*sys.exc_info())
        finally:
            sys.stderr.flush()
            os._exit(status)

    def _signal(self, host: int, number: int) -> None:
        for pid in [child for child, (owner, _) in self.pids.items() if owner == host]:
            os.kill(pid, number)
            if number == signal.SIGSTOP:
                # Wait until it has stopped.
                self._on_child_status(*os.waitpid(pid, os.WUNTRACED))
        self._reply({})

    def _reap(self) -> None:
        with contextlib.suppress(ChildProcessError):
            while (child := os.waitpid(-1, os.WNOHANG))[0]:
                self._on_child_status(*child)

    def _on_child_status(self, pid: int, status: int) -> None:
        if os.WIFSTOPPED(status):
            return
        self.keepers.discard(pid)
        if pid in self.pids:  # not a keeper or an adopted orphan
            why = describe_exit(os.waitstatus_to_exitcode(status))
            self._report_exit(*self.pids.pop(pid), why)

    def _reply(self, reply: dict[str, Any], files: Sequence[int] = ()) -> None:
        line = msgspec.json.encode({"answer": reply | {"files": len(files)}}) + b"\n"
        if files:
            # A blocking socket sends a short line whole, with its descriptors.
            socket.send_fds(self.channel, [line], files)
        else:
            self.channel.sendall(line)

    def _report_exit(self, host: int, generation: int, why: str) -> None:
        keeper.send_line(self.channel, {"dead": (host, generation, why)})


@contextlib.contextmanager
def _pipe() -> Iterator[tuple[int, int]]:
    ends = os.pipe()
    try:
        yield ends
    finally:
        for end in ends:
            os.close(end)


FILE_LIMITS = (65_536, 10_240)
"""Open-file limits to try if the hard limit is rejected; 10,240 suits macOS."""


def raise_file_limit() -> None:
    """Raise the open-file limit of this process and its children to the maximum."""
    import resource

    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    for limit in (hard, *FILE_LIMITS):  # macOS reports "unlimited" but rejects it
        if limit != hard and limit <= soft:
            return
        with contextlib.suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
            return


def main() -> None:
    """Run as the supervisor; stdin is the control socket."""
    control = socket.socket(fileno=detach_stdin())
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the controller handles Ctrl-C
    raise_file_limit()
    keeper.adopt_orphans()  # including processes that nodes started
    supervisor = Supervisor(control)
    try:
        with contextlib.suppress(OSError):  # the controller exited during a write
            supervisor.run(PARENT_POLL_S)
    finally:
        supervisor.end()
