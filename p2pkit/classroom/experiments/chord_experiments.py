"""Reproduce the Chord paper's experiments on our implementation, with any parameters.

Each function takes sizes and a seed and returns plain rows. Rings too large to join one
by one start with converged routing tables; every lookup runs the real protocol code in
virtual time. The load experiments need only ids, not messages.

Source: I. Stoica et al., "Chord", SIGCOMM 2001 and ToN 2003, section 6 of both.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable
from heapq import merge
from operator import itemgetter
from statistics import mean
from typing import Any

from p2pkit.classroom.experiments import ID_BITS, SmallNetwork
from p2pkit.cluster import Cluster
from p2pkit.core import (
    Contact,
    Crashed,
    Finished,
    Id,
    InvariantViolated,
    Operation,
    P2PError,
    Record,
)
from p2pkit.core.driver import seeded
from p2pkit.faults import Change, Churn, Memoryless
from p2pkit.faults.churn import KILL
from p2pkit.observe.ring import hops
from p2pkit.protocols import Chord, ChordConfig
from p2pkit.protocols.chord.member import fill_all_tables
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
        for node in self.rng.sample(self.nodes, round(share * len(self.nodes))):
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
        own, node = self.owner(key), start or self.rng.choice(self.nodes)
        # With several positions, another one starts the lookup and sends a message.
        places = node.protocol.positions
        own_positions = [one for one in places if len(places) == 1 and one.me.id == own]
        before = [one.predecessor for one in own_positions]
        for one in own_positions:
            one.predecessor = None
        operation: Operation[Contact] = node.protocol.lookup(key)
        for one, predecessor in zip(own_positions, before, strict=True):
            one.predecessor = predecessor
        try:
            found = self.sim.run(operation, LOOKUP_TIMEOUT_S).id
        except P2PError:
            found = None
        steps = self._last.steps if self._last is not None else ()
        return {
            # A node sends no message to itself, but that still counts as the last hop.
            "hops": hops(self._last) + len(own_positions)
            if self._last is not None
            else 0,
            "timeouts": sum(step.outcome != "answered" for step in steps),
            "right": found == own,
        }

    def owner(self, key: int) -> int:
        """Return the id of the live virtual node that owns a key, by brute force."""
        if not self._ids:
            places = (one for node in self.nodes for one in node.protocol.positions)
            self._ids = sorted(one.me.id for one in places)
        return self._ids[bisect_left(self._ids, key) % len(self._ids)]

    def saw(self, record: Record) -> None:
        """Record the result of the latest lookup; raise if a node crashed."""
        if isinstance(record.event, Crashed):
            raise InvariantViolated(record.event.traceback)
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
        found = _look_up_many(ring, lookups)
        rows.append({"nodes": nodes, "seed": seed, **found})
    return rows


def failures(
    shares: Iterable[float],
    seed: int,
    nodes: int = 1000,
    lookups: int = 500,
    **settings: Any,
) -> list[dict[str, Any]]:
    """Measure lookups just after a share of the nodes died at once (ToN table II)."""
    usual = {"successors": 20, "alternatives": 10} | settings
    rows = []
    for share in shares:
        ring = ConvergedRing(nodes, seed, ChordConfig.of(**usual))
        ring.kill(share)
        rows.append({"dead": share, "seed": seed, **_look_up_many(ring, lookups)})
    return rows


def load(nodes: int, keys: int, seed: int, virtual_nodes: int = 1) -> dict[str, float]:
    """Return the distribution of keys per node, as multiples of the mean.

    The result has the `p1`, `median`, `p99` and `max` over all nodes.
    """
    rng, owner = seeded(seed, "load", virtual_nodes), dict[int, int]()
    for node in range(nodes):
        for _ in range(virtual_nodes):
            owner[rng.getrandbits(ID_BITS)] = node
    ids, counts = sorted(owner), [0] * nodes
    owners = [owner[one] for one in ids]
    for _ in range(keys):
        counts[owners[bisect_left(ids, rng.getrandbits(ID_BITS)) % len(ids)]] += 1
    counts.sort()
    usual = keys / nodes
    names = {"p1": 0.01, "median": 0.5, "p99": 0.99, "max": 1.0}
    return {
        name: counts[min(nodes - 1, int(part * nodes))] / usual
        for name, part in names.items()
    }


def lost_key_share(
    nodes: int, keys: int, dead: float, seed: int, replicas: int = 1
) -> float:
    """Return the share of keys that are lost when a share of the nodes dies.

    A key is lost when its owner and the ``replicas - 1`` nodes after it are dead.
    """
    rng = seeded(seed, "misses")
    ids = sorted(rng.getrandbits(ID_BITS) for _ in range(nodes))
    gone = set(rng.sample(range(nodes), round(dead * nodes)))
    lost = 0
    for _ in range(keys):
        first = bisect_left(ids, rng.getrandbits(ID_BITS))
        lost += all((first + step) % nodes in gone for step in range(replicas))
    return lost / keys


def _look_up_many(ring: ConvergedRing, lookups: int) -> dict[str, float]:
    rows = [
        ring.look_up(ring.rng.getrandbits(ring.config.id_bits)) for _ in range(lookups)
    ]
    spread = sorted(row["hops"] for row in rows)
    return {
        "hops": mean(row["hops"] for row in rows),
        "hops_p1": spread[int(0.01 * lookups)],
        "hops_p99": spread[min(lookups - 1, int(0.99 * lookups))],
        "timeouts": mean(row["timeouts"] for row in rows),
        "right": mean(row["right"] for row in rows),
    }


# Lookups under churn: the Chord paper's experiment, on either backend.
#
# Source: I. Stoica et al., "Chord", ToN 2003, section 6.4: 1000 nodes, stabilizing
# every 15 to 45 s, one lookup per second, 0.05 to 0.4 joins and leaves per second.
# Timeouts rise from 0.05 to 0.46 per lookup, and 0 to about 15 of 10,000 lookups fail.

OFFLINE_SHARE = 0.1
"""Fraction of the time that a node is offline if only a rate is given; our choice."""


def churn_at(rate_hz: float, nodes: int) -> Churn:
    """Return exponential churn in which `rate_hz` nodes leave per second."""
    life_s = nodes / rate_hz
    return Churn(
        session=Memoryless(mean_s=(1 - OFFLINE_SHARE) * life_s),
        downtime=Memoryless(mean_s=OFFLINE_SHARE * life_s),
    )


def churn_run(
    churn: Churn,
    seed: int,
    nodes: int = 1000,
    seconds: float = 1000.0,
    lookups_hz: float = 1.0,
    leave: bool = True,
    carrier: str = "virtual",
    processes: int | None = None,
    **settings: Any,
) -> dict[str, float]:
    """Measure lookups under churn, starting with all nodes alive.

    Lookups run at `lookups_hz` for `seconds`, in real time on a real `carrier`. With
    `leave`, nodes depart gracefully as in the paper; otherwise they crash. The paper's
    Chord settings are ``stabilize_s=30, successors=20``.

    Returns `lookups`, `failed_per_10k` (no answer, or not the live owner), `timeouts`
    and `hops` per lookup, `went` (departures) and `came` (rejoins).
    """
    rng, seen, every_s = seeded(seed, "churn"), Counter[str](), 1.0 / lookups_hz
    with Cluster(
        Chord, nodes, processes, seed=seed, carrier=carrier, progress="none",
        cluster_timeout_s=600.0, **settings,
    ) as cluster:  # fmt: skip
        cluster.wait_ready()
        began_s = cluster.now()
        changes = ((one.at_s, one) for one in churn.changes(rng, range(nodes), seconds))
        lookups = ((n * every_s, None) for n in range(1, int(seconds / every_s) + 1))
        for at_s, change in merge(changes, lookups, key=itemgetter(0)):
            cluster.advance(max(0.0, began_s + at_s - cluster.now()))
            if change is None:
                _look_up_among_alive(cluster, rng, seen)
            else:
                _churn(cluster, change, leave, seen)
    count = max(1, seen["lookups"])
    return {
        "lookups": seen["lookups"],
        "failed_per_10k": 10_000 * seen["failed"] / count,
        "timeouts": seen["timeouts"] / count,
        "hops": seen["hops"] / count,
        "went": seen["went"],
        "came": seen["came"],
    }


def _look_up_among_alive(cluster: Cluster, rng: Any, seen: Counter[str]) -> None:
    alive = cluster.alive
    node = alive[int(rng.random() * len(alive))]
    key = rng.getrandbits(cluster.config.id_bits)
    try:
        found = node.lookup(Id(key)).id
    except P2PError:
        found = None
    ids = sorted(one.id for one in cluster.alive)
    seen["lookups"] += 1
    seen["failed"] += found != ids[bisect_left(ids, key) % len(ids)]
    last = cluster.trace[-1].event
    if isinstance(last, Finished) and last.verb == "lookup":
        seen["hops"] += hops(last)
        seen["timeouts"] += sum(one.outcome != "answered" for one in last.steps)


def _churn(cluster: Cluster, change: Change, leave: bool, seen: Counter[str]) -> None:
    """Stop a live node or restart a dead one; at least two nodes stay alive."""
    state = cluster[change.node].state
    if change.what == KILL:
        if state == "alive" and len(cluster.alive) > 2:
            seen["went"] += 1
            cluster.stop(change.node) if leave else cluster.kill(change.node)
    elif state == "dead":
        seen["came"] += 1
        cluster.restart(change.node)
