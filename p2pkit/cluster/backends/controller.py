"""The controller: a thread that owns the control connections to all hosts.

Only that thread touches the controller's state. Other threads submit work
through a queue and wait for a `Future`, so Ctrl-C interrupts only the wait.
"""

import itertools
import selectors
import socket
import sys
import threading
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from contextlib import suppress
from pathlib import Path
from typing import Any

import zmq

from p2pkit.cluster.backends._replies import Reply, contain
from p2pkit.cluster.machines.fleet import Fleet
from p2pkit.cluster.processes import sockets
from p2pkit.cluster.processes.launcher import HostExit, Launcher
from p2pkit.cluster.processes.wire import HostStartup, Item, unpack_value
from p2pkit.core import ClusterError, ControlLost, SpawnFailed
from p2pkit.pickling.packing import Packer, unpack

POLL_S = 0.25
"""Polling interval for what raises no event: some host exits, and reconnections."""

REPORT_KINDS = (
    "records",
    "news",
    "output",
    "warned",
    "notes",
    "counters",
    "losses",
    "lost answers",
    "stall",
)
"""The kinds of message that hosts send without a request."""

CLOSED = "the cluster was closed"
"""The cause of the exits that `Controller.close` brings about."""

LOG_LINES = 12
"""Lines of the hosts' shared log to include in the error when one fails to start."""


class HostLink:
    """What the controller knows about one host process."""

    def __init__(self, number: int, generation: int, ready: Future[int]) -> None:
        self.number = number
        self.generation = generation
        self.ready = ready
        self.identity = f"{number}.{generation}".encode()
        self.pending: dict[int, Future[Any]] = {}
        self.unsent: list[Item] = []
        self.up = False
        self.why_down = "it has not started"


