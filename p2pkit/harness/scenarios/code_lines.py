"""The lines that a student's class ran in a run, for ``watch(..., code=True)``.

Tracing is slow, so a check does not trace: the run is made again when it is watched.
"""

from contextlib import AbstractContextManager, nullcontext
from typing import Any

from p2pkit.core import Contact, Id, LabError
from p2pkit.harness.scenarios.id_format import IdFormat
from p2pkit.harness.scenarios.message_journal import shown_value
from p2pkit.harness.scenarios.mock_log import LogEntry
from p2pkit.harness.scenarios.mock_neighbors import (
    OWN_ADDRESS,
    MockContext,
    OneNode,
)
from p2pkit.harness.scenarios.playback import Playback
from p2pkit.harness.scenarios.runner import Run, staged
from p2pkit.harness.scenarios.student_errors import StudentError
from p2pkit.view.code.state import Change
from p2pkit.view.code.tracer import Cause, CodeRun, Effect, LineTracer, Step
from p2pkit.view.model.layout import places

TRACED_AT_ONCE_S = 0.25
"""Run time between two looks at whether the tracer is full."""


def trace(source: Run | tuple[OneNode, slice] | None, playback: Playback) -> CodeRun:
    """Return the lines that ran in a playback, which was made of `source`."""
    if isinstance(source, tuple):
        return _trace_node(*source, playback)
    if source is None or source._protocol is None:
        why = "its check steers it step by step, and it cannot be repeated alone"
        if source is None or source._is_on_sockets:
            why = "only one in virtual time can be repeated"
        reason = f"cannot show the lines of this run, as {why}: leave out code=True"
        raise LabError(reason)
    return _trace_run(source, source._protocol, playback)


def _trace_node(original: OneNode, part: slice, playback: Playback) -> CodeRun:
    """Give a new node the same inputs, and trace those in a part of the log."""
    node = OneNode(*original._arguments)
    kind = _class_inside(type(node.node))
    tracer = LineTracer(kind, node.ctx.now, contexts=[MockContext])
    tracer.only_node = node.node
    for entry in original.ctx.log[: part.start]:
        _repeat(node, entry)
    for entry in original.ctx.log[part]:
        try:
            with _tracing(tracer, entry, original._ids):
                _repeat(node, entry)
        except StudentError as error:
            _note_error(tracer, error)
            break
    return _code_run(tracer, playback, original._ids)


def _trace_run(original: Run, protocol: type[Any], playback: Playback) -> CodeRun:
    """Play a run again, and trace it from the start of a playback on."""
    with staged(protocol, original.scenario) as (sim, _):
        tracer = LineTracer(_class_inside(protocol), sim.now)
        sim.advance(playback.start_s)
        while tracer.remaining and sim.now() < original.journal.now():
            with tracer:
                sim.advance(min(TRACED_AT_ONCE_S, original.journal.now() - sim.now()))
    traced = _code_run(tracer, playback, original._ids)
    if original._case is None:
        return traced
    address = original.scenario.address(original._case.node)
    at_node = (n for n, step in enumerate(tracer.steps) if step.node == address)
    return traced._replace(opens_at=next(at_node, 0))


def _class_inside(protocol: type[Any]) -> type[Any]:
    kind: type[Any] = getattr(protocol, "inside", protocol)
    return kind


def _repeat(node: OneNode, entry: LogEntry) -> None:
    """Give a node an input again; its outputs are not inputs."""
    match entry.kind:
        case "heard":
            node.hear(entry.peer, entry.value)
        case "call" | "query":
            verb, args = entry.value
            node.ask(verb, *args)
        case "wait":
            node.wait(entry.value)


def _tracing(
    tracer: LineTracer, entry: LogEntry, ids: IdFormat | None
) -> AbstractContextManager[Any]:
    """Return the context for an input; a call is one step, whichever class has it."""
    if entry.kind != "call":
        return tracer if entry.kind in ("heard", "wait") else nullcontext()
    verb, args = entry.value
    text = f"The check calls {verb}({', '.join(shown_value(x, ids) for x in args)})"
    return tracer.one_step(Step(entry.at_s, Cause("call"), OWN_ADDRESS, text=text))


def _note_error(tracer: LineTracer, error: StudentError) -> None:
    if tracer.steps:
        tracer.steps[-1].effects.append(Effect("crash", str(error)))


def _code_run(tracer: LineTracer, playback: Playback, ids: IdFormat | None) -> CodeRun:
    """Return the steps with the playback's nodes, links and layout."""
    shown = [step for step in tracer.steps if not _is_idle(step)]
    tracer.steps.clear()
    tracer.steps.extend(shown)
    tracer.count = len(shown)
    # The small picture has no room for a row of long names; a circle keeps their order.
    layout = playback._layout
    if layout == "id-tree" or (layout is None and isinstance(playback._source, tuple)):
        layout = "circle"
    where = places(playback.graph(), layout)
    run = CodeRun(tracer, list(playback), playback._links, where)
    if ids is None:
        return run
    for step in tracer.steps:
        step.cause = step.cause._replace(value=_with_ids(step.cause.value, ids))
        step.effects = [
            effect._replace(value=_with_ids(effect.value, ids))
            for effect in step.effects
        ]
    return run._replace(id_bits=ids.shown_bits)


def _is_idle(step: Step) -> bool:
    """Return whether a timer of the base class did no more than set the next."""
    only_timers = all(effect.kind == "timer" for effect in step.effects)
    return step.cause.kind == "timer" and not step.lines and only_timers


def _with_ids(value: Any, ids: IdFormat, is_id: bool = False) -> Any:
    """Return a traced value in which contacts and the lab's id fields are an `Id`."""
    if isinstance(value, Contact):
        return Id(value.id) if value.id >= 0 else value
    if type(value) is int:
        return Id(value) if is_id and value >= 0 else value
    if isinstance(value, Change):
        path = _with_ids(value.path, ids, value.path[0] in ids.fields)
        old, new = (_with_ids(version, ids) for version in (value.old, value.new))
        return Change(path, value.kind, old, new)
    if isinstance(value, tuple) and (names := getattr(value, "_fields", None)):
        fields = zip(names, value, strict=True)
        return type(value)(
            _with_ids(field, ids, name in ids.fields) for name, field in fields
        )
    if type(value) is dict:
        return {
            key: _with_ids(field, ids, key in ids.fields)
            for key, field in value.items()
        }
    if type(value) in (list, tuple):
        return type(value)(_with_ids(element, ids, is_id) for element in value)
    return value
