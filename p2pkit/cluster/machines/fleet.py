"""The fleet: the machines of one cluster, as its controller sees them.

Each machine runs an agent, which connects to the same socket as the hosts. Pings detect
its failure and measure its clock offset. Read next: ``agent.py``.
"""

import itertools
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import Future
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol

import msgspec

from p2pkit.cluster.processes.launcher import Channel, HostExit, Launcher, done
from p2pkit.cluster.processes.wire import HostStartup
from p2pkit.core import Address, ClusterError, SpawnFailed, format_address
from p2pkit.net.clocks import wall_offset_s

if TYPE_CHECKING:
    import zmq

PING_INTERVAL_S = 0.25
"""Time between two pings of a machine."""

CLOCK_SAMPLES = 16
"""Round trips kept per machine; the fastest one determines its clock offset."""


class Workers(Protocol):
    """A service that runs agents on other machines, which are identified by number."""

    cores: list[int]  # of each machine

    def start(self, machine: int, handover: HostStartup, identity: bytes) -> None:
        """Start an agent on a machine."""

    def wait(self, machine: int, dialed_in: threading.Event) -> None:
        """Wait for a machine's agent; raise `SpawnFailed` on failure or timeout."""

    def close(self, ending: Iterable[int]) -> None:
        """Wait briefly for the exiting agents, then release all machines."""


class ClockOffset:
    """The offset of another machine's clock, estimated by Cristian's algorithm.

    The clock was read between the ping and its reply, so the error is at most half of
    the round trip.

    Examples
    --------
    >>> clock = ClockOffset()
    >>> clock.add_sample(sent_s=0.0, theirs_s=107.0, back_s=8.0)
    >>> clock.add_sample(sent_s=10.0, theirs_s=110.5, back_s=11.0)
    >>> clock.ahead_s
    100.0
    """

    def __init__(self) -> None:
        self.samples: deque[tuple[float, float]] = deque(maxlen=CLOCK_SAMPLES)
        self.ahead_s = 0.0

    def add_sample(self, sent_s: float, theirs_s: float, back_s: float) -> None:
        """Update the estimate with one round trip."""
        self.samples.append((back_s - sent_s, theirs_s - (sent_s + back_s) / 2))
        _, self.ahead_s = min(self.samples)


class Machine:
    """What the controller knows about one agent."""

    def __init__(self, identity: bytes) -> None:
        self.identity = identity
        self.ip = ""  # where its nodes listen; known once it has connected
        self.clock = ClockOffset()
        self.ready = threading.Event()  # set when its clock is known
        self.why_down = ""  # why it is down; empty while it is up
        self.unanswered = 0  # pings since its last message
        self.hosts: dict[int, int] = {}  # the generation of each running host
        self.signals: deque[Future[None]] = deque()  # answered in order


