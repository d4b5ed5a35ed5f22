import typing

from .experiments import each, one_run, sweep
from .listing import Listing, listing
from .widgets import Explore, Predict

__all__ = [
    "Explore", "Listing", "Predict", "each", "listing", "one_run", "sweep",
]  # fmt: skip

def __getattr__(name: str) -> typing.Any: ...  # names that moved to an add-on
