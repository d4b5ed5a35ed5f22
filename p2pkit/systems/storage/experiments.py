"""Storage experiments: availability, the cost of repair, and consistency violations."""

from collections import Counter
from collections.abc import Iterable, Mapping
from math import comb, expm1, sqrt
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from p2pkit.classroom.experiments import data_frame, settled_cluster
from p2pkit.cluster import Cluster
from p2pkit.core import Id, LabError, validate
from p2pkit.core.driver import seeded
from p2pkit.protocols import Storage
from p2pkit.systems.storage.fragments import fragments_left, placement
from p2pkit.systems.storage.protocol.reed_solomon import fragment_bytes, require_code
from p2pkit.systems.storage.trial import GUARANTEES, register_trial

if TYPE_CHECKING:
    import pandas as pd

BATCHES = 50
"""Number of independent batches in a sample; their spread gives its standard error."""


def unavailability(k: int, n: int, down: float) -> float:
    """Return the probability that fewer than k of n nodes are up.

    Each node is down independently, with probability `down`.

    Examples
    --------
    >>> [round(1 - unavailability(k, 2 * k, 0.1), 10) for k in (1, 8, 16)]
    [0.99, 0.9999940757, 0.9999999987]
    """
    require_code(k, n)
    validate(0 <= down <= 1, "down is a share of the nodes from 0 to 1", down, LabError)
    return sum(comb(n, up) * (1 - down) ** up * down ** (n - up) for up in range(k))


def half_life_s(k: int, n: int, lifetime_s: float, repair_s: float) -> float:
    """Return the time until half of all values are lost, repairing every `repair_s`.

    A disk lasts `lifetime_s` on average. A value is lost when more than n - k of its
    disks fail between two repairs.
    """
    loss = unavailability(k, n, -expm1(-repair_s / lifetime_s))
    with np.errstate(divide="ignore"):
        return float(repair_s * np.log(0.5) / np.log1p(-loss))


def fill(cluster: Cluster, values: int, size: int) -> dict[Id, bytes]:
    """Store `values` random values of `size` bytes; return them by key."""
    rng = seeded(cluster.seed, "values")
    data = [rng.randbytes(size) for _ in range(values)]
    calls = [(i % len(cluster), "put", (value,)) for i, value in enumerate(data)]
    return dict(zip(cluster.call_many(calls), data, strict=True))


def readable(cluster: Cluster, values: Mapping[Id, bytes]) -> set[Id]:
    """Read each value through a live node; return the keys read correctly."""
    alive = [i for i, node in enumerate(cluster) if node.state == "alive"]
    calls = [(alive[i % len(alive)], "get", (key,)) for i, key in enumerate(values)]
    got = cluster.call_many(calls, return_errors=True)
    return {key for key, value in zip(values, got, strict=True) if value == values[key]}


