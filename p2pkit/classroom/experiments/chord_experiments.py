"""Reproduce the Chord paper's experiments on our implementation, with any parameters.

Each function takes sizes and a seed and returns plain rows. Rings too large to join one
by one start with converged routing tables; every lookup runs the real protocol code in
virtual time.

Source: I. Stoica et al., "Chord", SIGCOMM 2001, section 6, and ToN 2003.
"""

from bisect import bisect_left
from collections.abc import Iterable
from statistics import mean
from typing import Any

from p2pkit.classroom.experiments import SmallNetwork, crash_count, require_no_crash
from p2pkit.core import Contact, Finished, Operation, P2PError, Record
from p2pkit.core.driver import seeded
from p2pkit.observe.ring import hops
from p2pkit.protocols import Chord, ChordConfig
from p2pkit.protocols.chord.converged import fill_all_tables
from p2pkit.sim import SimNode

LOOKUP_TIMEOUT_S = 300.0
"""Virtual seconds after which a lookup counts as failed."""


class ConvergedRing(SmallNetwork):
    """A converged ring in virtual time, which records the result of each lookup.

    Ids are random here, because there are not enough addresses to hash.
    """

    def __init__(
        self, nodes: int, seed: int, config: ChordConfig | None = None
    ) -> None:
        self.config = ChordConfig.of(config, hashed_ids=False)
        super().__init__(Chord, nodes, seed, self.config, port=6881, digits=5)
        self.rng = seeded(seed, "ring")
        fill_all_tables([node.protocol for node in self.nodes])
        self._last: Finished | None = None
        self._ids: list[int] = []  # sorted ids of live nodes, computed lazily

    def kill(self, share: float) -> None:
        """Crash a fraction of the nodes, 0 to 1, before any other node notices."""
        for node in self.rng.sample(self.nodes, crash_count(share, len(self.nodes))):
            node.kill()
        self.nodes = [node for node in self.nodes if node.state != "dead"]
        self._ids = []

    def look_up(self, key: int, start: SimNode | None = None) -> dict[str, Any]:
        """Look a key up; return its `hops`, `timeouts` and whether it was `right`.

        `hops` counts every node-to-node step, including the last one from the key's
        predecessor to its owner. Without `start`, a random node performs the lookup.

        In the paper (ToN 2003, figure 5) a node never checks whether it owns the key:
        an owner's lookup goes all the way around the ring to its predecessor, and back.
        Our implementation would answer immediately. To count hops as the paper does, a
        position that looks up its own key has its predecessor cleared temporarily.
        """
        own = self.owner(key)
        node = start or self.rng.choice(self.nodes)
        # With several positions, another one starts the lookup and sends a message.
        places = node.protocol.positions
        own_positions = [
            place for place in places if len(places) == 1 and place.me.id == own
        ]
        before = [place.predecessor for place in own_positions]
        for place in own_positions:
            place.predecessor = None
        operation: Operation[Contact] = node.protocol.lookup(key)
        for place, predecessor in zip(own_positions, before, strict=True):
            place.predecessor = predecessor
        try:
            owner_id = self.sim.run(operation, LOOKUP_TIMEOUT_S).id
        except P2PError:
            owner_id = None
        last = self._last
        steps = () if last is None else last.steps
        return {
            # A node sends no message to itself, but that still counts as the last hop.
            "hops": 0 if last is None else hops(last) + len(own_positions),
            "timeouts": sum(step.outcome != "answered" for step in steps),
            "right": owner_id == own,
        }

    def owner(self, key: int) -> int:
        """Return the id of the live virtual node that owns a key, by brute force."""
        if not self._ids:
            places = (
                position for node in self.nodes for position in node.protocol.positions
            )
            self._ids = sorted(place.me.id for place in places)
        return self._ids[bisect_left(self._ids, key) % len(self._ids)]

    def saw(self, record: Record) -> None:
        """Record the result of the latest lookup; raise if a node crashed."""
        require_no_crash([record])
        if isinstance(record.event, Finished):
            self._last = record.event


def path_length(
    sizes: Iterable[int], seed: int, lookups: int = 500, **settings: Any
) -> list[dict[str, Any]]:
    """Measure how many hops lookups take on rings of these sizes.

    The path length is the mean of `hops` over random keys and start nodes (the owner
    included), counting the last hop: half of log2 N to reach the key's predecessor,
    plus one. `settings` are Chord's. The paper's first table uses no successor list:
    pass ``successors=1``.
    """
    rows = []
    for nodes in sizes:
        ring = ConvergedRing(nodes, seed, ChordConfig.of(**settings))
        rows.append({"nodes": nodes, "seed": seed, **_look_up_many(ring, lookups)})
    return rows


def failures(
    shares: Iterable[float],
    seed: int,
    nodes: int = 1000,
    lookups: int = 500,
    **settings: Any,
) -> list[dict[str, Any]]:
    """Measure lookups just after a share of the nodes died at once (ToN table II)."""
    usual: dict[str, Any] = {"successors": 20, "alternatives": 10} | settings
    rows = []
    for share in shares:
        ring = ConvergedRing(nodes, seed, ChordConfig.of(**usual))
        ring.kill(share)
        rows.append({"dead": share, "seed": seed, **_look_up_many(ring, lookups)})
    return rows


def _look_up_many(ring: ConvergedRing, lookups: int) -> dict[str, float]:
    bits = ring.config.id_bits
    rows = [ring.look_up(ring.rng.getrandbits(bits)) for _ in range(lookups)]
    spread = sorted(row["hops"] for row in rows)
    return {
        "hops": mean(spread),
        "hops_p1": spread[int(0.01 * lookups)],
        "hops_p99": spread[min(lookups - 1, int(0.99 * lookups))],
        "timeouts": mean(row["timeouts"] for row in rows),
        "right": mean(row["right"] for row in rows),
    }
