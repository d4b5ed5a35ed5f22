"""The log of a node among mock neighbors: what a check did to it, and what it did."""

from collections.abc import Callable, Sequence
from itertools import groupby
from typing import Any, Literal, NamedTuple

from p2pkit.core import Address
from p2pkit.harness.scenarios.id_format import IdFormat
from p2pkit.harness.scenarios.message_journal import shown, shown_value

Kind = Literal["heard", "call", "query", "wait", "sent", "event", "refused"]
"""The check does the first four; a query is a call that only returned a value."""

MAX_LISTED_INPUTS = 4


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
            text = f"node reports {shown(entry.value, ids)}"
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


def told(entries: Sequence[LogEntry]) -> list[LogEntry]:
    """Return the entries that a verdict lists: neither queries nor waits."""
    return [entry for entry in entries if entry.kind not in ("query", "wait")]
