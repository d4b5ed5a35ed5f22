"""Requests over datagrams: transaction ids, retransmission and timeouts.

A datagram may be lost, so a request is retransmitted every `resend_s` until `timeout_s`
has passed. The first retransmission marks the peer as *slow*, so a caller that limits
its requests in flight can give that slot to another peer. A reply to any transmission
is accepted until the deadline.

A node that sends faster than its uplink delays its own requests, retransmits them, and
so delays them more. A *congestion window* prevents this collapse: it limits the bytes
in flight, and further requests wait in order. Their timeouts start when they are sent.
Unlike TCP's, this window does not react to silence, which usually means that a peer has
left. It reacts to *queueing delay*: the time by which a round trip exceeds the shortest
one to the same peer. So distance alone does not shrink it. Two replies to one request
show that it was delayed rather than lost, and then retransmissions wait longer too.
Source: V. Jacobson, "Congestion Avoidance and Control", SIGCOMM 1988; RFC 6817
(LEDBAT) for queueing delay.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from heapq import heappop, heappush
from math import inf
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from p2pkit.core.addresses import Address
from p2pkit.core.driver import monotonic_of
from p2pkit.core.recent import Recent

if TYPE_CHECKING:
    from p2pkit.core.context import Context, Timer

_EARLY_RESENDS = 8  # at 30 % loss each way, 9 transmissions all fail 2 times in 1000
_SLOWEST_BYTES_PER_S = 7000  # 56 kbit/s
_MIN_WINDOW_BYTES = 3000  # what that uplink carries in less than half a second
_TARGET_S = 0.2  # the queueing delay up to which the window grows
_MAX_GROWTH = 64  # of the window in one round trip
_CAUTIOUS_GAIN = 0.25  # the growth in one round trip, soon after a long queue
_BUCKET_BYTES = 1500  # what a rate limiter lets pass at once
_BURST_S = 0.01  # requests that are sent within this time queue behind each other
_QUERY_BYTES = 200  # a request up to this size carries no value
_MAX_FIRST_BURST_S = 4.5  # that uplink sends the first queries of 70 lookups in this
_MAX_QUEUE_S = 10.0  # that uplink empties a buffer of 64 KiB in this time
_MAX_PEERS = 1024  # whose shortest round trip is remembered
_MAX_LATE = 64  # ended requests for which a further reply is recognized


class PendingRequest(Struct):
    """A request awaiting its reply."""

    to: Address
    message: Any
    deadline_s: float
    on_reply: Callable[[Any], None]
    on_failure: Callable[[], None]
    on_slow: Callable[[], None] | None
    sends: int | None
    early_s: float | None = None
    resends: int = 0
    cause: int = 0  # one timer serves all requests, so each keeps its own cause
    size_bytes: int = 0
    sent_s: float = inf  # infinite while it waits for room in the window
    first_resend_s: float = 0.0  # the peer may be reported as slow before this time
    number: int = 0  # in the order of first transmissions
    flight_bytes: int = 0  # unanswered when it was sent, including itself
    burst_bytes: int = 0  # of those, the ones that were sent at the same moment


class _Window:
    """The congestion window: how many bytes of requests may be unanswered.

    A reply is *late* after `resend_s`. Evidence of congestion holds for `timeout_s`.
    """

    def __init__(self, resend_s: float, timeout_s: float) -> None:
        self._resend_s = resend_s
        self._timeout_s = timeout_s
        self._limit_bytes: float = _MIN_WINDOW_BYTES
        self._fresh_bytes = 0  # of the requests that were sent once
        self._slow_bytes = 0  # of those whose first retransmission was due
        self._late_s: Recent[bytes, float] = Recent(_MAX_LATE)  # times taken, by id
        self._delay_s = self._congested_until_s = 0.0
        self._base_s: dict[Address, float] = {}  # the shortest round trip to each peer
        self._queue_s = 0.0  # the latest queueing delay
        self._shortest_s = inf  # to any peer
        self._prompt_s = 0.0  # when a reply last showed a short queue
        self._is_untested = True  # until a reply shows how a full window fares
        self._cautious_until_s = 0.0  # it grows slowly after it has shrunk
        self._is_draining = False
        self._idle_since_s = 0.0
        self._burst_s = -inf  # when the latest burst began
        self._burst_bytes = 0
        self._answered = 0  # the highest number of an answered request
        self._answered_s = -inf

    def delay_s(self, now: float) -> float:
        """Return the round-trip time during congestion, and otherwise 0."""
        return self._delay_s if now < self._congested_until_s else 0.0

    def has_room(self, request: PendingRequest, now: float) -> bool:
        """Return whether a request may be sent.

        Slow requests count only during congestion, when they are probably in a queue.
        Otherwise their peers are probably gone, and must not block the others. Queries
        may exceed an untested window by what the slowest uplink sends in time: a lookup
        can be over in the one round trip that the window needs to grow.
        """
        queued_bytes = self._slow_bytes if now < self._congested_until_s else 0
        used_bytes = self._fresh_bytes + queued_bytes
        if self._is_draining:
            return not used_bytes
        if used_bytes < self._limit_bytes:
            return True
        if not self._is_untested or request.size_bytes > _QUERY_BYTES:
            return False
        spare_s = min(self._timeout_s - self._resend_s, _MAX_FIRST_BURST_S)
        return self._fresh_bytes + self._slow_bytes < spare_s * _SLOWEST_BYTES_PER_S

    def is_roomy(self) -> bool:
        """Return whether the window has grown far beyond what is in flight."""
        quarter_bytes = self._limit_bytes / 4
        used_bytes = self._fresh_bytes + self._slow_bytes
        return quarter_bytes > _MIN_WINDOW_BYTES and quarter_bytes > used_bytes

    def is_nearly_empty(self) -> bool:
        """Return whether so little is in flight that it hardly delays a request."""
        return self._fresh_bytes + self._slow_bytes <= _MIN_WINDOW_BYTES / 2

    def queued_until_s(self, request: PendingRequest) -> float:
        """Return the time before which a request's silence may be due to our uplink.

        It has left once a later one is answered. Until then it is presumed queued while
        earlier ones are being answered, or if it was sent beyond the window.
        """
        has_left = request.resends or request.number < self._answered
        if has_left or request.flight_bytes <= _BUCKET_BYTES:
            return -inf
        left_s = self._answered_s
        excess_bytes = request.flight_bytes - request.size_bytes - self._limit_bytes
        if excess_bytes > 0:
            queue_s = min(excess_bytes / _SLOWEST_BYTES_PER_S, _MAX_QUEUE_S)
            left_s = max(left_s, request.sent_s + queue_s)
        return left_s + self._resend_s

    def on_send(self, request: PendingRequest, now: float) -> None:
        """Record a request's first transmission."""
        if self._is_draining or not (self._fresh_bytes or self._slow_bytes):
            self._restart(now)
        if now - self._burst_s > _BURST_S:
            self._burst_s = now
            self._burst_bytes = 0
        self._burst_bytes += request.size_bytes
        self._fresh_bytes += request.size_bytes
        request.flight_bytes = self._fresh_bytes + self._slow_bytes
        request.burst_bytes = min(self._burst_bytes, request.flight_bytes)

    def on_slow(self, request: PendingRequest) -> None:
        """Record that a request's first retransmission is due."""
        self._fresh_bytes -= request.size_bytes
        self._slow_bytes += request.size_bytes

    def on_reply(
        self, tid: bytes, request: PendingRequest, now: float, *, is_full: bool
    ) -> None:
        """Grow the window after a short queueing delay; shrink it after a long one."""
        took_s = now - request.sent_s
        self.on_end(tid, request, now)
        if took_s > self._resend_s and not request.resends:
            self.on_delayed(tid, now)
        was_lost = request.resends and request.number < self._answered
        if request.number > self._answered:
            self._answered = request.number
        self._answered_s = now
        if request.flight_bytes >= _MIN_WINDOW_BYTES or is_full:
            self._is_untested = False
        queue_s = self._measure_queue_s(request.to, took_s)
        if queue_s < _TARGET_S:
            self._prompt_s = now
            if is_full or request.burst_bytes >= _MIN_WINDOW_BYTES:
                self._grow(request, now, is_full=is_full)
        elif queue_s > 2 * _TARGET_S and (self.delay_s(now) or not was_lost):
            self._shrink(request, now)
        # A lasting delay may be a longer path. Only an empty window can tell.
        self._is_draining = is_full and now - self._prompt_s > _MAX_QUEUE_S

    def on_end(self, tid: bytes, request: PendingRequest, now: float) -> None:
        """Record that a request was answered or has failed."""
        if request.resends:
            self._slow_bytes -= request.size_bytes
        else:
            self._fresh_bytes -= request.size_bytes
        self._idle_since_s = now
        took_s = now - request.sent_s
        if took_s > self._resend_s:
            self._late_s.put(tid, took_s)

    def on_delayed(self, tid: bytes, now: float) -> None:
        """Record that a request that has ended was not lost; if late, it was queued."""
        if took_s := self._late_s.pop(tid, None):
            self._delay_s = max(took_s, (took_s + self.delay_s(now)) / 2)
            self._congested_until_s = now + self._timeout_s

    def _grow(self, request: PendingRequest, now: float, *, is_full: bool) -> None:
        """Grow a full window in each round trip, and any by what a burst has shown."""
        is_cautious = now < self._cautious_until_s
        if is_full:
            gain = _CAUTIOUS_GAIN if is_cautious else 1.0
            factor = 1 + gain * (1 - self._queue_s / _TARGET_S)
            self._limit_bytes = max(self._limit_bytes, factor * request.flight_bytes)
        if request.burst_bytes >= _MIN_WINDOW_BYTES and not is_cautious:
            queue_s = now - request.sent_s - self._shortest_s
            factor = _TARGET_S / max(queue_s, _TARGET_S / _MAX_GROWTH)
            fitting_bytes = factor * (request.burst_bytes - _BUCKET_BYTES)
            self._limit_bytes = max(self._limit_bytes, fitting_bytes)

    def _shrink(self, request: PendingRequest, now: float) -> None:
        """Choose the window that has the target delay at this request's throughput."""
        took_s = now - request.sent_s
        bytes_per_s = request.flight_bytes / took_s
        fitting_bytes = bytes_per_s * (took_s - self._queue_s + _TARGET_S)
        smaller_bytes = min(self._limit_bytes, fitting_bytes)
        self._limit_bytes = max(smaller_bytes, _MIN_WINDOW_BYTES)
        self._cautious_until_s = now + self._timeout_s

    def _measure_queue_s(self, peer: Address, took_s: float) -> float:
        """Record a round trip, and return its queueing delay.

        The first reply of a peer is taken to have queued as long as the one before.
        """
        if took_s < self._shortest_s:
            self._shortest_s = took_s
        base_s = self._base_s.get(peer)
        if base_s is None:
            base_s = max(self._shortest_s, took_s - self._queue_s)
            if len(self._base_s) < _MAX_PEERS:
                self._base_s[peer] = base_s
        elif took_s < base_s:
            base_s = self._base_s[peer] = took_s
        self._queue_s = took_s - base_s
        return self._queue_s

    def _restart(self, now: float) -> None:
        """Forget what may be outdated, as the first request enters an empty window."""
        if self._is_draining or not self.delay_s(now):
            self._base_s.clear()
            self._shortest_s = inf
            self._queue_s = 0.0
            self._prompt_s = now
            self._is_draining = False
        if now - self._idle_since_s > self._resend_s:
            self._limit_bytes = _MIN_WINDOW_BYTES
            self._is_untested = True


