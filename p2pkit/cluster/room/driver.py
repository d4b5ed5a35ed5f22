"""The driver on a student's laptop: it runs her class, and records its effects.

Her node has no socket and no clock. It gets one input at a time from its seat, and the
`Population` that runs it is that of any cluster, so her class behaves as it does there.
"""

import random
from collections import deque
from collections.abc import Callable, Iterator
from itertools import chain, count, islice
from typing import Any

from p2pkit.cluster.room import frames
from p2pkit.cluster.room.values import dump_value
from p2pkit.cluster.telemetry.standing import StandingWork
from p2pkit.core import (
    Address,
    Contact,
    Crashed,
    Dropped,
    Event,
    LocalProtocolError,
    Node,
    Record,
    RemoteProtocolError,
)
from p2pkit.core.driver import VIA_TIMER, NodeTimer
from p2pkit.core.error_reports import running_line
from p2pkit.core.value_text import is_address
from p2pkit.introspection.attributes import note_initial_attributes
from p2pkit.introspection.user_code import is_user_file
from p2pkit.untrusted.effects import Emitted, Sent, TimerCanceled, TimerSet
from p2pkit.untrusted.values import NotSerializable

MAX_IMMEDIATE_TIMERS = 100
"""How many timers without a delay run after one input; others go through the seat."""


class RoomLimit(Exception):
    """A node has exceeded a bound of the room, which crashes it."""


class GuestNode(Node):
    """A node whose address belongs to its seat."""

    _crashes_on = BaseException  # such as `SystemExit`, which would end the thread

    def _release_address(self, *, abrupt: bool) -> None:
        pass


