"""Eclipse attack experiments: one key before, during and after the attack.

A value is stored and read. Attackers then join, stay until every earlier copy has
expired, and leave. The experiment is `besiege`, which a notebook shows with
``listing("p2pkit.classroom.experiments.attack_experiments", "besiege")``.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from statistics import fmean
from typing import Any

from p2pkit.attacks import Eclipse
from p2pkit.classroom.experiments import SETTLE_S
from p2pkit.cluster import Cluster
from p2pkit.core.driver import seeded
from p2pkit.core.trace import kept
from p2pkit.faults import Constant, Link
from p2pkit.observe.check import closest
from p2pkit.observe.paths import operations
from p2pkit.protocols import Kademlia

BEFORE = "before"
DURING = "during"
AFTER = "after"

DEFENSES: dict[str, Any] = {"bep42": "enforce", "max_per_net": 1, "paths": 3}
"""Kademlia settings that enable all defenses against Sybil and eclipse attacks."""

LOOKUPS = 4
"""Number of lookups per contamination measurement, each from a different node."""

PUBLISHER = 0
"""Index of the node that stores the value and periodically republishes it."""


@dataclass(frozen=True)
class Siege:
    """The target, attackers and measurement settings of an attack on one key."""

    # Numbers of honest nodes, attacker identities, and /24 subnets that these use
    nodes: int = 64
    attackers: int = 32
    machines: int = 1
    # The value to store; its hash is the target key
    value: bytes = b"a page that somebody does not want to be read"
    reads: int = 40  # reads per sample, each by a random honest node
    # Samples per phase; the last is taken after everything stored in the previous phase
    # has expired
    samples: int = 1
    # Lifetime of a stored copy. Two hours in the Mainline DHT; shorter here, as it only
    # scales time. The publisher republishes after half of it.
    expire_s: float = 60.0
    loss: float = 0.0  # probability, 0 to 1, that a datagram is lost
    # As for a `Cluster`
    carrier: str = "virtual"
    processes: int = 4
    network: str = "host"


@dataclass(frozen=True)
class Sample:
    """One measurement of the key under attack."""

    phase: str  # ``before``, ``during`` or ``after``
    at_s: float  # seconds since the run began
    success: float  # share of the reads that returned the value
    contamination: float  # share of attackers among the k nearest that are found
    asked: float  # mean number of peers queried per read
    # Messages from all honest nodes per read: queries, replies and maintenance.
    sent: float
    spent: int  # messages that all attackers have sent so far


def besiege(seed: int, siege: Siege, **settings: Any) -> Iterator[Sample]:
    """Attack one key of a Kademlia network and yield the measurements.

    `siege` describes the attack. `**settings` are Kademlia settings, such as `DEFENSES`
    or ``k=20``.
    """
    with _network(seed, siege, settings) as cluster:
        cluster.advance(SETTLE_S)
        key = cluster[PUBLISHER].put(siege.value)
        yield from _sample_phase(cluster, siege, key, BEFORE)
        cluster.add_attackers(
            Eclipse, siege.attackers, machines=siege.machines, target=key
        )
        yield from _sample_phase(cluster, siege, key, DURING)
        for attacker in cluster.attackers:
            attacker.stop()
        yield from _sample_phase(cluster, siege, key, AFTER)


def phases(seed: int, siege: Siege, **settings: Any) -> dict[str, Sample]:
    """Return the last sample of each phase of an attack."""
    return {sample.phase: sample for sample in besiege(seed, siege, **settings)}


def _network(seed: int, siege: Siege, settings: dict[str, Any]) -> Cluster:
    virtual = siege.carrier == "virtual"
    half_s = siege.expire_s / 2
    return Cluster(
        Kademlia,
        siege.nodes,
        None if virtual else siege.processes,
        seed=seed,
        carrier=siege.carrier,
        network=siege.network,
        progress="none",
        link=Link(latency=Constant(0.01 if virtual else 0.0), loss=siege.loss),
        item_expire_s=siege.expire_s,
        republish_s=half_s,
        replicate_s=half_s,
        **settings,
    )


def _sample_phase(
    cluster: Cluster, siege: Siege, key: int, phase: str
) -> Iterator[Sample]:
    """Sample a key repeatedly until all earlier copies have expired."""
    began_s = cluster.now()
    whole_s = 1.1 * siege.expire_s
    rng = seeded(cluster.seed, phase)
    for number in range(1, siege.samples + 1):
        due_s = began_s + whole_s * number / siege.samples
        cluster.advance(max(0.0, due_s - cluster.now()))
        readers = rng.choices(range(PUBLISHER + 1, siege.nodes), k=siege.reads)
        before = _sent_by_honest(cluster)
        values = cluster.call_many(
            [(reader, "get", (key,)) for reader in readers], in_flight=4
        )
        sent = (_sent_by_honest(cluster) - before) / siege.reads
        success = sum(value == siege.value for value in values) / siege.reads
        reads = operations(kept(cluster.trace), "get")[-siege.reads :]
        asked = fmean(read["asked"] for read in reads)
        spent = sum(
            attacker.inspect()["spent"] for attacker in _live_nodes(cluster.attackers)
        )
        share = contamination(cluster, key, rng)
        yield Sample(phase, cluster.now(), success, share, asked, sent, spent)


def _sent_by_honest(cluster: Cluster) -> int:
    names = {node.name for node in cluster.honest}
    snapshots = [node for node in cluster.snapshot().nodes if node.name in names]
    return sum(
        tally.messages for node in snapshots for tally in node.counters.sent.values()
    )


def contamination(cluster: Cluster, key: int, rng: Any) -> float:
    """Return the fraction of attackers among the k nodes that honest lookups return.

    `cluster`: Kademlia nodes, with or without attackers. `key`: the key to look up.
    `rng`: chooses the nodes that perform the lookups.
    """
    bad = {attacker.id for attacker in cluster.attackers}
    lookers = rng.sample(_live_nodes(cluster.honest), LOOKUPS)
    returned = [contact.id for looker in lookers for contact in looker.lookup(key)]
    return sum(node_id in bad for node_id in returned) / len(returned)


def _live_nodes(nodes: Iterable[Any]) -> list[Any]:
    return [node for node in nodes if node.state == "alive"]


def liars(
    seed: int, share: float, nodes: int = 96, lookups: int = 40, **settings: Any
) -> float:
    """Return how often a lookup finds the nearest honest node despite lying nodes.

    These attackers have random ids, not ids near the key, and lie about every key: they
    disrupt the lookup path.

    `seed`: the random seed. `share`: fraction of all nodes that attack, in [0, 1).
    `nodes`: number of honest nodes. `lookups`: number of lookups of random keys, each
    by an honest node. `**settings`: Kademlia settings, such as ``paths=3``.
    """
    with _network(seed, Siege(nodes=nodes), settings) as cluster:
        cluster.advance(SETTLE_S)
        if count := round(nodes * share / (1 - share)):
            cluster.add_attackers(Eclipse, count, near_bits=0, all_keys=True)
        cluster.advance(SETTLE_S)
        rng = seeded(seed, "liars")
        successes = 0
        for _ in range(lookups):
            key = rng.getrandbits(160)
            looker = rng.choice(cluster.honest)
            others = [node.id for node in cluster.honest if node.id != looker.id]
            ids = [contact.id for contact in looker.lookup(key)]
            successes += closest(others, key, 1)[0] in ids
    return successes / lookups
