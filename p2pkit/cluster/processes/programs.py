"""The external programs that run in one cluster's network."""

import json
import os
import selectors
import signal
import socket
import subprocess
import sys
import threading
from collections import deque
from collections.abc import Mapping, Sequence
from functools import partial
from multiprocessing import connection
from typing import Any, Self

from p2pkit.cluster.processes import keeper
from p2pkit.cluster.processes.launcher import Launcher
from p2pkit.core import ClusterError, RequestTimeout, SpawnFailed
from p2pkit.core.errors import os_errors_as
from p2pkit.runtime.debuggers import undebugged_children
from p2pkit.runtime.waits import wait_in_slices

SUPERVISOR_TIMEOUT_S = 10.0
"""Timeout for the supervisor to fork or open a socket; it needs milliseconds."""

MAX_PROGRAMS = 256
"""Maximum programs at once; each takes a thread and three descriptors here."""


class ProgramManager:
    """Starts external programs, and kills the remaining ones on `close`."""

    def __init__(self, launcher: Launcher) -> None:
        self._launcher = launcher
        self._running: list[SpawnedProgram] = []

    def start(
        self, argv: Sequence[str], env: Mapping[str, str] | None, cwd: str
    ) -> SpawnedProgram:
        """Start a program in the nodes' network, see `Cluster.spawn`."""
        self._running = [program for program in self._running if not program.is_gone]
        if len(self._running) >= MAX_PROGRAMS:
            reason = f"{MAX_PROGRAMS} programs run in this cluster already: end some"
            raise ClusterError(reason)
        sys.audit("p2pkit.spawn")  # for `InputLog`: the supervisor starts the program
        with os_errors_as(SpawnFailed, f"no process can be started for {argv[0]}"):
            channel, output = self._launcher.spawn().result(SUPERVISOR_TIMEOUT_S)
        env = os.environ if env is None else env
        spawned = SpawnedProgram(channel, output, argv, env, cwd)
        self._running.append(spawned)
        return spawned

    def close(self) -> None:
        """Kill all programs, and wait until they have exited."""
        for program in self._running:
            program.kill()  # all at once; then wait
        for program in self._running:
            program.close()
        self._running = []


# An external program, started inside a cluster's network.

START_TIMEOUT_S = 10.0
"""Timeout for starting a program's process; it may need longer to be ready."""

EXIT_TIMEOUT_S = 5.0
"""How long ``with`` waits for a program to exit after SIGTERM."""

TAIL_LINES = 12
"""Lines of output to include in an error message."""


