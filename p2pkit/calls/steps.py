"""Draws one operation with its protocol's `Drawing`, as it is after each message.

`Drawing.combine` draws the latest operation among its records. Here it is given only
those of the operation that is followed, up to a step, so it needs no special case.
"""

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from itertools import accumulate
from math import inf
from typing import TYPE_CHECKING, Any, NamedTuple

from msgspec.structs import astuple, replace

from p2pkit.core import Event, Finished, Record, Step
from p2pkit.core.trace import kept
from p2pkit.observe.epidemic import receipt_of
from p2pkit.observe.frames import Frame, Scene
from p2pkit.observe.paths import UNANSWERED, Hop

if TYPE_CHECKING:
    from p2pkit.cluster.telemetry.frames import FrameBuilder

MAX_LOOKS = 12_000
"""Maximum looks drawn for one operation; with many nodes, steps share a picture."""

ROUNDING_S = 1e-9


class Change(NamedTuple):
    """An event at a node, or the node's new look."""

    at_s: float
    node: str
    what: Event | bytes  # a look as from `telemetry.read_look`
    step: int | None = None  # the number of the message that caused it, if known


def mentions(event: Event, ids: Sequence[Any]) -> bool:
    """Return whether an event is about one of these broadcasts."""
    if (heard := receipt_of(event)) is not None and heard.what in ids:
        return True
    return any(isinstance(field, bytes) and field in ids for field in astuple(event))


def _records_of(path: Any, hops: Sequence[Hop], trace: list[Record]) -> list[Record]:
    first_s = min(hop.at_s for hop in hops)
    last_s = max(hop.at_s + hop.took_s for hop in hops)
    if isinstance(path, Finished):
        path = Record(last_s, hops[0].source, path)
    if isinstance(path, (bytes, str, int)):
        return _records_about(path, trace)
    records = path if isinstance(path, (list, tuple)) else [path]
    if not isinstance(records[0], Record):
        return _records_between(trace, first_s, last_s)
    for record in records:
        if (heard := receipt_of(record.event)) is not None:
            return _records_about(heard.what, trace)
    return [
        related
        for record in records
        for related in (*broadcast_of(record, trace), record)
    ]


def _records_about(item: Any, trace: list[Record]) -> list[Record]:
    return [record for record in trace if mentions(record.event, [item])]


def broadcast_of(ended: Record, trace: list[Record]) -> list[Record]:
    """Return the records of the query that an operation without a key has sent.

    `Finished` does not name it, so there are none if its node began several meanwhile.
    """
    if not isinstance(operation := ended.event, Finished) or operation.target:
        return []
    begun = [
        heard.what
        for record in trace
        if record.node == ended.node and operation.began_s <= record.at_s <= ended.at_s
        if (heard := receipt_of(record.event)) is not None and heard.sender is None
    ]
    return _records_about(begun[0], trace) if len(begun) == 1 else []


def changes_of(path: Any, hops: Sequence[Hop], trace: Iterable[Record]) -> list[Change]:
    """Return the events that belong to a path, which is as for `hops_of`."""
    records = _records_of(path, hops, kept(trace))
    received_in = {(hop.target, hop.at_s): hop.number for hop in hops if not hop.took_s}
    return [
        Change(
            record.at_s,
            record.node,
            record.event,
            received_in.get((record.node, record.at_s)),
        )
        for record in records
    ]


def _records_between(
    records: Sequence[Record], first_s: float, last_s: float
) -> list[Record]:
    """Return a period's records, after earlier ones of the broadcasts active in it."""
    inside = [
        record for record in records if first_s <= record.at_s <= last_s + ROUNDING_S
    ]
    spreading = [heard.what for record in inside if (heard := receipt_of(record.event))]
    earlier = [record for record in records if record.at_s < first_s]
    return [record for record in earlier if mentions(record.event, spreading)] + inside


