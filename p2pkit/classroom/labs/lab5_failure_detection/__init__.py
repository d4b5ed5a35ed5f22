"""Lab 5, failure detection: distinguishing crashed nodes from slow ones."""

from p2pkit.classroom.labs._define import lab_of
from p2pkit.classroom.labs.lab import opening
from p2pkit.classroom.labs.lab5_failure_detection import checks
from p2pkit.classroom.labs.lab5_failure_detection.member import DetectorProtocol, Member
from p2pkit.classroom.labs.lab5_failure_detection.wire import (
    Ack,
    Beat,
    Config,
    Down,
    News,
    Parameters,
    Ping,
    PingReq,
    draw,
)

__all__ = [
    "LAB", "Ack", "Beat", "Config", "DetectorProtocol", "Down", "Member", "News",
    "Parameters", "Ping", "PingReq",
]  # fmt: skip

LAB = lab_of(checks, "Failure detection: is it dead, or is it slow?", draw)
open = opening(__name__)
