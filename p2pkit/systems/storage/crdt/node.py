"""A node with named counters, sets and registers, replicated by gossip.

What it shows: CRDTs require only eventual delivery. Every update returns immediately,
even during a partition. Deltas are entries of an ordinary anti-entropy node; a later
delta overwrites the one it subsumes, so a counter needs one entry per writer however
often it changes.

Source: P. Almeida et al., "Delta State Replicated Data Types", JPDC 2018.
Read first: ``types.py``, ``anti_entropy/node.py``.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from msgspec import MsgspecError, msgpack, structs

from p2pkit import core
from p2pkit.core import Address, Context, LocalProtocolError, Operation, Protocol, brief
from p2pkit.protocols.anti_entropy import AntiEntropy, AntiEntropyConfig
from p2pkit.protocols.anti_entropy.messages import Version, Versions
from p2pkit.systems.storage.crdt import types as t
from p2pkit.systems.storage.dynamo.merkle import digest
from p2pkit.systems.storage.protocol.members import require_bytes, require_type

# Limits that let a delta fit in one anti-entropy entry.
MAX_NAME_BYTES = 64
MAX_VALUE_BYTES = 256

Delta = t.Totals | t.Tag | t.Assignment
TYPES = {t.Totals: t.PNCounter, t.Tag: t.ORSet, t.Assignment: t.LWWRegister}
decode = msgpack.Decoder(tuple[bytes, Delta]).decode


class Crdt(Protocol):
    """One replica of all counters, sets and registers, with a namespace per type."""

    codec = AntiEntropy.codec
    Config = AntiEntropyConfig

    def __init__(self, ctx: Context, config: AntiEntropyConfig) -> None:
        super().__init__(ctx, config)
        # Each entry has one writer, whose counter orders its versions without a clock.
        self.gossip = AntiEntropy(ctx, structs.replace(config, merge="versions"))
        self.writer = digest(self.gossip.store.writer + ctx.rng.randbytes(8))[:8]
        self.objects: dict[tuple[type, bytes], Any] = {}
        self._revision = 0  # counts changes, which must be saved before a reply

    def increment(self, name: bytes, by: int = 1) -> None:
        """Increment a counter; a negative amount decrements it."""
        if type(by) is not int:
            reason = f"a counter changes by a whole number, not by {brief(by)}"
            raise LocalProtocolError(reason)
        self._change(name, self._find(t.PNCounter, name).increment(self.writer, by))

    def count(self, name: bytes) -> int:
        """Return a counter's value at this replica."""
        return self._find(t.PNCounter, name).value()

    def add(self, name: bytes, element: bytes) -> None:
        """Add an element to a set; an add wins over a concurrent remove."""
        element = require_bytes("an element", element, MAX_VALUE_BYTES)
        self._change(name, self._find(t.ORSet, name).add(self.writer, element))

    def remove(self, name: bytes, element: bytes) -> None:
        """Remove an element from a set, if this replica has observed it."""
        element = require_bytes("an element", element, MAX_VALUE_BYTES)
        for delta in self._find(t.ORSet, name).remove(element):
            self._change(name, delta)

    def elements(self, name: bytes) -> tuple[bytes, ...]:
        """Return the elements of a set, sorted."""
        return tuple(sorted(self._find(t.ORSet, name).value()))

    def write(self, name: bytes, value: bytes) -> None:
        """Set a register."""
        value = require_bytes("a value", value, MAX_VALUE_BYTES)
        register = self._find(t.LWWRegister, name)
        time_us = round(self.ctx.now() * 1e6)
        self._change(name, register.write(self.writer, value, time_us))

    def read(self, name: bytes) -> bytes | None:
        """Return a register's value; None if no write has reached this replica."""
        return self._find(t.LWWRegister, name).value()

    def sync(self) -> Operation[None]:
        """Wait until gossip has made this replica equal to that of some peer."""
        return self.gossip.syncing.wait()

    def merge(self, entries: Sequence[tuple[bytes, Version]]) -> None:
        """Merge the entries of another replica's store, such as a backup."""
        entries = require_type(entries, list[tuple[bytes, Version]], "list of entries")
        self.receive(self.ctx.me.address, Versions(tuple(entries)))

    def _change(self, name: bytes, delta: Delta) -> None:
        """Apply a local delta and store it for gossip to spread."""
        name = require_bytes("a name", name, MAX_NAME_BYTES)
        try:
            decode(entry := msgpack.encode((name, delta)))
        except MsgspecError, OverflowError:
            reason = f"{brief(name)} would count beyond 2**62: use smaller numbers"
            raise LocalProtocolError(reason) from None
        element = delta.element if isinstance(delta, t.Tag) else b""
        slot = self.writer, name, type(delta).__name__, delta.writer, element
        key = digest(msgpack.encode(slot))
        self.gossip.put(key, entry)
        self._apply([key])

    def receive(self, sender: Address, message: Any) -> None:
        """Pass a message to anti-entropy, and merge the deltas that it carries."""
        versions = message.versions if isinstance(message, Versions) else ()
        try:
            for _, version in versions:
                decode(version.value or b"")
        except MsgspecError, UnicodeDecodeError:
            raise core.RemoteProtocolError("not a delta") from None
        try:
            self.gossip.receive(sender, message)
        finally:  # a store that filled up may have accepted some of them
            self._apply(key for key, _ in versions)

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[None]:
        """Gossip with these peers from now on."""
        self.contacts = tuple(
            contact for contact in contacts if contact != self.ctx.me.address
        )
        return self.gossip.bootstrap(contacts)

    def stop(self) -> None:
        """Stop gossiping."""
        self.gossip.stop()

    def inspect(self) -> dict[str, Any]:
        """Return every value, by type and name."""
        by_type: dict[str, Any] = {kind.__name__: {} for kind in TYPES.values()}
        for (kind, name), crdt in self.objects.items():
            value = sorted(crdt.value()) if kind is t.ORSet else crdt.value()
            by_type[kind.__name__][name.decode(errors="backslashreplace")] = value
        return by_type

    def save(self) -> bytes:
        """Return all deltas, for a restart."""
        return self.gossip.save()

    def restore(self, saved: bytes) -> None:
        """Load the state from `save`, but keep this incarnation's fresh writer id."""
        self.gossip.restore(saved)
        self._apply(self.gossip.store.current)

    def _find[T](self, kind: type[T], name: bytes) -> T:
        name = require_bytes("a name", name, MAX_NAME_BYTES)
        return self.objects.get((kind, name)) or kind()

    def _apply(self, keys: Iterable[bytes]) -> None:
        for key in keys:
            self._revision += 1
            for name, delta in map(decode, self.gossip.get(key)):
                kind = TYPES[type(delta)]
                self.objects.setdefault((kind, name), kind()).merge(delta)
