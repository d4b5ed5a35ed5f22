"""The cost of one broadcast on the wire: one payload, four protocols, each captured."""

from typing import Any

from p2pkit.cluster import Cluster
from p2pkit.cluster.processes.launcher import Network
from p2pkit.cluster.processes.private import why_no_private_network
from p2pkit.core import LocalProtocolError
from p2pkit.core.topologies import regular
from p2pkit.observe.capture.ledger import Ledger
from p2pkit.observe.capture.packets import Packets
from p2pkit.observe.views import delivery
from p2pkit.protocols import Floodsub, Kademlia, Plumtree, Rumor

DEGREE = 4
"""Node degree of the flooding overlay."""

TOPIC = "news"
WARMUP_BROADCASTS = 3
"""Warm-up broadcasts in which Plumtree builds its tree, before the captured one."""

LIMIT_S = 30.0
# Polling interval, idle polls that count as silence, and maximum polls. Waiting
# captures duplicates and acknowledgments too, even on a busy machine.
POLL_S = 0.2
QUIET_POLLS = 2
MAX_POLLS = 20

PROTOCOLS: dict[str, type[Any]] = {
    "flooding": Floodsub,
    "gossip": Rumor,
    "plumtree": Plumtree,
    "dht": Kademlia,
}
"""The broadcast methods, each with the protocol that implements it."""


def best_network() -> Network:
    """Return ``private`` if available, where packets look as on a real network."""
    return "private" if why_no_private_network() is None else "host"


def captured(
    way: str, news: bytes, nodes: int = 16, seed: int = 7, network: Network = "host"
) -> Packets:
    """Broadcast in a cluster of real processes and return the captured packets.

    `way` is one of `PROTOCOLS`: ``flooding`` over a random graph of degree 4,
    ``gossip``, ``plumtree``, or ``dht``, where one node puts the payload and all others
    get it. `news` is the payload: at most 800 bytes for ``gossip`` and ``dht``, to fit
    one datagram. `network` is "host" or "private". Raises `LocalProtocolError` for an
    unknown `way`.
    """
    if way not in PROTOCOLS:
        reason = f"way must be one of {', '.join(PROTOCOLS)}, not {way!r}"
        raise LocalProtocolError(reason)
    links = regular(nodes, min(DEGREE, nodes - 1), seed) if way == "flooding" else None
    with Cluster(
        PROTOCOLS[way], nodes, 2, seed=seed, topology=links, network=network,
        progress="none",
    ) as cluster:  # fmt: skip
        cluster.wait_ready()
        if way == "flooding":
            for node in cluster:
                node.subscribe(TOPIC)
            cluster.wait_until(_all_subscribed, LIMIT_S)
        elif way == "plumtree":
            for number in range(WARMUP_BROADCASTS):
                _wait_for_all(cluster, cluster[0].broadcast(b"warming up %d" % number))
                _wait_for_silence(cluster)
        with cluster.capture() as packets:
            _broadcast(way, cluster, news)
            _wait_for_silence(cluster)
    return packets


def summary(ledger: Ledger, news: bytes, nodes: int = 16) -> dict[str, float]:
    """Return the cost of a broadcast as one table row.

    `ledger` is the traffic, `news` the payload and `nodes` the cluster size. The row
    has ``messages`` and ``said_bytes`` as the nodes counted them, ``packets`` and
    ``wire_bytes`` as captured, and ``per_useful``: bytes on the wire per payload byte
    that had to be delivered, once to each other node.
    """
    return {
        "messages": sum(tally.messages for tally, _ in ledger.by_type.values()),
        "said_bytes": ledger.said_bytes,
        "packets": ledger.packets,
        "wire_bytes": ledger.wire_bytes,
        "per_useful": ledger.wire_bytes / (len(news) * (nodes - 1)),
    }


def _all_subscribed(cluster: Cluster) -> bool:
    """Return whether every node has received all its neighbors' subscriptions."""
    degree = min(DEGREE, len(cluster) - 1)
    details = [node.details or {} for node in cluster.snapshot(details=True).nodes]
    neighbor_lists = (detail["neighbors"] for detail in details)
    return all(
        sum(TOPIC in topics for _, topics in neighbors) == degree
        for neighbors in neighbor_lists
    )


def _broadcast(way: str, cluster: Cluster, news: bytes) -> None:
    """Broadcast the payload; return once all nodes have it or it stops spreading."""
    if way == "flooding":
        _wait_for_all(cluster, cluster[0].publish(TOPIC, news))
    elif way == "plumtree":
        _wait_for_all(cluster, cluster[0].broadcast(news))
    elif way == "gossip":
        rumor = cluster[0].publish(news)
        cluster.wait_until(lambda _: _is_rumor_over(cluster, rumor), LIMIT_S)
    else:
        key = cluster[0].put(news)
        gets = [(index, "get", (key,)) for index in range(1, len(cluster))]
        cluster.call_many(gets, in_flight=4)


def _is_rumor_over(cluster: Cluster, rumor: bytes) -> bool:
    """Return whether no node still spreads a rumor; a few may never receive it."""
    details = [node.details or {} for node in cluster.snapshot(details=True).nodes]
    return cluster[0].knows(rumor) and not any(detail["hot"] for detail in details)


def _wait_for_silence(cluster: Cluster) -> None:
    """Wait until no message has been sent or received for a while, or time out."""
    before = cluster.counters
    quiet = 0
    for _ in range(MAX_POLLS):
        cluster.advance(POLL_S)
        after = cluster.counters
        quiet = quiet + 1 if after == before else 0
        before = after
        if quiet == QUIET_POLLS:
            return


def _wait_for_all(cluster: Cluster, number: bytes) -> None:
    def has_reached_all(_: Cluster) -> bool:
        return len(set(delivery(cluster.trace, number).reached)) == len(cluster)

    cluster.wait_until(has_reached_all, LIMIT_S)
