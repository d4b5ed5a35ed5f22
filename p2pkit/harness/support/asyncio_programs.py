"""Special handling in trials for unmodified asyncio code.

Such a program may iterate a set of strings, whose order follows the *hash seed* that
Python draws when a process starts. A seed gives the same run only under one hash seed.
"""

import os
import sys
from typing import Any

from p2pkit.cluster import Cluster
from p2pkit.harness.support.node_state import simulation_of

AIO = "p2pkit.aio.node"
"""The module of the base class that runs asyncio code."""


def is_asyncio(protocol: type[Any]) -> bool:
    """Return whether a class is an adapter of asyncio code."""
    return any(base.__module__ == AIO for base in protocol.__mro__)


def hash_seed() -> int | None:
    """Return the hash seed that this process shares with those it starts, if any."""
    setting = (
        "" if sys.flags.ignore_environment else os.environ.get("PYTHONHASHSEED", "")
    )
    # Setting the variable in a running process, such as a notebook, comes too late.
    if setting.isdecimal() and bool(int(setting)) == bool(sys.flags.hash_randomization):
        return int(setting)
    return None


def replay_advice(protocol: type[Any]) -> str:
    """Return a line that says which hash seed a replay needs, or "" if none."""
    if not is_asyncio(protocol) or (seed := hash_seed()) == 0:
        return ""
    if seed is not None:
        return f"\nReplay it with PYTHONHASHSEED={seed} in the environment."
    return (
        "\nIf the program iterates a set of strings, this run replays only in this "
        "process. For runs that replay anywhere, use p2pkit test, or start pytest or "
        "Python with PYTHONHASHSEED=0."
    )


def overtime_s(protocol: type[Any], cluster: Cluster) -> float:
    """Return the extra run time needed to see whether failed tasks get awaited."""
    if not is_asyncio(protocol):
        return 0.0
    if not cluster.run.is_virtual:
        return float(protocol.unretrieved_s)
    nodes = simulation_of(cluster.run).nodes.values()
    programs = (getattr(node.protocol, "_aio", None) for node in nodes)
    return max(
        (program.loop.retrieval_wait_s() for program in programs if program),
        default=0.0,
    )
