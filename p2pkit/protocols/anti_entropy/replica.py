"""A replica's reads and writes, and the limits on what it accepts from peers.

Read first: ``node.py``.
"""

from __future__ import annotations

from hashlib import blake2b
from typing import Any

from p2pkit.core import Address, Context, Dropped, Operation, RemoteProtocolError
from p2pkit.core.context import done
from p2pkit.protocols.anti_entropy.messages import (
    WRITER_BYTES,
    AntiEntropyConfig,
    Updated,
    Version,
)
from p2pkit.protocols.anti_entropy.store import (
    MICROSECONDS,
    Store,
    latest,
    merge_rule_for,
)
from p2pkit.protocols.anti_entropy.sync import Sync
from p2pkit.protocols.fixed_view import Rounds

STORE_FULL = Dropped("a peer's key: its store is full", "raise max_keys")
FROM_THE_FUTURE = Dropped(
    "a write dated in the future", "synchronize the clocks, or raise max_skew_s"
)
UNSENT = Dropped(
    "writes by stopping before it had sent them to any peer",
    "restart it with its state, or call sync() before stopping it",
)


class Replica(Rounds):
    """A node with a store; a subclass exchanges its contents with peers."""

    config: AntiEntropyConfig

    def __init__(self, ctx: Context, config: AntiEntropyConfig) -> None:
        super().__init__(ctx, config)
        self._ahead_s = 0.0  # see `restore`
        self._unsent: set[bytes] = set()  # keys written here and sent to no peer yet
        # A node that restarts without its saved state has not seen its earlier writes,
        # so it must write under a new writer id.
        name = b"%d/%r" % (ctx.me.id, self._date_s())
        writer = blake2b(name, digest_size=WRITER_BYTES).digest()
        self.store = Store(merge_rule_for(config, ctx.emit), writer, config.max_keys)
        self.syncing = Sync(self)

    def put(self, key: bytes, value: bytes) -> None:
        """Write a value, replacing all versions of its key at this node."""
        self._write(key, value)

    def delete(self, key: bytes) -> None:
        """Delete a key, keeping a tombstone so that the deletion reaches all nodes."""
        self._write(key, None)

    def get(self, key: bytes) -> tuple[bytes, ...]:
        """Return a key's values: none, one, or several concurrent siblings."""
        values = (one.value for one in self.store.current.get(key, ()))
        return tuple(value for value in values if value is not None)

    def sync(self) -> Operation[None]:
        """Wait until this replica equals that of some peer, if it has peers."""
        return self.syncing.wait() if self.view else done("sync")

    def inspect(self) -> dict[str, Any]:
        """Return the values by key in hexadecimal, including deleted keys."""
        return {
            "data": {
                key.hex(): [version.value for version in standing]
                for key, standing in sorted(self.store.current.items())
            }
        }

    def save(self) -> bytes:
        """Return the whole store, for a restart."""
        return self.store.save()

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned."""
        self.store.restore(saved)
        # A backup from another run may be dated later than this run's clock.
        times = (latest(self.store.clock(key)) for key in self.store.current)
        ahead_s = max(times, default=0) / MICROSECONDS - self._date_s()
        if ahead_s > self.config.max_skew_s:
            self._ahead_s += ahead_s

    def stop(self) -> None:
        """Stop gossiping, and report the writes that exist only at this node."""
        super().stop()
        if self._unsent and self.view:
            self.ctx.emit(UNSENT)

    def _date_s(self) -> float:
        """Return the Unix time: uptimes of different processes cannot be compared."""
        return getattr(self.ctx, "epoch_s", 0.0) + self.ctx.now() + self._ahead_s

    def _merge_version(self, key: bytes, version: Version, sender: Address) -> None:
        ahead_s = latest(version.clock) / MICROSECONDS - self._date_s()
        if self.config.merge == "last-writer" and ahead_s > self.config.max_skew_s:
            self.ctx.emit(FROM_THE_FUTURE)
            raise RemoteProtocolError("version from the future")
        if not self.store.can_store(key):
            self.ctx.emit(STORE_FULL)
            raise RemoteProtocolError("store is full")
        if self.store.merge_version(key, version):
            self.ctx.emit(Updated(key, sender))
            if self.store.clock(key) == version.clock:  # it replaced ours
                self._unsent.discard(key)

    def _write(self, key: bytes, value: bytes | None) -> None:
        self.store.write(key, value, self._date_s())
        self._unsent.add(key)
        self.ctx.emit(Updated(key, None))
