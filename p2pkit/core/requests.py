"""Requests over datagrams: transaction ids, retransmission and timeouts.

A datagram may be lost, so a request is retransmitted every `resend_s` until `timeout_s`
has passed. The first retransmission marks the peer as *slow*, so a caller that limits
its requests in flight can give that slot to another peer. A reply to any transmission
is accepted until the deadline.

Requests wait in order while the window of ``congestion.py`` is full. Their timeouts
start when they are sent.
"""

from collections import deque
from collections.abc import Callable, Iterator
from heapq import heappop, heappush
from math import inf
from typing import TYPE_CHECKING, Any

from p2pkit.core.addresses import Address
from p2pkit.core.causes import node_of, share_timer
from p2pkit.core.congestion import Transmission, Window
from p2pkit.core.driver import monotonic_of

if TYPE_CHECKING:
    from p2pkit.core.context import Context, Timer

_EARLY_RESENDS = 8  # at 30 % loss each way, 9 transmissions all fail 2 times in 1000


class PendingRequest(Transmission):
    """A request awaiting its reply."""

    message: Any
    deadline_s: float
    on_reply: Callable[[Any], None]
    on_failure: Callable[[], None]
    on_slow: Callable[[], None] | None
    sends: int | None
    early_s: float | None = None
    cause: int = 0  # one timer serves all requests, so each keeps its own cause
    first_resend_s: float = 0.0  # the peer may be reported as slow before this time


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
        ctx: "Context",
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
        self._window = Window(resend_s, timeout_s)
        self._waiting: deque[tuple[bytes, float]] = deque()  # transaction id, timeout
        # A heap of (time, order of entry, transaction id); one timer serves its head.
        self._due: list[tuple[float, int, bytes]] = []
        self._order = 0  # the model checker pickles this, which a `count` forbids
        self._timer: Timer | None = None
        self._node = node_of(ctx)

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
            message, inf, on_reply, on_failure, on_slow, sends, early_s, to=to
        )
        if self._node is not None:
            pending.cause = self._node.cause
        if self._size_of is not None:
            pending.size_bytes = self._size_of(message)
        has_room = self._size_of is None or self._window.has_room(pending, now)
        if self._waiting or not has_room:
            self._waiting.append((tid, timeout_s))
        else:
            self._send(tid, pending, timeout_s, now)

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
        self._window = Window(self.resend_s, self.timeout_s)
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
        first_s = timeout_s
        if self.resend_s < timeout_s or pending.early_s:
            first_s = min(self._interval_s(pending, now), timeout_s)
        pending.first_resend_s = now + first_s
        if pending.on_slow is not None and self._window.is_roomy():
            first_s = min(first_s, pending.early_s or self.resend_s)
        heappush(self._due, (now + first_s, self._order, tid))
        if self._due[0][2] is tid:
            if self._timer is not None:
                self._timer.cancel()
            self._set_timer(first_s)
        self.ctx.send(pending.to, pending.message)

    def _set_timer(self, delay_s: float) -> None:
        self._timer = self.ctx.after(delay_s, self._on_due)
        share_timer(self._timer, self._causes)

    def _causes(self) -> list[tuple[int, float]]:
        return [(pending.cause, 0.0) for pending in self]

    def _send_waiting(self, now: float) -> None:
        """Send the requests for which the window has room, each with its own cause."""
        node = self._node
        cause = node.cause if node else 0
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
            self._timer = None
            if due:
                self._set_timer(max(0.0, due[0][0] - now))

    def _take_due(self) -> dict[float, list[bytes]]:
        """Cancel the timer, and return the transaction ids that are due at each time.

        The exhaustive search sets a timer for each time, which calls `_run_due`.
        """
        due: dict[float, list[bytes]] = {}
        for at_s, _, tid in sorted(self._due):
            if tid in self._pending:
                due.setdefault(at_s, []).append(tid)
        self._due.clear()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        return due

    def _run_due(self, tids: tuple[bytes, ...], due_s: float) -> None:
        """Handle requests as if it were `due_s`, whatever the clock reads."""
        now = self._monotonic()
        for tid in tids:
            if (pending := self._pending.get(tid)) is not None:
                pending.deadline_s += now - due_s
                pending.first_resend_s += now - due_s
                self._add_due(tid, now)
        self._on_due()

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
