"""Storage on top of lookups: put, get and replication.

Source: I. Stoica et al., "Chord", ToN 2003, section 5.3.3; CFS (F. Dabek et al., SOSP
2001), section 4, for replicas on the successors.
Read next: ``member.py``.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING

import msgspec

from p2pkit.core import Contact, Id, Operation, P2PError, short
from p2pkit.protocols.chord import messages as m
from p2pkit.protocols.chord.lookup import Found
from p2pkit.protocols.chord.messages import (
    MAX_OFFERED,
    MAX_VERSION,
    Done,
    Fetch,
    Held,
    Missing,
    Offer,
    Request,
    Store,
)
from p2pkit.protocols.chord.ring import ChordConfig, Ring

if TYPE_CHECKING:
    from p2pkit.protocols.chord.member import Chord
    from p2pkit.protocols.chord.node import Position


MAX_PUT_TRIES = 3
"""Maximum lookups per put: the owner may have gained a new predecessor since."""


class NotStored(P2PError):
    """No node acknowledged storing a value."""

    definite = False

    def __init__(self, key: int, id_bits: int) -> None:
        super().__init__(
            f"no node stored {short(key, id_bits)}: its owner does not answer, or "
            "refuses; see whether the ring is whole with check.ring(cluster)"
        )


class Values:
    """The put and get operations of one node."""

    def __init__(self, chord: Chord) -> None:
        self.chord, self.config = chord, chord.config

    def put(self, key: int, value: bytes, operation: Operation[Id], tries: int) -> None:
        """Store a value at its key's owner, then replicate it to the successors."""
        raw = self.chord.ring.pack(key)

        def found(end: Found) -> None:
            operation.steps += end.steps
            if end.owner is None:
                again()
                return
            stored = partial(copy, end.owner, end.followers)
            self._ask(end.owner, partial(Store, key=raw, value=value), stored, again)

        def again() -> None:
            if tries > 1:
                self.put(key, value, operation, tries - 1)
            else:
                operation.fail(NotStored(key, self.config.id_bits))

        def copy(owner: Contact, followers: tuple[Contact, ...], reply: Done) -> None:
            holders = replica_holders(owner, followers, self.config.replicas)
            left = len(holders) + 1

            def count_down(_: object = None) -> None:
                nonlocal left
                left -= 1
                if not left:
                    operation.finish(Id(key))

            make = partial(Store, key=raw, value=value, version=reply.version)
            for one in holders:
                self._ask(one, make, count_down, count_down)
            count_down()

        self.chord.find(key, found)

    def get(self, key: int, operation: Operation[bytes | None]) -> None:
        """Fetch a value from the key's owner, falling back to the replicas."""
        make = partial(Fetch, key=self.chord.ring.pack(key))

        def found(end: Found) -> None:
            operation.steps = end.steps
            if end.owner is None:
                operation.finish(None)
                return
            replicas = self.config.replicas
            fetch([end.owner, *replica_holders(end.owner, end.followers, replicas)])

        def fetch(left: list[Contact]) -> None:
            if not left:
                operation.finish(None)
                return
            proceed = partial(fetch, left[1:])
            self._ask(left[0], make, partial(on_reply, proceed), proceed)

        def on_reply(proceed: Callable[[], None], reply: Held) -> None:
            if reply.value is None:
                proceed()
            else:
                operation.finish(reply.value)

        self.chord.find(key, found)

    def _ask(
        self,
        to: Contact,
        make: Callable[..., Store | Fetch],
        on_reply: Callable[..., None],
        on_failure: Callable[[], None],
    ) -> None:
        self.chord.peers.ask(self.chord.ctx.me.id, to, make, on_reply, on_failure)


# Storage: a key's owner assigns version numbers, and the higher version wins, so
# replicas converge even if updates cross. Any node may put, so versions are not
# authenticated: forging the maximum version stops the count but not later puts.

Head = tuple[bytes, bytes]


class Item(msgspec.Struct):
    """A stored value, its version, and when it was last stored or offered to us."""

    value: bytes
    version: int
    heard_s: float


class Storage:
    """The values stored at one position; new keys are refused when it is full."""

    def __init__(self, ring: Ring, config: ChordConfig) -> None:
        self.ring, self.config = ring, config
        self.items: dict[int, Item] = {}

    @property
    def is_full(self) -> bool:
        """Whether the storage holds `max_keys` keys."""
        return len(self.items) >= self.config.max_keys

    def put(self, key: int, value: bytes, now: float) -> int | None:
        """Store a value as its owner; return its version, or None if full."""
        held = self.items.get(key)
        if held is not None and held.value == value:
            return held.version  # a duplicate request counts as one put
        if held is None and self.is_full:
            return None
        version = 1 if held is None else min(held.version + 1, MAX_VERSION)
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
            taken = self.store_replica(key, request.value, request.version, now)
            return m.Done(*head, request.version) if taken else m.Refused(*head, m.FULL)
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
        return m.Missing(*head, tuple(missing))


# Replication: an owner's successors take over when it fails, so replicas are kept there
# and no data has to move. There are three rules. An owner offers its keys to its
# successors, which request those they lack. A position offers a new predecessor the
# keys that it now owns. A replica that has not been offered for a long time is sent to
# its owner, and deleted here unless we are one of the replica holders.

Call = Callable[[], None]
Job = Callable[[Call], None]

