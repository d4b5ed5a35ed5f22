"""Helpers that check a capture with Wireshark's dissectors, through tshark."""

import json
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

needs_tshark = pytest.mark.skipif(
    shutil.which("tshark") is None,
    reason="tshark is not installed: apt-get install tshark",
)

BY_CONTENT = ("-o", "udp.try_heuristic_first:TRUE")
"""Makes tshark recognize a datagram by its content before its port. The system may give
a socket a port that Wireshark assigns to another protocol, such as 54328."""


def tshark(path: Path, *options: str) -> list[str]:
    """Return the lines that tshark prints for a capture."""
    command = ["tshark", "-n", "-r", str(path), *BY_CONTENT, *options]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    return done.stdout.splitlines()


def fields(path: Path, which: str, *names: str, options: tuple[str, ...] = ()) -> Any:
    """Return the given fields of each packet that matches a display filter.

    Each packet is a dictionary from field name to a list of values.
    """
    wanted = [part for name in names for part in ("-e", name)]
    lines = tshark(path, *options, "-Y", which, "-T", "json", *wanted)
    found = json.loads("\n".join(lines)) if lines else []
    return [one["_source"].get("layers", {}) for one in found]


def complaints(path: Path, which: str, *options: str) -> list[str]:
    """Return a line for each packet that is malformed or matches filter `which`."""
    gate = f"_ws.malformed || ({which})"
    shown = ("frame.number", "frame.protocols", "_ws.expert.message")
    wanted = [part for name in shown for part in ("-e", name)]
    return tshark(path, *options, "-Y", gate, "-T", "fields", *wanted)
