"""Messages of averaging: an offer and its settlement, or a share that needs no answer.

Read next: ``pairwise.py``.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from hashlib import blake2b
from math import isfinite
from typing import Annotated, Literal

from msgspec import Meta

from p2pkit.core import Address, LocalProtocolError, Message, RemoteProtocolError, brief
from p2pkit.protocols.fixed_view import RoundsConfig

Number = Annotated[int, Meta(ge=0, lt=2**32)]


class Offer(Message, frozen=True, gc=False):
    """My value; take half of the difference."""

    number: Number
    value: float


class Settle(Message, frozen=True, gc=False):
    """Answer to an `Offer`: what I took; give it away."""

    number: Number
    taken: float


class Share(Message, frozen=True, gc=False):
    """Half of what the sender held."""

    sum: float
    weight: float


MOST = 1e100
"""Largest value, either sign: sums of millions of these are still numbers."""


class PairwiseConfig(RoundsConfig, frozen=True, kw_only=True):
    """Settings of pairwise averaging.

    Parameters
    ----------
    pairing : {"sequential", "random", "matching"}
        Each node calls one random peer per round; or calls happen at random times, so
        some nodes call twice and others never; or all nodes are paired, which requires
        a full view.
    stagger : float
        Defaults to 1 here, so that the calls of a round happen one after another. A
        matching always starts at all nodes at once.
    resends : int
        How often an unsettled offer is repeated, once per round; without this, a lost
        response changes the global mean.
    """

    pairing: Literal["sequential", "random", "matching"] = "sequential"
    stagger: Annotated[float, Meta(ge=0.0, le=1.0)] = 1.0
    resends: Annotated[int, Meta(ge=0, le=100)] = 5


class PushSumConfig(RoundsConfig, frozen=True, kw_only=True):
    """Settings of push-sum: only the timing of rounds."""


def require_number(value: float) -> float:
    """Return `value` as a float; refuse what cannot be averaged.

    Raises `LocalProtocolError` if it is infinite, not a number, or beyond `MOST`.
    """
    if not is_fit(value):
        reason = f"{brief(value)} cannot be averaged: hold a number between +-{MOST:g}"
        raise LocalProtocolError(reason)
    return float(value)


def check_number(value: float) -> None:
    """Refuse a number that a peer sent and nobody can average."""
    if not is_fit(value):
        raise RemoteProtocolError("a number that cannot be averaged")


def is_fit(value: float) -> bool:
    """Tell whether a value can be averaged; NaN would be everybody's in no time."""
    return isfinite(value) and abs(value) <= MOST


# Pairing: all players meet two by two, each round anew, and nobody arranges it.
#
# Whoever knows the roster and the number of the round can shuffle the players as all
# others do: a small cipher turns each player's number into a place, and back. Places 0
# and 1 meet, then 2 and 3, and so on. Read first: ``pairwise.py``.
# Source: Luby and Rackoff 1988 for the cipher; Black and Rogaway 2002 for walking on
# until its result is a player's number.

TURNS = 8
"""Turns of the cipher: four would do for many players, and with six some meet often."""


def partner(player: int, players: int, number: int) -> int | None:
    """Return whom a player meets in round `number`; None for who sits out.

    `player`, `players`: the player, from 0, and how many there are; of an odd number
    one sits out. `number`: the round.

    Examples
    --------
    >>> [partner(player, 6, number=1) for player in range(6)]
    [2, 4, 0, 5, 1, 3]
    """
    place = _walk(player, players, number, range(TURNS))
    other = place ^ 1
    if other >= players:
        return None
    return _walk(other, players, number, range(TURNS - 1, -1, -1))


def _walk(value: int, players: int, number: int, turns: Iterable[int]) -> int:
    """Encipher until the result is a player; with turns reversed, decipher."""
    bits = (max(players - 1, 1).bit_length() + 1) // 2  # of each half
    turns = tuple(turns)
    back = turns[0] != 0
    while True:
        left, right = value >> bits, value & ((1 << bits) - 1)
        if back:
            left, right = right, left
        for turn in turns:
            left, right = right, left ^ _mix(right, turn, number) & ((1 << bits) - 1)
        if back:
            left, right = right, left
        value = left << bits | right
        if value < players:
            return value


def _mix(half: int, turn: int, number: int) -> int:
    text = b"%d/%d/%d" % (number, turn, half)
    return int.from_bytes(blake2b(text, digest_size=8).digest(), "big")


class Roster:
    """All players in the order of their addresses, as everybody knows it."""

    def __init__(self, me: Address, view: Sequence[Address]) -> None:
        self.players = sorted({me, *view})
        self.index = self.players.index(me)

    def partner_to_call(self, number: int) -> Address | None:
        """Return whom to call in a round: of two partners the first one calls."""
        other = partner(self.index, len(self.players), number)
        if other is None or other < self.index:
            return None
        return self.players[other]
