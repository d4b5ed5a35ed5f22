"""Lab 10, chain: Merkle proofs, choosing the tip, spotting a double spend."""

from p2pkit.classroom.labs._define import lab_of
from p2pkit.classroom.labs.lab import opening
from p2pkit.classroom.labs.lab10_chain import checks
from p2pkit.classroom.labs.lab10_chain.wire import (
    Block,
    Config,
    Get,
    Have,
    Ledger,
    Moved,
    Parameters,
    Payment,
    draw,
    level_above,
    pair_hash,
)

__all__ = [
    "LAB", "Block", "Config", "Get", "Have", "Ledger", "Moved", "Parameters", "Payment",
    "level_above", "pair_hash",
]  # fmt: skip

LAB = lab_of(checks, "Blockchain: which history counts, and is my payment in it?", draw)
open = opening(__name__)
