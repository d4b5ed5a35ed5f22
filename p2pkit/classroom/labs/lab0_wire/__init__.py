"""Lab 0, tools and messages: already solved, as an introduction to the labs."""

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
    PingProtocol,
    Pong,
    draw,
)

__all__ = [
    "CODEC", "LAB", "Answered", "Config", "GaveUp", "Node", "Parameters", "Ping",
    "PingProtocol", "Pong",
]  # fmt: skip
# `open` is left out, so that `import *` does not shadow the built-in.

LAB = Lab(
    slug="lab0_wire",
    title="Messages and timeouts: what if no reply comes?",
    draw=draw,
    checks=checks_in(checks),
    experiment=checks.own_run,
)

open = opening(__name__)
