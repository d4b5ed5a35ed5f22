"""Playback: segments go to the player in order, each with a deadline.

What it shows: a download may be late, a live stream may not. The buffer drains in real
time and is filled a segment at a time. When it is empty the viewer stalls, and lags
that much further behind from then on. A segment that misses its deadline is skipped, so
that playback continues.
Source: RFC 8216 (HTTP Live Streaming), section 6.3.3. The playhead here is a model: a
real player keeps its own buffer.
Read next: ``mesh.py``.
"""

from collections.abc import Callable

from p2pkit.core import Context, Event
from p2pkit.systems.streaming.protocol.buffer import Buffer, Segment
from p2pkit.systems.streaming.protocol.messages import FULL_MASK, WINDOW, StreamConfig


class Buffered(Event, frozen=True):
    """A segment is complete; it plays after the `buffer_s` seconds ahead of it."""

    number: int
    buffer_s: float
    duration_s: float


class Stalled(Event, frozen=True):
    """Playback stalled: this segment is due but incomplete."""

    number: int


class Skipped(Event, frozen=True):
    """`count` segments, starting at `number`, missed their deadline."""

    number: int
    count: int


class Playback:
    """The playhead of one node; `on_segment` is called with each segment to play."""

    def __init__(self, ctx: Context, config: StreamConfig, buffer: Buffer) -> None:
        self.ctx = ctx
        self.config = config
        self.buffer = buffer
        self.on_segment: Callable[[Segment], None] = lambda _: None
        self.playhead = 0  # the first segment not yet given to the player
        # Buffer underrun time; None unless playing
        self.underrun_s: float | None = None
        self.delay_s = 0.0  # how far it is behind the source
        self.stalls = 0
        self.is_stalled = False

    @property
    def buffer_s(self) -> float:
        """Seconds of playback left in the buffer."""
        if self.underrun_s is None:
            return 0.0
        return max(0.0, self.underrun_s - self.ctx.now())

    def advance(self) -> None:
        """Play complete segments, skip overdue ones, and detect stalls."""
        if self.underrun_s is not None and not self.buffer_s and not self.is_stalled:
            self.stalls = self.stalls + 1
            self.is_stalled = True
            self.ctx.emit(Stalled(self.playhead))
        self._skip_to(self.buffer.window.start)
        for segment in self.buffer.since(self.playhead):
            if self._is_overdue(segment):
                self._skip_to(segment.number + (segment.mask != FULL_MASK))
            if segment.number == self.playhead and segment.mask == FULL_MASK:
                self._play(segment)

    def is_late(self, segment: Segment) -> bool:
        """Return whether one more request timeout would miss the deadline."""
        return self._time_left_s(segment) < self.config.patience_s

    def _is_overdue(self, segment: Segment) -> bool:
        return self._time_left_s(segment) < 0

    def _time_left_s(self, segment: Segment) -> float:
        allowed_s = segment.header.duration_s + self.config.deadline_s
        return segment.announced_s + allowed_s - self.ctx.now()

    def _skip_to(self, number: int) -> None:
        if number > self.playhead:
            self.ctx.emit(Skipped(self.playhead, number - self.playhead))
            self.playhead = number

    def _play(self, segment: Segment) -> None:
        now_s = self.ctx.now()
        duration_s = segment.header.duration_s
        # Bounded, since a slow clock would let the delay grow indefinitely.
        wait_s = min(self.buffer_s, self.config.buffer_s + WINDOW * duration_s)
        if self.underrun_s is None:
            wait_s = self.config.buffer_s
        self.playhead = segment.number + 1
        self.is_stalled = False
        self.underrun_s = None
        if segment.header.size:
            self.underrun_s = now_s + wait_s + duration_s
            self.delay_s = now_s + wait_s - segment.created_s
            self.ctx.emit(Buffered(segment.number, wait_s, duration_s))
        self.on_segment(segment)
