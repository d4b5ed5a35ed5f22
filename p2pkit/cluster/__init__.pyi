import typing

from .cluster import Cluster, Node
from .machines.dask import DaskLauncher
from .routers.layout import Router

__all__ = [
    "Cluster", "DaskLauncher", "Node", "Router",
]  # fmt: skip

def __getattr__(name: str) -> typing.Any: ...  # names that moved to an add-on
