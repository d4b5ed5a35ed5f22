"""Storage: publishing, retrieving and replicating items and torrent peers.

What it shows: both are stored at the k closest nodes that a lookup finds. Three
distinct timers handle churn. Publishers republish hourly; holders check hourly that the
k closest still have an item; and an item expires a fixed time after its *publisher*
last put it, since replicas keep their age.

One rule places the copies: a holder looks up the key, stores the item at those of the k
closest nodes that lack it, and drops its own copy if it is not one of them. It applies
the rule every hour, when it leaves, and when a node arrives among the k closest. Its
routing table only tells it when to look: a table that is still filling takes any peer
for one of the closest.

Source: "Kademlia", IPTPS 2002, sections 2.3 and 2.5; BEP 44 for items and their
two-hour expiry; BEP 5 and BEP 51 for torrents.
"""

from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

import msgspec

from p2pkit.core import (
    Address,
    Contact,
    Dropped,
    Id,
    LocalProtocolError,
    Operation,
    PeerUnreachable,
    Protocol,
    RemoteProtocolError,
    Timer,
)
from p2pkit.protocols.kademlia import messages as m
from p2pkit.protocols.kademlia.hardened import net_of
from p2pkit.protocols.kademlia.walk import NotStored, Walk, start_walk
from p2pkit.protocols.sequences import delay, result_of

if TYPE_CHECKING:
    from p2pkit.protocols.kademlia.node import Kademlia


# Storage is bounded, and replication among holders does not extend an item's lifetime.

ITEM_DROPPED = Dropped("a stored value: the store is full", "raise max_keys")
TORRENT_DROPPED = Dropped("a torrent's peers: the store is full", "raise max_keys")
PEER_DROPPED = Dropped("an announced peer: its torrent has too many", "raise max_peers")
_FORKED = Dropped(
    "one of two signed values with the same seq, so readers may disagree",
    "write the key again, and from one node at a time",
)
_LEFT = Dropped(
    "the renewal of a value put after leave(), so it will expire", "bootstrap it again"
)
PUBLISHED_DROPPED = Dropped(
    "a value from those that it republishes, so it will expire", "raise max_keys"
)


class StoredItem(msgspec.Struct):
    """A stored item, with when it was published and when it was last stored here."""

    item: m.Item
    put_s: float
    stored_s: float


