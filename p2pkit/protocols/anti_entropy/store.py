"""A replica's data, hashed into buckets with one checksum each.

A checksum is the XOR of the hashes of all (key, clock) pairs, so it is updated in
constant time, and is equal at nodes with equal data. The merge rules below decide,
identically at all nodes, which versions of a key to keep.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from hashlib import blake2b
from typing import Protocol

from msgspec import Struct

from p2pkit.core import Dropped, LocalProtocolError
from p2pkit.protocols._saved import load
from p2pkit.protocols.anti_entropy.messages import (
    BUCKETS,
    CHECKSUM_BYTES,
    MAX_KEY_BYTES,
    MAX_MERGED_WRITERS,
    MAX_VALUE_BYTES,
    MAX_WRITERS,
    WRITER_BYTES,
    AntiEntropyConfig,
    BucketClocks,
    Clock,
    Version,
    encode,
    paginate,
)


class SavedState(Struct, array_like=True):
    """A store's persistent state."""

    writer: bytes
    held: list[tuple[bytes, Version]]
    unsent: list[bytes] = []


class Store:
    """The current versions of each key.

    `merge` resolves conflicts, `writer` is this node's writer id, and `limit` is the
    maximum number of keys.
    """

    def __init__(self, merge: MergeRule, writer: bytes, limit: int) -> None:
        self.merge = merge
        self.writer = writer
        self.limit = limit
        self.current: dict[bytes, Siblings] = {}
        self.unsent: set[bytes] = set()  # keys written here and sent to no peer yet
        self._buckets: list[dict[bytes, Clock]] = [{} for _ in range(BUCKETS)]
        self._checksums = [0] * BUCKETS

    def merge_version(self, key: bytes, version: Version) -> bool:
        """Merge a version in; return whether anything changed."""
        old = self.current.get(key, ())
        new = self.merge.merge(old, version)
        if new is old:
            return False
        self.current[key] = new
        clock = self.merge.clock(new)
        bucket = bucket_of(key)
        before = self._buckets[bucket].get(key)
        if before is not None:
            self._checksums[bucket] ^= _hash(key, before)
        self._buckets[bucket][key] = clock
        self._checksums[bucket] ^= _hash(key, clock)
        return True

    def write(self, key: bytes, value: bytes | None, now_s: float) -> None:
        """Write a local value or a deletion, replacing all current versions.

        Raises `LocalProtocolError` if the key or value is too long or the store is
        full.
        """
        if len(key) > MAX_KEY_BYTES or len(value or b"") > MAX_VALUE_BYTES:
            reason = (
                f"a key of {len(key)} bytes with a value of {len(value or b'')} does "
                f"not fit: {MAX_KEY_BYTES} and {MAX_VALUE_BYTES} do"
            )
            raise LocalProtocolError(reason)
        if not self.can_store(key):
            reason = f"the store is full with {self.limit} keys: raise max_keys"
            raise LocalProtocolError(reason)
        old = self.current.get(key, ())
        self.merge_version(key, self.merge.write(old, value, self.writer, now_s))

    def can_store(self, key: bytes) -> bool:
        """Return whether a version of this key can be stored within the limit."""
        return len(self.current) < self.limit or key in self.current

    def save(self) -> bytes:
        """Serialize all current versions, the writer id and the unsent keys."""
        held = list(self.versions(self.current))
        return encode((self.writer, held, sorted(self.unsent)))

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned."""
        state = load(saved, SavedState)
        self.writer = state.writer
        self.unsent.update(state.unsent)
        for key, version in state.held:
            self.merge_version(key, version)

    def clock(self, key: bytes) -> Clock:
        """Return the clock of a key; an empty one if it is not held."""
        return self._buckets[bucket_of(key)].get(key, ())

    def checksums(self) -> bytes:
        """Return the concatenated checksums of all buckets."""
        return b"".join(
            checksum.to_bytes(CHECKSUM_BYTES, "big") for checksum in self._checksums
        )

    def differing(self, sums: bytes) -> list[int]:
        """Return the buckets whose checksums differ from a peer's."""
        mine = self.checksums()
        size = CHECKSUM_BYTES
        spans = (slice(start, start + size) for start in range(0, len(mine), size))
        return [i for i, span in enumerate(spans) if mine[span] != sums[span]]

    def parts(self, bucket: int) -> Iterator[BucketClocks]:
        """Yield a bucket's clocks in page-sized parts, each with its key range."""
        pages = list(paginate(sorted(self._buckets[bucket].items()))) or [()]
        first = b""
        for page, after in zip(pages, [*pages[1:], None], strict=True):
            end = after[0][0] if after else None
            yield BucketClocks(bucket, first, end, page)
            first = end or b""

    def keys_in_range(self, part: BucketClocks) -> list[bytes]:
        """Return the local keys in the bucket and key range that `part` covers."""
        keys = (key for key in sorted(self._buckets[part.bucket]) if key >= part.first)
        return [key for key in keys if part.end is None or key < part.end]

    def versions(self, keys: Iterable[bytes]) -> Iterator[tuple[bytes, Version]]:
        """Yield every current version of these keys."""
        for key in keys:
            for version in self.current.get(key, ()):
                yield key, version


