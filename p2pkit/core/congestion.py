"""The congestion window, which limits a node's requests in flight.

A node that sends faster than its uplink delays its own requests, retransmits them, and
so delays them more. A limit on the unanswered bytes prevents this collapse.

Unlike TCP's, this window does not react to silence, which usually means that a peer has
left. It reacts to *queueing delay*: the time by which a round trip exceeds the shortest
one to the same peer. So distance alone does not shrink it. Two replies to one request
show that it was delayed rather than lost, and then retransmissions wait longer too.

Source: V. Jacobson, "Congestion Avoidance and Control", SIGCOMM 1988; RFC 6817
(LEDBAT) for queueing delay.
Read first: ``requests.py``.
"""

from math import inf

from msgspec import Struct

from p2pkit.core.addresses import Address
from p2pkit.core.recent import Recent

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


class Transmission(Struct, kw_only=True):
    """What the window knows about a request."""

    to: Address
    resends: int = 0
    size_bytes: int = 0
    sent_s: float = inf  # infinite while it waits for room in the window
    number: int = 0  # in the order of first transmissions
    flight_bytes: int = 0  # unanswered when it was sent, including itself
    burst_bytes: int = 0  # of those, the ones that were sent at the same moment


class Window:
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

    def has_room(self, request: Transmission, now: float) -> bool:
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

    def queued_until_s(self, request: Transmission) -> float:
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

    def on_send(self, request: Transmission, now: float) -> None:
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

    def on_slow(self, request: Transmission) -> None:
        """Record that a request's first retransmission is due."""
        self._fresh_bytes -= request.size_bytes
        self._slow_bytes += request.size_bytes

    def on_reply(
        self, tid: bytes, request: Transmission, now: float, *, is_full: bool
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

    def on_end(self, tid: bytes, request: Transmission, now: float) -> None:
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

    def _grow(self, request: Transmission, now: float, *, is_full: bool) -> None:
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

    def _shrink(self, request: Transmission, now: float) -> None:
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
