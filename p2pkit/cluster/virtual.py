"""The virtual carrier: all nodes run in one simulation in the calling process."""

from __future__ import annotations

import socket
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import Future
from threading import Lock, get_ident
from typing import Any, Self

from p2pkit.cluster.carrier import OnNews, Task
from p2pkit.cluster.live.telemetry import FlightSampler
from p2pkit.cluster.population import Population
from p2pkit.cluster.processes.programs import Spawned
from p2pkit.core import (
    Address,
    ClusterError,
    Node,
    Operation,
    P2PError,
    Record,
    RequestTimeout,
    Tap,
)
from p2pkit.core.driver import NodeTimer
from p2pkit.faults import Plan
from p2pkit.observe.values import copied
from p2pkit.sim import Simulation
from p2pkit.sim.simulation import DEFAULT_LINK

AT_ONCE = 4096
"""Maximum nodes running one command concurrently; no buffers can overflow here."""

STEP_S = 0.05
"""Virtual time between two polls of a condition, and the initial frame interval."""

FRAMES = 40
"""Number of frames in one call after which the frame interval doubles, repeatedly:
two seconds show motion, and an hour takes about 400 frames."""

REST_S = 1.0
"""Virtual time between two inspections of idle nodes."""

CHANGES = frozenset(
    {"add", "join", "maintain", "call", "kill", "stop", "pause", "resume", "pace"}
    | {"plan", "forge"}
)
"""Commands that modify the run; all others are read-only."""

_NO_NETWORK = (
    "virtual time has no network for others to be in: make the cluster with "
    'carrier="real", the default'
)


