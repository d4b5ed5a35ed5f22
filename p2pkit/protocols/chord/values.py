"""Storage on top of lookups: put, get and replication.

Source: I. Stoica et al., "Chord", ToN 2003, section IV-E.3; CFS (F. Dabek et al., SOSP
2001), section 4, for replicas on the successors.
Read next: ``member.py``.
"""

from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING

import msgspec

from p2pkit.core import Contact, Id, Operation, P2PError, short
from p2pkit.core.hops import continued
from p2pkit.protocols.chord import messages as m
from p2pkit.protocols.chord.lookup import Found, LookupFailed
from p2pkit.protocols.chord.ring import ChordConfig, Ring
from p2pkit.protocols.sequences import delay, result_of

if TYPE_CHECKING:
    from p2pkit.protocols.chord.member import Chord
    from p2pkit.protocols.chord.node import Position


MAX_PUT_TRIES = 3
"""Maximum lookups per put: the owner may have gained a new predecessor since."""


class NotStored(P2PError):
    """No node acknowledged storing a value."""

    definite = False

    def __init__(self, key: int, id_bits: int) -> None:
        super().__init__(key, id_bits)  # as arguments, so that it can be unpickled

    def __str__(self) -> str:
        return (
            f"no peer stored {short(*self.args)}: its holders do not answer, or are "
            "full (max_keys), or this node is on no ring (call bootstrap); see whether "
            "the ring is whole with check.ring(cluster)"
        )

    def _page_text(self) -> str:
        return (
            f"no peer stored {short(*self.args)}: its holders do not answer, or are "
            "full; press Heal, or wait for the ring to stabilize"
        )


class _HoldersSilent(LookupFailed):
    """The nodes that would hold a value timed out, so it may exist."""

    def __str__(self) -> str:
        return (
            f"cannot tell whether {short(*self.args)} is stored: its holders do not "
            "answer, so they are busy or gone; try later, with fewer calls at once"
        )

    def _page_text(self) -> str:
        return str(self)


