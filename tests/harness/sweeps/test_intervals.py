"""Intervals of success rates, and of tables that pandas has joined, sorted or saved."""

import re
from ast import literal_eval
from io import StringIO
from itertools import product

import numpy as np
import pandas as pd
import pytest
from matplotlib.figure import Figure

from p2pkit.core import LabError
from p2pkit.harness import intervals, plot_intervals
from p2pkit.harness.sweeps.cells import make_cells, tabulate


def outcomes(seeds, calls, failures):
    """Return a point for each count of failures, which are dealt out or gathered."""
    rows = [
        (way, count, seed, rank >= count)
        for count, seed, call in product(failures, range(seeds), range(calls))
        for way, rank in [("even", call * seeds + seed), ("heap", seed * calls + call)]
    ]
    return pd.DataFrame(rows, columns=["way", "failures", "seed", "ok"])


@pytest.mark.parametrize("seeds", [1, 2, 3, 10])
def test_more_successes_give_no_clearly_lower_bound(seeds):
    summary = intervals(outcomes(seeds, 50, range(25)))

    for _, points in summary.groupby("way"):
        assert (points.ok_low - points.ok_low.cummin()).max() < 0.02
    assert summary.ok.between(summary.ok_low, summary.ok_high).all()
    assert summary.ok_high.max() == 1


def test_many_successes_in_each_seed_give_a_narrow_interval():
    table = outcomes(10, 200, [0, 1]).query("way == 'even'")

    assert list(intervals(table).ok_low) == pytest.approx([0.997, 0.997], abs=0.001)


def test_a_curve_of_a_rate_has_the_intervals_of_its_points():
    table = outcomes(4, 30, [0, 9, 40]).query("way == 'even'")
    over_time = table[["seed", "failures", "ok"]]

    ax = plot_intervals(over_time, "failures", "ok", ax=Figure().subplots())

    band = ax.collections[0].get_paths()[0].vertices[:, 1]
    assert band.min() == pytest.approx(intervals(table).ok_low.min())


@pytest.mark.parametrize("spread", [1e6, 5])  # seeds that are alike, and that differ
def test_the_interval_of_a_rate_covers_the_true_rate(spread):
    rng = np.random.default_rng(1)
    chances = rng.beta(0.8 * spread, 0.2 * spread, (300, 10, 1))
    successes = rng.random((300, 10, 20)) < chances
    repeat, seed, _ = np.indices(successes.shape).reshape(3, -1)

    summary = intervals(pd.DataFrame({"n": repeat, "seed": seed, "ok": successes.flat}))

    # 0.95, less four standard errors
    assert ((summary.ok_low <= 0.8) & (summary.ok_high >= 0.8)).mean() > 0.9


def swept(messages, calls, seeds=range(3), sizes=(8, 16)):
    """Return a sweep's table, with a mean of `messages` plus the size."""
    rows = [
        (nodes, seed, f"n{call}", messages + nodes + seed % 3 - 1, seed > call)
        for nodes, seed, call in product(sizes, seeds, range(calls))
    ]
    return pd.DataFrame(rows, columns=["nodes", "seed", "node", "messages", "ok"])


def via_csv(table, **options):
    return pd.read_csv(StringIO(table.to_csv(**options)))


HABITS = {
    "as it is": lambda table: table,
    "CSV": via_csv,
    "CSV twice": lambda table: via_csv(via_csv(table)),
    "CSV without index": lambda table: via_csv(table, index=False),
    "reset": lambda table: table.reset_index(),
    "reset twice": lambda table: table.reset_index().reset_index(),
    "sorted by size": lambda table: table.sort_values(["nodes", "seed"]),
    "sorted by node": lambda table: table.sort_values("node"),
    "shuffled": lambda table: table.sample(frac=1, random_state=1),
    "shuffled and saved": lambda table: via_csv(table.sample(frac=1, random_state=1)),
}


