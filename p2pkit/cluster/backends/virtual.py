"""The virtual-time backend: all nodes run in one simulation in this process."""

import socket
import time
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import Future
from functools import partial
from threading import Lock, get_ident
from typing import Any, Self

from p2pkit.cluster.backends.carrier import (
    HostConfig,
    HostRunner,
    OnUpdate,
    require_outside_callback,
)
from p2pkit.cluster.backends.population import Population
from p2pkit.cluster.processes.programs import SpawnedProgram
from p2pkit.cluster.telemetry.pacing import MAX_DELAY_S
from p2pkit.cluster.telemetry.reporter import ArrivalSampler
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
from p2pkit.runtime.waits import wait_in_slices
from p2pkit.sim import Simulation, interrupts
from p2pkit.sim.simulation import DEFAULT_LINK

MAX_CONCURRENT = 4096
"""Maximum nodes running one command concurrently; no buffers can overflow here."""

STEP_S = 0.05
"""Virtual time between two polls of a condition, and the initial frame interval."""

FRAMES_PER_DOUBLING = 40
"""Number of frames in one call after which the frame interval doubles, repeatedly:
two seconds show motion, and an hour takes about 400 frames."""

IDLE_POLL_S = 1.0
"""Virtual time between two inspections of idle nodes."""

_UNPACED_WAITS = 10
"""Waits after a followed call that get all their frames. Later ones are in a long loop,
which would take five times as long if each were drawn."""

_LOOP_SHARE = 0.05
"""The fraction of such a loop's wall-clock time that its frames may take."""

_UNPACED_S = FRAMES_PER_DOUBLING * STEP_S
"""Virtual time after a followed call or a fault in which an `advance` that begins gets
all its frames. A later one is in an idle loop, if only recordings watch."""

_IDLE_LOOP_SHARE = 0.2
"""The wall-clock time that such a loop's frames may take, relative to its own."""

_MAX_GAP_SHARE = 0.1
"""The most virtual time between two of them, relative to the loop's length so far."""

MUTATING_COMMANDS = frozenset(
    {"add", "join", "maintain", "call", "kill", "stop", "pause", "resume", "clock_rate"}
    | {"clock_step", "plan", "place", "forge", "converge"}
)
"""Commands that modify the run; all others are read-only."""

_NO_NETWORK = (
    "virtual time has no network for others to be in: make the cluster with "
    'carrier="real", the default'
)

_ENDS_LOOP = (MUTATING_COMMANDS - {"call"}) | {"watch", "follow"}
"""Commands after which every frame is drawn again: a loop has only unfollowed calls."""


