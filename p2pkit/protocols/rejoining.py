"""Rejoining: a node retries lost peers and bootstrap nodes, so that splits heal.

What it shows: repair keeps each side of a partition healthy by dropping the other side,
so the split would outlast the partition. A node therefore remembers a few peers that it
lost and tries them in turn, less and less often, but without ever giving up. A node
that has lost no peer sends nothing.
Source: serf's reconnecting; the passive list of T. Shafaat, A. Ghodsi and S. Haridi,
"Dealing with Network Partitions in Structured Overlay Networks", 2009.

To use it, an overlay adds the setting ``rejoin: bool = True`` and:

1. creates ``Rejoiner(ctx, attempt, neighbors, is_on=config.rejoin)``;
2. calls `start` in ``bootstrap``, and `stop` when it stops or leaves;
3. calls `on_lost` for a neighbor that failed, and for each contact of a failed join;
4. calls `forget` once an attempt shows that the peer is in our overlay;
5. may call `retry` in ``maintain``, and add `lost` to the peers that it saves.
"""

from collections.abc import Callable, Collection, Iterable

from p2pkit.core import Address, Context, Timer
from p2pkit.core.causes import as_maintenance

INTERVAL_S = 30.0
"""The default for the longest pause between two attempts; serf's reconnect interval."""

SPEEDUP = 8
"""The first pause, and each pause of an isolated node, is this many times shorter."""

MAX_BACKOFF = 8
"""With `backs_off`, the longest pause is this many times longer: four minutes."""

BACKOFF = 1.125
"""Its growth per attempt, which adds an eighth of the time that has passed."""

MAX_LOST = 16
"""Maximum lost peers, and maximum bootstrap nodes, kept: one live peer suffices."""

CONTACTS_AFTER = 8
"""Attempts after a loss until the bootstrap nodes are tried too, unless the node is
isolated: they must not hear from every node at every failure."""


class Rejoiner:
    """A node's lost peers, and the timer that retries one of them at a time.

    Parameters
    ----------
    ctx : Context
        The node's driver.
    attempt : callable
        Contacts one address and, if it responds, merges its overlay with ours. A
        failure needs no report: the address comes up again.
    neighbors : callable
        Returns the addresses of the peers believed to be reachable. They count as
        found; a node without any is isolated.
    is_on : bool
        Whether to make attempts at all.
    interval_s, limit : float, int
        The longest pause between two attempts, and the maximum lost peers kept.
    backs_off : bool
        Whether the pause grows beyond `interval_s` while the node has neighbors, since
        most lost peers have left for good. It starts over when one of them is back, or
        when many are lost at once, as in a partition.
    """

    def __init__(
        self,
        ctx: Context,
        attempt: Callable[[Address], object],
        neighbors: Callable[[], Collection[Address]],
        *,
        is_on: bool,
        interval_s: float = INTERVAL_S,
        limit: int = MAX_LOST,
        backs_off: bool = False,
    ) -> None:
        self.ctx = ctx
        self.attempt = attempt
        self.neighbors = neighbors
        self.is_on = is_on
        self.interval_s = interval_s
        self.limit = limit
        self.contacts: list[Address] = []  # bootstrap nodes, never evicted
        self.lost: list[Address] = []  # the next to try first
        self._contacts_in = 0  # attempts until the bootstrap nodes are due; 0: never
        self._pause_s = 0.0
        self._longest_s = interval_s * (MAX_BACKOFF if backs_off else 1)
        self._losses = 0  # since the last attempt
        self._timer: Timer | None = None
        self._is_stopped = False

    def start(self, contacts: Iterable[Address], saved: Iterable[Address] = ()) -> None:
        """Remember the bootstrap nodes; peers saved before a restart count as lost.

        Nodes that restart together may form several overlays, which their saved peers
        then connect.
        """
        self._is_stopped = False
        known = dict.fromkeys([*contacts, *self.contacts])
        self.contacts = [peer for peer in known if peer != self.ctx.me.address][
            :MAX_LOST
        ]
        for peer in saved:
            self.on_lost(peer)

    def on_lost(self, peer: Address) -> None:
        """Retry `peer` from now on, and later the bootstrap nodes as well."""
        if not self.is_on or self._is_stopped or peer == self.ctx.me.address:
            return
        if peer not in self.lost:
            others = [other for other in self.lost if other not in self.contacts]
            if len(others) >= self.limit and peer not in self.contacts:
                # Not the oldest: churn on our side of a long partition would evict
                # every peer of the other side.
                self.lost.remove(self.ctx.rng.choice(others))
            self.lost.append(peer)
            self._contacts_in = self._contacts_in or CONTACTS_AFTER
            self._losses += 1
        if self._timer is None:
            self._schedule(self.interval_s / SPEEDUP)
        elif self._has_backed_off() and 2 * self._losses >= len(self.neighbors()):
            self._end_backoff()

    def forget(self, peer: Address) -> None:
        """Stop retrying `peer`: it is in our overlay, or has left on purpose."""
        if peer in self.lost:
            self.lost.remove(peer)
            if peer not in self.contacts:  # those are tried even if they never failed
                self._end_backoff()

    def retry(self) -> None:
        """Try the lost peer that has waited longest, if there is one."""
        neighbors = self.neighbors() if self.lost else ()
        if self.lost and self._contacts_in:
            self._contacts_in = self._contacts_in - 1 if neighbors else 0
            if not self._contacts_in:
                self.lost += [
                    contact for contact in self.contacts if contact not in self.lost
                ]
        self.lost = [peer for peer in self.lost if peer not in neighbors]
        if self.lost:
            self.lost.append(self.lost.pop(0))
            self.attempt(self.lost[-1])

    def stop(self) -> None:
        """Cancel the timer, and ignore losses until `start`."""
        self._is_stopped = True
        self.lost.clear()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _has_backed_off(self) -> bool:
        return self._pause_s > self.interval_s

    def _end_backoff(self) -> None:
        if self._timer is not None and self._has_backed_off():
            self._timer.cancel()
            self._schedule(self.interval_s / SPEEDUP)

    def _schedule(self, pause_s: float) -> None:
        """Schedule the next attempt, up to 25 % early to desynchronize nodes."""
        self._pause_s = pause_s
        delay_s = pause_s * (1.0 - 0.25 * self.ctx.rng.random())
        self._timer = as_maintenance(self.ctx.after(delay_s, self._on_timer))

    def _on_timer(self) -> None:
        self._losses = 0
        self.retry()
        if self._timer is not None:  # the attempt may have set another
            self._timer.cancel()
        self._timer = None
        if self.lost:
            self._schedule(self._next_pause_s())

    def _next_pause_s(self) -> float:
        if not self.neighbors():
            return self.interval_s / SPEEDUP
        if self._pause_s < self.interval_s:
            return min(2 * self._pause_s, self.interval_s)
        return min(BACKOFF * self._pause_s, self._longest_s)
