"""The timeline of a watched run: what each node received, changed, emitted and sent.

All times count from the start of the run's steps.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from itertools import takewhile
from math import inf
from operator import eq
from statistics import median
from typing import Any, NamedTuple

import msgspec

from p2pkit.cluster.injection.kinds import FAULTS
from p2pkit.core import Codec, Finished, Joined, RemoteProtocolError
from p2pkit.core.trace import kept
from p2pkit.harness.faults.triggers import kind_of
from p2pkit.harness.support.node_state import message_text, stable_text, truncate
from p2pkit.harness.trials.results import Played
from p2pkit.harness.trials.state_changes import Firing, State, Value
from p2pkit.observe.calls import Call
from p2pkit.observe.frames import MessageTransit

MAX_CALLS = 100
"""Maximum number of calls in the part of a run that is shown."""

MAX_MESSAGES = 2_000
"""Maximum number of messages in the part of a run that is shown."""

MAX_ITEMS = 6
"""Maximum number of changed items of one collection that are listed."""

MAX_MARKS = 8
"""Maximum number of unusual messages for which every one is highlighted."""

MAX_DEADLINES = 10
"""Maximum number of changes of a float, such as a lease expiry, to highlight."""

MAX_CHANGE_CHARS = 60
"""Maximum length of a changed value that is shown in full, not as a diff."""

LATE_FACTOR = 10
"""Multiple of the median latency from which a message counts as late."""


class Hop(NamedTuple):
    """A message; `mark` says what is unusual about its delivery."""

    flight: MessageTransit
    kind: str
    text: str
    mark: str


class TimelineLine(NamedTuple):
    """A line of the timeline, and the CSS class that shows what it is about."""

    style: str
    text: str


_Entry = tuple[float, str, str, str, bool]
"""The time, node, style and text of a line, and whether it is significant."""


@dataclass
class Turn:
    """What one node did at one instant; or a fault, if `node` is empty."""

    at_s: float
    node: str
    lines: list[TimelineLine] = field(default_factory=list)
    is_routine: bool = True  # its only effect was more messages


class Timeline:
    """The part of a run that leads to its violation."""

    def __init__(self, played: Played, codec: Codec | None) -> None:
        self.played = played
        self.codec = codec
        self.nodes = list(played.names.values())
        evidence = [verdict.evidence for verdict in played.wrong]
        self.calls = [call for details in evidence for call in details.get("calls", ())]
        failures = played.failures
        self.records = [record for failure in failures for record in failure.records]
        times_s = [details.get("at_s", inf) for details in evidence]
        times_s += [
            max(record.at_s for record in failure.records)
            for failure in failures
            if failure.records
        ]
        self.broke_s = min(times_s, default=inf) - played.began_s
        self.first_s, self.last_s = self._window()
        took_s = [
            latency_s
            for latency_s in map(_latency_s, played.flights)
            if latency_s is not None
        ]
        self.latency_s = played.case.usual_s or median(took_s or [0.0])

    def _window(self) -> tuple[float, float]:
        """Return a window that ends at the violation and is short enough to show."""
        played = self.played
        last_s = self.broke_s
        calls_s = sorted(call.began_s for call in played.history)
        if last_s == inf and self.calls:
            last_s = max(call.began_s for call in self.calls)
        elif last_s == inf and len(calls_s) > MAX_CALLS and not played.states:
            last_s = calls_s[MAX_CALLS]
        first_s = 0.0
        sent_s = [flight.at_s for flight in played.flights]
        for times_s, most in (calls_s, MAX_CALLS), (sent_s, MAX_MESSAGES):
            before_s = [time_s for time_s in times_s if time_s < last_s]
            if len(before_s) > most:
                first_s = max(first_s, before_s[-most])
        # A write is lost long before the final read that shows it.
        cause_s = min(
            [inf, *(verdict.evidence.get("cause_s", inf) for verdict in played.wrong)]
        )
        if cause_s < first_s:
            first_s = cause_s
            for times_s, most in (calls_s, MAX_CALLS), (sent_s, MAX_MESSAGES):
                last_s = min(
                    [
                        last_s,
                        *[time_s for time_s in times_s if time_s >= cause_s][most:][:1],
                    ]
                )
        return first_s, last_s

    def in_window(self, at_s: float | None) -> bool:
        """Return whether a time is in the part that is shown."""
        return at_s is not None and self.first_s <= at_s <= self.last_s + 1e-9

    def is_in_witness(self, call: Call) -> bool:
        """Return whether a call is part of a counterexample."""
        if call.began_seq:  # their times may count from different origins
            return any(call.began_seq == witness.began_seq for witness in self.calls)
        return call in self.calls

    @cached_property
    def hops(self) -> list[Hop]:
        """The messages that were sent or received in the part that is shown."""
        explained = _explained_losses()
        late_s = self.latency_s + 1e-6
        if self.played.case.usual_s is None:
            late_s = LATE_FACTOR * max(self.latency_s, 1e-3)
        originals = dict[Any, MessageTransit]()
        hops = []
        for flight in self.played.flights:
            key = flight.source, flight.target, flight.data
            same_object = flight.source, flight.target, id(flight.data)
            mark = ""
            took = _latency_s(flight)
            if flight.sent_s is not None:
                originals[key] = originals[same_object] = flight
            elif first := originals.get(same_object, originals.get(key)):
                flight = msgspec.structs.replace(flight, sent_s=first.sent_s)
                mark = "duplicate"
            if flight.lost and flight.lost not in explained:
                mark = "lost"
            elif took is not None and took > late_s:
                mark = "late"
            at_s = flight.heard_s if mark == "duplicate" else flight.at_s
            if self.in_window(at_s) or (mark and self.in_window(flight.heard_s)):
                hops.append(Hop(flight, *self._describe(flight), mark))
        if sum(bool(hop.mark) for hop in hops) <= MAX_MARKS or not self.has_state:
            return hops
        # If many messages are unusual, highlight only those that changed state.
        changed = {
            (state.at_s, state.node) for state, _, matters in self._changes if matters
        }
        return [
            hop
            if (hop.flight.heard_s, hop.flight.target) in changed
            else hop._replace(mark="")
            for hop in hops
        ]

    def _describe(self, flight: MessageTransit) -> tuple[str, str]:
        """Return the type of a message, and its content."""
        message: Any = flight.data
        with suppress(RemoteProtocolError):  # then it is shown as bytes
            message = self.codec.decode(message) if self.codec else message
        kind = kind_of(message)
        kind = (flight.kind or kind) if kind == "bytes" else kind
        return kind, message_text(kind, message, self.played.names)

    @cached_property
    def turns(self) -> list[Turn]:
        """The actions of all nodes and the faults, in time order."""
        turns: dict[tuple[float, str], Turn] = {}
        for at_s, node, style, text, matters in self._lines():
            if self.in_window(at_s):
                turn = turns.setdefault((round(at_s, 9), node), Turn(at_s, node))
                turn.lines.append(TimelineLine(style, text))
                turn.is_routine &= not matters
        for firing in reversed(self.played.timers):
            # A timer without any effect gets no turn.
            if cause_of := turns.get((round(firing.at_s, 9), firing.node)):
                cause_of.lines.insert(0, TimelineLine("in", _describe_timer(firing)))
        ordered = [turns[key] for key in sorted(turns)]
        while (
            self.last_s == inf and ordered and ordered[-1].is_routine and self.has_state
        ):
            ordered.pop()
        return ordered

    @property
    def has_state(self) -> bool:
        """Whether any node state was recorded other than at a start or while down."""
        return any(not (state.is_new or state.is_down) for state in self.played.states)

    def _lines(self) -> Iterator[_Entry]:
        """Yield all lines, causes before effects."""
        played = self.played
        for number, step in enumerate(played.case.steps, 1):
            if step.do != "call":
                what = str(step).partition(": ")[2]
                yield step.at_s, "", "fault", f"Step {number}: {what}", True
                if step.lasts_s < inf:
                    what = f"Step {number} ends ({what.rpartition(', for ')[0]})"
                    yield step.ends_s, "", "heal", what, True
        ends = list[_Entry]()
        for call in played.history:
            node = self.nodes[call.node]
            label = call.said().partition(".")[2]
            style = "blamed" if self.is_in_witness(call) else "call"
            is_ok = call.outcome == "ok"
            if call.ended_s > call.began_s:
                request = label.rpartition(" -> " if is_ok else " ")[0]
                yield call.began_s, node, style, request or label, True
            if call.ended_s < inf:
                ends.append((call.ended_s, node, style, truncate(label), is_ok))
        yield from self._receive_lines()
        for record in kept(played.trace):
            if not isinstance(record.event, (Finished, Joined)):
                style = "blamed" if record in self.records else "event"
                label = f"emits {truncate(stable_text(record.event, played.names))}"
                yield record.at_s - played.began_s, record.node, style, label, True
        yield from ends
        yield from self._send_lines()

    def _send_lines(self) -> Iterator[_Entry]:
        alike = defaultdict[tuple[float, str, str, bool], list[str]](list)
        for flight, _, text, mark in self.hops:
            if flight.sent_s is not None and mark != "duplicate":
                fate = f"lost: {flight.lost}" if flight.lost else mark
                target = f"{flight.target} ({fate})" if fate else flight.target
                alike[flight.sent_s, flight.source, text, bool(mark)].append(target)
        for (at_s, node, text, is_odd), targets in alike.items():
            label = f"to {', '.join(targets)}: {truncate(text)}"
            yield at_s, node, "odd" if is_odd else "out", label, is_odd

    def _receive_lines(self) -> Iterator[_Entry]:
        """Yield each change of state, right after the message that caused it."""
        waiting = defaultdict[Any, list[_Entry]](list)
        for flight, _, text, mark in self.hops:
            if flight.heard_s is not None:
                when = f" ({mark}: sent at {flight.at_s:.3f} s)" if mark else ""
                label = f"from {flight.source}{when}: {truncate(text)}"
                key = (flight.heard_s, flight.target)
                style = "odd" if mark else "in"
                waiting[*key, flight.data].append((*key, style, label, bool(mark)))
        for state, remarks, matters in self._changes:
            if causes := waiting.get((state.at_s, state.node, state.cause)):
                yield causes.pop(0)
            yield from (
                (state.at_s, state.node, *remark, matters) for remark in remarks
            )
        for rest in waiting.values():
            yield from rest

    @cached_property
    def _changes(self) -> list[tuple[State, list[TimelineLine], bool]]:
        """Each state change of a node, its description, and whether it matters."""
        changes = list(_state_changes(self.played.states))
        # Do not highlight values that change with most messages, such as a deadline.
        shown = (change for change in changes if self.in_window(change.state.at_s))
        counts = Counter(name for change in shown for name in change.names)
        messages = sum(self.in_window(flight.at_s) for flight in self.played.flights)

        def is_rare(name: str, state: State) -> bool:
            is_deadline = _is_float(state.values.get(name))
            limit = MAX_DEADLINES if is_deadline else max(20, messages // 4)
            return counts[name] <= limit

        described = []
        for change in changes:
            state = change.state
            matters = state.is_new or any(is_rare(name, state) for name in change.names)
            described.append((state, _change_lines(change), matters))
        return described

    def states_at_end(self) -> list[State]:
        """Return each node's last recorded state at the end of the time window."""
        states = self.played.states
        return [*{x.node: x for x in states if x.at_s <= self.last_s + 1e-9}.values()]


