"""A replica's writes, and the limits on what it accepts from peers.

Read first: ``node.py``.
"""

from hashlib import blake2b

from p2pkit.core import Address, Context, Dropped, RemoteProtocolError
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

STORE_FULL = Dropped("a peer's key: its store is full", "raise max_keys")
FROM_THE_FUTURE = Dropped(
    "a write dated in the future", "synchronize the clocks, or raise max_skew_s"
)
UNSENT = Dropped(
    "writes by stopping before it had sent them to any peer",
    "restart it with its state, or call sync() before stopping it",
)


class Replica:
    """A node's store, with the clock that dates its writes."""

    def __init__(self, ctx: Context, config: AntiEntropyConfig) -> None:
        self.ctx = ctx
        self.config = config
        # A node that restarts without its saved state has not seen its earlier writes,
        # so it must write under a new writer id.
        name = b"%d/%r" % (ctx.me.id, self._date_s())
        writer = blake2b(name, digest_size=WRITER_BYTES).digest()
        self.store = Store(merge_rule_for(config, ctx.emit), writer, config.max_keys)
        self.unsent = self.store.unsent

    def merge(self, key: bytes, version: Version, sender: Address) -> None:
        """Merge a peer's version, unless it exceeds a limit."""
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
                self.unsent.discard(key)

    def write(self, key: bytes, value: bytes | None) -> None:
        """Write a local value, or None for a deletion."""
        self.store.write(key, value, self._date_s())
        self.unsent.add(key)
        self.ctx.emit(Updated(key, None))

    def _date_s(self) -> float:
        """Return the Unix time: uptimes of different processes cannot be compared."""
        return getattr(self.ctx, "epoch_s", 0.0) + self.ctx.now()
