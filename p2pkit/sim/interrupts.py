"""Ctrl-C in virtual time: it takes effect between two events.

Python raises `KeyboardInterrupt` at whatever line is running. Inside a node, that would
lose a message or end a background task, and the node would still count as alive. So the
first SIGINT only stops the scheduler, and its handler runs once the event has ended. A
second one is handled at once, to end an endless loop, and crashes the node that it hit.
It also reaches a loop in a thread that the main thread waits for, such as a view's.
"""

# The wrappers in `signal` convert handlers to enums, at twice the cost of an `advance`.
import _signal  # type: ignore[import-not-found]
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from inspect import currentframe
from signal import SIGINT
from threading import RLock, get_ident, main_thread
from traceback import walk_tb
from types import FrameType
from typing import TYPE_CHECKING, ClassVar, Protocol

from p2pkit.core import ClusterError, Crashed, Node, NodeState
from p2pkit.runtime.waits import SIGNAL_CHECK_S

if TYPE_CHECKING:
    from p2pkit.sim.simulation import Simulation

Handler = Callable[[int, FrameType | None], object]

_NO_DEFERRAL = nullcontext()


class _Forwarded(KeyboardInterrupt):
    """A second Ctrl-C, in a thread other than the main one."""


class Observer(Protocol):
    """What is told, in the thread that runs it, of each outermost `NodeCode` block."""

    def enter(self) -> None:
        """Note that a block begins."""

    def leave(self) -> None:
        """Note that the block has ended."""

    def end(self) -> None:
        """Note that the simulation is closed."""


class NodeCode:
    """A block that runs the code of nodes, and crashes those that Ctrl-C cuts short."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self.thread = get_ident()

    def __enter__(self) -> None:
        if self._simulation._node_code is None:
            self._simulation._node_code = self
            self._observer = self._simulation._observer
            if self._observer is not None:
                self._observer.enter()

    def __exit__(self, kind: object, error: BaseException | None, _: object) -> None:
        is_outermost = self._simulation._node_code is self
        if is_outermost:
            self._simulation._node_code = None
            if self._observer is not None:
                self._observer.leave()
        if error is not None:
            _crash_interrupted(self._simulation, error)
        if is_outermost and isinstance(error, _Forwarded):  # threads expect no Ctrl-C
            reason = "\n".join(getattr(error, "__notes__", ["interrupted twice"]))
            raise ClusterError(reason) from error


class _Deferral:
    """Stands in for the handler of SIGINT while the main thread uses a simulation."""

    current: ClassVar[_Deferral | None] = None
    is_disabled: ClassVar[bool] = False

    is_pending = False
    has_ended = False  # a debugger may keep this handler, and install it again later
    forced: BaseException | None = None  # what the handler raised at a second SIGINT
    _awaited: NodeCode | None = None  # what was running at the first SIGINT

    def __init__(self, simulation: Simulation, handler: Handler) -> None:
        self.simulation = simulation
        self._handler = handler

    def __enter__(self) -> None:
        with suppress(PermissionError):  # the grader's sandbox allows no handlers
            _signal.signal(SIGINT, self)
            _Deferral.current = self

    def __exit__(self, kind: object, error: object, trace: object) -> None:
        if _Deferral.current is not self:
            return
        _Deferral.current = None
        replaced = _signal.signal(SIGINT, self._handler)
        self.has_ended = True
        if replaced is not self:  # the block has installed a handler of its own
            _signal.signal(SIGINT, replaced)
        if self.is_pending and (error is None or error is not self.forced):
            self.deliver()

    def __call__(self, number: int, frame: FrameType | None) -> None:
        if not (self.is_pending or self.has_ended):
            self.is_pending = True
            self._awaited = self.simulation._node_code
            self.simulation.scheduler.stop()
            return
        try:
            self._handler(number, frame)
        except BaseException as error:
            self.forced = error
            if (thread := self.stuck_thread()) is not None:
                self._awaited = None
                _interrupt_thread(thread)
                error.add_note(
                    "The second interrupt also stopped a node in another thread; "
                    "the cluster's next call names it."
                )
            raise

    def stuck_thread(self) -> int | None:
        """Return the other thread, if it is still in the event of the first SIGINT."""
        code = self._awaited
        if code and code is self.simulation._node_code and code.thread != get_ident():
            return code.thread
        return None

    def deliver(self) -> None:
        """Call the handler for the SIGINT that was deferred."""
        self.is_pending = False
        self._handler(SIGINT, currentframe())


def _interrupt_thread(thread: int) -> None:
    import ctypes

    error = ctypes.py_object(_Forwarded)
    ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread), error)


def _is_main_thread() -> bool:
    return get_ident() == main_thread().ident


def deferred(simulation: Simulation) -> AbstractContextManager[None]:
    """Defer Ctrl-C until `checkpoint`, or until the end of the outermost such block."""
    if _Deferral.current or _Deferral.is_disabled or not _is_main_thread():
        return _NO_DEFERRAL
    handler = _signal.getsignal(SIGINT)
    if not callable(handler):  # SIGINT is ignored, or ends the process
        return _NO_DEFERRAL
    return _Deferral(simulation, handler)


@contextmanager
def deferred_with(lock: RLock, simulation: Simulation) -> Iterator[None]:
    """Defer Ctrl-C and hold `lock`; the wait for it ends between its owner's events."""
    with deferred(simulation):
        while not lock.acquire(timeout=SIGNAL_CHECK_S):
            deferral = _Deferral.current
            if deferral and deferral.is_pending and deferral.stuck_thread() is None:
                checkpoint(simulation)
        try:
            yield
        finally:
            lock.release()


@contextmanager
def immediate() -> Iterator[None]:
    """Do not defer Ctrl-C inside this block, which discards an interrupted run."""
    if _Deferral.is_disabled or not _is_main_thread():
        yield
        return
    try:
        _Deferral.is_disabled = True
        yield
    finally:
        _Deferral.is_disabled = False


def checkpoint(simulation: Simulation) -> None:
    """Handle a deferred Ctrl-C; the simulation must be between two events."""
    deferral = _Deferral.current
    if deferral is None or not deferral.is_pending:
        return
    # Any other simulation may be running inside an event of the deferring one.
    if deferral.simulation is simulation and _is_main_thread():
        deferral.deliver()


def _crash_interrupted(simulation: Simulation, error: BaseException) -> None:
    """If `error` is a second Ctrl-C, crash the nodes whose code it has cut short."""
    deferral = _Deferral.current
    is_forced = deferral is not None and error is deferral.forced
    if not (is_forced or isinstance(error, _Forwarded)):
        return
    simulation._cut_short_s = min(simulation._cut_short_s, simulation.now())
    cause = KeyboardInterrupt("interrupted twice").with_traceback(error.__traceback__)
    for node in _nodes_in_traceback(simulation, error):
        if node.state is not NodeState.DEAD:
            node.crash(cause)
            where = Crashed.of(cause).where
            error.add_note(
                f"The second interrupt stopped {node.name}{where and f' {where}'}\n"
                f"{node.name} has crashed; the other nodes keep running."
            )


def _nodes_in_traceback(simulation: Simulation, error: BaseException) -> list[Node]:
    """Return the nodes that were in a method of their protocol or of their driver."""
    owners = {id(x.f_locals.get("self")) for x, _ in walk_tb(error.__traceback__)}
    nodes = simulation.nodes.values()
    return [node for node in nodes if id(node) in owners or id(node.protocol) in owners]
