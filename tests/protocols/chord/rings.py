"""Chord rings in virtual time, joined through the protocol itself, for the oracles."""

import random
from collections.abc import Callable
from typing import Any

from p2pkit.core import Contact, Crashed, Record
from p2pkit.faults import Plan
from p2pkit.observe import NodeSnapshot, Snapshot, check
from p2pkit.protocols import Chord
from p2pkit.sim import Simulation

LIMIT_S = 600.0


class ChordRing:
    """A simulated ring of nodes n000, n001, ..., one per host, with a seeded RNG.

    It provides snapshots like a cluster, so the oracles of ``check`` accept it.
    """

    def __init__(
        self, n: int, seed: int = 7, protocol: type[Any] = Chord, **settings: Any
    ) -> None:
        self.faults = Plan()
        self.crashes: list[Record] = []
        self.sim = Simulation(seed=seed, faults=self.faults, on_record=self._on_record)
        self.protocol, self.config = protocol, protocol.Config.of(**settings)
        self.rng = random.Random(f"{seed}/test")
        self.nodes: list[Any] = []
        self.join(n)

    def add(self) -> Any:
        """Add one node that has not joined yet."""
        index = len(self.nodes)
        address = (f"127.1.{index >> 8}.{index & 255}", 6881)
        node = self.sim.add(f"n{index:03}", self.protocol, address, config=self.config)
        self.nodes.append(node)
        return node

    def join(self, n: int) -> None:
        """Join n more nodes, in waves that at most double the ring."""
        while n:
            inside = self.alive()
            wave = [self.add() for _ in range(min(n, max(1, len(inside))))]
            self.run(self.begin_join(node, inside) for node in wave)
            n -= len(wave)

    def begin_join(self, node: Any, inside: list[Any]) -> Any:
        """Start joining a node through a random member of the ring."""
        via = [self.rng.choice(inside).me.address] if inside else []
        return node.protocol.bootstrap(via)

    def run(self, operations: Any) -> list[Any]:
        """Begin operations, run until all have ended, return their results."""
        return [self.sim.run(one, LIMIT_S) for one in list(operations)]

    def settle(
        self, rounds: int = 60, holds: Callable[[Any], Any] | None = None
    ) -> int:
        """Run maintenance on all nodes until a condition holds; return the rounds."""
        holds = holds or _is_consistent
        for number in range(rounds):
            if holds(self):
                return number
            self.run(node.protocol.maintain() for node in self.alive())
        return rounds

    def alive(self) -> list[Any]:
        """Return the nodes that are alive."""
        return [node for node in self.nodes if node.state == "alive"]

    def snapshot(self, details: bool = False) -> Snapshot:
        """Return a snapshot of all nodes."""
        return Snapshot(self.sim.now(), tuple(map(_node_snapshot, self.nodes)))

    def rejected(self) -> dict[str, int]:
        """Return the counts of rejected messages of all nodes, by reason."""
        return dict(self.snapshot().totals().rejected)

    def look_up(self, key: int) -> Contact:
        """Look a key up from any node that is alive."""
        node = self.rng.choice(self.alive())
        return self.run([node.protocol.lookup(key)])[0]

    def __len__(self) -> int:
        return len(self.nodes)

    def __getitem__(self, index: int) -> Any:
        return _NodeProxy(self, self.nodes[index])

    def _on_record(self, record: Record) -> None:
        if isinstance(record.event, Crashed):
            raise AssertionError(record.event.traceback)


def _is_consistent(ring: ChordRing) -> bool:
    return bool(check.successor_lists(ring)) and bool(check.symmetry(ring))


class _NodeProxy:
    def __init__(self, ring: ChordRing, node: Any) -> None:
        self._ring, self._node = ring, node

    def __getattr__(self, verb: str) -> Callable[..., Any]:
        call = getattr(self._node.protocol, verb)
        return lambda *arguments: self._ring.run([call(*arguments)])[0]


def _node_snapshot(node: Any) -> NodeSnapshot:
    dead = node.state == "dead"
    edges = () if dead else tuple(node.protocol.neighbors())
    details = None if dead else node.protocol.inspect()
    return NodeSnapshot(
        node.name,
        node.me.id,
        node.me.address,
        str(node.state),
        edges,
        node.counters,
        details,
    )
