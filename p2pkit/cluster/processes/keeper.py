"""The keeper: a small process that starts one external program, and cleans up after it.

It reads commands from a socket. When that closes, or its supervisor exits, it kills the
program and every descendant, and exits. So nothing outlives the cluster, whichever of
our processes is killed.

The supervisor forks keepers. Other processes have threads and must not fork, so they
run this file as a script; it imports only the standard library, to start quickly.
"""

import contextlib
import ctypes
import errno
import json
import os
import selectors
import signal
import socket
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any


class CommandLoop:
    """Executes the JSON lines that arrive on a socket, and reaps child processes."""

    def __init__(self, channel: socket.socket) -> None:
        self.channel = channel
        self.buffer = b""
        self.is_over = False
        self.wake_send, self.wake_recv = socket.socketpair()
        self.wake_send.setblocking(False)
        self.wake_recv.setblocking(False)

    def run(self, parent_poll_s: float | None = None) -> None:
        """Serve until `is_over`, the end of the input or, if polled, of the parent."""
        parent = os.getppid()
        signal.set_wakeup_fd(self.wake_send.fileno(), warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        with selectors.DefaultSelector() as selector:
            selector.register(self.channel, selectors.EVENT_READ)
            selector.register(self.wake_recv, selectors.EVENT_READ)
            while not self.is_over and (not parent_poll_s or os.getppid() == parent):
                ready = {key.fileobj for key, _ in selector.select(parent_poll_s)}
                if self.wake_recv in ready:
                    with contextlib.suppress(BlockingIOError):
                        self.wake_recv.recv(4096)
                    self._reap()
                if self.channel in ready:
                    self._read()

    def _read(self) -> None:
        try:
            data = self.channel.recv(1 << 16)
        except OSError:
            data = b""
        self.is_over = self.is_over or not data
        *lines, self.buffer = (self.buffer + data).split(b"\n")
        for order in map(json.loads, lines):
            self._execute(order)

    def _execute(self, order: dict[str, Any]) -> None:
        raise NotImplementedError

    def _reap(self) -> None:
        raise NotImplementedError


def send_line(channel: socket.socket, message: dict[str, Any]) -> None:
    """Send a JSON line; the next read finds out if the other end has exited."""
    with contextlib.suppress(OSError):
        channel.sendall(json.dumps(message).encode() + b"\n")


class Keeper(CommandLoop):
    """Starts a program on command, forwards signals to it, and reports its exit."""

    def __init__(self, channel: socket.socket, output: int) -> None:
        super().__init__(channel)
        self.output = output
        self.process: subprocess.Popen[bytes] | None = None

    def end(self) -> None:
        """Kill all remaining processes; report the program's exit if it was running."""
        if self.process is not None:
            kill_descendants(
                [self.process.pid] if self.process.returncode is None else []
            )
            if self.process.returncode is None:
                send_line(self.channel, {"ended": -signal.SIGKILL})

    def on_sigterm(self, *_: object) -> None:
        """Record that the supervisor has exited, so that `run` returns."""
        self.is_over = True

    def _execute(self, order: dict[str, Any]) -> None:
        if "argv" in order:
            self._start(order)
        elif order["signal"] == signal.SIGKILL:
            self.is_over = True
        else:
            self._signal(order["signal"])
            if order["signal"] in (signal.SIGSTOP, signal.SIGCONT):
                _signal_descendants(order["signal"])
                send_line(self.channel, {"signaled": True})

    def _start(self, order: dict[str, Any]) -> None:
        keeper_pid = os.getpid()
        try:
            _require_on_path(order["argv"][0], order["env"], order["cwd"])
            self.process = subprocess.Popen(
                order["argv"],
                env=order["env"],
                cwd=order["cwd"],
                stdin=None if order["is_piped"] else subprocess.DEVNULL,
                stdout=None if order["is_piped"] else self.output,
                stderr=self.output,
                process_group=0,
                # We have one thread, so nothing can hold a lock in the child.
                preexec_fn=lambda: _prepare_child(keeper_pid),
            )
        except (OSError, ValueError) as error:
            number = getattr(error, "errno", None)
            send_line(self.channel, {"failed": str(error), "errno": number})
            self.is_over = True
        else:
            send_line(self.channel, {"pid": self.process.pid})
        os.close(self.output)  # so that readers see EOF when the program closes it
        if order["is_piped"]:
            os.close(0)
            os.close(1)

    def _signal(self, number: int) -> None:
        if self.process is not None and self.process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, number)
        else:  # the program has daemonized
            _signal_descendants(number)

    def _reap(self) -> None:
        while self.process is not None:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                self.is_over = True  # the program and all its descendants have exited
                return
            if pid == 0:
                return
            if pid == self.process.pid:
                self.process.returncode = os.waitstatus_to_exitcode(status)
                send_line(self.channel, {"ended": self.process.returncode})


