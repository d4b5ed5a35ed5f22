"""Chord's messages: ten requests and their replies, as tagged msgpack.

A request names the sending and the receiving position, since a node may have several.

Source: I. Stoica et al., "Chord", ToN 2003, figures 5 and 6. Read next: ``peers.py``.
"""

from typing import Annotated

import msgspec
from msgspec import Meta

from p2pkit.core import Message, MsgpackCodec

MAX_BYTES = 1400
"""Maximum message size: fits a reply with 30 contacts and avoids IP fragmentation."""

MAX_VALUE_BYTES = 900
"""Maximum value size, so that a value and its headers fit one datagram."""

MAX_HOPS = 20
"""Maximum hops of a recursive lookup: what a ring of 2**40 nodes would need."""

MAX_VERSION = 2**63 - 1
"""Maximum version number of a stored value; further puts do not increase it."""

MAX_OFFERED = 24
"""Maximum number of keys in one `Offer` of replicas."""

Tid = Annotated[bytes, Meta(min_length=1, max_length=8)]
WireId = Annotated[bytes, Meta(max_length=20)]  # msgpack's integers end at 64 bits
Value = Annotated[bytes, Meta(max_length=MAX_VALUE_BYTES)]
Version = Annotated[int, Meta(ge=0, le=MAX_VERSION)]


class Peer(msgspec.Struct, frozen=True, array_like=True):
    """A contact on the wire; the host is 4 bytes (IPv4) or 16 bytes (IPv6)."""

    id: WireId
    host: Annotated[bytes, Meta(min_length=4, max_length=16)]
    port: Annotated[int, Meta(ge=1, le=65535)]


Path = Annotated[tuple[WireId, ...], Meta(max_length=MAX_HOPS)]
Peers = Annotated[tuple[Peer, ...], Meta(max_length=20)]
Keys = Annotated[tuple[WireId, ...], Meta(max_length=MAX_OFFERED)]
Versions = Annotated[tuple[tuple[WireId, Version], ...], Meta(max_length=MAX_OFFERED)]


class Request(Message, frozen=True):
    """The base class of requests; `to` is empty if only the address is known."""

    tid: Tid
    sender_id: WireId
    to: WireId


class Ping(Request, frozen=True):
    """A liveness check of one ring position (virtual node)."""


class FindSuccessor(Request, frozen=True):
    """A request for the next hops toward the successor of a key."""

    key: WireId


class GetLinks(Request, frozen=True):
    """A request for the receiver's predecessor and successor list."""


class Notify(Request, frozen=True):
    """The paper's notify: the sender may be the receiver's predecessor."""


class Displaced(Request, frozen=True):
    """A hint to stabilize: a new node lies between the receiver and the sender.

    The paper has no such message; there the receiver waits for its next round.
    """


class Leave(Request, frozen=True):
    """A notice that the sender is leaving the ring."""


class Relay(Request, frozen=True):
    """A recursive lookup; the closest node preceding the key replies to `origin`."""

    key: WireId
    origin: Peer
    route: Tid
    path: Path = ()


class Store(Request, frozen=True):
    """A request to store a value; with version 0 the owner assigns the next one."""

    key: WireId
    value: Value
    version: Version = 0


class Fetch(Request, frozen=True):
    """A request for the value stored under a key."""

    key: WireId


class Offer(Request, frozen=True):
    """The keys and versions that the sender holds and the receiver should replicate."""

    held: Versions


class Reply(Message, frozen=True):
    """The base class of replies."""

    tid: Tid
    sender_id: WireId


class Done(Reply, frozen=True):
    """An acknowledgment; after a `Store`, it carries the stored version."""

    version: Version = 0


class Nearer(Reply, frozen=True):
    """Contacts preceding the key, closest first, and its successors if known."""

    before: Peers
    after: Peers


class Links(Reply, frozen=True):
    """The sender's predecessor, if known, and its successor list."""

    predecessor: Peer | None
    successors: Peers


class Routed(Reply, frozen=True):
    """The result of a recursive lookup: the key's successors and the path taken."""

    successors: Peers
    path: Path


class Held(Reply, frozen=True):
    """The reply to `Fetch`: the value, or None if the key is not stored."""

    value: Value | None
    version: Version = 0


class Missing(Reply, frozen=True):
    """The reply to `Offer`: the offered keys that the sender lacks."""

    keys: Keys


class Refused(Reply, frozen=True):
    """A rejection of a request; `code` is a key of `REFUSALS`."""

    code: Annotated[int, Meta(ge=0, le=255)]


NOT_JOINED = 1
FULL = 2
NOT_OWNER = 3

REFUSALS = {
    NOT_JOINED: "not on the ring: has not joined yet, or is leaving",
    FULL: "value store is full",
    NOT_OWNER: "the key belongs to another node",
}
"""The description of each refusal code."""

REPLY_TYPES: dict[type[Request], type[Reply]] = {
    Ping: Done, Notify: Done, Displaced: Done, Leave: Done, Relay: Done, Store: Done,
    FindSuccessor: Nearer, GetLinks: Links, Fetch: Held, Offer: Missing,
}  # fmt: skip
"""The expected reply type for each request type."""

CODEC = MsgpackCodec(
    *REPLY_TYPES,
    *dict.fromkeys(REPLY_TYPES.values()),
    Routed,
    Refused,
    max_bytes=MAX_BYTES,
)
"""The codec shared by `Chord` and `NaiveChord`."""
