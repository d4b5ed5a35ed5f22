"""Launchers: they start host processes and report their exit."""

import errno
import json
import os
import signal
import socket
import subprocess
import threading
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from contextlib import ExitStack
from pathlib import Path
from typing import IO, Any, Literal, NamedTuple, Protocol

import msgspec

from p2pkit.cluster.processes.keeper import send_line
from p2pkit.cluster.processes.private import UNSHARE, NetworkRefused
from p2pkit.cluster.processes.wire import HostStartup, describe_exit
from p2pkit.core import ClusterError, ControlLost
from p2pkit.core.driver import command
from p2pkit.net.node import open_socket
from p2pkit.runtime.debuggers import undebugged_children

Network = Literal["host", "private"]
"""The machine's own network, or a private network namespace for one cluster."""


EXIT_TIMEOUT_S = 5.0
"""Timeout for the supervisor to stop its hosts and exit."""


class HostExit(NamedTuple):
    """The exit of a host process: its number, its generation, and the cause."""

    host: int
    generation: int
    why: str


class Channel(NamedTuple):
    """The control socket of a program's monitor, and the program's output pipe."""

    control: socket.socket
    output: int


class Launcher(Protocol):
    """Starts host processes, on this machine or on others."""

    def open(self, handover: HostStartup, log: Path) -> Future[None]:
        """Prepare to launch hosts; their stderr goes to `log`.

        The folder of `log` is removed if the controller dies before removing it. The
        future completes when hosts can be launched, or fails with the reason.
        """

    def launch(self, hosts: Sequence[tuple[int, int]]) -> None:
        """Start hosts, given as pairs of number and generation."""

    def signal(self, host: int, name: str) -> Future[None]:
        """Apply ``kill``, ``pause`` or ``resume`` to a host; return a future."""

    def open_socket(self, family: int, kind: int, proto: int) -> Future[socket.socket]:
        """Open a socket in the hosts' network; fails with the system's error.

        By default, this process shares that network.
        """
        return done(open_socket(family, kind, proto))

    def spawn(self) -> Future[Channel]:
        """Start a helper process that will run one external program."""

    def fileno(self) -> int | None:
        """Return a descriptor that signals host exits; None if they need polling."""
        return None

    def deaths(self) -> list[HostExit] | None:
        """Return the hosts that exited since the last call; None if all have."""

    def close(self) -> None:
        """Stop all hosts and release all resources."""


def local_launcher(network: Network = "host") -> Launcher:
    """Return a launcher for this machine, using fork where available.

    Raises `NetworkRefused` if a private network is requested on a system without fork.
    """
    if hasattr(os, "fork"):
        return ForkLauncher(network)
    if network == "private":
        raise NetworkRefused(UNSHARE, errno.ENOSYS)
    return SpawnLauncher()


