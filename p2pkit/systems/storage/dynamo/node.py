"""A Dynamo node: the coordinator for its clients, and a replica for its peers.

What it shows: there is no leader. Any node accepts any request, and three
mechanisms bring replicas up to date: read repair, hinted handoff and anti-entropy.
Source: G. DeCandia et al., "Dynamo: Amazon's Highly Available Key-value Store",
SOSP 2007. Simplified: deleted keys are remembered forever, and clocks are not pruned.
Differs: quorums are strict unless `sloppy` is set; the paper's are sloppy.
Read next: ``versions.py``.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any

from msgspec import msgpack

from p2pkit.core import Address, Context, LocalProtocolError, MsgpackCodec, Operation
from p2pkit.core.context import done
from p2pkit.systems.storage.dynamo import messages as m
from p2pkit.systems.storage.dynamo.coordinator import Coordinator
from p2pkit.systems.storage.dynamo.joining import Joining
from p2pkit.systems.storage.dynamo.merkle import MerkleTree, pull
from p2pkit.systems.storage.dynamo.replica import Replica
from p2pkit.systems.storage.dynamo.versions import Clock, Siblings, join
from p2pkit.systems.storage.protocol import members
from p2pkit.systems.storage.protocol.changes import Outline
from p2pkit.systems.storage.protocol.tasks import run_pooled, start

MAX_HANDOFFS = 16
"""Maximum number of keys handed off concurrently."""

SavedState = tuple[members.MemberTable, dict[bytes, Siblings], list[str]]


class Dynamo(members.Member):
    """One node of a key-value store with quorums, vector clocks and repair."""

    codec = MsgpackCodec(
        *members.MEMBERSHIP,
        m.Read,
        m.Stamp,
        m.State,
        m.Write,
        m.Written,
        m.Full,
        m.Compare,
        m.Branches,
        m.PartialState,
        m.CountHints,
        m.HintCount,
        max_bytes=members.MAX_MESSAGE_BYTES,
    )
    Config = m.DynamoConfig
    config: m.DynamoConfig
    shared_settings = "n", "merge"

    def __init__(self, ctx: Context, config: m.DynamoConfig | None = None) -> None:
        super().__init__(ctx, config)
        self.coordinator = Coordinator(self.members, self.config)
        self.replica = Replica(self.members, self.config)
        self._joining = Joining(self.replica)
        self._transfer = done("transfer")
        self._handoff = done("handoff")
        self._sync: Operation[Any] = done("sync")
        self._syncs = 0

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[None]:
        """Join through any of these addresses, and fetch this node's keys."""
        joined = super().bootstrap(contacts)

        async def task() -> None:
            await joined
            if not self._joining.is_done:
                await self._joining.fetch_keys()

        self._transfer = start(self.members.tasks, task, "bootstrap")
        return self._transfer

    def get(self, key: bytes) -> Operation[m.Reading]:
        """Read all siblings of a key, and the context with which to replace them."""

        async def task() -> m.Reading:
            siblings = await self.coordinator.get(_require_key(key))
            return m.Reading(siblings.values(), siblings.clock)

        return self._start_operation("get", task)

    def read(self, key: bytes) -> Operation[bytes | None]:
        """Read a key as a register: return only its latest sibling, or None."""

        async def task() -> bytes | None:
            siblings = await self.coordinator.get(_require_key(key))
            return siblings.versions[-1].value if siblings.versions else None

        return self._start_operation("read", task)

    def put(
        self, key: bytes, value: bytes, context: Clock | Any = None
    ) -> Operation[None]:
        """Write a value that replaces the versions in `context`, by default all."""
        value = members.require_bytes("a value", value, m.MAX_VALUE_BYTES)
        task = partial(
            self.coordinator.put, _require_key(key), value, _require_clock(context)
        )
        return self._start_operation("put", task)

    def delete(self, key: bytes, context: Clock | Any = None) -> Operation[None]:
        """Delete the versions of a key in `context`, by default all."""
        task = partial(
            self.coordinator.put, _require_key(key), None, _require_clock(context)
        )
        return self._start_operation("delete", task)

    def merge(self, key: bytes, state: Siblings) -> Operation[None]:
        """Write versions that exist already, such as those of a backup."""
        state = members.require_type(state, Siblings, "state of a key")
        dots = tuple(
            version.dot for version in state.versions
        )  # last-writer has no clock
        state = Siblings(state.versions, join(state.clock, dots))
        if not m.fits_limit(state):
            reason = f"the siblings of a key have at most {m.MAX_STATE_BYTES:,} bytes"
            raise LocalProtocolError(reason)
        task = partial(self.coordinator.write, _require_key(key), state)
        return self._start_operation("merge", task)

    def _handle_request(
        self, request: m.Read | m.Stamp | m.Write | m.Compare | m.CountHints
    ) -> members.Reply:
        replica = self.replica
        tid = request.tid
        replica.sync_with_ring()
        match request:
            case m.Read() if not self._joining.is_done:
                return m.PartialState(tid, replica.get(request.key))
            case m.Read():
                return m.State(tid, replica.get(request.key))
            case m.Stamp() if replica.stamp(request):
                return m.State(tid, replica.get(request.key))
            case m.Write(_, key, siblings, home) if replica.accept(key, siblings, home):
                return m.Written(tid)
            case m.Compare() if request.asker in replica.ring:
                tree = replica.trees.get(request.asker) or MerkleTree()
                agrees = tree.hash(request.path) == request.hash
                return m.Branches(tid, {} if agrees else tree.branches(request.path))
            case m.CountHints() if request.asker in replica.ring:
                return m.HintCount(tid, replica.count_hints(request.asker))
        return m.Full(tid)

    def _maintain(self) -> None:
        replica = self.replica
        every = self.config.sync_rounds
        tasks = self.members.tasks
        replica.sync_with_ring()
        if replica.hints and self._handoff.done:
            keys = replica.deliverable_keys()
            work = partial(run_pooled, tasks, replica.hand_off, keys, MAX_HANDOFFS)
            self._handoff = start(tasks, work, "handoff")
        peers = [member for member in self.members.up if member != self.members.me]
        if peers and not self._joining.is_done and self._transfer.done:
            self._transfer = start(tasks, self._joining.fetch_keys, "transfer")
        if peers and every and self.members.round % every == 0 and self._sync.done:
            self._syncs += 1
            peer = peers[(self.ctx.me.id + self._syncs) % len(peers)]  # round-robin
            sync = partial(
                pull, self.members, peer, replica.trees[peer], replica.accept
            )
            self._sync = start(tasks, sync, "sync")

    def inspect(self) -> dict[str, Any]:
        """Return values, clocks and hints, each by key in hexadecimal."""
        data = sorted(self.replica.data.items())
        hints = self.replica.hints
        return {
            "data": {
                key.hex(): [v.value for v in siblings.versions]
                for key, siblings in data
            },
            "clocks": {key.hex(): dict(siblings.clock) for key, siblings in data},
            "hints": {key.hex(): sorted(homes) for key, homes in hints.items()},
        }

    @property
    def _revision(self) -> int:
        return self.replica.revision

    def save(self) -> bytes:
        """Serialize the membership table, the data and the nonces of recent writes."""
        replica = self.replica
        return msgpack.encode((self._saved_table(), replica.data, [*replica.nonces]))

    def _outline(self) -> Outline:
        replica = self.replica
        saved = msgpack.encode((self._saved_table(), {}, []))
        data = replica.data, replica.changed_keys
        nonces = replica.nonces, replica.changed_nonces
        return Outline(saved, {1: data, 2: nonces})

    def _saved_table(self) -> members.MemberTable:
        table = self.members.saved()
        if not self._joining.is_done:  # it is no full member yet
            table = tuple(entry for entry in table if entry[0] != self.members.me)
        return table

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned."""
        table, data, stamped = msgpack.decode(saved, type=SavedState)
        self.members.merge(table)
        self._joining.is_resumed = True
        self._joining.is_done |= any(entry[0] == self.members.me for entry in table)
        for key, state in data.items():
            self.replica.store(key, state)
        self.replica.nonces.update(dict.fromkeys(stamped))


def _require_key(key: object) -> bytes:
    return members.require_bytes("a key", key, m.MAX_KEY_BYTES)


def _require_clock(context: object) -> Any:
    """Check a context; its annotation admits `Any`, so that this error is shown."""
    what = "context, such as get(key).context"
    return members.require_type(context, Clock | None, what)
