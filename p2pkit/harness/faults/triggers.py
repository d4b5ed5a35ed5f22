"""Signals: node behavior that can be observed in virtual time, for any protocol.

A node emits an event, sends or receives a type of message, or changes its state.
"""

import re
from collections.abc import Callable, Iterable, Sized
from enum import Enum
from typing import Any, NamedTuple

from p2pkit.cluster.backends.virtual import ChainedTap
from p2pkit.cluster.control.run import ClusterRun
from p2pkit.core import Address, Node, Record
from p2pkit.harness.support.node_state import has_own_inspect, simulation_of, state_of


class Signal(NamedTuple):
    """An observable action of a node.

    `verb` is ``emits``, ``receives``, ``sends``, ``broadcasts``, ``changes`` or
    ``becomes``. `name` is that of an event, a message type or an attribute. `detail` is
    the new value of the attribute, or the type of the message that the node is
    handling while it sends: "" for a timer or a call, and None for any.
    """

    verb: str
    name: str
    detail: Any = None


OnSignal = Callable[[Any, int, int | None], None]
"""Callback that takes a signal, its node's index, and the peer's index, if any."""

MAX_COMPARED = 16
"""Maximum size of a dict whose integer values, not just its length, are compared."""

TYPE_FIELDS = "type", "kind"
"""Fields that name the type of a message whose class does not."""

_SCALARS = frozenset({type(None), bool, int, float, str, bytes})
_JSON_TYPE = re.compile(rb'"(?:type|kind)": ?"([\w.-]{1,40})"')


def kind_of(message: Any) -> str:
    """Return a message's type: its ``type`` field, or else its class name.

    Examples
    --------
    >>> kind_of({"type": "vote"}), kind_of(b'{"type": "vote"}'), kind_of(b"opaque")
    ('vote', 'vote', 'bytes')
    """
    if isinstance(message, dict):
        named = next(
            (message[field] for field in TYPE_FIELDS if field in message), None
        )
        return named if isinstance(named, str) else "dict"
    data = message if isinstance(message, bytes) else getattr(message, "data", None)
    match = isinstance(data, bytes) and data[:1] == b"{" and _JSON_TYPE.search(data)
    return match[1].decode() if match else type(message).__name__


class Observer(ChainedTap):
    """Base class for chained observers of a virtual run's messages and events."""

    def __init__(self, run: ClusterRun) -> None:
        self.run = run
        self.simulation = simulation_of(run)
        self._next_tap = self.simulation.tap
        self._on_record = self.simulation.on_record
        self._next_hook = self.simulation.scheduler.after_event

    def attach(self, messages: bool, records: bool, states: bool) -> None:
        """Start observing messages, events or states; each slows the simulation."""
        if messages:
            self.simulation.tap = self
        if records:
            self.simulation.on_record = self.emitted
        if states:
            self.simulation.scheduler.after_event = self.poll_state
            for node in self.simulation.nodes.values():
                self._compare(node)

    def emitted(self, record: Record) -> None:
        """Observe an emitted event."""
        if self._on_record is not None:
            self._on_record(record)

    def poll_state(self) -> None:
        """Inspect the nodes after a message, a timer or a step."""
        if self._next_hook is not None:
            self._next_hook()
        for node in self.simulation.affected_nodes():
            self._compare(node)

    def _compare(self, node: Node) -> None:
        """Compare a node's state with the one that was last seen."""


class Signals(Observer):
    """Calls `on` for each of the `wanted` signals, or for all if that is None."""

    def __init__(
        self, run: ClusterRun, on: OnSignal, wanted: Iterable[Signal] | None
    ) -> None:
        super().__init__(run)
        self._on = on
        self._wanted = None if wanted is None else set(wanted)
        self._index = {record.address: record.index for record in run.records}
        self._states: dict[str, tuple[Any, dict[str, Any]]] = {}
        self._cause: tuple[Node | None, float, str] = None, 0.0, ""
        self._latest: tuple[Node | None, float, str] = self._cause
        verbs = {signal.verb for signal in self._wanted or ()}
        of_state = (
            signal
            for signal in self._wanted or ()
            if signal.verb in ("changes", "becomes")
        )
        self._names = sorted({signal.name for signal in of_state})
        self._paths = [(name, name.split(".")) for name in self._names]
        self._wanted_names = {signal.name for signal in self._wanted or ()}
        self.attach(
            wanted is None or bool(verbs & {"sends", "broadcasts", "receives"}),
            wanted is None or "emits" in verbs,
            wanted is None or bool(self._names),
        )

    def _report(self, signal: Any, name: str, peer: Address | None = None) -> None:
        if self._wanted is None or signal in self._wanted:
            index = self.run.by_name[name].index
            self._on(signal, index, self._index.get(peer) if peer else None)

    def sent(self, node: Node, to: Address, message: Any, data: bytes) -> None:
        """Report a sent message, and the received message that caused it."""
        super().sent(node, to, message, data)
        kind = kind_of(message)
        now_s = self.simulation.scheduler.now_s
        receiver, at_s, cause = self._cause
        if receiver is not node or at_s != now_s:
            cause = ""
        if self._wanted is None or kind in self._wanted_names:
            self._report(("sends", kind, None), node.name, to)
            self._report(("sends", kind, cause), node.name, to)
            if self._latest == (node, now_s, kind):
                self._report(("broadcasts", kind, cause), node.name, to)
        self._latest = node, now_s, kind

    def heard(self, node: Node, sender: Address, message: Any, data: bytes) -> None:
        """Report a received message."""
        super().heard(node, sender, message, data)
        kind = kind_of(message)
        self._cause = node, self.simulation.scheduler.now_s, kind
        self._latest = None, 0.0, ""
        if self._wanted is None or kind in self._wanted_names:
            self._report(("receives", kind, None), node.name, sender)

    def emitted(self, record: Record) -> None:
        """Report an event."""
        super().emitted(record)
        self._report(("emits", type(record.event).__name__, None), record.node)

    def _compare(self, node: Node) -> None:
        protocol = node.protocol
        if node.state == "dead":
            return
        if self._wanted is None or has_own_inspect(protocol):
            state = state_of(protocol)
            names = state if self._wanted is None else self._names
            now = {name: _summarize(state.get(name)) for name in names}
        else:
            now = {}
            for name, path in self._paths:  # after every event, so without calls
                value = protocol
                for part in path:
                    value = getattr(value, part, None)
                now[name] = value if type(value) in _SCALARS else _summarize(value)
        known, before = self._states.get(node.name, (None, now))
        self._states[node.name] = protocol, now
        if known is protocol and now != before:  # a restart is not a change
            for name, value in now.items():
                if before.get(name) != value:
                    self._report(("changes", name, None), node.name)
                    self._report(("becomes", name, value), node.name)


def _summarize(value: Any) -> Any:
    """Return a cheap hashable summary of a value, such as a collection's length."""
    if value is None or isinstance(value, (int, str, float, Enum, bytes)):
        return value
    if type(value) is tuple and all(type(element) in (int, str) for element in value):
        return value
    if type(value) is dict and len(value) <= MAX_COMPARED:
        return tuple(
            element if type(element) is int else None for element in value.values()
        )
    if getattr(value, "shape", None) == ():  # a numpy scalar has no length
        return value.item()
    return ("length", len(value)) if isinstance(value, Sized) else None
