"""Loopback packet capture with dumpcap, which ships with tshark."""

import select
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

TIMEOUT_S = 20.0


@contextmanager
def capture(path: Path, which: str) -> Iterator[None]:
    """Capture loopback packets that match a filter while the context is active."""
    command = ["dumpcap", "-q", "-i", "lo", "-P", "-w", str(path)]
    command += ["-f", which]
    process = subprocess.Popen(command, stderr=subprocess.PIPE, bufsize=0)  # for select
    assert process.stderr is not None
    try:
        output = ""
        while "File:" not in output:
            ready, _, _ = select.select([process.stderr], [], [], TIMEOUT_S)
            line = process.stderr.readline().decode() if ready else ""
            output += line
            if not line:
                pytest.skip(f"dumpcap may not capture here: {output.strip()}")
        yield
    finally:
        process.send_signal(signal.SIGINT)
        process.communicate(timeout=TIMEOUT_S)