@pytest.mark.parametrize("habit", HABITS)
@pytest.mark.parametrize(("calls", "seeds"), [(1, 3), (2, 3), (2, 1)])
def test_a_saved_or_sorted_table_has_the_same_intervals(habit, calls, seeds):
    table = swept(10, calls, range(seeds))

    is_scattered = calls > 1 and habit.startswith(("sorted by node", "shuffled"))

    summary = intervals(HABITS[habit](table), by=[] if is_scattered else None)

    summary = summary.sort_values("nodes", ignore_index=True)
    pd.testing.assert_frame_equal(summary, intervals(table))


def advised_by(table, **options):
    """Return the first ``by=`` that the refusal of a table gives."""
    with pytest.raises(LabError) as refusal:
        intervals(table, **options)
    return literal_eval(re.search(r"by=(.*?) to keep", str(refusal.value))[1])


def test_a_sorted_file_is_refused_until_it_is_said_to_be_one_sweep():
    table = via_csv(tabulated(0).sort_values("op"))

    with pytest.raises(LabError, match=r"by=\[\] to average them"):
        intervals(table)

    assert list(intervals(table, by=[]).sort_values("nodes").ms) == [8, 16]


@pytest.mark.parametrize("habit", HABITS)
@pytest.mark.parametrize("ignore_index", [False, True])
@pytest.mark.parametrize(("labels", "calls"), [("ab", 1), ("ab", 2), ((3, 5), 2)])
def test_joined_tables_need_their_label_named(habit, ignore_index, labels, calls):
    first, second = labels
    parts = [swept(150, calls).assign(k=first), swept(10, calls).assign(k=second)]
    table = HABITS[habit](pd.concat(parts, ignore_index=ignore_index))
    if habit == "sorted by size":  # only the record of `sweep` shows this join
        table.attrs = {
            "columns": ["seed", "node", "messages", "ok"],
            "rows_per_run": calls,
        }

    assert advised_by(table) in ("k", ["node", "k"])
    if habit == "sorted by node":  # this text has blocks of rows, as a label has
        table = table.drop(columns="node")
    means = intervals(table, by="k").set_index(["k", "nodes"]).messages

    assert [means[first, 8], means[second, 16]] == [158, 26]


@pytest.mark.parametrize(
    "other", [swept(10, 3), swept(10, 2, range(1, 9)), swept(10, 2, sizes=(16, 32))]
)
def test_joined_tables_may_differ_in_calls_seeds_and_sizes(other):
    table = pd.concat([swept(150, 2).assign(design="a"), other.assign(design="b")])

    with pytest.raises(LabError, match="by='design'"):
        plot_intervals(table, "nodes", "messages")
    ax = plot_intervals(table, "nodes", "messages", "design", Figure().subplots())

    assert list(ax.containers[0].lines[0].get_ydata()) == [158, 166]


def test_tables_with_different_seeds_are_kept_apart_by_their_label():
    parts = [swept(150, 2).assign(k="a"), swept(10, 2, range(6, 9)).assign(k="b")]

    assert list(intervals(pd.concat(parts), by="k").messages) == [158, 166, 18, 26]


@pytest.mark.parametrize("ignore_index", [False, True])
def test_each_label_of_joined_sweeps_must_be_named(ignore_index):
    parts = [
        tabulated(k).assign(design=name, k=k, twice=lambda rows: 2 * rows.ms)
        for name, k in product("ab", (3, 5))
    ]
    table = pd.concat(parts, ignore_index=ignore_index)

    assert advised_by(table) == advised_by(table, by="design") == ["design", "k"]
    assert advised_by(via_csv(table)) == ["design", "k"]
    assert list(intervals(table, by=["design", "k"]).ms) == [11, 19, 13, 21] * 2


def test_an_omitted_label_is_noticed_in_runs_of_one_row():
    cells = make_cells({"nodes": [8]}, 3)
    part = tabulate(cells, {seed: [{"ms": seed}] for seed in range(3)})
    table = pd.concat(
        part.assign(design=name, k=k) for name, k in product("ab", (3, 5))
    )

    assert advised_by(table, by="design") == ["design", "k"]


