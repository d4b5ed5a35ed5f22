"""Rectify: how a position maintains its predecessor.

What it shows: a notifying node becomes the predecessor only after it responds, and only
if it is closer than the current one or that one is dead. Adopting it at once would let
a forged or failing node cut us off; keeping a dead one would hide live nodes behind it.

Not in the papers: `Displaced` tells the former predecessor to stabilize at once, so
successors are outdated far more rarely. ``textbook/chord.py`` has the paper's behavior.

Source: P. Zave, "How to Make Chord Correct", 2017, section 4 (rectify).
Read next: ``joining.py``.
"""

from functools import partial
from typing import TYPE_CHECKING

from p2pkit.core import Contact
from p2pkit.protocols.chord.messages import Displaced, Ping
from p2pkit.protocols.chord.peers import Call

if TYPE_CHECKING:
    from p2pkit.protocols.chord.node import Position


class Rectifier:
    """Maintains the predecessor of one position."""

    def __init__(self, position: Position) -> None:
        self.position = position
        self.peers = position.peers

    def on_notify(self, contact: Contact) -> None:
        """Handle a notify from a peer that may be our predecessor (Zave: rectify)."""
        position = self.position
        before = self.position.predecessor
        if contact.id == position.me.id or contact == before:
            return
        if before is None or self._is_nearer(contact):
            self.peers.check(position.me.id, contact, partial(self._adopt, contact))
        else:  # remove the current one unless it responds as a ring member
            gone = partial(position.forget, before)
            self.peers.check(position.me.id, before, lambda: None, gone)

    def on_leave(self, contact: Contact) -> None:
        """Handle a leave notice; the neighbor is removed only if a ping confirms it."""
        position = self.position

        def gone() -> None:
            if [contact] == position.successors[:1] == [position.predecessor]:
                position.set_successors([])  # a ring of two: the others left earlier
            position.forget(contact)
            position.stabilizer.stabilize(lambda: None)

        if contact in [*position.successors, position.predecessor]:
            self.peers.check(position.me.id, contact, lambda: None, gone)

    def check_predecessor(self, on_end: Call) -> None:
        """Ping the predecessor and clear it if it has failed."""
        before = self.position.predecessor

        def gone() -> None:
            if self.position.predecessor == before:
                self.position.predecessor = None
            on_end()

        if before is None:
            on_end()
        else:
            self.position.ask(before, Ping, lambda _: on_end(), gone)

    def _adopt(self, contact: Contact) -> None:
        """Adopt a peer that has responded as predecessor, if it is still the closest.

        The farther node is sent `Displaced`, so it need not wait for its next round.
        """
        position = self.position
        before = self.position.predecessor
        farther: Contact | None = contact
        if before is None or self._is_nearer(contact):
            farther = before
            position.predecessor = contact
            position.replication.on_predecessor(before, contact)
            if not position.successors:
                position.stabilizer.stabilize(lambda: None)
        if farther is not None and farther != position.predecessor:
            position.ask(farther, Displaced, lambda _: None, lambda: None)

    def _is_nearer(self, contact: Contact) -> bool:
        ring = self.position.ring
        me = self.position.me
        before = self.position.predecessor
        return before is not None and ring.between(contact.id, before.id, me.id)