class SpawnedProgram:
    """A running external program; created by `Cluster.spawn`, killed with its cluster.

    Its stdout and stderr are merged, and its stdin is empty. Leaving a ``with`` stops
    it.

    `channel` connects to its keeper, and `output` is the descriptor of its output.
    `argv`, `env` and `cwd` are as in `subprocess.Popen`. `process` is the keeper if
    that is our child, see `start_program`. Raises `SpawnFailed` if it cannot start.
    """

    def __init__(
        self,
        channel: socket.socket,
        output: int,
        argv: Sequence[str],
        env: Mapping[str, str],
        cwd: str,
        process: subprocess.Popen[bytes] | None = None,
    ) -> None:
        self.argv = tuple(argv)
        self.pid = self._signals_done = 0
        self._process = process
        self.stdin = process.stdin if process else None
        self.stdout = process.stdout if process else None
        self._channel = channel
        self._output = OutputBuffer(output)
        self._buffer = b""
        self._returncode: int | None = None
        self._failure = ""
        self._changed = threading.Condition()
        # The reader thread handles the reply, like all other input.
        order = {"argv": list(argv), "env": dict(env), "cwd": cwd}
        keeper.send_line(self._channel, order | {"is_piped": self.stdin is not None})
        self._thread = threading.Thread(
            target=self._read_loop, name=f"p2pkit-{argv[0]}", daemon=True
        )
        self._thread.start()
        self._wait_for(lambda: self.pid or self.poll() is not None, START_TIMEOUT_S)
        if not self.pid:
            self.close()
            why = self._failure or (f"no response within {START_TIMEOUT_S:g} s")
            reason = f"{argv[0]} did not start: {why}"
            raise SpawnFailed(reason)

    @property
    def is_gone(self) -> bool:
        """Whether the program and all its descendants have exited."""
        return not self._thread.is_alive()

    def poll(self) -> int | None:
        """Return the program's exit status (negative: a signal); None if running."""
        return self._returncode

    def wait(self, timeout_s: float | None = None) -> int:
        """Wait until the program exits, and return its exit status.

        Raises `RequestTimeout` on timeout; the program then keeps running.
        """
        if not self._wait_for(lambda: self._returncode is not None, timeout_s):
            reason = f"{self.argv[0]} has not ended after {timeout_s:g} s{self._tail()}"
            raise RequestTimeout(reason)
        assert self._returncode is not None
        return self._returncode

    def terminate(self) -> None:
        """Send SIGTERM to the program's process group."""
        keeper.send_line(self._channel, {"signal": int(signal.SIGTERM)})

    def kill(self) -> None:
        """Kill the program and all its descendants."""
        keeper.send_line(self._channel, {"signal": int(signal.SIGKILL)})

    def pause(self) -> None:
        """Send SIGSTOP to the program and all its descendants."""
        self._signal_all(signal.SIGSTOP)

    def resume(self) -> None:
        """Send SIGCONT to the program and all its descendants."""
        self._signal_all(signal.SIGCONT)

    def take_lines(self) -> list[str]:
        """Return the buffered output lines, and clear the buffer."""
        with self._changed:
            lines = list(self._output.lines)
            self._output.lines.clear()
        return lines

    def lines(self) -> list[str]:
        """Return the last 10,000 lines of output, without line endings."""
        with self._changed:
            return list(self._output.lines)

    def wait_line(self, text: str, timeout_s: float = START_TIMEOUT_S) -> str:
        """Wait for an output line that contains `text`, and return the first one.

        Raises `RequestTimeout` on timeout, and `ClusterError` if the program exits
        without writing such a line.
        """
        matches: list[str] = []

        def is_done() -> bool:
            matches[:] = [line for line in self._output.lines if text in line][:1]
            return bool(matches) or self._output.is_complete

        if not self._wait_for(is_done, timeout_s):
            reason = f"{self.argv[0]} has not written {text!r} in {timeout_s:g} s"
            raise RequestTimeout(reason + self._tail())
        if not matches:
            reason = f"{self.argv[0]} has ended without writing {text!r}"
            raise ClusterError(reason + self._tail())
        return matches[0]

    def close(self) -> None:
        """Kill the program and its descendants, and wait until they have exited."""
        self.kill()
        self._thread.join(EXIT_TIMEOUT_S)
        for pipe in filter(None, (self.stdin, self.stdout)):
            pipe.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.terminate()
        self._wait_for(lambda: self._returncode is not None, EXIT_TIMEOUT_S)
        self.close()

    def __repr__(self) -> str:
        state = "running" if self._returncode is None else f"ended: {self._returncode}"
        return f"<Spawned {' '.join(self.argv)!r}, process {self.pid}, {state}>"

    def _wait_for(self, condition: Any, timeout_s: float | None) -> bool:
        with self._changed:
            return wait_in_slices(partial(self._changed.wait_for, condition), timeout_s)

    def _signal_all(self, number: signal.Signals) -> None:
        before = self._signals_done
        keeper.send_line(self._channel, {"signal": int(number)})
        if not self._wait_for(
            lambda: self._signals_done > before or self._channel.fileno() < 0,
            START_TIMEOUT_S,
        ):
            program = self.argv[0]
            name = number.name
            reason = f"{program} was not sent {name} within {START_TIMEOUT_S:g} s"
            raise RequestTimeout(reason)

    def _tail(self) -> str:
        lines = self.lines()[-TAIL_LINES:]
        return "\n".join(["; it wrote:", *lines]) if lines else ""

    def _read_loop(self) -> None:
        """Read the program's output and status, until its monitor process exits."""
        with selectors.DefaultSelector() as selector:
            selector.register(self._output, selectors.EVENT_READ, self._output.read)
            selector.register(self._channel, selectors.EVENT_READ, self._read_events)
            while self._channel in {key.fileobj for key in selector.get_map().values()}:
                for key, _ in selector.select():
                    with self._changed:
                        if not key.data():
                            selector.unregister(key.fileobj)
                        self._changed.notify_all()
        with self._changed:
            self._output.close()
            self._channel.close()
            self._changed.notify_all()
        if self._process is not None:
            self._process.wait()

    def _read_events(self) -> bool:
        """Read status events from the program's monitor process; False on EOF."""
        try:
            data = self._channel.recv(1 << 16)
        except OSError:
            data = b""
        *events, self._buffer = (self._buffer + data).split(b"\n")
        for event in map(json.loads, events):
            self.pid = event.get("pid", self.pid)
            self._failure = event.get("failed", "")
            self._signals_done += "signaled" in event
            if "ended" in event:
                self._on_exit(event["ended"])
        if not data:
            # A keeper exits last unless it was killed, which also kills the program.
            # Descendants may still hold the output pipe; they are no longer read.
            status = self._returncode
            self._on_exit(-signal.SIGKILL if status is None else status)
        return bool(data)

    def _on_exit(self, returncode: int) -> None:
        self._output.drain()  # all of its output is in the pipe by now
        self._returncode = returncode