class Values:
    """The put and get operations of one node."""

    def __init__(self, chord: Chord) -> None:
        self.chord = chord
        self.config = chord.config
        self._ask = partial(chord.peers.ask, chord.ctx.me.id)

    def put(self, key: int, value: bytes, operation: Operation[Id], tries: int) -> None:
        """Store a value at its key's owner, then replicate it to the successors.

        A new owner may lack the key's last version, whose timestamp may come from a
        faster clock. If a successor reports a higher version than ours, the put is
        repeated with a version above that. It is repeated only once: a still higher
        version belongs to a concurrent put.
        """
        raw = self.chord.ring.pack(key)

        def found(end: Found) -> None:
            operation.steps = continued(operation.steps, end.steps)
            if end.owner is None or not self.chord.positions[0].joined:
                again()
            else:
                store(end.owner, list(end.followers), 0)

        def store(owner: Contact, after: list[Contact], forced: int) -> None:
            make = partial(m.Store, key=raw, value=value, version=forced)
            self._ask(owner, make, partial(copy, owner, after, forced), again)

        def again() -> None:
            if tries > 1:
                self.put(key, value, operation, tries - 1)
            else:
                operation.fail(NotStored(key, self.config.id_bits))

        def copy(owner: Contact, after: list[Contact], forced: int, ok: m.Done) -> None:
            holders = replica_holders(owner, after, self.config.replicas)
            # Without replicas, the successor is only read: it was the owner before.
            asked = holders or replica_holders(owner, after, 2)
            left = len(asked) + 1
            acks = list[m.Done | m.Held]()
            version = forced or ok.version

            def count_down(ack: m.Done | m.Held | None = None) -> None:
                nonlocal left
                left -= 1
                acks.extend([ack] if ack else [])
                if left:
                    return
                highest = max((reply.version for reply in acks), default=0)
                if highest > version and not forced:
                    store(owner, after, min(highest + 1, m.MAX_VERSION))
                elif self._is_confirmed(owner, holders, bool(acks)):
                    operation.finish(Id(key))
                else:
                    again()

            write = partial(m.Store, key=raw, value=value, version=version)
            read = partial(m.Fetch, key=raw)
            for peer in asked:
                self._ask(peer, write if holders else read, count_down, count_down)
            count_down()

        self.chord.find(key, found)

    def get(self, key: int, operation: Operation[bytes | None]) -> None:
        """Fetch a value from the key's owner and its successor; the newer one wins.

        An owner that has just joined or returned is behind, and may not know it. Its
        successor owned the key meanwhile, so it is asked even without replicas. Further
        replicas are asked until two holders have replied and one has the value.
        """
        make = partial(m.Fetch, key=self.chord.ring.pack(key))
        holders = list[Contact]()
        replies = dict[Contact, m.Held | None]()

        def found(end: Found) -> None:
            operation.steps = end.steps
            # If we are not on the ring, our stale tables may name former holders.
            if end.owner is None or not self.chord.positions[0].joined:
                operation.fail(LookupFailed(key, self.config.id_bits))
                return
            owner = end.owner
            count = max(2, self.config.replicas)
            holders.extend([owner, *replica_holders(owner, end.followers, count)])
            for holder in holders[:2]:
                fetch(holder)

        def fetch(holder: Contact) -> None:
            self._ask(
                holder, make, partial(on_reply, holder), partial(on_reply, holder)
            )

        def on_reply(holder: Contact, reply: m.Held | None = None) -> None:
            replies[holder] = reply
            if len(replies) < len(holders[:2]):
                return
            got = [answer for answer in replies.values() if answer]
            held = [
                (answer.version, answer.value)
                for answer in got
                if answer.value is not None
            ]
            owner, *others = holders
            if len(replies) < len(holders) and not (held and len(got) > 1):
                fetch(holders[len(replies)])
            elif held:
                value = max(held)[1]
                owners_reply = replies[owner]
                if owners_reply is None or owners_reply.value != value:
                    operation._result_step = 0  # the steps end at the owner
                operation.finish(value)
            elif self.chord.peers.may_have_bypassed_holders(key, owner):
                operation.fail(_HoldersSilent(key, self.config.id_bits))
            elif replies[owner] and self._is_confirmed(owner, others, len(got) > 1):
                operation.finish(None)
            else:
                operation.fail(LookupFailed(key, self.config.id_bits))

        self.chord.find(key, found)

    def _is_confirmed(
        self, owner: Contact, holders: Sequence[Contact], holder_replied: bool
    ) -> bool:
        """Return whether an owner's reply counts: ours does not while peers fail."""
        if owner.address != self.chord.ctx.me.address or holder_replied:
            return True
        return not holders and not self.chord.members.is_cut_off()


# Storage: a key's owner assigns version numbers, and the higher version wins, so
# replicas converge even if updates cross. A version is at least the Unix time in
# microseconds, since a new owner may not hold the key's last version yet. Any node may
# put, so versions are not authenticated: forging the maximum version stops the count
# but not later puts.

Head = tuple[bytes, bytes]


class Item(msgspec.Struct):
    """A stored value, its version, and when it was last stored or offered to us."""

    value: bytes
    version: int
    heard_s: float


