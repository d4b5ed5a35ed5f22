from . import figures, packet_plots, plots, series
from .lamport import SpaceTime, space_time
from .live import LiveView, watch
from .player import replay
from .stills import Still, still

__all__ = [
    "LiveView", "SpaceTime", "Still", "figures", "packet_plots", "plots", "replay",
    "series", "space_time", "still", "watch",
]  # fmt: skip
