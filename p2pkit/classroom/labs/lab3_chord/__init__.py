"""Lab 3, Chord: a ring in which any node can look up the owner of a key."""

from p2pkit.classroom.labs._define import lab_of
from p2pkit.classroom.labs.lab import opening
from p2pkit.classroom.labs.lab3_chord import checks
from p2pkit.classroom.labs.lab3_chord.member import ChordProtocol, Member
from p2pkit.classroom.labs.lab3_chord.wire import (
    Ask,
    Config,
    Find,
    Found,
    Located,
    Neighbors,
    Notify,
    Parameters,
    draw,
)

__all__ = [
    "LAB", "Ask", "ChordProtocol", "Config", "Find", "Found", "Located", "Member",
    "Neighbors", "Notify", "Parameters",
]  # fmt: skip

LAB = lab_of(
    checks, "Chord: which node owns a key, when each knows only a few others?", draw
)
open = opening(__name__)