def test_a_complete_by_is_not_refused_for_exploded_and_numbered_lists():
    cells = make_cells({"nodes": [8]}, 3)
    parts = [
        tabulate(
            cells, {seed: [{"ms": [k + seed, k + 5]}] for seed in range(3)}
        ).assign(k=k)
        for k in (0, 100)
    ]
    table = pd.concat(parts, ignore_index=True).explode("ms")
    table["attempt"] = table.groupby(level=0).cumcount()

    assert list(intervals(table, by="k").ms) == [3, 103]


def test_a_table_that_version_2_2_stored_keeps_its_record():
    first, second = tabulated(0), tabulated(100)
    record = {"columns": ["nodes", "seed", "op", "key", "ms"], "rows_per_run": 4}
    first.attrs = second.attrs = record
    joined = pd.concat([first.assign(k=0), second.assign(k=100)])

    assert list(intervals(first.sort_values(["op", "nodes"])).ms) == [8, 16]
    assert list(intervals(first.set_index("op")).ms) == [8, 16]
    assert advised_by(joined.sort_values(["nodes", "seed"])) == "k"


@pytest.mark.parametrize("labels", ["ab", (0, 1), (False, True)])
def test_the_refusal_of_joined_files_names_their_label_alone(labels):
    files = [via_csv(tabulated(0)).assign(cached=label) for label in labels]

    assert advised_by(pd.concat(files)) == "cached"


@pytest.mark.parametrize("habit", [name for name in HABITS if "node" not in name])
def test_a_complete_by_is_not_refused_for_repetitions_with_a_derived_column(habit):
    table = pd.concat(tabulated(k).assign(k=k) for k in (0, 0, 100, 100))
    table["kind"] = table.op.map({"get": "read", "put": "write"})

    assert sorted(intervals(HABITS[habit](table), by="k").ms) == [8, 16, 108, 116]


def test_an_empty_by_averages_labeled_repetitions():
    table = pd.concat([tabulated(0).assign(day="mon"), tabulated(2).assign(day="tue")])

    assert list(intervals(table, by=[]).ms) == [9, 17]


@pytest.mark.parametrize("habit", ["CSV", "CSV twice"])
@pytest.mark.parametrize("order", [1, -1])
def test_a_saved_table_can_be_joined_with_new_seeds(habit, order):
    old = swept(10, 2)
    new = swept(10, 2, range(3, 6))

    summary = intervals(pd.concat([HABITS[habit](old), new][::order]))

    pd.testing.assert_frame_equal(summary, intervals(pd.concat([old, new])))


def test_a_parameter_in_the_index_may_have_its_own_seeds():
    table = pd.concat([swept(10, 1, sizes=[8]), swept(10, 1, range(3, 6), [16])])

    assert list(intervals(table.set_index("nodes")).messages) == [18, 26]


