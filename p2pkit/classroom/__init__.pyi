from .experiments import each, one_run, sweep
from .lectures.torrent_client import TorrentClient
from .listing import Listing, listing
from .widgets import Explore, Predict

__all__ = [
    "Explore", "Listing", "Predict", "TorrentClient", "each", "listing", "one_run",
    "sweep",
]  # fmt: skip
