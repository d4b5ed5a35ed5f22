"""A few nodes of a textbook protocol in virtual time, and the messages they send."""

from collections.abc import Iterable
from functools import cache
from itertools import count
from string import ascii_uppercase
from typing import Any

from p2pkit.cluster.backends.virtual import ChainedTap
from p2pkit.core import Address, Node, Rng, Settings
from p2pkit.core.guide import Sent
from p2pkit.observe.capture.encapsulation import wire_cost
from p2pkit.sim import Simulation
from p2pkit.textbook.kademlia import ID_BITS, contact_at

HOST = "127.0.0.1"
FIRST_PORT = 1024

LETTERS = [letter for letter in ascii_uppercase if letter not in "IOQ"]
"""Names of nodes; in handwriting the others look like digits."""

LIMIT_S = 60.0
"""Virtual time for one operation, which takes well under a second."""


class Run(ChainedTap):
    """Nodes of one class, on links of equal latency that lose nothing."""

    def __init__(self, kind: type, config: Settings, rng: Rng) -> None:
        self._next_tap = None
        self._kind = kind
        self._config = config
        self._names: dict[Address, str] = {}
        self.simulation = Simulation(seed=rng.getrandbits(64))
        self.simulation.tap = self
        self.nodes: dict[str, Any] = {}
        self.messages: list[Sent] = []

    def add(self, name: str, address: Address = (HOST, 0)) -> Any:
        """Start a node, by default on any free port, and return it."""
        node = self.simulation.add(name, self._kind, address, config=self._config)
        self.nodes[name] = node.protocol
        self._names[self.address_of(name)] = name
        return node.protocol

    def address_of(self, name: str) -> Address:
        """Return the address of a node."""
        address: Address = self.nodes[name].ctx.me.address
        return address

    def name_of(self, address: Address) -> str:
        """Return the name of the node at an address."""
        return self._names[address]

    def finish(self, operation: Any) -> Any:
        """Run until the call of a node's method has ended, and return its result."""
        return self.simulation.run(operation, LIMIT_S)

    def sent(self, node: Node, to: Address, message: Any, data: bytes) -> None:
        """Log a message."""
        now_s = self.simulation.scheduler.now_s
        layers = wire_cost(data).layers
        target = self.name_of(to)
        self.messages.append(Sent(now_s, node.name, target, message, data, layers))

    def of_type(self, kind: type) -> list[Sent]:
        """Return the messages of one type, in the order in which they were sent."""
        return [
            message for message in self.messages if isinstance(message.message, kind)
        ]

    def reply_to(self, request: Sent, kind: type) -> Sent:
        """Return the reply to a request."""
        return next(
            reply
            for reply in self.of_type(kind)
            if (reply.source, reply.target) == (request.target, request.source)
            and reply.message.tid == request.message.tid
        )


@cache
def address_with_id(prefix: int, bits: int) -> Address:
    """Return an address whose hash, which is a node's id, begins with these bits."""
    addresses = ((HOST, port) for port in count(FIRST_PORT))
    return next(x for x in addresses if contact_at(x).id >> (ID_BITS - bits) == prefix)


def shuffled_names(number: int, rng: Rng) -> list[str]:
    """Return the first letters in a random order."""
    return rng.sample(LETTERS[:number], number)


def by_id(nodes: Iterable[Any]) -> list[Any]:
    """Sort nodes by their ids, as a converged start needs them."""
    return sorted(nodes, key=lambda node: node.ctx.me.id)
