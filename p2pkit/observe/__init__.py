"""Observation: overlay snapshots, traces, and oracles that check invariants.

This package only reads data; it reaches nodes through their cluster.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from p2pkit.core.events import Trace
from p2pkit.observe.converged import gaps, missing
from p2pkit.observe.snapshot import NodeSnapshot, Snapshot

if TYPE_CHECKING:
    import p2pkit.observe.check as check
    import p2pkit.observe.paths as paths
    from p2pkit.observe.graph import overlay_graph
    from p2pkit.observe.inputs import read_churn, read_topology
    from p2pkit.observe.kept import Kept

__all__ = [
    "Kept",
    "NodeSnapshot",
    "Snapshot",
    "Trace",
    "check",
    "gaps",
    "missing",
    "overlay_graph",
    "paths",
    "read_churn",
    "read_topology",
]


def __getattr__(name: str) -> Any:
    # Host processes import this room for its snapshots alone: networkx and the
    # oracles are loaded where somebody asks for them.
    from importlib import import_module

    if name in ("check", "paths"):
        return import_module(f"p2pkit.observe.{name}")
    rooms = {"overlay_graph": "graph", "Kept": "kept"}
    rooms |= {"read_churn": "inputs", "read_topology": "inputs"}
    if name in rooms:
        return getattr(import_module(f"p2pkit.observe.{rooms[name]}"), name)
    message = f"module 'p2pkit.observe' has no attribute {name!r}"
    raise AttributeError(message)
