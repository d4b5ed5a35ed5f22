"""The finger table: entry i is the first node at least ``2**i`` clockwise from ours.

What it shows: each finger halves the remaining distance, so a lookup takes about (log2
N) / 2 hops. Adjacent entries mostly hold the same node, so few need a lookup.

Source: I. Stoica et al., "Chord", ToN 2003, figure 6, sections IV-D and IV-E.1.
Read next: ``node.py``.
"""

from bisect import bisect_left
from collections.abc import Iterable
from functools import partial
from typing import TYPE_CHECKING

from p2pkit.core import Contact
from p2pkit.protocols.chord.lookup import Found
from p2pkit.protocols.chord.ring import Ring
from p2pkit.protocols.sequences import result_of

if TYPE_CHECKING:
    from p2pkit.protocols.chord.node import Position


class Fingers:
    """The finger table of `own`; entries not looked up yet are None."""

    def __init__(self, ring: Ring, own: Contact) -> None:
        self.ring = ring
        self.own = own
        self.entries: list[Contact | None] = [None] * ring.id_bits

    def start(self, index: int) -> int:
        """Return ``finger[index].start``, the first id that the finger may have."""
        return (self.own.id + (1 << index)) & self.ring.mask

    def set(self, index: int, contact: Contact) -> int:
        """Record the successor of ``start(index)``; return the next index to look up.

        The contact also fills every later entry whose start precedes it. If it is
        `own`, the lookup wrapped around the ring: no node is that far away.
        """
        whole = 1 << self.ring.id_bits
        gap = self.ring.gap(self.own.id, contact.id) or whole
        upto = max(index + 1, min(gap.bit_length(), self.ring.id_bits))
        self.entries[index:upto] = [contact] * (upto - index)
        return upto

    def forget(self, node_id: int) -> None:
        """Remove a node from the table."""
        for index, finger in enumerate(self.entries):
            if finger and finger.id == node_id:
                self.entries[index] = None

    def distinct(self) -> list[Contact]:
        """Return the distinct nodes in the table except `own`, closest first."""
        once = {entry.id: entry for entry in self.entries if entry is not None}
        once.pop(self.own.id, None)
        return sorted(
            once.values(), key=lambda finger: self.ring.gap(self.own.id, finger.id)
        )


class Routes:
    """A position's contacts sorted by distance, for closest_preceding_node."""

    def __init__(self, ring: Ring, own: int, contacts: Iterable[Contact]) -> None:
        self.ring = ring
        self.own = own
        by_gap = {ring.gap(own, contact.id): contact for contact in contacts}
        self.gaps = sorted(by_gap)
        self.contacts = [by_gap[gap] for gap in self.gaps]

    def before(self, key: int, limit: int) -> list[Contact]:
        """Return up to `limit` contacts in ``(own, key)``, nearest to the key first."""
        gap = self.ring.gap(self.own, key) or 1 << self.ring.id_bits
        end = bisect_left(self.gaps, gap)
        return self.contacts[max(0, end - limit) : end][::-1]


# fix_fingers. Stale fingers make lookups longer but not wrong, so they are refreshed
# slowly. An entry is looked up through the earlier ones, which are half as far away:
# about four requests each. Most entries are correct, and verifying one is cheaper than
# a lookup: a finger is still correct if its predecessor lies before the entry's start.


class FingerFixer:
    """The paper's fix_fingers: refreshes the finger table of one position."""

    def __init__(self, position: Position) -> None:
        self.position = position
        self._next = 0  # index of the next finger to refresh

    async def fix_all(self) -> None:
        """Look up every distinct finger, from near to far."""
        self._next = 0
        for _ in range(self.position.ring.id_bits):  # at most one lookup per entry
            await self.fix_next()
            if not self._next:
                return

    async def fix_next(self) -> None:
        """Refresh the next finger and advance to the one after it."""
        position = self.position
        if not position.successors:
            self._next = 0
            return
        if self._next == 0:
            self._next = position.set_finger(0, position.successors[0])
        index = self._next % position.ring.id_bits
        if not index:
            self._next = 0
            return
        owner = await self._find_finger(index)
        after = index + 1
        if owner is not None and position.joined:
            after = position.set_finger(index, owner)
        self._next = after % position.ring.id_bits

    async def _find_finger(self, index: int) -> Contact | None:
        """Verify a finger by asking for its predecessor; look it up if it is stale."""
        position = self.position
        start = position.fingers.start(index)
        finger = position.fingers.entries[index]
        if finger is not None and finger != position.me:
            before = await position.ask_for_predecessor(finger)
            if before is not None and position.ring.within(start, before.id, finger.id):
                return finger
        outcome: Found = await result_of(partial(position.find, start))
        return outcome.owner
