"""One file-sharing workload on five designs, from a central index to a DHT.

All designs get the same files on the same nodes, the same crashes and the same queries,
in virtual time. Node 0 founds the network, has no files and sends no query.
"""

from collections.abc import Iterable
from hashlib import sha1
from operator import sub
from statistics import fmean, median
from typing import TYPE_CHECKING, Any

from p2pkit.classroom.experiments import count_messages, settled_cluster, sweep_rows
from p2pkit.cluster import Cluster
from p2pkit.core import Id, LocalProtocolError, PeerUnreachable
from p2pkit.core.driver import seeded
from p2pkit.protocols import CentralIndex, Gnutella, Kademlia, Supernodes
from p2pkit.protocols.gnutella import RandomWalk
from p2pkit.sim.content import draw

if TYPE_CHECKING:
    import pandas as pd

PROTOCOLS: dict[str, type[Any]] = {
    "index": CentralIndex,
    "DHT": Kademlia,
    "flood": Gnutella,
    "walks": Gnutella,
    "supernodes": Supernodes,
}
WALK = RandomWalk(walkers=2, most=16, walk_s=5.0)
FILES = 6
SEARCH_MESSAGES = ("GetPeers", "Query", "QueryHit", "Find", "Found", "FoundAll")


def compare(
    designs: Iterable[str], seeds: Iterable[int], **conditions: Any
) -> "pd.DataFrame":
    """Return a row of `workload` for each design and seed."""
    return sweep_rows(workload, {"design": designs}, seeds, **conditions)


def workload(
    design: str,
    seed: int,
    nodes: int = 32,
    copies: int = 1,
    dead: float = 0.0,
    queries: int = 12,
    crash_founder: bool = False,
) -> dict[str, float]:
    """Publish files, crash nodes, and search for the files.

    Parameters
    ----------
    design : str
        A key of `PROTOCOLS`.
    seed, nodes, queries : int
        The random seed, the size of the network, and the number of searches.
    copies : int
        How many nodes have each file.
    dead : float
        The share of nodes that crash just before the searches. Node 0 and one holder
        of each file are spared, so every search could succeed.
    crash_founder : bool
        Whether node 0 crashes too. It is the server of the design ``index``.

    Returns
    -------
    dict
        `found`, the share of searches that returned a holder; `messages` per search;
        `latency_ms`, the median time of a search; and `busiest`, the share of all
        search messages that the busiest node sent or received.
    """
    if design not in PROTOCOLS:
        reason = f"unknown design {design!r}; choose from {', '.join(PROTOCOLS)}"
        raise LocalProtocolError(reason)
    if not 1 <= copies <= nodes - 2:
        reason = f"copies={copies} must be from 1 to nodes - 2, which is {nodes - 2}"
        raise LocalProtocolError(reason)
    rng = seeded(seed, "designs")
    names = draw(nodes, FILES, FILES, seed, "uniform").names
    holders = {name: rng.sample(range(1, nodes), copies) for name in names}
    spared = {some[0] for some in holders.values()}
    others = [index for index in range(1, nodes) if index not in spared]
    if not 0 <= round(dead * nodes) <= len(others):
        reason = f"dead={dead}: only 0 to {len(others)} of {nodes} nodes can crash"
        raise LocalProtocolError(reason + "; node 0 and a holder of each file stay")
    crashed = rng.sample(others, round(dead * nodes))
    with settled_cluster(PROTOCOLS[design], nodes, seed) as cluster:
        cluster.advance(20)  # routing tables and roles settle
        for name, some in holders.items():
            for node in (cluster[index] for index in some):
                node.announce(_key(name)) if design == "DHT" else node.share(name)
        cluster.advance(5)
        cluster.kill(crashed + [0] * crash_founder)
        before = _loads(cluster)
        hits = []
        took_s = []
        for name in rng.choices(names, k=queries):
            askers = sorted(set(range(1, nodes)) - {*crashed, *holders[name]})
            if not askers:
                reason = "no live node lacks the file to search: lower copies or dead"
                raise LocalProtocolError(reason)
            began_s = cluster.now()
            hits.append(_search(design, cluster[rng.choice(askers)], name))
            took_s.append(cluster.now() - began_s)
            cluster.advance(0.5)  # messages still in flight count too
        pairs = zip(_loads(cluster), before, strict=True)
        spent = [tuple(map(sub, now, then)) for now, then in pairs]
    total = sum(sent for sent, _ in spent)
    return {
        "found": fmean(hits),
        "messages": total / queries,
        "latency_ms": 1000 * median(took_s),
        "busiest": max(map(sum, spent)) / max(total, 1),
    }


def _key(name: str) -> Id:
    return Id(int.from_bytes(sha1(name.encode()).digest()))


def _search(design: str, node: Any, name: str) -> bool:
    if design == "DHT":
        return bool(node.get_peers(_key(name)))
    how = {"rule": WALK} if design == "walks" else {}
    try:
        return bool(node.search(name.removesuffix(".txt"), want=1, **how))
    except PeerUnreachable:
        return False


def _loads(cluster: Cluster) -> list[tuple[int, int]]:
    """Return the search messages that each node has sent and received."""

    # Kademlia's replies to searches and to maintenance share one type, so a reply is
    # counted for each request of a search instead.
    def count(own: Any, other: Any) -> int:
        return count_messages(own, *SEARCH_MESSAGES) + count_messages(other, "GetPeers")

    counters = [node.counters for node in cluster]
    return [(count(x.sent, x.received), count(x.received, x.sent)) for x in counters]
