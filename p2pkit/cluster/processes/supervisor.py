"""The supervisor: a small process with one thread that forks the host processes.

A notebook's kernel has threads, so it must not fork; and a new interpreter for each
host would cost 80 ms apiece. So the kernel starts this process, it imports what hosts
need, and then forks them in a few milliseconds each. It reaps them and reports each
end at once. When its controller is gone it kills them all and ends.

It may move into a private network before it forks anything: then hosts, foreign
programs and the sockets that it opens for others are all inside.

The controller talks to it in lines of JSON on the socket that is its stdin, see
`launcher.Orders`.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import gc
import importlib
import json
import os
import selectors
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, NoReturn

import msgspec

from p2pkit.cluster.processes.private import NetworkRefused, enter_private_network
from p2pkit.cluster.processes.wire import Handover
from p2pkit.net.node import open_socket

# The keeper: a small process that starts one foreign program, and ends all of it.
#
# The supervisor forks it, inside the cluster's network. It hears from the controller on
# a socket of its own; when that ends, or the supervisor does, it kills the program and
# everything the program has started, and ends. So nothing outlives the cluster,
# whoever of us is killed.


class Keeper:
    """Starts a program when told what; then passes signals, and tells its end."""

    def __init__(self, channel: socket.socket, output: int) -> None:
        self.channel, self.output = channel, output
        self.buffer = b""
        self.process: subprocess.Popen[bytes] | None = None
        self.is_over = False
        self.wake, self.woken = socket.socketpair()
        for one in (self.wake, self.woken):
            one.setblocking(False)

    def run(self) -> None:
        """Serve until the program and all its offspring have ended, or are to end."""
        signal.set_wakeup_fd(self.wake.fileno(), warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        with selectors.DefaultSelector() as selector:
            selector.register(self.channel, selectors.EVENT_READ)
            selector.register(self.woken, selectors.EVENT_READ)
            while not self.is_over:
                ready = {key.fileobj for key, _ in selector.select()}
                if self.woken in ready:
                    self._reap()
                if self.channel in ready:
                    self._read()

    def end(self) -> None:
        """Kill whatever still runs, and tell how the program ended if it did so now."""
        if self.process is not None:
            end_all([self.process.pid] if self.process.returncode is None else [])
            if self.process.returncode is None:
                self._tell({"ended": -signal.SIGKILL})

    def on_sigterm(self, *_: object) -> None:
        """Note that the supervisor is gone, so that `run` returns."""
        self.is_over = True

    def _read(self) -> None:
        try:
            data = self.channel.recv(1 << 16)
        except OSError:
            data = b""
        self.is_over = self.is_over or not data
        *lines, self.buffer = (self.buffer + data).split(b"\n")
        for order in map(json.loads, lines):
            if "argv" in order:
                self._start(order)
            elif order["signal"] == signal.SIGKILL:
                self.is_over = True
            else:
                self._signal(order["signal"])

    def _start(self, order: dict[str, Any]) -> None:
        us = os.getpid()
        try:
            _require_on_path(order["argv"][0], order["env"], order["cwd"])
            self.process = subprocess.Popen(
                order["argv"],
                env=order["env"],
                cwd=order["cwd"],
                stdin=subprocess.DEVNULL,
                stdout=self.output,
                stderr=self.output,
                process_group=0,
                # We have one thread, so nothing can hold a lock in the child.
                preexec_fn=lambda: _begin(us),
            )
        except (OSError, ValueError) as error:
            number = getattr(error, "errno", None)
            self._tell({"failed": str(error), "errno": number})
            self.is_over = True
        else:
            self._tell({"pid": self.process.pid})
        os.close(self.output)  # so that its end is seen when the program's is closed

    def _signal(self, number: int) -> None:
        if self.process is not None and self.process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, number)

    def _reap(self) -> None:
        with contextlib.suppress(BlockingIOError):
            self.woken.recv(4096)
        while self.process is not None:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                self.is_over = True  # the program and all that it left behind
                return
            if pid == 0:
                return
            if pid == self.process.pid:
                self.process.returncode = os.waitstatus_to_exitcode(status)
                self._tell({"ended": self.process.returncode})

    def _tell(self, event: dict[str, Any]) -> None:
        with contextlib.suppress(OSError):  # who asked is gone, so we shall end too
            self.channel.sendall(json.dumps(event).encode() + b"\n")


def _require_on_path(name: str, env: dict[str, str], cwd: str) -> None:
    """Tell that a program is missing; exec would blame a closed folder of the path."""
    places = (Path(cwd, folder, name) for folder in os.get_exec_path(env))
    if os.sep not in name and not any(map(os.path.exists, places)):
        raise FileNotFoundError(errno.ENOENT, "No such file on the PATH", name)


def _begin(keeper: int) -> None:
    """Do what is left to do in the process that becomes the program."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # as a shell would start it
    die_with_parent(keeper)


