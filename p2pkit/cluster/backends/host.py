"""A host process: runs nodes on one event loop, under the controller's command."""

import asyncio
import io
import json
import os
import signal
import sys
import threading
import warnings
from collections.abc import Callable
from pkgutil import resolve_name
from typing import Any, cast

import msgspec
import zmq
import zmq.utils.monitor

from p2pkit.cluster.backends.external import is_external
from p2pkit.cluster.backends.population import Population, import_error
from p2pkit.cluster.backends.socket_population import MAX_SUSPEND_S, SocketPopulation
from p2pkit.cluster.processes import wire
from p2pkit.cluster.processes.descriptors import detach_stdin
from p2pkit.cluster.processes.pickling import unpack
from p2pkit.cluster.processes.sockets import connect_dealer
from p2pkit.cluster.telemetry import reporter as snapshots
from p2pkit.cluster.telemetry.reporter import TelemetryBudget, next_tick_s
from p2pkit.core import ClusterError, Counters, Crashed, Dropped, Operation, Record
from p2pkit.core.driver import infrequent_gc
from p2pkit.core.libraries import uvloop_factory
from p2pkit.core.trace_losses import Losses
from p2pkit.faults import Plan
from p2pkit.net import Network
from p2pkit.protocols.peer_sampling.layer import with_peer_sampling

DISCONNECT_GRACE_S = 5.0
"""How long a host keeps running after it has lost the control connection."""

BATCH_S = 0.05
"""How long records are collected before they are sent."""

# A host reports its counters this often, in case it crashes; a large one less often, so
# that reporting takes under 1 % of its time.
COUNTERS_S = 1.0
COUNTED_NODES_HZ = 250

SUSPENDED_COMMANDS = frozenset({"count", "tap", "tap_remotely", "untap"})
"""Commands that a host executes while it is suspended."""

MAX_STDOUT_CHARS = 65_536
"""Maximum characters that a host's nodes may print per batch of records."""
MAX_RECORDS = 20_000
"""Maximum records buffered per batch; further ones are counted and dropped."""


