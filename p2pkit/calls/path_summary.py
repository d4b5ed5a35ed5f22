"""The summary of a path from a trace or a window, which lacks causes and bytes."""

from collections.abc import Sequence
from typing import Any

from msgspec.structs import replace

from p2pkit.calls.summary import (
    CallMessage,
    CallSummary,
    Role,
    mark_firsts,
    summarize_hops,
)
from p2pkit.calls.summary_text import sentence_of
from p2pkit.core import Finished, Record
from p2pkit.core.value_text import counted
from p2pkit.observe.epidemic import receipt_of
from p2pkit.observe.paths import Hop

FIRST_COPIES_ONLY = "Only each node's first copy is shown; watch the call to see all."


def summary_of_path(path: Any, hops: Sequence[Hop], nodes: int) -> CallSummary:
    """Return the summary of a path and its `hops_of`, among this many nodes."""
    if isinstance(path, list | tuple) and len(path) == 1:
        path = path[0]
    event = path.event if isinstance(path, Record) else path
    summary = CallSummary(
        title=hops[0].label if hops else "",
        origin=_origin_of(hops) if hops else getattr(path, "node", ""),
        shape="other",
        messages=[_message_of(hop, number) for number, hop in enumerate(hops, 1)],
        others=nodes - 1,
        may_have_more_hops=not all(hop.is_exact for hop in hops),
    )
    if isinstance(event, Finished):
        _describe_operation(summary, event, hops)
    elif hops and _is_broadcast(path):
        _describe_broadcast(summary, hops)
    else:
        _describe_steps(summary)
    summary.by_hop = summarize_hops(summary.forward)
    return summary


def by_level(summary: CallSummary) -> CallSummary:
    """Return first copies by tree level; by hop, a walk's siblings share a column."""
    messages: list[CallMessage] = []
    for message in summary.messages:
        level = messages[message.parent - 1].hop + 1 if message.parent else 1
        messages.append(replace(message, hop=level))
    return replace(summary, messages=messages, by_hop=summarize_hops(messages))


def _message_of(hop: Hop, number: int) -> CallMessage:
    """Return a hop as a message that has no place in the tree yet."""
    role: Role = "other" if hop.ok else "lost"
    if hop.role in ("duplicate", "unneeded"):
        role = "wasted"
    return CallMessage(
        number=number,
        source=hop.source,
        target=hop.target,
        kind=hop.label,
        at_s=hop.at_s,
        took_s=hop.took_s,
        role=role,
    )


def _origin_of(hops: Sequence[Hop]) -> str:
    """Return where a path began, or else the first node that it is known to pass."""
    return hops[0].origin or hops[0].source or hops[0].target


def _is_broadcast(path: Any) -> bool:
    if isinstance(path, list | tuple):
        return any(map(_is_broadcast, path))
    if isinstance(path, Record):
        return receipt_of(path.event) is not None
    return isinstance(path, bytes | str | int)


def _describe_operation(
    summary: CallSummary, finished: Finished, hops: Sequence[Hop]
) -> None:
    summary.title = finished.verb
    summary.error = finished.error
    if not finished.target:  # its steps may be anything, such as a search's hits
        outcome = "recorded" if finished.ok else "failed after"
        steps = counted(len(finished.steps), "step")
        summary.sentence = f"{summary.origin}'s {summary.title} {outcome} {steps}."
        return
    summary.shape = "lookup"
    summary.route = "requests"
    summary.key = finished.target
    _make_tree(summary, hops)
    # Only an answer shows that a request has arrived.
    answered = (
        sent for sent, hop in zip(summary.messages, hops, strict=True) if hop.ok
    )
    mark_firsts(answered, summary.origin)
    summary.is_lower_bound = summary.may_have_more_hops
    summary.has_open_requests = summary.reached < len({hop.target for hop in hops})
    if (
        summary.title != "lookup"
    ):  # the steps lack what followed, such as a put's stores
        summary.title = f"lookup for {summary.title}"
    summary.sentence = sentence_of(summary)
    summary.title = finished.verb


def _describe_broadcast(summary: CallSummary, hops: Sequence[Hop]) -> None:
    summary.title = "message"
    summary.shape = "spreads"
    summary.route = "copies"
    _make_tree(summary, hops)
    mark_firsts(summary.messages, summary.origin)
    summary.notes = [FIRST_COPIES_ONLY]
    reporting = {"", summary.origin, *(hop.target for hop in hops)}
    summary.is_lower_bound = any(hop.source not in reporting for hop in hops)
    summary.sentence = sentence_of(summary)
    if not hops[0].origin:  # no event says that it began there
        subject = f"{summary.origin}'s message"
        summary.sentence = summary.sentence.replace(
            subject, f"From {summary.origin} on, the message", 1
        )


def _describe_steps(summary: CallSummary) -> None:
    messages = summary.messages
    nodes = {name for message in messages for name in (message.source, message.target)}
    text = f"{counted(len(messages), 'step')} among {counted(len(nodes), 'node')}"
    if lost := sum(message.role == "lost" for message in messages):
        text += f"; {lost:,} failed"
    summary.sentence = f"{text}."


def _make_tree(summary: CallSummary, hops: Sequence[Hop]) -> None:
    for message, hop in zip(summary.messages, hops, strict=True):
        message.is_forward = True
        message.parent = hop.parent
        message.hop = hop.depth
        if message.role == "other":
            message.role = "useful"
