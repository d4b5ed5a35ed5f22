"""The diagram of a timeline: calls, messages, faults, roles and events on one axis."""

from bisect import bisect
from collections import Counter, defaultdict
from collections.abc import Iterator
from itertools import accumulate, pairwise
from math import inf

from p2pkit.cluster.injection.kinds import properties_of
from p2pkit.core import Finished, Joined
from p2pkit.core.trace import kept
from p2pkit.harness.reports.timeline import MAX_MARKS, Timeline
from p2pkit.harness.support.node_state import stable_text, truncate
from p2pkit.view.render.lamport import (
    CHAR_WIDTH,
    FAULT_COLOR,
    MAX_LANES,
    RIGHT_MARGIN,
    WIDTH,
    Arrow,
    Chart,
    polygon,
    stroke,
    text,
    to_svg,
)
from p2pkit.view.render.shapes import box

CALL_COLORS = {"ok": "#9ccbb0", "unknown": "#e8d59a", "failed": "#d9d9d9"}
ROLE_COLORS = "#dfe3e8", "#a8d4f0", "#f4b6c8", "#b9e2b0", "#d5c3ee", "#f3e58f"
RED = "#c1121f"
ORANGE = "#e67700"
GRAY = "#555555"

ROW_HEIGHT = 20
"""Height of a row of calls, in pixels."""

IDLE_FACTOR = 3
"""Multiple of the usual latency beyond which a gap is compressed."""