class Storage:
    """A node's stored items and peers; the oldest is evicted at each limit."""

    def __init__(
        self,
        config: m.KademliaConfig,
        on_drop: Callable[[Dropped], None] = lambda _: None,
    ) -> None:
        self.config = config
        self.on_drop = on_drop
        self.items: dict[int, StoredItem] = {}  # by target, least recently stored first
        self.peers: dict[int, dict[Address, float]] = {}  # announce times by infohash

    def add_peer(self, infohash: int, peer: Address, now: float) -> None:
        """Store an announced peer of a torrent."""
        peers = self.peers.pop(infohash, {})
        self.peers[infohash] = peers
        peers.pop(peer, None)
        peers[peer] = now
        if limit := self.config.max_peers_per_net:
            same_net = [other for other in peers if net_of(other[0]) == net_of(peer[0])]
            if len(same_net) > limit:
                del peers[same_net[0]]
        if len(peers) > self.config.max_peers:
            announced_s = peers.pop(next(iter(peers)))
            if now - announced_s < self.config.peer_expire_s:
                self.on_drop(PEER_DROPPED)
        if len(self.peers) > self.config.max_keys:
            oldest = next(iter(self.peers))
            if self.peers_of(oldest, now):
                self.on_drop(TORRENT_DROPPED)
            del self.peers[oldest]

    def peers_of(self, infohash: int, now: float) -> list[Address]:
        """Return the peers of a torrent, the most recently announced first."""
        oldest = now - self.config.peer_expire_s
        peers = self.peers.get(infohash, {})
        return [
            peer
            for peer, announced_s in reversed(peers.items())
            if announced_s > oldest
        ]

    def infohashes(self, now: float) -> list[int]:
        """Return the infohashes that peers are known for."""
        oldest = now - self.config.peer_expire_s
        latest = (
            (key, next(reversed(peers.values()))) for key, peers in self.peers.items()
        )
        return [infohash for infohash, announced_s in latest if announced_s > oldest]

    def error_for(self, item: m.Item, cas: int | None, now: float) -> int | None:
        """Return the error code that rejects `item`, or None if it may be stored."""
        if self.config.check_values and not item.is_valid():
            return m.BAD_SIGNATURE
        held = self.item(item.target, now)
        if held is None or not item.public:
            return None
        if cas is not None and cas != held.item.seq:
            return m.CAS_MISMATCH
        older = item.seq < held.item.seq
        forked = item.seq == held.item.seq and item.encoded != held.item.encoded
        return m.OLD_SEQ if older or forked else None

    def add_item(self, item: m.Item, age_s: float, now: float) -> None:
        """Store an item that its publisher put `age_s` seconds ago.

        Storing it again never makes it older; only the publisher's put renews it.
        """
        if age_s >= self.config.item_expire_s:
            return
        held = self.items.pop(item.target, None)
        put_s = now - age_s
        if held is not None and held.item == item:
            put_s = max(put_s, held.put_s)
        self.items[item.target] = StoredItem(item, put_s, now)
        if len(self.items) > self.config.max_keys:
            oldest = next(iter(self.items))
            if self.item(oldest, now):
                self.on_drop(ITEM_DROPPED)
            del self.items[oldest]

    def item(self, target: int, now: float) -> StoredItem | None:
        """Return the item stored under `target`, unless it has expired."""
        held = self.items.get(target)
        if held is None or now - held.put_s >= self.config.item_expire_s:
            return None
        return held

    def inspect(self, now: float) -> dict[str, Any]:
        """Return the item keys and each torrent's peer count, as plain data."""
        items = [target for target in self.items if self.item(target, now)]
        torrents = {key: len(self.peers_of(key, now)) for key in self.infohashes(now)}
        return {"items": items, "peers": torrents}

    def expire(self, now: float) -> None:
        """Remove expired items and peers."""
        for target in [t for t in self.items if self.item(t, now) is None]:
            del self.items[target]
        oldest = now - self.config.peer_expire_s
        for infohash, peers in list(self.peers.items()):
            for peer in [
                peer for peer, announced_s in peers.items() if announced_s <= oldest
            ]:
                del peers[peer]
            if not peers:
                del self.peers[infohash]


