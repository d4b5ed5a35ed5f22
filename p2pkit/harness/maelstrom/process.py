"""The process of a node: finding its program, and its pipes and log."""

import os
import shlex
import shutil
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from selectors import EVENT_READ, EVENT_WRITE, BaseSelector
from typing import IO

from p2pkit.cluster.processes.programs import start_program
from p2pkit.core import RequestTimeout, SpawnFailed
from p2pkit.runtime.files import user_path

MAX_BUFFERED_BYTES = 64 * 2**20
"""Maximum length of a line, and of the input that a process has not read."""

FULL_PIPE_BYTES = 2**15
"""Minimum read size that suggests a full pipe, whose pages may be only half used."""

MAX_LOG_BYTES = 256 * 2**20
"""Maximum size of a node's log; beyond it the log is truncated."""

# How much of a log an error message quotes.
TAIL_BYTES = 4096
TAIL_LINES = 20

EXIT_TIMEOUT_S = 2.0
"""Time for a process to exit once one of its pipes is closed."""


def find_program(name: str) -> str:
    """Return the absolute path of a program; raise `SpawnFailed` if it cannot run."""
    path = user_path(name)
    if not path.is_file():
        path = Path(shutil.which(name) or path)
    if problem := _why_not_runnable(path):
        reason = f"cannot run --bin {name}: {problem}"
        raise SpawnFailed(reason)
    with path.open("rb") as file:
        is_script = file.read(2) == b"#!"
    # A script finds its files by its path. Python needs the link into its environment.
    return str(path.resolve() if is_script else path.absolute())


def _why_not_runnable(path: Path) -> str:
    if path.is_dir():
        return "it is a folder; name the program in it"
    if not path.exists():
        hint = "; pass its arguments after --" * (" " in str(path))
        return f"there is no such file in this folder or on the PATH{hint}"
    if not os.access(path, os.X_OK):
        return f"it is not executable; run chmod +x {shlex.quote(str(path))}"
    with path.open("rb") as file:
        head = file.read(512)
    first = head.partition(b"\n")[0].decode(errors="replace")
    if not first.startswith("#!"):
        shebang = "a script must begin with a line such as #!/usr/bin/env python3"
        return "" if b"\0" in head else shebang
    if first.endswith("\r"):
        return "its #! line ends in a carriage return; save it with Unix line ends"
    if not os.path.exists((first[2:].split() or [""])[0]):
        return f"the interpreter in its first line, {first}, does not exist"
    return ""


class Process:
    """One incarnation of a node; its stderr is appended to `log`.

    `selector` gets the pipes, with `name` as their data. They never block.
    """

    def __init__(
        self, name: str, command: Sequence[str], log: Path, selector: BaseSelector
    ) -> None:
        self.name = name
        self.log = log
        self._selector = selector
        self.unread = bytearray()  # of stdin
        self.partial = bytearray()  # of stdout
        self._log_start = self._log_shown = log.stat().st_size if log.exists() else 0
        self.program = start_program(
            command, os.environ, os.getcwd(), is_piped=True, log=log
        )
        assert self.program.stdin is not None
        assert self.program.stdout is not None
        self._stdin = self.program.stdin
        self._stdout = self.program.stdout
        self._is_blocked = False
        self.was_full = False  # its stdout, at the last read
        for pipe in (self._stdin, self._stdout):
            os.set_blocking(pipe.fileno(), False)
        selector.register(self._stdout, EVENT_READ, name)

    def flush(self) -> None:
        """Write as much buffered input to the process's stdin as the pipe accepts."""
        if self._stdin.closed:
            return
        try:
            del self.unread[: os.write(self._stdin.fileno(), self.unread)]
        except BlockingIOError:
            pass
        except BrokenPipeError:  # its exit is reported when its stdout ends
            self.unread.clear()
        if self.unread and not self._is_blocked:
            self._selector.register(self._stdin, EVENT_WRITE, self.name)
        elif self._is_blocked and not self.unread:
            self._selector.unregister(self._stdin)
        self._is_blocked = bool(self.unread)

    def read_lines(self) -> list[bytearray] | None:
        """Return the lines that are complete now; None at the end of stdout."""
        try:
            data = os.read(self._stdout.fileno(), 1 << 16)
        except BlockingIOError:
            return []
        self.partial += data
        self.was_full = len(data) >= FULL_PIPE_BYTES
        if b"\n" not in data:
            return [] if data else None
        *lines, self.partial = self.partial.split(b"\n")
        return lines

    def last_output(self) -> bytes:
        """Close stdin, and return what the program then writes to stdout."""
        self._unregister(self._stdin)
        self._stdin.close()
        self.wait()
        return self._stdout.read(1 << 16) or b""

    def wait(self) -> int | None:
        """Return the exit status, negative if signaled; None after `EXIT_TIMEOUT_S`."""
        with suppress(RequestTimeout):
            self.program.wait(EXIT_TIMEOUT_S)
        return self.program.poll()

    def close(self) -> None:
        """Terminate the program and all its child processes."""
        self._unregister(self._stdin)
        self._unregister(self._stdout)
        self.program.close()

    def _unregister(self, pipe: IO[bytes]) -> None:
        with suppress(KeyError, ValueError):  # not registered, or closed before
            self._selector.unregister(pipe)

    def truncate_log(self) -> None:
        """Truncate the log if it exceeds `MAX_LOG_BYTES`."""
        if self.log.stat().st_size > MAX_LOG_BYTES:
            note = f"[p2pkit dropped the first {MAX_LOG_BYTES >> 20} MiB]\n"
            self.log.write_text(note)
            self._log_start = self._log_shown = 0

    def new_log_lines(self) -> list[str]:
        """Return the lines that were logged since the last call."""
        with self.log.open("rb") as file:
            file.seek(self._log_shown)
            data = file.read(MAX_LOG_BYTES)
        end = data.rfind(b"\n") + 1
        self._log_shown += end
        return data[:end].decode(errors="replace").splitlines()

    def log_tail(self) -> str:
        """Return the end of the log, as the last part of an error message."""
        with self.log.open("rb") as file:
            file.seek(max(self._log_start, self.log.stat().st_size - TAIL_BYTES))
            lines = file.read(TAIL_BYTES).decode(errors="replace").splitlines()
        if not lines:
            return "It wrote nothing to stderr."
        title = f"The end of its stderr, {self.log}:"
        return "\n  ".join([title, *lines[-TAIL_LINES:]])
