"""Maintenance: joining the overlay and refreshing buckets.

What it shows: a node joins by looking up its own id, then fills each remaining bucket
by looking up random ids in its range; other ids find peers for other buckets, and
contacts from only part of the range make lookups longer. A node refreshes again soon
after joining and while its table grows fast, and otherwise backs off. Peers that timed
out are retried by ``../rejoining.py``, which Kademlia as published lacks.

Source: "Kademlia", IPTPS 2002, section 2.3; BEP 5 for the 15-minute refresh.
"""

from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING

from p2pkit.core import (
    Address,
    Joined,
    Operation,
    PeerUnreachable,
    Protocol,
    Timer,
    format_address,
)
from p2pkit.protocols.kademlia.bucket import KBucket
from p2pkit.protocols.kademlia.distance import random_id
from p2pkit.protocols.kademlia.messages import FindNode, Query, Reply
from p2pkit.protocols.kademlia.walk import Walk, start_walk
from p2pkit.protocols.rejoining import Rejoiner
from p2pkit.protocols.sequences import end_of, run_as

if TYPE_CHECKING:
    from p2pkit.protocols.kademlia.node import Kademlia

MERGE_DELAY_S = 1.0  # lets peers that return together cause one refresh
BACKOFF = 4  # the factor between successive intervals, up to `refresh_s`
FAST_GROWTH = 1.5  # of the table between two refreshes; steady churn stays below this
_FRUITLESS_REPAIRS = 2  # calls of `maintain` without effect, until it pings all