class Requests:
    """A node's pending requests, with retransmission and timeouts.

    Parameters
    ----------
    ctx : Context
        The node's driver.
    resend_s, timeout_s : float
        The retransmission interval and the timeout, in seconds.
    limit : int
        Maximum pending requests; a further one fails immediately.
    size_of : callable, optional
        Returns a message's approximate size in bytes, for the congestion window.
        Default: no window, so every request is sent at once.
    """

    def __init__(
        self,
        ctx: Context,
        *,
        resend_s: float,
        timeout_s: float,
        limit: int = 4096,
        size_of: Callable[[Any], int] | None = None,
    ) -> None:
        self.ctx = ctx
        self.limit = limit
        self._monotonic = monotonic_of(ctx)
        self.resend_s = resend_s
        self.timeout_s = timeout_s
        self._pending: dict[bytes, PendingRequest] = {}
        self._size_of = size_of
        self._window = _Window(resend_s, timeout_s)
        self._waiting: deque[tuple[bytes, float]] = deque()  # transaction id, timeout
        # A heap of (time, order of entry, transaction id); one timer serves its head.
        self._due: list[tuple[float, int, bytes]] = []
        self._order = 0  # the model checker pickles this, which a `count` forbids
        self._timer: Timer | None = None
        self._node: Any = None  # the driver's node, known once a timer is set

    def __len__(self) -> int:
        return len(self._pending)

    def __iter__(self) -> Iterator[PendingRequest]:
        return iter(self._pending.values())

    @property
    def full(self) -> bool:
        """Whether the limit of pending requests is reached."""
        return len(self._pending) >= self.limit

    def ask(
        self,
        to: Address,
        make: Callable[[bytes], Any],
        on_reply: Callable[[Any], None],
        on_failure: Callable[[], None],
        on_slow: Callable[[], None] | None = None,
        sends: int | None = None,
        early_s: float | None = None,
        timeout_s: float | None = None,
    ) -> None:
        """Send a request; exactly one of `on_reply` and `on_failure` will be called.

        Parameters
        ----------
        to : Address
            The destination; replies from other addresses are ignored.
        make : callable
            Builds the message from its transaction id, 4 bytes that are hard to guess.
        on_reply, on_failure, on_slow : callable
            Called with the reply; on timeout; and when the first retransmission is due.
        sends : int, optional
            Maximum number of transmissions. Default: repeat until the timeout.
        early_s : float, optional
            The interval of the first eight retransmissions, for a caller that knows
            the round-trip time. Default: `resend_s`.
        timeout_s : float, optional
            This request's own timeout.
        """
        ctx = self.ctx
        if len(self._pending) >= self.limit:
            ctx.after(0.0, on_failure)
            return
        now = self._monotonic()
        tid = ctx.rng.getrandbits(32).to_bytes(4, "big")
        while tid in self._pending:
            tid = ctx.rng.getrandbits(32).to_bytes(4, "big")
        message = make(tid)
        timeout_s = timeout_s or self.timeout_s
        pending = self._pending[tid] = PendingRequest(
            to, message, inf, on_reply, on_failure, on_slow, sends, early_s
        )
        if self._size_of is not None:
            pending.size_bytes = self._size_of(message)
        if self._waiting or not self._window.has_room(pending, now):
            self._waiting.append((tid, timeout_s))
        else:
            self._send(tid, pending, timeout_s, now)
        if self._node is not None:
            pending.cause = self._node.cause

    def settle(self, sender: Address, tid: bytes) -> PendingRequest | None:
        """Remove the pending request that `tid` from `sender` answers, if any."""
        pending = self._pending.get(tid)
        if pending is None:
            self._window.on_delayed(tid, self._monotonic())
            return None
        if pending.to != sender or pending.sent_s == inf:
            return None
        del self._pending[tid]
        if pending.size_bytes:
            now = self._monotonic()
            self._window.on_reply(tid, pending, now, is_full=bool(self._waiting))
            if self._waiting:
                self._send_waiting(now)
        return pending

    def stop(self) -> None:
        """Discard all pending requests without running their callbacks."""
        self._pending.clear()
        self._waiting.clear()
        self._due.clear()
        self._window = _Window(self.resend_s, self.timeout_s)
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _is_congested(self) -> bool:
        """Return whether a request that seemed lost has lately proved to be delayed."""
        return bool(self._window.delay_s(self._monotonic()))

    def _send(
        self, tid: bytes, pending: PendingRequest, timeout_s: float, now: float
    ) -> None:
        """Transmit a request for the first time, and start its timeout."""
        pending.sent_s = now
        pending.deadline_s = now + timeout_s
        self._order += 1
        if pending.size_bytes:
            pending.number = self._order
            self._window.on_send(pending, now)
        first_s = min(self._interval_s(pending, now), timeout_s)
        pending.first_resend_s = now + first_s
        if pending.on_slow is not None and self._window.is_roomy():
            first_s = min(first_s, pending.early_s or self.resend_s)
        heappush(self._due, (now + first_s, self._order, tid))
        if self._due[0][2] is tid:
            if self._timer is not None:
                self._timer.cancel()
            self._timer = self.ctx.after(first_s, self._on_due)
            self._node = self._node or getattr(self._timer, "_node", None)
        self.ctx.send(pending.to, pending.message)

    def _send_waiting(self, now: float) -> None:
        """Send the requests for which the window has room, each with its own cause."""
        node = self._node
        cause = node and node.cause
        while self._waiting:
            tid, timeout_s = self._waiting[0]
            pending = self._pending[tid]
            if not self._window.has_room(pending, now):
                break
            self._waiting.popleft()
            if node is not None:
                node.cause = pending.cause
            self._send(tid, pending, timeout_s, now)
        if node is not None:
            node.cause = cause

    def _interval_s(self, pending: PendingRequest, now: float) -> float:
        """Return the time until a retransmission, which is early only without load."""
        if delay_s := self._window.delay_s(now):
            return max(self.resend_s, min(1.5 * delay_s, self.timeout_s / 2))
        is_early = pending.resends < _EARLY_RESENDS and self._window.is_nearly_empty()
        if pending.early_s and is_early:
            return pending.early_s
        return self.resend_s

    def _on_due(self) -> None:
        now = self._monotonic()
        due = self._due
        # A timer may fire slightly early, so allow a millisecond of tolerance.
        try:
            while due and due[0][0] <= now + 1e-3:
                tid = heappop(due)[2]
                pending = self._pending.get(tid)
                if pending is not None:
                    self._resend_or_fail(tid, pending, now)
        finally:  # a callback may have raised, or set a timer that is no longer first
            self._send_waiting(now)
            while due and due[0][2] not in self._pending:  # answered: needs no timer
                heappop(due)
            if self._timer is not None:  # canceling the one that fired does nothing
                self._timer.cancel()
            wait_s = max(0.0, due[0][0] - now) if due else 0.0
            self._timer = self.ctx.after(wait_s, self._on_due) if due else None

    def _resend_or_fail(self, tid: bytes, pending: PendingRequest, now: float) -> None:
        if self._node is not None:
            self._node.cause = pending.cause
        if now + 1e-3 < pending.first_resend_s:
            self._add_due(tid, pending.first_resend_s)
            self._report_slow(pending)
            return
        hold_s = min(self._window.queued_until_s(pending) - now, self.resend_s)
        if hold_s > 1e-3:
            pending.deadline_s += hold_s
            self._add_due(tid, now + hold_s)
            return
        if now + 1e-3 >= pending.deadline_s:
            del self._pending[tid]
            if pending.size_bytes:
                self._window.on_end(tid, pending, now)
            pending.on_failure()
            return
        if not pending.resends:
            self._window.on_slow(pending)
        pending.resends += 1
        next_s = min(now + self._interval_s(pending, now), pending.deadline_s)
        self._add_due(tid, next_s)
        if pending.sends is None or pending.sends > 1:
            self.ctx.send(pending.to, pending.message)
            pending.sends = pending.sends and pending.sends - 1
        self._report_slow(pending)

    def _add_due(self, tid: bytes, at_s: float) -> None:
        self._order += 1
        heappush(self._due, (at_s, self._order, tid))

    def _report_slow(self, pending: PendingRequest) -> None:
        if pending.on_slow is not None:
            on_slow, pending.on_slow = pending.on_slow, None
            on_slow()
