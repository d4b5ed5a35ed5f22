"""Records which lines of a protocol class each message, timer and call runs.

It uses `sys.settrace` and knows only the interface between a protocol and its driver,
so it serves virtual time, a lab's mock neighbors and the exhaustive search alike. It
only reads the nodes, so a traced run is the same as any other.
"""

import dis
import inspect
import linecache
import sys
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import lru_cache, partial
from itertools import islice
from math import inf
from pathlib import Path
from types import CodeType, FrameType
from typing import Any, Literal, NamedTuple, Self

from p2pkit.cluster.telemetry.default_drawing import look_function
from p2pkit.cluster.telemetry.reporter import read_look
from p2pkit.core import (
    Address,
    ClusterError,
    Crashed,
    Finished,
    Joined,
    Node,
    Operation,
    RequestTimeout,
)
from p2pkit.core.context import is_public_method
from p2pkit.core.driver import NodeTimer
from p2pkit.observe.frames import NodeFrame
from p2pkit.sim.simulation import SimContext, SimStreamContext, Simulation
from p2pkit.view.code.source import Line, methods_of
from p2pkit.view.code.state import attributes_of, changes_between, plain_copy
from p2pkit.view.model.layout import Position

MAX_STEPS = 2_000
"""Maximum steps that are kept; older ones are dropped."""

MAX_STEPS_IN_A_ROW = 500
"""The default of `LineTracer.remaining`."""

MAX_EFFECTS = 200
"""Maximum messages, timers and events kept of one step, and as many changes."""

OBSERVER_METHODS = frozenset({"inspect", "neighbors", "save", "choose_id"})

Handler = Callable[[FrameType], Any]


class Cause(NamedTuple):
    """What began a step: a message from a `peer`, a timer, or the call of a method."""

    kind: Literal["message", "timer", "call"]
    # The message; the call that a timer times out; or a method's name and arguments
    value: Any = None
    peer: Address | None = None


class Effect(NamedTuple):
    """One thing that a node did; a ``timeout`` is the timer of a request."""

    kind: Literal["send", "timer", "timeout", "event", "crash", "change", "result"]
    value: Any
    peer: Address | None = None


@dataclass(eq=False)
class Step:
    """What one node did with one input."""

    at_s: float
    cause: Cause
    node: Address | None = None
    lines: dict[Line, None] = field(default_factory=dict)  # as they first ran
    effects: list[Effect] = field(default_factory=list)
    omitted_effects: int = 0
    dead: Sequence[Address] = ()  # the nodes that were dead when it began
    follows_gap: bool = False  # whether steps before it were not recorded
    text: str = ""  # in place of a sentence about the cause
    cached_lines: set[Line] = field(default_factory=set)  # ran on a miss of a cache
    events: list[Any] = field(default_factory=list)  # as they were emitted
    looks: Mapping[Address, bytes] = field(default_factory=dict)  # of all, after it

    def behavior(self) -> tuple[Any, ...]:
        """Return all of the step but its time and its lines."""
        return self.node, self.cause, self.effects, self.omitted_effects


class CodeRun(NamedTuple):
    """A recorded run with its nodes; `watch` gets it from a method ``_code_run``."""

    tracer: LineTracer
    nodes: Sequence[NodeFrame]
    links: Iterable[tuple[str, str]] = ()
    places: Mapping[str, Position] | None = None  # by default on a circle
    id_bits: int = 160
    opens_at: int = 0  # an index of the tracer's steps
    note: str = ""


class Limits(NamedTuple):
    """When a tracer stops a simulation."""

    lines_per_step: int  # it raises `Runaway` in the node
    inputs: int  # messages and timers in all; it raises `ClusterError` between two


class Runaway(BaseException):  # which a protocol's `except Exception` does not catch
    """A traced step has run too many lines."""