def bucket_of(key: bytes) -> int:
    """Return the bucket that a key belongs to."""
    return blake2b(key, digest_size=1).digest()[0] % BUCKETS


def _hash(key: bytes, clock: Clock) -> int:
    digest = blake2b(encode((key, clock)), digest_size=CHECKSUM_BYTES).digest()
    return int.from_bytes(digest, "big")


# Merge rules: which versions of a key to keep.
#
# Both rules give the same result regardless of the order and repetition of versions.
# Last-writer-wins keeps one version and silently loses concurrent writes. With version
# vectors, a version is dropped only if another one causally follows it. Source: Demers
# et al. 1987, section 1.1, for timestamps; Parker et al., "Detection of Mutual
# Inconsistency in Distributed Systems", IEEE TSE 9 (1983), for the vectors.

Siblings = Sequence[Version]
"""The current versions of one key: none, one, or several concurrent siblings."""

MICROSECONDS = 1_000_000

OTHERS = bytes(WRITER_BYTES)
"""The entry of a pruned version vector that stands for every writer not listed."""

PRUNED = Dropped(
    f"the oldest of a key's {MAX_WRITERS} writers from its version vector, so a "
    "concurrent write older than all the rest would be overwritten",
    "write each key from fewer nodes",
)
TOO_MANY_SIBLINGS = Dropped(
    "one of a key's concurrent writes",
    f"raise max_siblings (all siblings together may have {MAX_MERGED_WRITERS} writers)",
)


class MergeRule(Protocol):
    """A conflict resolution rule; stateless, so all nodes can share one."""

    def write(
        self, old: Siblings, value: bytes | None, writer: bytes, now_s: float
    ) -> Version:
        """Return a new version, written by a node that has seen `old`."""
        ...

    def merge(self, old: Siblings, new: Version) -> Siblings:
        """Merge `new` into `old`; return `old` itself if nothing changes."""
        ...

    def clock(self, standing: Siblings) -> Clock:
        """Return one clock that summarizes all the versions."""
        ...

    def has_newer(self, clock: Clock, other: Clock) -> bool:
        """Return whether `clock` covers a write that `other` lacks."""
        ...