def draw_steps(
    builder: FrameBuilder,
    hops: Sequence[Hop],
    changes: Sequence[Change],
    max_looks: int = MAX_LOOKS,
) -> list[Frame]:
    """Return frames with looks and chart, each numbered by the step that it shows.

    Step 0 is the start, and the step after the last hop is the outcome. Nodes have
    their present looks, except for those among `changes`. There are no frames if the
    protocol has no drawing, or if its drawing says no more than the cluster's frames.
    """
    tracker, members, run_records = builder.copy_looks({hop.source for hop in hops})
    has_looks = any(isinstance(change.what, bytes) for change in changes)
    if not hops or not (tracker.is_of_operation or has_looks):
        return []
    times_s = _times_of_steps(hops, changes)
    numbered = _numbered(changes, times_s)
    looks = [
        (step, change) for step, change in numbered if isinstance(change.what, bytes)
    ]
    events = [
        (step, Record(change.at_s, change.node, change.what))
        for step, change in numbered
        if not isinstance(change.what, bytes)
    ]
    scene = Scene()
    frames = list[Frame]()
    reported = 0
    scene.legend = builder.scene.legend  # so that categories keep their hues
    for step in _spaced_steps(len(times_s), max_looks // max(len(members), 1)):
        while reported < len(looks) and looks[reported][0] <= step:
            _, name, look, _ = looks[reported][1]
            assert isinstance(look, bytes)
            tracker.report(name, look)
            reported += 1
        at_s = times_s[step]
        if tracker.is_of_operation:
            upcoming = [record for number, record in events if number > step]
            tracker.set_records(_records_at(step, events, times_s), upcoming)
        else:
            tracker.set_records(
                [record for record in run_records if record.at_s <= at_s]
            )
        frame = Frame(number=step, at_s=at_s, **tracker.changes(members, scene, at_s))
        scene.apply(frame)
        frames.append(frame if frames else replace(frame, legend=scene.legend))
    return frames


def draw_without_operation(builder: FrameBuilder) -> list[Frame]:
    """Return the frame for an action that has sent nothing, as `draw_steps` would.

    The cluster's own looks would show whichever operation came last.
    """
    tracker, members, _ = builder.copy_looks(())
    if not tracker.is_of_operation:
        return []
    scene = Scene()
    scene.legend = builder.scene.legend
    at_s = builder.scene.at_s
    frame = Frame(number=0, at_s=at_s, **tracker.changes(members, scene, at_s))
    return [replace(frame, legend=frame.legend or scene.legend)]


def _times_of_steps(hops: Sequence[Hop], changes: Sequence[Change]) -> list[float]:
    """Return when each step has happened; no step is earlier than the one before."""
    arrivals_s = [hop.at_s + hop.took_s if hop.ok else hop.at_s for hop in hops]
    events_s = [change.at_s for change in changes if not isinstance(change.what, bytes)]
    first_s, last_s = min([hops[0].at_s, *events_s]), max(events_s, default=0.0)
    return list(accumulate([first_s, *arrivals_s, last_s], max))


def _numbered(
    changes: Sequence[Change], times_s: Sequence[float]
) -> list[tuple[int, Change]]:
    """Return the changes in order, each with the first step that shows it."""
    in_order = sorted(changes, key=lambda change: change.at_s)
    last = len(times_s) - 1
    # A node's changes keep their order, even if a message has overtaken another.
    next_steps: dict[str, int] = {}
    for index, change in reversed(list(enumerate(in_order))):
        if change.step is not None:
            step = min(change.step, next_steps.get(change.node, last))
            in_order[index] = change._replace(step=step)
            next_steps[change.node] = step
    numbered = []
    last_steps = dict[str, int]()
    for change in in_order:
        by_time = min(bisect_left(times_s, change.at_s - ROUNDING_S), last)
        step = by_time if change.step is None else change.step
        step = last_steps[change.node] = max(step, last_steps.get(change.node, 0))
        numbered.append((step, change))
    return sorted(numbered, key=lambda pair: pair[0])


def _spaced_steps(count: int, most: int) -> list[int]:
    """Return about `most` of `count` steps, with the first and the last."""
    stride = -(-count // max(most, 1))
    return [*range(0, count - 1, stride), count - 1]


def _records_at(
    step: int, events: Sequence[tuple[int, Record]], times_s: Sequence[float]
) -> list[Record]:
    """Return the records up to a step, and the lookups that are under way in it."""
    records = [record for number, record in events if number <= step]
    now_s = times_s[step]
    next_s = times_s[step + 1] if step + 1 < len(times_s) else inf
    # On sockets, a reply is handled shortly after it has arrived.
    ended_s = max(now_s + ROUNDING_S, next_s - ROUNDING_S) if step else now_s
    for number, record in events:
        if number > step and isinstance(lookup := record.event, Finished):
            asked = [
                query for query in lookup.steps if query.asked_s <= now_s + ROUNDING_S
            ]
            steps = tuple(
                query if query.ended_s <= ended_s else _pending(query)
                for query in asked
            )
            if steps:
                records.append(Record(now_s, record.node, replace(lookup, steps=steps)))
    return records


def _pending(step: Step) -> Step:
    return replace(step, outcome=UNANSWERED, returned=())
