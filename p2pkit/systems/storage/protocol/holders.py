"""Holders: find the fragments of one value, fetch enough, place those that are missing.

What it shows: there is no directory. Fragments go to the first live successors of their
key on the ring, one each, so walking the ring from the key finds them. Put, get
and repair are all made of the three steps on this page.
Source: F. Dabek et al., "Designing a DHT for Low Latency and High Throughput", NSDI
2004 (DHash++).
Read next: ``repair.py``.
"""

from collections.abc import Iterable, Sequence
from functools import partial
from itertools import chain, islice

from p2pkit.core import Address
from p2pkit.systems.storage.protocol import isal
from p2pkit.systems.storage.protocol import messages as m
from p2pkit.systems.storage.protocol.members import Members
from p2pkit.systems.storage.protocol.reed_solomon import fragment_bytes
from p2pkit.systems.storage.protocol.tasks import gather


class Holders:
    """The nodes that hold one value's fragments, as discovered by probing."""

    def __init__(self, members: Members, config: m.StorageConfig, key: bytes) -> None:
        self.members = members
        self.key = key
        self.k = config.k
        self.n = config.n
        self.unasked = members.walk(key)
        self.asked = list[Address]()
        self.answers: dict[Address, int | None] = {}  # the index that each holds

    def holding(self) -> dict[Address, int]:
        """Return the fragment index of each holder, in ring order."""
        answers = ((peer, self.answers.get(peer)) for peer in self.asked)
        return {peer: index for peer, index in answers if index is not None}

    def count(self) -> int:
        """Return the number of distinct fragments; with k = 1, each replica counts."""
        indices = [index for index in self.answers.values() if index is not None]
        return len(indices if self.k == 1 else set(indices))

    async def find(self, wanted: int, needed: int) -> None:
        """Probe nodes along the ring, in waves, until `wanted` fragments are found.

        Waves double until `needed` are found. From then on each wave probes one node
        per missing fragment, and a wave that finds nothing new ends the search.
        """
        size = self.n
        while wave := list(islice(self.unasked, size)):
            before = self.count()
            self.asked += wave
            await gather(
                self.members.tasks,
                map(self.probe, wave),
                lambda: self.count() >= wanted,
            )
            if self.count() >= wanted or self.count() == before >= needed:
                return
            size = len(self.asked) if self.count() < needed else self.n - self.count()

    async def probe(self, peer: Address) -> bool:
        reply = await self.members.ask(peer, partial(m.Probe, key=self.key), m.Holds)
        if reply:
            self.answers[peer] = reply.index
        return self.answers.get(peer) is not None

    async def fetch(self) -> bytes | None:
        """Download k fragments, preferring the local one, and decode the value."""
        left = self.holding()
        got = dict[int, m.Fragment]()

        async def download(peer: Address) -> None:
            del left[peer]
            if fragment := await self._download(peer):
                got[fragment.index] = fragment

        while lacking := self.k - len(got):
            peers = sorted(left, key=lambda peer: peer == self.members.me)
            sources = {left[peer]: peer for peer in peers if left[peer] not in got}
            if len(sources) < lacking:
                return None
            best = sorted(sources.values(), key=lambda peer: peer != self.members.me)
            await gather(self.members.tasks, map(download, best[:lacking]))
        return rebuild(self.key, list(got.values()), self.k)

    async def store_missing(self, value: bytes) -> None:
        """Encode the missing fragments and upload them."""
        coded = isal.encode(value, self.k, self.n)
        missing = (i for i in range(self.n) if i not in self.answers.values())
        await self.place(
            m.Fragment.of(self.key, index, len(value), coded[index])
            for index in islice(missing, max(0, self.n - self.count()))
        )

    async def place(self, fragments: Iterable[m.Fragment]) -> None:
        """Upload each fragment to a node that has none, or else has a duplicate."""
        holding = self.holding()
        first = {index: peer for peer, index in reversed(holding.items())}
        empty = [peer for peer in self.asked if self.answers.get(peer, 0) is None]
        duplicates = [peer for peer in holding if peer != first[holding[peer]]]
        spare = chain(empty, self.unasked, duplicates if self.k > 1 else ())

        async def upload(fragment: m.Fragment) -> None:
            for peer in spare:
                if await self._upload(peer, fragment):
                    self.answers[peer] = fragment.index
                    return

        await gather(self.members.tasks, map(upload, fragments))

    async def _download(self, peer: Address) -> m.Fragment | None:
        data = bytearray()
        while True:
            fetch = partial(m.Fetch, key=self.key, offset=len(data))
            reply = await self.members.ask(peer, fetch, m.Fetched)
            if not reply or not reply.part:
                return None
            part: m.Fragment = reply.part
            data += part.data
            length = fragment_bytes(part.size, self.k)
            if len(data) >= length or len(part.data) < m.SLICE_BYTES:
                whole = part.with_data(bytes(data))
                is_good = len(data) == length and whole.is_intact(self.key)
                return whole if is_good else None

    async def _upload(self, peer: Address, fragment: m.Fragment) -> bool:
        store = partial(m.Store, key=self.key, replaces=self.answers.get(peer))
        for offset in range(0, len(fragment.data) or 1, m.SLICE_BYTES):
            request = partial(store, offset=offset, part=fragment.slice(offset))
            reply = await self.members.ask(peer, request, m.Stored)
            if not reply or not reply.ok:
                return False
        return True


def rebuild(key: bytes, fragments: Sequence[m.Fragment], k: int) -> bytes | None:
    """Decode a value from fragments; None if too few or if it does not match `key`."""
    size = fragments[0].size
    pieces = {
        fragment.index: fragment.data for fragment in fragments if fragment.size == size
    }
    if len(pieces) < k:
        return None
    value = isal.decode(pieces, k, size)
    return value if m.key_of(value) == key else None
