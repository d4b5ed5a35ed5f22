"""The network of a test: processes behind a simulated cluster, in real time.

A program's timers follow the wall clock, so `Network.run_until` moves virtual time at
the same pace. Nodes and services are members of the cluster, and faults apply between
them. Clients are not: as in Maelstrom, their messages are never delayed or lost.

A request that a node forwards under a client's ``src`` is still delayed and
partitioned. While the harness stalls, its clock stops, but the nodes' timers do not: a
run that may have failed for that reason alone is inconclusive.
"""

import selectors
import signal
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Sequence
from itertools import count, pairwise
from math import inf
from pathlib import Path
from time import monotonic
from typing import Any, ClassVar, Self

import msgspec

from p2pkit.cluster import Cluster
from p2pkit.core import (
    Address,
    Contact,
    Edge,
    NodeState,
    Operation,
    Protocol,
    SpawnFailed,
    brief,
)
from p2pkit.core.context import done
from p2pkit.core.driver import NodeTimer, seeded
from p2pkit.core.errors import close_on_error
from p2pkit.harness.maelstrom import wire
from p2pkit.harness.maelstrom.options import Options
from p2pkit.harness.maelstrom.process import MAX_BUFFERED_BYTES, Process
from p2pkit.harness.maelstrom.services import SERVICES
from p2pkit.harness.maelstrom.wire import Body, Line

TICK_S = 0.05
"""Interval between live view frames, and between polls of processes and logs."""

MAX_LAG_S = 0.25
"""Maximum clock time charged for a stall of the harness, as by Ctrl-Z. A stall must not
use up a timeout, a fault or the recovery time while messages wait in a pipe."""

NO_CRASH_CLAIM = "no node crashes"
PROTOCOL_CLAIM = "nodes follow the protocol"

Printer = Callable[[str], None]


class RunAborted(Exception):  # not a P2PError: it becomes a verdict
    """Raised when a node's behavior ends the test; arguments: property and detail."""


class Member(Protocol):
    """The cluster's proxy for a node or service; it delegates to `network`."""

    network: ClassVar[Network]
    _name = ""

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[Any]:
        """Start the process of the node that this proxy represents."""
        self._name = self.network.names[self.ctx.me.address]
        self.network.start(self._name, self)
        return done("bootstrap")

    def receive(self, sender: Address, message: Line) -> None:
        """Pass a line to the process or service."""
        self.network.deliver(message)

    def on_lifecycle(self, state: NodeState) -> None:
        """Kill, stop or continue the process."""
        self.network.set_state(self._name, state)

    def neighbors(self) -> Iterable[Edge]:
        """Return the nodes and services that this one has sent messages to."""
        return [Edge("talked", peer) for peer in list(self.network.peers[self._name])]

    def inspect(self) -> dict[str, Any]:
        """Return a node's process id and log path, or mark a service as such."""
        process = self.network.processes.get(self._name)
        if process is None:
            return {"role": "service"} if self._name in SERVICES else {}
        return {"pid": process.program.pid, "log": str(process.log)}


