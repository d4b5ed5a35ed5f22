"""Evaluates a protocol's `Drawing`: prepares the looks that hosts report for drawing.

An exception in a user's function becomes a line in the picture, and affects no node.
"""

import logging
import math
import pickle
from collections import Counter, deque
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any

from msgspec.structs import replace

from p2pkit.cluster.telemetry.default_drawing import (
    AttributePicture,
    Attributes,
    uses_default_drawing,
)
from p2pkit.cluster.telemetry.overlay import Member, Names
from p2pkit.cluster.telemetry.reporter import checked_look
from p2pkit.core import Contact, Record
from p2pkit.core.description import Drawing, Look, Overview, State
from p2pkit.observe.frames import HUES, Legend, NodeLook, Samples, Scene
from p2pkit.protocols.registry import find_description

MAX_RECORDS = 2_000
"""Maximum recent events in an `Overview`."""

RECENT_S = 10.0
"""A picture says so if it had to drop events that are younger than this."""

MAX_CURVES = 40
"""Maximum curves or bars of a chart."""

ASIDE_GAP = 0.6
"""Units of the layout between a drawing and the dead nodes that it has not placed."""


def _finite(number: float) -> float:
    if not math.isfinite(number):
        reason = f"cannot draw the number {number}"
        raise ValueError(reason)
    return float(number)


