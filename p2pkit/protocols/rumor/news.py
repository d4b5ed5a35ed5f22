"""News: what a rumor is, how it is told, and what a site remembers and reports of it.

A rumor is its text; its id is a hash of that, so nobody can tell another text under
the same id. Every variant of the paper is a choice among the settings below.
Read next: ``mongering.py``.
"""

from __future__ import annotations

from functools import lru_cache
from hashlib import blake2b
from typing import Annotated, Literal

from msgspec import Meta

from p2pkit.core import (
    Event,
    Heard,
    LocalProtocolError,
    Message,
    Recent,
)
from p2pkit.core.aliases import OddsAliases
from p2pkit.protocols.fixed_view import RoundsConfig

ID_BYTES = 16

MAX_BODY_BYTES = 1000
"""Longest text: with all around it a telling fits 1200 bytes, and so any path."""

MAX_HOPS = 65_535
RumorId = Annotated[bytes, Meta(min_length=ID_BYTES, max_length=ID_BYTES)]
Body = Annotated[bytes, Meta(max_length=MAX_BODY_BYTES)]
Hops = Annotated[int, Meta(ge=0, le=MAX_HOPS)]


class Tell(Message, frozen=True, gc=False):
    """The news, and how many times it has been passed on."""

    body: Body
    hops: Hops = 0

    @property
    def onward(self) -> Tell:
        """The same, passed on once more."""
        return Tell(self.body, min(self.hops + 1, MAX_HOPS))


class Learned(Heard, frozen=True):
    """A site heard a rumor for the first time."""


class Cooled(Event, frozen=True):
    """A site tells a rumor no more."""

    rumor: bytes


@lru_cache(maxsize=1024)
def rumor_id(body: bytes) -> bytes:
    """Return the id of a rumor: a BLAKE2b hash of its text, 16 bytes.

    Examples
    --------
    >>> rumor_id(b"hello").hex()[:8]
    '46fb7408'
    """
    return blake2b(body, digest_size=ID_BYTES).digest()


def require_body(body: bytes) -> None:
    """Refuse a text that does not fit a telling.

    Raises `LocalProtocolError` if it is longer than `MAX_BODY_BYTES`.
    """
    if len(body) > MAX_BODY_BYTES:
        reason = (
            f"a rumor of {len(body)} bytes does not fit: take at most "
            f"{MAX_BODY_BYTES}, or publish where to find the rest"
        )
        raise LocalProtocolError(reason)


class Memory:
    """The rumors a site has heard, as ids; beyond `limit` the oldest is forgotten.

    Examples
    --------
    >>> memory = Memory(2)
    >>> [memory.add(rumor) for rumor in (b"a", b"b", b"a", b"c", b"a")]
    [True, True, False, True, True]
    """

    __slots__ = ("_ids",)

    def __init__(self, limit: int) -> None:
        self._ids: Recent[bytes, None] = Recent(limit)

    def save(self) -> bytes:
        """Return all of it, for `restore` after a restart."""
        return b"".join(self._ids)

    def restore(self, saved: bytes) -> None:
        """Take up what `save` returned."""
        self._ids.clear()
        for at in range(0, len(saved), ID_BYTES):
            self._ids.put(saved[at : at + ID_BYTES], None)

    def add(self, rumor: bytes) -> bool:
        """Remember a rumor; return whether it was news."""
        if rumor in self._ids:
            return False
        self._ids.put(rumor, None)
        return True

    def __contains__(self, rumor: bytes) -> bool:
        return rumor in self._ids

    def __len__(self) -> int:
        return len(self._ids)


Count = Annotated[int, Meta(ge=1)]


class RumorConfig(RoundsConfig, frozen=True, kw_only=True):
    """How a rumor spreads and ends; section numbers are those of Demers et al.

    Parameters
    ----------
    mode : {"push", "pull", "push-pull"}
        Who calls whom: who has news tells a random peer, everybody asks one, or both
        (1.4, "push vs. pull").
    feedback : bool
        Whether peers answer, and only those that already knew count against a rumor;
        if not, each round of telling counts (1.4, "blind vs. feedback").
    forget : {"counter", "coin", "never"}
        When a site loses interest: after `k` rounds that count, after each with odds
        1/k, or not at all, the simple epidemic (1.3; 1.4, "counter vs. coin").
    k : int
        The counter's limit, or the coin's odds; 1 to 5 in the tables.
    reset : bool
        Whether a useful telling sets the counter back to 0. The paper's table 1 holds
        with it, and not without.
    synchronous : bool
        Whether a site answers by what it knew when its round began, as if all calls
        of a round were made at once. The tables hold with it; without, two tellers
        who meet at one site in the same round are told so.
    fanout : int
        Peers called in a round; 1 in the paper.
    max_rounds : int
        Rounds for which a site tells one rumor at most, whatever its peers say.
    max_hot, memory : int
        Rumors told at a time and rumors remembered: beyond, the oldest goes. A rumor
        that was forgotten while others still tell it is news again.
    max_asks : int
        Questions answered in a round; in a thousand sites no one gets more than ten.
    """

    mode: Literal["push", "pull", "push-pull"] = "push"
    feedback: bool = True
    forget: Literal["counter", "coin", "never"] = "counter"
    k: Annotated[int, Meta(ge=1, le=1_000_000)] = 2
    reset: bool = True
    synchronous: bool = True
    fanout: Annotated[int, Meta(ge=1, le=64)] = 1
    max_rounds: Count = 1000
    max_hot: Annotated[int, Meta(ge=1, le=1024)] = 64
    memory: Annotated[int, Meta(ge=1, le=1_000_000)] = 10_000
    max_asks: Annotated[int, Meta(ge=1, le=65_536)] = 64


class NaiveConfig(OddsAliases, frozen=True, kw_only=True):
    """Settings of `NaiveGossip`.

    Parameters
    ----------
    probability : float
        Probability with which a node forwards a new rumor to each peer, once.
    memory : int
        Rumors remembered; beyond, the oldest is forgotten.
    """

    probability: Annotated[float, Meta(ge=0.0, le=1.0)] = 0.05
    memory: Annotated[int, Meta(ge=1, le=1_000_000)] = 10_000