class LineTracer:
    """A context manager that records the steps of all nodes of a class.

    It may be entered many times, by one thread at a time. A debugger's or coverage's
    trace function is suspended inside the block, and restored at its end.

    Parameters
    ----------
    kind : type
        The protocol class. The functions and classes beside it are traced too.
    now : callable, optional
        Returns the time of the run; by default that of `simulation`.
    contexts : sequence of type
        The classes of the nodes' contexts, if they are not the simulation's.
    on_step : callable, optional
        Called for each message, timer and call that is traced.

    Attributes
    ----------
    steps : deque of Step
        The latest steps.
    count : int
        The number of steps so far, including those that were dropped.
    remaining : int
        How many more steps are recorded; later ones run at full speed.
    until_s : float
        The time of the run at which `remaining` drops to zero.
    has_gap : bool
        Whether steps may have passed unrecorded since the latest one.
    functions : dict of int to code
        The traced functions that were called, by id.
    inputs : int
        The number of messages and timers that were traced.
    simulation : Simulation or None
        The one that it follows: by default, that to which a traced block adds a node.
    only_node : object
        The protocol object that all timers belong to, if the driver has no other.
    """

    def __init__(
        self,
        kind: type[Any],
        now: Callable[[], float] | None = None,
        contexts: Sequence[type[Any]] = (SimContext, SimStreamContext),
        limits: Limits | None = None,
        on_step: Callable[[], object] = lambda: None,
    ) -> None:
        self.kind = kind
        self.steps = deque[Step](maxlen=MAX_STEPS)
        self.count = 0
        self.remaining = MAX_STEPS_IN_A_ROW
        self.until_s = inf
        self.has_gap = False
        self.functions: dict[int, CodeType] = {}
        self.inputs = 0
        self.simulation: Simulation | None = None
        self.only_node: object = None
        self._now = now or self._simulated_s
        self._limits = limits
        self._on_step = on_step
        self._is_simulated = SimContext in contexts
        methods = methods_of(kind)
        self._namespaces = {
            id(method.__globals__): method.__globals__ for method in methods
        }
        files = {Path(method.__code__.co_filename) for method in methods}
        self._folders = {file.parent for file in files if file.is_absolute()}
        # By the id of a code object, which is kept so that the id stays its own.
        self._handlers: dict[int, tuple[Handler | None, CodeType]] = {}
        self._hook(NodeTimer.fire, self._on_fire)
        self._hook(Operation.fail, self._on_fail)
        self._hook(Simulation.add, self._on_add)
        self._hook(Node.crash, self._on_crash)
        self._hook(read_look, self._on_look)
        for context in contexts:
            self._hook(context.send, self._on_send)
            self._hook(context.after, self._on_after)
            self._hook(context.emit, self._on_emit)
        namespaces = [*self._namespaces.values(), *map(vars, kind.__mro__)]
        self._cached = _cached_functions(namespaces)
        self._cached_call: FrameType | None = None  # the outermost that is running
        self._looping: set[int] = set()  # the ids of the code with a loop statement
        self._is_in_look = False
        self._look_of = look_function(kind, nodes=1)
        self._looks: dict[Address, bytes] = {}
        self._is_active = False
        self._previous: Any = None
        self._step: Step | None = None
        self._instance: object = None  # the protocol object of the open step
        self._copies: dict[int, tuple[object, dict[str, Any]]] = {}
        self._entry: FrameType | Step | None = None  # what delivers the step's input
        self._depth = self._lines = 0
        self._loop_heads: set[tuple[int, int]] = set()  # depth and line, past the limit
        self._is_async_call = False

    def _hook(self, function: Any, handler: Handler) -> None:
        self._handlers[id(function.__code__)] = handler, function.__code__

    def follow(self, simulation: Simulation) -> None:
        """Take the time from a simulation, and apply the limit on inputs to it."""
        self.simulation = simulation
        if self._limits is not None:
            simulation.between_batches = partial(
                self._limit_inputs, self._limits.inputs
            )

    def _limit_inputs(self, limit: int) -> None:
        if self.inputs > limit:
            reason = (
                f"stopped at {self._now():.3g} s, after more than {limit:,} messages "
                "and timers"
            )
            raise ClusterError(reason)

    def _simulated_s(self) -> float:
        return self.simulation.now() if self.simulation else 0.0

    def __enter__(self) -> Self:
        self._previous = sys.gettrace()
        self._is_active = bool(self.remaining or self._limits)
        self.has_gap |= not self.remaining
        if self._is_active:
            sys.settrace(self._on_call)
        return self

    def __exit__(self, *_: object) -> None:
        self._suspend()
        self._end_step()
        self._entry = self._cached_call = None
        self._is_in_look = False
        self._depth = 0
        self._copies.clear()  # others may change the nodes before the next block

    @contextmanager
    def one_step(self, step: Step) -> Iterator[None]:
        """Trace a block as one given step, for a driver that knows what it is doing."""
        with self:
            self._step = step
            self._entry = step
            self._meet(self.only_node)  # a given base class may change it, untraced
            yield

    def _suspend(self) -> None:
        if self._is_active:
            self._is_active = False
            sys.settrace(self._previous)

    # Trace functions. Each returns the function that traces the rest of its frame.

    def _on_call(self, frame: FrameType, _event: str, _value: Any) -> Any:
        code = frame.f_code
        if (known := self._handlers.get(id(code))) is None:
            known = self._handlers[id(code)] = self._handler_of(frame), code
        if known[0] is None or self._is_in_look:
            return None
        return known[0](frame)

    def _on_look(
        self, _frame: FrameType, event: str = "call", _value: Any = None
    ) -> Any:
        """Trace nothing while a view reads a node, which it may do amid a step."""
        self._is_in_look = event != "return"
        return self._on_look

    def _handler_of(self, frame: FrameType) -> Handler | None:
        is_own = id(frame.f_globals) in self._namespaces
        if is_own or _folder_of(frame.f_code.co_filename) in self._folders:
            if _has_loop(frame.f_code):
                self._looping.add(id(frame.f_code))
            may_spin = self._limits is not None and _jumps_to_itself(frame.f_code)
            return self._on_spinning_call if may_spin else self._on_own_call
        return self._on_receive if _receives(frame.f_code) else None

    def _on_receive(self, frame: FrameType) -> Any:
        if self._entry is not None or self._depth:
            return None
        receiver, sender, message = _arguments(frame)
        copied = plain_copy(message) if self.remaining else None
        trace = self._enter(frame, Cause("message", copied, sender))
        self._meet(receiver)
        return trace

    def _on_fire(self, frame: FrameType) -> Any:
        [timer] = _arguments(frame)
        if timer.call is None or self._entry is not None or self._depth:
            return None
        if timer.node is None and self._is_simulated:
            return None  # the simulation's own, which may call several nodes
        trace = self._enter(frame, Cause("timer"))
        self._meet(self.only_node if timer.node is None else timer.node.protocol)
        return trace

    def _on_fail(self, frame: FrameType) -> None:
        """Name the call that the open step's timer ends, before any line has run."""
        call, error = _arguments(frame)
        step = self._step
        if step is None or step.cause != Cause("timer") or step.lines:
            return
        if isinstance(error, RequestTimeout) and not call.done:
            step.cause = Cause("timer", call.verb)

    def _enter(self, frame: FrameType, cause: Cause) -> Any:
        self._begin_step(cause)
        self.inputs += 1
        self._entry = frame
        frame.f_trace_lines = False
        return self._in_entry

    def _in_entry(self, frame: FrameType, event: str, _value: Any) -> Any:
        if event == "return" and frame is self._entry:
            self._entry = None
        return self._in_entry

    def _on_spinning_call(self, frame: FrameType) -> Any:
        frame.f_trace_opcodes = True
        return self._on_own_call(frame)

    def _on_own_call(self, frame: FrameType) -> Any:
        code = frame.f_code
        is_async = bool(code.co_flags & inspect.CO_COROUTINE)
        is_resumed = is_async and frame.f_lineno != code.co_firstlineno
        is_outermost = self._entry is None and not self._depth
        if is_outermost and code.co_name in OBSERVER_METHODS:
            self._end_step()  # it is no step, but may still loop forever
        elif is_outermost:
            instance = frame.f_locals.get("self")
            if not isinstance(instance, self.kind):
                return None
            if _receives(code) and not is_resumed:
                self._on_receive(frame)
            elif not (is_resumed and instance is self._instance):
                self._begin_call(frame, is_resumed)
                self._is_async_call = is_async and not is_resumed
        self._depth += 1
        # Outside a recorded step, lines are only counted to stop an endless loop.
        frame.f_trace_lines = self._step is not None or id(code) in self._looping
        if self._step is not None:
            self.functions[id(code)] = code
            if id(code) in self._cached:
                self._cached_call = self._cached_call or frame
            if self._instance is None:
                self._meet(frame.f_locals.get("self"))
            if is_resumed:  # the rest of the line with the await runs now
                self._step.lines[code.co_filename, frame.f_lineno] = None
        return self._in_own_code

    def _begin_call(self, frame: FrameType, is_resumed: bool) -> None:
        code = frame.f_code
        names = code.co_varnames[1 : code.co_argcount + code.co_kwonlyargcount]
        if code.co_name == "__init__":
            names = ()
        values = frame.f_locals
        arguments = {name: plain_copy(values.get(name)) for name in names}
        call = code.co_name, None if is_resumed else arguments
        self._begin_step(Cause("call", call))

    def _in_own_code(self, frame: FrameType, event: str, value: Any) -> Any:
        if not self._is_active:  # a coroutine keeps its trace function
            return None
        if event in ("line", "opcode"):
            if self._step is not None:
                line = frame.f_code.co_filename, frame.f_lineno
                self._step.lines[line] = None
                if self._cached_call is not None:
                    self._step.cached_lines.add(line)
            self._lines += 1
            if self._limits and self._lines > self._limits.lines_per_step:
                self._stop_loop(frame, self._limits.lines_per_step)
        elif event == "return":
            if frame is self._cached_call:
                self._cached_call = None
            self._depth = max(self._depth - 1, 0)
            if not self._depth:
                self._on_return(frame, value)
        return self._in_own_code

    def _on_return(self, frame: FrameType, value: Any) -> None:
        name = frame.f_code.co_name
        if frame is self._entry:
            self._entry = None
        # A coroutine that waits "returns" the operation that it waits for.
        has_result = value is not None and not isinstance(value, Operation)
        if has_result and is_public_method(self.kind, name):
            self._add(Effect("result", (name, plain_copy(value))))

    def _stop_loop(self, frame: FrameType, limit: int) -> None:
        """Raise at the head of a loop, where a ``try`` in its body cannot catch it.

        It is the outermost loop that still turns, since those inside it may be sound.
        """
        code = frame.f_code
        line = linecache.getline(code.co_filename, frame.f_lineno).strip()
        place = self._depth, frame.f_lineno
        if line.startswith("while "):
            self._loop_heads.add(place)
        is_outermost = place == min(self._loop_heads, default=None)
        if (is_outermost and self._lines > 1.1 * limit) or self._lines > 2 * limit:
            reason = (
                f"stopped after {limit:,} lines in one step: {code.co_name} seems to "
                f"loop forever, at line {frame.f_lineno}: {line}"
            )
            self._add(Effect("crash", reason))
            raise Runaway(reason)

    def _on_add(self, frame: FrameType) -> None:
        self.follow(frame.f_locals["self"])

    def _on_send(self, frame: FrameType) -> None:
        if self._step is not None:
            context, to, message = _arguments(frame)
            self._add(Effect("send", plain_copy(message), to), context)

    def _on_after(self, frame: FrameType) -> None:
        if self._step is None:
            return
        context, delay_s, call = _arguments(frame)
        is_timeout = getattr(call, "__module__", "") == "p2pkit.core.requests"
        delay_s = round(delay_s, 6) if isinstance(delay_s, float) else delay_s
        self._add(Effect("timeout" if is_timeout else "timer", delay_s), context)

    def _on_emit(self, frame: FrameType) -> None:
        _, event = _arguments(frame)
        if self._step is not None and not isinstance(event, (Finished, Joined)):
            self._step.events.append(event)
            self._add(Effect("event", plain_copy(event)))

    def _on_crash(self, frame: FrameType) -> None:
        node, error = _arguments(frame)
        self._add(Effect("crash", f"crashes: {Crashed.of(error).error}"), node)

    # Steps. One stays open until the next begins, since the driver finishes its work.

    def _add(self, effect: Effect, context: Any = None) -> None:
        if (step := self._step) is None:
            return
        if context is not None:
            step.node = step.node or context.me.address
        if len(step.effects) < MAX_EFFECTS:
            step.effects.append(effect)
        else:
            step.omitted_effects += 1

    def _meet(self, instance: object) -> None:
        """Take an object as the open step's node, if it is one, before it changes."""
        if self._step is None:
            return
        if getattr(type(instance), "inside", None) is self.kind:  # a check's wrapper
            instance = getattr(instance, "_wrapped", None)
        if isinstance(instance, self.kind):
            self._instance = instance
            if id(instance) not in self._copies:
                self._copies[id(instance)] = instance, attributes_of(instance)

    def new_step(self, cause: Cause) -> Step:
        """Return a step without effects, which has the nodes as they are now."""
        nodes = self.simulation.nodes.values() if self.simulation else ()
        if not self._copies:  # nodes may have changed since the last block
            self._read_looks(node.protocol for node in nodes if node.state != "dead")
        dead = [node.me.address for node in nodes if node.state == "dead"]
        return Step(
            self._now(), cause, dead=dead, follows_gap=self.has_gap, looks=self._looks
        )

    def _read_looks(self, instances: Iterable[object]) -> None:
        self._looks = dict(self._looks)  # earlier steps share the old one
        for instance in instances:
            if self._look_of and (address := _address_of(instance)):
                self._looks[address] = read_look(self._look_of, instance)

    def _begin_step(self, cause: Cause) -> None:
        self._end_step()
        self._on_step()
        if self.remaining and self._now() > self.until_s:
            self.remaining = 0
        if self.remaining:
            self._step = self.new_step(cause)
            return
        self.has_gap = True
        if self._limits is None:
            self._suspend()

    def _end_step(self) -> None:
        step = self._step
        instance = self._instance
        is_async_call = self._is_async_call
        self._step = self._instance = None
        self._is_async_call = False
        self._lines = 0
        self._loop_heads.clear()
        if step is None:
            return
        if instance is not None:
            old = self._copies[id(instance)][1]
            new = attributes_of(instance)
            self._copies[id(instance)] = instance, new
            changes = islice(changes_between(old, new), MAX_EFFECTS)
            step.effects += [Effect("change", change) for change in changes]
            step.node = _address_of(instance) or step.node
            if old != new or step.node not in self._looks:
                self._read_looks([instance])
        step.looks = self._looks
        has_acted = any(
            effect.kind not in ("result", "timeout") for effect in step.effects
        )
        # Oracles and pictures call methods too, but only such as do nothing.
        is_input = step.cause.kind != "call" or is_async_call
        is_shown = step.node is not None and (has_acted or (is_input and step.lines))
        if is_shown or step.text:
            self.steps.append(step)
            self.count += 1
            self.remaining = max(self.remaining - 1, 0)
            self.has_gap = False


