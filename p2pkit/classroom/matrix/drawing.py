"""The matrix as a heat map: a row for each attack, three tiles for each defense."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from p2pkit.classroom.matrix.model import MIN_HARM, Cell, format_number
from p2pkit.core.libraries import load
from p2pkit.view import figures

if TYPE_CHECKING:
    from matplotlib.axes import Axes

TILE_WIDTH, TILE_HEIGHT = 0.3, 0.56  # relative to a cell

LEGEND = (
    "Tiles from the left: harm (red), cost to the attacker (gray), cost to honest nodes"
    " (blue).\nDarker is higher, within a row. ✓: the harm is within its tolerance."
)


def heat_map(cells: Iterable[Cell]) -> "Axes":
    """Draw the cells that `rows` yields; each tile is shaded within its row."""
    attacks: dict[str, list[Cell]] = {}
    for cell in cells:
        attacks.setdefault(cell.attack, []).append(cell)
    columns = max(4, *map(len, attacks.values()))
    ax = figures.axes(1.9 * columns, 0.55 * len(attacks) + 0.3)
    for y, row in enumerate(attacks.values()):
        normal = row[0].measured
        worst = max(2 * normal, MIN_HARM, *(cell.measured for cell in row))
        for x, cell in enumerate(row):
            verdict = {True: " ✓", False: " ✗ out of tolerance", None: ""}[cell.ok]
            ax.text(x, y - 0.2, cell.quantity + verdict, fontsize=8, va="bottom")
            shade = max(0.0, cell.measured - normal) / (worst - normal)
            _tile(ax, x, y, cell.measured, 0.9 * shade, "Reds")
        costs = [cell.attacker_cost for cell in row], [cell.honest_cost for cell in row]
        for side, colors in enumerate(("Greys", "Blues")):
            for x, cost in enumerate(costs[side] if row[0].units[side] else ()):
                shade = 0.45 * cost / (max(costs[side]) or 1)
                _tile(ax, x + (1 + side) * TILE_WIDTH, y, cost, shade, colors)
        units = ", ".join(dict.fromkeys(filter(None, row[0].units)))
        note = f"{row[0].harm}; costs in {units}"
        ax.text(-0.06, y, row[0].attack, size=9, weight="bold", ha="right", va="bottom")
        ax.text(-0.06, y + 0.08, note, size=7.5, ha="right", va="top")
    ax.set(xlim=(0, columns), ylim=(len(attacks) - 0.5, -0.6))
    ax.set_axis_off()
    ax.set_title(LEGEND, loc="left", fontsize=9)
    return ax


def _tile(ax: Axes, x: float, y: int, value: float, shade: float, colors: str) -> None:
    color = load("matplotlib", "view").colormaps[colors](0.05 + shade)
    ax.barh(y + 0.1, TILE_WIDTH, TILE_HEIGHT, x, color=color, edgecolor="white")
    ink = "white" if shade > 0.55 else "black"
    middle = x + TILE_WIDTH / 2
    text = format_number(value)
    ax.text(middle, y + 0.1, text, color=ink, size=8, ha="center", va="center")
