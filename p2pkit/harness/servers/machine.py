"""One incarnation of a server: its processes, its packets and its client's threads."""

import asyncio
import os
import shutil
import typing
import warnings
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from threading import Thread
from typing import Any, ClassVar

from p2pkit.cluster.processes import programs
from p2pkit.core import (
    Address,
    Context,
    Event,
    Joined,
    LocalProtocolError,
    NodeState,
    Operation,
    P2PError,
    RequestTimeout,
    TransportError,
    brief,
)
from p2pkit.harness.servers.interface import Interface, PacketCodec, destination
from p2pkit.runtime.files import user_path

POLL_S = 0.05
"""Time between two checks of a program's output, exit status and readiness."""

MAX_CALLS = 256
"""Maximum number of a node's client calls in progress; each has a thread."""

STATUS_S = 0.2
"""Time between two calls of a server's `status`."""


class Logged(Event, frozen=True):
    """A server wrote a line to its standard output or standard error."""

    line: str
    is_labeled: ClassVar[bool] = False  # in a diagram, only its timestamp would fit


class ServerFailed(Exception):
    """A server did not start or exited by itself, or its client has a bug."""


class Adapter(typing.Protocol):
    """What a machine needs of a `Server`, which documents these members."""

    codec: ClassVar[PacketCodec]
    errors: ClassVar[tuple[type[Exception], ...]]
    call_timeout_s: ClassVar[float]
    start_timeout_s: ClassVar[float]
    ctx: Context
    env: Mapping[str, object]
    host: str
    folder: Path
    contacts: Sequence[Address]

    def command(self) -> Sequence[Any]:
        """Return the program and its arguments."""

    def ready(self) -> Any:
        """Return whether the program serves."""

    def status(self) -> Any:
        """Return what the program says about itself."""


