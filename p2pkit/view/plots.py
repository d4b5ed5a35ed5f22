"""One-line plots for the figures that every lecture needs.

Each returns the matplotlib axes passed as `ax`, or new ones, so a cell can set a title
that states its finding. `view.series` returns the same data without matplotlib. Lines
differ in dashes as well as color, and legends are placed beside the axes.
"""

import statistics
from collections import Counter
from collections.abc import Iterable, Iterator
from math import isnan
from typing import TYPE_CHECKING, Any, TypeGuard

from p2pkit.core import Counters, LocalProtocolError, Record, validate
from p2pkit.core.libraries import load as load_module
from p2pkit.core.trace import Trace
from p2pkit.observe.paths import operations, result_hops
from p2pkit.view import series
from p2pkit.view.model.picture import MESSAGE_COLORS, message_colors
from p2pkit.view.text import escape_mathtext

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes

    from p2pkit.calls.cost import Cost

SENT_COLOR = "#31688e"
RECEIVED_COLOR = "#b8c9d6"
BAR_STYLES: tuple[dict[str, Any], ...] = (
    {"label": "sent", "color": SENT_COLOR},
    {"label": "received", "color": RECEIVED_COLOR, "edgecolor": "#333", "hatch": "//"},
)
DASHES = ("-", "--", "-.", ":")
MAX_CURVES = len(MESSAGE_COLORS)
"""Maximum number of curves; the least frequent message types are summed into one."""


def hops(
    trace: "Cost | pd.DataFrame | Trace",
    verb: str | None = None,
    ax: "Axes | None" = None,
) -> "Axes":
    """Draw the hops to the node that gave each call's result, as a histogram.

    `trace` is a result of `measure_cost`, rows of its table, or a cluster's trace. With
    a `verb`, such as ``get``, only the calls of that method count. The title says how
    many are left out, because they have no result or its source is unknown.

    Raises
    ------
    LocalProtocolError
        If a trace does not know the hops, as when nodes pass a query on.
    """
    if _is_trace(trace):
        values = result_hops(trace, verb)
    else:
        values = _column(trace, verb, "result_hops")
    counts = Counter(int(value) for value in values if value is not None)
    ax = axes_or_new(ax)
    ax.bar(list(counts), list(counts.values()), color=SENT_COLOR, width=0.8)
    ticker = load_module("matplotlib.ticker", "view")
    for axis in (ax.xaxis, ax.yaxis):
        axis.set_major_locator(ticker.MaxNLocator(integer=True, min_n_ticks=1))
    ax.set(xlabel="hops to the node that gave the result", ylabel=_calls_label(verb))
    left_out = len(values) - counts.total()
    remark = (
        f"; {left_out:,} left out: no result, or no known source" if left_out else ""
    )
    ax.set_title(f"Hops (n = {counts.total():,}{remark})")
    if left_out and not counts:
        advice = "For how far these calls went, use measure_cost, and then\n"
        advice += "cost.calls().hops.plot.hist()"
        ax.text(0.5, 0.5, advice, ha="center", va="center", transform=ax.transAxes)
    return ax


def _is_trace(source: object) -> TypeGuard[Iterable[Record]]:
    if isinstance(source, list | tuple):
        return all(isinstance(item, Record) for item in source)
    return isinstance(source, Trace | Iterator)


def _column(source: Any, verb: str | None, name: str) -> list[Any]:
    """Return a column of `Cost.calls` for the calls of a method; None if missing."""
    table = source.calls() if hasattr(type(source), "calls") else source
    if not {"method", name} <= set(getattr(table, "columns", ())):
        reason = (
            f"cannot plot a {type(source).__name__}: give one result of measure_cost, "
            "rows of its calls(), or cluster.trace"
        )
        raise LocalProtocolError(reason)
    methods = sorted(set(table.method))
    wanted = f"verb must be a method that the block has called ({', '.join(methods)})"
    validate(verb in (None, *methods), wanted, verb, LocalProtocolError)
    values = table[name] if verb is None else table[name][table.method == verb]
    return [None if isnan(value) else value for value in values]


def _calls_label(verb: str | None) -> str:
    return f"calls of {verb}" if verb else "calls"