class Values:
    """The put and get operations of one node."""

    def __init__(self, node: Kademlia) -> None:
        self.node = node

    def put(self, item: m.Item, operation: Operation[Id]) -> None:
        """Look up the item's key and store it at the k closest nodes.

        A superseded item is not sent at all, since a node that lacks the key takes it.
        """
        storage = self.node.storage
        conflicts = list[int]()  # their sequence numbers

        def compare(held: m.Item | None) -> bool:
            if item.public and held and held.public == item.public:
                is_fork = held.seq == item.seq and held.encoded != item.encoded
                # Both values of a fork are renewed, or both would expire.
                if held.seq > item.seq or (is_fork and operation.verb != "republish"):
                    held = msgspec.structs.replace(held, salt=item.salt)
                    if held.is_valid():  # or a forged one could block the publisher
                        conflicts.append(held.seq)
            return False

        def end(walk: Walk) -> None:
            now = self.node.ctx.now()
            if own := storage.item(item.target, now):
                compare(own.item)
            if conflicts:
                why = f"peers hold seq {max(conflicts)}, and this value has seq "
                why += f"{item.seq}; use a higher one"
                operation.fail(_Superseded(item.target, why))
                return
            we_hold = walk.holders()[1] and storage.error_for(item, None, now) is None
            if we_hold:
                storage.add_item(item, 0, now)
            query = partial(self.put_query, item=item)
            walk.publish(query, we_hold, operation, lambda _: Id(item.target))

        self.walk(item.target, end, lambda reply: compare(reply.item))

    def get(
        self,
        operation: Operation[Any],
        result: Callable[[m.Item], Any],
        salt: bytes | None = None,
    ) -> None:
        """Look up an operation's key; finish with the `result` for its item, or None.

        An immutable item is verified by its hash, so the first one ends the lookup. For
        mutable items all k closest are queried, and the highest sequence number wins.
        Replies omit the salt, so without `salt` a salted item fails the operation.
        """
        target = operation.target
        held = self.node.storage.item(target, self.node.ctx.now())
        best = held.item if held is not None else None
        is_checked = self.node.config.check_values
        needs_salt = False
        forks = set[int]()
        if is_checked and salt is None and best and best.public and best.salt:
            best = None
            needs_salt = True

        def take(reply: m.Reply) -> bool:
            nonlocal best, needs_salt
            item = reply.item
            if item is None:
                return False
            item = msgspec.structs.replace(item, salt=salt or b"")
            is_foreign = is_checked and item.target != target
            if is_foreign and salt is None and not item.is_valid():
                needs_salt = True
                return False
            if is_foreign or (is_checked and not item.is_valid()):
                raise RemoteProtocolError("item that does not match its key")
            if best and item.seq == best.seq and item.encoded != best.encoded:
                forks.add(item.seq)
            if best is None or item.seq > best.seq:
                best = item
            return not item.public

        def end(walk: Walk) -> None:
            if best and best.seq in forks:
                self.node.ctx.emit(_FORKED)
            if best is None and needs_salt:
                reason = (
                    f"the signed value under {Id(target)!r} cannot be verified without "
                    "its salt: use get_mutable(public, salt)"
                )
                operation.fail(LocalProtocolError(reason))
            else:
                walk.finish(operation, None if best is None else result(best))

        if best is not None and not best.public:
            operation.finish(result(best))
        else:
            query = partial(self.get_query, target)
            Walk(self.node, target, query, end, take, None, lambda: not best).start()

    def walk(
        self,
        target: int,
        on_end: Callable[[Walk], None],
        take: Callable[[m.Reply], bool] | None = None,
    ) -> None:
        """Run a lookup for `target` with get queries."""
        Walk(self.node, target, partial(self.get_query, target), on_end, take).start()

    def get_query(self, target: int, tid: bytes) -> m.Query:
        """Return a get query."""
        me = self.node.ctx.me.id
        read_only = self.node.config.read_only
        return m.Get(tid, me, read_only, target)

    def holds_query(self, item: m.Item, tid: bytes) -> m.Query:
        """Return a get query that asks only whether the receiver holds an item."""
        me = self.node.ctx.me.id
        read_only = self.node.config.read_only
        if item.public:
            return m.Get(tid, me, read_only, item.target, m.SEQ_ONLY)
        return m.Get(tid, me, read_only, item.target, omit_value=True)

    def put_query(self, tid: bytes, token: bytes, **fields: Any) -> m.Query:
        """Return a put query."""
        me = self.node.ctx.me.id
        read_only = self.node.config.read_only
        return m.Put(tid, me, read_only, token=token, **fields)


class _Superseded(NotStored):
    """A signed item was not sent, because a node holds a newer one or a rival."""


