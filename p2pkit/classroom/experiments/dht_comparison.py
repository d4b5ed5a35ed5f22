"""Compare two DHTs on one workload: lookup cost, maintenance and resilience.

Any protocol with the methods ``put``, ``get`` and ``lookup`` can be compared. Time is
virtual and every datagram takes 10 ms, so a round trip is 20 ms; latency is counted in
round trips.
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from itertools import product
from operator import sub
from statistics import fmean, median
from typing import Any

from p2pkit.classroom.experiments import crash_count, each
from p2pkit.cluster import Cluster
from p2pkit.cluster.telemetry.reporter import sum_tallies
from p2pkit.core import P2PError
from p2pkit.core.driver import seeded
from p2pkit.core.trace import kept
from p2pkit.observe.paths import operations

ROUND_TRIP_MS = 20.0
SETTLE_S = 60.0
"""Virtual seconds after the last join for routing tables to fill; not measured."""


def same_work(
    protocols: Iterable[type[Any]], seeds: Iterable[int], **conditions: Any
) -> list[dict[str, Any]]:
    """Run the same workload on each protocol with each seed; one row per run.

    See `one_run` for the conditions and the columns; `dht` names the protocol.
    """

    def measure_run(case: tuple[type[Any], int]) -> dict[str, Any]:
        dht, seed = case
        return {"dht": dht.__name__, "seed": seed, **one_run(dht, seed, **conditions)}

    return each(measure_run, product(protocols, seeds))


def one_run(
    protocol: type[Any],
    seed: int,
    nodes: int = 64,
    lookups: int = 20,
    dead: float = 0.0,
    upkeep_s: float = 600.0,
    settings: Mapping[str, Mapping[str, Any]] | None = None,
) -> dict[str, Any]:
    """Run one network: idle, store values, crash nodes, then look up and get.

    Parameters
    ----------
    protocol : type
        The DHT.
    seed : int
        The random seed; the same nodes crash and query for each protocol.
    nodes, lookups : int
        The number of nodes, and the number each of puts, gets and random lookups.
    dead : float
        Share of the nodes, 0 to 1, that crash before the first lookup.
    upkeep_s : float
        Virtual seconds over which maintenance is measured without any lookups.
    settings : mapping, optional
        Settings by the name of the protocol, such as ``{"Chord": {"replicas": 8}}``.

    Returns
    -------
    dict
        `contacts` per node; `upkeep_bytes` that an idle node sends per second; per
        lookup, `round_trips` (median), and `messages` and `bytes` that the originator
        sends and receives, which is all the traffic of an iterative lookup;
        `found`, the share of values retrieved, and `get_round_trips` (median).
    """
    rng = seeded(seed, "comparison")
    own = (settings or {}).get(protocol.__name__, {})
    plan = {"seed": seed, "carrier": "virtual", "progress": "none", **own}
    with Cluster(protocol, nodes, cluster_timeout_s=600.0, **plan) as cluster:
        cluster.wait_ready()
        cluster.advance(SETTLE_S)
        row: dict[str, Any] = {"nodes": nodes, "dead": dead}
        known = [
            {edge.to.address for edge in node.edges}
            for node in cluster.snapshot().alive
        ]
        row["contacts"] = fmean(map(len, known))
        before = sum_tallies(cluster.counters.sent)[1]
        cluster.advance(upkeep_s)
        upkeep_bytes = sum_tallies(cluster.counters.sent)[1] - before
        row["upkeep_bytes"] = upkeep_bytes / nodes / upkeep_s if upkeep_s else 0.0
        values = [f"value {number} of {seed}".encode() for number in range(lookups)]
        keys = [cluster[rng.randrange(nodes)].put(value) for value in values]
        for index in rng.sample(range(nodes), crash_count(dead, nodes)):
            cluster.kill(index)
        row |= _look_up(cluster, rng, lookups)
        askers = [rng.choice(cluster.alive) for _ in keys]
        pairs = zip(askers, keys, values, strict=True)
        row["found"] = fmean(_get(node, key) == value for node, key, value in pairs)
        row["get_round_trips"] = _round_trips(cluster, "get", lookups)
        return row


def _look_up(cluster: Cluster, rng: Any, lookups: int) -> dict[str, float]:
    costs = []
    for _ in range(lookups):
        # Both DHTs have 160-bit ids, so the same seed looks up the same keys.
        key = rng.getrandbits(160)
        node = rng.choice(cluster.alive)
        before = _traffic(node)
        with suppress(P2PError):  # a failed lookup's time and messages still count
            node.lookup(key)
        costs.append(list(map(sub, _traffic(node), before)))
    return {
        "round_trips": _round_trips(cluster, "lookup", lookups),
        "messages": fmean(messages for messages, _ in costs),
        "bytes": fmean(size_bytes for _, size_bytes in costs),
    }


def _get(node: Any, key: Any) -> Any:
    try:
        return node.get(key)
    except P2PError:
        return None


def _round_trips(cluster: Cluster, verb: str, last: int) -> float:
    rows = operations(kept(cluster.trace), verb)[-last:]
    return float(median(row["took_ms"] for row in rows)) / ROUND_TRIP_MS


def _traffic(node: Any) -> tuple[int, int]:
    """Return the total messages and bytes that a node has sent and received."""
    counters = node.counters
    return sum_tallies(counters.sent, counters.received)
