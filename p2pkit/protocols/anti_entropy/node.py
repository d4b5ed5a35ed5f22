"""Anti-entropy: periodically reconcile all data with a random peer.

What it shows: a difference that one round misses is fixed by a later one, so every
update eventually arrives. A round costs messages even when nothing has changed, and
rumor mongering is faster.
Source: Demers et al., "Epidemic Algorithms for Replicated Database Maintenance",
PODC 1987, section 1.3. Simplified: deletions are kept for ever (their death
certificates are not aged).
Read next: ``store.py``.
"""

from __future__ import annotations

from collections.abc import Iterable
from hashlib import blake2b
from itertools import chain, islice
from typing import Any, ClassVar

from p2pkit.core import Address, Context, MsgpackCodec, RemoteProtocolError
from p2pkit.protocols.anti_entropy.messages import (
    WRITER_BYTES,
    AntiEntropyConfig,
    Digest,
    Summary,
    Updated,
    Version,
    Versions,
    Want,
    paginate,
)
from p2pkit.protocols.anti_entropy.store import (
    MICROSECONDS,
    Store,
    latest,
    merge_rule_for,
)
from p2pkit.protocols.fixed_view import Rounds

MAX_RECENT_PEERS = 8
"""Number of recent peers whose digests are accepted, as a reply may take rounds."""


class AntiEntropy(Rounds):
    """A replica that converges with its peers by anti-entropy gossip."""

    codec: ClassVar[MsgpackCodec] = MsgpackCodec(Summary, Digest, Want, Versions)
    Config = AntiEntropyConfig
    config: AntiEntropyConfig

    def __init__(self, ctx: Context, config: AntiEntropyConfig) -> None:
        super().__init__(ctx, config)
        # A node that restarts without its saved state has lost its counter, so it must
        # write under a new writer id.
        name = b"%d/%r" % (ctx.me.id, ctx.now())
        writer = blake2b(name, digest_size=WRITER_BYTES).digest()
        self.store = Store(merge_rule_for(config), writer, config.max_keys)
        self.calls = self.wants = 0  # answered in this round
        self.asked: list[Address] = []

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

    def receive(self, sender: Address, message: Any) -> None:
        """Handle one message."""
        match message:
            case Summary():
                self._on_summary(sender, message)
            case Digest():
                self._on_digest(sender, message)
            case Want():
                self._on_want(sender, message)
            case Versions():
                for key, version in message.versions:
                    self._merge_version(key, version, sender)

    def on_round(self) -> None:
        """Start reconciling data with a random peer by sending it our checksums."""
        self.calls = self.wants = 0
        if self.view:
            peer = self.pick()
            self.asked = [peer, *self.asked[: MAX_RECENT_PEERS - 1]]
            self.ctx.send(peer, Summary(self.store.checksums()))

    def _on_summary(self, sender: Address, message: Summary) -> None:
        if self.calls >= self.config.max_calls:
            raise RemoteProtocolError("too many calls in one round")
        self.calls += 1
        buckets = self.store.differing(message.sums)
        self.ctx.rng.shuffle(buckets)  # or one that stays different delays the rest
        parts = chain.from_iterable(map(self.store.parts, buckets))
        for page in islice(paginate(parts), self.config.max_pages):
            self.ctx.send(sender, Digest(page))

    def _on_digest(self, sender: Address, message: Digest) -> None:
        if sender not in self.asked:
            raise RemoteProtocolError("digest that nobody asked for")
        tells, clock = self.store.merge.has_newer, self.store.clock
        theirs = {key: their for part in message.parts for key, their in part.clocks}
        if self.config.mode != "pull":
            held = chain.from_iterable(map(self.store.keys_in_range, message.parts))
            to_send = (key for key in held if tells(clock(key), theirs.get(key, ())))
            self._send_versions(sender, to_send)
        if self.config.mode != "push":
            want = (key for key, their in theirs.items() if tells(their, clock(key)))
            for page in paginate(want):
                self.ctx.send(sender, Want(page))

    def _on_want(self, sender: Address, message: Want) -> None:
        if self.wants >= self.config.max_calls * self.config.max_pages:
            raise RemoteProtocolError("too many wants in one round")
        self.wants += 1
        self._send_versions(sender, message.keys)

    def _send_versions(self, peer: Address, keys: Iterable[bytes]) -> None:
        for page in islice(paginate(self.store.versions(keys)), self.config.max_pages):
            self.ctx.send(peer, Versions(page))

    def _merge_version(self, key: bytes, version: Version, sender: Address) -> None:
        ahead_s = latest(version.clock) / MICROSECONDS - self.ctx.now()
        if self.config.merge == "last-writer" and ahead_s > self.config.max_skew_s:
            raise RemoteProtocolError("version from the future")
        if not self.store.can_store(key):
            raise RemoteProtocolError("store is full")
        if self.store.merge_version(key, version):
            self.ctx.emit(Updated(key, sender))

    def _write(self, key: bytes, value: bytes | None) -> None:
        self.store.write(key, value, self.ctx.now())
        self.ctx.emit(Updated(key, None))
