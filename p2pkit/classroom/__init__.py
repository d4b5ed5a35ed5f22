"""Teaching support: protocol listings, experiments, third-party clients and labs.

Slow imports are deferred until first use.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

import lazy_loader

from p2pkit.classroom.listing import Listing, listing

if TYPE_CHECKING:
    from p2pkit.classroom.experiments import each, one_run, sweep
    from p2pkit.classroom.torrent_client import TorrentClient
    from p2pkit.classroom.widgets import Explore, Predict

__all__ = [
    "Explore", "Listing", "Predict", "TorrentClient", "each", "listing", "one_run",
    "sweep",
]  # fmt: skip

__getattr__, __dir__, _ = lazy_loader.attach(
    __name__,
    submod_attrs={
        "experiments": ["each", "one_run", "sweep"],
        "torrent_client": ["TorrentClient"],
        "widgets": ["Explore", "Predict"],
    },
)

# Notebooks know these modules by older names, which stay good.
for _old, _new in {
    "gossip_tables": "tables.gossip",
    "search_tables": "tables.search",
    "swim_trials": "swim_experiments",
}.items():
    sys.modules[f"{__name__}.{_old}"] = lazy_loader.load(
        f"{__name__}.{_new}", suppress_warning=True
    )