def _require_on_path(name: str, env: dict[str, str], cwd: str) -> None:
    """Raise if a program is not on PATH; exec may blame an unreadable folder."""
    places = (Path(cwd, folder, name) for folder in os.get_exec_path(env))
    if os.sep not in name and not any(map(os.path.exists, places)):
        raise FileNotFoundError(errno.ENOENT, "No such file on the PATH", name)


def _prepare_child(keeper: int) -> None:
    """Prepare the child process, between fork and exec."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # as a shell would start it
    die_with_parent(keeper)


def run_keeper(channel: socket.socket, output: int, supervisor: int = 0) -> None:
    """Run the keeper in a new process; `supervisor` is the pid of its forker, or 0."""
    os.setsid()
    adopt_orphans()
    keeper = Keeper(channel, output)
    signal.signal(signal.SIGTERM, keeper.on_sigterm)
    if supervisor:
        die_with_parent(supervisor, signal.SIGTERM)  # not SIGKILL: we must clean up
    try:
        keeper.run()
    except BaseException:  # noqa: BLE001  # the log is all that is left of it
        sys.excepthook(*sys.exc_info())
    finally:
        keeper.end()


# Ensuring that processes and their descendants do not outlive their parent.
#
# On Linux the kernel helps: a process can ask for a signal when its parent dies, and
# can become the subreaper of its orphaned descendants. Elsewhere only a process group
# can be killed.

# <linux/prctl.h>
_PR_SET_PDEATHSIG = 1
_PR_SET_CHILD_SUBREAPER = 36


def die_with_parent(parent: int, number: int | None = None) -> None:
    """Request this signal when `parent` dies, even if this process is stopped.

    The default is SIGKILL. Exits immediately if `parent` has already died.
    """
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, number or signal.SIGKILL)
    if os.getppid() != parent:
        os._exit(0)


def adopt_orphans() -> None:
    """Become the subreaper: the new parent of every orphaned descendant."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1)


def kill_descendants(known: Iterable[int]) -> None:
    """Kill and reap all children, including adopted orphans, until none is left.

    `known` lists unreaped children, for systems on which children cannot be enumerated;
    their process groups are killed as well.
    """
    targets = set(known)
    for pid in targets:
        with contextlib.suppress(OSError):
            if (group := os.getpgid(pid)) != os.getpgrp():
                os.killpg(group, signal.SIGKILL)
    while targets := targets | _children({os.getpid()}):
        for pid in targets:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        for pid in targets:
            with contextlib.suppress(ChildProcessError):
                os.waitpid(pid, 0)
        targets = set()


def _signal_descendants(number: int) -> None:
    """Signal every descendant once, also those that are forked meanwhile."""
    done = {os.getpid()}
    while children := _children(done) - done:
        for pid in children:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)
        done |= children


def _children(parents: set[int]) -> set[int]:
    """Return the children of these processes, including zombies; Linux only."""
    if sys.platform != "linux":
        return set()
    children = set()
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError), open(f"/proc/{name}/stat", "rb") as file:
            # The name in parentheses may contain anything; state and parent follow it.
            if int(file.read().rpartition(b")")[2].split()[1]) in parents:
                children.add(int(name))
    return children


if __name__ == "__main__":
    run_keeper(socket.socket(fileno=int(sys.argv[1])), int(sys.argv[2]))
