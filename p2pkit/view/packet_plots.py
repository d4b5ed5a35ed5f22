"""Plots of a capture's traffic volume: over time, by node, by pair and by layer.

Each returns the matplotlib axes passed as `ax`, or new ones, so a cell can set a title
that states its finding. Companion functions return the plotted numbers. All count wire
bytes, including headers, whereas `view.series` counts payloads. A `packets` argument
may be a capture, its table, or a subset of that table.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from p2pkit.calls.cost import Cost
from p2pkit.calls.summary import PARTS
from p2pkit.core import LocalProtocolError
from p2pkit.observe.capture.ledger import Ledger
from p2pkit.view.model.layout import natural_key
from p2pkit.view.model.picture import PART_COLORS
from p2pkit.view.plots import (
    BAR_STYLES,
    SENT_COLOR,
    axes_or_new,
    draw_rates,
    legend_beside,
)
from p2pkit.view.series import DEFAULT_BINS, Rates
from p2pkit.view.text import escape_mathtext

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes


LAYER_STYLES = (
    ("#31688e", ""), ("#c46a00", "//"), ("#b8c9d6", ".."), ("#777777", "xx"),
    ("#ffffff", "--"),
)  # fmt: skip
"""Color and hatching of each layer, in the order of `LAYERS`."""

DROPPED = "dropped before the wire"
DROPPED_STYLE = "#ffffff", "\\\\"

MAX_TICK_LABELS = 32
"""Maximum number of node names along an axis, to keep them legible."""


def bytes_per_second(
    packets: Any, step_s: float | None = None, ax: "Axes | None" = None
) -> "Axes":
    """Plot the bytes per second on the wire, by message type.

    `step_s` is the bin width, by default 1/50 of the duration.
    """
    ax = draw_rates(byte_rates(packets, step_s), axes_or_new(ax))
    ax.set(ylabel="bytes/s on the wire", title="Bytes per second by type")
    return ax


def overhead(ledgers: Mapping[str, Ledger | Cost], ax: "Axes | None" = None) -> "Axes":
    """Plot what the bytes on the wire were spent on, with a bar per measurement.

    `ledgers` maps each bar's label to a result of `measure_cost`, for its bytes by
    purpose and those that faults dropped; or to one of ``packets.ledger()``, for the
    bytes per useful byte, by layer.
    """
    parts = overheads(ledgers)
    ax = axes_or_new(ax)
    costs = [cost for cost in ledgers.values() if isinstance(cost, Cost)]
    if costs:
        labels = {part: part for part in (*PARTS, DROPPED)}
        hatches = (hatch for _, hatch in LAYER_STYLES)
        styles = tuple(zip(PART_COLORS.values(), hatches, strict=True))
        styles += (DROPPED_STYLE,)
        totals = list(map(_total_text, costs))
        has_drops = any(DROPPED in bar for bar in parts.values())
        unit = "bytes on the wire, and dropped" if has_drops else "bytes on the wire"
        ax.set(xlabel=unit, title="What the calls cost")
        ax.locator_params(axis="x", nbins=3)
        ax.xaxis.set_major_formatter("{x:,.0f}")
    else:
        labels = LAYERS
        styles = LAYER_STYLES
        totals = [f"{sum(bar.values()):.2f}" for bar in parts.values()]
        ax.set_xlabel("bytes on the wire for each byte that nodes said")
        ax.set_title("What a useful byte costs")
    left = dict.fromkeys(parts, 0.0)
    for (layer, label), (color, hatch) in zip(labels.items(), styles, strict=False):
        wide = [parts[name].get(layer, 0) for name in parts]
        if any(wide):
            ax.barh(
                list(parts),
                wide,
                left=list(left.values()),
                color=color,
                hatch=hatch,
                edgecolor="#333333",
                linewidth=0.6,
                height=0.6,
                label=label,
            )
        left = {name: left[name] + parts[name].get(layer, 0) for name in parts}
    for row, whole in enumerate(left.values()):
        ax.annotate(f" {totals[row]}", (whole, row), va="center", fontsize=9)
    room = 1.4 if costs else 1.22  # for the totals
    ax.set_xlim(0, room * max([1.0, *left.values()]))
    ax.invert_yaxis()
    legend_beside(ax)
    return ax


def _total_text(cost: Cost) -> str:
    bound = "≈ " if cost._total.is_estimate else ""
    bound = "≥ " if cost.is_lower_bound else bound
    return f"{bound}{cost.wire_bytes + cost._total.dropped_bytes:,}"


def node_traffic(packets: Any, ax: "Axes | None" = None) -> "Axes":
    """Draw what each node sent and received, in kB on the wire."""
    traffic = node_bytes(packets)
    ax = axes_or_new(ax)
    for side, (offset, style) in enumerate(zip((-0.2, 0.2), BAR_STYLES, strict=True)):
        heights = [
            sent_and_received[side] / 1000 for sent_and_received in traffic.values()
        ]
        ax.bar(np.arange(len(traffic)) + offset, heights, width=0.38, **style)
    _set_node_ticks(ax.set_xticks, list(traffic), rotation=90)
    ax.set_ylabel("kB on the wire")
    ax.set_title(f"Upload and download by node (n = {len(traffic):,})")
    legend_beside(ax)
    return ax


def sizes(packets: Any, ax: "Axes | None" = None) -> "Axes":
    """Plot a histogram of packet sizes."""
    counts = packet_sizes(packets)
    ax = axes_or_new(ax)
    whole = sum(counts.values())
    ax.hist(list(counts), bins=40, weights=list(counts.values()), color=SENT_COLOR)
    ax.set(xlabel="bytes of a packet on the wire", ylabel="packets")
    mean = sum(size * count for size, count in counts.items()) / max(whole, 1)
    ax.set_title(f"Sizes of packets (n = {whole:,}, mean {mean:.0f} bytes)")
    return ax


def talkers(packets: Any, most: int = 10, ax: "Axes | None" = None) -> "Axes":
    """Draw the `most` pairs that exchanged the most bytes, largest on top."""
    busiest = top_talkers(packets, most)
    ax = axes_or_new(ax)
    rows = range(len(busiest))
    ax.barh(rows, [size / 1000 for *_, size in busiest], color=SENT_COLOR, height=0.7)
    pairs = [escape_mathtext(f"{first} and {second}") for first, second, *_ in busiest]
    ax.set_yticks(list(rows), pairs)
    for row, (_, _, count, size) in zip(rows, busiest, strict=True):
        ax.annotate(f" {count:,}", (size / 1000, row), va="center", fontsize=8)
    ax.margins(x=0.12)  # leave space for the counts
    ax.invert_yaxis()
    ax.set_xlabel("kB on the wire, both ways; beside each bar its packets")
    ax.set_title("Who talks most")
    return ax


def matrix(packets: Any, ax: "Axes | None" = None) -> "Axes":
    """Draw the traffic matrix: a row per sender and a column per receiver."""
    traffic = who_to_whom(packets)
    ax = axes_or_new(ax)
    ax.set_title(f"Who talks to whom (n = {len(traffic):,})")
    if not len(traffic):
        return ax
    image = ax.imshow(traffic.to_numpy() / 1000, cmap="Blues", aspect="equal")
    names = [str(name) for name in traffic.index]
    _set_node_ticks(ax.set_xticks, names, rotation=90)
    _set_node_ticks(ax.set_yticks, names)
    ax.figure.colorbar(image, ax=ax, label="kB on the wire")
    ax.set(xlabel="to", ylabel="from")
    return ax


def _set_node_ticks(set_ticks: Any, names: list[str], rotation: int = 0) -> None:
    """Label an axis with node names, skipping some if there are too many."""
    step = -(-len(names) // MAX_TICK_LABELS) or 1
    places = list(range(0, len(names), step))
    labels = [escape_mathtext(name) for name in names[::step]]
    set_ticks(places, labels, rotation=rotation, fontsize=7)


# --- the data behind the plots --------------------------------------------------------

LAYERS = {
    "said": "what nodes said",
    "streams": "framing and repetition",
    "headers": "headers",
    "control": "openings, acknowledgments, endings",
    "others": "others",
}
"""The legend label of each category in a capture's byte breakdown."""


