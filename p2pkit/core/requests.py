"""Requests over datagrams: transaction ids, retransmission and timeouts.

A datagram may be lost, so a request is retransmitted every `resend_s` until `timeout_s`
has passed. The first retransmission marks the peer as *slow*, so a caller that limits
its requests in flight can give that slot to another peer. A reply to any transmission
is accepted until the deadline.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any

from msgspec import Struct

from p2pkit.core.addresses import Address
from p2pkit.core.context import Context, Timer


class PendingRequest(Struct):
    """A request awaiting its reply."""

    to: Address
    message: Any
    deadline_s: float
    on_reply: Callable[[Any], None]
    on_failure: Callable[[], None]
    on_slow: Callable[[], None] | None
    sends: int | None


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
    """

    def __init__(
        self, ctx: Context, *, resend_s: float, timeout_s: float, limit: int = 4096
    ) -> None:
        self.ctx, self.limit = ctx, limit
        self.resend_s, self.timeout_s = resend_s, timeout_s
        self._pending: dict[bytes, PendingRequest] = {}
        # All requests share one retransmission interval, so a FIFO queue stays sorted
        # by time and needs only one timer, for its head.
        self._due: deque[tuple[float, bytes]] = deque()
        self._timer: Timer | None = None

    def __len__(self) -> int:
        return len(self._pending)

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
        """
        ctx = self.ctx
        if len(self._pending) >= self.limit:
            ctx.after(0.0, on_failure)
            return
        now = ctx.now()
        tid = ctx.rng.getrandbits(32).to_bytes(4, "big")
        while tid in self._pending:
            tid = ctx.rng.getrandbits(32).to_bytes(4, "big")
        message = make(tid)
        self._pending[tid] = PendingRequest(
            to, message, now + self.timeout_s, on_reply, on_failure, on_slow, sends
        )
        first_s = self.resend_s if self.resend_s < self.timeout_s else self.timeout_s
        self._due.append((now + first_s, tid))
        if self._timer is None:
            self._timer = ctx.after(first_s, self._on_due)
        ctx.send(to, message)

    def settle(self, sender: Address, tid: bytes) -> PendingRequest | None:
        """Remove the pending request that `tid` from `sender` answers, if any."""
        pending = self._pending.get(tid)
        if pending is None or pending.to != sender:
            return None
        return self._pending.pop(tid)

    def stop(self) -> None:
        """Discard all pending requests without running their callbacks."""
        self._pending.clear()
        self._due.clear()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _on_due(self) -> None:
        self._timer = None
        now, due = self.ctx.now(), self._due
        # A timer may fire slightly early, so allow a millisecond of tolerance.
        while due and due[0][0] <= now + 1e-3:
            tid = due.popleft()[1]
            pending = self._pending.get(tid)
            if pending is not None:
                self._resend_or_fail(tid, pending, now)
        if due and self._timer is None:
            self._timer = self.ctx.after(due[0][0] - now, self._on_due)

    def _resend_or_fail(self, tid: bytes, pending: PendingRequest, now: float) -> None:
        if now + 1e-3 >= pending.deadline_s:
            del self._pending[tid]
            pending.on_failure()
            return
        self._due.append((min(now + self.resend_s, pending.deadline_s), tid))
        if pending.sends is None or pending.sends > 1:
            self.ctx.send(pending.to, pending.message)
            pending.sends = pending.sends and pending.sends - 1
        if pending.on_slow is not None:
            on_slow, pending.on_slow = pending.on_slow, None
            on_slow()