class Network:
    """A context manager that runs the processes and routes their messages.

    Attributes
    ----------
    on_start : callable
        Called with a node's id whenever its process has been started.
    on_reply : callable
        Called with each line that is addressed to a client.
    messages : Counter
        Messages sent, under ``clients`` if a client sent or received them, else under
        ``servers``.
    failure : Exception or None
        The error that ends the test early.
    max_lag_s : float
        The longest time by which a delivery or timer was late.
    stalls_s : list of float
        The times at which the harness was more than `MAX_LAG_S` late.
    backlog_s : float
        The last time at which a node had been writing faster than it was read.
    """

    def __init__(
        self, options: Options, command: Sequence[str], logs: Path, say: Printer
    ) -> None:
        self._options = options
        self._command = command
        self._print = say
        self._logs = logs
        self._ids = count()
        self.on_start: Callable[[str], None] = lambda name: None
        self.on_reply: Callable[[Line], None] = lambda line: None
        self.messages = Counter[str]()
        self.max_lag_s = 0.0
        self.stalls_s: list[float] = []
        self.backlog_s = -inf
        # By node: since when its stdout is full
        self._full_since_s: dict[str, float] = {}
        self.processes: dict[str, Process] = {}
        self.client_ids: set[str] = set()
        self.codec = wire.LineCodec()
        self._services = {
            x: new(seeded(options.seed, x)) for x, new in SERVICES.items()
        }
        self._members: dict[str, Member] = {}
        self.peers: dict[str, dict[Contact, None]] = defaultdict(dict)  # by sender
        # Input of processes that have written nothing yet, and so may not know their id
        self._deferred: dict[str, bytearray] = {}
        self._unflushed: set[str] = set()
        self.failure: Exception | None = None
        names = *options.nodes, *SERVICES
        node = type("Maelstrom", (Member,), {"network": self, "codec": self.codec})
        self.cluster = Cluster(
            node,
            carrier="virtual",
            seed=options.seed,
            link=options.link,
            topology=list(pairwise(names)),
            progress="none",
        )

    def __enter__(self) -> Self:
        self._selector = selectors.DefaultSelector()
        with close_on_error(self._selector), close_on_error(self.cluster):
            self.cluster.start()
        self._carrier.is_paced = True
        self._began_s = monotonic() - self.now()
        self._ticked_s = 0.0
        return self

    def __exit__(self, *error: object) -> None:
        with self._selector:
            self.cluster.close()

    @property
    def _carrier(self) -> Any:
        return self.cluster.run.carrier

    @property
    def names(self) -> dict[Address, str]:
        """The name of each node and service, by its address."""
        return {record.address: record.name for record in self.cluster.run.records}

    def now(self) -> float:
        """Return the seconds since the processes were started."""
        return self.cluster.now()

    def after(self, delay_s: float, call: Callable[[], None]) -> NodeTimer:
        """Call `call` later, from `run_until`."""
        scheduler = self._carrier.simulation.scheduler
        timer: NodeTimer = scheduler.call_at(scheduler.now_s + delay_s, call)
        return timer

    def abort(self, claim: str, detail: str) -> None:
        """Make `run_until` raise `RunAborted`, unless a failure is already recorded."""
        self.failure = self.failure or RunAborted(claim, detail)

    def run_until(self, condition: Callable[[], bool]) -> None:
        """Exchange messages until `condition` holds; raise `failure` if one occurs."""
        carrier = self._carrier
        events = list[tuple[selectors.SelectorKey, int]]()
        simulation = carrier.simulation
        while True:
            with carrier.lock:  # the live view acts from other threads
                now_s = monotonic() - self._began_s
                due_s = min(simulation.scheduler.next_s, simulation.now() + TICK_S)
                self.max_lag_s = max(self.max_lag_s, now_s - due_s)
                if (lost_s := now_s - due_s - MAX_LAG_S) > 0:
                    self._check_stall(due_s)
                    self._began_s = self._began_s + lost_s
                    now_s = now_s - lost_s
                simulation.advance(now_s - simulation.now())
                for key, mask in events:
                    self._on_ready(key.data, mask)
                self._check_backlog(events)
                simulation.advance(0.0)
                if now_s - self._ticked_s >= TICK_S:
                    self._tick(now_s)
                self._flush()
                if self.failure is not None:
                    raise self.failure
                if condition():
                    return
                wait_s = simulation.scheduler.next_s - (monotonic() - self._began_s)
            events = self._selector.select(min(wait_s, TICK_S))

    def _check_backlog(self, events: list[tuple[selectors.SelectorKey, int]]) -> None:
        """Detect messages that are delayed in a node's full stdout pipe."""
        now_s = self.now()
        self._full_since_s = {
            key.data: self._full_since_s.get(key.data, now_s)
            for key, mask in events
            if mask & selectors.EVENT_READ
            and (process := self.processes.get(key.data))
            and process.was_full
        }
        lag_s = now_s - min(self._full_since_s.values(), default=now_s)
        if lag_s > MAX_LAG_S:
            self.max_lag_s = max(self.max_lag_s, lag_s)
            self.backlog_s = now_s
            self._check_stall(now_s)

    def _check_stall(self, at_s: float) -> None:
        if not self.stalls_s or at_s - self.stalls_s[-1] > MAX_LAG_S:
            self.stalls_s.append(at_s)

    # Messages.

    def send(self, line: Line, sender: str = "") -> None:
        """Send a message from the node or service `sender`, or else from a client."""
        line.id = next(self._ids)
        is_client = line.src in self.client_ids or line.dest in self.client_ids
        self.messages["clients" if is_client else "servers"] += 1
        if self._options.log_net_send:
            self._print(f"{self.now():8.3f} send {wire.encode(line).decode()}")
        if not sender or line.dest in self.client_ids:
            self.deliver(line)
            return
        to = self._members[line.dest].ctx.me
        self.peers[sender][to] = None
        self._members[sender].ctx.send(to.address, self.codec.typed(line))

    def deliver(self, line: Line) -> None:
        """Deliver a message to its destination: a node, a service or a client."""
        name = line.dest
        if self._options.log_net_recv:
            self._print(f"{self.now():8.3f} recv {wire.encode(line).decode()}")
        if process := self.processes.get(name):
            is_early = name in self._deferred and line.src not in self.client_ids
            queue = self._deferred[name] if is_early else process.unread
            queue += wire.encode(line) + b"\n"
            self._unflushed.add(name)
        elif name in SERVICES:
            reply = self._services[name](line.src, line.body)
            reply["in_reply_to"] = line.body.get("msg_id")
            self.send(Line(src=name, dest=line.src, body=reply), name)
        elif name in self.client_ids:
            self.on_reply(line)

    def request(self, client: str, node: str, body: Body) -> None:
        """Send a client's request."""
        self.client_ids.add(client)
        self.send(Line(src=client, dest=node, body=body))

    def _flush(self) -> None:
        for name in self._unflushed & self.processes.keys():
            process = self.processes[name]
            process.flush()
            waiting_bytes = len(process.unread) + len(self._deferred.get(name, b""))
            if waiting_bytes > MAX_BUFFERED_BYTES:
                detail = (
                    f"{name} has not read {MAX_BUFFERED_BYTES >> 20} MiB of its stdin: "
                    "it is stuck, or the nodes send faster than they read."
                )
                self.abort(PROTOCOL_CLAIM, f"{detail} {process.log_tail()}")
        self._unflushed.clear()

    def _on_ready(self, name: str, mask: int) -> None:
        process = self.processes.get(name)
        if process is None or self.failure is not None:
            return
        if mask & selectors.EVENT_WRITE:
            self._unflushed.add(name)
            return
        lines = process.read_lines()
        if lines is None:
            self._on_exit(process, process.wait())
        elif len(process.partial) > MAX_BUFFERED_BYTES:
            limit = f"{MAX_BUFFERED_BYTES >> 20} MiB"
            detail = f"{name} wrote more than {limit} without a newline."
            self.abort(PROTOCOL_CLAIM, detail)
        for text in lines or ():
            if text.strip() and (problem := self._on_line(name, text)):
                shown = brief(text.decode(errors="replace"))
                detail = f"{name} wrote {shown} to stdout, {problem}."
                self.abort(PROTOCOL_CLAIM, detail)
                return
        if lines and name in self._deferred:
            process.unread += self._deferred.pop(name)
            self._unflushed.add(name)

    def _on_line(self, name: str, text: bytearray) -> str:
        """Parse and send one line of a node's stdout; return any error as text."""
        try:
            line = wire.parse(text)
        except (ValueError, RecursionError, msgspec.DecodeError) as error:
            is_object = text.lstrip()[:1] == b"{"
            if is_object and isinstance(error, msgspec.ValidationError):
                return f"which is not a message with src, dest and body: {error}"
            return (
                f"which is not one JSON object{f' ({error})' * is_object}: write each "
                "message on one line of its own, and debug output to stderr"
            )
        is_client_reply = line.src in self.client_ids and "in_reply_to" in line.body
        if is_client_reply and line.dest == name:
            return "a reply that is addressed to the node itself: swap src and dest"
        for field, value in (("src", line.src), ("dest", line.dest)):
            if value not in self._members and value not in self.client_ids:
                return (
                    f"whose {field} {brief(value)} is unknown: use an id from the init "
                    f"message, the src of a request, or one of {', '.join(SERVICES)}"
                )
        self.send(line, name)
        return ""

    # Processes.

    def start(self, name: str, member: Member) -> None:
        """Start the process of a node, also after a kill."""
        self._members[name] = member
        if name in SERVICES or self.failure is not None:
            return
        log = self._logs / f"{name}.log"
        try:
            self.processes[name] = Process(name, self._command, log, self._selector)
        except SpawnFailed as error:
            self.failure = error
            return
        self._deferred[name] = bytearray()
        self.after(0.0, lambda: self.on_start(name))

    def set_state(self, name: str, state: NodeState) -> None:
        """Kill, pause or resume a node's process to match its cluster state."""
        if (process := self.processes.get(name)) is None:
            return
        if state is NodeState.DEAD:
            self.processes.pop(name).close()
            self._show_log(process)
        elif state is NodeState.PAUSED:
            process.program.pause()
            # A pipe, unlike a socket's buffer, drops nothing while its reader sleeps.
            self._carrier.simulation.nodes[name].is_listening = True
        else:
            process.program.resume()

    def _tick(self, now_s: float) -> None:
        self._ticked_s = now_s
        self._carrier.advance(0.0)  # for the live view
        for process in self.processes.values():
            self._show_log(process)
            process.truncate_log()
            if (status := process.program.poll()) is not None:
                self._on_exit(process, status)

    def _show_log(self, process: Process) -> None:
        if self._options.log_stderr:
            for line in process.new_log_lines():
                self._print(f"{process.name}: {line}")

    def _on_exit(self, process: Process, status: int | None) -> None:
        if status is None:
            what = "closed its stdout"
        elif status < 0:
            what = f"was ended by signal {-status} ({signal.strsignal(-status)})"
        else:
            what = f"exited with status {status}"
        hint = " A node must keep reading stdin until it is killed." * (not status)
        detail = f"{process.name} {what} at {self.now():.3f} s.{hint}"
        self.abort(NO_CRASH_CLAIM, f"{detail} {process.log_tail()}")
