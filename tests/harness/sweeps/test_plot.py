"""The figure of a sweep: panels, colors, scales, marks and the legend."""

from itertools import product

import numpy as np
import pandas as pd
import pytest
from matplotlib import pyplot
from matplotlib.colors import to_rgb
from matplotlib.figure import Figure

from p2pkit.core import LabError
from p2pkit.harness import plot_intervals

DESIGNS = ["flood", "walk", "gossip", "DHT"]
COLUMNS = ["hops", "messages"]


@pytest.fixture(autouse=True)
def _close_figures():
    yield
    pyplot.close("all")


def comparison(designs=DESIGNS, **more):
    """Return a table with two calls for each cell."""
    grid = {"design": designs, "nodes": [8, 16, 32], "loss": [0, 0.1], **more}
    cells = product(*grid.values(), range(3), range(2))
    table = pd.DataFrame(cells, columns=[*grid, "seed", "node"])
    rank = table.design.map(designs.index)
    return table.assign(
        hops=10 + rank + table.seed + 10 * table.loss,
        messages=table.nodes * 5.0**rank + table.seed,
        took_s=table.seed**4,
        is_lower_bound=False,
    )


def lines_of(panel):
    return {bars.get_label(): bars.lines[0] for bars in panel.containers}


def marks_of(panel):
    marks = [line for line in panel.lines if line.get_linestyle() == "None"]
    return [line.get_xydata().tolist() for line in marks if line.get_marker() != "_"]


def test_a_design_has_one_color_in_all_panels_and_other_parameters_rows_and_dashes():
    table = comparison(carrier=["virtual", "real"])

    panels = plot_intervals(table, "nodes", COLUMNS, by="design").figure.axes

    assert [panel.get_title() for panel in panels[:2]] == COLUMNS
    assert [panel.get_ylabel() for panel in panels[::2]] == ["loss = 0", "loss = 0.1"]
    assert list(lines_of(panels[0])["walk, real"].get_ydata()) == [12] * 3
    assert list(lines_of(panels[2])["walk, real"].get_ydata()) == [13] * 3
    lines = [(k.split(", "), v) for p in panels for k, v in lines_of(p).items()]
    colors = {(design, line.get_color()) for (design, _), line in lines}
    dashes = {(carrier, line.get_linestyle()) for (_, carrier), line in lines}
    assert len(colors) == len({color for _, color in colors}) == 4
    assert dashes == {("virtual", "-"), ("real", "--")}


@pytest.mark.parametrize("y", ["hops", COLUMNS])
@pytest.mark.parametrize("count", [4, 11])
def test_one_legend_lies_on_the_slide_and_outside_the_data(y, count):
    designs = [f"design number {number}" for number in range(count)]
    first = plot_intervals(comparison(designs), "nodes", y, by="design")
    figure = first.figure
    figure.draw_without_rendering()

    [legend] = figure.legends + [p.get_legend() for p in figure.axes if p.get_legend()]
    box = legend.get_window_extent()

    assert tuple(figure.bbox.size) == (1280, 720)
    assert all(figure.bbox.contains(*corner) for corner in box.corners())
    assert not box.count_overlaps([panel.bbox for panel in figure.axes])
    assert len({line.get_color() for line in lines_of(first).values()}) == count


def test_only_values_that_span_orders_of_magnitude_get_a_logarithmic_axis():
    table = comparison()
    table["lost"] = table.messages * table.loss

    panels = plot_intervals(table, "nodes", [*COLUMNS, "lost"]).figure.axes

    assert [panel.get_yscale() for panel in panels[:3]] == ["linear", "log", "symlog"]
    assert [tick.get_text() for tick in panels[3].get_xticklabels()] == [
        "8",
        "16",
        "32",
    ]


@pytest.mark.parametrize("shift", [0, -1])
def test_an_interval_goes_below_zero_only_if_a_value_does(shift):
    table = comparison()
    table["took_s"] += shift

    bars = plot_intervals(table, "nodes", "took_s").containers[0].lines[2][0]

    assert np.sign(np.array(bars.get_segments())[:, :, 1].min()) == shift


def test_means_of_lower_bounds_and_over_missing_values_are_marked():
    table = comparison()
    table.loc[0, "is_lower_bound"] = True
    table.loc[len(table) - 1, "took_s"] = np.nan

    figure = plot_intervals(table, "nodes", ["hops", "took_s"]).figure

    assert list(map(marks_of, figure.axes)) == [
        [[[8, 11]]],
        [],
        [],
        [[[32, pytest.approx(17 / 3)]]],
    ]
    *_, bound, missing = (text.get_text() for text in figure.legends[0].get_texts())
    assert "at least" in bound
    assert "no value" in missing


