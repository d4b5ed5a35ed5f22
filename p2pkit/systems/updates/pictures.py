"""Pictures of a rollout: how fast a patch spreads."""

from collections.abc import Mapping, Sequence
from itertools import cycle
from math import isfinite
from typing import TYPE_CHECKING

from p2pkit.view.figures import LINES, axes, say

if TYPE_CHECKING:
    from matplotlib.axes import Axes


def patched(times_s: Mapping[str, Sequence[float]], ax: "Axes | None" = None) -> "Axes":
    """Plot the share of machines patched over time, one curve per delivery method."""
    ax = ax or axes()
    for (way, times), (color, _, dashes) in zip(times_s.items(), cycle(LINES)):
        came_s = [0.0, *sorted(filter(isfinite, times))]
        shares = [100 * i / len(times) for i in range(len(came_s))]
        ax.step(came_s, shares, where="post", color=color, linestyle=dashes, label=way)
    ax.legend(frameon=False)
    ax.spines[["top", "right"]].set_visible(False)
    return say(ax, "", "seconds after the release", "machines patched, %")
