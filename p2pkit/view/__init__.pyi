from . import byte_map, figures, packet_plots, plots, ring_figures, series
from .lamport import SpaceTime, space_time
from .live import LiveView, watch
from .player import replay
from .stills import Still, still

__all__ = [
    "LiveView", "SpaceTime", "Still", "byte_map", "figures", "packet_plots", "plots",
    "replay", "ring_figures", "series", "space_time", "still", "watch",
]  # fmt: skip
