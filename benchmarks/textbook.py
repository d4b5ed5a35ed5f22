"""The textbook protocols against the full classes: the tables of ``docs/textbook.md``.

Both classes run under each disturbance. Where the full class does better, it runs again
without the addition that should explain the difference. ``--write`` replaces the
tables, not the sentences around them.
"""

import argparse
import logging
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from random import Random
from statistics import fmean
from typing import Any, NamedTuple

import networkx as nx

from benchmarks.report import figure, line, run_benchmark
from p2pkit import Cluster, check, protocols, textbook
from p2pkit.faults import Memoryless, Turnover
from p2pkit.harness.trials.seeded_bugs import Removal, disable

PAGE = Path(__file__).parents[1] / "docs" / "textbook.md"

NODES = 64
OPERATIONS = 32
VALUE_BYTES = 100
MIN_DIFFERENCE = 10
"""Percentage points from which a difference needs a cause; seeds differ as much."""

VALUES = [bytes([one]) * VALUE_BYTES for one in range(OPERATIONS)]
UNEXPLAINED = "not identified"
CONVERGED = {"converged": "inherited"}  # no removal changes the first routing tables

Read = Callable[[], float]
"""Returns the fraction of operations that succeed now."""

Workload = Callable[[Cluster], Read]
"""Writes to a cluster, and returns the function that reads."""

# Workloads.


def lookups(cluster: Cluster) -> Read:
    """Look up random keys; a lookup succeeds if it returns exactly the right nodes."""
    rng = Random(cluster.seed)
    keys = [rng.getrandbits(160) for _ in range(OPERATIONS)]
    is_ring = cluster.protocol_class.__name__ == "Chord"
    oracle = check.owners if is_ring else check.k_closest
    return lambda: oracle(cluster, keys).exact / OPERATIONS


def values(cluster: Cluster) -> Read:
    """Store values, and fetch each at another node."""
    keys = cluster.call_many((i, "put", (one,)) for i, one in enumerate(VALUES))

    def read() -> float:
        gets = ((NODES - 1 - i, "get", (key,)) for i, key in enumerate(keys))
        found = cluster.call_many(gets, return_errors=True)
        return fmean(a == b for a, b in zip(found, VALUES, strict=True))

    return read


def rumors(cluster: Cluster) -> Read:
    """Start rumors one at a time, so that no message carries two; ask every node."""
    ids = []
    for number, value in enumerate(VALUES):
        ids.append(cluster[number].publish(value))
        cluster.advance(10)
    return lambda: fmean(node.knows(one) for node in cluster for one in ids)


def searches(*rule: str) -> Workload:
    """Return searches for a file that one node shares; `rule` is the full class's."""

    def workload(cluster: Cluster) -> Read:
        cluster[NODES - 1].share("song.mp3", b"la")
        is_full = issubclass(cluster.protocol_class, protocols.Gnutella)
        arguments = ("song", *rule) if is_full else ("song",)

        def read() -> float:
            calls = ((one, "search", arguments) for one in range(OPERATIONS))
            found = cluster.call_many(calls, return_errors=True)
            cluster.advance(1)  # until the last walkers have stopped
            return fmean(isinstance(hits, list) and bool(hits) for hits in found)

        return read

    return workload


# Disturbances, which come between the writes and the reads.


def loss(cluster: Cluster) -> None:
    """Lose 5% of the packets from now on, and let a minute pass."""
    cluster.link(cluster.run.link, loss=0.05)
    cluster.advance(60)


def turnover(cluster: Cluster) -> None:
    """Replace nodes for ten minutes, with sessions of five minutes on average."""
    with cluster.churn(Turnover(session=Memoryless(mean_s=300))):
        cluster.advance(600)
    cluster.advance(30)


