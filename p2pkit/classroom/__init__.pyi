from .experiments import each, one_run, sweep
from .listing import Listing, listing
from .widgets import Explore, Predict

__all__ = [
    "Explore", "Listing", "Predict", "each", "listing", "one_run", "sweep",
]  # fmt: skip