def test_a_count_that_is_always_zero_or_always_one_is_no_success_rate():
    table = swept(10, 2).assign(lost=0, hops=lambda rows: rows.nodes // 16)

    summary = intervals(table)

    assert list(summary.lost_high) == [0, 0]
    assert list(summary.hops_low) == list(summary.hops_high) == [0, 1]


def test_a_count_of_calls_is_no_success_rate_even_with_zeros_and_ones():
    table = swept(10, 1).assign(is_estimate=False)
    table["messages"] = ((table.nodes == 16) & (table.seed == 0)).astype(int)

    assert intervals(table).messages_high[0] == 0


@pytest.mark.parametrize("habit", ["as it is", "CSV", "reset"])
@pytest.mark.parametrize(
    ("keys", "names"), [("ab", ["design"]), ("ab", None), ((3, 5), None)]
)
def test_the_keys_of_joined_tables_are_a_parameter(habit, keys, names):
    table = pd.concat([swept(150, 2), swept(10, 2)], keys=list(keys), names=names)

    assert list(intervals(HABITS[habit](table)).messages) == [158, 166, 18, 26]


@pytest.mark.parametrize("calls", [1, 2])
@pytest.mark.parametrize("seeds", [[range(3), range(3, 6)], [[0], [1], [2]]])
def test_more_seeds_of_one_design_can_be_joined(calls, seeds):
    table = pd.concat(swept(10, calls, some) for some in seeds)

    assert list(intervals(table).messages) == [18, 26]


def test_a_parameter_may_be_named_index():
    table = swept(10, 2).rename(columns={"nodes": "index"})

    assert list(intervals(via_csv(table)).messages) == [18, 26]


def tabulated(base):
    """Return a table as `sweep` makes it, with a mean of `base` plus the size."""
    cells = make_cells({"nodes": [8, 16]}, 3)
    done = {
        number: [
            {"op": op, "key": key, "ms": base + cell["nodes"] + cell["seed"] + offset}
            for (key, op), offset in zip(
                product([0, 1], ["get", "put"]), [-3, -2, 0, 1], strict=True
            )
        ]
        for number, cell in enumerate(cells)
    }
    return tabulate(cells, done)


@pytest.mark.parametrize("key", ["op", "key", "ms", "is_slow"])
def test_a_sweep_that_was_sorted_and_renumbered_is_not_taken_for_two(key):
    table = tabulated(0)
    table["is_slow"] = table.ms > 8

    summary = intervals(table.sort_values(key, ignore_index=True))

    assert list(summary.sort_values("nodes").ms) == [8, 16]


@pytest.mark.parametrize("labels", ["ab", (3, 5)])
@pytest.mark.parametrize("key", [["nodes", "seed"], "op", "ms"])
def test_joined_sweeps_that_were_sorted_and_renumbered_are_refused(labels, key):
    first, second = labels
    table = pd.concat([tabulated(100).assign(k=first), tabulated(0).assign(k=second)])
    table = table.assign(twice=2 * table.ms).sort_values(key, ignore_index=True)

    with pytest.raises(LabError, match="by='k'"):
        intervals(table)
    assert sorted(intervals(table, by="k").ms) == [8, 16, 108, 116]


@pytest.mark.parametrize("rows", [slice(None), slice(1, None)])
def test_an_added_text_is_taken_for_a_label_only_if_its_rows_are_in_blocks(rows):
    table = tabulated(0)[rows]
    labeled = table.assign(kind=table.op.map({"get": "read", "put": "write"}))
    in_blocks = labeled.sort_values("kind", ignore_index=True, kind="stable")
    means = pytest.approx(list(intervals(table).ms))

    assert list(intervals(labeled).ms) == means
    assert advised_by(in_blocks) == "kind"
    assert list(intervals(in_blocks, by=[]).ms) == means


def test_joined_halves_of_sweeps_are_kept_apart_by_their_label():
    halves = [tabulated(k).query("op == 'get'").assign(k=k) for k in (0, 100)]

    summary = intervals(pd.concat(halves, ignore_index=True), by="k")

    assert list(summary.ms) == [7.5, 15.5, 107.5, 115.5]


def test_a_resampled_sweep_is_not_taken_for_two():
    table = tabulated(0).sample(frac=2, replace=True, random_state=1)
    table["speed"] = np.where(table.ms > 8, "slow", "fast")

    assert len(intervals(table)) == 2


def test_a_measurement_in_the_index_is_no_parameter():
    assert list(intervals(tabulated(0).set_index("op")).ms) == [8, 16]


def test_lists_of_measurements_can_be_exploded():
    cells = make_cells({"nodes": [8]}, 3)
    table = tabulate(cells, {seed: [{"ms": [seed, 4, 7]}] for seed in range(3)})

    assert list(intervals(table.explode("ms")).ms) == pytest.approx([4])