class VirtualCarrier:
    """A population in virtual time; the clock advances while a caller waits.

    Several threads may use it: one at a time advances the clock, and periodically
    yields to the others.
    """

    hosts = 1
    one_each = False
    default_link = DEFAULT_LINK
    epoch_s = 0.0
    is_paced = False  # whether its owner keeps it in step with the wall clock

    def __init__(self, task: Task) -> None:
        self._task = task
        self.turns = Turns()
        self._ticker: NodeTimer | None = None
        self._ticks = 0
        self._rested_s = 0.0
        # For the journal: whether the current action is recorded, the number of
        # changes, and the time of the first unrecorded change.
        self.is_recorded, self.changes, self.unrecorded_s = True, 0, float("inf")

    @property
    def simulation(self) -> Simulation:
        return self._simulation

    @property
    def is_in_event(self) -> bool:
        """Whether the caller is a timer or a node, called by the simulation."""
        return self._simulation.is_running and self.turns.is_mine

    def state(self) -> tuple[float, int]:
        """Return the time, and the digest of everything delivered so far."""
        scheduler = self._simulation.scheduler
        return scheduler.now_s, scheduler.digest

    def _note_change(self) -> None:
        self.changes += 1
        if not self.is_recorded and not self._simulation.is_running:
            self.unrecorded_s = min(self.unrecorded_s, self.now())

    def open(self, on_record: Callable[[Record], None], on_news: OnNews) -> None:
        task = self._task
        plan = Plan(task.rules, task.link)

        def saw(record: Record) -> None:
            self._population.saw(record)
            on_record(record)

        self._on_news = on_news
        self._simulation = Simulation(seed=task.seed, faults=plan, on_record=saw)
        self._simulation.breathe = self.turns.breathe
        self._population = Population(
            self._simulation,
            task.protocol_class,
            task.config,
            plan,
            AT_ONCE,
            FlightSampler,
            copied,
        )

    def begin(self, host: int, command: str, *args: Any) -> Future[Any]:
        with self.turns:
            if command in CHANGES:
                self._note_change()
            operation = self._population.do(command, *args)
            if command in ("watch", "flush"):
                self._tell(rest=True)
        return Answer(operation, self.turns)

    def grow(self, hosts: int, task: Task) -> list[int]:
        """Return the only host, which holds all nodes in virtual time."""
        return [0]

    def wait(self, futures: Iterable[Future[Any]], timeout_s: float) -> bool:
        with self.turns:
            self._tick_anew()
            deadline_s, ended = self.now() + timeout_s, True
            for one in futures:
                if ended and not one.done():
                    ended = self._run(one, deadline_s - self.now())
            self._tell(rest=False)
            return ended

    def now(self) -> float:
        return self._simulation.scheduler.now_s

    def advance(self, seconds: float) -> None:
        self._pass(seconds)
        with self.turns:
            self._tell(rest=True)

    def step(self) -> None:
        self._pass(STEP_S)

    def open_socket(self, family: int, kind: int, proto: int) -> socket.socket:
        """Raise `ClusterError`: virtual time has no real sockets."""
        raise ClusterError(_NO_NETWORK)

    def spawn(
        self, argv: Sequence[str], env: Mapping[str, str] | None, cwd: str
    ) -> Spawned:
        """Raise `ClusterError`: external programs cannot run in virtual time."""
        raise ClusterError(_NO_NETWORK)

    def deliver(self, messages: int, limit_s: float) -> None:
        """Advance the clock until the given number of messages has been delivered.

        Raises `RequestTimeout` if that takes more than `limit_s` seconds of virtual
        time.
        """
        with self.turns, self.turns:  # nested, so no other thread can interleave
            self._tick_anew()
            driver = self._simulation
            count = Countdown(messages, driver.tap)
            behind, driver.tap = driver.tap, count
            try:
                driver.run(count.ended, limit_s)
            except RequestTimeout as error:
                reason = (
                    f"{messages - count.left} of {messages} messages arrived within "
                    f"{limit_s:g} s of virtual time: give nodes something to say"
                )
                raise RequestTimeout(reason) from error
            finally:
                driver.tap = behind
                self._tell(rest=False)

    def printed(self) -> str:
        """Return an empty string: the nodes' output is not captured."""
        return ""

    def signal(self, host: int, name: str) -> None:
        """Not used: no node is a process here."""
        raise NotImplementedError

    def revive(self, host: int, task: Task) -> None:
        """Do nothing: the virtual host never exits."""

    def is_up(self, host: int) -> bool:
        """Return True: the virtual host never exits."""
        return True

    def close(self) -> None:
        """Close the simulation, so that nodes release their resources."""
        if hasattr(self, "_simulation"):  # not if the cluster failed before `open`
            self._simulation.close()

    def call_at(self, at_s: float, call: Callable[[], None]) -> NodeTimer:
        with self.turns:
            self._note_change()
            scheduler = self._simulation.scheduler
            return scheduler.call_at(max(at_s, scheduler.now_s), call)

    def look(self, call: Callable[[], None]) -> None:
        """Register a callback to run after every simulation event."""
        self._simulation.scheduler.look = call

    def _pass(self, seconds: float) -> None:
        with self.turns:
            self._tick_anew()
            self._simulation.advance(seconds)
            self._tell(rest=False)

    def _tick_anew(self) -> None:
        """Reset the frame interval when a caller starts to advance the clock."""
        if self._simulation.is_running:
            # An invariant inspects nodes after each event, and so after each tick.
            return
        self._ticks = 0
        if self._ticker is not None:
            self._ticker.cancel()
            self._ticker = None
        if self._population.telemetry is not None:
            self._tick_later()

    def _tick_later(self) -> None:
        at_s = self.now() + STEP_S * 2 ** (self._ticks // FRAMES)
        self._ticker = self._simulation.scheduler.call_at(at_s, self._on_tick)

    def _on_tick(self) -> None:
        self._ticks += 1
        self._tell(rest=False)
        if self._population.telemetry is not None:
            self._tick_later()

    def _tell(self, *, rest: bool) -> None:
        """Publish state changes; include idle nodes periodically or on request."""
        if self._population.telemetry is None:
            return
        rest = rest or self.now() - self._rested_s >= REST_S
        if rest:
            self._rested_s = self.now()
        self._on_news(self._population.news(rest=rest))

    def _run(self, future: Future[Any], limit_s: float) -> bool:
        ended: Operation[None] = Operation("wait")
        given_up = False

        def on_end(_: Future[Any]) -> None:
            if not given_up:  # it would stop a later, unrelated wait
                ended.finish(None)

        future.add_done_callback(on_end)
        try:
            self._simulation.run(ended, limit_s)
        except RequestTimeout:
            given_up = True
        return not given_up


class Answer(Future[Any]):
    """A future that wraps an operation and has no internal lock.

    It never blocks: a caller waits for it by advancing virtual time.
    """

    def __init__(self, operation: Operation[Any], turns: Turns) -> None:
        self._operation, self._turns = operation, turns

    def done(self) -> bool:
        return self._operation.done

    def result(self, timeout: float | None = None) -> Any:
        return self._operation.result

    def exception(self, timeout: float | None = None) -> P2PError | None:
        return self._operation.error

    def add_done_callback(self, fn: Callable[[Future[Any]], object]) -> None:
        with self._turns:  # keeps the operation from finishing concurrently
            self._operation.then(lambda _: fn(self))


# Turns: only one thread at a time advances virtual time.
#
# A notebook cell that simulates an hour must not block the live view's buttons until it
# ends. So a long-running thread periodically yields the lock to waiting threads.


class Turns:
    """A reentrant lock that threads acquire in FIFO order."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._waiting: deque[tuple[int, Lock]] = deque()
        self._owner: int | None = None
        self._depth = 0

    def __enter__(self) -> Self:
        me = get_ident()
        if self._owner == me:  # only this thread can have set that value
            self._depth += 1
            return self
        with self._lock:
            if self._owner is None:
                self._owner = me
                self._depth += 1
                return self
            place = me, Lock()
            place[1].acquire()
            self._waiting.append(place)
        try:
            place[1].acquire()  # released by the previous owner at handoff
        except BaseException:  # Ctrl-C while waiting
            self._give_up(place)
            raise
        return self

    def __exit__(self, kind: Any = None, error: Any = None, trace: Any = None) -> None:
        self._depth -= 1
        if not self._depth:
            with self._lock:
                self._hand_on()

    @property
    def is_mine(self) -> bool:
        """Whether the calling thread holds the lock."""
        return self._owner == get_ident()

    def breathe(self) -> None:
        """Yield the lock to waiting threads, unless it is held recursively."""
        if self._waiting and self._depth == 1:
            self.__exit__()
            self.__enter__()

    def _hand_on(self) -> None:
        self._owner = None
        if self._waiting:
            self._owner, bell = self._waiting.popleft()
            self._depth = 1
            bell.release()

    def _give_up(self, place: tuple[int, Lock]) -> None:
        with self._lock:
            if place in self._waiting:
                self._waiting.remove(place)
            else:  # the lock was just handed to this thread
                self._depth = 0
                self._hand_on()


class Countdown:
    """A tap that finishes an operation after a number of messages has arrived.

    `messages`: the number to wait for. `behind`: the tap to forward all calls to.
    `left`: the number remaining. `ended`: finishes when that reaches zero.
    """

    sends = hears = True

    def __init__(self, messages: int, behind: Tap | None) -> None:
        self.left, self._behind = messages, behind
        self.ended: Operation[None] = Operation("step")

    def sent(self, node: Node, to: Address, message: Any, data: bytes) -> None:
        if self._behind is not None and self._behind.sends:
            self._behind.sent(node, to, message, data)

    def heard(self, node: Node, sender: Address, message: Any, data: bytes) -> None:
        if self._behind is not None and self._behind.hears:
            self._behind.heard(node, sender, message, data)
        self.left -= 1
        if not self.left:
            self.ended.finish(None)

    def lost(self, node: Node, peer: Address, data: bytes, reason: str) -> None:
        if self._behind is not None:
            self._behind.lost(node, peer, data, reason)
