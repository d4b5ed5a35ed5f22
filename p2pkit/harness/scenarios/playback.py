"""Playback: the messages of a finished run, in the form that `watch` shows."""

import threading
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from importlib import import_module
from itertools import groupby
from types import SimpleNamespace
from typing import Any, Self

from msgspec.structs import replace

from p2pkit.core import ClusterError, Tally
from p2pkit.harness.scenarios.id_format import IdFormat
from p2pkit.harness.scenarios.message_journal import shown_fields
from p2pkit.observe.frames import (
    HUES,
    Frame,
    Legend,
    Mark,
    NodeFrame,
    NodeLook,
    Note,
    Scene,
    State,
)

MAX_MESSAGES = 4_000
"""Maximum messages in a playback, which a view receives all at once."""

MAX_FRAMES = 400
MAX_FIELD_CHARS = 200

KEY = "the key"
"""The legend's entry for the key that a case is about."""

Change = tuple[float, str, State]
"""A node's state change: time, node name and new state."""

Label = tuple[float, str, str, str, str]
"""The time, node name, state, color and badge of a call of `Run.label`."""


def mark_of(
    at_s: float,
    source: str,
    target: str,
    message: Any,
    data: bytes,
    ids: IdFormat | None = None,
) -> Mark:
    """Return a message with its decoded fields, as the view draws it."""
    names = getattr(message, "__struct_fields__", ())
    fields = [(x, repr(getattr(message, x))) for x in names]
    if ids is not None:
        fields = list(shown_fields(message, ids, MAX_FIELD_CHARS))
    return Mark(
        "message",
        source,
        target,
        type(message).__name__,
        at_s,
        size_bytes=len(data),
        data=data,
        fields=tuple((name, text[:MAX_FIELD_CHARS]) for name, text in fields),
    )