def sampled_unavailability(
    cluster: Cluster, down: float, outages: int
) -> tuple[float, float]:
    """Return the mean unavailability in random outages, and its standard error.

    It counts fragments in the cluster's placement (one per node) and makes no real
    reads: measuring a loss of one in a million would take too many.
    """
    places = placement(cluster).values()
    holds = np.array(
        [[node.name in holders for holders in places] for node in cluster], np.float32
    )
    rng = np.random.default_rng(cluster.seed)
    shares = []
    for _ in range(BATCHES):
        up = rng.random((-(-outages // BATCHES), len(cluster)), np.float32) >= down
        reachable = np.einsum("on,nv", up.astype(np.float32), holds)
        shares.append(np.mean(reachable < cluster.config.k))
    return float(np.mean(shares)), float(np.std(shares, ddof=1)) / sqrt(BATCHES)


def _sent_bytes(cluster: Cluster, without: list[str]) -> Counter[str]:
    """Return the payload bytes sent by live nodes not in `without`, by message type."""
    sent = Counter[str]()
    for node in cluster.snapshot().alive:
        if node.name not in without:
            sent.update(
                {
                    kind: count.payload_bytes
                    for kind, count in node.counters.sent.items()
                }
            )
    return sent


class Outage(NamedTuple):
    """The result of many nodes failing at once: surviving values and repair cost."""

    survivable: set[Id]  # had k fragments left
    survived: set[Id]  # were read after the repair
    bound_bytes: int  # k - 1 + m fragments for each survivable value that lost m
    repair_bytes: int  # all messages except gossip, which is sent anyway
    gossip_bytes: int


def outage(cluster: Cluster, values: Mapping[Id, bytes], kill: int) -> Outage:
    """Kill `kill` random nodes permanently, and wait for eager repair to finish."""
    k = cluster.config.k
    n = cluster.config.n
    if not 0 <= kill <= len(cluster.alive) - n:
        reason = f"repair needs {n} nodes that stay alive: kill fewer than {kill}"
        raise LabError(reason)
    names = [node.name for node in cluster.alive]
    dead = seeded(cluster.seed, "outage").sample(names, kill)
    left = fragments_left(cluster, without=dead)
    survivable = {key for key in values if left[key] >= k}
    if (repair_at := cluster.config.repair_at) is not None:
        skipped = any(repair_at < left[key] < n for key in survivable)
        validate(not skipped, f"full repair needs repair_at={n - 1}", repair_at)
    damaged = (key for key in survivable if left[key] < n)
    bound = sum(
        (k - 1 + n - left[x]) * fragment_bytes(len(values[x]), k) for x in damaged
    )
    before = _sent_bytes(cluster, dead)
    cluster.kill(dead)

    def is_repaired(_: Cluster) -> bool:
        cluster.advance(cluster.config.round_s)  # nodes act once a round
        return fragments_left(cluster) >= Counter(dict.fromkeys(survivable, n))

    cluster.wait_until(is_repaired)
    cluster.advance(cluster.config.grace_s)  # pending checks count too
    sent = _sent_bytes(cluster, dead) - before
    gossip = sent.pop("Gossip", 0)
    return Outage(survivable, readable(cluster, values), bound, sent.total(), gossip)


class Survival(NamedTuple):
    """The result of continuous disk failures: fragments, losses and repair traffic."""

    fragments: list[list[int]]  # fragments per value, for each second
    lost: float  # share of the values that could not be read in the end
    traffic: float  # fragment bytes moved by repair, per byte stored


def under_churn(
    lifetime_s: float,
    seconds: int = 120,
    *,
    nodes: int = 16,
    values: int = 8,
    seed: int = 7,
    **settings: Any,
) -> Survival:
    """Run a `Storage` whose nodes restart empty every `lifetime_s` on average."""
    size = 24_000
    rng = seeded(seed, "churn")
    fragments = []

    def moved_by(node: Any) -> int:
        sent = node.counters.sent
        return sum(sent[x].payload_bytes for x in ("Store", "Fetched") if x in sent)

    settings.setdefault("round_s", 2.0)
    with settled_cluster(Storage, nodes, seed, **settings) as cluster:
        stored = fill(cluster, values, size)
        moved = -sum(map(moved_by, cluster))
        began_s = cluster.now()
        for second in range(1, seconds + 1):
            for node in cluster:
                if rng.random() < -expm1(-1 / lifetime_s):
                    node.restart(keep_state=False)
            left = fragments_left(cluster)
            fragments.append([left[key] for key in stored])
            cluster.advance(max(0.0, began_s + second - cluster.now()))
        moved += sum(map(moved_by, cluster))
        lost = 1 - len(readable(cluster, stored)) / values
    return Survival(fragments, lost, moved / (values * size))


def broken_promises(
    stores: Mapping[str, Mapping[str, Any]], seeds: Iterable[int]
) -> "pd.DataFrame":
    """Count the runs that violate each guarantee, for named `Dynamo` settings."""
    runs = list(seeds)

    def count(name: str) -> dict[str, Any]:
        trial = register_trial(**stores[name])
        broken = dict.fromkeys(GUARANTEES, 0)
        for seed in runs:
            played = trial.play(seed)
            no_crash, *verdicts = played.verdicts
            assert no_crash, no_crash
            for promise, verdict in zip(GUARANTEES, verdicts, strict=True):
                broken[promise] += verdict in played.wrong
        return {"store": name, **broken}

    return data_frame(map(count, stores)).set_index("store")
