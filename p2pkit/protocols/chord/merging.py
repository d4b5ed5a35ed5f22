"""Ring merging: nodes probe lost members, so that rings rejoin after a partition.

What it shows: stabilization repairs one ring but never merges two. After a partition
each half is a correct ring that has forgotten the other. So a node keeps the last
addresses dropped from its tables, and periodically asks one of them for the successor
of its own id, as if joining there. If that node is closer than its current successor
and responds, it becomes the successor. This is the stabilization rule, so it skips no
node that was not skipped before. Node by node, two rings become one.
Source: T. Shafaat, A. Ghodsi and S. Haridi, "Dealing with Network Partitions in
Structured Overlay Networks", Peer-to-Peer Networking and Applications 2(4), 2009: the
passive list and the lookup of one's own id, without their flood of messages.
Read next: ``member.py``.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from p2pkit.core import Address
from p2pkit.protocols.chord.lookup import Found, find_successor_via

if TYPE_CHECKING:
    from p2pkit.protocols.chord.member import Chord
    from p2pkit.protocols.chord.node import Position

MAX_LOST = 16
"""Maximum lost addresses kept, oldest evicted. Our choice: one live address
suffices."""


class RingMerger:
    """A node's passive list of lost members, which it probes to merge rings."""

    def __init__(self, host: Chord) -> None:
        self.host = host
        self.lost: dict[Address, None] = {}  # the oldest first

    def on_lost(self, address: Address) -> None:
        """Note an unresponsive peer; remember it if it was in a table."""
        known = {edge.to.address for edge in self.host.neighbors()}
        if address not in known or address == self.host.ctx.me.address:
            return
        self.lost.pop(address, None)
        self.lost[address] = None
        if len(self.lost) > MAX_LOST:
            del self.lost[next(iter(self.lost))]

    def probe_lost(
        self, position: Position, known: Sequence[Address], on_end: Callable[[], None]
    ) -> None:
        """Ask one lost member for our successor, and adopt it if it is closer.

        The member is forgotten once it leads to no new node, since it is then on our
        ring. A node that has lost all peers also tries its `known` bootstrap nodes.
        """
        alone = not position.successors and position.predecessor is None
        some = [*self.lost, *(known if alone else ())]
        if not some or not position.joined:
            on_end()
            return
        via = self.host.ctx.rng.choice(some)

        def found(end: Found) -> None:
            owner = end.owner
            if owner is not None and position.stabilizer.is_nearer(owner):
                position.stabilizer.try_successor(owner, on_end)
                return
            if owner is not None:
                self.lost.pop(via, None)
            on_end()

        find_successor_via(position, via, found)