class NodeBytes(NamedTuple):
    """The wire bytes that one node sent and received."""

    up: int
    down: int


def table_of(packets: Any) -> "pd.DataFrame":
    """Return a capture's packet table; a table is returned unchanged."""
    table = packets.table() if hasattr(packets, "table") else packets
    if not hasattr(table, "columns") or "wire_bytes" not in table.columns:
        reason = (
            f"expected captured packets, got {type(packets).__name__}: pass the "
            "result of cluster.capture(), or its table()"
        )
        raise LocalProtocolError(reason)
    packet_table: pd.DataFrame = table
    return packet_table


def byte_rates(packets: Any, step_s: float | None = None) -> Rates:
    """Return the bytes per second on the wire, by message type.

    TCP packets are labeled by function: ``tcp data``, ``tcp ack``, ... `step_s` is the
    bin width, by default 1/50 of the duration.
    """
    table = table_of(packets)
    if not len(table):
        return Rates([], {})
    first_s = float(table.at_s.min())
    wide_s = (float(table.at_s.max()) - first_s) or 1e-3
    step_s = step_s or wide_s / DEFAULT_BINS
    steps = int(wide_s / step_s) + 1
    place = np.minimum(((table.at_s - first_s) / step_s).astype(int), steps - 1)
    kinds = kinds_of(table)
    rows = {}
    for kind in kinds.unique():
        mine = kinds == kind
        row = np.bincount(place[mine], table.wire_bytes[mine] / step_s, minlength=steps)
        rows[str(kind)] = row.tolist()
    edges_s = [first_s + i * step_s for i in range(steps + 1)]
    return Rates(edges_s, dict(sorted(rows.items(), key=lambda row: -sum(row[1]))))