class Overview(Chart):
    """A space-time diagram whose axis skips the time in which nothing changes."""

    def __init__(self, timeline: Timeline) -> None:
        self.timeline = timeline
        turns = timeline.turns
        notable = [
            turn for turn in turns if not (turn.is_routine and timeline.has_state)
        ]
        times_s = {turn.at_s for turn in notable} or {timeline.first_s}
        last_s = max(times_s)
        hops = [hop for hop in timeline.hops if hop.flight.at_s <= last_s]
        for hop in hops:  # both ends of a message that changed something
            if hop.flight.heard_s in times_s and hop.flight.sent_s is not None:
                times_s.add(max(timeline.first_s, hop.flight.sent_s))
        self._times_s = sorted(times_s)
        arrows = {
            Arrow(
                flight.sent_s,
                flight.heard_s,
                flight.source,
                flight.target,
                kind,
                flight.lost,
                body,
            ): mark
            for flight, kind, body, mark in hops
            if mark or flight.sent_s in times_s or flight.heard_s in times_s
        }
        nodes = timeline.nodes if len(timeline.nodes) <= MAX_LANES else None
        hidden = len(timeline.played.flights) - len(arrows)
        super().__init__(list(arrows), nodes, 1000, let_go=hidden)
        self._marks = arrows
        self._has_few_losses = False
        self._lane = 64 if len(self.lanes) <= 7 else 26
        self._median_s = max(timeline.latency_s, 1e-3)
        self._times_s.append(last_s + self._median_s)
        gaps_s = [b - a for a, b in pairwise(self._times_s)]
        self._idle_s = IDLE_FACTOR * self._median_s
        self._shown_s = [0.0, *accumulate(min(gap_s, self._idle_s) for gap_s in gaps_s)]

    def x(self, at_s: float) -> float:
        """Return the x coordinate of a time, in pixels."""
        times_s = self._times_s
        shown_s = self._shown_s
        index = min(max(1, bisect(times_s, at_s)), len(times_s) - 1)
        share = (at_s - times_s[index - 1]) / (
            (times_s[index] - times_s[index - 1]) or 1.0
        )
        share = min(max(share, 0), 1)
        width = WIDTH - self._left - RIGHT_MARGIN
        here_s = shown_s[index - 1] + (shown_s[index] - shown_s[index - 1]) * share
        return self._left + here_s / (shown_s[-1] or 1.0) * width

    def _y(self, name: str) -> float:
        return self._top + self._lane * (self.lanes.index(name) + 0.5)

    @property
    def _bottom(self) -> float:
        return self._top + self._lane * max(len(self.lanes), 1)

    def _layers(self, diagram: list[str]) -> list[str]:
        below = [*self._faults(), *self._draw_roles(), *self._draw_highlights()]
        return [*below, *diagram, *self._draw_events(), *self._draw_violation()]

    def _draw_axis(self) -> list[str]:
        floor = self._bottom
        shapes = list[str]()
        free = 0.0
        for at_s, next_s in pairwise(self._times_s):
            x = self.x(at_s)
            far = self.x(next_s)
            dashes = "2 2" if next_s - at_s > self._idle_s else ""
            shapes.append(stroke(((x, floor), (far, floor)), GRAY, 2, dashes))
            if x >= free:
                shapes.append(stroke(((x, floor), (x, floor + 5)), GRAY))
                shapes.append(text(x, floor + 17, f"{at_s:.3f}", 10, "middle", GRAY))
                free = x + 48
        label = "time in s; a dotted axis skips idle time and its messages"
        return [*shapes, text(self._left, floor + 33, label, color=GRAY)]

    def _faults(self) -> Iterator[str]:
        nodes = self.timeline.nodes
        half = self._lane / 2
        for number, step in enumerate(self.timeline.played.case.steps, 1):
            is_instant = properties_of(step.do).reschedules_messages
            until_s = step.at_s if is_instant else step.ends_s
            is_seen = step.at_s <= self._times_s[-1] and until_s >= self._times_s[0]
            if step.do == "call" or not (is_seen and nodes):
                continue
            x = self.x(step.at_s)
            far = self.x(min(until_s, self._times_s[-1]))
            victims = [nodes[node] for node in step.nodes if nodes[node] in self.lanes]
            tops = [self._y(victim) - half + 2 for victim in victims] or [
                self._top - 14.0
            ]
            high = self._lane - 4.0 if victims else 13.0
            for y in tops[: 1 if until_s == step.at_s else None]:
                yield box(
                    x,
                    y,
                    max(far - x, 3.0),
                    high,
                    FAULT_COLOR,
                    opacity=0.55,
                    title=str(step),
                )
                yield text(x + 3, y + 10, f"{number}. {step.do}", 10, color="#6b4c12")

    def _draw_roles(self) -> Iterator[str]:
        """Color each node's lane by a state attribute with a few word values."""
        states = self.timeline.played.states
        values = defaultdict[str, Counter[str]](Counter)
        for state in states:
            for name, value in state.values.items():
                values[name][value.strip("'") if isinstance(value, str) else ""] += 1
        fitting = [
            name
            for name, counts in values.items()
            if 1 < len(counts) <= len(ROLE_COLORS)
            and all(word.isalpha() and word != "None" for word in counts)
        ]
        if not fitting:
            return
        name = max(fitting, key=lambda attribute: len(values[attribute]))
        colors = dict(zip(values[name], ROLE_COLORS, strict=False))
        for node in self.lanes:
            own = [
                state for state in states if state.node == node and name in state.values
            ]
            ends_s = [*(state.at_s for state in own[1:]), inf]
            for state, until_s in zip(own, ends_s, strict=False):
                x = self.x(state.at_s)
                far = self.x(min(until_s, self._times_s[-1]))
                role = str(state.values[name]).strip("'")
                if far > x and not state.is_down:
                    yield box(
                        x, self._y(node) - 5, far - x, 10, colors[role], title=role
                    )
        x = self._left
        for role, color in colors.items():
            yield box(x, 5, 18, 10, color)
            yield text(x + 22, 14, label := f"{name}: {role}")
            x += 40 + CHAR_WIDTH * len(label)

    def _draw_highlights(self) -> Iterator[str]:
        marked = [arrow for arrow in self.arrows if self._marks[arrow]]
        for arrow in marked[-MAX_MARKS:]:
            sent_s, heard_s = self._end_times(arrow)
            begin = self.x(sent_s), self._y(arrow.source)
            end = self.x(heard_s), self._y(arrow.target)
            yield stroke((begin, end), "#ffd8a8", 7)
            x, y = (begin[0] + end[0]) / 2, (begin[1] + end[1]) / 2
            label = f"{self._marks[arrow]} {arrow.kind}"
            anchor = "end" if x > WIDTH / 2 else "start"
            yield text(x, y - 6, label, 11, anchor, ORANGE)

    def _draw_events(self) -> Iterator[str]:
        """Mark every event, and label as many as fit, the rare ones first."""
        timeline = self.timeline
        played = self.timeline.played
        records = [
            record
            for record in kept(played.trace)
            if record.node in self.lanes
            and timeline.in_window(record.at_s - played.began_s)
            and not isinstance(record.event, (Finished, Joined))
        ]
        often = Counter(type(record.event) for record in records)
        records.sort(
            key=lambda record: (
                record not in timeline.records,
                often[type(record.event)],
            )
        )
        taken = defaultdict[tuple[str, int], list[tuple[float, float]]](list)
        for record in records[:1000]:
            x, y = self.x(record.at_s - played.began_s), self._y(record.node)
            color = RED if record in timeline.records else "#222222"
            yield polygon(((x - 4, y), (x, y - 5), (x + 4, y), (x, y + 5)), color)
            if not getattr(record.event, "is_labeled", True):
                continue
            label = truncate(stable_text(record.event, played.names), 40)
            wide = 5.4 * len(label)
            left = min(max(x - wide / 2, self._left), WIDTH - wide)
            offsets = (17, -9, 28) if self._lane > 30 else (12,)
            for below in offsets:
                row = taken[record.node, below]
                if all(b < left or left + wide < a for a, b in row):
                    row.append((left, left + wide))
                    yield text(left, y + below, label, 10, color=color)
                    break

    def _draw_violation(self) -> Iterator[str]:
        if self.timeline.broke_s < inf:
            x = self.x(self.timeline.broke_s)
            yield stroke(((x, 18), (x, self._bottom)), RED, 1.5, "5 3")
            yield text(x, 14, "violation", 11, "end" if x > 80 else "start", RED)

    def calls(self) -> str:
        """Return the calls as SVG, on the same axis; they share rows where they fit."""
        timeline = self.timeline
        shapes = list[str]()
        ends = list[float]()
        for call in sorted(timeline.played.history, key=lambda call: call.began_s):
            is_blamed = timeline.is_in_witness(call)
            if not (timeline.in_window(call.began_s) or is_blamed):
                continue
            x = self.x(call.began_s)
            far = self.x(min(call.ended_s, self._times_s[-1]))
            label = truncate(call.said(), 60)
            wide = CHAR_WIDTH * len(label) + 6
            left = x + 4 if x + wide < WIDTH else x - wide + 2
            free = (row for row, end in enumerate(ends) if end < min(x, left))
            row = next(free, len(ends))
            ends[row : row + 1] = [max(far, left + wide)]
            y = ROW_HEIGHT * row + 4.0
            color = CALL_COLORS[call.outcome]
            label_x, anchor = (left, "start") if left > x else (x - 4, "end")
            shapes += [
                box(x, y, max(far - x, 3.0), ROW_HEIGHT - 4.0, color, title=str(call)),
                text(
                    label_x, y + 12, label, 11, anchor, RED if is_blamed else "#222222"
                ),
            ]
        return to_svg(shapes, WIDTH, ROW_HEIGHT * len(ends) + 8, "Operation history")
