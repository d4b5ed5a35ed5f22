"""Search oracles: the expected reach, cost and hits of a query, by brute force.

The overlay graph determines which nodes a flood reaches, in how many hops and at what
cost. The shared files determine the expected hits. The trace shows which nodes received
a query. Messages are counted by class, minus those sent before the search.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from math import inf
from statistics import fmean
from typing import TYPE_CHECKING, Any, NamedTuple

import networkx as nx

from p2pkit.core import Counters, Finished, Record
from p2pkit.core.trace import check_kinds, kept
from p2pkit.core.trace_losses import RECEIPTS
from p2pkit.observe.epidemic import receipt_of, receipts
from p2pkit.observe.guests import refuse_guest
from p2pkit.observe.snapshot import Snapshot
from p2pkit.observe.verdict import Verdict
from p2pkit.observe.views import linked
from p2pkit.protocols.keywords import words

if TYPE_CHECKING:
    Graph = nx.Graph[Any]


__all__ = [
    "Flood", "Outcome", "asked", "cost", "flood", "floods", "heard", "load_by_degree",
    "matches", "measure", "messages", "nearest", "outcome", "overlay", "reach",
    "recall", "sharing", "tree_reach", "truth",
]  # fmt: skip

LINK_KIND = "stream"
"""The edge kind of the links that carry queries."""

KINDS = QUERIES, WALKER_CHECKS, QUERY_HITS = "Query", "Vendor", "QueryHit"
"""The message classes for queries, random walkers' check-backs, and hits."""

_TEXTBOOK_CHECKS = "Check", "CheckReply"
_TEXTBOOK_LINK = "link"

QUIET_S = 0.25
"""A search is over once no node has sent a search message for this long."""

MAX_QUIET_CHECKS = 400
"""Maximum number of `QUIET_S` intervals to wait: 100 seconds in total."""


class Flood(NamedTuple):
    """The reach and cost of one flood."""

    reached: int  # nodes that receive the query, including its source
    messages: int  # messages sent, including duplicates
    depth: dict[Any, int]  # for each node reached, its distance in links

    @property
    def duplicates(self) -> int:
        """The number of messages sent to a node that already had the query."""
        return self.messages - (self.reached - 1)

    @property
    def wasted(self) -> float:
        """The fraction of all messages that were duplicates, 0 to 1."""
        return self.duplicates / self.messages if self.messages else 0.0


class Outcome(NamedTuple):
    """The result and cost of one search."""

    hits: tuple[Any, ...]  # the hits, as the search method returned them
    # Message counts: queries, including duplicates; walkers' check-backs with the
    # requester, including replies; hit messages, counted once per link
    questions: int
    checks: int
    answers: int
    # The hop count at which each node first received the query. If the query was
    # repeated, as in expanding ring search, the minimum.
    heard: dict[str, int]
    # Seconds until the requester received the first hit; None if there was none
    first_hit_s: float | None

    @property
    def wasted(self) -> float:
        """The fraction of query messages that were duplicates, 0 to 1."""
        news = max(len(self.heard) - 1, 0)
        return 1 - news / self.questions if self.questions else 0.0

    def met(self, nodes: Iterable[str]) -> int | None:
        """Return the fewest hops at which the query reached any of `nodes`."""
        return min((self.heard[x] for x in nodes if x in self.heard), default=None)


def flood(graph: "Graph", source: Any, ttl: float = inf) -> Flood:
    """Return the expected result of a flood when all links have equal latency.

    A node at distance d from `source` forwards on every link except the incoming one,
    if d is less than `ttl`. Without a TTL that totals ``2 E - n + 1`` messages.

    Examples
    --------
    >>> flood(nx.grid_2d_graph(5, 5), source=(2, 2)).messages
    56
    >>> flood(nx.path_graph(9), source=0, ttl=3).reached
    4
    """
    return floods(graph, source, [ttl])[ttl]


def floods(graph: "Graph", source: Any, ttls: Iterable[float]) -> dict[float, Flood]:
    """Return the expected flood for each TTL, traversing the graph only once."""
    ttls = list(ttls)
    cutoff = None if inf in ttls else int(max(ttls))
    depth = dict(nx.single_source_shortest_path_length(graph, source, cutoff))
    by_ttl = {}
    for ttl in ttls:
        within = {node: hops for node, hops in depth.items() if hops <= ttl}
        messages = sum(
            graph.degree(node) - (node != source)
            for node, hops in within.items()
            if hops < ttl
        )
        by_ttl[ttl] = Flood(len(within), messages, within)
    return by_ttl


