"""A map of a packet: one cell for each byte, one color for each layer."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from p2pkit.view.figures import axes

if TYPE_CHECKING:
    from matplotlib.axes import Axes

COLORS = ("#e8eef4", "#b5cde1", "#6f9fc8", "#1f4e79")
"""Layer colors, darkening from the outermost layer to the message."""

DARKEST_COLOR = COLORS[-1]
BYTES_PER_ROW = 16
"""Bytes per row, as in a hex dump."""


def byte_map(data: bytes, layers: Mapping[str, int]) -> "Axes":
    """Draw the bytes of a packet, colored by the layer that they belong to.

    Parameters
    ----------
    data : bytes
        The packet.
    layers : mapping of str to int
        How many bytes each layer has, outermost first; the last one takes the darkest
        color.
    """
    from matplotlib.patches import Patch, Rectangle

    owners = [name for name, size in layers.items() for _ in range(size)]
    *outer, innermost = layers
    colors = dict(zip(outer, COLORS, strict=False)) | {innermost: DARKEST_COLOR}
    rows = -(-len(data) // BYTES_PER_ROW)
    ax = axes(height=0.7 + 0.24 * rows)
    for offset, (byte, owner) in enumerate(zip(data, owners, strict=True)):
        y, x = divmod(offset, BYTES_PER_ROW)
        ax.add_patch(Rectangle((x, y), 1, 1, facecolor=colors[owner], edgecolor="w"))
        ink = "white" if colors[owner] == DARKEST_COLOR else "black"
        place = {"ha": "center", "va": "center", "fontsize": 7, "family": "monospace"}
        ax.text(x + 0.5, y + 0.5, f"{byte:02x}", color=ink, **place)  # type: ignore[arg-type]
    ax.set(xlim=(0, BYTES_PER_ROW), ylim=(rows, 0), xticks=[0, 4, 8, 12, 16])
    labeled = range(0, rows, 2)
    ax.set_yticks(labeled, [str(row * BYTES_PER_ROW) for row in labeled])
    ax.spines[:].set_visible(False)
    marks = [
        Patch(color=colors[layer], label=f"{layer}: {n}") for layer, n in layers.items()
    ]
    ax.legend(handles=marks, loc="upper left", bbox_to_anchor=(1.01, 1), frameon=False)
    return ax
