"""A storage node: immutable values, stored redundantly to survive node failures.

What it shows: replication is a special case of coding. A value becomes n fragments of
which any k restore it; k = 1 is n copies. Its key is its hash, so a reader checks what
it gets.
Source: H. Weatherspoon, J. Kubiatowicz, "Erasure Coding vs. Replication", IPTPS 2002.
Simplified: nothing is deleted, and nodes may crash but are not malicious.
Read next: ``holders.py``.
"""

from functools import partial
from typing import Any

from msgspec import msgpack

from p2pkit import core
from p2pkit.core import Context, Id, Operation, RequestTimeout, brief, short
from p2pkit.systems.storage.protocol import members
from p2pkit.systems.storage.protocol import messages as m
from p2pkit.systems.storage.protocol.changes import Outline
from p2pkit.systems.storage.protocol.disk import Disk
from p2pkit.systems.storage.protocol.holders import Holders
from p2pkit.systems.storage.protocol.repair import Repair

SavedState = tuple[members.MemberTable, int, dict[bytes, m.Fragment]]


class Storage(members.Member):
    """A storage node: replicas or Reed-Solomon fragments, with repair."""

    codec = core.MsgpackCodec(
        *members.MEMBERSHIP,
        m.Probe,
        m.Holds,
        m.Fetch,
        m.Fetched,
        m.Store,
        m.Stored,
        max_bytes=members.MAX_MESSAGE_BYTES,
    )
    Config = m.StorageConfig
    config: m.StorageConfig
    shared_settings = "k", "n"

    def __init__(self, ctx: Context, config: m.StorageConfig | None = None) -> None:
        super().__init__(ctx, config)
        self.disk = Disk(self.config)
        self.repair = Repair(self.members, self.disk, self.config)

    def put(self, value: bytes) -> Operation[Id]:
        """Store a value of up to 16 MiB; resolves to its key."""
        value = members.require_bytes("a value", value, m.MAX_VALUE_BYTES)
        return self._start_operation("put", partial(self._put, value))

    def get(self, key: Id) -> Operation[bytes | None]:
        """Fetch a value; None if no node has it. Fails if too few fragments remain."""
        if type(key) not in (int, Id) or not 0 <= key < 256**m.KEY_BYTES:
            reason = f"{brief(key)} is no key: give what put returned"
            raise core.LocalProtocolError(reason)
        return self._start_operation(
            "get", partial(self._get, key.to_bytes(m.KEY_BYTES))
        )

    async def _put(self, value: bytes) -> Id:
        holders = Holders(self.members, self.config, m.key_of(value))
        await holders.find(wanted=self.config.n, needed=0)
        await holders.store_missing(value)
        if holders.count() < (needed := self.config.w or self.config.n):
            reason = (
                f"only {holders.count()} of {needed} fragments found a node of "
                "their own that is up and has free space: add nodes, or lower n or w"
            )
            raise RequestTimeout(reason)
        return Id.from_bytes(holders.key)

    async def _get(self, key: bytes) -> bytes | None:
        k = self.config.k
        ring_size = len(self.members.ring)
        written = self.config.w or self.config.n
        for wanted in (k, ring_size + 1):  # the first k to answer; if they fail, all
            holders = Holders(self.members, self.config, key)
            await holders.find(wanted, needed=wanted)
            if (value := await holders.fetch()) is not None:
                return value
            silent = ring_size - len(holders.answers)
            if not holders.count() and silent < written <= ring_size:
                return None  # if it existed, one of its holders would have replied
            if holders.count() < k:
                break
        reason = (
            f"fewer than {k} good fragments of {short(int.from_bytes(key))} are in "
            "reach: bring nodes back, or restore a backup"
        )
        raise RequestTimeout(reason)

    def _handle_request(self, request: m.Probe | m.Fetch | m.Store) -> members.Reply:
        held = self.disk.fragments.get(request.key)
        match request:
            case m.Probe():
                return m.Holds(request.tid, held.index if held else None)
            case m.Fetch():
                part = held.slice(request.offset) if held else None
                return m.Fetched(request.tid, part)
            case m.Store():
                if self.config.w:  # the put may end with fragments missing
                    self.repair.schedule([request.key])
                return m.Stored(request.tid, self.disk.write(request))

    def _maintain(self) -> None:
        if self.config.repair_at != 0:
            self.repair.on_round()

    def inspect(self) -> dict[str, Any]:
        """Return the index of each fragment held, by key in hexadecimal."""
        held = {
            key.hex(): fragment.index for key, fragment in self.disk.fragments.items()
        }
        return {"fragments": held, "used_bytes": self.disk.used_bytes}

    @property
    def _revision(self) -> int:
        return self.disk.revision

    def save(self) -> bytes:
        """Save the membership table and the fragments."""
        state = self.members.saved(), self.config.k, self.disk.fragments
        return msgpack.encode(state)

    def _outline(self) -> Outline:
        saved = msgpack.encode((self.members.saved(), self.config.k, {}))
        return Outline(saved, {2: (self.disk.fragments, self.disk.changed)})

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned."""
        table, k, fragments = msgpack.decode(saved, type=SavedState)
        if k != self.config.k:
            reason = (
                f"the saved fragments were made with k={k}: start with that setting"
            )
            raise core.LocalProtocolError(reason)
        self.members.merge(table)
        for key, fragment in fragments.items():
            self.disk.store(key, fragment)
        self.repair.schedule(fragments)
