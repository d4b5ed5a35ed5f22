"""Five peer discovery methods, compared by cost, bias and share of dead addresses.

A method is a function from a network to a list of addresses. The first three are
Gnutella's: a well-known bootstrap node, the host cache from the last session, and peer
exchange with a live node. The fourth looks up an application's key in a DHT, where its
nodes have announced themselves. The last uses random walks in a Cyclon overlay.
"""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

from p2pkit.classroom.experiments import count_messages, settled_cluster, sweep_rows
from p2pkit.cluster import Cluster
from p2pkit.core import Address, P2PError
from p2pkit.core.driver import seeded
from p2pkit.protocols import Cyclon, Kademlia, Supernodes

if TYPE_CHECKING:
    import pandas as pd

APPLICATION = 0xD15C0 << 128
"""The key in the DHT under which all nodes of an application announce themselves."""

# Indices of the bootstrap node and the querying node in the ultrapeer network.
BOOTSTRAP = 0
NEWCOMER = 1

Addresses = list[Address]


def ultrapeers(nodes: int, seed: int) -> Cluster:
    """Return a network of ultrapeers and leaves that joined via one bootstrap node."""
    cluster = settled_cluster(Supernodes, 1, seed, upkeep_s=5.0)
    cluster[BOOTSTRAP].take_role("bootstrap")
    cluster.add(nodes)
    cluster.advance(30)
    cluster[NEWCOMER].take_role("bootstrap")  # without links it may query any node
    cluster.advance(30)
    return cluster


def dht(nodes: int, seed: int) -> Cluster:
    """Return a DHT whose nodes have all announced themselves."""
    cluster = settled_cluster(Kademlia, nodes, seed)
    for node in cluster:
        node.announce(APPLICATION, node.address[1])
    return cluster


def cyclon_overlay(nodes: int, seed: int) -> Cluster:
    """Return a Cyclon overlay after 60 seconds of shuffling."""
    cluster = settled_cluster(Cyclon, nodes, seed)
    cluster.advance(60)
    return cluster


def ask(cluster: Cluster, peer: Address) -> Addresses:
    """Query a peer for its neighbors, as a crawler does."""
    reply = cluster[NEWCOMER].crawl(peer)
    return [*reply.peers, *reply.leaves]


def by_bootstrap(cluster: Cluster, rng: Any) -> Addresses:
    """Discover peer addresses by querying the bootstrap node."""
    return ask(cluster, cluster[BOOTSTRAP].address)


def by_cache(cluster: Cluster, rng: Any) -> Addresses:
    """Sample ten addresses from a node's host cache; no message is sent."""
    node = rng.choice(cluster.alive[2:])
    hosts = [address.rpartition(":") for address in node.inspect()["hosts"]]
    some = rng.sample(hosts, min(10, len(hosts)))
    return [(host, int(port)) for host, _, port in some]


def by_exchange(cluster: Cluster, rng: Any) -> Addresses:
    """Query a random live node, and sample ten of its neighbors."""
    known = ask(cluster, rng.choice(cluster.alive[2:]).address)
    return rng.sample(known, min(10, len(known)))  # type: ignore[no-any-return]


def by_dht(cluster: Cluster, rng: Any) -> Addresses:
    """Look up the application's key in the DHT."""
    return list(rng.choice(cluster.alive).get_peers(APPLICATION))


def by_walk(cluster: Cluster, rng: Any) -> Addresses:
    """Sample ten nodes by random walks."""
    return list(rng.choice(cluster.alive).sample(10))


Method = tuple[Callable[[int, int], Cluster], Callable[[Cluster, Any], Addresses]]
METHODS: dict[str, Method] = {
    "entrance": (ultrapeers, by_bootstrap),
    "cache": (ultrapeers, by_cache),
    "exchange": (ultrapeers, by_exchange),
    "dht": (dht, by_dht),
    "walk": (cyclon_overlay, by_walk),
}


def compare(
    nodes: int, seeds: Iterable[int], draws: int = 20, dead: float = 1 / 3
) -> "pd.DataFrame":
    """Compare discovery methods before and after a fraction of the nodes fails.

    Each of `seeds` builds one network of each kind, with `nodes` nodes. Each method is
    used `draws` times, half of them just after the fraction `dead` has failed, before
    any node notices. Returns a DataFrame with a row per discovered address: `way`,
    `seed`, `after` (the failures), `node`, `is_dead`, and `messages` (the cost of that
    use, divided among its addresses).
    """

    def measure_run(way: str, seed: int) -> list[dict[str, Any]]:
        build, use = METHODS[way]
        rows: list[dict[str, Any]] = []
        rng = seeded(seed, "discovery", way)
        with build(nodes, seed) as cluster:
            for after in (False, True):
                if after:
                    victims = range(2, len(cluster))
                    cluster.kill(rng.sample(victims, round(dead * len(victims))))
                for _ in range(draws // 2):
                    discovered = _run_method(cluster, use, rng)
                    rows += [{"after": after, **row} for row in discovered]
        return rows

    return sweep_rows(measure_run, {"way": METHODS}, seeds)


def _run_method(cluster: Cluster, use: Any, rng: Any) -> list[dict[str, Any]]:
    """Use a discovery method once; return one row per address."""
    by_address = {node.address: node for node in cluster}
    before = _messages(cluster)
    try:
        addresses = [(host, port) for host, port in use(cluster, rng)]
    except P2PError:
        return []
    spent = (_messages(cluster) - before) / max(1, len(addresses))
    nodes = [by_address[address] for address in addresses if address in by_address]
    return [
        {"node": node.name, "is_dead": node.state != "alive", "messages": spent}
        for node in nodes
    ]


def _messages(cluster: Cluster) -> int:
    kinds = {"Greeting", "GetPeers", "FindNode", "Reply", "Sample", "Sampled"}
    return count_messages(cluster.counters.sent, *kinds)
