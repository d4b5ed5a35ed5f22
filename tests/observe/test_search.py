"""The search oracles, tested on graphs small enough to count by hand."""

from types import SimpleNamespace

import networkx as nx
import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2pkit.core import Counters, Record, Tally
from p2pkit.observe import search
from p2pkit.observe.snapshot import NodeSnapshot, Snapshot
from p2pkit.observe.views import flood_cost
from p2pkit.protocols.gnutella import HitRouted, QueryHeard

HOME = ("127.0.0.1", 1)


def simulate_flood(graph: nx.Graph, source: int, ttl: int) -> tuple[set[int], int]:
    """Simulate a flood round by round; return the nodes reached and messages sent."""
    reached, messages = {source}, 0
    waiting = [(source, one, ttl) for one in graph[source]]
    while waiting:
        messages += len(waiting)
        onward = []
        for sender, node, left in waiting:
            if node not in reached:
                reached.add(node)
                onward += [(node, n, left - 1) for n in graph[node] if n != sender]
        waiting = [one for one in onward if one[2] > 0]
    return reached, messages


@given(st.integers(2, 25), st.integers(0, 60), st.integers(1, 9), st.integers(0, 10**6))
def test_flood_formula_matches_simulation(
    n: int, links: int, ttl: int, seed: int
) -> None:
    graph = nx.gnm_random_graph(n, links, seed=seed)

    law = search.flood(graph, 0, ttl)

    assert (set(law.depth), law.messages) == simulate_flood(graph, 0, ttl)
    assert law.duplicates == law.messages - (len(law.depth) - 1)


@given(st.integers(1, 25), st.integers(0, 60), st.integers(0, 10**6))
def test_flood_without_ttl_matches_flood_cost(n: int, more: int, seed: int) -> None:
    graph = nx.random_labeled_tree(n, seed=seed)
    graph.add_edges_from(list(nx.gnm_random_graph(n, more, seed=seed).edges))

    assert search.flood(graph, 0).messages == flood_cost(graph)


def test_flood_reach_is_bounded_by_tree_of_same_degree() -> None:
    graph = nx.random_regular_graph(4, 400, seed=1)

    for ttl in range(1, 6):
        others = search.flood(graph, 0, ttl).reached - 1
        assert others <= search.tree_reach(4, ttl)


def query_record(
    node: str, hops: int, query: bytes = b"q", at_s: float = 0.0
) -> Record:
    return Record(at_s, node, QueryHeard(query, HOME if hops else None, hops))


def test_receivers_are_listed_per_query_with_minimum_hops() -> None:
    trace = [
        query_record("a", 0),
        query_record("b", 2),
        query_record("b", 1),
        query_record("c", 3, query=b"other"),
        Record(1.0, "d", HitRouted(b"q", HOME, 1)),
    ]

    assert search.heard(trace, b"q") == {"a": 0, "b": 1}
    assert search.asked(trace, "a") == [b"q"]
    assert search.asked(trace, "b") == []
    assert search.nearest([{"a": 0, "b": 5}, {"b": 2}]) == {"a": 0, "b": 2}


def test_cost_check_requires_exact_message_count() -> None:
    graph = nx.cycle_graph(5)

    assert search.cost(graph, 0, 6)
    assert not search.cost(graph, 0, 7)
    assert not search.cost(graph, 0, 5)
    assert search.cost(graph, 0, 4, ttl=2)


@pytest.mark.parametrize(
    ("heard", "hops", "ok"),
    [
        ({0: 0, 1: 1, 2: 2}, True, True),
        ({0: 0, 1: 1, 2: 3}, True, False),  # by a longer path
        ({0: 0, 1: 1, 2: 3}, False, True),
        ({0: 0, 1: 1}, False, False),  # missed
        ({0: 0, 1: 1, 2: 2, 3: 3}, False, False),  # beyond its TTL
        ({0: 0, 1: 1, 2: 2, 9: 1}, True, False),  # not in the graph
    ],
)
def test_reach_is_exactly_the_nodes_within_ttl(
    heard: dict[int, int], hops: bool, ok: bool
) -> None:
    verdict = search.reach(nx.path_graph(5), 0, heard, ttl=2, hops=hops)

    assert bool(verdict) is ok


def node(name: str, number: int, *files: str) -> NodeSnapshot:
    address = ("127.0.0.1", number)
    details = {"files": list(files)}
    return NodeSnapshot(name, number, address, "alive", (), Counters(), details)


def hit(number: int, name: str) -> SimpleNamespace:
    return SimpleNamespace(address=["127.0.0.1", number], name=name)


SHARED = Snapshot(
    0.0,
    (
        node("a", 1, "Red Apple.txt"),
        node("b", 2, "red apple.txt", "green apple.txt"),
        node("c", 3, "RED green apple.pdf"),
        node("d", 4),
    ),
)


def test_ground_truth_is_other_nodes_files_matching_all_words() -> None:
    expected = {("b", "red apple.txt"), ("c", "RED green apple.pdf")}

    assert search.truth(SHARED, "apple RED", asker="a") == expected
    assert search.truth(SHARED, "appl") == set()
    assert search.truth(SHARED, " ") == set()


def test_recall_requires_all_matches_and_no_false_hits() -> None:
    full = [hit(2, "red apple.txt"), hit(3, "RED green apple.pdf")]

    assert search.recall(SHARED, "a", "red apple", full)
    lacking = search.recall(SHARED, "a", "red apple", full[:1])
    assert (bool(lacking), lacking.share) == (False, 0.5)
    assert search.recall(SHARED, "a", "red apple", full[:1], part=True)
    assert not search.recall(SHARED, "a", "red apple", [], part=True)
    wrong = [*full, hit(4, "red apple.txt")]
    assert not search.recall(SHARED, "a", "red apple", wrong)
    assert not search.recall(SHARED, "a", "red apple", wrong, part=True)


def test_empty_result_is_correct_when_nothing_matches() -> None:
    assert search.recall(SHARED, "a", "pear", [])
    assert not search.recall(SHARED, "a", "pear", [hit(2, "red apple.txt")])


def test_load_is_averaged_over_the_nodes_of_one_degree() -> None:
    def counted(sent: int, received: int) -> Counters:
        sent_by = {"Query": Tally(sent), "Ping": Tally(99)}
        return Counters(sent_by, {"QueryHit": Tally(received)})

    nodes = [(3, counted(1, 1)), (1, counted(0, 1)), (3, counted(5, 1))]

    assert search.load_by_degree(nodes) == {1: 1, 3: 4}
    assert search.load_by_degree(nodes, ["Ping"]) == {1: 99, 3: 99}


def test_nodes_sharing_nothing_are_free_riders() -> None:
    verdict = search.sharing({"a": 0, "b": 3, "c": 0, "d": 1}, top=0.25)

    assert (verdict.exact, verdict.total) == (2, 4)
    assert verdict.evidence == {"free riders": ["a", "c"], "part": 0.75}
    assert not verdict


def test_search_outcome_reports_duplicate_share_and_hops_to_first_copy() -> None:
    counts = {"Query": 8, "QueryHit": 2, "Ping": 5}
    outcome = search.outcome(["hit"], counts, {"a": 0, "b": 1, "c": 2}, 0.3)

    assert (outcome.questions, outcome.checks, outcome.answers) == (8, 0, 2)
    assert outcome.wasted == 0.75
    assert outcome.met(["c", "z", "b"]) == 1
    assert outcome.met(["z"]) is None
    assert search.outcome([], {}, {"a": 0}, None).wasted == 0
