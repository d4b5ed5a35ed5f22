"""Recording of state changes and timers during a watched run in virtual time."""

import sys
from functools import partial, wraps
from typing import Any, NamedTuple

from p2pkit.cluster.control.run import ClusterRun
from p2pkit.core import Address, Crashed, Node, Record
from p2pkit.core.driver import NodeTimer
from p2pkit.core.plain_data import with_stand_ins
from p2pkit.harness.checkers.failed_assertions import Failure, failure_of
from p2pkit.harness.faults.triggers import Observer
from p2pkit.harness.support.asyncio_programs import is_asyncio
from p2pkit.harness.support.node_state import has_own_inspect, stable_text, state_of
from p2pkit.introspection.attributes import unpack

BUILT_IN_CALLBACKS = {
    "Requests._on_due": "of pending requests",
    "Operation.finish": "of a sleep",
}
"""What the timers that p2pkit sets for a protocol are for, by their callback."""

MAX_CHARACTERS = 6_000_000
"""Maximum characters of state compared in one run, which takes a few seconds."""

Value = str | list[str] | dict[str, str]
"""An attribute as text; a list or a dictionary item by item."""


class State(NamedTuple):
    """A snapshot of a node's state, valid from `at_s` until the next one."""

    at_s: float
    node: str
    values: dict[str, Value]
    is_new: bool  # whether the node has just started, or restarted
    is_down: bool = False  # whether it has just died, with these values
    cause: bytes | None = None  # the message that it has just handled


class Firing(NamedTuple):
    """A timer of a node that fired."""

    at_s: float
    node: str
    callback: str
    set_s: float | None  # None if it was set before the recording began


class Recording(Observer):
    """Collects `states`, `timers`, and the `failure` of the first crash."""

    def __init__(self, run: ClusterRun) -> None:
        super().__init__(run)
        self.states = list[State]()
        self.timers = list[Firing]()
        self.failure: Failure | None = None
        self._names = {record.address: record.name for record in run.records}
        self._latest: dict[str, tuple[Any, dict[str, Value]]] = {}
        self._cause: bytes | None = None
        self._began_s = run.carrier.now()
        self._budget = MAX_CHARACTERS
        self.attach(messages=True, records=True, states=True)
        self._watch_timers()

    def _watch_timers(self) -> None:
        """Wrap the nodes' timers: the pending ones, and those that will be set."""
        scheduler: Any = self.simulation.scheduler
        call_at = scheduler.call_at

        def watched_call_at(*args: Any) -> NodeTimer:
            timer: NodeTimer = call_at(*args)
            self._watch(timer, scheduler.now_s - self._began_s)
            return timer

        scheduler.call_at = watched_call_at
        for _, timer in scheduler.pending_timers():
            self._watch(timer, None)

    def _watch(self, timer: NodeTimer, set_s: float | None) -> None:
        call = timer.call
        node = timer.node
        # The timers of an asyncio program only wake its event loop.
        if call is None or node is None or is_asyncio(type(node.protocol)):
            return

        @wraps(getattr(call, "func", call))  # the report of a storm names it
        def fire() -> object:
            at_s = self.simulation.now() - self._began_s
            self.timers.append(Firing(at_s, node.name, _name_of(call), set_s))
            return call()

        timer.call = fire

    def heard(self, node: Node, sender: Address, message: Any, data: bytes) -> None:
        """Remember the message, as the cause of what changes next."""
        super().heard(node, sender, message, data)
        self._cause = data

    def emitted(self, record: Record) -> None:
        """Capture a crash's variables while its exception is being handled."""
        super().emitted(record)
        error = sys.exception()
        if isinstance(record.event, Crashed) and error and self.failure is None:
            self.failure = failure_of(error, self._names)

    def poll_state(self) -> None:
        """Record the nodes that have just acted."""
        super().poll_state()
        self._cause = None

    def _compare(self, node: Node) -> None:
        known, before = self._latest.get(node.name, (None, {}))
        at_s = self.simulation.now() - self._began_s
        if node.state == "dead" and known is node.protocol:
            self.states.append(State(at_s, node.name, before, False, is_down=True))
            self._latest[node.name] = None, before
        if node.state == "dead" or before.get("") == "no longer recorded":
            return
        values: dict[str, Value] = {"": "no longer recorded"}
        if self._budget > 0:
            values = self._values(node.protocol)
            self._budget -= len(str(values))
        if (is_new := known is not node.protocol) or values != before:
            state = State(at_s, node.name, values, is_new, cause=self._cause)
            self.states.append(state)
            self._latest[node.name] = node.protocol, values

    def _values(self, protocol: Any) -> dict[str, Value]:
        try:
            state = state_of(protocol)
            if not has_own_inspect(protocol):
                state = with_stand_ins(protocol, state)
        except Exception as error:  # noqa: BLE001  # looking must not change the run
            return {"inspect()": f"raised {error!r}"}
        return {str(name): self._value(value) for name, value in state.items()}

    def _value(self, value: Any) -> Value:
        show = partial(stable_text, names=self._names)
        form, content = unpack(value)
        if form == "mapping":
            return {show(key): show(item) for key, item in content}
        is_list = form == "sequence" and isinstance(content, list)
        if is_list and show(content, depth=0) == "...":  # an address has a name
            return [show(item) for item in content]
        return show(value)


def _name_of(call: Any) -> str:
    """Return the name of a callback; for a lambda, also its function and line."""
    while isinstance(call, partial):
        call = call.func
    qualified: str = getattr(call, "__qualname__", type(call).__name__)
    *outer, name = qualified.replace(".<locals>", "").split(".")
    if name == "<lambda>":
        place = f" in {outer[-1]}" if outer else ""
        return f"lambda{place}, line {call.__code__.co_firstlineno}"
    return BUILT_IN_CALLBACKS.get(qualified, name)
