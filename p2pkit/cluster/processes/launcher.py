"""Launchers: how host processes come to be, and how we learn of their end."""

from __future__ import annotations

import contextlib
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
from pathlib import Path
from typing import IO, Any, Literal, NamedTuple, Protocol, TypeVar

import msgspec

from p2pkit.cluster.processes.private import UNSHARE, NetworkRefused
from p2pkit.cluster.processes.wire import Handover
from p2pkit.core import ClusterError, ControlLost
from p2pkit.core.driver import command
from p2pkit.net.node import open_socket

Network = Literal["host", "private"]
"""The machine's own network, or one that a cluster has to itself."""

T = TypeVar("T")

END_S = 5.0
"""How long the supervisor may take to end its hosts and itself."""


class Death(NamedTuple):
    """A host process has ended: which, in which of its lives, and how."""

    host: int
    generation: int
    why: str


class Channel(NamedTuple):
    """What leads to a keeper, and what its program will write."""

    control: socket.socket
    output: int


class Launcher(Protocol):
    """Starts host processes somewhere; here, or on other machines."""

    def open(self, handover: Handover, log: Path) -> Future[None]:
        """Get ready to launch; what hosts write to stderr goes to `log`.

        The folder that holds `log` is removed if the controller dies before it can.
        The future ends when hosts can be launched, or fails with what forbids it.
        """
        ...

    def launch(self, hosts: Sequence[tuple[int, int]]) -> None:
        """Start hosts, given as pairs of number and generation."""
        ...

    def signal(self, host: int, name: str) -> Future[None]:
        """Do ``kill``, ``pause`` or ``resume`` to a host; the future ends when done."""
        ...

    def open_socket(self, family: int, kind: int, proto: int) -> Future[socket.socket]:
        """Open a socket where the hosts are; fails with what the system says."""
        ...

    def spawn(self) -> Future[Channel]:
        """Start a keeper where the hosts are; it awaits what program to start."""
        ...

    def fileno(self) -> int | None:
        """Return what to poll for deaths; None if they must be asked for."""
        ...

    def deaths(self) -> list[Death] | None:
        """Return the hosts that ended since the last call; None if all have."""
        ...

    def close(self) -> None:
        """End every host and leave nothing behind."""
        ...


def local_launcher(network: Network = "host") -> Launcher:
    """Return the launcher of this machine: by fork where there is one.

    Raises `NetworkRefused` if a private network is asked for where there can be none.
    """
    if hasattr(os, "fork"):
        return ForkLauncher(network)
    if network == "private":
        raise NetworkRefused(UNSHARE, errno.ENOSYS)
    return SpawnLauncher()


class ForkLauncher:
    """Hosts are forked by a supervisor process, and die with it.

    `network` ({"host", "private"}): where the supervisor takes them: the machine's
    network, or one of their own.
    """

    def __init__(self, network: Network = "host") -> None:
        self.network = network

    def open(self, handover: Handover, log: Path) -> Future[None]:
        """Start the supervisor; it prepares while we go on."""
        control, theirs = socket.socketpair()
        life_line, self._life = os.pipe()
        self._orders = Orders(control)
        with theirs, log.open("ab") as output:
            self._process = subprocess.Popen(
                command("p2pkit.cluster.processes.supervisor"),
                stdin=theirs.fileno(),
                stdout=output,
                stderr=output,
                pass_fds=[life_line],
                start_new_session=True,
            )
        os.close(life_line)
        order = {
            "do": "prepare",
            "handover": msgspec.to_builtins(handover),
            "life_line": life_line,
            "folder": str(log.parent),
            "network": self.network,
        }
        return self._orders.ask(order, _prepared)

    def launch(self, hosts: Sequence[tuple[int, int]]) -> None:
        self._orders.tell({"do": "launch", "hosts": list(hosts)})

    def signal(self, host: int, name: str) -> Future[None]:
        # Once the supervisor is gone its hosts are, so nothing is left to be done.
        return self._orders.ask({"do": name, "host": host}, lambda answer: None)

    def open_socket(self, family: int, kind: int, proto: int) -> Future[socket.socket]:
        """Have the supervisor open a socket, and pass it over, if it is elsewhere."""
        if self.network == "host":
            return done(open_socket(family, kind, proto))
        order = {"do": "socket", "kind": [family, kind, proto]}
        return self._orders.ask(order, _socket)

    def spawn(self) -> Future[Channel]:
        """Have the supervisor fork a keeper, and pass over what leads to it."""
        return self._orders.ask({"do": "spawn"}, _channel)

    def fileno(self) -> int | None:
        """Return the control socket, which is readable when a host has died."""
        return self._orders.fileno()

    def deaths(self) -> list[Death] | None:
        events = self._orders.hear()
        if events is None:
            return None
        return [Death(one["dead"], one["generation"], one["why"]) for one in events]

    def close(self) -> None:
        """End every host and the supervisor; by force if it does not answer."""
        self._orders.tell({"do": "end"})
        try:
            self._process.wait(END_S)
        except subprocess.TimeoutExpired:
            os.killpg(self._process.pid, signal.SIGKILL)
            self._process.wait()
        self._orders.close()
        os.close(self._life)


def _prepared(answer: Answer) -> None:
    said = answer.require()
    if "step" in said:
        raise NetworkRefused(said["step"], said["errno"])


def _socket(answer: Answer) -> socket.socket:
    _require_success(answer)
    return socket.socket(fileno=answer.files[0])


def _channel(answer: Answer) -> Channel:
    _require_success(answer)
    return Channel(socket.socket(fileno=answer.files[0]), answer.files[1])


def _require_success(answer: Answer) -> None:
    number = answer.require().get("errno")
    if number:
        raise OSError(number, os.strerror(number))


