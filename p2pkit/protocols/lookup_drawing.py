"""What the scenes of the DHTs share: long lookups, and a drawing of the latest."""

from collections.abc import Callable
from functools import partial
from itertools import islice
from typing import Any

from p2pkit.core import Finished, Step
from p2pkit.core.description import (
    Hue,
    Key,
    Look,
    Overview,
    Script,
    Stage,
    Trail,
    expect,
)

ASKER = "looks up the key"
REPLICAS = "holds the value"
ROUTE = "request"
"""The category of the requests that led a lookup to its closest node."""

LOOKUP_COLORS: dict[str, Hue] = {ASKER: "orange", REPLICAS: "green", ROUTE: "red"}

MAX_SMALL_NODES = 64
"""Up to this size a scene has small tables, or most lookups would take one hop."""

READER_CHOICES = 8
"""Random nodes among which the workload looks for the one with the longest lookup."""

RECENT_KEYS = 64
"""How many of its newest keys a node reports."""

Distance = Callable[[int, int], float]
"""From a node's id to a key, as a fraction of the id space."""


def _nearest_known(node: Any, key: int, distance: Distance) -> float:
    return min((distance(edge.to.id, key) for edge in node.neighbors()), default=0.0)


def put_then_get_from_afar(stage: Stage, distance: Distance) -> Script:
    """Store a value, and fetch it at a node that knows no peer near its key."""
    writer = stage.pick()
    value = stage.word()
    key = yield writer.put(value.encode())
    yield 0.5
    far = [node for node in stage.alive if distance(node.id, key) >= 0.5]
    some = [stage.pick(far or None) for _ in range(READER_CHOICES)]
    gaps = yield [node.apply(_nearest_known, key, distance) for node in some]
    reader = some[gaps.index(max(gaps))]
    fetched = yield reader.get(key)
    expect(fetched == value.encode(), f"{reader} did not find {value!r}")
    return f"{writer} stored {value!r} and {reader} found it."


def recent_keys(items: dict[int, Any]) -> tuple[int, ...]:
    """Return the keys that a node has stored last, for `Look.data`."""
    return tuple(islice(reversed(items), RECENT_KEYS))


def _route(done: Finished, distance: Distance) -> list[Step]:
    """Return the chain of referrals to the closest peer that answered."""
    answered = [request for request in done.steps if request.outcome == "answered"]
    step: Step | None = min(
        answered, key=lambda request: distance(request.peer, done.target), default=None
    )
    route: list[Step] = []
    while step is not None:
        route.insert(0, step)
        earlier = [
            request
            for request in answered[: answered.index(step)]
            if request.ended_s <= step.ended_s and step.peer in request.returned
        ]
        step = min(earlier, key=lambda request: request.ended_s, default=None)
    return route


def _requests(asker: int, route: list[Step]) -> list[Trail]:
    """Return an arrow for each step, from the node that sent its request."""
    trails = []
    for index, step in enumerate(route):
        before = route[index - 1]
        # The asker cannot see a recursive lookup travel, so its steps share times.
        is_forwarded = index > 0 and (
            (before.asked_s, before.ended_s) == (step.asked_s, step.ended_s)
        )
        sender = before.peer if is_forwarded else asker
        trails.append(Trail((sender, step.peer), str(index + 1), ROUTE))
    return trails


def _latest_lookups(
    overview: Overview, verbs: tuple[str, ...], keys: int
) -> dict[int, tuple[str, Finished]]:
    """Return the node and the event of the latest lookups by key, latest first."""
    latest: dict[int, tuple[str, Finished]] = {}
    for record in reversed(overview.records):
        event = record.event
        if isinstance(event, Finished) and event.verb in verbs and event.steps:
            latest.setdefault(event.target, (record.node, event))
            if len(latest) == keys:
                break
    return latest


def _distance_left(distance: Distance, start: int, node_id: int, key: int) -> float:
    """Return a clockwise distance; negative past the key, and lowest at its owner."""
    left = distance(node_id, key)
    return left if left <= distance(start, key) else -left


def draw_lookup(
    overview: Overview, distance: Distance, keys: int, *, is_clockwise: bool = False
) -> dict[str, Look]:
    """Return looks with the latest lookup's route and the latest `keys` keys.

    The node that made the lookup becomes the viewer. On a ring, `is_clockwise`, the
    route ends at the first node past the key.
    """
    latest = _latest_lookups(overview, ("get", "lookup"), keys)
    latest = latest or _latest_lookups(overview, ("put",), keys)
    if not latest or next(iter(latest.values()))[0] not in overview.ids:
        return {}
    source, done = next(iter(latest.values()))
    if is_clockwise:
        distance = partial(_distance_left, distance, overview.ids[source])
    is_cut = any(len(x.data or ()) >= RECENT_KEYS for x in overview.looks.values())
    marks = {key: Key(key, "", REPLICAS) for key in latest}
    marks[done.target] = Key(done.target, "key", "green")
    looks = {
        name: look._replace(
            keys=[marks[key] for key in look.data if key in marks],
            rings=[REPLICAS] * (done.target in look.data),
        )
        for name, look in overview.looks.items()
        if look.data and not marks.keys().isdisjoint(look.data)
    }
    route = _route(done, distance)
    own = looks.get(source, overview.looks[source])
    looks[source] = own._replace(
        color=ASKER,
        is_viewer=True,
        badge="replicas may be missing" if is_cut else own.badge,
        trails=_requests(overview.ids[source], route),
    )
    return looks
