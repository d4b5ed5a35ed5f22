"""Pictures of a swarm: which peer received which piece, and when."""

import math
from collections.abc import Iterable
from typing import TYPE_CHECKING

from p2pkit.core import LocalProtocolError, Record
from p2pkit.core.libraries import load
from p2pkit.core.trace import select
from p2pkit.systems.bittorrent.protocol import PieceVerified
from p2pkit.view.figures import say
from p2pkit.view.model.picture import SPREAD_RAMP
from p2pkit.view.plots import axes_or_new
from p2pkit.view.text import escape_mathtext

if TYPE_CHECKING:
    from matplotlib.axes import Axes


def pieces(trace: Iterable[Record], ax: Axes | None = None) -> Axes:
    """Draw a piece map: when each peer of a swarm received each piece.

    `trace` comes from a `BitTorrent` cluster, during or after the download. As in the
    live view, rows are peers and columns are pieces; earlier pieces are darker and
    missing ones white. The initial seeder has no row.
    """
    arrivals = [
        (record.node, record.event.index, record.at_s)
        for record in select(trace, PieceVerified)
        if isinstance(record.event, PieceVerified)
    ]
    if not arrivals:
        reason = "no piece was received yet: share a file and download it first"
        raise LocalProtocolError(reason)
    names = sorted({node for node, _, _ in arrivals})
    count = 1 + max(index for _, index, _ in arrivals)
    times = [[math.nan] * count for _ in names]
    for node, index, at_s in arrivals:
        times[names.index(node)][index] = at_s - arrivals[0][2]
    ax = axes_or_new(ax)
    ramp = load("matplotlib.colors", "view").LinearSegmentedColormap
    colors = ramp.from_list("wave", SPREAD_RAMP)
    drawn = ax.imshow(times, aspect="auto", cmap=colors, interpolation="nearest")
    ax.figure.colorbar(drawn, ax=ax, label="seconds after the first")
    ax.set_yticks(range(len(names)), list(map(escape_mathtext, names)), fontsize=7)
    return say(ax, "", "piece", "peer")