def _cached_functions(namespaces: Iterable[Mapping[str, Any]]) -> set[int]:
    """Return the ids of the code of the functions under `functools.cache`."""
    values = (value for namespace in namespaces for value in namespace.values())
    cached = (value for value in values if hasattr(type(value), "cache_info"))
    return {id(getattr(inspect.unwrap(value), "__code__", None)) for value in cached}


@lru_cache(maxsize=512)
def _folder_of(filename: str) -> Path:
    return Path(filename).parent


def _has_loop(code: CodeType) -> bool:
    numbers = {number for *_, number in code.co_lines() if number}
    lines = (linecache.getline(code.co_filename, number) for number in numbers)
    return any(
        line.lstrip().startswith(("while", "for", "async for")) for line in lines
    )


def _jumps_to_itself(code: CodeType) -> bool:
    """Return whether it has ``while True: pass``, for which Python reports no lines."""
    jumps = (x for x in dis.get_instructions(code) if x.opname == "JUMP_BACKWARD")
    return any(jump.argval == jump.offset for jump in jumps)


def _receives(code: CodeType) -> bool:
    return code.co_name in ("receive", "receive_stream") and code.co_argcount == 3


def _arguments(frame: FrameType) -> list[Any]:
    code = frame.f_code
    values = frame.f_locals
    return [values[name] for name in code.co_varnames[: code.co_argcount]]


def _address_of(instance: object) -> Address | None:
    """Return a node's address; a lab's class may keep its context under any name."""
    for value in getattr(instance, "__dict__", {}).values():
        if all(hasattr(type(value), name) for name in ("send", "after", "emit")):
            address: Address = value.me.address
            return address
    return None
