"""A single Chord node; the test plays all its peers, through the real codec."""

from collections.abc import Callable, Sequence
from typing import Any

from p2pkit.core import Address, Contact
from p2pkit.protocols import Chord, ChordConfig
from p2pkit.protocols.chord import messages as m
from p2pkit.protocols.chord.ring import ContactCodec
from tests.support.recorder import Recorder

BITS = 8
OWN = 100


def contact_for(node_id: int) -> Contact:
    """Return a contact for an id, with a host derived from the id."""
    return Contact(node_id, (f"127.9.0.{node_id % 250 + 1}", 6881))


class OnePosition:
    """A Chord node on a ring of 256 ids, and helpers to act as its peers."""

    def __init__(
        self, recorders: Callable[..., Recorder], own: int = OWN, **settings: Any
    ) -> None:
        settings = {"id_bits": BITS, "hashed_ids": False} | settings
        self.ctx = recorders(own, codec=Chord.codec)
        self.node = Chord(self.ctx, ChordConfig.of(**settings))
        self.position = self.node.positions[0]
        self.claims = ContactCodec(self.node.config)

    def set_links(self, before: int | None, after: Sequence[int]) -> None:
        """Mark the node as joined, with this predecessor and these successors."""
        self.position.joined = True
        self.position.predecessor = None if before is None else contact_for(before)
        self.position.set_successors([contact_for(one) for one in after])

    def deliver(self, sender: Address, message: Any) -> None:
        """Deliver a message to the node after a round trip through the codec."""
        self.node.receive(sender, Chord.codec.decode(Chord.codec.encode(message)))

    def ask(self, sender: Contact, kind: type, *fields: Any) -> Any:
        """Send the node a request and return its reply."""
        raw = bytes([sender.id])
        to = bytes([self.position.me.id])
        self.deliver(sender.address, kind(b"aa", raw, to, *fields))
        where, answer = self.ctx.take(m.Reply)
        assert where == sender.address
        return answer

    def next_request(self, kind: type) -> tuple[Contact, Any]:
        """Pop the oldest request of a type; return its recipient and the request."""
        address, request = self.ctx.take(kind)
        return Contact(request.to[0] if request.to else -1, address), request

    def reply(self, kind: type, answer: type, *fields: Any) -> Contact:
        """Reply to the oldest request of a type, as its recipient."""
        to, request = self.next_request(kind)
        self.deliver(to.address, answer(request.tid, request.to, *fields))
        return to

    def names(self, *ids: int) -> tuple[Any, ...]:
        """Return the contacts for these ids in wire format."""
        return self.claims.all_to_wire([contact_for(one) for one in ids])

    def successor_ids(self) -> list[int]:
        """Return the ids of the successor list."""
        return [one.id for one in self.position.successors]

    def predecessor_id(self) -> int | None:
        """Return the id of the predecessor."""
        one = self.position.predecessor
        return None if one is None else one.id
