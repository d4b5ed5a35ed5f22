"""Lecture figures: k-buckets, the timeline of a lookup, and curves over many seeds.

Each function returns the matplotlib axes passed as `ax`, or new ones. Colors also
differ in lightness, and important distinctions also use hatching, dashes or markers, so
the figures work in grayscale print.
"""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from p2pkit.core import Finished, Id, Step, short
from p2pkit.core.libraries import load
from p2pkit.observe.paths import ANSWERED
from p2pkit.observe.snapshot import NodeSnapshot
from p2pkit.view.figures import KNOWN_COLOR, LINES, RANGE_COLOR, UNKNOWN_COLOR, axes
from p2pkit.view.model.picture import FAILED_COLOR, HOP_COLORS
from p2pkit.view.text import escape_mathtext

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes

MIN_BAR_FRACTION = 0.006
"""Minimum bar length as a fraction of the timeline: about two pixels in print."""


def buckets(
    node: NodeSnapshot, others: Iterable[int], ax: "Axes | None" = None
) -> "Axes":
    """Draw a node's routing table: the id range and contacts of each k-bucket.

    Each row is a bucket, the farthest on top; the x axis is the id space from 0 to 1. A
    dot is an existing node, dark if the bucket holds it. `node` is a Kademlia node from
    ``cluster.snapshot(details=True)``; `others` are the ids of all nodes. As in the
    paper, bucket i covers the distances from ``2**i`` up to ``2**(i + 1)``.
    """
    details = node.details or {}
    space = 2 ** int(details["id_bits"])
    rows = sorted(details["buckets"], key=lambda bucket: bucket["low"] - bucket["high"])
    ids = [node_id / space for node_id in others if node_id != node.id]
    ax = ax or axes(height=0.9 + 0.42 * len(rows))
    for number, row in enumerate(rows):
        low, high = row["low"] / space, row["high"] / space
        held = sorted({int(Id.parse(contact)) / space for contact in row["contacts"]})
        inside = [position for position in ids if low <= position < high]
        free = [position for position in inside if position not in held]
        ax.barh(
            number,
            high - low,
            left=low,
            height=0.66,
            color=RANGE_COLOR,
            edgecolor="#8898aa",
            linewidth=0.8,
        )
        ax.plot(free, [number] * len(free), "o", color=UNKNOWN_COLOR, markersize=4)
        ax.plot(held, [number] * len(held), "o", color=KNOWN_COLOR, markersize=5)
        full = ", full" if len(held) == int(details["k"]) else ""
        label = f"holds {len(held)} of {len(inside)}{full}"
        ax.annotate(label, (1.02, number), va="center", fontsize=9)
    ax.axvline(node.id / space, color="#cc3311", linewidth=1.5, zorder=0)
    ax.set_ylim(len(rows) - 0.4, -0.9)
    ax.set_yticks(range(len(rows)), [_bucket_label(row, node.id) for row in rows])
    ax.set_xlim(0, 1.24)
    ax.set_xticks([0, 0.25, 0.5, 0.75, 1], ["0", "¼", "½", "¾", "1"])
    ax.set_xlabel("place in the id space, as a fraction of it")
    here = f" {escape_mathtext(node.name)} is here"
    ax.annotate(here, (node.id / space, -0.6), color="#cc3311")
    ax.spines[["top", "right", "left"]].set_visible(False)
    ax.tick_params(left=False)
    return ax


def _bucket_label(bucket: Mapping[str, int], own_id: int) -> str:
    bits = (bucket["high"] - bucket["low"]).bit_length() - 1
    if not bucket["low"] <= own_id < bucket["high"]:
        return f"bucket {bits}"
    # The range around the node's own id stands for all nearer buckets.
    return {0: "own id", 1: "bucket 0"}.get(bits, f"buckets 0-{bits - 1}")