class LastWriter:
    """Last-writer-wins: keep the latest version; the greater writer id breaks ties."""

    def write(
        self, old: Siblings, value: bytes | None, writer: bytes, now_s: float
    ) -> Version:
        """Return a version that is later than all of `old`."""
        return Version(value, ((writer, _time_after(self.clock(old), now_s)),))

    def merge(self, old: Siblings, new: Version) -> Siblings:
        """Keep whichever of the stored and the new version was written later."""
        return (new,) if self.has_newer(new.clock, self.clock(old)) else old

    def clock(self, standing: Siblings) -> Clock:
        """Return the single version's writer and timestamp as a clock."""
        return (_latest(standing[0].clock),) if standing else ()

    def has_newer(self, clock: Clock, other: Clock) -> bool:
        """Return whether `clock` is the later one, by timestamp and then writer id."""
        (writer, time) = _latest(clock)
        (other_writer, other_time) = _latest(other)
        return (time, writer) > (other_time, other_writer)


class VersionVectors:
    """Version vectors: keep concurrent versions as siblings.

    Beyond `max_siblings`, those with the smallest clocks are dropped. Entries are
    times, not counts, so that a full vector can fold its oldest into `OTHERS` and still
    dominate every version that its writer has seen. `report` is told of both losses.
    """

    def __init__(
        self, max_siblings: int, report: Callable[[Dropped], None] = lambda _: None
    ) -> None:
        self.max_siblings = max_siblings
        self.report = report

    def write(
        self, old: Siblings, value: bytes | None, writer: bytes, now_s: float
    ) -> Version:
        """Return a version whose clock dominates all of `old`, replacing them."""
        clock = self.clock(old)
        counts = dict(clock) | {writer: _time_after(clock, now_s)}
        if len(counts) > MAX_WRITERS:
            counts[OTHERS] = sorted(counts.values())[-MAX_WRITERS]
            self.report(PRUNED)
        return Version(value, _sorted_clock(counts))

    def merge(self, old: Siblings, new: Version) -> Siblings:
        """Keep the versions that no other version dominates."""
        if any(not self.has_newer(new.clock, sibling.clock) for sibling in old):
            return old
        kept = [sibling for sibling in old if self.has_newer(sibling.clock, new.clock)]
        kept = sorted([*kept, new], key=lambda sibling: sibling.clock, reverse=True)
        while (
            len(kept) > self.max_siblings or len(self.clock(kept)) > MAX_MERGED_WRITERS
        ):
            kept.pop()
            self.report(TOO_MANY_SIBLINGS)
        standing = tuple(kept)
        return old if standing == old else standing

    def clock(self, standing: Siblings) -> Clock:
        """Return the element-wise maximum of the versions' vector clocks."""
        counts: dict[bytes, int] = {}
        for version in standing:
            for writer, count in version.clock:
                counts[writer] = max(count, counts.get(writer, 0))
        return _sorted_clock(counts)

    def has_newer(self, clock: Clock, other: Clock) -> bool:
        """Return whether `clock` counts a write that `other` does not."""
        known = dict(other)
        others = known.get(OTHERS, 0)
        return any(count > known.get(writer, others) for writer, count in clock)


def merge_rule_for(
    config: AntiEntropyConfig, report: Callable[[Dropped], None] = lambda _: None
) -> MergeRule:
    """Return the merge rule selected by the settings."""
    if config.merge == "last-writer":
        return LastWriter()
    return VersionVectors(config.max_siblings, report)


def latest(clock: Clock) -> int:
    """Return the greatest time, or count, in a clock; 0 if it is empty."""
    return _latest(clock)[1]


def _time_after(clock: Clock, now_s: float) -> int:
    """Return the current time in microseconds, or later if a clock has passed it."""
    return max(round(now_s * MICROSECONDS), latest(clock) + 1)


def _sorted_clock(counts: dict[bytes, int]) -> Clock:
    """Return a vector without the entries that `OTHERS` covers."""
    others = counts.get(OTHERS, 0)
    listed = (pair for pair in counts.items() if pair[1] > others or pair[0] == OTHERS)
    return tuple(sorted(listed))


def _latest(clock: Clock) -> tuple[bytes, int]:
    return max(clock, key=lambda stamp: (stamp[1], stamp[0]), default=(b"", 0))