STALE_ROUNDS = 3
"""Rounds without an offer from its owner after which a replica counts as stale."""


class Replication:
    """Replica maintenance for the keys of one position."""

    def __init__(self, position: Position) -> None:
        self.position, self.storage = position, position.storage
        self._jobs: deque[Job] = deque()  # run one at a time to avoid bursts
        self.offers = ReplicaSender(position)
        self._busy = False

    def run_round(self, on_end: Call) -> None:
        """Offer our keys to the replica holders, and return stale replicas."""
        position, items = self.position, self.storage.items
        old_s = position.ctx.now() - STALE_ROUNDS * position.config.replicate_s
        owned = [key for key in items if position.owns(key)]
        stale = [
            key for key, item in items.items()
            if item.heard_s <= old_s and not position.owns(key)
        ]  # fmt: skip
        after, replicas = position.successors, position.config.replicas
        for one in replica_holders(position.me, after, replicas):
            self._enqueue(partial(self._offer_job, one, owned))
        for key in stale:
            self._enqueue(partial(self._return_stale, key))
        self._enqueue(partial(_finish_round, on_end))

    def on_predecessor(self, before: Contact | None, new: Contact) -> None:
        """Transfer to a new predecessor the keys that it now owns."""
        ring, me = self.position.ring, self.position.me.id
        start = me if before is None else before.id
        keys = [key for key in self.storage.items if ring.within(key, start, new.id)]
        if keys:
            self._enqueue(partial(self._offer_job, new, keys))

    def hand_over(self, on_end: Callable[[int], None]) -> None:
        """Transfer our keys to the successor before leaving; report their number."""
        position = self.position
        keys = [key for key in self.storage.items if position.owns(key)]
        if not position.successors:
            on_end(0)
            return
        self.offers.offer(
            position.successors[0], keys, lambda ok: on_end(len(keys) if ok else 0)
        )

    def _return_stale(self, key: int, proceed: Call) -> None:
        """Offer a stale replica to its owner; keep it only if we should hold one."""
        position = self.position

        def found(end: Found) -> None:
            owner = end.owner
            if owner is None or owner.id == position.me.id:
                proceed()
                return
            holders = replica_holders(owner, end.followers, position.config.replicas)
            keep = any(one.id == position.me.id for one in holders)
            self.offers.offer(owner, [key], partial(on_offered, keep))

        def on_offered(keep: bool, ok: bool) -> None:
            if keep and key in self.storage.items:
                self.storage.items[key].heard_s = position.ctx.now()
            elif ok:
                self.storage.items.pop(key, None)
            proceed()

        position.find(key, found)

    def _offer_job(self, to: Contact, keys: Sequence[int], proceed: Call) -> None:
        self.offers.offer(to, keys, lambda _: proceed())

    def _enqueue(self, job: Job) -> None:
        self._jobs.append(job)
        if not self._busy:
            self._busy = True
            self._run_next()

    def _run_next(self) -> None:
        if self._jobs:
            self._jobs.popleft()(self._schedule_next)
        else:
            self._busy = False

    def _schedule_next(self) -> None:
        self.position.ctx.after(0.0, self._run_next)


def _finish_round(on_end: Call, proceed: Call) -> None:
    on_end()
    proceed()


# Offers: keys and versions are sent first, and values only where they are missing.


def replica_holders(
    owner: Contact, followers: Iterable[Contact], replicas: int
) -> list[Contact]:
    """Return the replica holders: the owner's next successors, one per address."""
    at = {owner.address: owner}
    for one in followers:
        at.setdefault(one.address, one)
    return list(at.values())[1:replicas]


class ReplicaSender:
    """Sends the values of one position to peers that lack them."""

    def __init__(self, position: Position) -> None:
        self.position, self.storage = position, position.storage

    def offer(
        self, to: Contact, keys: Sequence[int], on_end: Callable[[bool], None]
    ) -> None:
        """Offer keys to a peer, send the values it lacks, and call `on_end(ok)`."""
        ring, items, left = self.position.ring, self.storage.items, keys[MAX_OFFERED:]
        held = {
            ring.pack(key): items[key].version
            for key in keys[:MAX_OFFERED] if key in items
        }  # fmt: skip

        def store(missing: Missing) -> None:
            wanted = [ring.unpack(raw) for raw in missing.keys if raw in held]
            proceed = partial(self.offer, to, left, on_end)
            self._store_all(to, wanted, lambda ok: proceed() if ok else on_end(False))

        if held:
            self._ask(to, partial(Offer, held=tuple(held.items())), store, on_end)
        else:
            on_end(True)

    def _store_all(
        self, to: Contact, keys: list[int], on_end: Callable[[bool], None]
    ) -> None:
        item = self.storage.items.get(keys[0]) if keys else None
        if item is None:
            on_end(True)
            return
        key = self.position.ring.pack(keys[0])
        make = partial(Store, key=key, value=item.value, version=item.version)
        self._ask(to, make, lambda _: self._store_all(to, keys[1:], on_end), on_end)

    def _ask(
        self,
        to: Contact,
        make: Callable[..., Request],
        on_reply: Callable[..., None],
        on_end: Callable[[bool], None],
    ) -> None:
        me = self.position.me.id
        self.position.peers.ask(me, to, make, on_reply, lambda: on_end(False))