def timeline(
    finished: Finished, named: Mapping[int, str] | None = None, ax: "Axes | None" = None
) -> "Axes":
    """Draw an operation's requests over time, from top to bottom in the order sent.

    A bar runs from request to response and is colored by hop, as in the overlay
    picture; unanswered requests are hatched gray. Very short bars are lengthened to
    stay visible. Each is labeled with the peer's name and its distance from the target
    (the bit length of the XOR distance). `named` maps ids to names, as returned by
    `observe.paths.names`.
    """
    ax = ax or axes(height=1.1 + 0.24 * len(finished.steps))
    ends_s = [step.ended_s for step in finished.steps]
    whole_ms = (max(ends_s, default=0.0) - finished.began_s) * 1000
    for number, step in enumerate(finished.steps):
        begin_ms = (step.asked_s - finished.began_s) * 1000
        took_ms = max((step.ended_s - step.asked_s) * 1000, MIN_BAR_FRACTION * whole_ms)
        ax.barh(number, took_ms, left=begin_ms, height=0.62, **_bar_style(step))
        bits = (step.peer ^ finished.target).bit_length()
        name = (named or {}).get(step.peer, short(step.peer))
        label = f"  {escape_mathtext(name)}, hop {step.hop}, {bits} bits"
        ax.annotate(label, (begin_ms + took_ms, number), va="center", fontsize=8)
    ax.set(ylim=(len(finished.steps) - 0.3, -0.7), yticks=[])
    ax.set_ylabel("requests, in order of asking")
    ax.set_xlabel("milliseconds since the lookup began")
    ax.set_xlim(0, ax.get_xlim()[1] * 1.3)
    ax.spines[["top", "right"]].set_visible(False)
    _add_bar_legend(ax, finished.steps)
    return ax


def _bar_style(step: Step) -> dict[str, Any]:
    if step.outcome != ANSWERED:
        return {"facecolor": "#ffffff", "edgecolor": FAILED_COLOR, "hatch": "////"}
    color = HOP_COLORS[min(max(step.hop, 1), len(HOP_COLORS)) - 1]
    return {"facecolor": color, "edgecolor": "#ffffff", "linewidth": 0.3}


def _add_bar_legend(ax: Axes, steps: Iterable[Step]) -> None:
    """Add a legend of the hop colors, and of the hatching for unanswered requests."""
    kinds = {
        f"hop {step.hop}" if step.outcome == ANSWERED else "hatched = no answer": step
        for step in steps
    }
    patch = load("matplotlib.patches", "view").Patch
    marks = [patch(label=kind, **_bar_style(kinds[kind])) for kind in sorted(kinds)]
    # Put the legend below the axes: inside, it could cover bars and names.
    height_pt = ax.get_window_extent().height / ax.figure.dpi * 72
    ax.legend(
        handles=marks,
        ncols=len(marks),
        frameon=False,
        fontsize=8,
        loc="upper right",
        bbox_to_anchor=(1, -31 / height_pt),
        borderpad=0,
    )


def curve(
    table: "pd.DataFrame",
    x: str,
    y: str,
    label: str = "",
    mean: bool = False,
    log: bool = False,
    ax: "Axes | None" = None,
) -> "Axes":
    """Plot a measurement against `x`: a pale dot per seed, and a line through them.

    Parameters
    ----------
    table : pandas.DataFrame
        The result of `classroom.sweep`: one row per lookup, with a column ``seed``.
    x, y : str
        Columns. A dot is the median of `y` over the lookups of one seed, the line the
        median of the dots; with `mean`, means take the place of both medians.
    log : bool
        Whether the x axis is logarithmic; its title should say so.
    label : str
        The legend entry, for axes with several curves.
    """
    ax = ax or axes()
    color, marker, dashes = LINES[len(ax.lines) // 2 % len(LINES)]
    middle = "mean" if mean else "median"
    dots = table.groupby([x, "seed"])[y].agg(middle).reset_index()
    line = dots.groupby(x)[y].agg(middle)
    ax.plot(dots[x], dots[y], marker, color=color, alpha=0.25, markersize=5)
    ax.plot(
        line.index,
        line,
        color=color,
        marker=marker,
        linestyle=dashes,
        label=label or None,
    )
    if log:
        ax.set_xscale("log")
        ax.minorticks_off()
    ax.set_xticks(list(line.index), [f"{tick:.4g}" for tick in line.index])
    if label:
        ax.legend(frameon=False)
    ax.spines[["top", "right"]].set_visible(False)
    return ax
