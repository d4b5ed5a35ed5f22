"""Per-message network faults: each message's delay or loss is drawn and recorded.

What it shows: shrinking needs the rest of a run to stay the same when a step is
removed. So no two messages draw from the same random stream.
Read next: ``trial.py``.
"""

from __future__ import annotations

from collections.abc import Iterable
from copy import deepcopy
from random import Random
from typing import Any
from zlib import crc32

from msgspec.structs import replace

from p2pkit.core import Address
from p2pkit.core.hashing import stable_hash
from p2pkit.faults import Chance, Link, Packet
from p2pkit.faults import Verdict as Fate

Odd = tuple[Address, Address, int, tuple[float, ...], bool]
"""A message with an explicit fate: source, destination, number on that link (from 1),
each copy's delay in seconds, and whether a bit is flipped."""


class Dice(Random):
    """A random generator that is cheap to reseed, as it is for each message.

    A 64-bit linear congruential generator with the constants of Knuth's MMIX; seeding
    the standard one takes longer than all the draws for a message.
    """

    __slots__ = ("state",)

    def seed(self, a: Any = None, version: int = 2) -> None:
        """Reseed with an integer."""
        self.state = a or 0

    def random(self) -> float:
        self.state = self.state * 6364136223846793005 + 1442695040888963407 & WORD
        return (self.state >> 11) * 2.0**-53


WORD = (1 << 64) - 1


class Way:
    """One directed link's hash, and the fates of its messages so far."""

    __slots__ = ("at_s", "fates", "mark", "place")

    def __init__(self, mark: int) -> None:
        self.mark, self.fates = mark, list[Fate]()
        self.at_s, self.place = 0.0, 0  # last send time, and index at that time


class Book:
    """The source and record of every message's fate (delay, loss) in a run.

    A fate depends only on the message's sender, receiver and send time, so removing a
    step does not affect unrelated messages.

    `luck`: the random seed. `usual_s`: the delay of all messages not listed in `odd`;
    without it, every fate is random.
    """

    def __init__(
        self, luck: str, usual_s: float | None = None, odd: Iterable[Odd] = ()
    ) -> None:
        self.luck, self.dice = crc32(luck.encode()), Dice()
        self.usual = None if usual_s is None else Fate((usual_s,))
        self.odd = {one[:3]: Fate(one[3], "lost", one[4]) for one in odd}
        self.ways: dict[tuple[Address, Address], Way] = {}
        # For each message in `odd`: its send time, and its index at that time
        self.sent: dict[tuple[Address, Address, int], tuple[float, int]] = {}

    def count(self) -> int:
        """Return the number of messages so far."""
        return sum(len(way.fates) for way in self.ways.values())

    def fates(self) -> dict[tuple[Address, Address, int], Fate]:
        """Return each message's fate, by sender, receiver and number."""
        return {
            (*pair, number): fate
            for pair, way in self.ways.items()
            for number, fate in enumerate(way.fates, 1)
        }


class Booked(Link, frozen=True, kw_only=True):
    """A link whose message fates are decided by a `Book`."""

    book: Book

    @property
    def fixed_delay_s(self) -> float | None:
        """None, so that `judge` is called for every message."""
        return None

    def judge(self, packet: Packet, rng: Chance) -> Fate:
        book, pair = self.book, (packet.source, packet.to)
        way = book.ways.get(pair)
        if way is None:
            way = book.ways[pair] = Way(crc32(repr(pair).encode()))
        at_s = packet.at_s
        way.place = way.place + 1 if way.at_s == at_s else 0
        way.at_s = at_s
        if book.usual is not None:
            key = *pair, len(way.fates) + 1
            if (found := book.odd.get(key, book.usual)) is not book.usual:
                book.sent[key] = at_s, min(way.place, len(way.fates))
        else:
            book.dice.state = stable_hash((book.luck, way.mark, at_s, way.place)) & WORD
            found = Link.judge(self, packet, book.dice)
        way.fates.append(found)
        return found

    def __deepcopy__(self, memo: dict[int, Any]) -> Booked:
        """Share the book: a plan copies its links, but a run has only one book."""
        return replace(
            self,
            latency=deepcopy(self.latency, memo),
            bandwidth=deepcopy(self.bandwidth, memo),
        )
