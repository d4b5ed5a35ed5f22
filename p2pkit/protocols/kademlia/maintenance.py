"""Maintenance: joining the overlay and refreshing buckets.

What it shows: a node joins by looking up its own id, then fills each remaining bucket
by looking up random ids in its range; other ids find peers for other buckets, and
contacts from only part of the range make lookups longer. A node refreshes again soon
after joining and while its table grows fast, and otherwise backs off. Peers that timed
out are retried by ``../rejoining.py``, which Kademlia as published lacks.

Source: "Kademlia", IPTPS 2002, section 2.3; BEP 5 for the 15-minute refresh.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING

from p2pkit.core import (
    Address,
    Joined,
    Operation,
    PeerUnreachable,
    Timer,
    format_address,
)
from p2pkit.protocols.kademlia.bucket import KBucket
from p2pkit.protocols.kademlia.distance import random_id
from p2pkit.protocols.kademlia.messages import FindNode, Query, Reply
from p2pkit.protocols.kademlia.walk import Walk
from p2pkit.protocols.rejoining import Rejoiner

if TYPE_CHECKING:
    from p2pkit.protocols.kademlia.node import Kademlia

MERGE_DELAY_S = 1.0  # lets peers that return together cause one refresh
BACKOFF = 4  # the factor between successive intervals, up to `refresh_s`
FAST_GROWTH = 1.5  # of the table between two refreshes; steady churn stays below this


class Maintenance:
    """Joining and periodic bucket refreshes for one node."""

    def __init__(self, node: Kademlia) -> None:
        self.node = node
        self.config = node.config
        self.interval_s = node.config.look_around_s
        self.size = 0  # of the routing table, at the last refresh
        self.timer: Timer | None = None
        self.has_joined = self.is_stopped = False
        self.rejoiner = Rejoiner(
            node.ctx,
            self._retry,
            self._reachable,
            is_on=self.config.rejoin,
            backs_off=True,
        )

    def join(self, addresses: Sequence[Address], operation: Operation[int]) -> None:
        """Query the addresses; after the first response, look up our id and refresh.

        If no node responds, the operation fails and the `rejoiner` retries.
        """
        left = len(addresses)
        has_reply = False
        self.node.peers.is_alone &= not addresses
        self.is_stopped = False

        def answered(_: Reply) -> None:
            nonlocal has_reply
            if not has_reply:
                has_reply = True
                self.find(self.node.ctx.me.id, looked_up)

        def looked_up(_: Walk) -> None:
            self.refresh(settled, near=False)

        def failed(address: Address) -> None:
            nonlocal left
            left -= 1
            self.rejoiner.on_lost(address)
            if not left and not has_reply:
                where = ", ".join(map(format_address, addresses))
                reason = f"no node answers at {where}: check that it runs there"
                if self.timer is None:  # others may join through us
                    self._schedule()
                operation.fail(PeerUnreachable(reason))

        def settled() -> None:
            self.has_joined = True
            self.size = len(self.node.peers.table)
            self._schedule()
            self.node.ctx.emit(Joined(len(self.node.peers.table)))
            operation.finish(len(self.node.peers.table))

        if not addresses:
            settled()
        query = partial(self.find_node, self.node.ctx.me.id)
        for address in addresses:
            on_failure = partial(failed, address)
            self.node.peers.ask_address(address, query, answered, on_failure)

    def start_settled(self) -> None:
        """Begin like a node that joined long ago: anywhere in its longest interval."""
        self.has_joined = True
        self.size = len(self.node.peers.table)
        self.interval_s = self.config.refresh_s
        self._schedule(self.node.ctx.rng.uniform(0, self.interval_s))

    def _retry(self, address: Address) -> None:
        """Ask a lost peer for our neighbors; if it responds, ping them and refresh."""
        peers = self.node.peers

        def answered(reply: Reply) -> None:
            if self.is_stopped:
                return
            self.rejoiner.forget(address)
            for contact in reply.contacts[: self.config.k]:
                peers.checks.on_named(contact)
            if self.has_joined:
                self._schedule(MERGE_DELAY_S)
            else:
                self.join([address], Operation("bootstrap"))
            self.rejoiner.retry()  # the others may be back too

        query = partial(self.find_node, self.node.ctx.me.id)
        sends = self.config.check_sends
        peers.ask_address(address, query, answered, lambda: None, sends)

    def _reachable(self) -> set[Address]:
        return {one.contact.address for one in self.node.peers.table if not one.misses}

    def round(self, on_end: Callable[[], None]) -> None:
        """Ping questionable and long-idle contacts, then refresh the buckets."""
        then = partial(self.refresh, on_end)
        self.node.peers.checks.check_idle(self.config.questionable_s, then)

    def refresh(self, on_end: Callable[[], None], near: bool = True) -> None:
        """Look up a random id in each bucket that is not full, questionable or idle.

        Buckets go one at a time, near to far, since one lookup also fills others. With
        `near` false, our own bucket is skipped, as after a lookup of our own id.
        """
        table = self.node.peers.table
        todo = list(range(len(table.buckets) - (not near)))

        def refresh_next(_: Walk | None = None) -> None:
            while todo:
                index = todo.pop()
                if self._needs_refresh(table.buckets[index]):
                    self._fill(index, refresh_next)
                    return
            on_end()

        refresh_next()

    def find(self, target: int, on_end: Callable[[Walk], None]) -> None:
        """Run a lookup for `target` with find_node queries."""
        self.node.peers.table.bucket(target).touched_s = self.node.ctx.now()
        Walk(self.node, target, partial(self.find_node, target), on_end).start()

    def find_node(self, target: int, tid: bytes) -> Query:
        """Return a find_node query."""
        return FindNode(tid, self.node.ctx.me.id, self.config.read_only, target)

    def stop(self) -> None:
        """Cancel the timers."""
        self.rejoiner.stop()
        if self.timer is not None:
            self.timer.cancel()
        self.timer = None
        self.is_stopped = True

    def _needs_refresh(self, bucket: KBucket) -> bool:
        lacking = self.node.peers.table.has_capacity(bucket) or not bucket.is_healthy
        idle_s = self.node.ctx.now() - bucket.touched_s
        return lacking or idle_s >= self.config.refresh_s

    def _fill(self, index: int, on_end: Callable[[Walk], None]) -> None:
        """Look up random ids in a bucket's range until it is full or a lookup ends.

        A lookup is stopped once it has added half a bucket: peers near one id return
        each other, and contacts spread over the range make lookups shorter.
        """
        table = self.node.peers.table
        half = max(1, self.config.k // 2)
        bucket = table.buckets[index]
        can_fill = not bucket.full and bucket is not table.buckets[-1]
        enough = len(bucket.entries) + half
        target = random_id(table.range(index), self.node.ctx.rng)
        bucket.touched_s = self.node.ctx.now()

        def has_enough(_: Reply) -> bool:
            return can_fill and (bucket.full or len(bucket.entries) >= enough)

        def ended(walk: Walk) -> None:
            if walk.lookup.done or bucket.full:
                on_end(walk)
            else:
                self._fill(index, on_end)

        query = partial(self.find_node, target)
        alpha = self.config.refresh_alpha
        Walk(self.node, target, query, ended, has_enough, alpha).start()

    def _schedule(self, delay_s: float | None = None) -> None:
        """Schedule the next bucket refresh, up to 10 % early to desynchronize nodes."""
        if self.timer is not None:
            self.timer.cancel()
        delay_s = delay_s or self.interval_s
        delay_s *= 1.0 - 0.1 * self.node.ctx.rng.random()
        if not self.is_stopped:
            self.timer = self.node.ctx.after(delay_s, self._on_timer)

    def _on_timer(self) -> None:
        size = len(self.node.peers.table)
        if size > FAST_GROWTH * self.size:
            self.interval_s = self.config.look_around_s
        else:
            self.interval_s = min(BACKOFF * self.interval_s, self.config.refresh_s)
        self.size = size
        self.round(self._schedule)
