"""Three search designs on the same files: a central index, flooding, and ultrapeers.

Each network has the same nodes and files and runs the same queries, in virtual time.
Node 0 has no files and sends no queries: it founds the network, which makes it the
index in the central design. A query's cost is the number of search messages that it
adds; all other traffic is maintenance.
"""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from p2pkit.classroom.experiments import count_messages, settled_cluster, sweep_rows
from p2pkit.cluster import Cluster
from p2pkit.core import PeerUnreachable
from p2pkit.core.events import Finished
from p2pkit.core.trace import kept
from p2pkit.protocols import CentralIndex, Gnutella, Supernodes
from p2pkit.sim.content import Content
from p2pkit.sim.content import draw as draw_content

if TYPE_CHECKING:
    import pandas as pd

DESIGNS: dict[str, type[Any]] = {
    "index": CentralIndex,
    "flood": Gnutella,
    "ultrapeers": Supernodes,
}

SEARCH_MESSAGES = frozenset({"Query", "QueryHit", "Find", "Found", "FoundAll"})
SETTLE_S = 20.0
"""Virtual seconds between the last join and the first query."""


def network(design: str, content: Content, seed: int, **settings: Any) -> Cluster:
    """Return a network of one of the `DESIGNS`, with the files shared.

    `design` is ``index``, ``flood`` or ``ultrapeers``. Node i of `content` is node i +
    1 of the network. `seed` is the random seed, and `**settings` override the
    protocol's settings.
    """
    cluster = settled_cluster(DESIGNS[design], content.nodes + 1, seed, **settings)
    cluster.advance(SETTLE_S)
    for node, names in content.shared.items():
        for name in names:
            cluster[node + 1].share(name)
    cluster.advance(5.0)
    return cluster


def loads(cluster: Cluster) -> dict[str, int]:
    """Return the number of search messages that each node sent and received."""
    return {
        node.name: count_messages(node.counters.sent, *SEARCH_MESSAGES)
        + count_messages(node.counters.received, *SEARCH_MESSAGES)
        for node in cluster.snapshot().nodes
    }


def questions(
    cluster: Cluster, content: Content, count: int, seed: int, want: int = 3, **how: Any
) -> list[dict[str, Any]]:
    """Run `count` queries in sequence; return a row for each.

    `cluster` comes from `network`; dead originators are skipped. `content` and `seed`
    determine who searches for what, by popularity. A search stops at `want` copies;
    `**how` is passed to `search`, such as ``rule="flood"``. A row has `copies` (in the
    network), `found` (share of the wanted copies; 0 after an error), `messages`, and
    `took_s` (duration of the search).
    """
    rows = []
    for node, name in content.queries(count, seed):
        if (asker := cluster[node + 1]).state != "alive":
            continue
        holders = content.who_has(name)
        before = sum(loads(cluster).values())
        try:
            hits = len(asker.search(name.removesuffix(".txt"), want=want, **how))
        except PeerUnreachable:
            hits = 0
        cluster.advance(1.0)  # messages still in flight count too
        # Each message is counted twice: at its sender and at its receiver.
        spent = (sum(loads(cluster).values()) - before) / 2
        took_s = [
            record.at_s - record.event.began_s
            for record in kept(cluster.trace)
            if isinstance(record.event, Finished)
        ]
        rows.append(
            {
                "copies": len(holders),
                "found": min(hits, want) / min(len(holders), want),
                "messages": spent,
                "took_s": took_s[-1] if took_s else 0.0,
            }
        )
    return rows


def compare(
    seeds: Iterable[int],
    nodes: int = 59,
    files: int = 40,
    budget: int = 300,
    count: int = 10,
    settings: Mapping[str, Mapping[str, Any]] | None = None,
) -> "pd.DataFrame":
    """Run the same queries on every design; return a row per query.

    Each of the `seeds` gives one network per design, with `nodes` nodes besides the
    founder. `budget` copies are spread over `files` files by popularity. `count` is the
    number of queries per network, and `settings` overrides the protocol settings by
    design.
    """

    def measure_run(design: str, seed: int) -> list[dict[str, Any]]:
        content = draw_content(nodes, files, budget, seed)
        changes = (settings or {}).get(design, {})
        with network(design, content, seed, **changes) as cluster:
            return questions(cluster, content, count, seed)

    return sweep_rows(measure_run, {"design": list(DESIGNS)}, seeds)