def tree_reach(degree: int, ttl: int) -> int:
    """Return the reach of a flood in an infinite tree, an upper bound for any graph.

    `degree` is the degree of every node, at least 2; `ttl` is the maximum hop count.

    References
    ----------
    .. [1] J. Ritter, "Why Gnutella can't scale. No, really.", 2001.

    Examples
    --------
    >>> tree_reach(4, 7), tree_reach(8, 7)
    (4372, 1098056)
    """
    return sum(degree * (degree - 1) ** hop for hop in range(ttl))


def overlay(snapshot: Snapshot) -> "Graph":
    """Return the graph of the links that carry queries, nodes by name."""
    return nx.compose(linked(snapshot, LINK_KIND), linked(snapshot, _TEXTBOOK_LINK))


def heard(records: Iterable[Record], query: bytes) -> dict[str, int]:
    """Return the hop count of each node that received a query; 0 for its source."""
    return nearest({receipt.node: receipt.hops} for receipt in receipts(records, query))


def measure(cluster: Any, asker: int, text: str, **how: Any) -> Outcome:
    """Run one search to completion and return its cost.

    `cluster` may be real or virtual, but must have no other search in progress. Node
    `asker` searches for `text`; `**how` is passed to its method, such as
    ``rule="ring"`` or ``want=1``.
    """
    refuse_guest(cluster, TypeError)
    node = cluster[asker]
    before = cluster.snapshot().totals()
    earlier = len(cluster.trace)
    began_s = cluster.now()
    hits = node.search(text, **how)
    after = _wait_until_quiet(cluster)
    records = cluster.trace.since(earlier)
    queries = asked(records, node.name)
    spent = messages(after) - messages(before)
    reached = nearest(heard(records, query) for query in queries)
    first_s = _first_hit_s(records, node.name, began_s)
    return outcome(hits, spent, reached, first_s)


def outcome(
    hits: Iterable[Any],
    spent: Mapping[str, int],
    heard: dict[str, int],
    first_hit_s: float | None,
) -> Outcome:
    """Build an `Outcome` from message counts by class."""
    questions, checks, answers = (spent.get(kind, 0) for kind in KINDS)
    checks += sum(spent.get(kind, 0) for kind in _TEXTBOOK_CHECKS)
    return Outcome(tuple(hits), questions, checks, answers, heard, first_hit_s)


def asked(records: Iterable[Record], node: str) -> list[bytes]:
    """Return the ids of the queries that a node has started, in order."""
    check_kinds(records, [RECEIPTS])
    return [
        heard.what
        for record in kept(records)
        if record.node == node
        and (heard := receipt_of(record.event)) is not None
        and heard.sender is None
    ]


def nearest(reached: Iterable[Mapping[str, int]]) -> dict[str, int]:
    """Return the fewest hops at which any of several queries reached each node."""
    fewest_hops: dict[str, int] = {}
    for hops_by_node in reached:
        for node, hops in hops_by_node.items():
            fewest_hops[node] = min(hops, fewest_hops.get(node, hops))
    return fewest_hops


def messages(counters: Counters) -> Counter[str]:
    """Return the number of search messages sent, by class."""
    sent = counters.sent
    kinds = (*KINDS, *_TEXTBOOK_CHECKS)
    return Counter({kind: sent[kind].messages for kind in kinds if kind in sent})


def cost(graph: "Graph", source: Any, questions: int, ttl: float = inf) -> Verdict:
    """Check that a flood sent exactly as many messages as the graph predicts."""
    expected = flood(graph, source, ttl).messages
    claim = "the flood sent as many messages as the graph predicts"
    detail = f"{questions:,} messages, and {expected:,} were due."
    evidence = {"sent": questions, "due": expected}
    return Verdict(claim, int(questions == expected), 1, detail, evidence)


def reach(
    graph: "Graph",
    source: Any,
    heard: Mapping[Any, int],
    ttl: float = inf,
    hops: bool = True,
) -> Verdict:
    """Check that a flood reached exactly the nodes within its TTL.

    `graph`, `source` and `ttl` are as for `flood`. `heard` gives the hop count at each
    node reached. With `hops`, these must equal the graph distances. With unequal
    latencies a longer path may arrive first, and a low TTL then misses some nodes.
    """
    depth = flood(graph, source, ttl).depth
    if hops:
        wrong = [node for node in graph if heard.get(node) != depth.get(node)]
    else:
        wrong = [node for node in graph if (node in heard) != (node in depth)]
    wrong += [node for node in heard if node not in graph]
    claim = "the flood reached all nodes within its TTL" + " by shortest paths" * hops
    if not wrong:
        return Verdict(claim, len(graph), len(graph))
    first = wrong[0]
    met = heard.get(first)
    away = depth.get(first)
    detail = f"{first} heard it after {met} hops, and is {away} links away."
    return Verdict(claim, len(graph) - len(wrong), len(graph), detail, {"nodes": wrong})