class Machine:
    """Runs a `Server`'s program in a network namespace, on the host's event loop.

    `keeps_disk`: whether the program finds the files of its previous incarnation.
    """

    def __init__(self, server: Adapter) -> None:
        self.interface = Interface(server.host)
        self.keeps_disk = False
        self.program: programs.SpawnedProgram | None = None
        self.status: dict[str, Any] = {}
        self._log: deque[str] = deque(maxlen=programs.TAIL_LINES)
        self._server = server
        self._ctx = server.ctx
        self._loop = asyncio.get_running_loop()
        self._threads = 0
        self._stopping: Operation[None] | None = None

    def start(self) -> Operation[None]:
        """Start the program; the operation ends when the program is ready."""
        server = self._server
        started = Operation[None]("bootstrap")
        if self.program is not None:
            reason = "the program is running already: restart the node instead"
            raise LocalProtocolError(reason)
        is_restart = server.folder.exists()
        if is_restart and not self.keeps_disk:
            shutil.rmtree(server.folder)
        server.folder.mkdir(mode=0o700, exist_ok=True)
        argv = validated_argv(server.command(), "command() must return")
        try:
            with self.interface.entered():
                self.program = programs.start_program(
                    argv, environment(server), str(server.folder)
                )
        except P2PError as error:
            raise ServerFailed(str(error)) from None
        self._loop.add_reader(self.interface.fileno(), self._forward)
        self._poll(self.program)
        self._probe(started, self._ctx.now() + server.start_timeout_s, is_restart)
        started.then(lambda _: self._poll_status())
        return started

    def stop(self) -> Operation[None]:
        """Send SIGTERM; the operation ends when the program exits or times out."""
        stopping = self._stopping = Operation[None]("stop")
        if self.program is not None:
            self.program.terminate()
        self._ctx.after(programs.EXIT_TIMEOUT_S, partial(stopping.finish, None))
        return stopping

    def apply_state(self, state: NodeState) -> None:
        """Pause, resume or kill the processes, and the forwarding of their packets."""
        if state is NodeState.ALIVE:
            self._loop.add_reader(self.interface.fileno(), self._forward)
        else:
            self._loop.remove_reader(self.interface.fileno())
        if (program := self.program) is not None:
            does = {"alive": program.resume, "paused": program.pause}
            does.get(state, program.close)()
            self._take_output(program)
        if state is NodeState.DEAD:
            self.interface.close()

    def call(self, verb: str, method: Callable[[], Any]) -> Operation[Any]:
        """Run a blocking client method in a thread inside the namespace."""
        if self._threads >= MAX_CALLS:
            reason = f"{verb} was not sent: {MAX_CALLS} calls are still in progress"
            raise LocalProtocolError(reason)
        return self._begin(verb, method)

    def _begin(self, verb: str, method: Callable[[], Any]) -> Operation[Any]:
        operation: Operation[Any] = Operation(verb)
        timeout_s = self._server.call_timeout_s
        late = RequestTimeout(f"{verb} timed out after call_timeout_s={timeout_s:g}")
        timer = self._ctx.after(timeout_s, partial(operation.fail, late))
        operation.then(lambda _: timer.cancel())
        self._threads += 1
        with self.interface.entered():  # a thread inherits its creator's namespace
            Thread(target=self._run_call, args=(operation, method), daemon=True).start()
        return operation

    def _run_call(self, operation: Operation[Any], method: Callable[[], Any]) -> None:
        try:
            complete = partial(self._complete, operation, method(), None)
        except Exception as error:  # noqa: BLE001  # `_complete` deals with it
            complete = partial(self._complete, operation, None, error)
        # As a timer, it is deferred while the node is paused and dropped if it dies.
        self._loop.call_soon_threadsafe(self._ctx.after, 0.0, complete)

    def _complete(
        self, operation: Operation[Any], result: Any, error: Exception | None
    ) -> None:
        self._threads -= 1
        kind = type(error)
        if error is None:
            operation.finish(result)
        elif isinstance(error, P2PError):
            operation.fail(error)
        elif isinstance(error, self._server.errors):
            operation.fail(TransportError(f"{kind.__name__}: {error}"))
        elif kind.__module__ == "builtins":
            raise error
        else:
            reason = (
                f"{operation.verb} raised {kind.__module__}.{kind.__name__}: {error} "
                "(if this means that the outcome is unknown, add it to "
                f"{type(self._server).__name__}.errors)"
            )
            raise ServerFailed(reason).with_traceback(error.__traceback__)

    def _forward(self) -> None:
        server = self._server
        port = self._ctx.me.address[1]
        for packet in self.interface.outgoing():
            message = server.codec.decode(packet)
            to = destination(message, port)
            recipients = server.contacts if to is None else (to,)
            for peer in recipients:
                self._ctx.send(peer, message)

    def _probe(
        self, started: Operation[None], until_s: float, is_restart: bool
    ) -> None:
        def on_answer(probe: Operation[Any]) -> None:
            if probe.error is None and probe.result:
                self._ctx.emit(Joined(len(self._server.contacts)))
                started.finish(None)
            elif self._ctx.now() < until_s:
                again = partial(self._probe, started, until_s, is_restart)
                self._ctx.after(POLL_S, again)
            else:
                why = probe.error or f"it returned {brief(probe.result)}"
                reason = (
                    f"{self._server.host} is not ready() after start_timeout_s="
                    f"{self._server.start_timeout_s:g} ({why})"
                )
                if not is_restart:
                    raise ServerFailed(reason + self._tail())
                # Not a bug: an injected fault may cut it off from its peers.
                warnings.warn(f"after its restart, {reason}", stacklevel=1)
                started.fail(RequestTimeout(reason))

        self._begin("ready", self._server.ready).then(on_answer)

    def _poll_status(self) -> None:
        def on_answer(answer: Operation[Any]) -> None:
            status = {} if answer.error else answer.result
            if status is None:
                return
            if not isinstance(status, dict):
                reason = f"status() must return a dict, not {brief(status)}"
                raise TypeError(reason)
            self.status = status
            self._ctx.after(STATUS_S, self._poll_status)

        self._begin("status", self._server.status).then(on_answer)

    def _poll(self, program: programs.SpawnedProgram) -> None:
        # A program that exits with 0 may have left a daemon running.
        status = program.poll()
        is_gone = program.is_gone
        self._take_output(program)
        if self._stopping is not None:
            if is_gone:
                self._stopping.finish(None)
        elif status or is_gone:
            status = program.poll() or 0
            how = f"with status {status}" if status >= 0 else f"on signal {-status}"
            reason = f"{program.argv[0]} exited {how}{self._tail()}"
            raise ServerFailed(reason)
        self._ctx.after(POLL_S, partial(self._poll, program))

    def _take_output(self, program: programs.SpawnedProgram) -> None:
        for line in program.take_lines():
            self._log.append(line)
            self._ctx.emit(Logged(line))

    def _tail(self) -> str:
        return "\n".join(["; it wrote:", *self._log]) if self._log else ""


def environment(server: Adapter) -> dict[str, str]:
    """Return the environment of a server's programs."""
    return os.environ | {name: str(value) for name, value in server.env.items()}


def validated_argv(argv: Any, wanted: str) -> list[str]:
    """Return a command as strings; raise `TypeError` if it is not a list."""
    if not argv or not isinstance(argv, (list, tuple)):
        reason = f'{wanted} a list such as ["serf", "agent"], not {brief(argv)}'
        raise TypeError(reason)
    name, *rest = map(str, argv)
    # The program runs in its node's folder, so resolve "./server" beforehand.
    return [str(user_path(name).absolute()) if os.sep in name else name, *rest]
