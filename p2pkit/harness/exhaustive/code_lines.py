"""The lines that the steps of a counterexample ran, for ``watch(..., code=True)``."""

from collections.abc import Sequence

from p2pkit.harness.exhaustive.node import DEAD, ModelContext, ModelNode
from p2pkit.harness.exhaustive.setup import Setup
from p2pkit.harness.exhaustive.system import Transition
from p2pkit.harness.exhaustive.table import NodeState
from p2pkit.observe.frames import NodeFrame
from p2pkit.view.code.tracer import Cause, CodeRun, Effect, LineTracer, Step


def trace_steps(
    setup: Setup, steps: Sequence[Transition], texts: Sequence[str]
) -> CodeRun:
    """Take the steps again on new nodes; `texts` has a sentence for each."""
    tracer = LineTracer(setup.specs[0].protocol, contexts=[ModelContext])
    tracer.remaining = len(steps)
    nodes = [ModelNode(spec) for spec in setup.specs]
    states: list[NodeState | None] = [None] * len(nodes)
    try:
        for step, text in zip(steps, texts, strict=True):
            for node, old, new in zip(nodes, states, step.before.nodes, strict=True):
                _move(node, old, new)
            states = list(step.before.nodes)
            index = step.move.node
            node = nodes[index]
            traced = _step_of(setup, step, text)
            with tracer.one_step(traced):
                _move(node, states[index], step.after.nodes[index])
            states[index] = step.after.nodes[index]
            if node.crash is not None:
                traced.effects.append(Effect("crash", f"crashes: {node.crash.error}"))
    finally:
        for node in nodes:
            node.close()
    frames = [
        NodeFrame(name, spec.me.id, spec.me.address, "alive")
        for name, spec in zip(setup.names, setup.specs, strict=True)
    ]
    return CodeRun(tracer, frames)


def _move(node: ModelNode, old: NodeState | None, new: NodeState) -> None:
    """Give a node the inputs that lead from one of its states to a later one."""
    inputs = []
    while new is not old and new.origin is not None:
        new, stimulus, choices = new.origin
        inputs.append((stimulus, choices))
    for stimulus, choices in reversed(inputs):
        node.apply(stimulus, choices)


def _step_of(setup: Setup, step: Transition, text: str) -> Step:
    move = step.move
    kind = move.stimulus[0]
    cause = Cause("call" if kind == "call" else "timer")
    if kind == "receive":
        cause = Cause("message", peer=setup.specs[move.stimulus[1]].me.address)
    address = None if kind == "clock" else setup.specs[move.node].me.address
    states = zip(setup.specs, step.before.nodes, strict=True)
    dead = [spec.me.address for spec, state in states if state.status == DEAD]
    return Step(step.after.nodes[move.node].now_s, cause, address, dead=dead, text=text)
