"""Lab 5, failure detection: distinguishing crashed nodes from slow ones."""

from p2pkit.classroom.labs.check import checks_in
from p2pkit.classroom.labs.lab import Lab, opening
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

LAB = Lab(
    slug="lab5_failure_detection",
    title="Failure detection: is it dead, or is it slow?",
    draw=draw,
    checks=checks_in(checks),
    experiment=checks.own_run,
)

open = opening(__name__)
