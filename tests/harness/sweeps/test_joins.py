"""Joined tables are refused or kept apart, and the advice of a refusal works."""

import random
import re
from ast import literal_eval
from io import StringIO

import pandas as pd
import pytest
from matplotlib.figure import Figure

from p2pkit.core import LabError
from p2pkit.harness import intervals, plot_intervals
from p2pkit.harness.sweeps.cells import make_cells, tabulate

COUNTS = [30, pytest.param(1000, marks=pytest.mark.thorough)]


def swept(run, seeds=3, grid=None):
    """Return the table that `sweep` makes, without its processes."""
    cells = make_cells(grid or {"nodes": [8, 16]}, seeds)
    return tabulate(cells, {number: run(**cell) for number, cell in enumerate(cells)})


def design(get, seeds=3, **returned):
    def run(nodes, seed):
        rows = {"put": 20, "get": get}
        return [{"method": x, "messages": n, **returned} for x, n in rows.items()]

    return swept(run, seeds)


def joined(**options):
    return pd.concat(
        [design(101).assign(design="flood"), design(11, **options).assign(design="dht")]
    )


@pytest.mark.parametrize(
    ("table", "by", "advised"),
    [
        (joined().query("method == 'get'"), None, "design"),
        (joined(), "method", ["method", "design"]),
        (joined(seeds=range(3, 6)), None, "design"),
        (
            pd.concat([design(101, design="flood"), design(11, design="dht")]),
            None,
            "design",
        ),
    ],
    ids=["filtered", "incomplete by", "other seeds", "returned label"],
)
def test_two_designs_are_not_averaged(table, by, advised):
    with pytest.raises(LabError, match=re.escape(f"by={advised!r} to keep")):
        intervals(table, by=by)

    gets = intervals(table.query("method == 'get'"), by="design")
    assert list(gets.messages) == [101, 101, 11, 11]


def generated_sweep(rng, seeds=range(4)):
    """Return a table whose texts follow the seed, the row, the size or chance."""
    rows = rng.choice([1, 2, 4, None])
    text_of = rng.choice(
        [
            lambda nodes, seed, row: "early" if seed % 4 < 2 else "late",
            lambda nodes, seed, row: f"row {row}",
            lambda nodes, seed, row: f"size {nodes}",
            lambda nodes, seed, row: rng.choice("ab"),
        ]
    )

    def run(nodes, seed, **_):
        return [
            {"text": text_of(nodes, seed, row), "at_s": row, "ms": rng.random()}
            for row in range(rows or rng.randint(1, 4))
        ]

    grids = (
        {"nodes": [8]},
        {"nodes": [8, 16]},
        [{"nodes": [8]}, {"nodes": [8], "k": [2]}],
    )
    return swept(run, seeds, rng.choice(grids))


@pytest.mark.parametrize("count", COUNTS)
def test_a_table_as_sweep_returned_it_is_never_refused(count):
    for seed in range(count):
        table = generated_sweep(random.Random(seed))

        assert intervals(table).ms_seeds.eq(4).all(), seed


HABITS = (
    lambda table: table,
    lambda table: table[table.at_s == 0],
    lambda table: table.sort_values("text", kind="stable"),
    lambda table: table.sample(frac=1, random_state=1),
    lambda table: pd.read_csv(StringIO(table.to_csv(index=False))),
)


def generated_join(rng):
    """Return joined sweeps with labels that may repeat each other, and a ``by``."""
    names = rng.sample(["design", "alias", "day", "size", "loss"], rng.randint(1, 4))
    shape = rng.random()
    parts = []
    for part in range(rng.choice([2, 4])):
        first = rng.choice([0, 0, 4 * part])
        table = generated_sweep(random.Random(shape), range(first, first + 4))
        labels = {
            "design": "ab"[part % 2],
            "alias": "xy"[part % 2],
            "day": ["mon", "tue"][part // 2],
            "size": part % 2 + 2,
            "loss": part // 2 / 10,
        }
        parts.append(table.assign(**{name: labels[name] for name in names}))
    table = rng.choice(HABITS)(rng.choice(HABITS)(pd.concat(parts)))
    return table, rng.choice([None, None, "text", names[0]])


def plot(table, by):
    return plot_intervals(table, "nodes", "ms", by, Figure().subplots())


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("count", COUNTS)
@pytest.mark.parametrize("summarize", [intervals, plot])
def test_both_calls_that_a_refusal_gives_work(summarize, count):
    refusals = 0
    for seed in range(count):
        table, by = generated_join(random.Random(seed))
        summarize(table, by=[])
        try:
            summarize(table, by=by)
        except LabError as refusal:
            advice = str(refusal)
        else:
            continue
        refusals += 1

        summarize(table, by=literal_eval(re.search(r"by=(.*?) to keep", advice)[1]))
        if by:
            columns = literal_eval(re.search(r"columns=(.*?)\) to average", advice)[1])
            summarize(table.drop(columns=columns), by=by)
    assert refusals >= count / 4
