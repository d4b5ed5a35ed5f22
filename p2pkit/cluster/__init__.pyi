import p2pkit.harness

from .cluster import Cluster, Node
from .machines.dask import DaskLauncher
from .routers.layout import Router

__all__ = [
    "Cluster", "DaskLauncher", "Node", "Router", "Server",
]  # fmt: skip

Server = p2pkit.harness.Server  # at run time an old name, see `_aliases`