def kinds_of(table: "pd.DataFrame") -> "pd.Series[Any]":
    """Return each packet's legend label: its message type or its TCP function."""
    types = table.type.astype(str)
    protocols = table.protocol.astype(str)
    is_tcp = protocols == "tcp"
    names: pd.Series[Any] = types.where(~is_tcp, "tcp " + types)
    return names.where(names != "", protocols)


def node_bytes(packets: Any) -> dict[str, NodeBytes]:
    """Return what each node sent and received, in bytes on the wire, by name."""
    table = table_of(packets)
    up = table.groupby("source", observed=True).wire_bytes.sum()
    down = table.groupby("destination", observed=True).wire_bytes.sum()
    names = sorted({*up.index, *down.index}, key=natural_key)
    return {str(x): NodeBytes(int(up.get(x, 0)), int(down.get(x, 0))) for x in names}


def packet_sizes(packets: Any) -> dict[int, int]:
    """Return the number of packets of each size on the wire."""
    sizes, counts = np.unique(table_of(packets).wire_bytes, return_counts=True)
    return dict(zip(sizes.tolist(), counts.tolist(), strict=True))


def top_talkers(packets: Any, most: int = 10) -> list[tuple[str, str, int, int]]:
    """Return the `most` busiest pairs as (name, name, packets, bytes), both ways."""
    table = table_of(packets)
    groups = table.groupby(["source", "destination"], observed=True).wire_bytes
    sums = groups.agg(["size", "sum"]).reset_index()
    totals: dict[tuple[str, str], list[int]] = {}
    for source, to, count, size in sums.itertuples(index=False):
        first, second = sorted((str(source), str(to)), key=natural_key)
        pair = totals.setdefault((first, second), [0, 0])
        pair[0] += int(count)
        pair[1] += int(size)
    ordered = sorted(
        totals.items(), key=lambda pair_total: (-pair_total[1][1], pair_total[0])
    )
    return [(*pair, count, size) for pair, (count, size) in ordered[:most]]


def who_to_whom(packets: Any) -> "pd.DataFrame":
    """Return the bytes from each node (row) to each node (column)."""
    table = table_of(packets)
    ends = {*table.source.unique(), *table.destination.unique()}
    names = sorted(ends, key=natural_key)
    sums = table.pivot_table(
        index="source",
        columns="destination",
        values="wire_bytes",
        aggfunc="sum",
        observed=True,
        fill_value=0,
    )
    traffic: pd.DataFrame = sums.reindex(index=names, columns=names, fill_value=0)
    return traffic.astype("int64")


def overheads(ledgers: Mapping[str, Ledger | Cost]) -> dict[str, dict[str, float]]:
    """Return the wire bytes per useful byte, by layer, for several captures.

    Useful bytes are the payload according to the nodes' counters, even if it never
    reached the wire. A capture's parts add up to its wire bytes per payload byte.
    For results of `measure_cost`, it returns their bytes by purpose, and any that were
    dropped.
    """
    if len({isinstance(ledger, Cost) for ledger in ledgers.values()}) > 1:
        reason = "costs and ledgers have different units: give cost.packets.ledger()"
        raise LocalProtocolError(reason)
    by_capture: dict[str, dict[str, float]] = {}
    for name, ledger in ledgers.items():
        if isinstance(ledger, Cost):
            by_capture[name] = dict(ledger.parts)
            if dropped_bytes := ledger._total.dropped_bytes:
                by_capture[name][DROPPED] = dropped_bytes
            continue
        useful = ledger.said_bytes or 1
        payload = useful + ledger.group_bytes("before the wire")
        parts = {group: ledger.group_bytes(group) / useful for group in LAYERS}
        by_capture[name] = {**parts, "said": payload / useful}
    return by_capture
