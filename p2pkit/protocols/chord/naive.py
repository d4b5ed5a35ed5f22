"""Naive Chord: the paper's pseudocode as published, and how its rings break.

What it shows: with a single successor, adopted before it has responded, one crash
breaks the ring permanently, as does a new node that fails early. ``node.py`` and its
siblings keep successor lists and bypass failed nodes, as the paper's text describes,
and check peers before adopting them.
Different here: lookups are iterative, and check_predecessor is left out.
Source: I. Stoica et al., "Chord", ToN 2003, figures 5 and 6; for their flaws, P. Zave,
"Using Lightweight Modeling to Understand Chord", CCR 2012.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from p2pkit.core import Address, Contact, Context, Joined, Operation, PeerUnreachable
from p2pkit.protocols.chord import messages as m
from p2pkit.protocols.chord.fingers import Fingers, Routes
from p2pkit.protocols.chord.peers import RingNode
from p2pkit.protocols.chord.ring import ChordConfig

OnFound = Callable[[Contact | None], None]
NOOP_CALLBACKS = (lambda _: None), (lambda: None)  # no-op reply and failure callbacks


class NaiveChord(RingNode):
    """A Chord node with a single successor; it stores no values."""

    def __init__(self, ctx: Context, config: ChordConfig | None = None) -> None:
        super().__init__(ctx, config)
        self.me = ctx.me
        self.fingers = Fingers(self.ring, ctx.me)
        self.successor = self.me  # a lone node is its own successor
        self.predecessor: Contact | None = None

    @property
    def successors(self) -> list[Contact]:
        """The single successor as a list, for comparison with `Chord`."""
        return [] if self.successor == self.me else [self.successor]

    # Figure 5: find_successor and closest_preceding_node.

    def lookup(self, key: int) -> Operation[Contact]:
        """Find the successor of `key` by following fingers."""
        operation: Operation[Contact] = Operation("lookup", key)
        dead = PeerUnreachable("a node on the way is dead, and there is no other way")

        def found(owner: Contact | None) -> None:
            operation.fail(dead) if owner is None else operation.finish(owner)

        self._find_successor(key, found)
        return operation

    def _find_successor(self, key: int, on_end: OnFound) -> None:
        follows, named = self._next_hop(key)
        on_end(named) if follows else self._walk(named.address, key, on_end)

    def _next_hop(self, key: int) -> tuple[bool, Contact]:
        if self.ring.within(key, self.me.id, self.successor.id):
            return True, self.successor
        known = [*self.fingers.distinct(), self.successor]
        return False, Routes(self.ring, self.me.id, known).before(key, 1)[0]

    def _walk(self, to: Address, key: int, on_end: OnFound) -> None:
        """Query one node after another; a single timeout fails the lookup."""

        def on_reply(reply: m.Nearer) -> None:
            (named,) = self.claims.contacts(reply.after or reply.before)
            on_end(named) if reply.after else self._walk(named.address, key, on_end)

        make = partial(m.FindSuccessor, key=self.ring.pack(key))
        self._ask(to, make, on_reply, partial(on_end, None))

    # Figure 6: join, stabilize, notify, fix_fingers.

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[int]:
        """Join by asking one member for the successor of our id."""
        operation: Operation[int] = Operation("bootstrap")

        def found(owner: Contact | None) -> None:
            if owner is None:
                reason = "no contact answers: join through another"
                operation.fail(PeerUnreachable(reason))
                return
            self.successor = owner
            self.ctx.emit(Joined(1))
            self._on_stabilize()
            operation.finish(1)

        self._walk(contacts[0], self.me.id, found) if contacts else found(self.me)
        return operation

    def maintain(self) -> Operation[int]:
        """Stabilize, and look up every finger."""
        operation: Operation[int] = Operation("maintain")
        self._stabilize(partial(self._fix_fingers, 0, partial(operation.finish, 1)))
        return operation

    def _on_stabilize(self) -> None:
        self._stabilize(lambda: None)
        self.ctx.after(self.config.stabilize_s, self._on_stabilize)

    def _stabilize(self, on_end: Callable[[], None]) -> None:
        """Ask the successor for its predecessor, and adopt that node if closer."""

        def on_reply(reply: m.Links) -> None:
            if reply.predecessor is not None:
                (between,) = self.claims.contacts([reply.predecessor])
                if self.ring.between(between.id, self.me.id, self.successor.id):
                    self.successor = between  # adopted before it has responded
            if self.successor != self.me:
                self._ask(self.successor.address, m.Notify, *NOOP_CALLBACKS)
            on_end()

        self._ask(self.successor.address, m.GetLinks, on_reply, on_end)

    def _fix_fingers(self, index: int, on_end: Callable[[], None]) -> None:
        def found(owner: Contact | None) -> None:
            after = index + 1 if owner is None else self.fingers.set(index, owner)
            self._fix_fingers(after, on_end)

        if index >= self.ring.id_bits:
            on_end()
        else:
            self._find_successor(self.fingers.start(index), found)

    def receive(self, sender: Address, message: m.Request | m.Reply) -> None:
        """Handle one message, trusting any sender."""
        if isinstance(message, m.Reply):
            self.peers.on_reply(sender, message)
            return
        head = (message.tid, self.ring.pack(self.me.id))
        names = self.claims.all_to_wire
        answer: m.Reply = m.Done(*head)
        if isinstance(message, m.FindSuccessor):
            follows, contact = self._next_hop(self.ring.unpack(message.key))
            named = names([contact])
            answer = m.Nearer(*head, () if follows else named, named if follows else ())
        elif isinstance(message, m.GetLinks):
            before = names([self.predecessor] if self.predecessor else [])
            answer = m.Links(*head, (before or (None,))[0], names([self.successor]))
        elif isinstance(message, m.Notify):
            new = self.claims.contact(message.sender_id, sender)
            before_id = self.me.id if self.predecessor is None else self.predecessor.id
            if self.ring.between(new.id, before_id, self.me.id):
                self.predecessor = new  # it may be dead by now
        self.ctx.send(sender, answer)

    def _ask(self, to: Address, make: Any, *then: Any) -> None:
        query = partial(make, sender_id=self.ring.pack(self.me.id), to=b"")
        self.peers.requests.ask(to, query, *then)