@undebugged_children()
def start_program(
    argv: Sequence[str],
    env: Mapping[str, str],
    cwd: str,
    *,
    is_piped: bool = False,
    log: os.PathLike[str] | None = None,
) -> SpawnedProgram:
    """Start a program from this process, in the calling thread's network namespace.

    It ends, with all its descendants, on `SpawnedProgram.close` or when this process
    exits for any reason. With `is_piped`, its `stdin` and `stdout` are unbuffered
    pipes, and its `lines` are those of stderr only. With `log`, it appends them to that
    file instead.
    """
    if sys.platform == "win32":
        reason = f"cannot start {argv[0]} on Windows: use WSL or a Linux container"
        raise SpawnFailed(reason)
    if log is None:
        output, written = os.pipe()
    else:
        written = os.open(log, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o666)
        output, unused = os.pipe()
        os.close(unused)
    ours, theirs = socket.socketpair()
    files = theirs.fileno(), written
    stdio = subprocess.PIPE if is_piped else subprocess.DEVNULL
    try:
        process = subprocess.Popen(
            [sys.executable, "-I", "-S", keeper.__file__, *map(str, files)],
            bufsize=0,
            stdin=stdio,
            stdout=stdio,
            pass_fds=files,
        )
    except OSError as error:
        ours.close()
        os.close(output)
        reason = f"no process can be started for {argv[0]}: {error.strerror}"
        raise SpawnFailed(reason) from error
    finally:
        theirs.close()
        os.close(written)
    return SpawnedProgram(ours, output, argv, env, cwd, process)


# Buffering the most recent output of an external program.

MAX_LINES = 10_000
"""Maximum lines kept; older ones are dropped."""

MAX_LINE_BYTES = 10_000
"""Maximum line length; a longer line is split."""

READ_BYTES = 1 << 16

PIPE_BYTES = 1 << 20
"""Maximum capacity of a pipe, see ``fs.pipe-max-size``; the default is 64 KiB."""


class OutputBuffer:
    """A non-blocking line reader for the descriptor `pipe`."""

    def __init__(self, pipe: int) -> None:
        self.lines: deque[str] = deque(maxlen=MAX_LINES)
        self.is_complete = False  # whether all writers have closed the pipe
        self._pipe = pipe
        self._partial = b""
        os.set_blocking(pipe, False)

    def fileno(self) -> int:
        """Return the descriptor of the pipe."""
        return self._pipe

    def read(self) -> bool:
        """Read one chunk; return False on EOF."""
        try:
            data = os.read(self._pipe, READ_BYTES)
        except BlockingIOError:
            return True
        ending = b"\n" if self._partial and not data else b""
        *lines, self._partial = (self._partial + data + ending).split(b"\n")
        for line in lines:
            self._append(self._split_overlong(line).removesuffix(b"\r"))
        self._partial = self._split_overlong(self._partial)
        self.is_complete = not data
        return bool(data)

    def drain(self) -> None:
        """Read what is in the pipe now; other processes may keep writing to it."""
        for _ in range(PIPE_BYTES // READ_BYTES):
            if self.is_complete or not connection.wait([self._pipe], 0):
                return
            self.read()

    def close(self) -> None:
        self.is_complete = True
        os.close(self._pipe)

    def _split_overlong(self, line: bytes) -> bytes:
        """Store full-length chunks of an overlong line; return the remainder."""
        while len(line) > MAX_LINE_BYTES:
            self._append(line[:MAX_LINE_BYTES])
            line = line[MAX_LINE_BYTES:]
        return line

    def _append(self, line: bytes) -> None:
        self.lines.append(line.decode(errors="replace"))