class ForkLauncher(Launcher):
    """A launcher whose hosts are forked by a supervisor process, and die with it.

    `network` is "host" for the machine's network, or "private" for a new network
    namespace.
    """

    def __init__(self, network: Network = "host") -> None:
        self.network = network

    @undebugged_children()
    def open(self, handover: HostStartup, log: Path) -> Future[None]:
        """Start the supervisor, which then prepares in the background."""
        with ExitStack() as undo:
            control, theirs = socket.socketpair()
            undo.callback(control.close)  # which ends a supervisor that has started
            life_line, self._liveness_fd = os.pipe()
            undo.callback(os.close, self._liveness_fd)
            self._supervisor = SupervisorClient(control)
            with theirs, open(life_line, "rb"), log.open("ab") as output:
                self._process = subprocess.Popen(
                    command("p2pkit.cluster.backends.supervisor"),
                    stdin=theirs.fileno(),
                    stdout=output,
                    stderr=output,
                    pass_fds=[life_line],
                    start_new_session=True,
                )
            order = {
                "do": "prepare",
                "handover": msgspec.to_builtins(handover),
                "life_line": life_line,
                "folder": str(log.parent),
                "network": self.network,
            }
            prepared = self._supervisor.request(order, _check_prepared)
            undo.pop_all()
        return prepared

    def launch(self, hosts: Sequence[tuple[int, int]]) -> None:
        self._supervisor.send({"do": "launch", "hosts": list(hosts)})

    def signal(self, host: int, name: str) -> Future[None]:
        # If the supervisor has exited, so have its hosts: that counts as success.
        return self._supervisor.request({"do": name, "host": host}, lambda answer: None)

    def open_socket(self, family: int, kind: int, proto: int) -> Future[socket.socket]:
        """Open a socket; in a private network, the supervisor opens and passes it."""
        if self.network == "host":
            return done(open_socket(family, kind, proto))
        order = {"do": "socket", "kind": [family, kind, proto]}
        return self._supervisor.request(order, SupervisorReply.as_socket)

    def spawn(self) -> Future[Channel]:
        """Have the supervisor fork a program's monitor; return its descriptors."""
        return self._supervisor.request({"do": "spawn"}, SupervisorReply.as_channel)

    def fileno(self) -> int | None:
        """Return the control socket, which is readable when a host has died."""
        return self._supervisor.fileno()

    def deaths(self) -> list[HostExit] | None:
        events = self._supervisor.receive()
        return (
            None if events is None else [HostExit(*event["dead"]) for event in events]
        )

    def close(self) -> None:
        """Stop all hosts and the supervisor; kill it if it does not exit in time."""
        self._supervisor.send({"do": "end"})
        try:
            self._process.wait(EXIT_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            os.killpg(self._process.pid, signal.SIGKILL)
            self._process.wait()
        self._supervisor.close()
        os.close(self._liveness_fd)


def _check_prepared(answer: SupervisorReply) -> None:
    body = answer.require()
    if "step" in body:
        raise NetworkRefused(body["step"], body["errno"])


class SpawnLauncher(Launcher):
    """A launcher that starts an interpreter per host: slower, but needs no fork."""

    def open(self, handover: HostStartup, log: Path) -> Future[None]:
        """Store the startup information for the hosts."""
        self._handover = handover
        self._log = log
        self._running: dict[tuple[int, int], subprocess.Popen[bytes]] = {}
        return done(None)

    def launch(self, hosts: Sequence[tuple[int, int]]) -> None:
        for host, generation in hosts:
            self._running[host, generation] = self._spawn(f"{host}.{generation}")

    def signal(self, host: int, name: str) -> Future[None]:
        """Kill, pause or resume a host; the last two need POSIX signals."""
        # The controller's thread removes a host as soon as it has exited.
        for (owner, _), process in self._running.copy().items():
            if owner == host and name == "kill":
                process.kill()
            elif owner == host:
                stop = {"pause": "SIGSTOP", "resume": "SIGCONT"}[name]
                process.send_signal(getattr(signal, stop))
        return done(None)

    def spawn(self) -> Future[Channel]:
        """Raise `ClusterError`: the program could outlive its cluster."""
        reason = (
            "spawning external programs requires fork (Linux or macOS): start "
            "the program yourself; it can join a cluster on this machine"
        )
        raise ClusterError(reason)

    def deaths(self) -> list[HostExit] | None:
        exits = []
        for key, process in list(self._running.items()):
            if (status := process.poll()) is not None:
                _pipe(self._running.pop(key)).close()
                exits.append(HostExit(*key, describe_exit(status)))
        return exits

    def close(self) -> None:
        for process in self._running.values():
            process.kill()
        for process in self._running.values():
            process.wait()
            _pipe(process).close()
        self._running.clear()

    @undebugged_children()
    def _spawn(self, identity: str) -> subprocess.Popen[bytes]:
        with self._log.open("ab") as output:
            process = subprocess.Popen(
                command("p2pkit.cluster.backends.host"),
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        order = {"handover": msgspec.to_builtins(self._handover), "identity": identity}
        # The pipe stays open: the host exits when it closes.
        _pipe(process).write(json.dumps(order).encode() + b"\n")
        _pipe(process).flush()
        return process


def done[T](result: T) -> Future[T]:
    """Return a completed future."""
    future: Future[T] = Future()
    future.set_result(result)
    return future


def _pipe(process: subprocess.Popen[bytes]) -> IO[bytes]:
    assert process.stdin is not None
    return process.stdin


MAX_FILES = 64
"""Maximum descriptors received in one read; each reply carries at most two."""

_CLOSED_BY_EXEC = getattr(socket, "MSG_CMSG_CLOEXEC", 0)


class SupervisorReply(NamedTuple):
    """The supervisor's reply to a command, and the descriptors passed with it."""

    said: dict[str, Any]
    files: list[int]

    def require(self) -> dict[str, Any]:
        """Return the reply; raise `ControlLost` if the supervisor has exited."""
        if "gone" in self.said:
            reason = "the supervisor process has ended, and the cluster with it"
            raise ControlLost(reason)
        return self.said

    def as_socket(self) -> socket.socket:
        """Return the first descriptor as a socket, or raise the supervisor's error."""
        if number := self.require().get("errno"):
            raise OSError(number, os.strerror(number))
        return socket.socket(fileno=self.files[0])

    def as_channel(self) -> Channel:
        return Channel(self.as_socket(), self.files[1])


class SupervisorClient:
    """Sends commands to the supervisor from any thread; only one may call `receive`."""

    def __init__(self, control: socket.socket) -> None:
        self._control = control
        self._buffer = b""
        self._files: deque[int] = deque()
        self._waiting: deque[Callable[[dict[str, Any]], None]] = deque()
        self._lock = threading.Lock()  # replies arrive in command order
        self._is_closed = False

    def send(self, order: dict[str, Any]) -> None:
        send_line(self._control, order)

    def request[T](
        self, order: dict[str, Any], read: Callable[[SupervisorReply], T]
    ) -> Future[T]:
        """Send a command; the future gets the result or error of ``read(reply)``."""
        future: Future[T] = Future()
        future.set_running_or_notify_cancel()  # a sent command cannot be canceled

        def settle(answer: dict[str, Any]) -> None:
            files = [self._files.popleft() for _ in range(answer.get("files", 0))]
            try:
                future.set_result(read(SupervisorReply(answer, files)))
            except Exception as error:  # noqa: BLE001  # passed on to the caller
                future.set_exception(error)

        with self._lock:
            if not self._is_closed:
                self._waiting.append(settle)
                self.send(order)
                return future
        settle({"gone": True})
        return future

    def receive(self) -> list[dict[str, Any]] | None:
        """Read input, complete the futures, and return the events; None on EOF."""
        try:
            # Descriptors arrive no later than the end of their reply's line.
            data, files, _, _ = socket.recv_fds(
                self._control, 1 << 16, MAX_FILES, _CLOSED_BY_EXEC
            )
        except OSError:
            data = b""
            files = []
        for descriptor in files:
            # For systems without MSG_CMSG_CLOEXEC.
            os.set_inheritable(descriptor, False)
            self._files.append(descriptor)
        if not data:
            self._end()
            return None
        *lines, self._buffer = (self._buffer + data).split(b"\n")
        events = []
        for message in map(json.loads, lines):
            if "answer" in message:
                self._waiting.popleft()(message["answer"])
            else:
                events.append(message)
        return events

    def close(self) -> None:
        """Close the socket, and complete pending commands as unanswered."""
        self._end()
        self._control.close()

    def fileno(self) -> int:
        """Return the descriptor of the control socket."""
        return self._control.fileno()

    def _end(self) -> None:
        with self._lock:
            self._is_closed = True
        while self._waiting:
            self._waiting.popleft()({"gone": True})
