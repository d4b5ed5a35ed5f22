"""Detecting a node whose code does not return, and so blocks its host process.

An endless loop cannot be told from a slow handler, so it is reported, never ended.
``faulthandler`` would not do: it cannot name the node, and may crash the process whose
running thread it reads.
"""

import asyncio
import sys
import threading
import time
import traceback
from collections.abc import Callable
from types import FrameType
from typing import NamedTuple

from p2pkit.cluster.backends.carrier import Stall
from p2pkit.cluster.backends.population import Population
from p2pkit.core.error_reports import running_line

CHECK_S = 1.0
"""Time between two checks of the event loop, and between two samples of its stack."""


class _Handler(NamedTuple):
    """One call into a node's code."""

    node: str
    frame: FrameType


def watch_for_stalls(
    loop: asyncio.AbstractEventLoop,
    population: Population,
    report: Callable[[Stall | None], None],
) -> None:
    """Report each stall of the main thread's loop, and None at its end, forever."""
    while True:
        time.sleep(CHECK_S)
        has_turned = threading.Event()
        loop.call_soon_threadsafe(has_turned.set)
        previous = None
        reported = None
        while not has_turned.wait(CHECK_S):
            innermost = sys._current_frames()[threading.main_thread().ident or 0]
            handler = _running_handler(innermost, population)
            # A host that is merely overloaded is in another call each time.
            if handler and handler == previous and handler != reported:
                report(Stall(handler.node, running_line(innermost)))
                reported = handler
            previous = handler
        if reported:
            report(None)


def _running_handler(innermost: FrameType, population: Population) -> _Handler | None:
    """Return the outermost call on a stack that belongs to one node."""
    names = {
        id(owner): name
        for name, node in population.nodes.copy().items()
        for owner in (node, node.protocol)
    }
    handler = None
    for frame, _ in traceback.walk_stack(innermost):
        owner = frame.f_locals.get("self")
        # The commands for one node have its `name`, even before the node exists.
        is_command = owner is population
        name = frame.f_locals.get("name") if is_command else names.get(id(owner))
        if name and (handler is None or name == handler.node):
            handler = _Handler(name, frame)
    return handler