def test_a_second_call_on_the_same_axes_adds_colors_and_keeps_the_legend():
    ax = Figure().subplots()
    ax.plot([8, 32], [1, 2], label="theory")

    for designs in DESIGNS[:2], DESIGNS[2:]:
        plot_intervals(comparison(designs).query("loss == 0"), "nodes", "hops", ax=ax)

    assert len({line.get_color() for line in lines_of(ax).values()}) == 4
    assert [t.get_text() for t in ax.get_legend().get_texts()] == ["theory", *DESIGNS]
    assert ax.get_xscale() == "linear"


def test_categories_are_not_joined_and_a_further_parameter_fills_the_markers():
    panel = plot_intervals(comparison(), "design", "hops", by="nodes")

    lines = lines_of(panel).values()

    assert {line.get_linestyle() for line in lines} == {"None"}
    assert len({(line.get_color(), line.get_fillstyle()) for line in lines}) == 6


@pytest.mark.parametrize("x", ["nodes", "carrier"])
def test_equal_designs_lie_side_by_side_with_their_bars(x):
    table = comparison(carrier=["virtual", "real"]).assign(hops=lambda rows: rows.seed)
    panel = plot_intervals(table[["design", x, "seed", "hops"]], x, "hops")
    panel.figure.draw_without_rendering()

    places = []
    for line, _, [bars] in panel.containers:
        points = line.get_transform().transform(line.get_xydata())
        bar = bars.get_transform().transform(bars.get_segments()[0])
        assert bar[0, 0] == pytest.approx(points[0, 0])
        assert all(panel.bbox.contains(*point) for point in points)
        places.append(points[0, 0])

    assert np.diff(places).min() > 10


@pytest.mark.parametrize("sizes", [(2, 4, 16), (0, 1, 20), (100, 101, 200)])
@pytest.mark.parametrize("y", ["hops", COLUMNS])
def test_points_lie_close_to_their_value_of_a_parameter(sizes, y):
    panel = plot_intervals(comparison(nodes=sizes), "nodes", y)
    panel.figure.draw_without_rendering()

    true = panel.transData.transform([(size, 1) for size in sizes])[:, 0]
    for line in lines_of(panel).values():
        drawn = line.get_transform().transform(line.get_xydata())[:, 0]
        assert abs(drawn - true).max() < np.diff(true).min() / 4


@pytest.mark.parametrize("by", [None, "design", ["design", "loss"]])
def test_a_line_follows_one_parameter_if_x_is_a_measurement(by):
    table = comparison(["flood", "walk"]).assign(share=lambda rows: rows.nodes / 64)

    lines = lines_of(plot_intervals(table, "share", "hops", by))

    assert {label: list(line.get_ydata()) for label, line in lines.items()} == {
        "flood, loss = 0": [11] * 3,
        "flood, loss = 0.1": [12] * 3,
        "walk, loss = 0": [12] * 3,
        "walk, loss = 0.1": [13] * 3,
    }


def test_the_line_of_each_design_may_follow_its_own_parameter():
    settings = [{"dht": "Chord", "period_s": period_s} for period_s in (1, 2)]
    settings += [{"dht": "Kademlia", "alpha": alpha} for alpha in (3, 4)]
    table = pd.DataFrame(settings).merge(pd.Series(range(3), name="seed"), how="cross")
    table = table.assign(cost=table.period_s.fillna(table.alpha), ms=table.seed)

    lines = lines_of(plot_intervals(table, "cost", "ms", by="dht"))

    xs = {label: list(line.get_xdata()) for label, line in lines.items()}
    assert xs == {"Chord": [1, 2], "Kademlia": [3, 4]}


@pytest.mark.parametrize("count", [8, 11])
def test_all_lines_and_marks_stand_out_in_the_dark_style(count):
    table = comparison(list(map(str, range(count)))).assign(is_lower_bound=True)

    with pyplot.style.context("dark_background"):
        panel = plot_intervals(table, "nodes", "hops")

    for line in *panel.lines, *panel.get_legend().get_lines():
        assert max(to_rgb(line.get_color())) > 0.5


@pytest.mark.parametrize("y", [[], ["hops", "hosp"], "design", None])
def test_rejects_what_is_no_measurement(y):
    with pytest.raises(LabError, match=r"y must be one of .*'hops'"):
        plot_intervals(comparison(), "nodes", y)


def test_rejects_a_table_without_rows():
    with pytest.raises(LabError, match="at least one row"):
        plot_intervals(comparison().query("nodes == 7"), "nodes", "hops")


def test_rejects_several_measurements_for_one_pair_of_axes():
    with pytest.raises(LabError, match="one measurement"):
        plot_intervals(comparison(), "nodes", COLUMNS, ax=Figure().subplots())


@pytest.mark.filterwarnings("error")
def test_a_single_panel_takes_tight_layout_and_keeps_its_legend_inside():
    panel = plot_intervals(comparison(), "nodes", "hops")

    pyplot.tight_layout()
    panel.figure.canvas.draw()

    assert panel.figure.bbox.contains(*panel.get_legend().get_window_extent().max)