class TorrentOperations:
    """The announce, get_peers and sampling operations of one node."""

    def __init__(self, node: Kademlia) -> None:
        self.node = node

    def announce(self, infohash: int, port: int, operation: Operation[int]) -> None:
        """Look up an infohash and announce ourselves to the k closest nodes."""
        node = self.node
        me = self.node.ctx.me

        def query(tid: bytes, token: bytes) -> m.Query:
            read_only = node.config.read_only
            return m.AnnouncePeer(tid, me.id, read_only, infohash, port, token)

        def end(walk: Walk) -> None:
            # A node bound to the wildcard address does not know its own IP.
            we_hold = walk.holders()[1] and me.address[0] not in ("0.0.0.0", "::")
            if we_hold:
                node.storage.add_peer(infohash, (me.address[0], port), node.ctx.now())
            walk.publish(query, we_hold, operation, lambda copies: copies)

        Walk(node, infohash, partial(self._query, infohash=infohash), end).start()

    def get_peers(self, infohash: int, operation: Operation[list[Address]]) -> None:
        """Look up an infohash and collect the peers from all responses."""
        held = self.node.storage.peers_of(infohash, self.node.ctx.now())
        peers = dict.fromkeys(held)

        def take(reply: m.Reply) -> bool:
            peers.update(dict.fromkeys(reply.peers))
            return False

        def end(walk: Walk) -> None:
            walk.finish(operation, list(peers))

        query = partial(self._query, infohash=infohash)
        Walk(self.node, infohash, query, end, take, None, lambda: not peers).start()

    def sample(self, contact: Contact, operation: Operation[list[Id]]) -> None:
        """Ask one peer for a sample of the infohashes that it stores.

        Without BEP 51 it returns an error or a find_node reply, not an empty sample.
        """
        me = self.node.ctx.me.id
        read_only = self.node.config.read_only

        def answered(reply: m.Reply) -> None:
            if reply.sample is None:
                operation.fail(NotSampled(contact, "does not know BEP 51"))
            else:
                operation.finish([Id(infohash) for infohash in reply.sample.infohashes])

        def refused(error: m.Error) -> None:
            unknown = error.code == m.UNKNOWN_METHOD
            why = "does not know BEP 51" if unknown else f"refuses: {error.text}"
            operation.fail(NotSampled(contact, why))

        def failed() -> None:
            operation.fail(NotSampled(contact, "does not answer"))

        def query(tid: bytes) -> m.Query:
            return m.SampleInfohashes(tid, me, read_only, contact.id)

        self.node.peers.ask(contact, query, answered, failed, on_refusal=refused)

    def _query(self, tid: bytes, infohash: int) -> m.Query:
        me = self.node.ctx.me.id
        read_only = self.node.config.read_only
        return m.GetPeers(tid, me, read_only, infohash)


class NotSampled(PeerUnreachable):
    """A peer returned no sample of infohashes, not even an empty one."""

    def __init__(self, contact: Contact, why: str) -> None:
        super().__init__(f"no sample of infohashes from {contact}: it {why}")


MAX_CONCURRENT = 8  # items republished concurrently
MAX_CONCURRENT_CHECKS = 2  # few, since an item's holders check it at similar times
MAX_CONCURRENT_LEAVING = 128  # a caller waits, and a lookup may wait for a timeout
REPAIR_DELAY_S = 0.25  # lets nodes that join together cause one repair
TURN_S = 1.0  # a holder waits this long for each closer one, which may do the work