def partition(cluster: Cluster) -> None:
    """Separate two halves for a minute, and allow two minutes for repair."""
    with cluster.partition([range(NODES // 2), range(NODES // 2, NODES)]):
        cluster.advance(60)
    cluster.advance(120)


def restart(cluster: Cluster) -> None:
    """Crash all nodes, restart them from their disks, and let a minute pass."""
    cluster.kill(range(NODES))
    cluster.restart(range(NODES))
    cluster.advance(60)


class Row(NamedTuple):
    """A measurement, the feature of the full class that it shows, and its removal."""

    label: str
    workload: Workload
    disturbance: Callable[[Cluster], None]
    addition: str = UNEXPLAINED
    removal: Removal | None = None


def after_restart(what: str, workload: Workload) -> Row:
    """Return the row for the addition that all full classes have."""
    label = f"{what} after all nodes restart"
    return Row(label, workload, restart, "state saved to disk", disable("restore"))


@dataclass(frozen=True)
class Topic:
    """A textbook protocol, its full class, and how to compare them."""

    textbook: type[Any]
    full: type[Any]
    rows: Sequence[Row]
    operation: str  # what `workload` does `OPERATIONS` times
    workload: Workload
    maintenance_s: float = 120.0  # at least the longest period of maintenance
    options: Mapping[str, Any] = field(default_factory=dict)  # of both clusters
    settings: Mapping[str, Any] = field(default_factory=dict)  # for equal terms


FLOODING = Topic(
    textbook.Flooding,
    protocols.Gnutella,
    [after_restart("files found", searches())],
    "search",
    searches(),
    options={"topology": nx.random_regular_graph(4, NODES, seed=1)},
    settings={"grow": False},
)

TOPICS = {
    "kademlia": Topic(
        textbook.Kademlia,
        protocols.Kademlia,
        [
            Row(
                "exact lookups at 5% loss",
                lookups,
                loss,
                "retransmission",
                {"resend_s": 5.0, "min_timeout_s": 5.0},
            ),
            Row(
                "values found after turnover",
                values,
                turnover,
                "handing values to newcomers",
                disable("peers.on_new"),
            ),
            after_restart("values found", values),
        ],
        "put and get",
        values,
        maintenance_s=3900.0,
        options=CONVERGED,
    ),
    "chord": Topic(
        textbook.Chord,
        protocols.Chord,
        [
            Row(
                "exact lookups at 5% loss",
                lookups,
                loss,
                "retransmission",
                {"resend_s": 2.0},
            ),
            Row("values found after turnover", values, turnover),
            Row(
                "exact lookups after a partition",
                lookups,
                partition,
                "merging rings",
                {"rejoin": False},
            ),
        ],
        "put and get",
        values,
        options=CONVERGED,
        settings={"replicas": 3},
    ),
    "rumor": Topic(
        textbook.Rumor,
        protocols.Rumor,
        [after_restart("rumors known", rumors)],
        "rumor",
        rumors,
    ),
    "flooding": FLOODING,
    "random-walk": replace(
        FLOODING,
        textbook=textbook.RandomWalk,
        rows=[],
        workload=searches("walks"),
    ),
}


def start(topic: Topic, kind: type[Any], seed: int, **settings: Any) -> Cluster:
    """Return a converged cluster of one of a topic's classes."""
    options = {"carrier": "virtual", "seed": seed, "progress": "none", **topic.options}
    if kind is not topic.textbook:
        options |= topic.settings
    return Cluster(kind, NODES, **options, **settings).wait_ready()


def patched(kind: type[Any], patch: Callable[[Any], None]) -> type[Any]:
    """Return a subclass that applies a patch to each new node."""

    def __init__(node: Any, *args: Any) -> None:
        kind.__init__(node, *args)
        patch(node)

    return type(kind.__name__, (kind,), {"__init__": __init__})


def percent(
    topic: Topic, row: Row, kind: type[Any], seeds: int, removal: Removal | None = None
) -> int:
    """Return the mean percentage of operations that succeed, and print each run's."""
    settings = removal if isinstance(removal, Mapping) else {}
    if callable(removal):
        kind = patched(kind, removal)
    shares = []
    for seed in range(seeds):
        with start(topic, kind, seed, **settings) as cluster:
            read = row.workload(cluster)
            row.disturbance(cluster)
            shares.append(read())
    without = row.addition if removal else None
    line({"class": str(kind), "row": row.label, "without": without, "shares": shares})
    return round(100 * fmean(shares))


def success_rows(topic: Topic, seeds: int) -> Iterator[list[object]]:
    """Yield both classes' results, and the addition that explains a difference."""
    for row in topic.rows:
        plain = percent(topic, row, topic.textbook, seeds)
        full = percent(topic, row, topic.full, seeds)
        explanation: tuple[str, object] = "", ""
        if full - plain >= MIN_DIFFERENCE:
            without = percent(topic, row, topic.full, seeds, row.removal)
            is_explained = full - without >= MIN_DIFFERENCE
            explanation = (row.addition, without) if is_explained else (UNEXPLAINED, "")
        yield [row.label, plain, full, *explanation]


def cost(topic: Topic, kind: type[Any]) -> tuple[float, float]:
    """Return the bytes of one operation, and of maintenance per node and second."""
    with start(topic, kind, seed=0) as cluster:

        def sent() -> int:
            return sum(one.payload_bytes for one in cluster.counters.sent.values())

        before = sent()
        began_s = cluster.now()
        topic.workload(cluster)()
        after = sent()
        took_s = cluster.now() - began_s
        cluster.advance(topic.maintenance_s)
        maintenance = (sent() - after) / topic.maintenance_s
    return (after - before - maintenance * took_s) / OPERATIONS, maintenance / NODES


def cost_rows(topic: Topic) -> Iterator[list[object]]:
    """Yield the cost of an operation and of maintenance, for both classes."""
    costs = [cost(topic, kind) for kind in (topic.textbook, topic.full)]
    yield [f"one {topic.operation}", *(f"{round(one, -1):,.0f}" for one, _ in costs)]
    yield ["maintenance, per node and second", *(f"{one:,.0f}" for _, one in costs)]


def table(columns: Sequence[str], rows: Sequence[Sequence[object]]) -> str:
    """Return a table in Markdown."""
    head, *body = (f"| {' | '.join(map(str, row))} |" for row in [columns, *rows])
    return "\n".join([head, "|---" * len(columns) + "|", *body])


def write(name: str, text: str) -> None:
    """Replace a topic's tables on the page."""
    begin, end = f"<!-- begin of {name} -->", f"<!-- end of {name} -->"
    before, _, rest = PAGE.read_text("utf-8").partition(begin)
    PAGE.write_text(f"{before}{begin}\n\n{text}\n\n{rest[rest.index(end) :]}", "utf-8")


def main() -> None:
    """Measure the selected topics; every difference needs an explanation."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--topic", nargs="+", choices=TOPICS, default=list(TOPICS))
    parser.add_argument("--seeds", type=int, default=3, help="runs behind a percentage")
    parser.add_argument("--write", action="store_true", help=f"update {PAGE.name}")
    asked = parser.parse_args()
    if asked.seeds < 1:
        parser.error(f"--seeds must be at least 1, not {asked.seeds}")
    logging.getLogger("p2pkit").setLevel(logging.ERROR)  # faults cause many warnings
    columns = ["percent", "textbook", "full", "the addition", "full without it"]
    unexplained = 0
    for name in asked.topic:
        rows = list(success_rows(TOPICS[name], asked.seeds))
        unexplained += sum(UNEXPLAINED in row for row in rows)
        tables = [table(columns, rows)] if rows else []
        tables.append(table(["bytes", *columns[1:3]], list(cost_rows(TOPICS[name]))))
        text = "\n\n".join(tables)
        print(f"{name}\n\n{text}\n", file=sys.stderr)
        if asked.write:
            write(name, text)
    figure("fixes without a known cause", "0", str(unexplained), ok=not unexplained)


if __name__ == "__main__":
    run_benchmark(main)
