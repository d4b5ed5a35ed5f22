"""Messages, events and settings of storage nodes.

A fragment may be longer than a datagram, so it is sent as a sequence of slices.
"""

from hashlib import sha256
from typing import Annotated, Self
from zlib import crc32

from msgspec import Meta, Struct

from p2pkit.core import Event, validate
from p2pkit.systems.storage.protocol import members
from p2pkit.systems.storage.protocol.reed_solomon import require_code

KEY_BYTES = 20
SLICE_BYTES = 1 << 15
MAX_VALUE_BYTES = 1 << 24

Key = Annotated[bytes, Meta(min_length=KEY_BYTES, max_length=KEY_BYTES)]
Index = Annotated[int, Meta(ge=0, lt=256)]
Size = Annotated[int, Meta(ge=0, le=MAX_VALUE_BYTES)]


def key_of(value: bytes) -> bytes:
    """Return the key of a value: the first 160 bits of its SHA-256."""
    return sha256(value).digest()[:KEY_BYTES]


class Fragment(Struct, frozen=True, array_like=True):
    """One of the n fragments of a `size`-byte value, or a slice of one in transit."""

    index: Index
    size: Size
    checksum: int
    data: bytes

    @classmethod
    def of(cls, key: bytes, index: int, size: int, data: bytes) -> Self:
        checksum = crc32(data, crc32(b"%b%d/%d" % (key, index, size)))
        return cls(index, size, checksum, data)

    def is_intact(self, key: bytes) -> bool:
        return self == self.of(key, self.index, self.size, self.data)

    def with_data(self, data: bytes) -> Fragment:
        return Fragment(self.index, self.size, self.checksum, data)

    def slice(self, offset: int) -> Fragment:
        return self.with_data(self.data[offset : offset + SLICE_BYTES])


class Probe(members.Request, frozen=True):
    """A request for the index of the receiver's fragment of a value."""

    key: Key


class Holds(members.Reply, frozen=True):
    index: Index | None


class Fetch(members.Request, frozen=True):
    """A request for a slice of the receiver's fragment."""

    key: Key
    offset: Size


class Fetched(members.Reply, frozen=True):
    part: Fragment | None


class Store(members.Request, frozen=True):
    """A request to store a fragment's slice; it may overwrite fragment `replaces`."""

    key: Key
    offset: Size
    part: Fragment
    replaces: Index | None


class Stored(members.Reply, frozen=True):
    ok: bool


class Repaired(Event, frozen=True):
    """The node found only `left` fragments of a value, and placed `made` new ones."""

    key: int
    left: int
    made: int


class StorageConfig(members.MemberConfig, frozen=True, kw_only=True):
    """Settings of redundancy and repair.

    Parameters
    ----------
    k, n : int
        A value is encoded into n fragments on n nodes, of which any k restore it. With
        k = 1 they are n replicas.
    w : int, optional
        Fragments that must be stored for a put to succeed; all n if not given.
    repair_at : int, optional
        Repair when only this many fragments are left (lazy repair), or never if 0. If
        not given, repair as soon as one is missing (eager repair).
    grace_s : float
        Seconds from noticing that a member is down to counting fragments.
    audit_s : float
        Seconds between audits of everything a node holds, checksums included.
    capacity_bytes : int
        Storage capacity of a node; further fragments go to its ring successor.
    """

    k: int = 2
    n: int = 4
    w: int | None = None
    repair_at: int | None = None
    grace_s: members.Seconds = 2.0
    audit_s: members.Seconds = 120.0
    capacity_bytes: Annotated[int, Meta(ge=0)] = 1 << 28

    def __post_init__(self) -> None:
        k = self.k
        n = self.n
        require_code(k, n)
        wanted = f"w is from k={k} to n={n} fragments"
        validate(self.w is None or k <= self.w <= n, wanted, self.w)
        wanted = f"repair_at is at least k={k} and less than n={n}, or 0 for no repair"
        validate(not self.repair_at or k <= self.repair_at < n, wanted, self.repair_at)