class Storage:
    """The values stored at one position; new keys are refused when it is full."""

    def __init__(self, ring: Ring, config: ChordConfig, epoch_s: float = 0.0) -> None:
        self.ring = ring
        self.config = config
        self.epoch_s = epoch_s
        self.items: dict[int, Item] = {}
        self.is_closed = False  # while the values are handed over before leaving
        self.may_have_moved = False  # whether the owner of a key may lack our version

    def refuses(self, request: m.Request) -> bool:
        """Return whether a request is a write, and we are about to leave."""
        return self.is_closed and isinstance(request, m.Store | m.Offer)

    @property
    def is_full(self) -> bool:
        """Whether the storage holds `max_keys` keys."""
        return len(self.items) >= self.config.max_keys

    def put(self, key: int, value: bytes, now: float) -> int | None:
        """Store a value as its owner; return its version, or None if full."""
        held = self.items.get(key)
        if held is None and self.is_full:
            return None
        after = 1 if held is None else held.version + (held.value != value)
        version = min(max(after, int((self.epoch_s + now) * 1e6)), m.MAX_VERSION)
        self.items[key] = Item(value, version, now)
        return version

    def store_replica(self, key: int, value: bytes, version: int, now: float) -> bool:
        """Store a replica unless ours is newer; return False if storage is full."""
        held = self.items.get(key)
        if held is None and self.is_full:
            return False
        if held is None or (version, value) > (held.version, held.value):
            self.items[key] = Item(value, version, now)
        return True

    def on_store(
        self, head: Head, request: m.Store, owns: Callable[[int], bool], now: float
    ) -> m.Reply:
        """Handle a `Store`, as the key's owner or as a replica."""
        key = self.ring.unpack(request.key)
        if request.version:
            if not self.store_replica(key, request.value, request.version, now):
                return m.Refused(*head, m.FULL)
            return m.Done(*head, self.items[key].version)
        if not owns(key):
            return m.Refused(*head, m.NOT_OWNER)
        version = self.put(key, request.value, now)
        return m.Refused(*head, m.FULL) if version is None else m.Done(*head, version)

    def on_fetch(self, head: Head, request: m.Fetch) -> m.Reply:
        """Reply with the value stored under a key, if any."""
        held = self.items.get(self.ring.unpack(request.key))
        if held is None:
            return m.Held(*head, None)
        return m.Held(*head, held.value, held.version)

    def on_offer(self, head: Head, request: m.Offer, now: float) -> m.Reply:
        """Reply with the offered keys that we lack or hold in an older version."""
        missing = []
        for raw, version in request.held:
            held = self.items.get(self.ring.unpack(raw))
            if held is None or held.version < version:
                missing.append(raw)
            else:
                held.heard_s = now
            self.may_have_moved |= held is None or held.version != version
        return m.Missing(*head, tuple(missing))


# Replication: an owner's successors take over when it fails, so replicas are kept there
# and no data has to move. There are three rules. An owner offers its keys to its
# successors, which request those they lack. A position offers a new predecessor the
# keys that it now owns. A replica that has not been offered for a long time is sent to
# its owner, and deleted here unless we are one of the replica holders. Joins in quick
# succession outrun the second rule, so after a change all replicas are offered to their
# owners, which are looked up.

Job = Callable[[], Awaitable[object]]

STALE_ROUNDS = 3
"""Rounds without an offer from its owner after which a replica counts as stale."""