def keep(channel: socket.socket, output: int, supervisor: int) -> None:
    """Be the keeper, in a process just forked for it by `supervisor`."""
    os.setsid()
    adopt_orphans()
    keeper = Keeper(channel, output)
    signal.signal(signal.SIGTERM, keeper.on_sigterm)
    die_with_parent(supervisor, signal.SIGTERM)  # we have something to do first
    try:
        keeper.run()
    except BaseException:  # noqa: BLE001  # the log is all that is left of it
        sys.excepthook(*sys.exc_info())
    finally:
        keeper.end()


# Processes that must not outlive the one that started them, nor what they started.
#
# On Linux the kernel helps: a process may ask to be signaled when its parent dies, and
# to become the parent of its descendants whose own parents die. Elsewhere a process's
# group is all that can be ended.

_PR_SET_PDEATHSIG, _PR_SET_CHILD_SUBREAPER = 1, 36  # <linux/prctl.h>


def die_with_parent(parent: int, number: int = signal.SIGKILL) -> None:
    """Ask to get this signal when `parent` dies, even while we are stopped.

    Ends this process at once if `parent` is gone already.
    """
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, number)
    if os.getppid() != parent:
        os._exit(0)


def adopt_orphans() -> None:
    """Become the parent of every descendant whose parent ends, until we end."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1)


def end_all(known: Iterable[int]) -> None:
    """Kill and reap our children, and theirs as they become ours, until none is left.

    `known`: children not yet reaped, for where the system does not tell whose child is
    whose; their groups are killed as well.
    """
    targets = set(known)
    for pid in targets:
        with contextlib.suppress(OSError):
            if (group := os.getpgid(pid)) != os.getpgrp():
                os.killpg(group, signal.SIGKILL)
    while targets := targets | _children():
        for pid in targets:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        for pid in targets:
            with contextlib.suppress(ChildProcessError):
                os.waitpid(pid, 0)
        targets = set()


def _children() -> set[int]:
    """Return our children, also those that ended and are not reaped; Linux alone."""
    if sys.platform != "linux":
        return set()
    us, found = os.getpid(), set()
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError), open(f"/proc/{name}/stat", "rb") as file:
            # A name in parentheses may hold anything; state and parent follow it.
            if int(file.read().rpartition(b")")[2].split()[1]) == us:
                found.add(int(name))
    return found


LOOK_S = 1.0
"""Time between two looks whether our parent still lives, in case some other process
has inherited the far end of our control socket and keeps it open."""

SIGNALS = {"kill": "SIGKILL", "pause": "SIGSTOP", "resume": "SIGCONT"}


class Supervisor:
    """Forks, signals and reaps the hosts of one cluster."""

    def __init__(self, control: socket.socket) -> None:
        self.control = control
        self.parent = os.getppid()
        self.pids: dict[int, tuple[int, int]] = {}  # pid -> host, generation
        self.keepers: set[int] = set()  # pids, each with a foreign program
        self.buffer = b""
        self.wake, self.woken = socket.socketpair()
        self.wake.setblocking(False)
        self.woken.setblocking(False)
        self.handover: Handover | None = None
        self.life_line = -1
        self.folder = ""
        self.was_told = False

    def run(self) -> None:
        """Serve until the controller says so, or is gone."""
        signal.set_wakeup_fd(self.wake.fileno(), warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        with selectors.DefaultSelector() as selector:
            selector.register(self.control, selectors.EVENT_READ)
            selector.register(self.woken, selectors.EVENT_READ)
            while os.getppid() == self.parent:
                ready = {key.fileobj for key, _ in selector.select(LOOK_S)}
                if self.woken in ready:
                    self._reap()
                if self.control in ready and not self._read():
                    return

    def end(self) -> None:
        """End all that came of us, and tidy up for a dead controller."""
        end_all({*self.pids, *self.keepers})
        if self.folder and not self.was_told:
            shutil.rmtree(self.folder, ignore_errors=True)

    def _read(self) -> bool:
        data = self.control.recv(1 << 16)
        *lines, self.buffer = (self.buffer + data).split(b"\n")
        return all([self._obey(msgspec.json.decode(line)) for line in lines] + [data])

    def _obey(self, order: dict[str, Any]) -> bool:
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
                self.was_told = True
                return False
            case name:
                self._signal(order["host"], getattr(signal, SIGNALS[name]))
        return True

    def _prepare(self, order: dict[str, Any]) -> None:
        self.handover = msgspec.convert(order["handover"], Handover)
        self.life_line, self.folder = order["life_line"], order["folder"]
        os.set_inheritable(self.life_line, False)  # forked hosts have it all the same
        sys.path[:] = self.handover.sys_path
        # Loading numpy starts threads, and a process with threads gets no namespace.
        os.environ["OPENBLAS_NUM_THREADS"] = "1"
        for name in self.handover.preload:
            importlib.import_module(name)
        gc.collect()
        gc.freeze()  # so that a host's collector does not touch, and copy, our pages
        said = {}
        if order["network"] == "private":
            # Last: inside, root may not read what others keep to themselves.
            try:
                enter_private_network()
            except NetworkRefused as error:
                said = {"step": error.step, "errno": error.number}
        self._answer(said)

    def _open(self, family: int, kind: int, proto: int) -> None:
        try:
            with open_socket(family, kind, proto) as opened:
                self._answer({}, [opened.fileno()])
        except OSError as error:
            self._answer({"errno": error.errno or errno.EIO})

    def _spawn(self) -> None:
        """Fork a keeper; what to start, the controller tells it directly."""
        us = os.getpid()
        try:
            ours, theirs = socket.socketpair()
            with ours, theirs, _pipe() as (output, written):
                if (pid := os.fork()) == 0:
                    os.close(output)
                    self._become(lambda: keep(theirs, written, us), ours)
                self.keepers.add(pid)
                self._answer({}, [ours.fileno(), output])
        except OSError as error:
            self._answer({"errno": error.errno or errno.EIO})

    def _launch(self, host: int, generation: int) -> None:
        us = os.getpid()
        try:
            pid = os.fork()
        except OSError as error:
            self._tell({"dead": host, "generation": generation, "why": str(error)})
            return
        if pid == 0:
            self._become(lambda: self._be_host(host, generation, us))
        self.pids[pid] = host, generation

    def _be_host(self, host: int, generation: int, supervisor: int) -> None:
        die_with_parent(supervisor)
        from p2pkit.cluster.processes.host import serve

        assert self.handover is not None
        serve(self.handover, f"{host}.{generation}".encode(), self.life_line)

    def _become(self, life: Callable[[], None], *others: socket.socket) -> NoReturn:
        """Turn the process just forked into something else; does not return."""
        status = 1
        try:
            signal.set_wakeup_fd(-1)
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            for one in (self.control, self.wake, self.woken, *others):
                one.close()
            life()
            status = 0
        except BaseException:  # noqa: BLE001  # the log is all that is left of it
            sys.excepthook(*sys.exc_info())
        finally:
            sys.stderr.flush()
            os._exit(status)

    def _signal(self, host: int, number: int) -> None:
        for pid in [one for one, (owner, _) in self.pids.items() if owner == host]:
            os.kill(pid, number)
            if number == signal.SIGSTOP:
                self._heed(*os.waitpid(pid, os.WUNTRACED))  # until it stands still
        self._answer({})

    def _reap(self) -> None:
        with contextlib.suppress(BlockingIOError):
            self.woken.recv(4096)
        with contextlib.suppress(ChildProcessError):
            while True:
                pid, status = os.waitpid(-1, os.WNOHANG)
                if pid == 0:
                    return
                self._heed(pid, status)

    def _heed(self, pid: int, status: int) -> None:
        if os.WIFSTOPPED(status):
            return
        self.keepers.discard(pid)
        if pid in self.pids:  # not a keeper, nor what it could not end
            host, generation = self.pids.pop(pid)
            why = _how_it_ended(os.waitstatus_to_exitcode(status))
            self._tell({"dead": host, "generation": generation, "why": why})

    def _answer(self, said: dict[str, Any], files: Sequence[int] = ()) -> None:
        line = msgspec.json.encode({"answer": said | {"files": len(files)}}) + b"\n"
        if files:
            # A blocking stream takes all of a short line, and the files with it.
            socket.send_fds(self.control, [line], files)
        else:
            self.control.sendall(line)

    def _tell(self, event: dict[str, Any]) -> None:
        self.control.sendall(msgspec.json.encode(event) + b"\n")


@contextlib.contextmanager
def _pipe() -> Iterator[tuple[int, int]]:
    ends = os.pipe()
    try:
        yield ends
    finally:
        for one in ends:
            os.close(one)


def _how_it_ended(code: int) -> str:
    if code >= 0:
        return f"it ended with exit status {code}"
    try:
        return f"it was ended by {signal.Signals(-code).name}"
    except ValueError:  # most of the realtime signals have no name
        return f"it was ended by signal {-code}"


FILE_LIMITS = (65_536, 10_240)
"""Open files to ask for where as many as allowed is refused; macOS takes the second."""


def raise_file_limit() -> None:
    """Allow this process, and what it forks, as many open files as it may have."""
    import resource

    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    for most in (hard, *FILE_LIMITS):  # macOS refuses "unlimited", which it offers
        if most != hard and most <= soft:
            return
        with contextlib.suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (most, hard))
            return


def main() -> None:
    """Run as the supervisor; stdin is the control socket."""
    control = socket.socket(fileno=os.dup(0))
    null = os.open(os.devnull, os.O_RDONLY)
    os.dup2(null, 0)
    os.close(null)
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C is the controller's affair
    raise_file_limit()
    adopt_orphans()  # also what nodes have started and left behind
    supervisor = Supervisor(control)
    try:
        supervisor.run()
    except OSError:
        pass  # the controller went away while we told it something
    finally:
        supervisor.end()
