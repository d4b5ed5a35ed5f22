"""Dynamo's messages, the result of a get, and the settings."""

from typing import Annotated, Literal

from msgspec import Meta, Struct, msgpack

from p2pkit.core import LocalProtocolError
from p2pkit.systems.storage.dynamo.versions import Clock, Count, Siblings
from p2pkit.systems.storage.protocol.members import MemberConfig, Peer, Reply, Request

MAX_KEY_BYTES = 256
MAX_VALUE_BYTES = 8192
MAX_STATE_BYTES = 64_000
"""Maximum size of a key's siblings and clock, which must fit one datagram."""

Key = Annotated[bytes, Meta(max_length=MAX_KEY_BYTES)]
Path = Annotated[bytes, Meta(max_length=len("abc/") + MAX_KEY_BYTES)]


def fits_limit(state: object) -> bool:
    return len(msgpack.encode(state)) <= MAX_STATE_BYTES


class Read(Request, frozen=True):
    key: Key


class Stamp(Request, frozen=True):
    """A request to version and store a new write; `nonce` detects duplicates."""

    key: Key
    value: bytes | None
    context: Clock
    time_us: Count
    nonce: Annotated[str, Meta(max_length=80)]


class State(Reply, frozen=True):
    """The siblings that a replica holds for a key."""

    siblings: Siblings


class PartialState(State, frozen=True):
    """The `State` of a new replica, which may still lack earlier writes."""


class Write(Request, frozen=True):
    """A request to store versions of a key; a hinted write unless sent to `home`."""

    key: Key
    siblings: Siblings
    home: Peer


class Written(Reply, frozen=True):
    pass


class Full(Reply, frozen=True):
    """A rejection: the replica is at a limit, or does not know the asker yet."""


class Compare(Request, frozen=True):
    """The sender's hash of a branch in the Merkle tree of the keys both nodes hold."""

    asker: Peer
    path: Path
    hash: bytes


class Branches(Reply, frozen=True):
    """The hashes of a branch's children; empty if the compared hashes match."""

    hashes: dict[Path, bytes]


class CountHints(Request, frozen=True):
    """A request for the number of keys that are yet to be handed off to the sender."""

    asker: Peer


class HintCount(Reply, frozen=True):
    keys: Count


class Reading(Struct, frozen=True):
    """The result of a get.

    Attributes
    ----------
    values : tuple of bytes
        Zero, one, or several siblings, oldest first.
    context : tuple
        Their vector clock. A put with this context replaces exactly these values.
    """

    values: tuple[bytes, ...]
    context: Clock


class DynamoConfig(MemberConfig, frozen=True, kw_only=True):
    """Settings of Dynamo: quorum sizes, conflict resolution and repair.

    Parameters
    ----------
    n, r, w : int
        Replicas of a key, and how many of them must answer a read and a write (the
        paper has 3, 2, 2).
    merge : {"siblings", "last-writer"}
        Keep all concurrent writes, or only the one with the latest timestamp.
    read_first : bool
        A put without a context reads from r replicas, and replaces what it finds.
        Otherwise it is blind: it adds a sibling, or trusts its own node's clock.
    read_repair : {"background", "blocking", "off"}
        A read updates stale replicas after it has returned; or does not return before
        w replicas have what it found; or leaves them alone.
    handoff : bool
        Hinted handoff: a fallback node keeps a write for an unresponsive replica.
    sloppy : bool
        Fallbacks count toward r and w, as in the paper. The store then answers on
        both sides of a partition, and r + w > n guarantees nothing.
    sync_rounds : int
        Rounds between two comparisons of Merkle trees; 0 for none.
    max_keys : int
        Maximum keys per node, including deleted ones.
    """

    n: int = 3
    r: int = 2
    w: int = 2
    merge: Literal["siblings", "last-writer"] = "siblings"
    read_first: bool = True
    read_repair: Literal["background", "blocking", "off"] = "background"
    handoff: bool = True
    sloppy: bool = False
    sync_rounds: Annotated[int, Meta(ge=0)] = 2
    max_keys: Annotated[int, Meta(ge=1, le=400_000)] = 100_000

    def __post_init__(self) -> None:
        if not (1 <= self.r <= self.n and 1 <= self.w <= self.n):
            reason = f"r and w are from 1 to n={self.n}, not r={self.r} and w={self.w}"
            raise LocalProtocolError(reason)
        if self.sloppy and not self.handoff:
            reason = "a sloppy quorum needs stand-ins: leave handoff on"
            raise LocalProtocolError(reason)