class Replication:
    """Periodically republishes a node's own items and replicates those it holds."""

    def __init__(self, node: Kademlia) -> None:
        self.node = node
        self.config = node.config
        self.values = node.values
        self.published: dict[int, m.Item] = {}  # by target; republished hourly
        self.due: dict[int, None] = {}  # targets to republish once a peer responds
        self.timers: dict[str | int, Timer] = {}  # by name, or by an item's target
        self._arrivals: dict[int, list[Contact]] = {}  # by target; they may lack it
        self._checks: deque[int] = deque()  # targets whose check is due
        self._checkers = 0

    def start(self) -> None:
        """Start the timers that replicate and republish items, hourly by default."""
        self._schedule("replicate", self.config.replicate_s, self._on_replicate)
        self._schedule("republish", self.config.republish_s, self._on_republish)

    def stop(self) -> None:
        """Cancel the timers."""
        for timer in self.timers.values():
            timer.cancel()
        self.timers.clear()
        self._arrivals.clear()
        self._checks.clear()

    def publish(self, item: m.Item, is_due: bool = False) -> None:
        """Register one of our items for republishing, within the hour or if due."""
        if self.node.has_left:
            self.node.ctx.emit(_LEFT)
        if is_due:
            self.due[item.target] = None
        self.published.pop(item.target, None)
        self.published[item.target] = item
        if len(self.published) > self.config.max_keys:
            del self.published[next(iter(self.published))]
            self.node.ctx.emit(PUBLISHED_DROPPED)

    async def leave(self) -> int:
        """Stop answering, and store each held item at the k closest other nodes.

        Returns the number of items. If one reaches no peer, it fails and we stay.
        """
        node = self.node
        failed = list[int]()
        node.storage.expire(node.ctx.now())
        items = list(node.storage.items.values())
        node.has_left = True
        self.stop()

        async def hand_over(held: StoredItem) -> None:
            if not await self._replicate(held):
                failed.append(held.item.target)

        await self._run_limited(hand_over, items, MAX_CONCURRENT_LEAVING)
        if failed:
            node.has_left = False
            self.start()
            raise NotStored(failed[0])
        node.maintenance.stop()
        return len(items)

    def on_new_contact(self, contact: Contact) -> None:
        """Schedule a check of each item for which an arrival is among the k closest.

        An arrival is a contact that is new, is back, or has restarted. The holders take
        turns, the closest first, so that the others usually find the work done.
        """
        if self.due and "due" not in self.timers:
            self._schedule("due", REPAIR_DELAY_S, self._republish_due)
        own = self.node.ctx.me.id
        k = self.config.k
        if not self.node.has_left:
            for target in self.node.storage.items:
                near = self.node.peers.table.closest(target, k)
                if contact not in near:
                    continue
                closer = [peer for peer in near if peer.id ^ target < own ^ target]
                if contact == near[-1] and len(near) == k > len(closer):
                    continue  # with us, k nodes are closer
                arrivals = [
                    peer for peer in self._arrivals.get(target, ()) if peer in near
                ]
                self._arrivals[target] = list(dict.fromkeys([*arrivals, contact]))
                if target not in self.timers:
                    turn = len([peer for peer in closer if peer != contact])
                    check = partial(self._queue_check, target)
                    self._schedule(target, REPAIR_DELAY_S + turn * TURN_S, check)

    async def _queue_check(self, target: int) -> None:
        """Check an item now, or once one of the running checks has ended."""
        self._checks.append(target)
        if self._checkers < MAX_CONCURRENT_CHECKS:
            self._checkers += 1
            await self._work_off(self._check, self._checks)
            self._checkers -= 1

    async def _check(self, target: int) -> None:
        """Replicate an item, unless the arrivals have it and we should keep it too."""
        self.timers.pop(target, None)
        arrivals = self._arrivals.pop(target, [])
        held = self.node.storage.item(target, self.node.ctx.now())
        if held is None:
            return
        k = self.config.k
        near = self.node.peers.table.closest(target, k)
        own = self.node.ctx.me.id
        is_displaced = len(near) == k and near[-1].id ^ target < own ^ target
        if is_displaced or await self._does_any_lack(arrivals, held.item):
            await self._replicate(held)

    async def _does_any_lack(self, peers: Sequence[Contact], item: m.Item) -> bool:
        """Ask peers in turn whether they hold an item.

        A silent one does not count, since more requests could only add to congestion.
        """
        for peer in peers:
            reply = await self._ask(peer, partial(self.values.holds_query, item))
            if reply is not None and not _claims(reply, item):
                return True
        return False

    async def _replicate(self, held: StoredItem) -> bool:
        """Store a held item at the k closest nodes; drop it if we are not one of them.

        A copy is dropped only after all k have returned the item, since a node may
        acknowledge a store and keep nothing. They must also be in several subnets, or
        one machine's Sybils could take every copy and then leave.
        Returns whether any peer has the item now.
        """
        node = self.node
        item = held.item
        have = set[int]()

        def take(reply: m.Reply) -> bool:
            if _claims(reply, item):
                have.add(reply.sender_id)
            return False

        holds = partial(self.values.holds_query, item)
        walk = await start_walk(node, item.target, holds, take)
        near, we_hold = walk.holders()
        peers = [peer.contact for peer in near]
        age_s = int(node.ctx.now() - held.put_s)
        put = partial(self.values.put_query, item=item, age_s=age_s)
        we_keep = we_hold or node.has_left or not self._can_replace_us(peers)
        lacking = [peer for peer in near if peer.contact.id not in have]
        # Before dropping our copy, send it to all of them: theirs may expire sooner.
        taken = await result_of(partial(walk.store, lacking if we_keep else near, put))
        if not we_keep and await self._do_all_return(peers, item):
            items = node.storage.items
            if items.get(item.target) is held:  # and not stored again
                del items[item.target]
        return bool(taken or have)

    def _can_replace_us(self, peers: Sequence[Contact]) -> bool:
        """Return whether these closer peers are k, in more than k / 2 subnets.

        In an overlay of fewer than k subnets, more than half of those are enough.
        """
        k = self.config.k
        known = [self.node.ctx.me, *(entry.contact for entry in self.node.peers.table)]
        all_subnets = {net_of(contact.address[0]) for contact in known}
        subnets = {net_of(peer.address[0]) for peer in peers}
        return len(peers) >= k and len(subnets) > min(k, len(all_subnets)) / 2

    async def _do_all_return(self, peers: Sequence[Contact], item: m.Item) -> bool:
        """Ask peers in turn for an item; return whether each sends it."""
        all_replied = True
        for peer in peers:
            reply = await self._ask(peer, partial(self.values.get_query, item.target))
            if reply is None:
                all_replied = False
            elif not _returns(reply, item):
                return False
        return all_replied

    def _ask(
        self, peer: Contact, query: Callable[[bytes], m.Query]
    ) -> Operation[m.Reply | None]:
        """Send a query; the result is None if it fails."""
        reply: Operation[m.Reply | None] = Operation("get")
        self.node.peers.ask(peer, query, reply.finish, partial(reply.finish, None))
        return reply

    async def _republish_due(self) -> None:
        due = [
            self.published[target] for target in self.due if target in self.published
        ]
        self.due.clear()
        await self._run_limited(self._republish, due, MAX_CONCURRENT)
        self.timers.pop("due", None)

    async def _republish(self, item: m.Item) -> None:
        put: Operation[Id] = Operation("republish", item.target)
        self.values.put(item, put)
        try:
            await put
        except _Superseded:  # give it up, or it returns once the newer one expires
            if self.published.get(item.target) is item:
                del self.published[item.target]
        except NotStored:
            self.due[item.target] = None

    def _schedule(
        self, name: str | int, delay_s: float, work: Callable[[], Awaitable[None]]
    ) -> None:
        """Set a timer, up to 10 % early to desynchronize nodes."""
        delay_s *= 1.0 - 0.1 * self.node.ctx.rng.random()
        if name in self.timers:
            self.timers[name].cancel()
        if not self.node.has_left:
            self.timers[name] = self.node.ctx.after(delay_s, partial(self._start, work))

    def _start(self, work: Callable[[], Awaitable[None]]) -> None:
        self.node._async_tasks.spawn(work())

    async def _on_replicate(self) -> None:
        now = self.node.ctx.now()
        storage = self.node.storage
        storage.expire(now)
        # Whoever stored it recently has checked the other holders too (paper 2.5).
        recent_s = now - self.config.replicate_s / 2
        due = [held for held in storage.items.values() if held.stored_s <= recent_s]
        await self._run_limited(self._replicate, due, MAX_CONCURRENT_CHECKS)
        self._schedule("replicate", self.config.replicate_s, self._on_replicate)

    async def _on_republish(self) -> None:
        due = list(self.published.values())
        await self._run_limited(self._republish, due, MAX_CONCURRENT)
        self._schedule("republish", self.config.republish_s, self._on_republish)

    async def _run_limited[T](
        self, act: Callable[[T], Awaitable[object]], due: list[T], limit: int
    ) -> None:
        """Run `act` on all items, `limit` at a time."""
        waiting = deque(due)
        workers = [self._work_off(act, waiting) for _ in range(min(limit, len(due)))]
        await Protocol.gather(self.node, workers)

    async def _work_off[T](
        self, act: Callable[[T], Awaitable[object]], waiting: deque[T]
    ) -> None:
        """Run `act` on one waiting item after another, as fast as peers accept."""
        node = self.node
        while waiting:
            wait_s = node.peers.pacer.wait_s()
            if wait_s > 1e-3 and not node.has_left:  # a caller waits for a leave
                await delay(node.ctx, wait_s)
            else:
                await act(waiting.popleft())
                await delay(node.ctx, 0.0)  # lets other work take its turn


def _claims(reply: m.Reply, item: m.Item) -> bool:
    """Return whether a reply says that its sender holds the item, or a newer one."""
    seq = reply.item.seq if reply.item else reply.seq
    return seq is not None and seq >= item.seq


def _returns(reply: m.Reply, item: m.Item) -> bool:
    """Return whether a reply has the item, or a signed one that it cannot replace."""
    if reply.item is None:
        return False
    theirs = msgspec.structs.replace(reply.item, salt=item.salt)
    if theirs == item:
        return True
    return theirs.target == item.target and theirs.seq >= item.seq and theirs.is_valid()
