"""Ring figures: key ranges, moved keys, fingers, a lookup, and a broken ring.

Each returns matplotlib axes. Ids increase clockwise from the top. Important
distinctions also use lightness, dashes or markers, so they survive grayscale print.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import cycle, groupby
from math import cos, sin, tau
from typing import TYPE_CHECKING

from p2pkit.core import Finished
from p2pkit.core.libraries import load
from p2pkit.observe.snapshot import NodeSnapshot
from p2pkit.protocols.hashing import Key, Placement, Ring
from p2pkit.protocols.hashing.placement import HASH_SPACE, hash_of
from p2pkit.view.figures import axes
from p2pkit.view.render.svg import Point
from p2pkit.view.text import escape_mathtext

if TYPE_CHECKING:
    from matplotlib.axes import Axes

    from p2pkit.classroom.experiments.model_check import TraceStep


ARC_COLORS = (
    "#1f3a5f",
    "#e8a33d",
    "#5a9bd4",
    "#8c2d04",
    "#b8c9d6",
    "#3b7a57",
    "#d9d2c5",
)
"""Colors of arcs; neighbors in this order differ in lightness."""
MOVED_COLOR = "#c4380d"
UNMOVED_COLOR = "#d5dbe2"
DARK_BLUE = "#31688e"
RED = "#cc3311"
LIGHT_GRAY = "#98a2ae"


def place(position: float, radius: float = 1.0) -> Point:
    """Return where a position on the ring is drawn: 0 on top, 0.25 at the right."""
    return radius * sin(tau * position), radius * cos(tau * position)


def blank(ax: "Axes | None" = None, size: float = 4.6) -> "Axes":
    """Return axes for a ring, with equal aspect ratio and no frame."""
    ax = ax or axes(size, 0.92 * size)
    ax.set_axis_off()
    ax.set(aspect="equal", xlim=(-1.36, 1.36), ylim=(-1.16, 1.28))
    return ax


def shares(ring: Ring, keys: Iterable[Key] = (), ax: "Axes | None" = None) -> "Axes":
    """Draw the arc of a ring that each node owns, and keys as dots.

    Parameters
    ----------
    ring : Ring
        A ring of a few nodes; its points are labeled if there are at most 12.
    keys : iterable of Key
        Drawn as dots inside the ring.
    """
    ax = blank(ax)
    color = dict(zip(ring.nodes, cycle(ARC_COLORS)))
    wedge = load("matplotlib.patches", "view").Wedge
    before = ring.circle[-1][0] - HASH_SPACE
    for position, node in ring.circle:
        # matplotlib measures degrees counterclockwise from the right.
        span = (90 - 360 * position / HASH_SPACE, 90 - 360 * before / HASH_SPACE)
        arc = wedge((0, 0), 1.04, *span, width=0.13, facecolor=color[node], ec="white")
        ax.add_patch(arc)
        if len(ring.circle) <= 12:
            _label_position(ax, position / HASH_SPACE, node, color[node])
        before = position
    dots = [place(hash_of(key) / HASH_SPACE, 0.8) for key in keys]
    ax.plot(*_split_xy(dots), "o", color="#333333", markersize=3)
    return ax


def moves(
    changes: Mapping[str, tuple[Placement, Placement]],
    keys: Iterable[Key],
    ax: "Axes | None" = None,
) -> "Axes":
    """Draw which keys move: a row per change, a line per key, dark if it moved.

    Parameters
    ----------
    changes : mapping of str to (Placement, Placement)
        Each row's label, mapped to the placements before and after.
    keys : iterable of Key
        From left to right in order of their hashes.
    """
    ordered = sorted(keys, key=hash_of)
    ax = ax or axes(7.0, 0.9 + 0.5 * len(changes))
    for row, (before, after) in enumerate(changes.values()):
        moved = [before.owner(key) != after.owner(key) for key in ordered]
        colors = [MOVED_COLOR if has_moved else UNMOVED_COLOR for has_moved in moved]
        tall = [0.74 if has_moved else 0.4 for has_moved in moved]
        bottoms = [row - height / 2 for height in tall]
        ax.bar(range(len(ordered)), tall, 1.0, bottoms, color=colors)
        label = f" {sum(moved) / len(moved):.0%} move"
        ax.annotate(label, (len(ordered), row), va="center", fontsize=9)
    ax.set_yticks(range(len(changes)), list(map(escape_mathtext, changes)))
    ax.set_ylim(len(changes) - 0.45, -0.55)
    ax.set(xlim=(0, len(ordered) * 1.14), xticks=[])
    ax.set_xlabel("keys, in order of their hashes; tall and dark = moved")
    ax.spines[:].set_visible(False)
    ax.tick_params(left=False)
    return ax


def _split_xy(points: Sequence[Point]) -> tuple[list[float], list[float]]:
    return [x for x, _ in points], [y for _, y in points]


def _label_position(
    ax: Axes, position: float, text: str, color: str = "#000000"
) -> None:
    """Draw a label just outside a position on the ring."""
    ax.plot(*_split_xy([place(position, 0.9), place(position, 1.09)]), color=color)
    x, y = place(position, 1.13)
    side = "left" if x > 0.2 else "right" if x < -0.2 else "center"
    up = "bottom" if y > 0.9 else "top" if y < -0.9 else "center"
    ax.annotate(escape_mathtext(text), (x, y), ha=side, va=up, fontsize=9)


def fingers(
    node: NodeSnapshot, others: Iterable[int], ax: "Axes | None" = None
) -> "Axes":
    """Draw a Chord node's finger table as arrows across the ring.

    Parameters
    ----------
    node : NodeSnapshot
        From ``cluster.snapshot(details=True)``; its first position is drawn.
    others : iterable of int
        The ids of all nodes: pale dots, unless a finger names them.
    """
    details = node.details or {}
    own = details["positions"][0]
    whole = float(1 << details["id_bits"])
    ax = blank(ax)
    _circle(ax, [node_id / whole for node_id in others], own["id"] / whole, node.name)
    for to in dict.fromkeys(own["fingers"]):
        if to is not None and to != own["id"]:
            _arrow(ax, own["id"] / whole, to / whole, DARK_BLUE)
            ax.plot(*place(to / whole), "o", color=DARK_BLUE, markersize=6)
    return ax


def lookup(
    finished: Finished, start: int, others: Iterable[int], id_bits: int,
    ax: "Axes | None" = None,
) -> "Axes":  # fmt: skip
    """Draw a lookup hop by hop: the queried peers numbered, and the key as a cross.

    Parameters
    ----------
    finished : Finished
        The closing event of the lookup.
    start : int
        The id of the originator; arrows lead from each queried peer to the next.
    others : iterable of int
        The ids of all nodes.
    id_bits : int
        Width of ids.
    """
    whole = float(1 << id_bits)
    ax = blank(ax)
    _circle(ax, [node_id / whole for node_id in others], start / whole, "start")
    previous = start
    for number, step in enumerate(finished.steps, start=1):
        _arrow(ax, previous / whole, step.peer / whole, DARK_BLUE)
        x, y = place(step.peer / whole, 1.1)
        ax.annotate(str(number), (x, y), ha="center", va="center", fontsize=10)
        previous = step.peer
    key = place(finished.target / whole)
    ax.plot(*key, "x", color=RED, markersize=11, markeredgewidth=2.5)
    return ax


def story(moments: "Sequence[TraceStep]", last: int = 4) -> "list[Axes]":
    """Draw how a ring broke: its last few states, side by side.

    Solid arrows lead to first successors, dashed ones to predecessors; a node that
    failed is a cross.

    Parameters
    ----------
    moments : sequence of TraceStep
        A model checker's counterexample.
    last : int
        Maximum number of moments.
    """
    # The first step, and each that changed routing state or failed a node
    changes = [
        next(run)
        for _, run in groupby(moments, lambda moment: (moment.ring, moment.gone))
    ]
    shown = changes[-last:]
    pyplot = load("matplotlib.pyplot", "view")
    size = (2.7 * len(shown), 3.1)
    _, drawn = pyplot.subplots(1, len(shown), figsize=size, dpi=110, squeeze=False)
    named = {name for moment in moments for name in moment.gone}
    for member in (member for moment in moments for member in moment.ring):
        named |= {member.name, *member.successors}
    names = sorted(named, key=lambda name: int(name[1:]))
    positions = {name: index / len(names) for index, name in enumerate(names)}
    for ax, moment in zip(drawn[0], shown, strict=True):
        _draw_step(blank(ax), moment, positions)
    return list(drawn[0])


def _draw_step(ax: Axes, moment: TraceStep, positions: Mapping[str, float]) -> None:
    members = {member.name for member in moment.ring}
    for name, position in positions.items():
        if name in moment.gone:
            ax.plot(*place(position), "x", color=RED, markersize=11, mew=3)
        elif name in members:
            ax.plot(*place(position), "o", color=DARK_BLUE, markersize=9)
        if name in members or name in moment.gone:
            label = escape_mathtext(name)
            point = place(position, 1.36)  # beyond the cross
            ax.annotate(label, point, ha="center", va="center", fontsize=9)
    for member in moment.ring:
        after, before = member.successors[0], member.predecessor
        color = RED if after in moment.gone else DARK_BLUE
        _arrow(ax, positions[member.name], positions[after], color)
        if before is not None:
            _arrow(
                ax, positions[member.name], positions[before], LIGHT_GRAY, dashed=True
            )
    ax.set_ylim(-1.0, 1.5)  # leave space for the top label
    ax.set_title(escape_mathtext(moment), fontsize=10)


def _circle(ax: Axes, places: Iterable[float], own: float, name: str) -> None:
    around = [place(step / 200) for step in range(201)]
    ax.plot(*_split_xy(around), color=UNMOVED_COLOR, linewidth=1, zorder=0)
    ax.plot(*_split_xy([*map(place, places)]), "o", color=LIGHT_GRAY, markersize=4)
    ax.plot(*place(own), "o", color="#000000", markersize=8)
    _label_position(ax, own, name)


def _arrow(
    ax: Axes, start: float, end: float, color: str, dashed: bool = False
) -> None:
    style = {"arrowstyle": "-|>", "color": color, "shrinkA": 5, "shrinkB": 6}
    style["linewidth"] = 1.4
    # Two nodes may be each other's successor and predecessor: keep the 4 arrows apart.
    rad = 0.5 if dashed else 0.18
    bend = {"connectionstyle": f"arc3,rad={rad}", "linestyle": "--" if dashed else "-"}
    ax.annotate("", place(end), place(start), arrowprops={**style, **bend})