class SpawnLauncher:
    """Each host is a new interpreter: slower, and works where there is no fork."""

    def open(self, handover: Handover, log: Path) -> Future[None]:
        """Remember what the hosts are to be told."""
        self._handover, self._log = handover, log
        self._running: dict[tuple[int, int], subprocess.Popen[bytes]] = {}
        return done(None)

    def launch(self, hosts: Sequence[tuple[int, int]]) -> None:
        for host, generation in hosts:
            self._running[host, generation] = self._spawn(f"{host}.{generation}")

    def signal(self, host: int, name: str) -> Future[None]:
        """Do ``kill``; to pause a process takes a system with signals."""
        for (owner, _), process in self._running.items():
            if owner == host and name == "kill":
                process.kill()
            elif owner == host:
                stop = {"pause": "SIGSTOP", "resume": "SIGCONT"}[name]
                process.send_signal(getattr(signal, stop))
        return done(None)

    def open_socket(self, family: int, kind: int, proto: int) -> Future[socket.socket]:
        """Open a socket here: there is one network alone."""
        return done(open_socket(family, kind, proto))

    def spawn(self) -> Future[Channel]:
        """Raise `ClusterError`: nobody would end the program with its cluster."""
        reason = (
            "spawning external programs requires fork (Linux or macOS): start "
            "the program yourself; it can join a cluster on this machine"
        )
        raise ClusterError(reason)

    def fileno(self) -> int | None:
        """Return None: deaths must be asked for."""
        return None

    def deaths(self) -> list[Death] | None:
        ended = [key for key, one in self._running.items() if one.poll() is not None]
        found = []
        for key in ended:
            process = self._running.pop(key)
            _pipe(process).close()
            why = f"it ended with exit status {process.returncode}"
            found.append(Death(*key, why))
        return found

    def close(self) -> None:
        for process in self._running.values():
            process.kill()
        for process in self._running.values():
            process.wait()
            _pipe(process).close()
        self._running.clear()

    def _spawn(self, identity: str) -> subprocess.Popen[bytes]:
        with self._log.open("ab") as output:
            process = subprocess.Popen(
                command("p2pkit.cluster.processes.host"),
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        order = {"handover": msgspec.to_builtins(self._handover), "identity": identity}
        # The pipe stays open: its end is the host's life line.
        _pipe(process).write(json.dumps(order).encode() + b"\n")
        _pipe(process).flush()
        return process


def done(result: T) -> Future[T]:
    """Return a future that has its result already."""
    future: Future[T] = Future()
    future.set_result(result)
    return future


def _pipe(process: subprocess.Popen[bytes]) -> IO[bytes]:
    assert process.stdin is not None
    return process.stdin


MAX_FILES = 64
"""Descriptors that may lie in the socket at once; each answer brings two at most."""

_CLOSED_BY_EXEC = getattr(socket, "MSG_CMSG_CLOEXEC", 0)


class Answer(NamedTuple):
    """What the supervisor said to an order, and the files that came with it."""

    said: dict[str, Any]
    files: list[int]

    def require(self) -> dict[str, Any]:
        """Return what was said; raise `ControlLost` if nobody is there to say it."""
        if "gone" in self.said:
            reason = "the supervisor process has ended, and the cluster with it"
            raise ControlLost(reason)
        return self.said


class Orders:
    """Gives orders from any thread; `hear` is for one thread alone."""

    def __init__(self, control: socket.socket) -> None:
        self._control = control
        self._buffer = b""
        self._files: deque[int] = deque()
        self._waiting: deque[Callable[[dict[str, Any]], None]] = deque()
        self._turn = threading.Lock()  # answers come in the order of the orders
        self._over = False

    def tell(self, order: dict[str, Any]) -> None:
        with contextlib.suppress(OSError):  # its end is heard by `hear`
            self._control.sendall(json.dumps(order).encode() + b"\n")

    def ask(self, order: dict[str, Any], read: Callable[[Answer], T]) -> Future[T]:
        """Give an order; the future has what `read` makes of the answer, or raises."""
        future: Future[T] = Future()
        future.set_running_or_notify_cancel()  # what was ordered cannot be taken back

        def settle(said: dict[str, Any]) -> None:
            files = [self._files.popleft() for _ in range(said.get("files", 0))]
            try:
                future.set_result(read(Answer(said, files)))
            except Exception as error:  # noqa: BLE001  # goes to who gave the order
                future.set_exception(error)

        with self._turn:
            if not self._over:
                self._waiting.append(settle)
                self.tell(order)
                return future
        settle({"gone": True})
        return future

    def hear(self) -> list[dict[str, Any]] | None:
        """Read what has come: settle futures, return events; None at the end."""
        try:
            # Descriptors come with the bytes of their own line, or before its end.
            data, files, _, _ = socket.recv_fds(
                self._control, 1 << 16, MAX_FILES, _CLOSED_BY_EXEC
            )
        except OSError:
            data, files = b"", []
        for one in files:
            os.set_inheritable(one, False)  # where no flag says so
            self._files.append(one)
        if not data:
            self._end()
            return None
        *lines, self._buffer = (self._buffer + data).split(b"\n")
        events = []
        for one in map(json.loads, lines):
            if "answer" in one:
                self._waiting.popleft()(one["answer"])
            else:
                events.append(one)
        return events

    def close(self) -> None:
        """Close the socket; who still waits for an answer is told so."""
        self._end()
        self._control.close()

    def fileno(self) -> int:
        """Return what is readable when there is something to hear."""
        return self._control.fileno()

    def _end(self) -> None:
        with self._turn:
            self._over = True
        while self._waiting:
            self._waiting.popleft()({"gone": True})
