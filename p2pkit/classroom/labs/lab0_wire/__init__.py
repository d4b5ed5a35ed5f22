"""Lab 0, tools and wire: solved, and there to learn how labs work."""

from __future__ import annotations

from p2pkit.classroom.labs.check import checks_in
from p2pkit.classroom.labs.lab import Lab, opening
from p2pkit.classroom.labs.lab0_wire import checks
from p2pkit.classroom.labs.lab0_wire.wire import (
    CODEC,
    Answered,
    Config,
    GaveUp,
    Node,
    Parameters,
    Ping,
    Pong,
    draw,
)

__all__ = [
    "CODEC", "LAB", "Answered", "Config", "GaveUp", "Node", "Parameters", "Ping",
    "Pong",
]  # fmt: skip
# Not `open`: whoever imports all must not lose Python's own.

LAB = Lab(
    slug="lab0_wire",
    title="Messages and timeouts: what if no reply comes?",
    draw=draw,
    checks=checks_in(checks),
    experiment=checks.own_run,
)

open = opening(__name__)
