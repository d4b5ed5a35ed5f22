from . import figures, packet_plots, plots, series
from .frontends.live_view import LiveView
from .live import watch
from .player import replay
from .render.lamport import SpaceTime, space_time
from .render.stills import Still, still

__all__ = [
    "LiveView", "SpaceTime", "Still", "figures", "packet_plots", "plots", "replay",
    "series", "space_time", "still", "watch",
]  # fmt: skip