def load_by_degree(
    nodes: Iterable[tuple[int, Counters]], kinds: Iterable[str] = (QUERIES, QUERY_HITS)
) -> dict[int, float]:
    """Return the mean number of messages that a node sends and receives, by degree.

    `nodes` gives the degree and the counters of each node. `kinds` are the message
    classes to count.
    """
    loads: defaultdict[int, list[int]] = defaultdict(list)
    for degree, counters in nodes:
        both = (counters.sent, counters.received)
        load = sum(
            tallies[k].messages for tallies in both for k in kinds if k in tallies
        )
        loads[degree].append(load)
    return {degree: fmean(loads[degree]) for degree in sorted(loads)}


def _wait_until_quiet(cluster: Any) -> Counters:
    """Advance time until no more search messages are sent; return the counters."""
    counters: Counters = cluster.snapshot().totals()
    for _ in range(MAX_QUIET_CHECKS):
        before = messages(counters)
        cluster.advance(QUIET_S)
        counters = cluster.snapshot().totals()
        if messages(counters) == before:
            break
    return counters


def _first_hit_s(records: Iterable[Record], node: str, began_s: float) -> float | None:
    ends = (
        step.ended_s - record.event.began_s
        for record in records
        if record.node == node
        and isinstance(record.event, Finished)
        and record.event.verb == "search"
        and record.event.began_s >= began_s
        for step in record.event.steps
    )
    return min(ends, default=None)


# Search results: the ground truth is the set of files shared by all nodes.


def matches(name: str, text: str) -> bool:
    """Return whether a file name contains every word of a query, ignoring case."""
    wanted = words(text)
    return bool(wanted) and wanted <= words(name)


def truth(snapshot: Snapshot, text: str, asker: str = "") -> set[tuple[str, str]]:
    """Return the (node, file) pairs that match a query, on alive nodes except `asker`.

    The snapshot must have details.
    """
    return {
        (node.name, name)
        for node in snapshot.alive
        if node.name != asker
        for name in (node.details or {})["files"]
        if matches(name, text)
    }


def recall(
    snapshot: Snapshot, asker: str, text: str, hits: Iterable[Any], part: bool = False
) -> Verdict:
    """Check that a search returned every matching file and nothing else.

    `snapshot` must have details. Node `asker` searched for `text` and got `hits`, each
    with a `name` and an `address`. With `part`, a subset of the matches is enough, as
    for a search that stops at the first hit: at least one hit must be right and none
    wrong.
    """
    names = {node.address: node.name for node in snapshot.nodes}
    returned = {(names.get(tuple(hit.address), ""), hit.name) for hit in hits}
    expected = truth(snapshot, text, asker)
    wrong = sorted(returned - expected)
    missing = sorted(expected - returned)
    claim = f"{asker}'s search for {text!r} found " + ("some" if part else "all")
    detail = f"{wrong[0]} is not there. " if wrong else ""
    if missing and not part:
        detail += f"{missing[0]} was not found."
    if not expected:  # no matches exist: count one case, so the verdict is conclusive
        return Verdict(claim, int(not wrong), 1, detail, {"wrong": wrong})
    total = 1 if part else len(expected | returned)
    right = int(bool(returned) and not wrong) if part else len(expected & returned)
    return Verdict(claim, right, total, detail, {"wrong": wrong, "missing": missing})


def sharing(files: Mapping[str, int], top: float = 0.01) -> Verdict:
    """Check which nodes share files; the others are free riders.

    `files` is the number of files per node. The verdict reports the share of all files
    held by the `top` fraction of nodes, 0 to 1.
    """
    riders = [node for node, number in files.items() if not number]
    counts = sorted(files.values(), reverse=True)
    top_count = max(1, round(top * len(counts)))
    part = sum(counts[:top_count]) / (sum(counts) or 1)
    detail = f"The {top:.0%} with most share {part:.0%} of all files."
    total = len(files)
    evidence = {"free riders": riders, "part": part}
    return Verdict("nodes share files", total - len(riders), total, detail, evidence)
