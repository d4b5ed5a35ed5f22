"""A single Kademlia node; the test plays all its peers, through the real codec."""

from collections.abc import Callable, Iterable
from typing import Any

from p2pkit.core import Address, Contact
from p2pkit.core.tasks import end_step
from p2pkit.protocols import Kademlia, KademliaConfig
from p2pkit.protocols.kademlia import messages as m
from tests.support.recorder import Recorder

OWN = 1 << 159
"""The node's id: the lowest in the upper half, so nearby ids are OWN + a small
number."""

CODEC = Kademlia.codec


def peer(node_id: int, host: int = 0) -> Contact:
    """Return a contact whose host derives from `host`, or by default from its id."""
    number = host or 2 + node_id % 60_000
    return Contact(node_id, (f"127.9.{number >> 8}.{number & 255}", 6881))


def peers(ids: Iterable[int]) -> list[Contact]:
    """Return contacts with these ids, each on a different host."""
    return [peer(node_id) for node_id in ids]


class OneNode:
    """A Kademlia node with a recording context, and helpers to act as its peers."""

    def __init__(
        self,
        recorders: Callable[..., Recorder],
        address: Address = ("127.0.0.1", 6881),
        **settings: Any,
    ) -> None:
        self.ctx = recorders(OWN, address, codec=CODEC)
        self.node = Kademlia(self.ctx, KademliaConfig.of(**settings))
        self.table = self.node.peers.table

    def hear(self, sender: Address, message: Any) -> None:
        """Deliver a message to the node after a round trip through the codec."""
        self.node.receive(sender, CODEC.decode(CODEC.encode(message)))
        end_step(self.node)  # as a driver does

    def ask(self, sender: Contact, kind: type, *fields: Any, **named: Any) -> Any:
        """Send the node a query as a read-only peer; return its response."""
        self.hear(sender.address, kind(b"aa", sender.id, True, *fields, **named))
        to, answer = self.ctx.take((m.Reply, m.Error))
        assert to == sender.address
        return answer

    def reply(self, sender: Contact, query: Any, **fields: Any) -> None:
        """Reply to one of the node's queries as `sender`."""
        self.hear(sender.address, m.Reply(query.tid, sender.id, **fields))

    def add_contacts(self, *contacts: Contact) -> None:
        """Add contacts to the routing table by having each answer a ping."""
        for contact in contacts:
            self.node.peers.ask(
                contact, self.node.peers.ping, lambda _: None, lambda: None
            )
            _, query = self.ctx.take(m.Ping)
            self.reply(contact, query)

    def known(self) -> list[int]:
        """Return the ids in the routing table, bucket by bucket."""
        return [entry.contact.id for entry in self.table]

    def time_out_requests(self) -> None:
        """Let all pending requests time out, and discard the sent messages."""
        self.ctx.advance(self.node.config.timeout_s + 0.1)
        self.ctx.take_all()