class Controller:
    """Launches hosts, sends them commands, and detects their exit.

    `launcher` starts and signals the processes. `folder` is a private directory for the
    socket and the log. Both callbacks run in the controller's thread. `on_told` gets
    each unsolicited message: the host's number, one of `REPORT_KINDS`, and the value.
    `on_gone` gets the number of a host that has exited, and the cause.
    """

    def __init__(
        self,
        launcher: Launcher,
        folder: Path,
        on_told: Callable[[int, str, Any], None],
        on_gone: Callable[[int, str], None],
    ) -> None:
        self.launcher = launcher
        self.log = folder / "hosts.log"
        self._folder = folder
        self._on_report = on_told
        self._on_host_exit = on_gone
        self.fleet = launcher if isinstance(launcher, Fleet) else None
        self._links: dict[int, HostLink] = {}
        self._backlogged: set[HostLink] = set()  # those with unsent commands
        self._calls = itertools.count(1)
        self._todo: deque[Callable[[], None]] = deque()
        self._wake_send, self._wake_recv = socket.socketpair()
        self._wake_send.setblocking(False)
        self._closing = False
        self._why_closed = CLOSED
        self._needed_path = folder  # without it, no further host can start
        self._thread_id: int | None = None
        self._context: zmq.Context[Any] | None = None
        self._is_launcher_open = False
        self._cleanup = threading.Lock()  # taken by the thread, or else by `close`
        self._thread = threading.Thread(
            target=self._run, name="p2pkit-controller", daemon=True
        )
        self.packer = Packer()

    def open(self, sys_path: list[str], preload: list[str]) -> Future[None]:
        """Bind, open the launcher, start the thread; return the launcher's future.

        Call `close` even if this fails or is interrupted: the finalizer of a ZeroMQ
        context waits forever for sockets that are still open.
        """
        self._context = zmq.Context()
        server_key, server_secret = sockets.make_keys()
        public, secret = sockets.make_keys()
        self._authenticator = sockets.Authenticator(self._context, public)
        self._router = sockets.bind_router(self._context, server_secret)
        endpoint = self._listen()
        keys = server_key, public, secret
        is_remote = self.fleet is not None
        startup = HostStartup(endpoint, *keys, sys_path, preload, is_remote)
        prepared = self.launcher.open(startup, self.log)
        self._is_launcher_open = True
        self._thread.start()
        return prepared

    def launch(self, hosts: Sequence[int]) -> list[Future[int]]:
        """Start hosts; each future gives the process id once its host has connected."""
        if not self._needed_path.exists():
            reason = (
                f"cannot start a host process: {self._needed_path} was deleted, "
                "probably by a cleaner of temporary files; make a new cluster"
            )
            raise SpawnFailed(reason)
        futures: list[Future[int]] = [Future() for _ in hosts]
        self._post(lambda: self._launch(hosts, futures))
        return futures

    def begin(self, host: int, command: str, *args: Any) -> Future[Any]:
        """Send a command to a host; the future completes on its reply or its exit."""
        future = Reply()
        item = command, next(self._calls), self._pack(args)
        self._post(lambda: self._submit(host, item, future))
        return future

    def close(self) -> None:
        """Stop all hosts and the thread."""
        self._closing = True
        self._wake_thread()
        if self._cleanup.acquire(blocking=False):
            self._shut_down()
        elif self._thread.is_alive() and threading.current_thread() is not self._thread:
            self._thread.join()

    @property
    def is_closing(self) -> bool:
        """Whether it takes no more commands, as after the supervisor has ended."""
        return self._closing

    def _pack(self, args: tuple[Any, ...]) -> bytes:
        try:
            return self.packer.pack(args)
        except Exception as error:  # pickling may raise anything
            reason = (
                f"an argument cannot be sent to the host processes: {error}; pass "
                "plain values"
            )
            raise ClusterError(reason) from error

    def _listen(self) -> str:
        if self.fleet is None and zmq.has("ipc") and sys.platform != "win32":
            self._needed_path = self._folder / "control"
            self._router.plain_server = 1  # replaces CURVE: nobody can listen in here
            self._router.bind(endpoint := f"ipc://{self._needed_path}")
            return endpoint
        if self.fleet is None:
            port = self._router.bind_to_random_port("tcp://127.0.0.1")
            return f"tcp://127.0.0.1:{port}"
        return self.fleet.bind(self._router, self._post)

    def _post(self, call: Callable[[], None]) -> None:
        if self._closing:
            cause = "" if self._why_closed == CLOSED else f" ({self._why_closed})"
            reason = f"this cluster is closed{cause}: make a new one"
            raise ClusterError(reason)
        self._todo.append(call)
        if threading.get_ident() != self._thread_id:
            self._wake_thread()

    def _wake_thread(self) -> None:
        # It fails if thousands of wake-ups are pending, or if the thread has exited.
        with suppress(OSError):
            self._wake_send.send(b"!")

    def _run(self) -> None:
        if not self._cleanup.acquire(blocking=False):
            return
        self._thread_id = threading.get_ident()
        # `zmq.Poller` makes several times as many system calls as a selector.
        handlers: dict[int, Callable[[], object]] = {
            self._router.fileno(): self._on_router,
            self._authenticator.socket.fileno(): self._authenticator.answer,
            self._wake_recv.fileno(): lambda: self._wake_recv.recv(65536),
        }
        exits_fd = self.launcher.fileno()
        if exits_fd is not None:
            handlers[exits_fd] = self._on_deaths
        try:
            with selectors.DefaultSelector() as selector:
                for fd, handler in handlers.items():
                    selector.register(fd, selectors.EVENT_READ, handler)
                self._authenticator.answer()
                while not self._closing:
                    self._turn(selector, polls_exits=exits_fd is None)
        except BaseException as error:
            self._why_closed = f"the control thread failed with {error!r}"
            raise
        finally:
            self._shut_down()

    def _turn(self, selector: selectors.BaseSelector, polls_exits: bool) -> None:
        """Wait for events and handle them, then send each host its commands at once."""
        timeout_s = POLL_S if polls_exits or self._backlogged else None
        # The router's descriptor is edge-triggered, and a send may consume an edge.
        if sockets.has_message(self._router):
            self._on_router()
            timeout_s = 0
        for key, _ in selector.select(timeout_s):
            key.data()
        if polls_exits:
            self._on_deaths()
        while self._todo:
            contain(self._todo.popleft())
        for link in list(self._backlogged):
            self._send(link)

    def _shut_down(self) -> None:
        self._closing = True
        if self._is_launcher_open or self.fleet is not None:
            self.launcher.close()
        for number in list(self._links):
            self._mark_dead(number, self._why_closed)
        if self._context is not None:
            self._context.destroy(0)
        self._wake_send.close()
        self._wake_recv.close()

    def _launch(self, hosts: Sequence[int], futures: list[Future[int]]) -> None:
        orders = []
        for number, future in zip(hosts, futures, strict=True):
            last = self._links.get(number)
            generation = last.generation + 1 if last else 0
            self._links[number] = HostLink(number, generation, future)
            orders.append((number, generation))
        try:
            self.launcher.launch(orders)
        except OSError as error:
            for number in hosts:
                self._mark_dead(number, str(error))

    def _submit(self, host: int, item: Item, future: Future[Any]) -> None:
        link = self._links[host]
        if not link.up:
            future.set_exception(_lost_error(host, link.why_down))
        elif len(link.pending) >= sockets.MAX_IN_FLIGHT:
            reason = f"{sockets.MAX_IN_FLIGHT:,} calls wait for host {host} already"
            future.set_exception(ClusterError(reason))
        else:
            _, call, _ = item
            link.pending[call] = future
            link.unsent.append(item)
            self._backlogged.add(link)

    def _send(self, link: HostLink) -> None:
        # A connection closes before its host's exit is reported with the cause. A live
        # host reconnects or exits by itself, so queued commands do not wait long.
        try:
            sockets.send_to(self._router, link.identity, link.unsent)
        except zmq.ZMQError:
            return
        link.unsent.clear()
        self._backlogged.remove(link)

    def _on_router(self) -> None:
        # Read a bounded batch, so that host exits and new calls are not starved.
        for _ in range(256):
            if not sockets.has_message(self._router):
                return
            identity = self._router.recv()
            contain(self._on_message, identity, self._router.recv())

    def _on_message(self, identity: bytes, data: bytes) -> None:
        if self.fleet is not None and identity.startswith(b"agent"):
            self.fleet.on_agent_message(identity, data)
            return
        number, generation, *_ = identity.split(b".")  # a host has two sockets
        link = self._links[int(number)]
        if link.generation == int(generation):
            for item in unpack(data):
                contain(self._on_item, link, *item)

    def _on_item(self, link: HostLink, kind: str, number: int, inner: bytes) -> None:
        outcome, value = unpack_value(kind, inner)
        if kind == "hello":
            link.up = not link.ready.done()
            if link.up:
                link.ready.set_result(value)
        elif kind in REPORT_KINDS:
            if outcome == kind:
                self._on_report(link.number, kind, value)
            else:
                self._on_report(link.number, "warned", f"{kind} were lost: {value}")
        # No future is pending if the host died after sending this reply.
        elif (future := link.pending.pop(number, None)) is not None:
            if outcome == "done":
                future.set_result(value)
            else:
                future.set_exception(value)

    def _on_deaths(self) -> None:
        deaths = self.launcher.deaths()
        if deaths is None:
            why = self._why_closed = "the supervisor process has ended"
            deaths = [HostExit(n, x.generation, why) for n, x in self._links.items()]
            self._closing = True
        for host, generation, why in deaths:
            if self._links[host].generation == generation:
                self._mark_dead(host, why)

    def _mark_dead(self, number: int, why: str) -> None:
        link = self._links[number]
        link.up = False
        link.why_down = why
        link.unsent.clear()
        self._backlogged.discard(link)
        if self.fleet is not None:  # on a merely silent machine it may still be running
            with suppress(zmq.ZMQError):
                order = "exit", 0, self._pack(())
                sockets.send_to(self._router, link.identity, [order])
        if not link.ready.done():
            lines = self._log_tail()
            tail = (
                "\n".join(["; the log of all hosts ends with:", *lines])
                if lines
                else ""
            )
            reason = f"host {number} did not start: {why}{tail}"
            link.ready.set_exception(SpawnFailed(reason))
        contain(self._on_host_exit, number, why)
        for future in link.pending.values():
            future.set_exception(_lost_error(number, why))
        link.pending.clear()

    def _log_tail(self) -> list[str]:
        try:
            return self.log.read_text(errors="replace").splitlines()[-LOG_LINES:]
        except OSError:  # it was deleted, or no descriptor is left
            return []


def _lost_error(host: int, why: str) -> ControlLost:
    return ControlLost(f"host process {host} is gone, and its nodes with it: {why}")