class VirtualCarrier(HostRunner):
    """Runs all nodes in virtual time; the clock advances while a caller waits.

    Several threads may use it: one at a time advances the clock, and periodically
    yields to the others.
    """

    hosts = 1
    has_process_per_node = False
    default_link = DEFAULT_LINK
    epoch_s = 0.0
    on_counters: Callable[[Any], object]  # never called: this host cannot exit
    on_losses: Callable[[Any], object]  # never called: it drops no records
    on_lost_answer: Callable[[bytes, Record], None]
    is_paced = False  # whether its owner keeps it in step with the wall clock
    has_only_recorders = False  # whether no watcher shows frames as they come

    def __init__(self, task: HostConfig) -> None:
        self._task = task
        self.lock: FairRLock = FairRLock()
        self.callback_threads: list[int] = []
        self._ticker: NodeTimer | None = None
        self._ticks = 0
        self._idle_polled_s = 0.0
        self._waits = 0  # those that let time pass, since a command ended a loop
        self._loop_began_s = 0.0  # when a command last ended a loop
        self._is_idle_loop = False
        self._is_listening = False  # a window needs each message when it is sent
        self._frame_due_s = 0.0  # in a long loop, on the wall clock
        self._frame_cost_s = 0.0  # of the latest frame
        self._deferring_thread: int | None = None  # it has left changes unpublished
        # For the journal: whether the current action is recorded, the number of
        # changes, and the time of the first unrecorded change.
        self.is_recorded = True
        self.changes = 0
        self.unrecorded_s = float("inf")

    @property
    def is_in_event(self) -> bool:
        """Whether the caller is a timer or a node, called by the simulation."""
        return self.simulation.is_running and self.lock.is_owned

    def state(self) -> tuple[float, int]:
        """Return the time, and the digest of everything delivered so far."""
        scheduler = self.simulation.scheduler
        return scheduler.now_s, scheduler.digest

    def messages_sent(self) -> int:
        """Return how many messages the present nodes have sent."""
        tallies = (node.counters.sent for node in self.simulation.nodes.values())
        return sum(tally.messages for by_type in tallies for tally in by_type.values())

    def _mark_changed(self) -> None:
        self.changes += 1
        if not self.is_recorded and not self.simulation.is_running:
            self.unrecorded_s = min(self.unrecorded_s, self.now())

    def open(self, on_record: Callable[[Record], None], on_news: OnUpdate) -> None:
        task = self._task
        plan = Plan(task.rules, task.link)

        def saw(record: Record) -> None:
            self._population.on_record(record)
            on_record(record)

        self._on_update = on_news
        self.simulation = Simulation(seed=task.seed, faults=plan, on_record=saw)
        self.simulation._on_lost_answer = self.on_lost_answer
        self.simulation.between_batches = self.lock.yield_to_waiters
        self._population = Population(
            self.simulation,
            task.node_class(),
            task.config,
            plan,
            at_once=MAX_CONCURRENT,
            sampler_class=ArrivalSampler,
            copy=copied,
            nodes=task.nodes,
        )

    def begin(self, host: int, command: str, *args: Any) -> Future[Any]:
        with interrupts.deferred(self.simulation), self.lock:
            if command in MUTATING_COMMANDS:
                self._mark_changed()
            if command in _ENDS_LOOP:
                self._leave_idle_loop()
            with interrupts.NodeCode(self.simulation):
                operation = self._population.do(command, *args)
            if command in _ENDS_LOOP:
                self._waits = 0
                self._loop_began_s = self.now()
            if command in ("listen", "unlisten"):
                self._is_listening = command == "listen"
            if command in ("watch", "flush"):
                self._publish(rest=True)
        return OperationFuture(operation, self.lock)

    def wait(self, futures: Iterable[Future[Any]], timeout_s: float) -> bool:
        with interrupts.deferred(self.simulation), self.lock:
            is_paced = self._waits >= _UNPACED_WAITS and not self._is_listening
            publish = self._publish_if_due if is_paced else self._publish
            self._restart_ticker(publish)
            began_s = self.now()
            deadline_s = began_s + timeout_s
            ended = all(
                x.done() or self._run(x, deadline_s - self.now()) for x in futures
            )
            self._waits += self.now() > began_s
            publish()
            return ended

    def publish_deferred(self, is_urgent: bool) -> None:
        if (thread := self._deferring_thread) is None:
            return
        if is_urgent or thread == get_ident() or time.monotonic() >= self._frame_due_s:
            with interrupts.deferred(self.simulation), self.lock:
                self._publish()

    def now(self) -> float:
        return self.simulation.scheduler.now_s

    def advance(self, seconds: float) -> None:
        with interrupts.deferred(self.simulation), self.lock:
            if self.has_only_recorders and self.now() - self._loop_began_s > _UNPACED_S:
                self._advance_idle_loop(seconds)
            else:
                self._advance_clock(seconds)
                self._publish(rest=True)

    def step(self) -> None:
        with interrupts.deferred(self.simulation), self.lock:
            self._advance_clock(STEP_S)

    def open_socket(self, family: int, kind: int, proto: int) -> socket.socket:
        """Raise `ClusterError`: virtual time has no real sockets."""
        raise ClusterError(_NO_NETWORK)

    def spawn(
        self, argv: Sequence[str], env: Mapping[str, str] | None, cwd: str
    ) -> SpawnedProgram:
        """Raise `ClusterError`: external programs cannot run in virtual time."""
        raise ClusterError(_NO_NETWORK)

    def deliver(self, messages: int, limit_s: float) -> None:
        """Advance the clock until the given number of messages has been delivered.

        Raises `RequestTimeout` if that takes more than `limit_s` seconds of virtual
        time.
        """
        require_outside_callback(self)
        # The lock is nested, so no other thread can interleave.
        with interrupts.deferred(self.simulation), self.lock, self.lock:
            self._restart_ticker(self._publish)
            driver = self.simulation
            count = DeliveryCounter(messages, driver.tap)
            next_tap = driver.tap
            driver.tap = count
            try:
                driver.run(count.ended, limit_s)
            except RequestTimeout as error:
                reason = (
                    f"{messages - count.left} of {messages} messages arrived within "
                    f"{limit_s:g} s of virtual time: give nodes something to say"
                )
                raise RequestTimeout(reason) from error
            finally:
                driver.tap = next_tap
                self._publish()

    def signal(self, host: int, name: str) -> None:
        """Not used: no node is a process here."""
        raise NotImplementedError

    def close(self) -> None:
        """Close the simulation, so that nodes release their resources."""
        if hasattr(self, "simulation"):  # not if the cluster failed before `open`
            self.simulation.close()

    def call_at(self, at_s: float, call: Callable[[], None]) -> NodeTimer:
        with self.lock:
            self._mark_changed()
            scheduler = self.simulation.scheduler
            return scheduler.call_at(max(at_s, scheduler.now_s), call)

    def after_event(self, call: Callable[[], None]) -> None:
        """Register a callback to run after every simulation event."""
        self.simulation.scheduler.after_event = call

    def _advance_clock(self, seconds: float) -> None:
        require_outside_callback(self)
        self._leave_idle_loop()
        self._restart_ticker(self._publish)
        self.simulation.advance(seconds)
        self._publish()

    def _advance_idle_loop(self, seconds: float) -> None:
        """Go on as if the loop were one long call, with fewer frames."""
        require_outside_callback(self)
        ticks = self._ticks if self._is_idle_loop else 0
        self._is_idle_loop = True
        self._restart_ticker(self._publish_in_idle_loop, ticks)
        self.simulation.advance(seconds)
        self._publish_in_idle_loop()

    def _publish_in_idle_loop(self) -> None:
        now_s = self.now()
        max_gap_s = max(_UNPACED_S, _MAX_GAP_SHARE * (now_s - self._loop_began_s))
        is_overdue = now_s - self._idle_polled_s > max_gap_s
        if is_overdue or not self._is_idle_loop:  # a scheduled fault may end the loop
            self._publish()
        else:
            self._publish_if_due()

    def _leave_idle_loop(self) -> None:
        """Publish what the loop has left out, before the run takes a turn."""
        if self._is_idle_loop and self._deferring_thread is not None:
            self._publish()
        self._is_idle_loop = False

    def _restart_ticker(self, publish: Callable[[], None], ticks: int = 0) -> None:
        """Reset the frame interval when a caller starts to advance the clock."""
        if self.simulation.is_running:
            # An invariant inspects nodes after each event, and so after each tick.
            return
        self._ticks = ticks
        if self._ticker is not None:
            self._ticker.cancel()
            self._ticker = None
        self._schedule_tick(publish)

    def _schedule_tick(self, publish: Callable[[], None]) -> None:
        if self._population.telemetry is not None:
            at_s = self.now() + STEP_S * 2 ** (self._ticks // FRAMES_PER_DOUBLING)
            on_tick = partial(self._on_tick, publish)
            self._ticker = self.simulation.scheduler.call_at(at_s, on_tick)

    def _on_tick(self, publish: Callable[[], None]) -> None:
        self._ticks += 1
        publish()
        self._schedule_tick(publish)

    def _publish_if_due(self) -> None:
        """Publish state changes, or leave them to a later frame or to a reader."""
        if time.monotonic() >= self._frame_due_s:
            self._publish()
        else:
            self._deferring_thread = get_ident()

    def _publish(self, *, rest: bool = False) -> None:
        """Publish state changes; include idle nodes periodically or on request."""
        self._deferring_thread = None
        if self._population.telemetry is None:
            return
        began_s = time.monotonic()
        rest |= self._is_idle_loop
        rest |= self.now() - self._idle_polled_s >= IDLE_POLL_S
        if rest:
            self._idle_polled_s = self.now()
        self._on_update(self._population.collect_update(rest=rest))
        ended_s = time.monotonic()
        cost_s = ended_s - began_s
        delay_s = cost_s / _LOOP_SHARE
        if self._is_idle_loop:  # one stall of the process must not leave a long gap
            delay_s = min(cost_s, self._frame_cost_s) / _IDLE_LOOP_SHARE
        self._frame_cost_s = cost_s
        self._frame_due_s = ended_s + min(delay_s, MAX_DELAY_S)

    def _run(self, future: Future[Any], limit_s: float) -> bool:
        require_outside_callback(self)
        self._leave_idle_loop()
        ended: Operation[None] = Operation("wait")
        given_up = False

        def on_end(_: Future[Any]) -> None:
            if not given_up:  # it would stop a later, unrelated wait
                ended.finish(None)

        future.add_done_callback(on_end)
        try:
            self.simulation.run(ended, limit_s)
        except RequestTimeout:
            given_up = True
        return not given_up


class OperationFuture(Future[Any]):
    """A future that wraps an operation and has no internal lock.

    It never blocks: a caller waits for it by advancing virtual time. It is cheaper than
    a real future, and only for the kit's own use; users get a `CallFuture`.
    """

    def __init__(self, operation: Operation[Any], turns: FairRLock) -> None:
        self._operation = operation
        self._fair_lock = turns

    def __repr__(self) -> str:
        return f"<Future, {'finished' if self.done() else 'pending'}>"

    def done(self) -> bool:
        return self._operation.done

    def result(self, timeout: float | None = None) -> Any:
        return self._operation.result

    def exception(self, timeout: float | None = None) -> P2PError | None:
        return self._operation.error

    def add_done_callback(self, fn: Callable[[Future[Any]], object]) -> None:
        with self._fair_lock:  # keeps the operation from finishing concurrently
            self._operation.then(lambda _: fn(self))


# Turns: only one thread at a time advances virtual time.
#
# A notebook cell that simulates an hour must not block the live view's buttons until it
# ends. So a long-running thread periodically yields the lock to waiting threads.


class FairRLock:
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
            waiter = me, Lock()
            waiter[1].acquire()
            self._waiting.append(waiter)
        try:
            # The previous owner releases it at the handoff.
            wait_in_slices(lambda slice_s: waiter[1].acquire(timeout=slice_s), None)
        except BaseException:  # Ctrl-C while waiting
            self._cancel_wait(waiter)
            raise
        return self

    def __exit__(self, kind: Any = None, error: Any = None, trace: Any = None) -> None:
        if error is not None and not self.is_owned:  # Ctrl-C in `yield_to_waiters`
            return
        self._depth -= 1
        if not self._depth:
            with self._lock:
                self._hand_off()

    @property
    def is_owned(self) -> bool:
        """Whether the calling thread holds the lock."""
        return self._owner == get_ident()

    def yield_to_waiters(self) -> None:
        """Yield the lock to waiting threads, unless it is held recursively."""
        if self._waiting and self._depth == 1:
            self.__exit__()
            self.__enter__()

    def _hand_off(self) -> None:
        self._owner = None
        if self._waiting:
            self._owner, wakeup = self._waiting.popleft()
            self._depth = 1
            wakeup.release()

    def _cancel_wait(self, waiter: tuple[int, Lock]) -> None:
        with self._lock:
            if waiter in self._waiting:
                self._waiting.remove(waiter)
            else:  # the lock was just handed to this thread
                self._depth = 0
                self._hand_off()


class ChainedTap:
    """A tap that forwards every call to the next one, if there is one."""

    sends = hears = True
    _next_tap: Tap | None

    def sent(self, node: Node, to: Address, message: Any, data: bytes) -> None:
        """Observe a sent message."""
        if self._next_tap is not None and self._next_tap.sends:
            self._next_tap.sent(node, to, message, data)

    def heard(self, node: Node, sender: Address, message: Any, data: bytes) -> None:
        """Observe a received message, before its node handles it."""
        if self._next_tap is not None and self._next_tap.hears:
            self._next_tap.heard(node, sender, message, data)

    def lost(self, node: Node, peer: Address, data: bytes, reason: str) -> None:
        """Observe a lost message."""
        if self._next_tap is not None:
            self._next_tap.lost(node, peer, data, reason)


class DeliveryCounter(ChainedTap):
    """A tap that finishes an operation after a number of messages has arrived.

    `messages`: the number to wait for. `behind`: the tap to forward all calls to.
    `left`: the number remaining. `ended`: finishes when that reaches zero.
    """

    def __init__(self, messages: int, behind: Tap | None) -> None:
        self.left = messages
        self._next_tap = behind
        self.ended: Operation[None] = Operation("step")

    def heard(self, node: Node, sender: Address, message: Any, data: bytes) -> None:
        super().heard(node, sender, message, data)
        self.left -= 1
        if not self.left:
            self.ended.finish(None)
