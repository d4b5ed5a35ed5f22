"""Finds one typical operation of any protocol, and waits for it within limits."""

from __future__ import annotations

from collections.abc import Mapping
from concurrent.futures import Future
from functools import partial
from typing import TYPE_CHECKING, Any

from p2pkit.cluster.backends.virtual import STEP_S, VirtualCarrier
from p2pkit.core import LocalProtocolError
from p2pkit.core.description import Actor, Script, Stage
from p2pkit.core.guide import _Example
from p2pkit.faults import Link
from p2pkit.protocols.registry import describe, listing_of
from p2pkit.scenes.actions import REQUIRED, Action
from p2pkit.scenes.scripts import CALL_TIMEOUT_S

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun

MAX_MESSAGES = 5_000
"""Of one example: an edit can make messages multiply without end."""

SETTLE_S = 3.0
"""Time for the messages that a method leaves in flight when it returns."""

SAMPLE_ARGUMENTS: dict[Any, Any] = {
    str: "hello",
    bytes: "hello",
    int: 1,
    float: 1.0,
    bool: True,
}


def example_of(kind: type[Any], actions: Mapping[str, Action]) -> _Example:
    """Return a listing's example, or else the scene's workload, or the first action."""
    if (listing := listing_of(kind)) is not None:
        return listing.example
    scene = describe(kind).scene
    operation = scene.workload or partial(_first_action, kind, actions)
    return _Example(scene.setup or _do_nothing, operation, _do_nothing, {})


def _do_nothing(_: Stage) -> Script:
    yield 0
    return {}


def _first_action(
    kind: type[Any], actions: Mapping[str, Action], stage: Stage
) -> Script:
    """Run the action that the class defines first, with sample arguments."""
    declared = describe(kind).actions
    defined = [name for base in reversed(kind.__mro__) for name in vars(base)]
    names = list(actions) if declared else [one for one in defined if one in actions]
    if not names:
        yield SETTLE_S
        return (
            f"No method was called, and {SETTLE_S:g} s have passed. To call one, "
            "annotate its parameters, or pass a cluster on which you have called it."
        )
    action = actions[names[0]]
    values = {}
    for one in action.parameters:
        if one.default is REQUIRED:
            other = stage.seats[-1].name if one.annotation is Actor else None
            choice = next(iter(one.choices), other)
            values[one.name] = SAMPLE_ARGUMENTS.get(one.annotation, choice)
    text = yield from action.bind(stage[0], values)
    yield SETTLE_S
    return text


def wait_within_limits(run: ClusterRun, begun: Future[Any]) -> str:
    """Let virtual time pass until a script ends; return a sentence on any limit hit."""
    carrier = run.carrier
    if not isinstance(carrier, VirtualCarrier):
        reason = 'an example runs in virtual time: pass carrier="virtual"'
        raise LocalProtocolError(reason)
    limit_s = 2 * CALL_TIMEOUT_S
    deadline_s = carrier.now() + limit_s
    link = run.link
    note = ""
    message_limit = carrier.messages_sent() + MAX_MESSAGES
    while not carrier.wait([begun], STEP_S):
        if carrier.now() > deadline_s:
            note = f"The operation has not ended after {limit_s:g} s."
            break
        if not note and carrier.messages_sent() > message_limit:
            note = f"After over {MAX_MESSAGES:,} messages, the rest were dropped."
            run.link = Link(loss=1.0)
            run.apply_fault_plan()
    if run.link is not link:
        run.link = link
        run.apply_fault_plan()
    return note
