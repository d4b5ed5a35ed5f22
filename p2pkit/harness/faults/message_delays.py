"""Per-message network faults: each message's delay or loss is drawn and recorded.

What it shows: shrinking needs the rest of a run to stay the same when a step is
removed. So no two messages draw from the same random stream.
"""

from collections.abc import Iterable
from copy import deepcopy
from random import Random
from typing import Any, Self
from zlib import crc32

from msgspec.structs import replace

from p2pkit.core import Address
from p2pkit.core.hashing import stable_hash
from p2pkit.faults import Chance, Link, Packet
from p2pkit.faults import Verdict as Fate

DeliveryOverride = tuple[Address, Address, int, tuple[float, ...], bool]
"""A message's fixed delivery: source, destination, number on that link (from 1),
each copy's delay in seconds, and whether a bit is flipped."""

MASK_64 = (1 << 64) - 1


class FastRandom(Random):
    """A random generator that is cheap to reseed, as it is for each message.

    A 64-bit linear congruential generator with the constants of Knuth's MMIX; seeding
    the standard one takes longer than all the draws for a message.
    """

    __slots__ = ("state",)

    def seed(self, a: Any = None, version: int = 2) -> None:
        """Reseed with an integer."""
        self.state = a or 0

    def random(self) -> float:
        self.state = self.state * 6364136223846793005 + 1442695040888963407 & MASK_64
        return (self.state >> 11) * 2.0**-53


class LinkLog:
    """One directed link's hash, and the delay or loss of each message so far."""

    __slots__ = ("at_s", "fates", "index", "link_hash")

    def __init__(self, mark: int) -> None:
        self.link_hash = mark
        self.fates = list[Fate]()
        self.at_s = 0.0  # of the last send
        self.index = 0  # among the messages sent at that time


class DeliveryLog:
    """The source and record of every message's fate (delay, loss) in a run.

    A fate depends only on the message's sender, receiver and send time, so removing a
    step does not affect unrelated messages.

    `seed`: the random seed. `usual_s`: the delay of all messages not in `overrides`;
    without it, every fate is random.
    """

    def __init__(
        self,
        seed: str,
        usual_s: float | None = None,
        overrides: Iterable[DeliveryOverride] = (),
    ) -> None:
        self.seed = crc32(seed.encode())
        self.rng = FastRandom()
        self.default = None if usual_s is None else Fate((usual_s,))
        self.overrides = {
            override[:3]: Fate(override[3], "lost", override[4])
            for override in overrides
        }
        self.links: dict[tuple[Address, Address], LinkLog] = {}
        # For each message in `odd`: its send time, and its index at that time
        self.sent: dict[tuple[Address, Address, int], tuple[float, int]] = {}

    def count(self) -> int:
        """Return the number of messages so far."""
        return sum(len(way.fates) for way in self.links.values())

    def fates(self) -> dict[tuple[Address, Address, int], Fate]:
        """Return each message's delay or loss, by sender, receiver and number."""
        return {
            (*pair, number): fate
            for pair, way in self.links.items()
            for number, fate in enumerate(way.fates, 1)
        }


class LoggedLink(Link, frozen=True, kw_only=True):
    """A link on which a `DeliveryLog` decides each message's delay or loss."""

    book: DeliveryLog

    @property
    def fixed_delay_s(self) -> float | None:
        """None, so that `judge` is called for every message."""
        return None

    def judge(self, packet: Packet, rng: Chance) -> Fate:
        book = self.book
        pair = (packet.source, packet.to)
        way = book.links.get(pair)
        if way is None:
            way = book.links[pair] = LinkLog(crc32(repr(pair).encode()))
        at_s = packet.at_s
        way.index = way.index + 1 if way.at_s == at_s else 0
        way.at_s = at_s
        if book.default is not None:
            key = *pair, len(way.fates) + 1
            if (fate := book.overrides.get(key, book.default)) is not book.default:
                book.sent[key] = at_s, min(way.index, len(way.fates))
        else:
            identity = book.seed, way.link_hash, at_s, way.index
            book.rng.state = stable_hash(identity) & MASK_64
            fate = Link.judge(self, packet, book.rng)
        way.fates.append(fate)
        return fate

    def __deepcopy__(self, memo: dict[int, Any]) -> Self:
        """Copy the link but share its `DeliveryLog`, since a run has only one."""
        latency, bandwidth = deepcopy((self.latency, self.bandwidth), memo)
        return replace(self, latency=latency, bandwidth=bandwidth)