class Playback:
    """A recording of a run: pass it to `watch`.

    Parameters
    ----------
    nodes : sequence of NodeFrame
        The nodes.
    marks : sequence of Mark
        The messages to show, in order of time.
    links : iterable of (str, str)
        The topology; if empty, an edge appears with the first message along it.
    changes, notes, labels : iterable
        Crashes, pauses and restarts; notes for the time axis; the protocol's states.
    """

    _layout: str | None = None  # the default of `watch`
    _source: Any = None  # the `Run`; or the `OneNode`, and the part of its log
    _is_empty = False  # whether its run never began, so that a view shows nothing

    def __init__(
        self,
        nodes: Sequence[NodeFrame],
        marks: Sequence[Mark],
        links: Iterable[tuple[str, str]] = (),
        changes: Iterable[Change] = (),
        notes: Iterable[Note] = (),
        labels: Iterable[Label] = (),
    ) -> None:
        self._nodes = list(nodes)
        self._marks = marks
        self._links = list(links)
        self.start_s = max(0.0, marks[0].at_s - 0.001) if marks else 0.0
        self._recorded = list(self._frames(self._links, sorted(changes), notes))
        if labels := sorted(labels, key=lambda label: label[0]):
            self._add_looks(labels)

    def _show_ids(self, ids: IdFormat, key: int | None, seeker: str) -> None:
        """Draw the nodes at their ids, as the lecture does, and one node's key."""
        self._layout = ids.layout
        self.config = SimpleNamespace(
            id_bits=ids.shown_bits
        )  # where a view looks for it
        start = self._recorded[0]
        places = {node.name: ids.fraction(node.id) for node in self._nodes}
        looks = {x.name: NodeLook(0.0) for x in self._nodes if x.state != "foreign"}
        looks |= start.looks
        legend = start.legend or Legend()
        if key is not None:
            mark = ids.fraction(key), f"key {ids.text(key)}", KEY
            looks[seeker] = replace(looks[seeker], keys=(mark,))
            legend = replace(legend, colors=legend.colors | {KEY: HUES["red"]})
        self._recorded[0] = replace(start, looks=looks, legend=legend)
        for frame in self._recorded:
            for name, look in frame.looks.items():
                frame.looks[name] = replace(look, at=places[name])

    def _add_looks(self, labels: list[Label]) -> None:
        """Show each label from the first frame at or after its time."""
        frames = self._recorded
        ids = {node.name: node.id for node in self._nodes}
        id_space = 1 << max(ids.values()).bit_length()
        colors = {state: color for _, _, state, color, _ in labels}
        if labels[-1][0] > self.now():  # such as the effect of the last message
            frames.append(Frame(number=len(frames) + 1, at_s=labels[-1][0]))
        # As in a cluster, every member has a look from the start: views rely on it.
        members = (node.name for node in self._nodes if node.state != "foreign")
        blank = {name: NodeLook(ids[name] / id_space) for name in members}
        frames[0] = replace(frames[0], legend=Legend(colors), looks=blank)
        for at_s, name, state, _, badge in labels:
            frame = frames[bisect_left(frames, at_s, key=lambda frame: frame.at_s)]
            frame.looks[name] = NodeLook(ids[name] / id_space, state, badge)

    def _frames(
        self, links: list[tuple[str, str]], changes: list[Change], notes: Iterable[Note]
    ) -> Iterator[Frame]:
        nodes = {node.name: node for node in self._nodes}
        edges = dict.fromkeys(
            (*ends, "link") for link in links for ends in (link, link[::-1])
        )
        yield Frame(
            number=1,
            at_s=self.start_s,
            nodes=tuple(self._nodes),
            linked=tuple(edges),
            notes=tuple(notes),
        )
        span_s = self._marks[-1].at_s - self.start_s if self._marks else 0.0
        step_s = max(span_s / MAX_FRAMES, 0.0005)
        groups = groupby(self._marks, lambda mark: mark.at_s // step_s)
        for number, (_, group) in enumerate(groups, 2):
            marks = tuple(group)
            changed = dict[str, None]()
            while changes and changes[0][0] <= marks[-1].at_s:
                _, name, state = changes.pop(0)
                nodes[name] = replace(nodes[name], state=state)
                changed[name] = None
            used = ((mark.source, mark.target, "talked") for mark in marks if not links)
            new = {edge: None for edge in used if edge not in edges}
            edges |= new
            yield Frame(
                number=number,
                at_s=marks[-1].at_s,
                marks=marks,
                linked=tuple(new),
                nodes=tuple(nodes[name] for name in changed),
            )

    def _code_run(self) -> Any:
        """Return the lines that ran, for ``watch(..., code=True)``."""
        # By name, since that module needs those that make a playback.
        tracing = import_module("p2pkit.harness.scenarios.code_lines")
        return tracing.trace(self._source, self)

    def playback(self) -> Self:
        """Return self, for the same interface as `Run.playback`."""
        return self

    def frames(self, marks_hz: float = 0.0) -> _Feed:
        """Return a feed that delivers the whole recording at once."""
        return _Feed(self._recorded)

    def now(self) -> float:
        """Return the end of the recording, in seconds of the run."""
        return self._recorded[-1].at_s

    def graph(self) -> Any:
        """Return the overlay at the end of the recording, with its labels."""
        from p2pkit.view.model.layout import overlay_of

        scene = Scene()
        for frame in self._recorded:
            scene.apply(frame)
        graph = overlay_of(scene)
        graph.graph["scene"] = scene if scene.looks else None
        return graph

    def traffic(self, a: int, b: int) -> dict[str, Tally]:
        """Return the recorded messages between two nodes, by type."""
        ends = {self._nodes[a].name, self._nodes[b].name}
        counts = Counter[str]()
        sizes = Counter[str]()
        for mark in self._marks:
            if {mark.source, mark.target} == ends:
                counts[mark.label] += 1
                sizes[mark.label] += mark.size_bytes
        return {kind: Tally(count, sizes[kind]) for kind, count in counts.items()}

    def __iter__(self) -> Iterator[NodeFrame]:
        return iter(self._nodes)

    def __len__(self) -> int:
        return len(self._nodes)

    def __repr__(self) -> str:
        return (
            f"<Playback of {len(self._marks):,} messages among {len(self)} nodes, "
            f"from {self.start_s:.3f} to {self.now():.3f} s: pass it to watch()>"
        )


class _Feed:
    """Recorded frames, with the interface of a cluster's frame feed."""

    def __init__(self, frames: list[Frame]) -> None:
        self._frames = frames
        self._closed = threading.Event()

    def take(self, timeout_s: float = 1.0) -> list[Frame]:
        frames, self._frames = self._frames, []
        if self._closed.wait(0.0 if frames else timeout_s):
            reason = "the playback is closed"
            raise ClusterError(reason)
        return frames

    def close(self) -> None:
        self._closed.set()
