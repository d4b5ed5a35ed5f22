"""Stabilization: how positions find their place, and how the ring repairs itself.

What it shows: no coordinator assigns places. A new node learns only its successor; then
each position periodically asks its successor for its predecessor, and adopts it if it
is closer. Despite joins and failures, these rules converge to one ordered ring.
Two corrections to published Chord: a successor is adopted only after it has responded,
and its list is copied unchanged, so no dead node heads the list and none is skipped.
This is safe while r + 1 members stay up, and no node loses its whole list.
Source: I. Stoica et al., "Chord", ToN 2003, figure 6; P. Zave, 2017, section 4.
Read next: ``rectify.py`` for the predecessor, then ``joining.py``.
"""

from functools import partial
from typing import TYPE_CHECKING

from p2pkit.core import Contact
from p2pkit.protocols.chord.messages import GetLinks, Links, Notify
from p2pkit.protocols.chord.peers import Call
from p2pkit.protocols.chord.ring import extend

if TYPE_CHECKING:
    from p2pkit.protocols.chord.node import Position


class Stabilizer:
    """Maintains the successor list of one position."""

    def __init__(self, position: Position) -> None:
        self.position = position
        self._ask = position.ask
        self._waiting: list[Call] = []  # callbacks for the end of this round

    def enter(self, successor: Contact, on_end: Call) -> None:
        """Join the ring just before `successor`, and stabilize to notify it."""
        self.position.joined = True
        self.position.set_successors([successor])
        self.stabilize(on_end)

    def stabilize(self, on_end: Call) -> None:
        """Ask the successor for its predecessor, and adopt the closest that responds.

        If a round is already running, wait for it instead of starting another.
        """
        self._waiting.append(on_end)
        if len(self._waiting) == 1:
            self._ask_successor()

    def is_nearer(self, contact: Contact) -> bool:
        """Return whether a node lies between us and our successor, if we have one."""
        position = self.position
        me = self.position.me.id
        if not position.successors:
            return contact.id != me
        return position.ring.between(contact.id, me, position.successors[0].id)

    def try_successor(self, contact: Contact, on_end: Call) -> None:
        """Adopt a closer node learned of elsewhere as successor, if it responds."""
        self._waiting.append(on_end)
        if len(self._waiting) == 1:
            self._ask(contact, GetLinks, partial(self._adopt, contact), self._end_round)

    def on_displaced(self, sender: Contact) -> None:
        """Stabilize at once when our successor reports a new node between us."""
        if self.position.successors[:1] == [sender]:
            self.stabilize(lambda: None)

    def _ask_successor(self) -> None:
        position = self.position
        if not position.successors and position.predecessor is not None:
            position.set_successors([position.predecessor])  # a second node has joined
        if not position.successors:
            self._end_round()
            return
        head = position.successors[0]

        def gone() -> None:
            position.forget(head)
            self._ask_successor()

        self._ask(head, GetLinks, partial(self._adopt, head), gone)

    def _adopt(self, head: Contact, reply: Links) -> None:
        """Adopt a responding successor's list, then try its predecessor if closer."""
        position = self.position
        ring = self.position.ring
        me = self.position.me.id
        before, after = position.parse_links(head, reply)
        known = position.successors
        if known and ring.between(known[0].id, me, head.id):
            self._ask_successor()  # a closer one was found in the meantime
            return
        most = position.config.successors
        position.set_successors(extend(ring, me, head, after, most))
        if before is not None and ring.between(before.id, me, head.id):
            nearer = partial(self._adopt, before)
            self._ask(before, GetLinks, nearer, partial(self._notify, head))
        else:
            self._notify(head)

    def _notify(self, head: Contact) -> None:
        self._ask(head, Notify, lambda _: self._end_round(), self._end_round)

    def _end_round(self) -> None:
        waiting, self._waiting = self._waiting, []
        for on_end in waiting:
            on_end()
