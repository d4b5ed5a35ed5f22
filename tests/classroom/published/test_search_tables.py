"""The search benchmark tables: their rows, and which rows have a reference value."""

from collections.abc import Iterator

import pytest

from p2pkit.classroom.experiments.search_experiments import expected_coverage
from p2pkit.classroom.published import Row, experiment, search
from p2pkit.core import LabError


def rows_of(rows: Iterator[Row], quantity: str) -> list[Row]:
    return [row for row in rows if row.quantity == quantity]


def test_experiment_is_registered_with_the_command_line() -> None:
    assert experiment("search") is search.rows


def test_small_network_is_checked_against_its_graph_not_the_paper() -> None:
    rows = list(search.rows("coverage", nodes=120, ttl=[2, 5], runs=3))

    assert [row.ok for row in rows if row.quantity == "as the graph says"] == [True] * 2
    assert {row.quantity for row in rows if row.ok is None} >= {"reached, %"}
    assert not [row for row in rows if "Lv" in row.source]


def test_flood_on_a_tree_is_compared_with_the_closed_form() -> None:
    rows = list(search.rows("tree", degree=3, ttl=4))

    assert [row.published for row in rows_of(iter(rows), "others reached")] == [45.0]
    assert all(row.ok for row in rows)


def test_single_random_walk_length_is_compared_with_nodes_per_file_copy() -> None:
    rows = list(search.rows("walks", nodes=150, replication=0.1, runs=4))

    judged = [row for row in rows if row.published is not None]
    assert [(row.setting[:8], row.published) for row in judged] == [("1 walker", 10.0)]
    assert {row.measured for row in rows_of(iter(rows), "found, %")} == {100.0}


@pytest.mark.slow
def test_replication_strategies_are_benchmarked_only_on_a_regular_graph() -> None:
    def laws(kind: str | None) -> list[tuple[float | None, bool | None]]:
        rows = search.rows(
            "strategies", nodes=80, runs=20, files=4, exponent=0.0, kind=kind
        )
        return [(row.published, row.ok is None) for row in rows]

    # With equal popularity all three strategies agree: 4 files, one copy per node.
    assert [law for law, _ in laws(None)] == pytest.approx([4.0] * 3)
    assert {unjudged for _, unjudged in laws(None)} == {False}
    assert {unjudged for _, unjudged in laws("power-law")} == {True}


def test_share_of_duplicate_messages_is_weighted_by_flood_size() -> None:
    found = search._ratio_samples([(0.0, 10), (0.5, 90)])

    assert sum(found) / 2 == pytest.approx(45.0)


@pytest.mark.slow
def test_published_coverage_matches_the_graph_model() -> None:
    rows = expected_coverage(7, sources=60)

    for ttl, (reached, messages, _) in search.COVERAGE.items():
        mine = [row for row in rows if row["ttl"] == ttl]
        mean = sum(row["reached"] for row in mine) / len(mine)
        sent = sum(row["messages"] for row in mine) / len(mine)
        # The mean over 60 sources is within 4 points of the true value; the published
        # mean used fewer sources.
        assert 100 * mean == pytest.approx(reached, abs=3 + 2 * 4)
        assert sent == pytest.approx(messages, rel=0.25)


@pytest.mark.parametrize(
    ("variant", "runs", "why"),
    [("square", 20, "there are coverage, tree"), ("walks", 1, "at least 2 runs")],
)
def test_rejects_unknown_variant_and_too_few_runs(
    variant: str, runs: int, why: str
) -> None:
    with pytest.raises(LabError, match=why):
        list(search.rows(variant, runs=runs))
