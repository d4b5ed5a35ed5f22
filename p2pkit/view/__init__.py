"""Visualization: the live view, recordings, plots and diagrams.

Modules load on first use, so a cluster runs without pyvis, matplotlib or the page
server.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import lazy_loader

if TYPE_CHECKING:
    from p2pkit.view import byte_map, figures, packet_plots, plots, ring_figures, series
    from p2pkit.view.lamport import SpaceTime, space_time
    from p2pkit.view.live import LiveView, watch
    from p2pkit.view.player import replay
    from p2pkit.view.stills import Still, still

__all__ = [
    "LiveView", "SpaceTime", "Still", "byte_map", "figures", "packet_plots", "plots",
    "replay", "ring_figures", "series", "space_time", "still", "watch",
]  # fmt: skip

__getattr__, __dir__, _ = lazy_loader.attach(
    __name__,
    submodules={
        "byte_map", "figures", "packet_plots", "plots", "ring_figures", "series"
    },
    submod_attrs={
        "lamport": ["SpaceTime", "space_time"],
        "live": ["LiveView", "watch"],
        "player": ["replay"],
        "stills": ["Still", "still"],
    },
)  # fmt: skip