class LookTracker:
    """Turns the looks that hosts report into the parts of frames."""

    def __init__(self, id_bits: int, names: Names) -> None:
        self._id_bits = id_bits
        self._names = names
        self._records: deque[Record] = deque(maxlen=MAX_RECORDS)
        self._upcoming: Sequence[Record] = ()
        self._picture: AttributePicture | None = None
        self.reset(Drawing())

    def begin(self, protocol_class: type[Any], nodes: int) -> None:
        """Reset for a class's own drawing, or else for that of its attributes."""
        description = find_description(protocol_class)[1]
        self.reset(description.drawing)
        if uses_default_drawing(protocol_class, nodes):
            state = description.state or State()
            self._use_picture(AttributePicture(state, self._names.find))

    def _use_picture(self, picture: AttributePicture) -> None:
        self._picture = picture
        self._drawing = Drawing(combine=picture.draw, is_state=True)

    def reset(self, drawing: Drawing) -> None:
        """Forget all looks, but not the events: a view may open at any time."""
        self._drawing = drawing
        self._picture = None
        self._reported: dict[str, Look] = {}
        self._resolved: dict[str, tuple[tuple[Look, int], NodeLook]] = {}
        self._errors: dict[str, str] = {}  # of the look function, by node
        self._aside: list[str] = []  # dead nodes that only this tracker has placed
        self._low, self._high = math.inf, -math.inf
        self._has_warned = False
        self.is_stale = True

    @property
    def is_of_operation(self) -> bool:
        """Whether the drawing shows one operation, the latest among the records."""
        return self._drawing.combine is not None and not self._drawing.is_state

    @property
    def records(self) -> list[Record]:
        return list(self._records)

    def copy(self) -> LookTracker:
        """Return a tracker with the same looks and color scale, but no events."""
        twin = LookTracker(self._id_bits, self._names)
        twin.reset(self._drawing)
        if self._picture is not None:
            twin._use_picture(self._picture.copy())
        twin._reported = dict(self._reported)
        twin._errors = dict(self._errors)
        twin._low, twin._high = self._low, self._high
        twin._has_warned = self._has_warned
        return twin

    def widen_scale(self, low: float, high: float) -> None:
        """Make the color scale cover these numbers too."""
        self._low = min(self._low, low)
        self._high = max(self._high, high)
        self.is_stale = True

    def set_records(
        self, records: Sequence[Record], upcoming: Sequence[Record] = ()
    ) -> None:
        """Replace the events that `Drawing.combine` receives."""
        self._records = deque(records)
        self._upcoming = upcoming
        self.is_stale |= self._drawing.combine is not None

    def report(self, name: str, data: bytes) -> None:
        """Take a result of `telemetry.read_look`."""
        try:
            look = pickle.loads(data)
        except Exception as error:  # noqa: BLE001  # a class that only the host has
            look = f"{type(error).__name__}: {error}"
        self._errors.pop(name, None)
        if isinstance(look, str):
            self._errors[name] = look
            look = Look()
        if isinstance(look.data, Attributes) and self._picture is None:
            look = Look()  # of an attacker, among nodes that have a drawing
        self._reported[name] = look
        self.is_stale = True

    def on_record(self, record: Record) -> None:
        self._records.append(record)
        self.is_stale |= self._drawing.combine is not None and self._picture is None

    def changes(
        self, members: Mapping[str, Member], scene: Scene, now_s: float
    ) -> dict[str, Any]:
        """Return what differs from `scene`, as the parts of a frame."""
        if not self.is_stale or self._drawing == Drawing():
            return {}
        self.is_stale = False
        ids = {name: member.id for name, member in members.items() if member.address}
        living = {name: ids[name] for name in ids if members[name].state != "dead"}
        errors = [
            f"look at {name}: {error}"
            for name, error in self._errors.items()
            if name in living
        ]
        looks = self._completed_looks(living, members)
        looks = self._combined_looks(looks, ids, now_s, errors)
        looks |= self._set_aside(ids, looks, scene)
        if self._is_blank(looks) and not (scene.looks or errors):
            return {}
        changed = self._changed_looks(looks, ids, scene, errors)
        latest = scene.looks | changed
        shown = {name: look for name, look in latest.items() if name in living}
        legend = self._legend(scene.legend, shown, errors[0] if errors else "")
        if self.is_of_operation:
            is_truncated = self._has_dropped_recent_events(now_s)
            legend = replace(legend, is_of_operation=True, is_truncated=is_truncated)
        return {
            "looks": changed,
            "legend": None if legend == scene.legend else legend,
            "samples": self._new_samples(shown, scene, now_s),
        }

    def _completed_looks(
        self, living: Iterable[str], members: Mapping[str, Member]
    ) -> dict[str, Look]:
        """Return the reported looks, with what the drawing adds from the addresses."""
        blank = Look()
        looks = {name: self._reported.get(name, blank) for name in living}
        if complete := self._drawing._complete:
            addresses = {name: x.address for name, x in members.items() if x.address}
            looks = {name: complete(look, addresses) for name, look in looks.items()}
        return looks

    def _is_blank(self, looks: Mapping[str, Look]) -> bool:
        """Return whether the default drawing has found no attribute to draw."""
        if self._picture is None or self._picture.notes:
            return False
        return all(look == Look() for look in looks.values())

    def _combined_looks(
        self,
        looks: dict[str, Look],
        ids: Mapping[str, int],
        now_s: float,
        errors: list[str],
    ) -> dict[str, Look]:
        """Return the living nodes' looks after `Drawing.combine`; add to `errors`."""
        if self._drawing.combine is None or not looks:
            return looks
        living = {name: ids[name] for name in looks}
        # A host may report a node before it is a member.
        dead = {
            name: look
            for name, look in self._reported.items()
            if name in ids and name not in living
        }
        records = self._records
        bits = self._id_bits
        upcoming = self._upcoming
        overview = Overview(dict(looks), living, records, now_s, bits, dead, upcoming)
        try:
            looks |= self._drawing.combine(overview)
        except Exception as error:  # noqa: BLE001  # the picture shows it
            errors.append(f"combine: {type(error).__name__}: {error}")
        unknown = [name for name in looks if name not in ids]
        errors.extend(f"combine: there is no node {name!r}" for name in unknown)
        return looks

    def _set_aside(
        self, ids: Mapping[str, int], looks: Mapping[str, Look], scene: Scene
    ) -> dict[str, Look]:
        """Return looks that put the dead nodes without a position below all boxes.

        A drawing knows nothing of a node that died before it was watched. The view's
        layout would place that node, perhaps in the box of a group.
        """
        placed = [look for look in looks.values() if look.position]
        before = [name for name in self._aside if name in ids and name not in looks]
        if not any(look.group for look in placed):
            self._aside = []
            return dict.fromkeys(before, Look())
        kept = {name for name, look in scene.looks.items() if look.position}
        kept.difference_update(before)
        self._aside = [name for name in ids if name not in looks and name not in kept]
        xs, ys = zip(*(look.position for look in placed if look.position), strict=True)
        width = max(max(xs) - min(xs), 1.0)
        left = (min(xs) + max(xs) - width) / 2
        step = width / (len(self._aside) + 1)
        return {
            name: Look(position=(left + rank * step, max(ys) + ASIDE_GAP))
            for rank, name in enumerate(self._aside, 1)
        }

    def _changed_looks(
        self,
        looks: Mapping[str, Look],
        ids: Mapping[str, int],
        scene: Scene,
        errors: list[str],
    ) -> dict[str, NodeLook]:
        """Resolve the looks, and return those that `scene` lacks; add to `errors`."""
        blank = Look()
        changed = {}
        for name, node_id in ids.items():
            if name not in looks and name in scene.looks:
                continue  # a dead node keeps its last look
            try:
                new = self._resolve_cached(name, looks.get(name, blank), node_id)
            except Exception as error:  # noqa: BLE001  # the picture shows it
                errors.append(f"look at {name}: {type(error).__name__}: {error}")
                new = self._resolve(blank, node_id)
            old = scene.looks.get(name)
            if new is not old and new != old:
                changed[name] = new
        return changed

    def _has_dropped_recent_events(self, now_s: float) -> bool:
        is_full = len(self._records) == self._records.maxlen
        return is_full and now_s - self._records[0].at_s < RECENT_S

    def _new_samples(
        self, looks: Mapping[str, NodeLook], scene: Scene, now_s: float
    ) -> Samples:
        """Return the chart's current values, unless they are the scene's last ones."""
        values = self._sample(looks)
        last_values = scene.samples[-1][1] if scene.samples else {}
        return () if values == last_values else ((now_s, values),)

    def resolve(self, look: Look, node_id: int) -> NodeLook:
        """Check a look that no host reported, and return it as plain data."""
        return self._resolve(checked_look(look), node_id)

    def _resolve_cached(self, name: str, look: Look, node_id: int) -> NodeLook:
        inputs = (look, node_id)
        old = self._resolved.get(name)
        with suppress(ValueError):  # arrays have no truth value; resolve them again
            if old is not None and old[0] == inputs:
                return old[1]
        self._resolved[name] = inputs, self._resolve(checked_look(look), node_id)
        return self._resolved[name][1]

    def _resolve(self, look: Look, node_id: int) -> NodeLook:
        """Return a look as plain data, with names for peers and fractions for ids."""
        color = look.color
        values = look.values
        name = self._name_of
        if isinstance(color, (str, bool)):
            color = str(color)
        else:
            color = _finite(color)
            self._low, self._high = min(self._low, color), max(self._high, color)
        if not isinstance(values, Mapping):
            values = {"": values}
        position = None
        sees = None
        if look.position is not None:
            x, y = look.position
            position = round(_finite(x), 3), round(_finite(y), 3)
        if look.sees is not None:
            sees = {name(peer): str(belief) for peer, belief in look.sees.items()}
        fraction = self._fraction
        return NodeLook(
            fraction(node_id if look.id is None else look.id),
            color,
            str(look.badge),
            position,
            str(look.group),
            tuple(map(str, look.cells)),
            tuple(map(str, look.rings)),
            tuple(
                (fraction(key.id), str(key.label), str(key.color)) for key in look.keys
            ),
            tuple(
                (
                    fraction(span.first),
                    fraction(span.last),
                    str(span.label),
                    str(span.color),
                )
                for span in look.ranges
            ),
            tuple(
                (
                    tuple(map(name, trail.peers)),
                    str(trail.label),
                    str(trail.color),
                    bool(trail.dashed),
                )
                + (_finite(trail.width),) * (trail.width != 1)
                for trail in look.trails
            ),
            sees,
            bool(look.is_viewer),
            {str(key): _finite(value) for key, value in values.items()},
        )

    def _fraction(self, key: float) -> float:
        return _finite(key / (1 << self._id_bits) if isinstance(key, int) else key)

    def _name_of(self, peer: Any) -> str:
        if isinstance(peer, Contact):
            return self._names.of_contact(peer)
        if isinstance(peer, int):
            return self._names.of_id(peer) or ""
        return peer if isinstance(peer, str) else self._names.of_address(tuple(peer))

    def _legend(self, old: Legend, looks: Mapping[str, NodeLook], error: str) -> Legend:
        """Return the legend: declared categories, then the others that are in use."""
        drawing = self._drawing
        chosen = self._picture or drawing
        used = dict.fromkeys(
            color for look in looks.values() for color in look.colors()
        )
        colors = {name: HUES[hue] for name, hue in chosen.colors.items()}
        colors = (
            colors | {k: color for k, color in old.colors.items() if k in used} | colors
        )
        # A node without a color of its own is drawn in a blue too.
        plain = [HUES["blue"]] * any(look.color == "" for look in looks.values())
        # Green marks the node that gave a call's result.
        spare = [color for hue, color in HUES.items() if hue != "green"]
        for name in used:
            if name and name not in colors and name not in HUES:
                counts = Counter([*colors.values(), *plain])
                colors[name] = min(spare, key=counts.__getitem__)
        if error and not self._has_warned:
            self._has_warned = True
            logging.getLogger("p2pkit").warning("the drawing failed in %s", error)
        edges = {**drawing.edges, **dict.fromkeys(drawing._incoming, "incoming")}
        legend = Legend(colors, HUES, edges, error=error)
        if self._low <= self._high:
            legend = replace(legend, scale=(chosen.scale, self._low, self._high))
        if self._picture is not None:
            legend = replace(legend, notes=self._picture.notes)
        elif drawing._number:
            legend = replace(legend, notes=(f"number on a node: {drawing._number}",))
        if drawing.chart is not None:
            legend = replace(legend, chart=(drawing.chart.title, drawing.chart.kind))
        return legend

    def _sample(self, looks: Mapping[str, NodeLook]) -> dict[str, float]:
        """Return the chart's current value for each curve or bar."""
        if self._drawing.chart is None:
            return {}
        kind = self._drawing.chart.kind
        lists = dict[str, list[float]]()
        for name, look in looks.items():
            is_counted = isinstance(look.color, str) and look.color
            counted = {str(look.color): 1.0} if is_counted else {}
            for key, value in (counted if kind == "colors" else look.values).items():
                lists.setdefault(name if kind == "nodes" else key, []).append(value)
        return {
            key: sum(values) / (len(values) if kind in ("mean", "nodes") else 1)
            for key, values in list(lists.items())[:MAX_CURVES]
        }
