"""A simulated process: starts an adapter's program, and turns calls into tasks."""

import asyncio
import inspect
import linecache
import os
import shutil
import tempfile
from collections.abc import Callable, Sequence
from contextvars import ContextVar
from functools import partial
from pathlib import Path
from typing import Any

from p2pkit.aio import standins
from p2pkit.aio.escapes import running
from p2pkit.aio.host import Host
from p2pkit.aio.loop import NodeLoop, is_expected
from p2pkit.core import (
    Address,
    Contact,
    Edge,
    Joined,
    LocalProtocolError,
    Operation,
    P2PError,
    brief,
)
from p2pkit.core.context import done
from p2pkit.core.driver import CLUSTER_FOLDER, LazyRng
from p2pkit.core.errors import close_on_error
from p2pkit.core.iterators import collect
from p2pkit.introspection.attributes import note_initial_attributes

MAKE_DISK: ContextVar[Callable[[Any], Any] | None] = ContextVar("disk", default=None)
"""Set by a trial with power failures: returns the `NodeLoop.disk` of a new process."""


class CallFailed(P2PError):
    """A method raised an expected error; it may still have taken effect."""

    definite = False


class Process:
    """The loop, the network stack and the folder behind one `AsyncioNode`."""

    def __init__(self, adapter: Any, ctx: Any) -> None:
        self._adapter = adapter
        self.ctx = ctx
        self.loop = NodeLoop(ctx, adapter.expected_errors, adapter.unretrieved_s)
        self.host = Host(ctx, self.loop, adapter.codec, adapter.segment_bytes)
        self.loop.host = self.host
        self.folder: Path | None = None
        self._starting: Operation[None] | None = None
        self._is_started = False
        self._restored = b""
        if make_disk := MAKE_DISK.get():
            self.loop.disk = make_disk(self)
        standins.installation.acquire(self)

    def make_folder(self) -> Path:
        """Return the node's directory, which the first call creates."""
        if self.folder is None:
            parent = os.environ.get(CLUSTER_FOLDER)  # hosts exit without cleaning up
            self.folder = Path(tempfile.mkdtemp(prefix="p2pkit-node-", dir=parent))
        return self.folder

    def close(self) -> None:
        """Release a dead node's tasks and folder."""
        if self.loop.disk:
            self.loop.disk.close()
        try:
            self.loop.dispose()
        finally:
            standins.installation.release(self)
        if self.folder is not None:
            shutil.rmtree(self.folder)

    def start(self, contacts: Sequence[Address]) -> Operation[None]:
        """Run the adapter's `start`, once."""
        if self._starting is not None:
            return self._starting
        loop = self.loop
        peers = [self.host.visible_address(contact) for contact in contacts]
        if other := next((peer for peer in peers if peer[1] != self.host.port), None):
            reason = (
                f"asyncio nodes need one IP address each and the same port, but "
                f"{other} is not at port {self.host.port}: run one node per address"
            )
            raise LocalProtocolError(reason)
        self._starting = operation = Operation[None]("start")
        limit_s = self._adapter.start_timeout_s

        def time_out(task: Any) -> None:
            frame = task.get_coro().cr_await.cr_frame  # of the adapter's `start`
            line = linecache.getline(frame.f_code.co_filename, frame.f_lineno).strip()
            where = f"line {frame.f_lineno}" + (line and f" ({line})")
            reason = (
                f"start() has not returned after {limit_s:g} s, and waits at {where}: "
                "run endless work with asyncio.create_task, or raise start_timeout_s"
            )
            loop.fail(TimeoutError(reason))

        async def start() -> None:
            timer = loop.call_later(limit_s, time_out, asyncio.current_task())
            try:
                await self._adapter.start(peers)
            except (Exception, asyncio.CancelledError) as error:  # noqa: BLE001
                loop.fail(error)  # like a process that exits at startup
            else:
                timer.cancel()
                note_initial_attributes(self._adapter, again=True)
                self._is_started = True
                loop.after_turn.append(partial(self.ctx.emit, Joined(len(contacts))))
                loop.after_turn.append(partial(operation.finish, None))

        loop.reseed()  # a restarted node must not repeat its ports and nonces
        loop.update_clock()
        loop.call_soon(loop.create_task, start())
        loop.turn()
        return operation

    def on_unreachable(self, to: Address, message: Any) -> None:
        """Report to the sending socket that its peer is down; waits while paused."""

        def answer() -> None:
            self.loop.update_clock()
            self.host.on_unreachable(to, message)
            self.loop.turn()

        self.ctx.after(0, answer)

    def call(self, name: str, method: Any, args: Any, kwargs: Any) -> Any:
        """Call a public method of the adapter, or its ``__init__``."""
        loop = self.loop
        call = partial(method, self._adapter, *args, **kwargs)
        if running.loop is loop:  # from the program, or from another method
            return call()
        loop.update_clock()
        if name == "restore":
            [self._restored] = args
            return loop.enter(call)
        if name == "__init__":
            with close_on_error(self):  # the driver never gets this node
                return loop.enter(call)
        if not self._is_started:
            return self._before_start(name)
        if name == "neighbors":
            return loop.enter(lambda: [self._edge(neighbor) for neighbor in call()])
        if name in ("inspect", "save"):
            return loop.enter(call)
        operation: Operation[Any] = Operation(name)
        loop.call_soon(loop.create_task, self._run_method(call, operation))
        loop.turn()
        return operation

    def _before_start(self, name: str) -> Any:
        """Handle a call before `start` returns, when attributes may be missing."""
        answers = {"neighbors": (), "inspect": {}, "save": self._restored}
        if name in answers:
            return answers[name]
        if name in ("stop", "maintain"):
            return done(name)
        reason = f"cannot call {name}: the node's start() has not returned yet"
        raise LocalProtocolError(reason)

    async def _run_method(
        self, call: Callable[[], Any], operation: Operation[Any]
    ) -> None:
        loop = self.loop
        try:
            result = call()
            if inspect.isawaitable(result) and not isinstance(result, Operation):
                result = await result
            if hasattr(result, "__next__"):
                result = collect(result, operation.verb)
            end = partial(operation.finish, result)
        except P2PError as error:
            end = partial(operation.fail, error)
        except (Exception, asyncio.CancelledError) as error:  # noqa: BLE001
            if not is_expected(error, loop.expected):
                loop.fail(error)
                return
            text = f"{type(error).__name__}: {error}".removesuffix(": ")
            end = partial(operation.fail, CallFailed(f"{operation.verb} raised {text}"))
        loop.after_turn.append(end)

    def _edge(self, peer: Any) -> Edge:
        if isinstance(peer, Edge):
            return peer
        ip = peer[0] if isinstance(peer, tuple | list) and peer else peer
        if not isinstance(ip, str):
            reason = f"neighbors must return hosts or (host, port), not {brief(peer)}"
            raise TypeError(reason)
        address = self.host.node_at(self.host.resolve(ip))
        adapter = self._adapter
        number = adapter.choose_id(LazyRng(address), address, adapter.config)
        return Edge("contact", Contact(number, address))


def list_folder(folder: Path) -> dict[str, Path | str | None]:
    """Return by name each file's path, each link's target, and None for a folder."""
    entries: dict[str, Path | str | None] = {}
    for path in sorted(folder.rglob("*")):
        name = str(path.relative_to(folder))
        if not path.is_symlink():
            entries[name] = None if path.is_dir() else path
        elif (target := path.readlink()).is_relative_to(folder):  # which may move
            entries[name] = os.path.relpath(target, path.parent)
        else:
            entries[name] = str(target)
    return entries


class OutsideContext:
    """The adapter's ``self.ctx``: calls the driver with the real clock and sockets."""

    def __init__(self, ctx: Any) -> None:
        self._ctx = ctx
        self.me = ctx.me
        self.rng = ctx.rng

    def now(self) -> Any:
        return call_outside(self._ctx.now)

    def emit(self, event: Any) -> None:
        call_outside(self._ctx.emit, event)


def call_outside(call: Callable[..., Any], *args: Any) -> Any:
    """Call a function as if no node's event loop were running."""
    loop, running.loop = running.loop, None
    try:
        return call(*args)
    finally:
        running.loop = loop
