"""The log of a run: its calls and events in order, from which properties read."""

from collections.abc import Iterator
from math import inf
from typing import Any

from msgspec.structs import replace

from p2pkit.core import Record
from p2pkit.harness.exhaustive.node import Output
from p2pkit.observe.calls import Call
from p2pkit.observe.values import copied

# Time added for each entry, so that times show their order: enough to be printed, or
# too little to disturb a shared clock.
ENTRY_S = 1e-3
TIMED_ENTRY_S = 1e-6


class Log:
    """An immutable list of (node, time, output); equal logs are one object."""

    __slots__ = ("_before", "_entry", "_extensions")

    def __init__(self, before: Log | None = None, entry: Any = None) -> None:
        self._before = before
        self._entry = entry
        self._extensions: dict[Any, Log] = {}

    def plus(self, node: int, at_s: float | None, output: Output) -> Log:
        """Return this log with one more entry."""
        entry = node, at_s, output
        longer = self._extensions.get(entry)
        if longer is None:
            longer = self._extensions[entry] = Log(self, entry)
        return longer

    def _entries(self) -> Iterator[tuple[int, int, float, Output]]:
        entries = []
        log = self
        while log._before is not None:
            entries.append(log._entry)
            log = log._before
        for number, (node, at_s, output) in enumerate(reversed(entries), 1):
            shown_s = (
                number * ENTRY_S if at_s is None else at_s + number * TIMED_ENTRY_S
            )
            yield number, node, shown_s, output

    def history(self) -> list[Call]:
        """Return the calls, in order of invocation."""
        calls = list[Call]()
        pending = dict[tuple[int, int], int]()
        for number, node, at_s, (kind, *fields) in self._entries():
            if kind == "begin":
                slot, verb, args = fields
                pending[node, slot] = len(calls)
                calls.append(
                    Call(node, verb, copied(args.value), at_s, began_seq=number)
                )
            elif kind == "end":
                slot, outcome, result = fields
                index = pending.pop((node, slot))
                end: Any = (inf, 0) if outcome == "unknown" else (at_s, number)
                call = replace(
                    calls[index], outcome=outcome, result=copied(result.value)
                )
                calls[index] = replace(call, ended_s=end[0], ended_seq=end[1])
        return calls

    def is_waiting(self, node: int) -> bool:
        """Return whether a call of a node is pending."""
        kinds = [output[0] for _, owner, _, output in self._entries() if owner == node]
        return kinds.count("begin") > kinds.count("end")

    def records(self, names: list[str]) -> Iterator[Record]:
        """Yield the events."""
        for _, node, at_s, (kind, *fields) in self._entries():
            if kind == "event":
                yield Record(at_s, names[node], fields[0].value)
