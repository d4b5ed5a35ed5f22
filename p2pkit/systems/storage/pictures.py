"""Plots of storage systems: fragment placement, redundancy and version history.

Each returns matplotlib's axes, those given as `ax` or new ones.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from p2pkit.core import short
from p2pkit.systems.storage.fragments import fragments_left, placement
from p2pkit.view.figures import KNOWN_COLOR, RANGE_COLOR, UNKNOWN_COLOR, axes
from p2pkit.view.text import escape_mathtext

if TYPE_CHECKING:
    from matplotlib.axes import Axes

    from p2pkit.systems.storage.dynamo import Reading

PARITY, LOST = "#f2c078", "#cc3311"
CENTERED: dict[str, Any] = {"ha": "center", "va": "center"}
MAX_ROWS = 40
MAX_VALUE_CHARS = 24
"""Maximum characters of a value shown in a box."""


def fragments(cluster: Any, ax: Axes | None = None) -> Axes:
    """Draw the fragments of a `Storage`: a row per value, a column per node.

    Dark squares are the data itself, light ones parity; hatched nodes are down.
    """
    k, n, left = cluster.config.k, cluster.config.n, fragments_left(cluster)
    rows = list(placement(cluster).items())[:MAX_ROWS]
    columns = {node.name: x for x, node in enumerate(cluster)}
    ax = ax or axes(max(7.0, 0.3 * len(columns)), 0.8 + 0.32 * len(rows))
    for x, node in enumerate(cluster):
        if node.state != "alive":
            ax.axvspan(
                x - 0.5, x + 0.5, fc=RANGE_COLOR, ec=UNKNOWN_COLOR, hatch="//", lw=0
            )
    for y, (key, holders) in enumerate(rows):
        for name, index in holders.items():
            is_data = index < k or k == 1
            face, ink = (KNOWN_COLOR, "white") if is_data else (PARITY, "black")
            ax.plot(columns[name], y, "s", color=face, markersize=14)
            ax.text(columns[name], y, str(index), color=ink, size=8, **CENTERED)
        ink, note = (LOST, ", too few") if left[key] < k else ("black", "")
        ax.text(len(columns), y, f"{left[key]} of {n}{note}", color=ink, va="center")
    ax.set_xticks(range(len(columns)), list(map(escape_mathtext, columns)), rotation=90)
    ax.set_yticks(range(len(rows)), [short(key) for key, _ in rows], family="monospace")
    ax.set(xlim=(-0.6, len(columns) - 0.4), ylim=(len(rows) - 0.4, -0.6), ylabel="key")
    cut = f", {MAX_ROWS} shown" if len(left) > MAX_ROWS else ""
    ax.set_title(f"Any {k} of a row restore its value ({len(left)} values{cut})")
    return ax


def redundancy(counts: Sequence[Sequence[int]], k: int, ax: Axes | None = None) -> Axes:
    """Draw the fragments that each value has, second by second; the first in bold."""
    ax = ax or axes(height=2.4)
    for number, curve in enumerate(zip(*counts, strict=True)):
        color, width, layer = (UNKNOWN_COLOR, 1, 1) if number else (KNOWN_COLOR, 2, 2)
        ax.stairs(curve, baseline=None, color=color, linewidth=width, zorder=layer)
    ax.axhline(k - 0.5, color=LOST, linestyle="--")
    ax.text(1.01, k - 0.5, "lost below", color=LOST, transform=ax.get_yaxis_transform())
    ax.set(xlabel="seconds", ylabel="fragments of a value", ylim=(0, None))
    ax.locator_params(axis="y", integer=True)
    return ax


def siblings(cluster: Any, key: bytes | str, ax: Axes | None = None) -> Axes:
    """Draw the results of gets of a `Dynamo` key, ordered by their vector clocks.

    An arrow leads to a state whose clock includes all writes of the previous one.
    States with siblings are orange. A clock lists each replica and its counter.
    """
    gets = (one for one in cluster.history if (one.verb, one.outcome) == ("get", "ok"))
    seen = dict.fromkeys(one.result for one in gets if one.args == (key,))
    states = sorted(seen, key=lambda one: sum(n for _, n in one.context))[-MAX_ROWS:]
    earlier = {b: [a for a in states if _precedes(a, b)] for b in states}
    depth: dict[Reading, int] = {}
    levels: dict[int, list[Reading]] = defaultdict(list)
    for state in states:
        depth[state] = 1 + max((depth[one] for one in earlier[state]), default=-1)
        levels[depth[state]].append(state)
    ax = ax or axes(height=0.4 + 1.1 * len(levels))
    names = {short(node.id): node.name for node in cluster}
    boxes: dict[Reading, Any] = {}
    for y, level in levels.items():
        for place, state in enumerate(level, 1):
            face = PARITY if len(state.values) > 1 else RANGE_COLOR
            frame = {"boxstyle": "round,pad=0.4", "fc": face, "ec": KNOWN_COLOR}
            x, label = place / (len(level) + 1), _label(state, names)
            box = ax.text(x, y, label, bbox=frame, parse_math=False, **CENTERED)
            boxes[state] = box
    for state, before in earlier.items():
        parents = (a for a in before if not any(a in earlier[b] for b in before))
        for start, end in ((boxes[one], boxes[state]) for one in parents):
            ends = {"patchA": start.get_bbox_patch(), "patchB": end.get_bbox_patch()}
            arrow = {"arrowstyle": "-|>", "color": KNOWN_COLOR, **ends}
            ax.annotate("", end.get_position(), start.get_position(), arrowprops=arrow)
    ax.set(xlim=(0, 1), ylim=(len(levels) - 0.4, -0.5))
    ax.set_axis_off()
    return ax


def _precedes(a: Reading, b: Reading) -> bool:
    is_known = all(count <= dict(b.context).get(who, 0) for who, count in a.context)
    return a.context != b.context and is_known


def _label(state: Reading, names: dict[str, str]) -> str:
    values = "  |  ".join(repr(one)[2:-1][:MAX_VALUE_CHARS] for one in state.values)
    counts = (f"{names.get(who.split('/')[0], who)}: {n}" for who, n in state.context)
    return f"{values or 'nothing'}\n[{', '.join(counts)}]"
