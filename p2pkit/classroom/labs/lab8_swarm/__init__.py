"""Lab 8, swarm: which piece to ask for, and whom to give to."""

from __future__ import annotations

from p2pkit.classroom.labs.check import checks_in
from p2pkit.classroom.labs.lab import Lab, opening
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
# Not `open`: whoever imports all must not lose Python's own.

LAB = Lab(
    slug="lab8_swarm",
    title="BitTorrent swarm: which piece to request, and which peer to unchoke?",
    draw=draw,
    checks=checks_in(checks),
    experiment=checks.own_run,
)

open = opening(__name__)
