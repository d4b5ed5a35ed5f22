"""The connectivity matrix of nodes behind different kinds of NAT."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from p2pkit.view.plots import axes_or_new

if TYPE_CHECKING:
    from matplotlib.axes import Axes

COLORS = {
    "direct": ("#d5e3f0", "black"),
    "relayed": ("#a85a00", "white"),
    "none": ("#222222", "white"),
}
"""Background and text color of a cell; distinguishable in grayscale too."""


def reach(paths: Mapping[tuple[str, str], str], ax: "Axes | None" = None) -> "Axes":
    """Draw the connectivity of each pair: ``direct``, ``relayed`` or ``none``."""
    rows = list(dict.fromkeys(caller for caller, _ in paths))
    columns = list(dict.fromkeys(called for _, called in paths))
    ax = axes_or_new(ax)
    for (caller, called), way in paths.items():
        x = columns.index(called)
        y = rows.index(caller)
        (ground, ink) = COLORS[way]
        ax.bar(x, 0.92, 0.96, y - 0.46, color=ground)
        ax.text(x, y, way, color=ink, ha="center", va="center")
    ax.set_xticks(
        range(len(columns)), [column.replace("-", "-\n") for column in columns]
    )
    ax.set_yticks(range(len(rows)), rows)
    direct = sum(way == "direct" for way in paths.values())
    ax.set(
        title=f"{direct} of {len(paths)} pairs need no relay",
        xlabel="router of the called",
        ylabel="router of the caller",
        xlim=(-0.5, len(columns) - 0.5),
        ylim=(len(rows) - 0.5, -0.5),
    )
    ax.spines[:].set_visible(False)
    ax.tick_params(length=0)
    ax.grid(visible=False)
    return ax
