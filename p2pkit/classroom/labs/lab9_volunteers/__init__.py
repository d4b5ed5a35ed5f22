"""Lab 9, volunteer computing: quorums, deadlines and credit."""

from p2pkit.classroom.labs._define import lab_of
from p2pkit.classroom.labs.lab import opening
from p2pkit.classroom.labs.lab9_volunteers import checks
from p2pkit.classroom.labs.lab9_volunteers.wire import (
    Accepted,
    Ask,
    Config,
    Parameters,
    Result,
    Server,
    Task,
    draw,
)

__all__ = ["LAB", "Accepted", "Ask", "Config", "Parameters", "Result", "Server", "Task"]

LAB = lab_of(
    checks,
    "Volunteer computing: how do you get correct results from untrusted hosts?",
    draw,
)
open = opening(__name__)
