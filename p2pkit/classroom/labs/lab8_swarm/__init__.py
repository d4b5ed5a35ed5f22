"""Lab 8, BitTorrent swarms: piece selection and choking."""

from p2pkit.classroom.labs._define import lab_of
from p2pkit.classroom.labs.lab import opening
from p2pkit.classroom.labs.lab8_swarm import checks
from p2pkit.classroom.labs.lab8_swarm.wire import (
    Ask,
    Config,
    Got,
    Have,
    Parameters,
    Peer,
    Piece,
    Slot,
    draw,
    hash_of,
)

__all__ = [
    "LAB", "Ask", "Config", "Got", "Have", "Parameters", "Peer", "Piece", "Slot",
    "hash_of",
]  # fmt: skip

LAB = lab_of(
    checks, "BitTorrent swarm: which piece to request, and which peer to unchoke?", draw
)
open = opening(__name__)
