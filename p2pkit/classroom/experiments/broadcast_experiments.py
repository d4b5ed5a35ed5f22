"""Broadcast experiments: the cost of a message, and resilience to mass failure.

Each function is one run in virtual time with any parameters, and returns a row or rows
for a table; `repeat` gives one row per seed. Show one in a notebook with
``listing("p2pkit.classroom.experiments.broadcast_experiments", "mass_failure")``.
"""

from collections.abc import Callable, Iterable
from functools import partial
from operator import sub
from statistics import mean
from typing import TYPE_CHECKING, Any

import networkx as nx

from p2pkit.classroom.experiments import count_messages, settled_cluster, sweep_rows
from p2pkit.cluster import Cluster
from p2pkit.core import Counters, topologies
from p2pkit.core.driver import seeded
from p2pkit.observe import views
from p2pkit.protocols import PROTOCOLS

if TYPE_CHECKING:
    import pandas as pd

SETTLE_S = 50.0
"""Virtual seconds to wait after the last join: five shuffles per node."""

WARM_UP = 4
"""Warm-up messages before the measured one, so that a tree has converged."""

SUBSCRIBE_S = 5.0
"""Virtual seconds to wait after subscribing: five mesh heartbeats."""

PAYLOADS = ("Flooded", "Gossip", "Publish", "Tell")
"""Message classes that carry the broadcast payload."""

BROADCAST_MESSAGES = (
    *PAYLOADS,
    "IHave",
    "IWant",
    "Graft",
    "Prune",
    "Leave",
    "Feedback",
)
"""All message classes that belong to a broadcast; others maintain the overlay."""

METHOD_CALLS = {
    "direct": ("direct", "publish", "news"),
    "flood": ("hyparview", "broadcast"),
    "tree": ("plumtree", "broadcast"),
    "multicast": ("plumtree", "multicast", "news"),
    "mesh": ("gossipsub", "publish", "news"),
    "rumor": ("rumor", "publish"),
}
"""Broadcast methods, in lecture order: the protocol, the method to call, and the topic
to subscribe to, if any."""

METHODS = tuple(METHOD_CALLS)


def repeat(
    run: Callable[..., dict[str, Any]], seeds: Iterable[int], **conditions: Any
) -> "pd.DataFrame":
    """Run an experiment for each seed; return a table with one row per seed."""
    return sweep_rows(lambda seed, **rest: run(seed, **rest), {}, seeds, **conditions)


def overlay(
    seed: int,
    nodes: int = 1000,
    protocol: str = "hyparview",
    settle_s: float = SETTLE_S,
    **settings: Any,
) -> Cluster:
    """Return a virtual cluster of a membership protocol, joined and settled."""
    cluster = settled_cluster(
        PROTOCOLS[protocol], nodes, seed, cluster_timeout_s=600.0, **settings
    )
    cluster.advance(settle_s)
    return cluster


def shape(
    seed: int, nodes: int = 1000, protocol: str = "hyparview", sources: int = 100,
    **settings: Any,
) -> dict[str, Any]:  # fmt: skip
    """Measure the `views.OverlayStats` of an overlay, such as its path length."""
    kind = {"hyparview": "active", "plumtree": "active"}.get(protocol, "view")
    with overlay(seed, nodes, protocol, **settings) as cluster:
        return views.shape(cluster.snapshot(), kind, sources)._asdict()


def ideal_path(seed: int, nodes: int, degree: int, sources: int = 100) -> float:
    """Return the mean path length of a random `degree`-regular graph."""
    links = topologies.regular(nodes, degree, seed)
    graph = nx.Graph((str(a), str(b)) for a, b in links)
    return views.path_length(graph, sources)


def mass_failure(
    seed: int,
    share: float,
    nodes: int = 1000,
    repair: bool = True,
    wait_s: float = 3.0,
    broadcasts: int = 10,
    **settings: Any,
) -> dict[str, Any]:
    """Kill a share of all nodes at once; return how many survivors broadcasts reach.

    Parameters
    ----------
    seed : int
        The random seed.
    share : float
        Fraction of the nodes to kill, 0 to 1.
    nodes : int
        Number of nodes before the failure.
    repair : bool
        Whether the survivors replace lost neighbors.
    wait_s : float
        Virtual seconds for the repair; under one shuffle period allows one pass.
    broadcasts : int
        Survivors that broadcast, one after the other.
    **settings
        Settings of HyParView.

    Returns
    -------
    dict
        `share` and `repair` as given; `reached`, the mean share of the survivors that
        received a random survivor's broadcast, and `largest`, the share in the largest
        connected component.
    """
    rng = seeded(seed, "experiment")
    with overlay(seed, nodes, **settings) as cluster:
        for node in cluster:
            node.switch_repair(repair)
        cluster.kill(rng.sample(range(nodes), round(share * nodes)))
        cluster.advance(wait_s)
        alive = cluster.alive
        largest = views.connected(cluster).share
        reached = []
        for node in rng.choices(alive, k=broadcasts):
            number = node.broadcast(b"who is left?")
            cluster.advance(3.0)
            receivers = views.delivery(cluster.trace, number).reached
            reached.append(len(receivers) / len(alive))
        shares = {"reached": mean(reached), "largest": largest}
        return {"share": share, "repair": repair, **shares}


