"""NAT experiments: which nodes can reach each other, and the cost of keep-alives."""

from typing import TYPE_CHECKING, Any

from p2pkit import Cluster, check
from p2pkit.cluster.routers.routers import RouterCaptures, Traffic
from p2pkit.core.libraries import load
from p2pkit.faults.nat import KINDS
from p2pkit.observe.verdict import Verdict
from p2pkit.protocols import Kademlia, Rumor, TraversalConfig

if TYPE_CHECKING:
    import pandas as pd

HEADER_BYTES = 28  # IPv4 and UDP
DAY_S = 86_400


def street(seed: int = 7, **options: Any) -> Cluster:
    """Return ten idle nodes: two public, and two behind each kind of NAT.

    `options` are those of `Cluster`: ``carrier="virtual"`` or ``network="private"``.
    """
    routers = {kind: [2 + i, 6 + i] for i, kind in enumerate(KINDS)}
    return Cluster(Rumor, 10, 1, seed=seed, routers=routers, progress="none", **options)


def matrix(cluster: Cluster) -> dict[tuple[str, str], str]:
    """Connect nodes behind each pair of NAT types; return paths by (caller, callee)."""
    kind = cluster.routers.kind
    path = cluster.routers.path
    return {(kind(a), kind(b)): path(a, b) for a in range(2, 6) for b in range(6, 10)}


def side_by_side(sides: RouterCaptures) -> "pd.DataFrame":
    """Return the packets on both sides of a NAT as one table, sorted by time."""
    tables = [
        packets.table().assign(side=side, at_ns=packets.records.at_ns)
        for side, packets in sides._asdict().items()
    ]
    both = load("pandas", "view").concat(tables).sort_values("at_ns", ignore_index=True)
    table: pd.DataFrame = both[["side", "source", "destination", "type"]]
    return table


def keep_alive(period_s: float, calls: int = 20, seed: int = 7) -> tuple[float, int]:
    """Return the share of calls that reach a NATed node, and its bytes per day.

    Calls are spread evenly over one period, and each gives up after a second. The bytes
    are those of keep-alives with one rendezvous node, both ways, with headers.
    """
    with Cluster(
        Rumor, 1 + calls, seed=seed, carrier="virtual", progress="none", round_s=3600,
        routers={"port-restricted": range(1, 1 + calls)},
        traversal=TraversalConfig(keep_alive_s=period_s, timeout_s=1.0),
    ) as cluster:  # fmt: skip
        reached = 0
        for i in range(calls):
            wait_s = period_s * (1 + (i + 0.5) / calls) - cluster.now()
            cluster.advance(max(wait_s, wait_s % period_s))  # if late, a period later
            reached += cluster.routers.path(0, 1 + i) == "direct"
        sent = cluster.routers.traffic().sent["keep-alive"]
    exchange_bytes = 2 * (sent.payload_bytes / sent.messages + HEADER_BYTES)
    return reached / calls, round(exchange_bytes * DAY_S / period_s)


def dht(
    nodes: int, routers: Any, lookups: int = 100, **options: Any
) -> tuple[Verdict, Traffic | None]:
    """Return whether lookups across NATs find the k closest nodes, and the traffic.

    Nodes repair until their tables are full. With ``traversal=False`` that may never
    happen, so they repair once. Then a minute of virtual time passes, in which unused
    holes close; on sockets the lookups follow at once.
    """
    with Cluster(Kademlia, nodes, routers=routers, progress="none", **options) as net:
        gets_through = options.get("traversal") is not False
        if gets_through:
            net.wait_ready()
        else:
            net.call_many([(i, "maintain", ()) for i in range(nodes)])
        if options.get("carrier") == "virtual":
            net.advance(60)
        verdict = check.k_closest(net, lookups=lookups)
        return verdict, net.routers.traffic() if gets_through else None