def latency(
    trace: "Cost | pd.DataFrame | Trace",
    verb: str | None = None,
    ax: "Axes | None" = None,
) -> "Axes":
    """Draw how long the calls took to return, in milliseconds, as a histogram.

    A line marks the median. `trace` and `verb` are as for `hops`.
    """
    if _is_trace(trace):
        took = sorted(float(row["took_ms"]) for row in operations(trace, verb))
    else:
        times_s = _column(trace, verb, "took_s")
        took = sorted(1000 * took_s for took_s in times_s if took_s is not None)
    took = [round(took_ms, 6) for took_ms in took]  # no bins fit in a rounding error
    ax = axes_or_new(ax)
    ax.hist(took, bins=min(40, max(5, len(took) // 5)), color=SENT_COLOR)
    if took:
        median = statistics.median(took)
        ax.axvline(median, color="#000000", linestyle="--")
        top = ax.get_ylim()[1]
        ax.set_ylim(0, top * 1.15)  # leave space for the label above the bars
        ax.annotate(f" median {median:.3g} ms", (median, top * 1.05))
    ax.set(xlabel="milliseconds", ylabel=_calls_label(verb))
    ax.set_title(f"Latency (n = {len(took):,})")
    return ax


def bytes_by_message(counters: Counters, ax: "Axes | None" = None) -> "Axes":
    """Draw the payload bytes sent and received, by type of message, largest on top.

    `counters` are one node's, or ``cluster.snapshot().totals()``.
    """
    up = Counter({name: tally.payload_bytes for name, tally in counters.sent.items()})
    down = Counter(
        {name: tally.payload_bytes for name, tally in counters.received.items()}
    )
    names = sorted({*up, *down}, key=lambda name: (up[name], name))
    ax = axes_or_new(ax)
    rows = range(len(names))
    for offset, sizes, style in zip((0.2, -0.2), (up, down), BAR_STYLES, strict=True):
        widths = [sizes[name] / 1000 for name in names]
        ax.barh([row + offset for row in rows], widths, height=0.38, **style)
    ax.set_yticks(list(rows), list(map(escape_mathtext, names)))
    ax.set_xlabel("payload in kB (headers not counted)")
    ax.set_title("Bytes by type of message")
    legend_beside(ax)
    return ax


def traffic(
    source: Any,
    what: str = "messages",
    step_s: float | None = None,
    ax: "Axes | None" = None,
) -> "Axes":
    """Plot the sending rate by message type; see `series.rates`."""
    ax = draw_rates(series.rates(source, what, step_s), axes_or_new(ax))
    unit = "messages/s" if what == "messages" else "payload bytes/s"
    ax.set(ylabel=unit, title=f"{what.capitalize()} per second by type")
    return ax


def draw_rates(rates: series.Rates, ax: "Axes") -> "Axes":
    """Plot rates over time, as one step curve per type."""
    edges_s, by_kind = rates
    curves = _limit_curves(by_kind)
    colors = message_colors(curves)
    for number, (kind, row) in enumerate(curves.items()):
        ax.stairs(
            row,
            edges_s,
            baseline=None,
            label=escape_mathtext(kind),
            linewidth=1.6,
            color=colors[kind],
            linestyle=DASHES[number % len(DASHES)],
        )
    ax.set_ylim(bottom=0)
    ax.locator_params(axis="x", nbins=6)  # times within a burst have many digits
    ax.set_xlabel("seconds of the run")
    if by_kind:
        legend_beside(ax)
    return ax


def _limit_curves(by_kind: dict[str, list[float]]) -> dict[str, list[float]]:
    if len(by_kind) <= MAX_CURVES:
        return by_kind
    rows = list(by_kind.items())
    others = (row for _, row in rows[MAX_CURVES - 1 :])
    rest = [sum(parts) for parts in zip(*others, strict=True)]
    name = f"{len(rows) - MAX_CURVES + 1} others"
    return {**dict(rows[: MAX_CURVES - 1]), name: rest}


def coverage(
    trace: Iterable[Record],
    news: Any,
    nodes: int | None = None,
    label: str = "",
    ax: "Axes | None" = None,
) -> "Axes":
    """Plot how many nodes have received a message, over time.

    `trace` and `news` are as for `series.coverage`. `nodes`, the total, is drawn as a
    line. `label` names the curve in the legend.
    """
    steps = series.coverage(trace, news)
    ax = axes_or_new(ax)
    number = sum(line.get_drawstyle() == "steps-post" for line in ax.lines)
    begin_s = steps[0][0]
    ax.step(
        [at_s - begin_s for at_s, _ in steps],
        [count for _, count in steps],
        where="post",
        color=MESSAGE_COLORS[number % MAX_CURVES],
        label=label or None,
        linestyle=DASHES[number % len(DASHES)],
    )
    if nodes is not None:
        ax.axhline(nodes, color="#888888", linestyle=":", linewidth=1)
        ax.annotate(f"all {nodes:,}", (0, nodes), va="bottom", color="#555555")
        ax.set_ylim(0, nodes * 1.12)
    ax.set(xlabel="seconds since it began", ylabel="nodes that know")
    ax.set_title(f"Coverage ({steps[-1][1]:,} nodes reached)")
    if label:
        legend_beside(ax)
    return ax


def degrees(overlay: Any, log: bool = False, ax: "Axes | None" = None) -> "Axes":
    """Plot the degree distribution.

    `overlay` is a cluster, snapshot, scene or graph; links are treated as undirected.
    With `log` both axes are logarithmic, so a power law is a straight line.
    """
    distribution = series.degrees(overlay)
    ax = axes_or_new(ax)
    if log:
        points = [(degree, count) for degree, count in distribution.items() if degree]
        ax.loglog(*zip(*points, strict=True), "o", color=SENT_COLOR)
    else:
        ax.bar(
            list(distribution), list(distribution.values()), color=SENT_COLOR, width=0.8
        )
        ticker = load_module("matplotlib.ticker", "view")
        for axis in (ax.xaxis, ax.yaxis):
            axis.set_major_locator(ticker.MaxNLocator(integer=True))
    scale = " (logarithmic)" if log else ""
    ax.set(xlabel=f"neighbors{scale}", ylabel=f"nodes{scale}")
    count = sum(distribution.values())
    mean = sum(degree * nodes for degree, nodes in distribution.items()) / max(count, 1)
    ax.set_title(f"Degrees (n = {count:,}, mean {mean:.3g})")
    return ax


def load(
    overlay: Any, by: str = "load", how: str = "bars", ax: "Axes | None" = None
) -> "Axes":
    """Plot the distribution of load over the nodes.

    Parameters
    ----------
    overlay : Cluster, Snapshot or Scene
        The nodes to measure.
    by : str
        ``load`` (messages), ``traffic`` (bytes), ``degree`` or ``in-degree``.
    how : {"bars", "lorenz", "cdf"}
        One bar per node, busiest first; the Lorenz curve with the Gini coefficient;
        or the cumulative distribution function.

    Raises
    ------
    LocalProtocolError
        If `how` or `by` is unknown.
    """
    painters = {"bars": _load_bars, "lorenz": _load_lorenz, "cdf": _load_cdf}
    if how not in painters:
        reason = f"load is drawn as {', '.join(painters)}, not as {how!r}"
        raise LocalProtocolError(reason)
    values = list(series.loads(overlay, by).values())
    ax = axes_or_new(ax)
    painters[how](ax, values, series.said_of(by))
    return ax


def _load_bars(ax: Axes, values: list[float], label: str) -> None:
    ax.bar(range(1, len(values) + 1), values, color=SENT_COLOR, width=0.85)
    mean = sum(values) / max(len(values), 1)
    ax.axhline(mean, color="#000000", linestyle="--", linewidth=1)
    ax.annotate(
        "mean ", (1, mean), xycoords=("axes fraction", "data"), ha="right", va="bottom"
    )
    ax.set(xlabel="nodes, the busiest first", ylabel=label)
    ax.set_title(f"Load per node (n = {len(values):,})")


def _load_lorenz(ax: Axes, values: list[float], label: str) -> None:
    points = series.lorenz(values)
    ax.plot(*zip(*points, strict=True), color=SENT_COLOR, label="these nodes")
    ax.plot((0, 1), (0, 1), color="#888888", linestyle=":", label="all alike")
    ax.set_xlabel("share of the nodes, the idlest first")
    ax.set_ylabel(f"share of all {label}")
    ax.set_title(f"Load shared (n = {len(values):,}, Gini {series.gini(values):.2f})")
    legend_beside(ax)


def _load_cdf(ax: Axes, values: list[float], label: str) -> None:
    ax.ecdf(values, color=SENT_COLOR)
    ax.set(xlabel=f"{label}, at most", ylabel="share of the nodes")
    ax.set_title(f"Load per node (n = {len(values):,})")


def legend_beside(ax: "Axes") -> None:
    """Put the legend to the right of the axes."""
    # Inside the axes it could cover data in any corner.
    ax.legend(frameon=False, loc="upper left", bbox_to_anchor=(1.0, 1.0), fontsize=9)


def axes_or_new(ax: "Axes | None") -> "Axes":
    """Return the axes to draw on: those given, or new ones."""
    if ax is not None:
        return ax
    pyplot = load_module("matplotlib.pyplot", "view")
    new: Axes = pyplot.subplots(figsize=(6, 3.2), layout="constrained")[1]
    return new
