"""Anti-entropy: periodically reconcile all data with a random peer.

What it shows: a difference that one round misses is fixed by a later one, so every
update eventually arrives. A round costs messages even when nothing has changed, and
rumor mongering is faster.
Source: Demers et al., "Epidemic Algorithms for Replicated Database Maintenance",
PODC 1987, section 1.3. Simplified: deletions are kept for ever (their death
certificates are not aged).
Read next: ``store.py``; ``replica.py`` has the clock and the limits.
"""

from collections.abc import Iterable
from itertools import chain, islice
from typing import Any, ClassVar

from p2pkit.core import Address, Context, MsgpackCodec, Operation, RemoteProtocolError
from p2pkit.core.context import done
from p2pkit.protocols.anti_entropy import messages as m
from p2pkit.protocols.anti_entropy.messages import AntiEntropyConfig, paginate
from p2pkit.protocols.anti_entropy.replica import UNSENT, Replica
from p2pkit.protocols.anti_entropy.sync import GetSums, Sums, Sync
from p2pkit.protocols.fixed_view import Rounds

MAX_RECENT_PEERS = 8
"""Number of recent peers whose digests are accepted, as a reply may take rounds."""


class AntiEntropy(Rounds):
    """A replica that converges with its peers by anti-entropy gossip."""

    codec: ClassVar[MsgpackCodec] = MsgpackCodec(
        m.Summary, m.Digest, m.Want, m.Versions, GetSums, Sums
    )
    Config = AntiEntropyConfig
    config: AntiEntropyConfig

    def __init__(self, ctx: Context, config: AntiEntropyConfig) -> None:
        super().__init__(ctx, config)
        self.replica = Replica(ctx, config)
        self.syncing = Sync(self)
        self.store = self.replica.store
        self.calls = self.wants = 0  # answered in this round
        self.asked: list[Address] = []

    def put(self, key: bytes, value: bytes) -> None:
        """Write a value, replacing all versions of its key at this node."""
        self.replica.write(key, value)

    def delete(self, key: bytes) -> None:
        """Delete a key, keeping a tombstone so that the deletion reaches all nodes."""
        self.replica.write(key, None)

    def get(self, key: bytes) -> tuple[bytes, ...]:
        """Return a key's values: none, one, or several concurrent siblings."""
        values = (version.value for version in self.store.current.get(key, ()))
        return tuple(value for value in values if value is not None)

    def sync(self) -> Operation[None]:
        """Wait until this replica equals that of some peer, if it has peers."""
        return self.syncing.wait() if self.view else done("sync")

    def inspect(self) -> dict[str, Any]:
        """Return the values by key in hexadecimal, including deleted keys."""
        held = sorted(self.store.current.items())
        return {"data": {key.hex(): [x.value for x in some] for key, some in held}}

    def save(self) -> bytes:
        """Return the whole store, for a restart."""
        return self.store.save()

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned."""
        self.store.restore(saved)

    def stop(self) -> None:
        """Stop gossiping, and report the writes that exist only at this node."""
        super().stop()
        if self.replica.unsent and self.view:
            self.ctx.emit(UNSENT)

    def receive(self, sender: Address, message: Any) -> None:
        """Handle one message."""
        match message:
            case m.Summary():
                self._on_summary(sender, message)
            case m.Digest():
                self._on_digest(sender, message)
            case m.Want():
                self._on_want(sender, message)
            case m.Versions():
                for key, version in message.versions:
                    self.replica.merge(key, version, sender)
            case _:
                self.syncing.receive(sender, message)

    def on_round(self) -> None:
        """Start reconciling data with a random peer by sending it our checksums."""
        self.calls = self.wants = 0
        if self.view:
            peer = self.pick()
            self.asked = [peer, *self.asked[: MAX_RECENT_PEERS - 1]]
            self.ctx.send(peer, m.Summary(self.store.checksums()))

    def _on_summary(self, sender: Address, message: m.Summary) -> None:
        if self.calls >= self.config.max_calls:
            raise RemoteProtocolError("too many exchanges in one round")
        self.calls += 1
        buckets = self.store.differing(message.sums)
        self.ctx.rng.shuffle(buckets)  # or one that stays different delays the rest
        parts = chain.from_iterable(map(self.store.parts, buckets))
        for page in islice(paginate(parts), self.config.max_pages):
            self.ctx.send(sender, m.Digest(page))

    def _on_digest(self, sender: Address, message: m.Digest) -> None:
        if sender not in self.asked:
            raise RemoteProtocolError("unsolicited digest")
        tells = self.store.merge.has_newer
        clock = self.store.clock
        theirs = {key: their for part in message.parts for key, their in part.clocks}
        mode = "push-pull" if self.syncing.is_pending else self.config.mode
        if mode != "pull":
            held = chain.from_iterable(map(self.store.keys_in_range, message.parts))
            to_send = (key for key in held if tells(clock(key), theirs.get(key, ())))
            self._send_versions(sender, to_send)
        if mode != "push":
            want = (key for key, their in theirs.items() if tells(their, clock(key)))
            for page in paginate(want):
                self.ctx.send(sender, m.Want(page))

    def _on_want(self, sender: Address, message: m.Want) -> None:
        if self.wants >= self.config.max_calls * self.config.max_pages:
            raise RemoteProtocolError("too many version requests in one round")
        self.wants += 1
        self._send_versions(sender, message.keys)

    def _send_versions(self, peer: Address, keys: Iterable[bytes]) -> None:
        for page in islice(paginate(self.store.versions(keys)), self.config.max_pages):
            self.ctx.send(peer, m.Versions(page))
            self.replica.unsent.difference_update(key for key, _ in page)
