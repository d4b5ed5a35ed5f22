"""Lab 6, bandwidth: what a message costs on the wire, and how to reduce it."""

from p2pkit.classroom.labs._define import lab_of
from p2pkit.classroom.labs.lab import CLOSED_PACKAGES, opening
from p2pkit.classroom.labs.lab6_bandwidth import checks
from p2pkit.classroom.labs.lab6_bandwidth.frames import own_capture
from p2pkit.classroom.labs.lab6_bandwidth.wire import (
    Chatty,
    Config,
    Digest,
    Parameters,
    Readings,
    Versions,
    draw,
    readings_of,
    summary_of,
    versions_of,
    wire_bytes,
)

__all__ = [
    "LAB", "Chatty", "Config", "Digest", "Parameters", "Readings", "Versions",
    "own_capture", "readings_of", "summary_of", "versions_of", "wire_bytes",
]  # fmt: skip

LAB = lab_of(
    checks,
    "Protocol overhead: where do all the bytes go?",
    draw,
    # These modules also implement `split` and `bdecode`
    closed=(
        *CLOSED_PACKAGES,
        "p2pkit.core.message",
        "p2pkit.core.libraries",
        "bencode2",
    ),
)
open = opening(__name__)