class GuestDriver:
    """The driver of one node, whose `Context` it also is.

    `on_event` gets the records that stay on this laptop: crashes and drops.
    """

    confined = None
    sends = hears = False

    def __init__(
        self, start: frames.Start, me: Contact, on_event: Callable[[Record], None]
    ) -> None:
        self.me = me
        self.seed = start.seed
        self.epoch_s = start.epoch_s
        self.rng = random.Random(start.seed)
        self.tap: Any = self  # for `on_wake`
        self.on_record: Any = self._on_record
        self._on_event = on_event
        self._node = GuestNode(self, "your node", me)
        self._input = frames.Input(start)
        self._numbers = count(1)
        self._timers: dict[int, NodeTimer] = {}  # that the seat has
        self._due_s: dict[int, float] = {}  # of those, on the monotonic clock
        self._immediate: deque[NodeTimer] = deque()
        self._effects: list[frames.GuestEffect] = []
        self._standing = StandingWork()
        self._cause = 0  # of the latest effect
        self._outputs = self._output_bytes = 0
        self._is_rejected = False

    def add(self, name: str, kind: Any, _: Address, config: Any, **__: Any) -> Node:
        """Make the node, for `Population`."""
        self._encode = kind.codec.encode
        self._decode = kind.codec.decode
        self._node.name = name
        self._node.protocol = kind(self, config)
        note_initial_attributes(self._node.protocol)
        return self._node

    # The context.

    def now(self) -> float:
        """Return the seat's time when the present input arose."""
        return self._input.now_s

    def monotonic(self) -> float:
        """Return the seat's monotonic time when the present input arose."""
        return self._input.monotonic_s

    def send(self, to: Address | Contact, message: Any) -> None:
        """Have the seat send a message."""
        if isinstance(to, Contact):
            to = to.address
        if not is_address(to):
            reason = f"cannot send to {to!r}: give a peer's address"
            raise TypeError(reason)
        data = self._encode(message)
        self._count_output(data)
        self.record(Sent((to[0], to[1]), data))

    def after(self, delay_s: float, call: Callable[[], None]) -> NodeTimer:
        """Schedule a callback; the seat keeps the time, unless there is no delay."""
        if len(self._timers) + len(self._immediate) >= frames.MAX_TIMERS:
            self._cancel_timers()
        if len(self._timers) + len(self._immediate) >= frames.MAX_TIMERS:
            reason = f"a room allows a node {frames.MAX_TIMERS:,} timers at a time"
            raise RoomLimit(reason)
        timer = NodeTimer(call, self._node, self._node.cause)
        if delay_s > 0:
            self._set_timer(timer, min(float(delay_s), frames.MAX_DELAY_S))
        else:
            self._immediate.append(timer)
        return timer

    def emit(self, event: Event) -> None:
        """Report an event to the room's trace."""
        self._node.emit(event)

    def bind(self, *_: object) -> None:
        """Refuse an extra socket."""
        reason = "a node in a room has one socket, and cannot bind another"
        raise LocalProtocolError(reason)

    # Inputs.

    def begin(self, frame: frames.Input) -> None:
        """Take the clocks and the cause of the next input."""
        self._input = frame
        self._node.cause = self._cause = frame.cause

    def deliver(self, sender: Address, data: bytes) -> None:
        """Pass a message to the node."""

        def receive() -> None:
            try:
                self._node.protocol.receive(sender, self._decode(data))
            except RemoteProtocolError:
                self._is_rejected = True

        self._node.guard(receive)

    def fire(self, number: int) -> None:
        """Run a timer, unless it was canceled meanwhile."""
        if (timer := self._timers.pop(number, None)) is not None:
            del self._due_s[number]
            timer.fire()

    def set_timers_again(self, min_delay_s: float) -> None:
        """Give a new seat the node's timers, in their order."""
        for number in sorted(self._due_s, key=self._due_s.__getitem__):
            delay_s = max(self._due_s[number] - self.monotonic(), min_delay_s)
            self.record(TimerSet(number, min(delay_s, frames.MAX_DELAY_S)))

    def finish(self) -> frames.Answer:
        """Run the timers without a delay, and return the answer to the input."""
        for _ in range(MAX_IMMEDIATE_TIMERS):
            if self._immediate:
                self._immediate.popleft().fire()
        self._cancel_timers()
        while self._immediate:
            self._node.cause = self._immediate[0]._cause
            self._set_timer(self._immediate.popleft(), 0.0)
        running = chain(*(tasks.waiting_causes() for tasks in self._node._tasks))
        standing = self._standing.waiting([self._node], self._timers.values())
        standing_causes = dict.fromkeys(work.cause for work in standing)
        answer = frames.Answer(
            self._effects,
            self._is_rejected,
            list(islice(dict.fromkeys(running), frames.MAX_WAITS)),
            dict(self._shared_timers()),
            list(islice(standing_causes, frames.MAX_WAITS)),
        )
        self._effects = []
        self._outputs = self._output_bytes = 0
        self._is_rejected = False
        return answer

    def waiting_line(self, verb: str) -> str:
        """Return where her code of the latest call of a method waits, in any thread."""
        running = [task for tasks in self._node._tasks for task in list(tasks.running)]
        for task in reversed(running):
            frame = task.coroutine.cr_frame
            is_call = task.is_public and task.verb == verb
            if is_call and frame and is_user_file(frame.f_code.co_filename):
                return running_line(frame)
        return ""

    # Effects.

    def record(self, effect: frames.GuestEffect) -> None:
        """Add an effect to the answer, under the node's present cause."""
        if self._node.cause != self._cause:
            self._cause = self._node.cause
            self._effects.append(frames.WorksFor(self._cause))
        self._effects.append(effect)

    def on_wake(self, node: Node, own: int, kind: Any) -> int:
        """Return a new cause for a task, as a cause log does."""
        number = frames.CAUSE_STEP * next(self._numbers) + frames.CAUSE_STEP // 2
        self.record(frames.Woken(number, own, kind))
        return number | node.cause & VIA_TIMER

    def _on_record(self, record: Record) -> None:
        if isinstance(record.event, Crashed | Dropped):
            self._on_event(record)
            return
        try:
            data = dump_value(record.event, frames.MAX_VALUE_BYTES)
        except NotSerializable:
            what = (
                f"an event {type(record.event).__name__} that is too large for a room"
            )
            self._node.emit(Dropped(what, "emit less at once"))
            return
        self._count_output(data)
        self.record(Emitted(data))

    def _count_output(self, data: bytes) -> None:
        self._outputs += 1
        self._output_bytes += len(data)
        is_too_long = self._output_bytes > frames.MAX_OUTPUT_BYTES
        if self._outputs > frames.MAX_OUTPUTS or is_too_long:
            reason = (
                f"a room allows a node {frames.MAX_OUTPUTS:,} messages and events, or "
                f"{frames.MAX_OUTPUT_BYTES >> 10} KiB, for one call, message or timer"
            )
            raise RoomLimit(reason)

    def _set_timer(self, timer: NodeTimer, delay_s: float) -> None:
        number = next(self._numbers)
        self._timers[number] = timer
        self._due_s[number] = self.monotonic() + delay_s
        self.record(TimerSet(number, delay_s))

    def _cancel_timers(self) -> None:
        """Tell the seat of the timers that the node has canceled."""
        self._immediate = deque(timer for timer in self._immediate if timer.call)
        for number, timer in list(self._timers.items()):
            if timer.is_canceled:
                del self._timers[number]
                del self._due_s[number]
                self._effects.append(TimerCanceled(number))

    def _shared_timers(self) -> Iterator[tuple[int, list[tuple[int, float]]]]:
        for number, timer in self._timers.items():
            if timer._serves is not None:
                waits = list(islice(timer._serves(), frames.MAX_WAITS))
                if waits != [(timer._cause, 0.0)]:
                    yield number, waits
