"""The textbook protocols against the full classes: the tables of ``docs/textbook.md``.

Each textbook protocol runs under every disturbance of the overlay contract. Where it
fails, the full class runs too, with and without the addition that should explain it.
``--write`` replaces the tables, not the sentences around them.
"""

from __future__ import annotations

import argparse
import logging
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from statistics import fmean
from typing import Any, NamedTuple

import networkx as nx
from msgspec import msgpack

from benchmarks.report import figure, line
from p2pkit import Cluster, protocols, textbook
from p2pkit.core.description import Contract
from p2pkit.harness.contract.check import DISTURBANCES, LINK, check_contract
from p2pkit.harness.trials.seeded_bugs import Removal, disable
from p2pkit.protocols import describe
from p2pkit.textbook.chord import hash_of

PAGE = Path(__file__).parents[1] / "docs" / "textbook.md"

NODES, OPERATIONS = 32, 16
"""The size of the runs that count bytes."""

VALUE_BYTES = 100
UNEXPLAINED = "not identified"


class Addition(NamedTuple):
    """A feature of a full class, how to remove it, and what it should fix."""

    name: str
    removal: Removal
    fixes: Sequence[str]
    # The textbook class with the feature, for where the full class has a second remedy
    added: type[Any] | None = None


class SavingChord(textbook.Chord):
    """The textbook's Chord with values that survive a restart."""

    def save(self) -> bytes:
        """Return the values."""
        return msgpack.encode(list(self.values.values()))

    def restore(self, saved: bytes) -> None:
        """Load the values."""
        self.values = {hash_of(one): one for one in msgpack.decode(saved)}


def saved_state(*fixes: str) -> Addition:
    """Return the addition that all full classes have."""
    return Addition("state saved to disk", disable("restore"), fixes)


def ignore_newcomers(node: Any) -> None:
    """Make a Kademlia node copy its values only every hour, as the listing does."""
    disable("replication._check", lambda _, end: end())(node)


def put_and_get(cluster: Cluster) -> None:
    """Store values, and fetch each at another node."""
    values = [bytes([one]) * VALUE_BYTES for one in range(OPERATIONS)]
    keys = cluster.call_many((i, "put", (one,)) for i, one in enumerate(values))
    gets = ((NODES - 1 - i, "get", (key,)) for i, key in enumerate(keys))
    if cluster.call_many(gets) != values:
        reason = "a value was lost without a disturbance"
        raise RuntimeError(reason)


def publish(cluster: Cluster) -> None:
    """Start rumors one at a time, so that no message carries two."""
    for one in range(OPERATIONS):
        cluster[one].publish(bytes([one]) * VALUE_BYTES)
        cluster.advance(10)


def search(cluster: Cluster, *rule: str) -> None:
    """Search from several nodes for a file that one node shares."""
    cluster[NODES - 1].share("song.mp3", b"la")
    calls = ((one, "search", ("song", *rule)) for one in range(OPERATIONS))
    if not all(cluster.call_many(calls)):
        reason = "a file was missed without a disturbance"
        raise RuntimeError(reason)
    cluster.advance(1)  # until the last walkers have stopped


@dataclass(frozen=True)
class Topic:
    """A textbook protocol, its full class, and how to compare them."""

    textbook: type[Any]
    full: type[Any]
    additions: Sequence[Addition]
    operation: str  # what `workload` does `OPERATIONS` times
    workload: Callable[..., None]
    maintenance_s: float = 300.0  # at least the longest period of maintenance
    contract: str = ""  # which of the full class's contracts
    rule: Sequence[str] = ()  # further arguments of the full class's workload
    topology: Any = None
    # Settings that make the full class's byte count comparable
    settings: Mapping[str, Any] = field(default_factory=dict)


ARRIVALS = "growth", "lost-disks", "turnover"
RESTARTS = "restart-some", "restart-all", "churn"
CUTS = (
    "long-outage", "partition-45s", "partition-10m", "partition-2h", "bootstrap-loss",
    "nemesis",
)  # fmt: skip

FLOODING = Topic(
    textbook.Flooding,
    protocols.Gnutella,
    [saved_state(*RESTARTS, "nemesis")],
    "search",
    search,
    contract="floods",
    topology=nx.random_regular_graph(4, NODES, seed=1),
    settings={"grow": False},
)

TOPICS = {
    "kademlia": Topic(
        textbook.Kademlia,
        protocols.Kademlia,
        [
            saved_state(*RESTARTS),
            Addition("handing values to newcomers", ignore_newcomers, ARRIVALS),
        ],
        "put and get",
        put_and_get,
        maintenance_s=3900.0,
    ),
    "chord": Topic(
        textbook.Chord,
        protocols.Chord,
        [
            saved_state(*RESTARTS)._replace(added=SavingChord),
            Addition("merging rings", {"rejoin": False}, CUTS),
            Addition("handing values over on leaving", disable("leave"), ["leaves"]),
        ],
        "put and get",
        put_and_get,
        settings={"replicas": 3},
    ),
    "rumor": Topic(
        textbook.Rumor,
        protocols.Rumor,
        [saved_state(*RESTARTS, "nemesis")],
        "rumor",
        publish,
    ),
    "flooding": FLOODING,
    "random-walk": replace(
        FLOODING, textbook=textbook.RandomWalk, contract="walks", rule=["walks"]
    ),
}


def variant(kind: type[Any], contract: Contract, removal: Removal) -> type[Any]:
    """Return a subclass with one contract, and with a patch or other settings."""
    if isinstance(removal, Mapping):
        contract = replace(contract, options={**contract.options, **removal})

    def __init__(node: Any, *args: Any) -> None:
        kind.__init__(node, *args)
        if callable(removal):
            removal(node)

    description = replace(describe(kind), contracts=(contract,))
    body = {"__init__": __init__, "description": description}
    return type(kind.__name__, (kind,), body)


