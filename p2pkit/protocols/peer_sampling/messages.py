"""Messages of peer sampling; an entry is a peer's address and the entry's age."""

from typing import Annotated

from msgspec import Meta

from p2pkit.core import Message, Settings

MAX_BYTES = 4096
"""Maximum message size: fits 64 IPv6 view entries; 8 IPv4 entries take 200 bytes."""

PeerAddress = tuple[
    Annotated[str, Meta(max_length=45)], Annotated[int, Meta(ge=1, le=65_535)]
]
Entry = tuple[PeerAddress, Annotated[int, Meta(ge=0, le=1_000_000)]]
Tid = Annotated[bytes, Meta(min_length=4, max_length=4)]
Entries = Annotated[tuple[Entry, ...], Meta(max_length=64)]
Ttl = Annotated[int, Meta(ge=0, le=64)]


class Introduce(Message, frozen=True):
    """A join request: the introducer starts random walks with the sender's address."""

    tid: Tid


class Introduced(Message, frozen=True):
    """The reply to `Introduce`: the random walks have started."""

    tid: Tid


class Newcomer(Message, frozen=True):
    """A join walk: the node where it ends adds `newcomer` to its view."""

    newcomer: PeerAddress
    ttl: Ttl


class Welcome(Message, frozen=True):
    """A view entry that was evicted for a joining node, sent to it for its view."""

    entry: Entry


class Exchange(Message, frozen=True):
    """A shuffle request: a subset of the sender's view, its own entry first."""

    tid: Tid
    entries: Entries


class ExchangeReply(Message, frozen=True):
    """A shuffle reply: a subset of the responder's view."""

    tid: Tid
    entries: Entries


class Sample(Message, frozen=True):
    """A sampling walk: the node where it ends replies to `origin`."""

    tid: Tid
    origin: PeerAddress
    ttl: Ttl


class Sampled(Message, frozen=True):
    """The reply from the node where a sampling walk ended."""

    tid: Tid


MESSAGES = (
    Introduce, Introduced, Newcomer, Welcome, Exchange, ExchangeReply, Sample, Sampled,
)  # fmt: skip

Seconds = Annotated[float, Meta(gt=0.0)]


class CyclonConfig(Settings, frozen=True, kw_only=True):
    """Settings of Cyclon; the sizes are those of the paper's figures.

    Parameters
    ----------
    view, shuffle : int
        View size (c: 20 or 50 in the paper) and shuffle length (l: 8 there, less than
        c); at most 64, so that a shuffle fits one datagram.
    period_s : float
        Seconds between shuffles; our choice, since the paper counts cycles.
    walk_hops : int
        Length of the random walks for joining and sampling; the average path length is
        enough (paper 3.2).
    resend_s, timeout_s : float
        An unanswered shuffle is resent after `resend_s`, and its peer is given up after
        `timeout_s`.
    max_joins : int
        Maximum joins accepted between two shuffles; each costs one walk per view slot.
    max_samples : int
        Maximum sampling walks that a node may have in progress.
    rejoin : bool
        Whether to retry lost peers and bootstrap nodes, so that a partition heals.
    """

    view: Annotated[int, Meta(ge=1, le=1_000)] = 20
    shuffle: Annotated[int, Meta(ge=1, le=64)] = 8
    period_s: Seconds = 10.0
    walk_hops: Annotated[int, Meta(ge=0, le=64)] = 5
    resend_s: Seconds = 0.5
    timeout_s: Seconds = 2.0
    max_joins: Annotated[int, Meta(ge=1)] = 64
    max_samples: Annotated[int, Meta(ge=1)] = 1_024
    rejoin: bool = True
