"""Lab 0, tools and messages: already solved, as an introduction to the labs."""

from p2pkit.classroom.labs._define import lab_of
from p2pkit.classroom.labs.lab import opening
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

LAB = lab_of(checks, "Messages and timeouts: what if no reply comes?", draw)
open = opening(__name__)
