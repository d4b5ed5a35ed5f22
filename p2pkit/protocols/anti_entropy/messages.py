"""Messages of anti-entropy: checksums, clocks where those differ, then versions.

A datagram can hold checksums of a node's data, but not the clock of every key. So keys
are hashed into buckets, and the responder sends clocks only for buckets whose checksums
differ. Each part states the key range that it covers, so losing one does not affect the
others.
Read next: ``node.py``.
"""

from collections.abc import Iterable, Iterator
from typing import Annotated, Literal

from msgspec import Meta, Struct, msgpack

from p2pkit.core import Heard, Message
from p2pkit.protocols.fixed_view import RoundsConfig

BUCKETS = 64
CHECKSUM_BYTES = 8
SUMS_BYTES = BUCKETS * CHECKSUM_BYTES

PAGE_BYTES = 1000
"""Maximum size of a page of clocks or versions; with framing it fits 1200 bytes."""

MAX_KEY_BYTES = 64
MAX_VALUE_BYTES = 400

MAX_WRITERS = 32
"""Maximum writers per clock, so that the largest version still fits a datagram."""

MAX_MERGED_WRITERS = 48
"""Maximum writers in all siblings of a key together; a digest has no value to carry."""

WRITER_BYTES = 8
encode = msgpack.Encoder().encode
Key = Annotated[bytes, Meta(max_length=MAX_KEY_BYTES)]
Value = Annotated[bytes, Meta(max_length=MAX_VALUE_BYTES)]
Writer = Annotated[bytes, Meta(min_length=WRITER_BYTES, max_length=WRITER_BYTES)]
Count = Annotated[int, Meta(ge=1, le=2**62)]

Counts = tuple[tuple[Writer, Count], ...]
Clock = Annotated[Counts, Meta(max_length=MAX_WRITERS)]
"""Sorted (writer, time of its last write in microseconds) pairs."""

MergedClock = Annotated[Counts, Meta(max_length=MAX_MERGED_WRITERS)]


class Version(Struct, frozen=True, array_like=True, gc=False):
    """A value (None for a deletion) and its writer's clock, including this write."""

    value: Value | None
    clock: Clock


class Summary(Message, frozen=True):
    """The first message of a sync: a checksum of each of the sender's key buckets."""

    sums: Annotated[bytes, Meta(min_length=SUMS_BYTES, max_length=SUMS_BYTES)]


class BucketClocks(Struct, frozen=True, array_like=True, gc=False):
    """A bucket's clocks for the keys from `first` up to, but excluding, `end`."""

    bucket: Annotated[int, Meta(ge=0, lt=BUCKETS)]
    first: Key
    end: Key | None
    clocks: Annotated[tuple[tuple[Key, MergedClock], ...], Meta(max_length=PAGE_BYTES)]


class Digest(Message, frozen=True):
    """The responder's clocks, for the buckets whose checksums differ."""

    parts: Annotated[tuple[BucketClocks, ...], Meta(max_length=PAGE_BYTES)]


class Want(Message, frozen=True):
    """A request for all versions of these keys."""

    keys: Annotated[tuple[Key, ...], Meta(max_length=PAGE_BYTES)]


class Versions(Message, frozen=True):
    """A page of (key, version) pairs."""

    versions: Annotated[tuple[tuple[Key, Version], ...], Meta(max_length=PAGE_BYTES)]


class Updated(Heard, frozen=True):
    """A key's versions have changed at this node; hops are not counted."""


def paginate[Item](items: Iterable[Item]) -> Iterator[tuple[Item, ...]]:
    """Split items into pages of at most `PAGE_BYTES`; each item must fit in one."""
    page: list[Item] = []
    size = 0
    for item in items:
        length = len(encode(item))
        if page and size + length > PAGE_BYTES:
            yield tuple(page)
            page = []
            size = 0
        page.append(item)
        size += length
    if page:
        yield tuple(page)


class AntiEntropyConfig(RoundsConfig, frozen=True, kw_only=True):
    """Settings of anti-entropy: the direction of exchange, and conflict resolution.

    Parameters
    ----------
    mode : {"push", "pull", "push-pull"}
        Whether the initiator sends the differences, fetches them, or both.
    merge : {"last-writer", "versions"}
        Keep the later of two versions, or keep both if they are concurrent.
    max_keys : int
        Maximum keys stored, including deleted ones.
    max_siblings : int
        Maximum concurrent versions of a key; every node drops the same ones, those with
        the smallest clocks.
    max_skew_s : float
        How far ahead a writer's clock may be. A later version is rejected, since it
        would win forever.
    max_calls : int
        Maximum exchanges answered per round.
    max_pages : int
        Maximum digest pages per response; the rest follow in later rounds.
    """

    mode: Literal["push", "pull", "push-pull"] = "push-pull"
    merge: Literal["last-writer", "versions"] = "last-writer"
    max_keys: Annotated[int, Meta(ge=1, le=1_000_000)] = 100_000
    max_siblings: Annotated[int, Meta(ge=1, le=64)] = 16
    max_skew_s: Annotated[float, Meta(ge=0.0)] = 60.0
    max_calls: Annotated[int, Meta(ge=1, le=65_536)] = 64
    max_pages: Annotated[int, Meta(ge=1, le=64)] = 8
