"""The log of a node among mock neighbors: what a check did to it, and what it did."""

from collections.abc import Callable, Iterator, Sequence
from itertools import groupby
from typing import Any, Literal, NamedTuple

from p2pkit.core import Address
from p2pkit.harness.scenarios.id_format import IdFormat
from p2pkit.harness.scenarios.message_journal import (
    gap_line,
    shown,
    shown_event,
    shown_value,
)

Kind = Literal["heard", "call", "query", "wait", "sent", "event", "refused"]
"""The check does the first four; a query is a call that only returned a value."""

MAX_LISTED_INPUTS = 4

MAX_EARLIER_REPORTS = 4
"""How many of the node's events a log keeps from the part that it leaves out."""


class LogEntry(NamedTuple):
    """One input or output of the node."""

    at_s: float
    kind: Kind
    # A message, an event or a reason; a method's name and arguments; seconds to wait
    value: Any
    peer: Address = ("", 0)


def line_of(
    entry: LogEntry, name_of: Callable[[Address], str], ids: IdFormat | None
) -> str:
    """Return an entry as a line of a verdict."""
    match entry.kind:
        case "heard":
            text = f"{name_of(entry.peer)} -> node: {shown(entry.value, ids)}"
        case "sent":
            text = f"node -> {name_of(entry.peer)}: {shown(entry.value, ids)}"
        case "event":
            text = f"node reports {shown_event(entry.value, ids, name_of)}"
        case "refused":
            text = f"node refuses it: {entry.value}"
        case _:
            text = f"you call {_call_text(entry, ids)}"
    return f"T={entry.at_s:.3f} {text}"


def _call_text(entry: LogEntry, ids: IdFormat | None) -> str:
    verb, args = entry.value
    return f"{verb}({', '.join(shown_value(x, ids) for x in args)})"


def inputs_text(
    entries: Sequence[LogEntry], name_of: Callable[[Address], str], ids: IdFormat | None
) -> str:
    """Return the last things that the check did to the node, in one line."""
    inputs = (entry for entry in entries if entry.kind in ("heard", "call", "wait"))
    texts = []
    for kind, group in groupby(inputs, lambda entry: entry.kind):
        if kind == "wait":
            texts.append(f"{round(sum(entry.value for entry in group), 3):g} s to run")
        elif kind == "call":
            texts += [f"the call {_call_text(entry, ids)}" for entry in group]
        else:
            texts += [f"{shown(x.value, ids)} from {name_of(x.peer)}" for x in group]
    if len(texts) > MAX_LISTED_INPUTS:
        texts[:-MAX_LISTED_INPUTS] = ["earlier inputs"]
    return ", then ".join(texts)


def excerpt(
    entries: Sequence[LogEntry], most: int, *, has_start: bool
) -> Iterator[LogEntry | str]:
    """Yield the last entries, with a line for each gap: `most` items at most.

    Also kept: with `has_start` the first entry, and the first events that the node
    reported, which its periodic messages would crowd out.
    """
    if len(entries) <= most:
        yield from entries
        return
    reports = [n for n, entry in enumerate(entries) if entry.kind == "event"]
    kept = sorted({*reports[: min(MAX_EARLIER_REPORTS, most // 6)], *range(has_start)})
    items: list[LogEntry | str] = []
    start = 0
    for index in kept:
        if len(items) + len(entries) - index < most:  # the rest fits after a gap
            break
        skipped = entries[start:index]
        items += [gap_line(len(skipped))] if len(skipped) > 1 else skipped
        items.append(entries[index])
        start = index + 1
    tail = len(entries) - max(0, most - len(items) - 1)
    yield from (*items, gap_line(tail - start), *entries[tail:])


def told(entries: Sequence[LogEntry]) -> list[LogEntry]:
    """Return the entries that a verdict lists: neither queries nor waits."""
    return [entry for entry in entries if entry.kind not in ("query", "wait")]
