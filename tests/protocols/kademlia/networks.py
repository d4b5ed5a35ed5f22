"""Kademlia networks in virtual time, joined through the protocol itself."""

import random
from typing import Any

from p2pkit.core import Contact, Record
from p2pkit.faults import Plan
from p2pkit.protocols import Kademlia, KademliaConfig
from p2pkit.protocols.kademlia.distance import k_closest
from p2pkit.sim import Simulation


class Overlay:
    """Simulated Kademlia nodes on distinct hosts, with a seeded random generator.

    Nodes join in waves that double the network, each via three existing nodes.
    """

    def __init__(
        self, n: int, seed: int = 7, faults: Plan | None = None, **settings: Any
    ) -> None:
        self.records: list[Record] = []
        self.faults = Plan() if faults is None else faults
        self.sim = Simulation(
            seed=seed, faults=self.faults, on_record=self.records.append
        )
        self.config = KademliaConfig.of(**settings)
        self.rng = random.Random(f"{seed}/test")
        self.nodes: list[Any] = []
        self.grow(n)

    def grow(self, n: int) -> list[Any]:
        """Add and join nodes until there are `n`; return the new ones."""
        before = len(self.nodes)
        while len(self.nodes) < n:
            known = self.alive()
            wave = [self.add() for _ in range(min(max(1, len(known)), n - len(known)))]
            joins = [self.join(node, known) for node in wave]
            for operation in joins:
                self.sim.run(operation, 120)
        return self.nodes[before:]

    def add(self, **named: Any) -> Any:
        """Add a node that has not joined."""
        number = len(self.nodes)
        address = (f"127.{1 + (number >> 16)}.{number >> 8 & 255}.{number & 255}", 6881)
        name = f"n{number:04}"
        node = self.sim.add(name, Kademlia, address, config=self.config, **named)
        self.nodes.append(node)
        return node

    def join(self, node: Any, known: list[Any]) -> Any:
        """Bootstrap a node via up to three of the `known` nodes."""
        some = self.rng.sample(known, min(3, len(known)))
        return node.protocol.bootstrap([one.me.address for one in some])

    def alive(self) -> list[Any]:
        """Return the nodes that are alive."""
        return [node for node in self.nodes if node.state == "alive"]

    def maintain(self) -> None:
        """Run one round of maintenance on every node."""
        for operation in [node.protocol.maintain() for node in self.alive()]:
            self.sim.run(operation, 120)

    def run(self, operation: Any, limit_s: float = 120) -> Any:
        """Run an operation to completion."""
        return self.sim.run(operation, limit_s)

    def true_closest(self, key: int, k: int = 8, without: Any = None) -> list[int]:
        """Return the ids of the k nodes nearest to a key, by brute force."""
        ids = [node.me.id for node in self.alive() if node is not without]
        return k_closest(ids, key, k)

    def lookups(self, count: int) -> list[Any]:
        """Look up random keys from random nodes, one after the other."""
        done = []
        for _ in range(count):
            node = self.rng.choice(self.alive())
            operation = node.protocol.lookup(self.rng.getrandbits(160))
            found: list[Contact] = self.run(operation)
            want = self.true_closest(operation.target, self.config.k, without=node)
            right = [contact.id for contact in found] == want
            done.append(LookupResult(operation, found, right))
        return done

    def sizes(self) -> list[int]:
        """Return the routing table size of each live node."""
        return [sum(1 for _ in node.protocol.neighbors()) for node in self.alive()]


class LookupResult:
    """The result and cost of a finished lookup."""

    def __init__(self, operation: Any, found: list[Contact], right: bool) -> None:
        self.operation, self.found, self.right = operation, found, right
        self.requests = len(operation.steps)
        hops = {step.peer: step.hop for step in operation.steps}
        self.hops = hops[found[0].id] if found else 0
        ended = [step.ended_s for step in operation.steps]
        self.took_s = max(ended, default=operation.began_s) - operation.began_s


def fraction_correct(looked: list[LookupResult]) -> float:
    """Return the fraction of lookups that found exactly the k closest nodes."""
    return sum(one.right for one in looked) / len(looked)
