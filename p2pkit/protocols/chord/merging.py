"""Ring merging: nodes probe lost members, so that rings rejoin after a partition.

What it shows: stabilization repairs one ring but never merges two. After a partition
each half is a correct ring that has forgotten the other. So a node asks a lost peer
(``protocols/rejoining.py`` chooses which, and when) for the successor of its own id, as
if joining there. If that node is closer than its current successor and responds, it
becomes the successor; if it is farther, it is notified of a closer predecessor. These
are the stabilization rules, so they skip no node. Node by node, two rings become one.
Source: T. Shafaat, A. Ghodsi and S. Haridi, "Dealing with Network Partitions in
Structured Overlay Networks", Peer-to-Peer Networking and Applications 2(4), 2009: the
passive list and the lookup of one's own id, without their flood of messages.
Read next: ``member.py``.
"""

from functools import partial
from typing import TYPE_CHECKING

from p2pkit.core import Address, Contact
from p2pkit.protocols.chord.lookup import Found, find_successor_via
from p2pkit.protocols.chord.messages import Notify
from p2pkit.protocols.rejoining import Rejoiner

if TYPE_CHECKING:
    from p2pkit.protocols.chord.member import Chord
    from p2pkit.protocols.chord.node import Position


class RingMerger(Rejoiner):
    """A node's lost peers, through which it merges its ring with theirs."""

    def __init__(self, host: Chord) -> None:
        self.host = host
        config = host.config
        super().__init__(
            host.ctx,
            self._probe,
            self._successors,
            is_on=config.rejoin,
            interval_s=config.seek_s,
            backs_off=True,
        )

    def _successors(self) -> list[Address]:
        # Not the fingers: one may point into another ring.
        return [peer.address for peer in self.host.members.successors()]

    def _probe(self, via: Address) -> None:
        """Ask a lost peer for our successors; it is on our ring if it agrees on all."""
        unconfirmed = [position for position in self.host.positions if position.joined]

        def found(position: Position, end: Found) -> None:
            if [end.owner] == position.successors[:1]:
                unconfirmed.remove(position)
                if not unconfirmed:
                    self.forget(via)
            elif end.owner is not None and position.joined:
                self._end_backoff()
                _link(position, end.owner)

        for position in list(unconfirmed):
            find_successor_via(position, via, partial(found, position))


def _link(position: Position, other: Contact) -> None:
    """Link a position to the node that follows it on another ring."""
    if position.stabilizer.is_nearer(other):
        position.stabilizer.try_successor(other, lambda: None)
    else:
        position.peers.ask(position.me.id, other, Notify, lambda _: None, lambda: None)
