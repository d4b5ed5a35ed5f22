"""Files, their popularity and their copies."""

from collections import Counter
from itertools import pairwise
from math import sqrt

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2pkit.sim import content
from p2pkit.sim.content import POWERS, draw, place, replicate, zipf

STRATEGIES = st.sampled_from(sorted(POWERS))


@st.composite
def budgets(draw_: st.DrawFn) -> tuple[int, int, int]:
    files, most = draw_(st.integers(1, 40)), draw_(st.integers(1, 60))
    return files, draw_(st.integers(files, files * most)), most


@given(budgets(), STRATEGIES, st.sampled_from([0.0, 0.5, 1.0, 3.0]))
def test_file_replication_uses_the_exact_copy_budget_within_bounds(
    budget: tuple[int, int, int], strategy: content.Strategy, exponent: float
) -> None:
    files, copies, most = budget

    found = replicate(zipf(files, exponent), copies, strategy, most)

    assert sum(found) == copies
    assert 1 <= min(found) <= max(found) <= most
    assert all(a >= b for a, b in pairwise(found))


@pytest.mark.parametrize("strategy", sorted(POWERS))
def test_copies_are_proportional_to_a_power_of_popularity(
    strategy: content.Strategy,
) -> None:
    popularity = zipf(20, 1.0)

    found = replicate(popularity, 100_000, strategy, most=100_000)

    weights = [share ** POWERS[strategy] for share in popularity]
    expected = [100_000 * weight / sum(weights) for weight in weights]
    assert found == pytest.approx(expected, abs=1)


def test_square_root_replication_beats_uniform_and_proportional() -> None:
    popularity, nodes, budget = zipf(50, 1.0), 2000, 5000
    cost = {}
    for name in "uniform", "proportional", "square-root":
        content = place(
            popularity, replicate(popularity, budget, name, nodes), nodes, 7
        )
        # A search probes random peers until one has the file.
        pairs = zip(content.popularity, content.copies, strict=True)
        cost[name] = sum(share * (nodes - 1) / copies for share, copies in pairs)

    # Closed forms of Cohen and Shenker: m / rho, twice, and (sum sqrt q)^2 / rho.
    density = budget / (nodes - 1)
    law = sum(map(sqrt, popularity)) ** 2 / density
    assert cost["uniform"] == pytest.approx(50 / density)
    assert cost["proportional"] == pytest.approx(50 / density, rel=0.01)
    assert cost["square-root"] == pytest.approx(law, rel=0.01)


@given(budgets(), STRATEGIES, st.integers(0, 99))
def test_copies_of_a_file_are_placed_on_distinct_nodes(
    budget: tuple[int, int, int], strategy: content.Strategy, seed: int
) -> None:
    files, copies, nodes = budget

    found = draw(nodes, files, copies, seed, strategy)

    assert sum(found.copies) == copies
    assert all(len(set(one)) == len(one) for one in found.holders)
    assert all(0 <= node < nodes for one in found.holders for node in one)
    shared = [(node, name) for node, names in found.shared.items() for name in names]
    truth = [(node, name) for name in found.names for node in found.who_has(name)]
    assert sorted(shared) == sorted(truth)


def test_queries_follow_popularity_and_come_from_non_holders() -> None:
    found = draw(nodes=100, files=10, budget=50, seed=3, exponent=1.0)

    asked = list(found.queries(20_000, seed=5))

    counts = Counter(name for _, name in asked)
    for name, share in zip(found.names, found.popularity, strict=True):
        assert counts[name] / 20_000 == pytest.approx(share, abs=0.012)
    assert not [one for one in asked if one[0] in found.who_has(one[1])]
    assert asked == list(found.queries(20_000, seed=5))
    assert asked != list(found.queries(20_000, seed=6))


def test_file_held_by_every_node_is_never_queried() -> None:
    content_ = place((0.9, 0.1), (4, 1), 4, seed=1)

    assert {name for _, name in content_.queries(50, 1)} == {content_.names[1]}
    assert list(place((1.0,), (4,), 4, seed=1).queries(5, 1)) == []


def test_copies_are_not_placed_on_free_riders() -> None:
    found = place(zipf(40), (30,) * 40, 100, seed=2, free_riders=0.7)

    assert len(found.shared) == 30
    with pytest.raises(ValueError, match="nodes that share"):
        place(zipf(2), (31, 1), 100, seed=2, free_riders=0.7)


def test_no_file_name_contains_all_the_words_of_another() -> None:
    words = [set(content.file_name(i).replace(".", " ").split()) for i in range(900)]

    assert not [
        (a, b)
        for a in range(900)
        for b in range(900)
        if a != b and words[a] <= words[b]
    ]


@pytest.mark.parametrize(
    ("files", "budget", "strategy", "most"),
    [(5, 4, "uniform", 9), (5, 46, "uniform", 9), (5, 9, "cubic", 9)],
)
def test_rejects_an_infeasible_replica_budget(
    files: int, budget: int, strategy: content.Strategy, most: int
) -> None:
    with pytest.raises(ValueError, match="cannot be shared out"):
        replicate(zipf(files), budget, strategy, most)


@pytest.mark.parametrize(("items", "exponent"), [(0, 1.0), (3, -1.0)])
def test_zipf_rejects_invalid_parameters(items: int, exponent: float) -> None:
    with pytest.raises(ValueError, match="Zipf law"):
        zipf(items, exponent)
