"""Messages of averaging: pairwise request and reply, and push-sum's one-way share.

Read next: ``pairwise.py``.
"""

from collections.abc import Sequence
from hashlib import blake2b
from math import isfinite
from typing import Annotated, Literal

from msgspec import Meta, Struct

from p2pkit.core import (
    Address,
    Dropped,
    LocalProtocolError,
    Message,
    RemoteProtocolError,
    brief,
)
from p2pkit.protocols.fixed_view import RoundsConfig

Number = Annotated[int, Meta(ge=0, lt=2**32)]


class Offer(Message, frozen=True, gc=False):
    """The sender's value; the receiver adds half of the difference to its own."""

    number: Number
    value: float


class Settle(Message, frozen=True, gc=False):
    """The reply to an `Offer`: the amount added, which the initiator subtracts."""

    number: Number
    taken: float


class PendingOffer(Struct):
    """An offer that has not been answered yet."""

    peer: Address
    offer: Offer
    resends: int = 0


class SavedExchanges(Struct, array_like=True):
    """The persistent state of a node that averages pairwise."""

    own: float
    value: float
    pending: PendingOffer | None = None
    answered: list[tuple[Address, Settle]] = []


Epoch = tuple[Number, Number]
"""How often an input has changed, and the periodic restarts since the last change."""


class Share(Message, frozen=True, gc=False, omit_defaults=True):
    """Half of the sender's sum and weight, and the epoch that they belong to."""

    sum: float
    weight: float
    epoch: Epoch = (0, 0)
    is_closed: bool = False  # whether the epoch is too old for new nodes to add to it


MAX_MAGNITUDE = 1e100
"""Maximum absolute value; a sum of millions of these is still finite."""

UNSETTLED = Dropped(
    "an exchange that its peer never answered, which may have shifted the mean",
    "raise resends, or use PushSum, which recovers",
)
STATE_LOST = Dropped(
    "its part of the sum by restarting without state, which shifts the mean",
    "restart with keep_state=True, or use PushSum, which recovers",
)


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
    """Settings of push-sum.

    Parameters
    ----------
    epoch_rounds : int
        Rounds after which the computation restarts from the nodes' values, so that lost
        shares and departed nodes stop counting. The estimates must converge within it:
        300 leaves a wide margin on a complete graph, while a ring of n needs 2 n^2.
    """

    epoch_rounds: Annotated[int, Meta(ge=2)] = 300


def require_number(value: float) -> float:
    """Validate a local value and return it as a float.

    Raises `LocalProtocolError` if it is infinite, NaN, or beyond `MAX_MAGNITUDE`.
    """
    if not can_average(value):
        limit = f"{MAX_MAGNITUDE:g}"
        reason = f"{brief(value)} cannot be averaged: hold a number between +-{limit}"
        raise LocalProtocolError(reason)
    return float(value)


def check_number(value: float) -> None:
    """Reject a number from a peer that cannot be averaged."""
    if not can_average(value):
        raise RemoteProtocolError("a number that cannot be averaged")


def can_average(value: float) -> bool:
    """Return whether a value can be averaged; a NaN would spread to all nodes."""
    return isfinite(value) and abs(value) <= MAX_MAGNITUDE


# Matching: all nodes form new pairs in each round, without a coordinator.
#
# From the member list and the round number, every node computes the same permutation: a
# small Feistel cipher maps each node's index to a position, and back. Positions 0 and 1
# are paired, then 2 and 3, and so on. Read first: ``pairwise.py``. Source: Luby and
# Rackoff 1988 for the cipher; Black and Rogaway 2002 for cycle walking, which repeats
# it until the result is a valid index.

FEISTEL_ROUNDS = 8
"""Feistel rounds: four suffice for many nodes, but with six some pairs meet too
often."""


def partner(player: int, players: int, number: int) -> int | None:
    """Return a node's partner in round `number`, or None if it has none.

    `player` is its index from 0 among `players` nodes. If their number is odd, one is
    left unpaired.

    Examples
    --------
    >>> [partner(player, 6, number=1) for player in range(6)]
    [2, 4, 0, 5, 1, 3]
    """
    place = _cycle_walk(player, players, number, range(FEISTEL_ROUNDS))
    other = place ^ 1
    if other >= players:
        return None
    return _cycle_walk(other, players, number, range(FEISTEL_ROUNDS - 1, -1, -1))


def _cycle_walk(value: int, players: int, number: int, turns: Sequence[int]) -> int:
    """Encrypt until the result is a valid index; reversed `turns` decrypt."""
    bits = (max(players - 1, 1).bit_length() + 1) // 2  # of each half
    mask = (1 << bits) - 1
    back = turns[0] != 0
    while True:
        left, right = value >> bits, value & mask
        if back:
            left, right = right, left
        for turn in turns:
            left, right = right, left ^ _round_function(right, turn, number) & mask
        if back:
            left, right = right, left
        value = left << bits | right
        if value < players:
            return value


def _round_function(half: int, turn: int, number: int) -> int:
    text = b"%d/%d/%d" % (number, turn, half)
    return int.from_bytes(blake2b(text, digest_size=8).digest(), "big")


class Roster:
    """All nodes sorted by address, an order on which they all agree."""

    def __init__(self, me: Address, view: Sequence[Address]) -> None:
        self.members = sorted({me, *view})
        self.index = self.members.index(me)

    def partner_to_call(self, number: int) -> Address | None:
        """Return the peer to contact in a round; the lower index initiates."""
        other = partner(self.index, len(self.members), number)
        return None if other is None or other < self.index else self.members[other]
