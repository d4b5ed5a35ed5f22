"""Capture with Wireshark's dumpcap, for when it has privileges that p2pkit lacks.

Dumpcap writes a temporary file; `DumpcapRecording` converts it to the usual format,
adding node names and dropping packets from before the start and after the stop.
"""

import contextlib
import os
import re
import secrets
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from multiprocessing import connection
from pathlib import Path

from p2pkit.core import Address, CaptureError
from p2pkit.core.errors import close_on_error, os_errors_as
from p2pkit.net.node import require_enabled
from p2pkit.observe.capture.census import Names
from p2pkit.observe.capture.recording import Report, append_packets

START_TIMEOUT_S = 10.0
"""Timeout for dumpcap to start; it usually takes 0.1 s."""

BUFFER_MB = 64
"""Size of dumpcap's kernel buffer, the same as that of p2pkit's own ring."""

MARK_TIMEOUT_S = 10.0
"""Timeout for the end marker to reach the file; dumpcap flushes twice a second."""

POLL_S = 0.05
"""Interval between polls of dumpcap's file, since it does not signal writes."""

EXIT_TIMEOUT_S = 10.0
"""Timeout for dumpcap to exit; it usually takes 0.1 s."""

_COUNTS = re.compile(r"received/dropped on interface .*: (\d+)/(\d+)")


class DumpcapRecording:
    """A capture of the loopback interface, made by dumpcap.

    `path`: a file that already has its section and interface blocks. `program`: a
    libpcap filter. `mark_to`: an unused address that matches the filter; a marker sent
    there at the end shows that all earlier packets were written. `limit_bytes`: the
    size of its temporary file at which dumpcap exits.

    Raises `CaptureError` outside Linux, or if dumpcap is missing or lacks permission.
    """

    def __init__(
        self, path: Path, program: str, mark_to: Address, limit_bytes: int
    ) -> None:
        if sys.platform != "linux":  # only its loopback has Ethernet headers
            reason = 'dumpcap is used only on Linux: pass source="tap"'
            raise CaptureError(reason)
        executable = shutil.which("dumpcap")
        if executable is None:
            reason = "dumpcap is not installed: install the package wireshark-common"
            raise CaptureError(reason)
        with os_errors_as(CaptureError, "cannot capture with dumpcap"):
            require_enabled("dumpcap")
        self._path = path
        self._mark_to = mark_to
        self._limit_bytes = limit_bytes
        self._raw = path.with_suffix(".dumpcap")
        self._began_ns = self._ended_ns = 0
        self._process = subprocess.Popen(
            [
                executable,
                "-q",
                "-i",
                "lo",
                "-B",
                str(BUFFER_MB),
                "-f",
                program,
                "-a",
                f"filesize:{max(1, limit_bytes // 1000)}",
                "-w",
                str(self._raw),
            ],
            stderr=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        with close_on_error(self):
            self._wait_until_started()

    def begin(self) -> None:
        self._began_ns = time.time_ns()

    def stop(self) -> None:
        self._ended_ns = time.time_ns()

    def finish(self, names: Names) -> Report:
        is_whole = self._send_marker()
        counts = _COUNTS.search(self._interrupt())
        dropped = int(counts[2]) if counts else 0
        trouble = "" if counts else "dumpcap did not report its dropped packets"
        if not is_whole:
            trouble = self._why_incomplete()
        census, error = append_packets(self._path, self._packets(), names)
        self.close()
        total = census.packets + dropped
        trouble = error or trouble
        return Report(total, dropped, census=census, trouble=trouble)

    def close(self) -> None:
        """Kill dumpcap, and remove its temporary file."""
        self._process.kill()
        self._process.wait()
        if self._process.stderr is not None:
            self._process.stderr.close()
        with contextlib.suppress(OSError):
            self._raw.unlink()

    def _interrupt(self) -> str:
        """Interrupt dumpcap, killing it after a timeout; return its stderr."""
        self._process.send_signal(signal.SIGINT)
        try:
            return self._process.communicate(timeout=EXIT_TIMEOUT_S)[1]
        except subprocess.TimeoutExpired:
            self._process.kill()
            return self._process.communicate()[1]

    def _wait_until_started(self) -> None:
        assert self._process.stderr is not None
        stderr_fd = self._process.stderr.fileno()  # polling cannot see buffered data
        output = b""
        deadline_s = time.monotonic() + START_TIMEOUT_S
        while b"File:" not in output:
            left_s = max(0.0, deadline_s - time.monotonic())
            ready = connection.wait([stderr_fd], left_s)
            more = os.read(stderr_fd, 4096) if ready else b""
            if not more:
                text = output.decode(errors="replace")
                match = re.search(r"(?m)^dumpcap: (.*)", text)
                cause = match[1] if match else "it exited or timed out"
                reason = f"cannot start dumpcap: {cause}"
                raise CaptureError(reason)
            output += more

    def _send_marker(self) -> bool:
        """Send an end marker; return whether dumpcap writes it in time."""
        mark = secrets.token_bytes(16)
        deadline_s = time.monotonic() + MARK_TIMEOUT_S
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
            sock.sendto(mark, self._mark_to)
        while self._process.poll() is None and time.monotonic() < deadline_s:
            if mark in _tail(self._raw):
                return True
            time.sleep(POLL_S)
        return False

    def _why_incomplete(self) -> str:
        if self._raw.exists() and self._raw.stat().st_size >= self._limit_bytes:
            return (
                f"the limit of {self._limit_bytes:,} bytes was reached, and dumpcap "
                "does not count what it leaves out: allow more with limit_bytes"
            )
        return "dumpcap ended, or wrote nothing more"

    def _packets(self) -> Iterator[tuple[int, int, bytes]]:
        from p2pkit.observe.capture.files import read_records  # loads numpy

        records = read_records(self._raw)
        for index, at_ns in enumerate(records.at_ns.tolist()):
            if self._began_ns <= at_ns < self._ended_ns:
                yield at_ns, int(records.wire[index]), records.packet(index)


def _tail(path: Path) -> bytes:
    """Return the last bytes of a file, where the end marker would be."""
    try:
        with path.open("rb") as file:
            file.seek(max(0, path.stat().st_size - (1 << 16)))
            return file.read()
    except FileNotFoundError:
        return b""