class Replication:
    """Replica maintenance for the keys of one position."""

    def __init__(self, position: Position) -> None:
        self.position = position
        self.storage = position.storage
        self._jobs: deque[tuple[Job, Operation[None]]] = deque()  # one at a time
        self._busy = False

    async def run_round(self) -> None:
        """Offer our keys to the replica holders, and return stale replicas."""
        position = self.position
        storage = self.storage
        has_moved, storage.may_have_moved = storage.may_have_moved, False
        owned = [key for key in storage.items if position.owns(key)]
        replicas = (key for key in storage.items if not position.owns(key))
        due = [key for key in replicas if has_moved or self._is_stale(key)]
        due.sort(key=lambda key: position.ring.gap(position.me.id, key))
        after = position.successors
        holders = replica_holders(position.me, after, position.config.replicas)
        await self._enqueue(partial(self._offer_and_return, holders, owned, due))

    async def _offer_and_return(
        self, holders: list[Contact], owned: list[int], due: list[int]
    ) -> None:
        for holder in holders:
            await self.offer(holder, owned)
            await delay(self.position.ctx, 0.0)  # lets other work take its turn
        await self._return(due)

    def repair_if_moved(self) -> None:
        """Run a round ahead of time if keys may have a new owner."""
        if self.storage.may_have_moved and not self._busy:
            self.position.tasks.spawn(self.run_round())

    def on_predecessor(self, before: Contact | None, new: Contact) -> None:
        """Transfer to a new predecessor the keys that it now owns."""
        ring = self.position.ring
        me = self.position.me.id
        start = me if before is None else before.id
        keys = [key for key in self.storage.items if ring.within(key, start, new.id)]
        self.storage.may_have_moved |= bool(self.storage.items)
        if keys:
            self._enqueue(partial(self.offer, new, keys))

    async def hand_over(self, heirs: Sequence[Contact]) -> bool:
        """Transfer all keys to the first heir that takes them; return whether one did.

        Replicas too: we may hold the last one, or own it without knowing yet.
        """
        for heir in heirs:
            if await self.offer(heir, list(self.storage.items)):
                return True
        return False

    def _is_stale(self, key: int) -> bool:
        position = self.position
        item = self.storage.items.get(key)
        old_s = position.ctx.now() - STALE_ROUNDS * position.config.replicate_s
        return item is not None and item.heard_s <= old_s

    async def _return(self, keys: Sequence[int]) -> None:
        """Offer replicas, sorted clockwise, to their owners: one lookup per owner.

        A stale one is then deleted, unless we should hold it.
        """
        position = self.position
        gap = position.ring.gap
        while keys:
            outcome = await result_of(partial(position.find, keys[0]))
            owner = outcome.owner or position.me
            reach = gap(keys[0], owner.id)
            batch = [key for key in keys if gap(keys[0], key) <= reach]
            holders = replica_holders(
                owner, outcome.followers, position.config.replicas
            )
            if owner != position.me and await self.offer(owner, batch):
                for key in filter(self._is_stale, batch):
                    if position.me in holders:
                        self.storage.items[key].heard_s = position.ctx.now()
                    elif not position.owns(key):
                        del self.storage.items[key]
            keys = keys[len(batch) :]
            await delay(position.ctx, 0.0)

    def _enqueue(self, job: Job) -> Operation[None]:
        """Run a job after the earlier ones; return its end."""
        ended: Operation[None] = Operation("replicate")
        self._jobs.append((job, ended))
        if not self._busy:
            self._busy = True
            self.position.tasks.spawn(self._run_jobs())
        return ended

    async def _run_jobs(self) -> None:
        while self._jobs:
            job, ended = self._jobs.popleft()
            await job()
            ended.finish(None)
            await delay(self.position.ctx, 0.0)
        self._busy = False

    # Offers: keys and versions are sent first, and values only where they are missing.

    async def offer(self, to: Contact, keys: Sequence[int]) -> bool:
        """Offer keys to a peer and send the values it lacks; return if it took all."""
        position = self.position
        pack = position.ring.pack
        items = self.storage.items
        for first in range(0, len(keys), m.MAX_OFFERED):
            batch = keys[first : first + m.MAX_OFFERED]
            held = {pack(key): items[key].version for key in batch if key in items}
            offer = partial(m.Offer, held=tuple(held.items()))
            missing: m.Missing | None = await position.request(to, offer)
            if missing is None:
                return False
            for raw in missing.keys:
                if raw in held and not await self._store(to, raw):
                    return False
        return True

    async def _store(self, to: Contact, raw: bytes) -> bool:
        """Send one value, unless it was deleted meanwhile; return False on failure."""
        item = self.storage.items.get(self.position.ring.unpack(raw))
        if item is None:
            return True
        store = partial(m.Store, key=raw, value=item.value, version=item.version)
        return await self.position.request(to, store) is not None


def replica_holders(
    owner: Contact, followers: Iterable[Contact], replicas: int
) -> list[Contact]:
    """Return the replica holders: the owner's next successors, one per address."""
    by_address = {owner.address: owner}
    for follower in followers:
        by_address.setdefault(follower.address, follower)
    return list(by_address.values())[1:replicas]
