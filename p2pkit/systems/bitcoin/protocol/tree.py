"""The tree of headers: each has a parent, a height, and its cumulative work.

What it shows: 80 bytes a block are enough to check a branch's work and weigh it against
another, before a single transaction is fetched.
Source: Nakamoto 2008, sections 4 and 8; Bitcoin Core's block index.
Read next: ``chain.py``.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import islice

from p2pkit.systems.bitcoin.protocol import work
from p2pkit.systems.bitcoin.protocol.block import GENESIS, Header
from p2pkit.systems.bitcoin.protocol.config import BitcoinConfig
from p2pkit.systems.bitcoin.protocol.encoding import require


@dataclass(frozen=True, slots=True, eq=False)
class Entry:
    """A header with its position in the block tree."""

    header: Header
    hash: bytes
    parent: Entry | None = field(repr=False)
    height: int
    work: int  # expected hashes for this block and all its ancestors
    median_time: int  # of the last eleven: a clock that no single miner can set

    def ancestors(self) -> Iterator[Entry]:
        """Yield this entry, its parent, and so on down to the genesis."""
        entry: Entry | None = self
        while entry is not None:
            yield entry
            entry = entry.parent


_first = GENESIS.header
ROOT = Entry(_first, _first.hash, None, 0, work.work_of(_first.bits), _first.time)


@lru_cache(1 << 12)  # a pure function: the nodes of one process share its entries
def extend(parent: Entry, header: Header, config: BitcoinConfig) -> Entry:
    """Check a header against its ancestors, and return its entry."""
    require(header.parent == parent.hash, "non-continuous-headers")
    require(header.bits == next_bits(parent, config), "bad-diffbits")
    require(work.is_proven(header), "high-hash")
    require(header.time > parent.median_time, "time-too-old")
    times = [
        header.time,
        *(ancestor.header.time for ancestor in islice(parent.ancestors(), 10)),
    ]
    total = parent.work + work.work_of(header.bits)
    median = sorted(times)[len(times) // 2]
    return Entry(header, header.hash, parent, parent.height + 1, total, median)


def next_bits(parent: Entry, config: BitcoinConfig) -> int:
    """Return the difficulty bits that the rules require of a child block."""
    period = config.retarget_blocks
    last = parent.header
    if not (period and parent.height):
        return config.bits
    if (parent.height + 1) % period:
        return last.bits
    *_, first = islice(parent.ancestors(), period)  # one interval short, as in Bitcoin
    took_s = last.time - first.header.time
    bits = work.retarget(last.bits, took_s, period * config.spacing_s)
    return min(max(bits, work.HARDEST_BITS), config.bits)