class Maintenance:
    """Joining and periodic bucket refreshes for one node."""

    def __init__(self, node: "Kademlia") -> None:
        self.node = node
        self.config = node.config
        self.interval_s = node.config.look_around_s
        self.size = 0  # of the routing table, at the last refresh
        self._fruitless_repairs = 0
        self._ids_at_repair: Sequence[int] = ()
        self.timer: Timer | None = None
        self.has_joined = self.is_stopped = False
        self.rejoiner = Rejoiner(
            node.ctx,
            self._start_retry,
            self._reachable,
            is_on=self.config.rejoin,
            backs_off=True,
        )

    async def join(self, addresses: Sequence[Address]) -> int:
        """Query the addresses; after the first response, look up our id and refresh.

        Returns the size of the routing table. If no node responds, this fails and the
        `rejoiner` retries.
        """
        node = self.node
        node.peers.is_alone &= not addresses
        self.is_stopped = False
        if addresses:
            await self._reach_any(addresses)
            await self.find(node.ctx.me.id)
            await self.refresh_buckets(near=False)
        self.has_joined = True
        self.size = len(node.peers.table)
        self._schedule()
        node.ctx.emit(Joined(self.size))
        return self.size

    async def _reach_any(self, addresses: Sequence[Address]) -> None:
        """Query all addresses at once, and wait for the first response."""
        try:  # not the node's own attribute, which a subclass may use for a number
            await Protocol.quorum(self.node, map(self._reach, addresses), 1)
        except PeerUnreachable:
            if self.timer is None:  # others may join through us
                self._schedule()
            where = ", ".join(map(format_address, addresses))
            reason = f"no node answers at {where}: check that it runs there"
            raise PeerUnreachable(reason) from None

    async def _reach(self, address: Address) -> None:
        if await self._ask_for_neighbors(address) is None:
            self.rejoiner.on_lost(address)
            raise PeerUnreachable(format_address(address))

    def _ask_for_neighbors(
        self, address: Address, sends: int | None = None
    ) -> Operation[Reply | None]:
        """Ask a node for the contacts closest to our id; None if it fails."""
        reply: Operation[Reply | None] = Operation("find_node")
        query = partial(self.find_node, self.node.ctx.me.id)
        failed = partial(reply.finish, None)
        self.node.peers.ask_address(address, query, reply.finish, failed, sends)
        return reply

    def start_settled(self) -> None:
        """Begin like a node that joined long ago: anywhere in its longest interval."""
        self.has_joined = True
        self.size = len(self.node.peers.table)
        self.interval_s = self.config.refresh_s
        self._schedule(self.node.ctx.rng.uniform(0, self.interval_s))

    async def _retry(self, address: Address) -> None:
        """Ask a lost peer for our neighbors; if it responds, ping them and refresh."""
        reply = await self._ask_for_neighbors(address, self.config.check_sends)
        if reply is None or self.is_stopped:
            return
        self.rejoiner.forget(address)
        for contact in reply.contacts[: self.config.k]:
            self.node.peers.checks.on_named(contact)
        if self.has_joined:
            self._schedule(MERGE_DELAY_S)
        else:
            run_as(Operation("bootstrap"), self.node._async_tasks, self.join([address]))
        self.rejoiner.retry()  # the others may be back too

    def _start_retry(self, address: Address) -> None:
        self.node._async_tasks.spawn(self._retry(address))

    def _reachable(self) -> set[Address]:
        return {
            entry.contact.address for entry in self.node.peers.table if not entry.misses
        }

    async def round(self) -> int:
        """Ping questionable and idle contacts, refresh, and return the table's size."""
        peers = self.node.peers
        await end_of(partial(peers.checks.check_idle, self.config.questionable_s))
        await self.refresh_buckets()
        return len(peers.table)

    async def _repair(self) -> int:
        """Run a round on request; once those have not helped, ping every contact.

        A full bucket is not refreshed, so it hides a dead contact for `questionable_s`.
        """
        peers = self.node.peers
        ids = sorted(entry.contact.id for entry in peers.table)
        if ids == self._ids_at_repair:
            self._fruitless_repairs += 1
        self._ids_at_repair = ids
        if self._fruitless_repairs < _FRUITLESS_REPAIRS:
            return await self.round()
        await end_of(partial(peers.checks.check_idle, 0.0))
        await self.refresh_buckets()
        return len(peers.table)

    async def refresh_buckets(self, near: bool = True) -> None:
        """Look up a random id in each bucket that is not full, questionable or idle.

        Buckets go one at a time, near to far, since one lookup also fills others. With
        `near` false, our own bucket is skipped, as after a lookup of our own id.
        """
        table = self.node.peers.table
        for index in reversed(range(len(table.buckets) - (not near))):
            is_done = not self._needs_refresh(table.buckets[index])
            while not is_done:
                is_done = await self._fill(index)

    def find(self, target: int) -> Operation[Walk]:
        """Run a lookup for `target` with find_node queries."""
        self.node.peers.table.bucket(target).touched_s = self.node.ctx.now()
        return start_walk(self.node, target, partial(self.find_node, target))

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

    async def _fill(self, index: int) -> bool:
        """Look up a random id in a bucket's range; return whether no more are needed.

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

        query = partial(self.find_node, target)
        alpha = self.config.refresh_alpha
        walk = await start_walk(self.node, target, query, has_enough, alpha)
        return walk.lookup.done or bucket.full

    def _schedule(self, delay_s: float | None = None) -> None:
        """Schedule the next bucket refresh, up to 10 % early to desynchronize nodes."""
        if self.timer is not None:
            self.timer.cancel()
        delay_s = delay_s or self.interval_s
        delay_s *= 1.0 - 0.1 * self.node.ctx.rng.random()
        if not self.is_stopped:
            self.timer = self.node.ctx.after(delay_s, self._on_timer)

    def _on_timer(self) -> None:
        self.node._async_tasks.spawn(self._run_periodic_round())

    async def _run_periodic_round(self) -> None:
        size = len(self.node.peers.table)
        if size > FAST_GROWTH * self.size:
            self.interval_s = self.config.look_around_s
        else:
            self.interval_s = min(BACKOFF * self.interval_s, self.config.refresh_s)
        self.size = size
        await self.round()
        self._schedule()