def tree_growth(
    seed: int, nodes: int = 500, broadcasts: int = 8, same: bool = True, **settings: Any
) -> list[dict[str, Any]]:
    """Return the cost of successive broadcasts as flooding converges to a tree.

    `same`: whether one node sends them all; otherwise each has a random sender.
    """
    rng = seeded(seed, "experiment")
    with overlay(seed, nodes, "plumtree", **settings) as cluster:
        flood = views.flood_cost(views.linked(cluster.snapshot()))
        rows = []
        place = rng.randrange(nodes)
        for number in range(1, broadcasts + 1):
            place = place if same else rng.randrange(nodes)
            costs = cost(cluster, partial(cluster[place].broadcast, b"news"))
            redundancy = views.redundancy(costs["payloads"], costs["reached"])
            ratio = {"redundancy": redundancy, "flood": flood}
            rows.append({"seed": seed, "broadcast": number, **costs, **ratio})
        return rows


def compare(
    seed: int,
    nodes: int = 64,
    members: int | None = None,
    payload_bytes: int = 500,
    ways: Iterable[str] = METHODS,
) -> list[dict[str, Any]]:
    """Compare the cost of several broadcast or multicast methods.

    `members` is the number of multicast subscribers, by default an eighth of `nodes`.
    `payload_bytes` is at most 1000, because a rumor must fit one datagram. `ways`
    selects from `METHODS`. Returns one row per method, with the columns of `cost`.
    Trees and meshes are warmed up first.
    """
    some = max(2, nodes // 8) if members is None else members
    return [
        {
            "seed": seed,
            "way": way,
            **_measure_method(seed, way, nodes, some, payload_bytes),
        }
        for way in ways
    ]


def cost(
    cluster: Cluster, tell: Callable[[], bytes], wait_s: float = 5.0
) -> dict[str, Any]:
    """Return the cost of one broadcast, excluding overlay maintenance.

    The result has `reached` (nodes that received it), `messages` (all messages about
    it), `payloads` (those that carried it), `kilobytes` (of both), `took_ms` and `hops`
    (to the last node), and `busiest` (the most payloads sent by one node). Time passes
    in steps of `wait_s` until no new node was reached for three mean hop times.
    """
    before = _sent_counts(cluster)
    number = tell()
    began_s = cluster.now()
    while True:
        cluster.advance(wait_s)
        spread = views.delivery(cluster.trace, number)
        hop_s = spread.took_s / max(1, spread.last_hop)
        if not wait_s or cluster.now() - began_s >= spread.took_s + 3 * hop_s:
            break
    pairs = zip(_sent_counts(cluster), before, strict=True)
    spent = [tuple(map(sub, now, then)) for now, then in pairs]
    messages, size, payloads = (sum(column) for column in zip(*spent, strict=True))
    return {
        "reached": len(spread.reached),
        "messages": messages,
        "payloads": payloads,
        "kilobytes": size / 1000,
        "took_ms": 1000 * spread.took_s,
        "hops": spread.last_hop,
        "busiest": max(counts[-1] for counts in spent),
    }


def _measure_method(
    seed: int, way: str, nodes: int, some: int, size: int
) -> dict[str, Any]:
    protocol, verb, *topic = METHOD_CALLS[way]
    with _network(seed, protocol, nodes) as cluster:
        if topic:
            for place in range(some if way == "multicast" else nodes):
                cluster[place].subscribe(*topic)
            cluster.advance(SUBSCRIBE_S)
        if way != "rumor":  # a rumor leaves no state that helps the next one
            for _ in range(WARM_UP):
                cluster.call(0, verb, (*topic, bytes(size)))
                cluster.advance(2.0)
        return cost(cluster, partial(cluster.call, 0, verb, (*topic, b"!" * size)))


def _network(seed: int, protocol: str, nodes: int) -> Cluster:
    if protocol in ("hyparview", "plumtree"):
        return overlay(seed, nodes, protocol)
    # Gossipsub chooses its mesh among more links than it uses.
    degree = min(nodes - 1, 16) - (nodes % 2) * (min(nodes - 1, 16) % 2)
    mesh = protocol == "gossipsub"
    links = topologies.regular(nodes, degree, seed) if mesh else "complete"
    return settled_cluster(PROTOCOLS[protocol], nodes, seed, topology=links)


def _sent_counts(cluster: Cluster) -> list[tuple[int, int, int]]:
    """Return each node's counts of sent messages, bytes and payload messages."""
    return [_broadcast_totals(node.counters) for node in cluster.snapshot().nodes]


def _broadcast_totals(counters: Counters) -> tuple[int, int, int]:
    sent = counters.sent
    size = sum(
        x.payload_bytes for name, x in sent.items() if name in BROADCAST_MESSAGES
    )
    return (
        count_messages(sent, *BROADCAST_MESSAGES),
        size,
        count_messages(sent, *PAYLOADS),
    )
