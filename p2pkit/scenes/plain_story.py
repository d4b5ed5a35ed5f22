"""Slides that say only what happened, for a class whose behavior is not known."""

from __future__ import annotations

import dataclasses
from collections import Counter
from collections.abc import Mapping, Sequence
from itertools import groupby
from typing import TYPE_CHECKING

from msgspec.structs import replace

from p2pkit.core import Crashed, Reply
from p2pkit.core.description import Hue, Look, Trail
from p2pkit.core.guide import Guide, Sent, Slide
from p2pkit.core.value_text import value_text
from p2pkit.scenes.slides import DrawnSlide, SentLog, current_scene, draw_slide

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun

MAX_WAVES = 20
"""Slides for the messages that are sent at one time; later ones share a slide."""

MAX_NAMES = 4
"""A sentence counts more nodes than these."""

RECEIVER = "N in: messages sent to it"
MESSAGE = "message"
REPLY = "reply"
LEGEND: dict[str, Hue] = {RECEIVER: "blue", MESSAGE: "red", REPLY: "purple"}


def plain_guide(guide: Guide) -> Guide:
    """Return a listing's guide with the legend and the options of a `PlainStory`."""
    assert guide._listing is not None
    example = guide._listing.example
    # A converged start would hide how the class joins.
    options = {**guide.options, **example.options, "converged": False}
    legend = {**example.legend, **LEGEND}
    return dataclasses.replace(guide, legend=legend, options=options)


class PlainStory:
    """The `slides` for one operation, whose messages `log` has listed."""

    def __init__(self, run: ClusterRun, guide: Guide) -> None:
        self._run = run
        self._guide = plain_guide(guide)
        self._first_record = run.trace.let_go + len(run.trace)
        self._overlay = current_scene(run)
        self._looks: Mapping[str, Look] = {}
        self._received = Counter[str]()
        self.log = SentLog(run)
        self.slides: list[DrawnSlide] = []

    def begin(self, text: str, looks: Mapping[str, Look]) -> None:
        """Add the slide before the operation."""
        self._looks = looks
        self._add(text)

    def tell_messages(self) -> None:
        """Add a slide for each wave of messages, and one for each kind of crash."""
        sent = self.log.sent_so_far
        waves = [list(x) for _, x in groupby(sent, lambda one: round(one.at_s, 6))]
        for wave in waves[:MAX_WAVES]:
            self._tell_crashes(wave[0].at_s)
            self._add(self._sentence(wave), wave)
        if rest := [one for wave in waves[MAX_WAVES:] for one in wave]:
            self._add(f"Later, nodes send {_counts(rest)}.", rest)
        self._tell_crashes(self._run.carrier.now())

    def end(self, text: str, looks: Mapping[str, Look]) -> None:
        """Add the slide with the operation's result."""
        self._overlay = current_scene(self._run)
        self._looks = looks or self._looks
        sent = _counts(self.log.sent_so_far)
        self._add(f"{text.removesuffix('.')}. In all, nodes sent {sent}.")

    def _tell_crashes(self, until_s: float) -> None:
        nodes = self._overlay.nodes
        crashes: dict[tuple[str, str], list[str]] = {}
        for one in self._run.trace.since(self._first_record):
            event = one.event
            is_due = one.at_s <= until_s and nodes[one.node].state != "dead"
            if is_due and isinstance(event, Crashed):
                crashes.setdefault((event.error, event.where), []).append(one.node)
        for (error, where), names in crashes.items():
            self._overlay = self._overlay.copy()
            dead = {name: replace(nodes[name], state="dead") for name in names}
            self._overlay.nodes = self._overlay.nodes | dead
            self._add(Crashed(error, "", where).sentence(_nodes(names)))

    def _sentence(self, wave: Sequence[Sent]) -> str:
        if len(wave) > 1:
            sources = sorted({one.source for one in wave})
            verb = "send" if sources[1:] else "sends"
            targets = _nodes(sorted({one.target for one in wave}))
            sending = f"{_nodes(sources)} {verb} {_counts(wave)}"
            return f"{sending} to {targets}{_flags(wave)}."
        [one] = wave
        names = self._run.frame_builder.names
        fields = value_text(one.message, names.find)
        generic = f"{one.source} sends {fields} to {one.target}."
        assert self._guide._listing is not None
        narrate = self._guide._listing.narrate
        try:
            return (
                narrate(one.source, one.target, one.message, names.of_address)
                or generic
            )
        except (AttributeError, LookupError, TypeError, ValueError):  # other fields
            return generic

    def _add(self, text: str, wave: Sequence[Sent] = ()) -> None:
        wave = [one for one in wave if one.target in self._overlay.nodes]
        self._received.update(one.target for one in wave)
        looks = dict(self._looks)
        for name, count in self._received.items():
            look = looks.get(name, Look("gray"))
            color = RECEIVER if look.color == "gray" else look.color
            badge = f"{look.badge}\n{count} in".strip()
            looks[name] = look._replace(color=color, badge=badge)
        legs = Counter((x.source, x.target, isinstance(x.message, Reply)) for x in wave)
        arrows = [_arrow(*leg, count) for leg, count in legs.items()]
        slide = Slide(text, looks, messages=arrows, sent=wave)
        scene = draw_slide(self._run, self._guide.legend, slide, self._overlay)
        scene.edges = {
            edge: None for edge in scene.edges if edge[2] in self._guide.edges
        }
        self.slides.append(DrawnSlide(text, scene, slide))


def _arrow(source: str, target: str, is_reply: bool, count: int) -> Trail:
    label = f"\N{MULTIPLICATION SIGN}{count}" if count > 1 else ""
    return Trail((source, target), label, REPLY if is_reply else MESSAGE, is_reply)


def _nodes(names: Sequence[str]) -> str:
    return f"{len(names)} nodes" if len(names) > MAX_NAMES else _listed(names)


def _counts(sent: Sequence[Sent]) -> str:
    """Return the numbers of messages by type, as in ``3 Query and 1 Hit messages``."""
    kinds = Counter(type(one.message).__name__ for one in sent)
    counts = [f"{count:,} {kind}" for kind, count in kinds.items()] or ["no"]
    return f"{_listed(counts)} message{'s' * (len(sent) != 1)}"


def _flags(sent: Sequence[Sent]) -> str:
    """Return how often each bool field of the messages is true, as a clause."""
    values: dict[str, list[bool]] = {}
    for one in sent:
        for name in getattr(one.message, "__struct_fields__", ()):
            if isinstance(value := getattr(one.message, name), bool):
                values.setdefault(name, []).append(value)
    return "".join(f"; {name} is true in {sum(x)}" for name, x in values.items())


def _listed(items: Sequence[str]) -> str:
    *first, last = items
    return f"{', '.join(first)} and {last}" if first else last
