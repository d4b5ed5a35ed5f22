"""The room's end of one guest's connection: a window of inputs, and a budget.

Nothing here waits for a guest. Its inputs queue up, and its messages are dropped when
that queue is full, as in a socket's buffer. A guest that says much is read more slowly.
"""

import asyncio
import time
from collections import Counter, deque
from collections.abc import Callable, Iterator
from typing import NamedTuple

from p2pkit.cluster.room import frames
from p2pkit.cluster.room.frames import Answer, Deliver, Input, Leave, Report, Request
from p2pkit.core import Address, P2PError
from p2pkit.untrusted.effects import Emitted, Sent
from p2pkit.untrusted.values import truncate

WINDOW = 32
"""Maximum inputs that were sent and are not answered."""

MAX_QUEUED = 1_000
MAX_QUEUED_PER_SENDER = 128
"""Maximum messages that wait for one guest, in all and from one node."""

MAX_BACKLOG = 5_000
"""Maximum inputs of all kinds that wait for one guest."""

MAX_UNREAD_BYTES = 4 << 20
"""Maximum bytes that a guest may leave unread."""

OUTPUTS_HZ = 500
BURST_S = 4.0
"""The rate of messages and events at which a guest is read, and what it may save up."""

MAX_SHARE = 0.25
"""The share of the room's time at which a guest is read, if her frames are costly."""

# The cost of everything else, as a number of messages
_FRAME_COST = 0.25
_EFFECT_COST = 0.125
_REQUEST_COST = 5
_BYTES_PER_MESSAGE = 4_000

_SLOWED = (
    f"your node exceeds the room's rate of {OUTPUTS_HZ} messages a second, so it is "
    "slowed down, and may miss messages"
)


class LimitExceeded(P2PError):
    """A guest has broken a bound or a rule of the room; the text is for her."""


class GuestSilent(LimitExceeded):
    """A guest has not answered for too long, which may be the network's fault."""


class _Pending(NamedTuple):
    input: Input
    on_answer: Callable[[Answer], None] | None


