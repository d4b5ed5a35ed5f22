"""Messages of HyParView: joining, linking, leaving, and shuffling spare peers.

A stream's first message is `core.Hello`, which says where its opener listens; so none
of these needs to name its sender.
Source: the paper's algorithm 1, and sections 4.3 (`Neighbor`) and 4.4 (`Shuffle`).
"""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta

from p2pkit.core import Hello, Message, MsgpackCodec, Settings

MAX_BYTES = 1 << 17
"""A payload of 64 KiB with its head; `max_payload_bytes` sets the finer bound."""

PeerAddress = tuple[
    Annotated[str, Meta(max_length=45)], Annotated[int, Meta(ge=1, le=65_535)]
]
Peers = Annotated[tuple[PeerAddress, ...], Meta(max_length=129)]


class Join(Message, frozen=True):
    """Let me in."""


class ForwardJoin(Message, frozen=True):
    """A newcomer on its random walk: who takes it when `ttl` is 0 links to it."""

    newcomer: PeerAddress
    ttl: Annotated[int, Meta(ge=0)]


class Neighbor(Message, frozen=True):
    """Be my neighbor; `urgent` cannot be refused, for I have nobody else."""

    urgent: bool


class NeighborReply(Message, frozen=True):
    """The answer to `Join` and `Neighbor`."""

    accepted: bool


class Disconnect(Message, frozen=True):
    """You are no neighbor of mine any more, but a spare one: I had to make room."""


class Shuffle(Message, frozen=True):
    """Peers that `origin` offers to whomever the walk ends at, itself first."""

    origin: PeerAddress
    ttl: Annotated[int, Meta(ge=0)]
    offer: Peers


class ShuffleReply(Message, frozen=True):
    """As many peers in return."""

    offer: Peers


def codec_with(*news: type[Message]) -> MsgpackCodec:
    """Return the codec of a membership that also carries these messages."""
    return MsgpackCodec(
        Hello, Join, ForwardJoin, Neighbor, NeighborReply, Disconnect, Shuffle,
        ShuffleReply, *news, max_bytes=MAX_BYTES,
    )  # fmt: skip


Count = Annotated[int, Meta(ge=1, le=1_000)]
Few = Annotated[int, Meta(ge=0, le=64)]
Seconds = Annotated[float, Meta(gt=0.0)]


class HyParViewConfig(Settings, frozen=True, kw_only=True):
    """Settings of HyParView; the defaults are those of the paper.

    Parameters
    ----------
    active, passive : int
        Peers in the active view and in the passive view (paper 5.1: 5 and 30, for
        10,000 nodes).
    active_walk, passive_walk : int
        Hops that a join is forwarded, and hops before its end at which the newcomer
        is put into a passive view (ARWL 6 and PRWL 3 in the paper).
    shuffle_active, shuffle_passive : int
        Peers of each view that a shuffle offers (ka 3 and kp 4 in the paper).
    shuffle_s : float
        Seconds between shuffles. The paper counts rounds; this is ours.
    join_jitter_s : float
        A join waits up to so many seconds, so that nodes started together do not
        all arrive at one contact in the same moment.
    answer_s : float
        Timeout for a peer that accepts the connection but does not respond.
    refusals : int
        Refusals in a row until a node that lacks neighbors waits for its next
        shuffle, which brings it other peers to ask.
    max_lost, forget_s : int, float
        How many silently lost neighbors are retried, one per shuffle, so that a
        partition heals, and for how long (as in serf). With 0, as in the paper, neither
        partitions nor isolated groups heal.
    max_links, max_joins, max_shuffles : int
        Peers that may hold a stream to us; joins that are taken or passed on, and
        shuffles that are answered, between two shuffles of our own.
    max_payload_bytes, memory : int
        Longest payload, and messages remembered so that none is delivered twice.
    """

    active: Annotated[int, Meta(ge=1, le=64)] = 5
    passive: Count = 30
    active_walk: Few = 6
    passive_walk: Few = 3
    shuffle_active: Few = 3
    shuffle_passive: Few = 4
    shuffle_s: Seconds = 10.0
    join_jitter_s: Annotated[float, Meta(ge=0.0)] = 0.1
    answer_s: Seconds = 5.0
    refusals: Count = 5
    max_lost: Few = 8
    forget_s: Seconds = 86_400.0
    max_links: Count = 64
    max_joins: Count = 256
    max_shuffles: Count = 64
    max_payload_bytes: Annotated[int, Meta(ge=1, le=65_536)] = 65_536
    memory: Annotated[int, Meta(ge=1)] = 4_096
