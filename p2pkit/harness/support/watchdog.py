"""The watchdog: interrupt a handler that never returns, and say where a run was.

A thread samples the virtual clock, so a run pays nothing for each event.
"""

import ctypes
import linecache
import os
import signal
import sys
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from traceback import walk_stack, walk_tb
from types import FrameType
from typing import Any

from p2pkit.core import LabError, Node, Protocol
from p2pkit.introspection.user_code import is_user_file
from p2pkit.sim import interrupts

TICK_S = 0.25
"""Time between two samples."""

DEBUGGERS = "bdb", "pydevd"
"""Modules whose frames show that a person, not a bug, has stopped the run."""


class Stuck(KeyboardInterrupt):  # which neither drivers nor asyncio tasks catch
    """A handler exceeded its time limit."""

    is_watchdog = True  # for `p2pkit.aio`, which does not import the harness


def _raise_stuck() -> None:
    raise Stuck


class Watchdog(threading.Thread):
    """Watches the runs of the thread that created it."""

    def __init__(self) -> None:
        super().__init__(name="p2pkit watchdog", daemon=True)
        self.owner = threading.get_ident()
        self.is_over = threading.Event()
        self.current: tuple[int, Any, float] | None = None  # seed, cluster, limit
        self.stall = self.timed_out = ""  # where the clock stands still, and stood
        self.has_signal = self.is_terminated = self.is_interrupted = False

    def run(self) -> None:
        """Sample the current run, and interrupt a node that keeps its clock still."""
        before = None
        stuck_node = ""
        stuck_s = 0.0
        while not self.is_over.wait(TICK_S):
            current = self.current
            now = None
            node = ""
            place = ""
            with suppress(AttributeError):  # the cluster is starting
                now = current and _run_of(current[1]).carrier.now()
            if current and (current, now) == before:
                frame = sys._current_frames()[self.owner]
                node, place = _locate(reversed(list(walk_stack(frame))), current[1])
            stuck_s = stuck_s + TICK_S if node and node == stuck_node else 0.0
            before = (current, now)
            stuck_node = node
            self.stall = ""
            if current and node:
                self.stall = f"seed {current[0]}: {node} is at {place}"
                if stuck_s >= current[2]:
                    # The next event ends the run if a bare `except` hides the error.
                    with suppress(AttributeError):  # the cluster is starting
                        scheduler = _run_of(current[1]).carrier.simulation.scheduler
                        scheduler.call_at(scheduler.now_s, _raise_stuck)
                    self._interrupt(f"In seed {current[0]}, {node} is stuck at {place}")

    def _interrupt(self, message: str) -> None:
        if not self.timed_out:  # at once, as native code may ignore the exception
            _warn(message)
        self.timed_out = message
        if self.has_signal:  # unlike an exception, a signal ends a blocking call
            signal.pthread_kill(self.owner, signal.SIGTERM)
        else:
            owner = ctypes.c_ulong(self.owner)
            error = ctypes.py_object(Stuck)
            ctypes.pythonapi.PyThreadState_SetAsyncExc(owner, error)

    def on_signal(self, number: int, _: object) -> None:
        """Unwind the run after Ctrl-C, or SIGTERM from this thread or from outside."""
        self.is_terminated |= number == signal.SIGTERM and not self.timed_out
        self.is_interrupted |= number == signal.SIGINT or self.is_terminated
        raise KeyboardInterrupt if self.is_interrupted else Stuck

    @contextmanager
    def watch(self, seed: int, cluster: Any, limit_s: float) -> Iterator[None]:
        """Watch one run, and say where it was if the user interrupts it."""
        outer = self.current
        self.current = (seed, cluster, limit_s)
        self.timed_out = ""
        try:
            yield
        except KeyboardInterrupt as error:
            if not isinstance(error, Stuck):
                node, place = _locate(walk_tb(error.__traceback__), cluster)
                _warn(f"Interrupted in seed {seed}: {node or 'the run'} is at {place}")
            raise
        except SystemExit as error:  # its status would pass for a verdict
            node, place = _locate(walk_tb(error.__traceback__), cluster)
            reason = (
                f"in seed {seed}, {node or 'the trial'} exits Python at {place}; "
                "raise an exception instead"
            )
            raise LabError(reason) from error
        except BaseException as error:  # of a property or a client; also pytest.fail
            error.add_note(f"Raised in a run of seed {seed}.")
            raise
        finally:
            self.current = outer
            self.timed_out = ""
        if self.is_interrupted:  # a bare `except` has hidden it, and altered the run
            _warn(f"Interrupted in seed {seed}")
            raise KeyboardInterrupt


