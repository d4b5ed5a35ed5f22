"""A replica: the keys that a node stores for itself and on behalf of others.

What it shows: hinted handoff. A fallback node stores a write with a *hint* that names
the intended replica, delivers it when that node recovers, and then deletes it. Keys
move to a newly joined node in the same way.

Source: G. DeCandia et al., "Dynamo", SOSP 2007, sections 4.6 and 4.9.
Read next: ``merkle.py``, for when the fallback node fails too.
"""

from collections import defaultdict
from functools import partial

from msgspec import msgpack

from p2pkit.core import Address, Context, Recent, short
from p2pkit.protocols.anti_entropy import Updated
from p2pkit.systems.storage.dynamo import messages as m
from p2pkit.systems.storage.dynamo.merkle import MerkleTree, digest
from p2pkit.systems.storage.dynamo.versions import MERGE_POLICIES, Siblings
from p2pkit.systems.storage.protocol.changes import ChangeLog
from p2pkit.systems.storage.protocol.members import Members

MAX_NONCES = 16_384
"""Maximum write nonces remembered for detecting duplicate requests."""


def new_writer_name(ctx: Context) -> str:
    """Return a writer name that is unique across nodes and across disk losses."""
    unique = digest(b"%r%b" % (ctx.now(), ctx.rng.randbytes(8)))
    return f"{short(ctx.me.id)}/{unique[:6].hex()}"


class Replica:
    """The local store of one node: its keys, hints and Merkle trees."""

    def __init__(self, members: Members, config: m.DynamoConfig) -> None:
        self.members = members
        self.config = config
        self.ring = members.ring
        self.merge = MERGE_POLICIES[config.merge]
        self.data: dict[bytes, Siblings] = {}
        self.hints: dict[bytes, set[Address]] = {}  # intended replicas, by key
        self.trees = defaultdict[Address, MerkleTree](MerkleTree)  # of shared keys
        # Deleting a key also loses its counter, so each key gets its own writer name.
        self.writers = defaultdict[bytes, str](partial(new_writer_name, members.ctx))
        self.revision = 0  # counts changes, which must be saved before a reply
        self.nonces = Recent[str, None](MAX_NONCES)
        self.changed_keys = ChangeLog()
        self.changed_nonces = ChangeLog()

    def get(self, key: bytes) -> Siblings:
        return self.data.get(key, Siblings())

    def accept(self, key: bytes, state: Siblings, home: Address | None = None) -> bool:
        """Merge a key's versions meant for replica `home`; False if over a limit."""
        merged = self.merge(self.get(key), state)
        if not self._can_store(key) or not m.fits_limit(merged):
            return False
        if merged != self.get(key):
            self.revision += 1
            self.members.ctx.emit(Updated(key, None))
        self.store(key, merged, home)
        return True

    def stamp(self, write: m.Stamp) -> bool:
        """Give a new write its version id (dot), store it, and return success."""
        key = write.key
        if write.nonce not in self.nonces and self._can_store(key):
            old = self.get(key)
            name = self.writers[key]
            new = old.write(name, write.value, write.context, write.time_us)
            if self.accept(key, new):
                self._remember(write.nonce)
        if key not in self.data:
            self.writers.pop(key, None)
        return write.nonce in self.nonces and key in self.data

    def _remember(self, nonce: str) -> None:
        if len(self.nonces) >= self.nonces.limit:
            self.changed_nonces.note(next(iter(self.nonces)))  # about to be evicted
        self.nonces.put(nonce, None)
        self.changed_nonces.note(nonce)

    def deliverable_keys(self) -> list[bytes]:
        """Return the hinted keys for which an intended replica is up."""
        up = set(self.members.up)
        return [key for key, homes in self.hints.items() if not up.isdisjoint(homes)]

    def count_hints(self, home: Address) -> int:
        """Return how many keys are yet to be handed off to a replica."""
        return sum(home in homes for homes in self.hints.values())

    async def hand_off(self, key: bytes) -> None:
        """Deliver a hinted key to its live replicas; delete it once all have it."""
        for home in sorted(self.hints.get(key, set()) & self.members.up.keys()):
            state = self.data[key]
            write = partial(m.Write, key=key, siblings=state, home=home)
            written = await self.members.ask(home, write, m.Written)
            self.sync_with_ring()  # a node that has just joined may need the key too
            if written and key in self.hints and self.data[key] == state:
                self.hints[key].discard(home)
                if not self.hints[key]:
                    del self.hints[key], self.data[key]
                    self.changed_keys.note(key)
                    self.writers.pop(key, None)
                    return

    def sync_with_ring(self) -> None:
        """Rebuild the trees and hints if the ring's membership has changed."""
        if self.ring is not self.members.ring:
            self.ring = self.members.ring
            self.trees.clear()
            self.hints.clear()
            for key, state in self.data.items():
                self.store(key, state)

    def store(self, key: bytes, state: Siblings, hint: Address | None = None) -> None:
        """Store a key; add it to the Merkle trees if it is ours, else to the hints."""
        if self.data.get(key) != state:
            self.changed_keys.note(key)
        self.data[key] = state
        homes = self.members.owners(key, self.config.n)
        me = self.members.me
        if me in homes:
            self.hints.pop(key, None)
            hashed = digest(msgpack.encode(state))
            for peer in homes:
                if peer != me:
                    self.trees[peer].set_leaf(key, hashed)
        else:
            owed = [home for home in homes if home == hint] or homes
            self.hints.setdefault(key, set()).update(owed)

    def _can_store(self, key: bytes) -> bool:
        return key in self.data or len(self.data) < self.config.max_keys
