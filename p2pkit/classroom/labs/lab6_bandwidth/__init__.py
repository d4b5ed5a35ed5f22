"""Lab 6, bandwidth: what a message costs on the wire, and how to say less."""

from __future__ import annotations

from p2pkit.classroom.labs.check import checks_in
from p2pkit.classroom.labs.lab import CLOSED, Lab, opening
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
# Not `open`: whoever imports all must not lose Python's own.

LAB = Lab(
    slug="lab6_bandwidth",
    title="Protocol overhead: where do all the bytes go?",
    draw=draw,
    checks=checks_in(checks),
    experiment=checks.own_run,
    # `split` and `bdecode` stand there as well
    closed=(*CLOSED, "p2pkit.core.message", "p2pkit.core.libraries", "bencode2"),
)

open = opening(__name__)