def serve(handover: wire.HostStartup, identity: bytes, life_line: int) -> None:
    """Run a host until the controller exits, which shows as EOF on `life_line`."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the controller handles Ctrl-C
    # A thread, so that a protocol that never returns cannot keep the process alive.
    threading.Thread(target=_exit_on_eof, args=[life_line], daemon=True).start()
    # ZeroMQ needs `add_reader`, which the default loop of Windows lacks.
    factory = uvloop_factory() or asyncio.SelectorEventLoop
    with infrequent_gc(), asyncio.Runner(loop_factory=factory) as runner:
        runner.run(Host(handover, identity).run())


def main() -> None:
    """Run a spawned host: stdin carries its startup settings, and EOF means exit."""
    order = json.loads(sys.stdin.buffer.readline())
    handover = msgspec.convert(order["handover"], wire.HostStartup)
    sys.path[:] = handover.sys_path
    serve(handover, order["identity"].encode(), detach_stdin())


class Host:
    """A host process's end of the control connection, and its command handlers."""

    def __init__(self, handover: wire.HostStartup, identity: bytes) -> None:
        self._context = zmq.Context()
        self._dealer = connect_dealer(self._context, handover, identity)
        self._monitor = self._dealer.get_monitor_socket(
            zmq.EVENT_DISCONNECTED | zmq.EVENT_HANDSHAKE_SUCCEEDED
        )
        self._exit_timer: asyncio.TimerHandle | None = None
        self._records: list[Record] = []
        self._losses = Losses(items=None)
        self._budget = TelemetryBudget()
        self._update_timer: asyncio.TimerHandle | None = None
        self._population: Population | None = None

    async def run(self) -> None:
        """Serve until the process ends."""
        self._loop = asyncio.get_running_loop()
        sys.stdout = self._stdout = StdoutForwarder(self._loop, self._send_stdout)
        self._log_warning = warnings.showwarning
        warnings.showwarning = self._on_warning
        self._setup: asyncio.Future[tuple[int, dict[str, Any]]]
        self._setup = self._loop.create_future()
        self._listen(self._dealer, self._on_message)
        self._listen(self._monitor, self._on_connection)
        self._send(wire.pack_reply("hello", 0, os.getpid()))
        call, setup = await self._setup
        try:
            protocol_class, config, sampling = unpack(setup["code"])
        except Exception as error:  # noqa: BLE001  # an import may raise anything
            self._send(wire.pack_error(call, import_error(error)))
            await self._loop.create_future()  # until the controller kills us
            return
        plan = Plan(setup["rules"], setup["link"])
        network = self._network = Network(
            seed=setup["seed"],
            faults=plan,
            on_record=self._on_record,
            epoch_s=setup.get("epoch_s"),  # on another machine than the controller
            outside=setup["outside"],
            _began_s=setup.get("began_s"),
        )
        async with network:
            kind = SocketPopulation
            if is_external(protocol_class):
                kind = resolve_name(protocol_class._population)
            node_class = with_peer_sampling(protocol_class, sampling)
            self._population = kind(network, node_class, config, plan)
            self._population.send_notes = self._send_tap_records
            self._send(wire.pack_reply("done", call, os.getpid()))
            await self._report_counters(self._population)

    async def _report_counters(self, population: Population) -> None:
        """Send the controller the nodes' counters periodically, forever."""
        reported: dict[str, Counters] = {}
        while True:
            await asyncio.sleep(max(COUNTERS_S, len(reported) / COUNTED_NODES_HZ))
            if (counters := population.do_counters()) != reported:
                self._send(wire.pack_reply("counters", 0, reported := counters))

    def _listen(
        self, socket: zmq.Socket[bytes], on_frames: Callable[[list[bytes]], None]
    ) -> None:
        """Call `on_frames` for each message on a ZeroMQ socket.

        Its descriptor is edge-triggered, and any use of the socket may consume an edge.
        So read until the socket is empty, and check again after each send.
        """

        def pump() -> None:
            while cast("int", socket.events) & zmq.POLLIN:
                on_frames(socket.recv_multipart(zmq.NOBLOCK))

        self._loop.add_reader(socket.fileno(), pump)
        self._loop.call_soon(pump)
        if socket is self._dealer:
            self._pump = pump

    def _send(self, data: bytes) -> None:
        self._dealer.send(data, zmq.NOBLOCK)
        self._loop.call_soon(self._pump)

    def _on_message(self, frames: list[bytes]) -> None:
        call, command, packed = unpack(frames[0])
        try:
            args = unpack(packed)
        except Exception as error:  # noqa: BLE001  # unpickling may raise anything
            self._send(wire.pack_error(call, import_error(error)))
            return
        if command == "setup":
            self._setup.set_result((call, args[0]))
        elif command == "exit":
            os._exit(0)
        elif command == "release":
            self._send(wire.pack_reply("done", call, None))  # too late: already resumed
        elif command == "hold":
            self._suspend(call)
        elif command == "flush":
            self._send_records()
            self._send_update(None)
            self._send(wire.pack_reply("done", call, None))
        else:
            self._execute(call, command, args)

    def _suspend(self, call: int) -> None:
        """Block the event loop until released, executing only `SUSPENDED_COMMANDS`."""
        if self._population:
            for stream in list(self._network.streams):
                stream._flush()  # what is counted as sent must be on the wire
        self._send(wire.pack_reply("done", call, None))
        deadline_s = self._loop.time() + MAX_SUSPEND_S
        later = []
        while (left_s := deadline_s - self._loop.time()) > 0:
            if not self._dealer.poll(int(left_s * 1000) + 1):
                continue
            frames = self._dealer.recv_multipart(zmq.NOBLOCK)
            number, command, _ = unpack(frames[0])
            if command == "release":
                self._send(wire.pack_reply("done", number, None))
                break
            if command in SUSPENDED_COMMANDS:
                self._on_message(frames)
            else:
                later.append(frames)
        for frames in later:
            self._on_message(frames)

    def _execute(self, call: int, command: str, args: tuple[Any, ...]) -> None:
        assert self._population is not None, "a command came before the setup"
        try:
            operation = self._population.do(command, *args)
        except Exception as error:  # noqa: BLE001  # goes to who gave the command
            self._send(wire.pack_error(call, error))
            return
        operation.then(lambda done: self._reply(call, done))

    def _reply(self, call: int, operation: Operation[Any]) -> None:
        self._send_records()  # so that the trace arrives before the result
        if operation.verb == "watch":
            self._send_update(None)  # so that a watcher starts with the full state
            self._update_timer = self._update_timer or self._schedule_update()
        if operation.error is not None:
            self._send(wire.pack_error(call, operation.error))
            return
        try:
            data = wire.pack_reply("done", call, operation.result)
        except Exception as error:  # noqa: BLE001  # pickling may raise anything
            reason = f"the result of {operation.verb} cannot be sent: {error}"
            data = wire.pack_error(call, ClusterError(reason))
        self._send(data)

    def _on_record(self, record: Record) -> None:
        if not self._records:
            self._loop.call_later(BATCH_S, self._send_records)
        if len(self._records) < MAX_RECORDS or type(record.event) in (Crashed, Dropped):
            self._records.append(record)
        else:
            self._losses.add(record)
        if self._population is not None:  # last: it may reply, after the record
            self._population.on_record(record)

    def _on_warning(
        self, message: Warning | str, category: type[Warning], *where: Any, **more: Any
    ) -> None:
        """Log a warning, and send those meant for users to the controller."""
        self._log_warning(message, category, *where, **more)
        if issubclass(category, UserWarning):
            data = wire.pack_reply("warned", 0, str(message))
            if threading.current_thread() is threading.main_thread():
                self._send(data)
            else:
                self._loop.call_soon_threadsafe(self._send, data)

    def _send_tap_records(self, data: bytes) -> None:
        self._send(wire.pack_reply("notes", 0, (os.getpid(), data)))

    def _send_stdout(self) -> None:
        if text := self._stdout.take():
            self._send(wire.pack_reply("printed", 0, text))

    def _send_records(self) -> None:
        self._send_stdout()
        if self._records:
            records = self._records
            losses = self._losses
            self._records = []
            self._losses = Losses(items=None)
            if losses.count:
                self._send(wire.pack_reply("losses", 0, losses))
            self._send(wire.pack_records(records))

    def _schedule_update(self) -> asyncio.TimerHandle:
        return self._loop.call_later(next_tick_s(), self._on_update_timer)

    def _on_update_timer(self) -> None:
        telemetry = self._population and self._population.telemetry
        self._update_timer = self._schedule_update() if telemetry else None
        if telemetry:
            self._send_update(self._budget.budget_s(telemetry.sent))

    def _send_update(self, budget_s: float | None) -> None:
        if found := self._population and self._population.collect_update(budget_s):
            self._send(wire.pack_reply("news", 0, snapshots.encode(found)))

    def _on_connection(self, frames: list[bytes]) -> None:
        event = zmq.utils.monitor.parse_monitor_message(frames)["event"]
        if self._exit_timer is not None:
            self._exit_timer.cancel()
            self._exit_timer = None
        if event == zmq.EVENT_DISCONNECTED:
            self._exit_timer = self._loop.call_later(DISCONNECT_GRACE_S, os._exit, 0)


class StdoutForwarder(io.TextIOBase):
    """Replaces stdout: buffers what nodes print, to forward it to the controller."""

    def __init__(self, loop: asyncio.AbstractEventLoop, send: Callable[[], None]):
        self._loop = loop
        self._send = send
        self._text = ""

    def write(self, text: str) -> int:
        """Buffer the text for the next batch, up to `MAX_STDOUT_CHARS` characters."""
        if not self._text and text:  # may run in a thread that the protocol started
            self._loop.call_soon_threadsafe(self._loop.call_later, BATCH_S, self._send)
        self._text = (self._text + text)[:MAX_STDOUT_CHARS]
        return len(text)

    def take(self) -> str:
        """Return and clear the buffered text."""
        text, self._text = self._text, ""
        return text


def _exit_on_eof(life_line: int) -> None:
    while os.read(life_line, 64):
        pass
    os._exit(0)