class Connection:
    """One admitted guest's connection; `number` tells it from her earlier ones.

    `dismissal` is the reason why the room has ended it for good, if it has.
    `absence` says why her node is down once it has ended; see `members.ABSENCES`.
    `is_busy`: her laptop says that her class, not the network, holds up the answer.
    """

    def __init__(self, writer: asyncio.StreamWriter, number: int) -> None:
        self.number = number
        self.is_open = True
        self.dismissal = ""
        self.absence = "away"
        self.is_busy = False
        self._writer = writer
        self._queued: deque[_Pending] = deque()
        self._queued_from = Counter[Address]()
        self._unanswered: deque[_Pending] = deque()
        self._silent_heartbeats = 0
        self._paid_until_s = 0.0
        self._is_paying_for_answer = False  # the room, not she, is then slow
        self._notices: set[str] = set()

    def has_room_for(self, sender: Address) -> bool:
        """Return whether a message from this node may be queued."""
        has_share = self._queued_from[sender] < MAX_QUEUED_PER_SENDER
        return has_share and len(self._queued) < MAX_QUEUED

    def send(
        self, frame: Input, on_answer: Callable[[Answer], None] | None = None
    ) -> None:
        """Queue an input, and send it as soon as the window allows."""
        if self.is_open:
            if isinstance(frame.task, Deliver):
                self._queued_from[frame.task.sender] += 1
            self._queued.append(_Pending(frame, on_answer))
            self._fill_window()

    def notify(self, text: str) -> None:
        """Show the student a warning, unless she has had it."""
        if text not in self._notices:
            self._notices.add(text)
            self.send(Input(frames.Notice(text)))

    def pending_causes(self) -> Iterator[int]:
        """Yield the causes of the inputs that have no answer yet."""
        for pending in (*self._unanswered, *self._queued):
            yield pending.input.cause

    def beat(self) -> None:
        """Send a heartbeat if it is needed; raise `LimitExceeded` if she is silent."""
        if self._writer.transport.get_write_buffer_size() > MAX_UNREAD_BYTES:
            reason = "your laptop does not read what the room sends"
            raise LimitExceeded(reason)
        if len(self._queued) > MAX_BACKLOG:
            reason = f"more than {MAX_BACKLOG:,} timers and calls wait for your node"
            raise LimitExceeded(reason)
        if not self._is_paying_for_answer:
            self._silent_heartbeats += 1
        if self._silent_heartbeats > frames.SILENT_HEARTBEATS:
            silent_s = frames.SILENT_HEARTBEATS * frames.HEARTBEAT_S
            reason = f"your node has not answered for {silent_s:g} s"
            raise GuestSilent(reason)
        if not self._unanswered:
            self.send(Input(frames.Heartbeat()))

    def dismiss(
        self, reason: str, *, is_expected: bool = False, absence: str = "away"
    ) -> None:
        """End the session; the guest then closes the connection."""
        if self.is_open:
            self.absence = absence
            self.dismissal = truncate(reason, 1000)
            self._end(frames.Dismissed(self.dismissal, is_expected))

    def suspend(self, reason: str) -> None:
        """End the connection, and let the guest come back on another."""
        if self.is_open:
            self._end(frames.Suspended(reason))

    def _end(self, last: frames.Frame) -> None:
        self.is_open = False
        self._queued.clear()
        self._unanswered.clear()
        self._write(last)

    async def serve(
        self,
        reader: asyncio.StreamReader,
        on_report: Callable[[Report], None],
        on_request: Callable[[Request], None],
    ) -> None:
        """Read the guest's frames, until it ends, gives up its seat or is dismissed.

        Raises what `read_frame` and the handlers raise.
        """
        while True:
            frame, size_bytes = await frames.read_frame(
                reader, frames.decode_from_guest
            )
            if not self.is_open or isinstance(frame, Leave):
                return
            if isinstance(frame, frames.Ended):
                reason = "your node has ended"
                self.dismiss(reason, is_expected=True, absence=frame.absence)
                return
            began_s = time.thread_time()
            if isinstance(frame, Answer):
                self._on_answer(frame)
            elif isinstance(frame, Report):
                on_report(frame)
            elif isinstance(frame, frames.Busy):
                self.is_busy = True
            else:
                on_request(frame)
            cost = _cost_of(frame) + size_bytes / _BYTES_PER_MESSAGE
            took_s = time.thread_time() - began_s
            self._is_paying_for_answer = isinstance(frame, Answer)
            await self._pay(max(cost, took_s / MAX_SHARE * OUTPUTS_HZ))
            self._is_paying_for_answer = False

    def _on_answer(self, answer: Answer) -> None:
        if not self._unanswered:
            reason = "your laptop has answered an input that the room did not send"
            raise LimitExceeded(reason)
        if _count_outputs(answer) > frames.MAX_OUTPUTS:
            reason = f"your node sends over {frames.MAX_OUTPUTS:,} messages at once"
            raise LimitExceeded(reason)
        self._silent_heartbeats = 0
        self.is_busy = False
        on_answer = self._unanswered.popleft().on_answer
        if on_answer is not None:
            on_answer(answer)
        self._fill_window()

    async def _pay(self, messages: float) -> None:
        """Wait until the budget covers a frame, and at least for the others' turn."""
        now_s = time.monotonic()
        start_s = max(self._paid_until_s, now_s - BURST_S)
        self._paid_until_s = start_s + messages / OUTPUTS_HZ
        is_behind = len(self._unanswered) == WINDOW or self._paid_until_s > now_s + 0.5
        if self._paid_until_s > now_s and is_behind:
            self.notify(_SLOWED)
        await asyncio.sleep(max(0.0, self._paid_until_s - now_s))

    def _fill_window(self) -> None:
        while self._queued and len(self._unanswered) < WINDOW:
            pending = self._queued.popleft()
            if isinstance(task := pending.input.task, Deliver):
                self._queued_from[task.sender] -= 1
            self._unanswered.append(pending)
            self._write(pending.input)

    def _write(self, frame: frames.Frame) -> None:
        if not self._writer.is_closing():
            self._writer.write(frames.pack(frame))


def _count_outputs(answer: Answer) -> int:
    return sum(isinstance(effect, Sent | Emitted) for effect in answer.effects)


def _cost_of(frame: frames.Frame) -> float:
    if isinstance(frame, Answer):
        return _FRAME_COST + _count_outputs(frame) + _EFFECT_COST * len(frame.effects)
    return _REQUEST_COST if isinstance(frame, Request) else _FRAME_COST
