"""Plots of storage systems: fragment placement, redundancy and version history.

Each returns matplotlib's axes, those given as `ax` or new ones.
"""

from collections import defaultdict
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from p2pkit.core import short
from p2pkit.systems.storage.fragments import fragments_left, placement
from p2pkit.view.figures import KNOWN_COLOR, RANGE_COLOR, UNKNOWN_COLOR, axes
from p2pkit.view.text import escape_mathtext

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.text import Text

    from p2pkit.systems.storage.dynamo import Reading

PARITY = "#f2c078"
LOST = "#cc3311"
CENTERED: dict[str, Any] = {"ha": "center", "va": "center"}
MAX_ROWS = 40
MAX_VALUE_CHARS = 24
"""Maximum characters of a value shown in a box."""


def fragments(cluster: Any, ax: "Axes | None" = None) -> "Axes":
    """Draw the fragments of a `Storage`: a row per value, a column per node.

    Dark squares are the data itself, light ones parity; hatched nodes are down.
    """
    k = cluster.config.k
    n = cluster.config.n
    left = fragments_left(cluster)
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


def redundancy(
    counts: Sequence[Sequence[int]], k: int, ax: "Axes | None" = None
) -> "Axes":
    """Draw the fragments that each value has, second by second; the first in bold."""
    ax = ax or axes(height=2.4)
    for number, curve in enumerate(zip(*counts, strict=True)):
        alpha, width = (0.7, 1) if number else (1, 2.5)
        ax.stairs(curve, baseline=None, color=KNOWN_COLOR, alpha=alpha, linewidth=width)
    ax.axhline(k - 0.5, color=LOST, linestyle="--")
    ax.text(1.01, k - 0.5, "lost below", color=LOST, transform=ax.get_yaxis_transform())
    ax.set(xlabel="seconds", ylabel="fragments of a value", ylim=(0, None))
    ax.locator_params(axis="y", integer=True)
    return ax


def siblings(cluster: Any, key: bytes | str, ax: "Axes | None" = None) -> "Axes":
    """Draw the results of gets of a `Dynamo` key, ordered by their vector clocks.

    An arrow leads to a state whose clock includes all writes of the previous one.
    States with siblings are orange. A clock lists each replica and its counter.
    """
    states = _states_read(cluster, key)
    ancestors = {
        state: [other for other in states if _precedes(other, state)]
        for state in states
    }
    rows = _rows_by_depth(ancestors)
    ax = ax or axes(height=0.4 + 1.1 * len(rows))
    names = {short(node.id): node.name for node in cluster}
    boxes: dict[Reading, Text] = {}
    for y, row in rows.items():
        for place, state in enumerate(row, 1):
            x = place / (len(row) + 1)
            boxes[state] = _draw_state(ax, x, y, state, names)
    for state in states:
        for parent in _parents(state, ancestors):
            _draw_arrow(ax, boxes[parent], boxes[state])
    ax.set(xlim=(0, 1), ylim=(len(rows) - 0.4, -0.5))
    ax.set_axis_off()
    return ax


def _states_read(cluster: Any, key: bytes | str) -> list[Reading]:
    """Return the latest distinct results of the gets of a key, oldest first."""
    results = dict.fromkeys(
        call.result
        for call in cluster.history
        if call.verb == "get" and call.outcome == "ok" and call.args == (key,)
    )
    return sorted(results, key=_write_count)[-MAX_ROWS:]


def _write_count(state: Reading) -> int:
    return sum(counter for _, counter in state.context)


def _rows_by_depth(ancestors: dict[Reading, list[Reading]]) -> dict[int, list[Reading]]:
    """Put each state, oldest first, one row below its deepest ancestor."""
    depth: dict[Reading, int] = {}
    rows: dict[int, list[Reading]] = defaultdict(list)
    for state, earlier in ancestors.items():
        depth[state] = 1 + max((depth[ancestor] for ancestor in earlier), default=-1)
        rows[depth[state]].append(state)
    return rows


def _parents(state: Reading, ancestors: dict[Reading, list[Reading]]) -> list[Reading]:
    """Return the ancestors of a state that precede none of its other ancestors."""
    indirect = {older for ancestor in ancestors[state] for older in ancestors[ancestor]}
    return [ancestor for ancestor in ancestors[state] if ancestor not in indirect]


def _draw_state(
    ax: Axes, x: float, y: float, state: Reading, names: dict[str, str]
) -> Text:
    has_siblings = len(state.values) > 1
    face = PARITY if has_siblings else RANGE_COLOR
    frame = {"boxstyle": "round,pad=0.4", "fc": face, "ec": KNOWN_COLOR}
    return ax.text(x, y, _label(state, names), bbox=frame, parse_math=False, **CENTERED)


def _draw_arrow(ax: Axes, start: Text, end: Text) -> None:
    borders = {"patchA": start.get_bbox_patch(), "patchB": end.get_bbox_patch()}
    arrow = {"arrowstyle": "-|>", "color": KNOWN_COLOR, **borders}
    ax.annotate("", end.get_position(), start.get_position(), arrowprops=arrow)


def _precedes(a: Reading, b: Reading) -> bool:
    is_known = all(count <= dict(b.context).get(who, 0) for who, count in a.context)
    return a.context != b.context and is_known


def _label(state: Reading, names: dict[str, str]) -> str:
    values = "  |  ".join(repr(value)[2:-1][:MAX_VALUE_CHARS] for value in state.values)
    counts = (f"{names.get(who.split('/')[0], who)}: {n}" for who, n in state.context)
    return f"{values or 'nothing'}\n[{', '.join(counts)}]"
