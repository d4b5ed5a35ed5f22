from .experiments import each, one_run, sweep
from .form.widgets import grading_form
from .lectures.hidden_cells import run_hidden
from .lectures.torrent_client import TorrentClient
from .listing import Listing, listing
from .paper.practice import Practice
from .widgets import Explore, Predict, Score, check_answer

__all__ = [
    "Explore", "Listing", "Practice", "Predict", "Score", "TorrentClient",
    "check_answer", "each", "grading_form", "listing", "one_run", "run_hidden", "sweep",
]  # fmt: skip