def held(name: str, kind: type[Any], disturbance: str, seeds: int) -> int:
    """Return the number of runs that keep the contract, and print each failure."""
    verdicts = [check_contract(kind, disturbance, seed) for seed in range(seeds)]
    failures = {seed: repr(one) for seed, one in enumerate(verdicts) if not one}
    line({"class": name, "disturbance": disturbance, "failures": failures})
    return seeds - len(failures)


def disturbance_rows(name: str, seeds: int) -> Iterator[list[object]]:
    """Yield a row for each disturbance that the textbook protocol fails."""
    topic = TOPICS[name]
    [own] = describe(topic.textbook).contracts
    [contract] = [x for x in describe(topic.full).contracts if x.name == topic.contract]
    contract = replace(contract, options=own.options)  # compare on equal terms
    full = variant(topic.full, contract, {})
    for disturbance in DISTURBANCES:
        plain = held(f"textbook {name}", topic.textbook, disturbance, seeds)
        if plain == seeds:
            continue
        whole = held(f"full {name}", full, disturbance, seeds)
        explanation = "none", ""
        if whole > plain:
            explanation = explain(name, contract, disturbance, seeds, (plain, whole))
        yield [f"`{disturbance}`", plain, whole, *explanation]


def explain(
    name: str, contract: Contract, disturbance: str, seeds: int, good: tuple[int, int]
) -> tuple[str, str]:
    """Return the addition that explains the counts of good runs, and the evidence."""
    topic, (plain, whole) = TOPICS[name], good
    for one in (x for x in topic.additions if disturbance in x.fixes):
        reduced = variant(topic.full, contract, one.removal)
        without = held(f"{name} without {one.name}", reduced, disturbance, seeds)
        if without < whole:
            return one.name, f"full without it: {without}"
        if one.added is not None:
            added = held(f"{name} with {one.name}", one.added, disturbance, seeds)
            if added > plain:
                return one.name, f"textbook with it: {added}"
    return UNEXPLAINED, ""


def cost(topic: Topic, kind: type[Any], seed: int) -> tuple[float, float]:
    """Return the bytes of one operation, and of maintenance per node and second."""
    is_full = kind is topic.full
    options: dict[str, Any] = {"carrier": "virtual", "seed": seed, "link": LINK}
    options |= topic.settings if is_full else {}
    if topic.topology is not None:
        options["topology"] = topic.topology

    with Cluster(kind, NODES, progress="none", **options) as cluster:

        def sent() -> int:
            return sum(one.payload_bytes for one in cluster.counters.sent.values())

        cluster.wait_ready().advance(60)
        before, began_s = sent(), cluster.now()
        topic.workload(cluster, *(topic.rule if is_full else ()))
        after, took_s = sent(), cluster.now() - began_s
        cluster.advance(topic.maintenance_s)
        maintenance = (sent() - after) / topic.maintenance_s
    return (after - before - maintenance * took_s) / OPERATIONS, maintenance / NODES


def cost_rows(name: str, seeds: int) -> Iterator[list[object]]:
    """Yield the mean cost of an operation and of maintenance, for both classes."""
    topic, means = TOPICS[name], []
    for kind in topic.textbook, topic.full:
        runs = [cost(topic, kind, seed) for seed in range(seeds)]
        line({"class": kind.__module__, "operation_and_maintenance_bytes": runs})
        means.append([fmean(column) for column in zip(*runs, strict=True)])
    yield [f"one {topic.operation}", *(f"{round(one, -1):,.0f}" for one, _ in means)]
    yield ["maintenance, per node and second", *(f"{one:,.0f}" for _, one in means)]


def table(columns: Sequence[str], rows: Sequence[Sequence[object]]) -> str:
    """Return a table in Markdown."""
    head, *body = (f"| {' | '.join(map(str, row))} |" for row in [columns, *rows])
    return "\n".join([head, "|---" * len(columns) + "|", *body])


def write(name: str, text: str) -> None:
    """Replace a topic's tables on the page."""
    begin, end = f"<!-- begin of {name} -->", f"<!-- end of {name} -->"
    before, _, rest = PAGE.read_text("utf-8").partition(begin)
    PAGE.write_text(f"{before}{begin}\n\n{text}\n\n{rest[rest.index(end) :]}", "utf-8")


def main() -> int:
    """Measure the selected topics; return 1 if a difference has no explanation."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--topic", nargs="+", choices=TOPICS, default=list(TOPICS))
    parser.add_argument("--seeds", type=int, default=3, help="runs behind each number")
    parser.add_argument("--write", action="store_true", help=f"update {PAGE.name}")
    asked = parser.parse_args()
    if asked.seeds < 1:
        parser.error(f"--seeds must be at least 1, not {asked.seeds}")
    logging.getLogger("p2pkit").setLevel(logging.ERROR)  # faults cause many warnings
    columns = ["textbook", "full", "the addition that fixes it", "evidence"]
    unexplained = 0
    for name in asked.topic:
        rows = list(disturbance_rows(name, asked.seeds))
        unexplained += sum(UNEXPLAINED in row for row in rows)
        runs = table([f"good runs of {asked.seeds}", *columns], rows)
        costs = table(["bytes", *columns[:2]], list(cost_rows(name, asked.seeds)))
        print(f"{name}\n\n{runs}\n\n{costs}\n", file=sys.stderr)
        if asked.write:
            write(name, f"{runs}\n\n{costs}")
    figure("fixes without a known cause", "0", str(unexplained), ok=not unexplained)
    return int(unexplained > 0)


if __name__ == "__main__":
    sys.exit(main())