def _describe_timer(firing: Firing) -> str:
    when = "before 0 s" if firing.set_s is None else f"at {firing.set_s:.3f} s"
    return f"timer {firing.callback} (set {when})"


def format_value(value: Value | None) -> str:
    """Format an attribute's entire value as text."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{key}: {text}" for key, text in value.items()) + "}"
    return f"[{', '.join(value)}]" if isinstance(value, list) else value or "(unset)"


class _StateChange(NamedTuple):
    """A state of a node, compared with its previous one."""

    state: State
    old_values: dict[str, Value]
    names: list[str]  # of the values that differ


def _state_changes(states: Iterable[State]) -> Iterator[_StateChange]:
    latest: dict[str, State] = {}
    for state in states:
        if previous := latest.get(state.node):
            old, new = previous.values, state.values
            names = [name for name in new | old if old.get(name) != new.get(name)]
            yield _StateChange(state, old, names)
        latest[state.node] = state


def _change_lines(change: _StateChange) -> list[TimelineLine]:
    """Describe each value that changed, and after a restart list those that did not."""
    old, new = change.old_values, change.state.values
    is_restart = change.state.is_new
    lines = []
    if is_restart:
        kept = ", ".join(name for name in new if name not in change.names and new[name])
        label = f"restarts; unchanged: {kept or 'nothing'}"
        lines.append(TimelineLine("restart", label))
    style = "reset" if is_restart else "state"
    for name in change.names:
        texts = _describe_change(name, old.get(name), new.get(name))
        lines += [TimelineLine(style, text) for text in texts]
    return lines


def _describe_change(name: str, old: Value | None, new: Value | None) -> Iterator[str]:
    """Describe a change; of a list or a dictionary, the items that changed."""
    if not (old and new and type(old) is type(new) and isinstance(new, list | dict)):
        change = _format_change(format_value(old), format_value(new))
        yield f"{name or 'state'}: {change}"
        return
    before, after = _items(old), _items(new)
    keys = [key for key in before | after if before.get(key) != after.get(key)]
    for key in keys[:MAX_ITEMS]:
        now = after.get(key, "removed")
        if key in before:
            yield f"{name}[{key}]: {_format_change(before[key], now)}"
        else:
            yield f"{name}[{key}] = {truncate(now)}"
    if len(keys) > MAX_ITEMS:
        yield f"{name}: {len(keys) - MAX_ITEMS:,} more items change"


def _format_change(old: str, new: str) -> str:
    """Format an old and a new value; for long ones, show only the differing items.

    Examples
    --------
    >>> _format_change(str(set(range(50))), str(set(range(50)) - {30}))
    '… 29, 30, 31, … → … 29, 31, …'
    """
    if max(len(old), len(new)) > MAX_CHANGE_CHARS:
        a, b = old.split(", "), new.split(", ")
        head = len(list(takewhile(bool, map(eq, a, b))))
        tail = len(list(takewhile(bool, map(eq, a[head:][::-1], b[head:][::-1]))))
        head, tail = max(0, head - 1), max(0, tail - 1)  # one item of context
        old, new = (
            "… " * bool(head) + ", ".join(x[head : len(x) - tail]) + ", …" * bool(tail)
            for x in (a, b)
        )
    return f"{truncate(old)} → {truncate(new)}"


def _items(value: Any) -> dict[Any, str]:
    return dict(enumerate(value)) if isinstance(value, list) else dict(value)


def _is_float(value: Value | None) -> bool:
    return isinstance(value, str) and "." in value and value.replace(".", "").isdigit()


def _explained_losses() -> set[str]:
    """Return the reasons of the losses that a fault in the timeline accounts for."""
    return {reason for fault in FAULTS.values() for reason in fault.loss_reasons}


def _latency_s(flight: MessageTransit) -> float | None:
    if flight.sent_s is None or flight.heard_s is None:
        return None
    return flight.heard_s - flight.sent_s