class Fleet(Launcher):
    """The `Launcher` of one cluster on many machines.

    Agents and hosts connect to `listen`. A machine that is silent for `silence_s`
    seconds is declared dead. Only the controller's thread uses the socket.
    """

    def __init__(self, workers: Workers, listen: Address, silence_s: float) -> None:
        self._workers = workers
        self._listen = listen
        self.silence_s = silence_s
        # Round-robin over cores: the first of each machine, then the second.
        self.cores = [
            machine
            for core in range(max(workers.cores))
            for machine, cores in enumerate(workers.cores)
            if core < cores
        ]
        # During a capture, called with a host, its process id, and its tap records.
        self.on_tap_records: Callable[[int, int, bytes], None] | None = None
        self._machines: dict[int, Machine] = {}
        self._incarnations = itertools.count()
        self._deaths: list[HostExit] = []
        self._pinged_s = 0.0
        self._epoch_s = wall_offset_s(time.perf_counter)

    def bind(
        self, router: zmq.Socket[bytes], post: Callable[[Callable[[], None]], None]
    ) -> str:
        """Bind the control socket, return its endpoint; `post` runs in its thread."""
        import zmq  # lazy: virtual time runs without it

        self._router = router
        self._post = post
        try:
            router.bind(f"tcp://{format_address(self._listen)}")
        except zmq.ZMQError as error:
            reason = (
                f"cannot listen for workers on {format_address(self._listen)} "
                f"({zmq.strerror(error.errno or 0)}): give the launcher "
                "another listen="
            )
            raise SpawnFailed(reason) from error
        return router.get_string(zmq.LAST_ENDPOINT)

    def open(self, handover: HostStartup, log: Path) -> Future[None]:
        """Store the startup information for the agents."""
        self._handover = handover
        self._log = log
        log.touch()
        return done(None)

    def prepare(self, hosts: Iterable[int]) -> None:
        """Start any missing agents of these hosts, and wait until they connect.

        Raises `SpawnFailed` if one does not.
        """
        numbers = sorted({self._machine_index(host) for host in hosts})
        for number in numbers:
            last = self._machines.get(number)
            if last is None or last.why_down or not last.ready.is_set():
                machine = Machine(f"agent.{number}.{next(self._incarnations)}".encode())
                # Copy on write: the controller's thread may be iterating over the dict.
                self._machines = self._machines | {number: machine}
                self._workers.start(number, self._handover, machine.identity)
        for number in numbers:
            self._workers.wait(number, self._machines[number].ready)

    def machine_of(self, host: int) -> Machine:
        """Return the machine that a host runs on."""
        return self._machines[self._machine_index(host)]

    def launch(self, hosts: Sequence[tuple[int, int]]) -> None:
        """Send a launch command to each host's agent."""
        for host, generation in hosts:
            machine = self.machine_of(host)
            machine.hosts[host] = generation
            self._send_command(machine, "launch", host, generation)

    def signal(self, host: int, name: str) -> Future[None]:
        """Have an agent signal a host; completes when done, or if the machine dies."""
        machine = self.machine_of(host)
        signaled = Future[None]()

        def order() -> None:
            machine.signals.append(signaled)
            self._send_command(machine, "signal", host, name)

        self._post(order)
        return signaled

    def spawn(self) -> Future[Channel]:
        """Raise `ClusterError`: agents only start hosts."""
        reason = (
            "a cluster over many machines cannot spawn external programs: "
            "start it yourself, and let it join through one of "
            "cluster.addresses"
        )
        raise ClusterError(reason)

    def deaths(self) -> list[HostExit]:
        """Ping the machines when due; return the hosts that have exited since."""
        if self._now() - self._pinged_s >= PING_INTERVAL_S:
            self._pinged_s = self._now()
            for machine in self._connected().values():
                self._ping(machine)
        deaths, self._deaths = self._deaths, []
        return deaths

    def on_agent_message(self, identity: bytes, data: bytes) -> None:
        """Handle a message from an agent."""
        machine = self._machines[int(identity.split(b".")[1])]
        if machine.identity != identity or machine.why_down:
            self._send(identity, "end")  # an agent declared dead stays dead
            return
        machine.unanswered = 0
        match msgspec.msgpack.decode(data):
            case ["hello", ip]:
                machine.ip = ip
                self._ping(machine)
            case ["pong", sent_s, theirs_s]:
                machine.clock.add_sample(sent_s, theirs_s, self._now())
                if len(machine.clock.samples) < CLOCK_SAMPLES:
                    self._ping(machine)
                else:
                    machine.ready.set()
            case ["signaled"]:
                machine.signals.popleft().set_result(None)
            case ["dead", host, generation, why]:
                machine.hosts.pop(host, None)
                self._deaths.append(HostExit(host, generation, why))
            case ["log", text]:
                # A full disk loses the log, but must not stop the cluster.
                with suppress(OSError), self._log.open("ab") as log:
                    log.write(text)

    def close(self) -> None:
        """Stop every agent, and wait until their hosts have exited."""
        ending = self._connected()
        for machine in ending.values():
            self._mark_dead(machine, "was given back")
        self._workers.close(ending)

    def _now(self) -> float:
        """Return the Unix time, from a monotonic clock."""
        return self._epoch_s + time.perf_counter()

    def _machine_index(self, host: int) -> int:
        return self.cores[host % len(self.cores)]

    def _connected(self) -> dict[int, Machine]:
        return {
            n: machine
            for n, machine in self._machines.items()
            if machine.ip and not machine.why_down
        }

    def _ping(self, machine: Machine) -> None:
        # Count pings, not seconds, so that a stall of ours does not time out machines.
        if machine.unanswered * PING_INTERVAL_S >= self.silence_s:
            self._mark_dead(machine, f"was silent for {self.silence_s:g} s")
        else:
            machine.unanswered += 1
            self._send_command(machine, "ping", self._now())

    def _send_command(self, machine: Machine, *order: Any) -> None:
        if machine.why_down or not self._send(machine.identity, *order):
            self._mark_dead(machine, machine.why_down or "has hung up")

    def _send(self, identity: bytes, *order: Any) -> bool:
        import zmq

        data = msgspec.msgpack.encode(order)
        try:
            self._router.send_multipart([identity, data], zmq.NOBLOCK)
        except zmq.ZMQError:  # its connection has ended
            return False
        return True

    def _mark_dead(self, machine: Machine, why: str) -> None:
        machine.why_down = why
        self._send(machine.identity, "end")
        for host, generation in machine.hosts.items():
            self._deaths.append(HostExit(host, generation, f"{machine.ip} {why}"))
        machine.hosts.clear()
        while machine.signals:
            machine.signals.popleft().set_result(None)