_BY_THREAD: dict[int, Watchdog] = {}


@contextmanager
def running() -> Iterator[Watchdog]:
    """Start the watchdog of this thread, unless an outer block has."""
    if watchdog := _BY_THREAD.get(threading.get_ident()):
        yield watchdog
        return
    watchdog = _BY_THREAD[threading.get_ident()] = Watchdog()
    is_main = threading.current_thread() is threading.main_thread()
    is_free = signal.getsignal(signal.SIGTERM) == signal.SIG_DFL
    try:
        if is_main and is_free and sys.platform != "win32":
            signal.signal(signal.SIGTERM, watchdog.on_signal)
            watchdog.has_signal = True
        if is_main and signal.getsignal(signal.SIGINT) is signal.default_int_handler:
            signal.signal(signal.SIGINT, watchdog.on_signal)
        watchdog.start()
        with interrupts.immediate():
            yield watchdog
    finally:
        _BY_THREAD.pop(watchdog.owner).is_over.set()
        if signal.getsignal(signal.SIGINT) == watchdog.on_signal:
            signal.signal(signal.SIGINT, signal.default_int_handler)
        if watchdog.is_alive():
            watchdog.join()
        if watchdog.has_signal:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
        if watchdog.is_terminated:
            signal.raise_signal(signal.SIGTERM)


def acknowledge() -> str:
    """Return where the handler was that this thread's watchdog has interrupted."""
    return _BY_THREAD[threading.get_ident()].timed_out


def report_stalls() -> None:
    """Name the handlers that are not returning, in a process that is about to exit."""
    for stall in filter(None, [watchdog.stall for watchdog in _BY_THREAD.values()]):
        _warn(f"Interrupted in {stall}")


def _run_of(cluster: Any) -> Any:
    """Return a cluster's run, or None before its start; `run` would start it."""
    return cluster._run


def _locate(stack: Iterable[tuple[FrameType, int]], cluster: Any) -> tuple[str, str]:
    """Return the node that runs in a stack ("" if none), and the user's last line."""
    node = ""
    frames = list[tuple[FrameType, int]]()
    for frame, line in stack:
        if frame.f_globals.get("__name__", "").lstrip("_").startswith(DEBUGGERS):
            return "", "a breakpoint"
        if not node and frame.f_code.co_argcount:
            owner: Any = frame.f_locals.get(frame.f_code.co_varnames[0])
            if issubclass(type(owner), Protocol | Node):
                node = "a node"
                frames = []
                with suppress(AttributeError, KeyError):  # it is starting
                    names = {
                        record.address: record.name
                        for record in _run_of(cluster).records
                    }
                    node = names[getattr(owner, "ctx", owner).me.address]
        if frame.f_code is not Watchdog.on_signal.__code__:
            frames.append((frame, line))
    own = [x for x in frames if is_user_file(x[0].f_code.co_filename)]
    frame, line = (own or frames)[-1]
    file = frame.f_code.co_filename
    line = line or frame.f_code.co_firstlineno
    place = f"{os.path.basename(file)}, line {line}, in {frame.f_code.co_name}"
    return node, f"{place}: {linecache.getline(file, line).strip()}"


def _warn(message: str) -> None:
    print(f"p2pkit: {message}", file=sys.stderr, flush=True)  # noqa: T201 (may be None)
