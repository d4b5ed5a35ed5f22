"""The guided mode: finds a protocol's guide, runs it, and prepares it for a view."""

from collections import Counter
from collections.abc import Sequence
from typing import Any

from msgspec.structs import replace

from p2pkit.cluster import Cluster
from p2pkit.cluster.control.run import ClusterRun
from p2pkit.core import LocalProtocolError, P2PError
from p2pkit.core.description import Trail
from p2pkit.core.errors import close_on_error
from p2pkit.core.guide import Guide, Sent, Slide
from p2pkit.observe.frames import Scene
from p2pkit.protocols.registry import PROTOCOLS, describe, require_protocol
from p2pkit.scenes.director import director
from p2pkit.scenes.examples import (
    behaves_as_listing,
    guide_cluster,
    play,
    verdicts,
)
from p2pkit.scenes.scenario import ScenarioRun, scenario_of
from p2pkit.scenes.slides import DrawnSlide, current_scene, draw_slide
from p2pkit.scenes.start import GUIDES, SCENES, find_scene
from p2pkit.view.model.layout import Position, overlay_of, places
from p2pkit.view.render.stills import Still, still
from p2pkit.view.sessions.controller import Controller
from p2pkit.view.sessions.guide_packets import opened_message, sent_content
from p2pkit.view.sessions.messages import plain_frame
from p2pkit.view.text import escape

DEFAULT_SEED = 7


def guided_name(name: str) -> str:
    """Return the name of the protocol that runs in the guide for a name."""
    if (published := f"textbook-{name.lower()}") in PROTOCOLS:
        return published  # flooding has no other name
    guide = describe(find_scene(name)[1]).guide
    return guide if isinstance(guide, str) else name


def find_guide(protocol: type[Any] | str) -> tuple[type[Any], Guide]:
    """Return the class that runs in the guide for a class or a name, and the guide."""
    if isinstance(protocol, str):
        protocol = find_scene(guided_name(protocol))[1]
    about = describe(require_protocol(protocol, repr(protocol)))
    if isinstance(about.guide, str):
        protocol = find_scene(about.guide)[1]
        about = describe(protocol)
    if not isinstance(about.guide, Guide):
        reason = (
            f"{about.title} has no guide; there are guides for "
            f"{', '.join(_names_with_guides())}; for your own protocol, set the guide "
            "of its Description"
        )
        raise LocalProtocolError(reason)
    return protocol, about.guide


def _names_with_guides() -> list[str]:
    names = []
    for name in (*PROTOCOLS, *SCENES, *GUIDES):
        try:
            guide = describe(find_scene(name)[1]).guide
        except P2PError:  # a broken add-on, which is not what the user asked for
            continue
        if isinstance(guide, Guide):
            names.append(name.removeprefix("textbook-").removesuffix("-guide"))
    return names


def slide_message(run: ClusterRun, drawn: DrawnSlide) -> dict[str, Any]:
    """Return a slide as ``static/modules/guide.js`` shows it."""
    text, scene, slide = drawn
    carried = next((look.trails for look in scene.living_looks().values()), ())
    return {
        "text": text,
        "frame": plain_frame(scene.frame()),
        "messages": carried[len(carried) - len(slide.messages) :],
        "sent": [
            {"source": x.source, "target": x.target, "content": sent_content(run, x)}
            for x in _first_on_each_link(slide.sent)
        ],
        "question": slide.question and slide.question._asdict(),
        "opened": slide.opened and opened_message(run, slide.opened),
    }


def _first_on_each_link(sent: Sequence[Sent]) -> list[Sent]:
    return list(
        {
            (message.source, message.target): message for message in reversed(sent)
        }.values()
    )


def cost_slides(desk: Controller, slides: Sequence[DrawnSlide]) -> list[DrawnSlide]:
    """Return a slide with all messages of some slides, and their cost; or none."""
    shown = {id(message): message for drawn in slides for message in drawn.slide.sent}
    if not (sent := list(shown.values())):
        return []
    wire_bytes = sum(message.wire_bytes for message in sent)
    header_bytes = sum(message.header_bytes for message in sent)
    which = "This message" if len(sent) == 1 else f"These {len(sent)} messages"
    text = (
        f"{which} took {wire_bytes:,} bytes on the wire, "
        f"{100 * header_bytes / wire_bytes:.0f} % of them headers."
    )
    links = Counter((message.source, message.target) for message in sent)
    arrows = [
        Trail(ends, f"{count} times" * (count > 1), "gray")
        for ends, count in links.items()
    ]
    last = slides[-1]
    looks = {name: look._replace(trails=()) for name, look in last.slide.looks.items()}
    slide = Slide(text, looks, arrows, sent=sent, opened=last.slide.opened)
    assert desk.director is not None
    guide = desk.director.description.guide
    assert isinstance(guide, Guide)
    return [
        DrawnSlide(text, draw_slide(desk.run, guide.legend, slide, last.scene), slide)
    ]


class GuidedRun:
    """A guide that has run on a `cluster` of its own, which the caller closes.

    `protocol` is a class, a name, or a cluster that lends its class and its seed.
    A copy that does not behave as its listing runs the listing's scenario instead.
    """

    def __init__(self, protocol: Any, seed: int | None = None) -> None:
        if isinstance(protocol, Cluster):
            seed = protocol.seed if seed is None else seed
            protocol = protocol.protocol_class
        kind, self._guide = find_guide(protocol)
        self._about = describe(kind)
        seed = self._guide.options.get("seed", DEFAULT_SEED) if seed is None else seed
        is_confirmed = behaves_as_listing(kind, seed)
        problems: list[str] = []
        if is_confirmed:
            self.cluster = guide_cluster(kind, self._guide, seed)
        else:
            self.cluster, problems = play(ScenarioRun(scenario_of(kind), kind, seed))
            self._guide = Guide(self._guide.script)  # no legend, options or action
        with close_on_error(self.cluster):
            if is_confirmed:
                self.slides = director(self.cluster).run_guide()
            else:
                self.slides = self._tell_outcome(problems)
            self.given_places = self._find_given_places()
            self.places = self._find_places()
            self.message = self._as_message()

    def _tell_outcome(self, problems: list[str]) -> list[DrawnSlide]:
        """Return the slides for an edited listing: its last call, and the verdicts."""
        texts = [
            f"{self._about.title} does not behave as the listing, so the guide does "
            "not apply. To compare the two, pass the listing as original=.",
            *problems,
        ]
        if report := director(self.cluster).latest_report():
            texts.append(report.summary.sentence)
        scene = current_scene(self.cluster.run)
        checks = verdicts(self.cluster)
        failed = [check.line() for check in checks if not check]
        passed = (
            f"All {len(checks)} checks hold: "
            f"{'; '.join(check.claim for check in checks)}."
        )
        texts += failed if failed or problems else [passed]
        return [DrawnSlide(text, scene, Slide(text, {})) for text in texts]

    def _find_given_places(self) -> dict[str, Position]:
        """Return the first position that a slide gives each node."""
        looks = [
            named_look
            for slide in reversed(self.slides)
            for named_look in slide.scene.looks.items()
        ]
        return {name: look.position for name, look in looks if look.position}

    def _find_places(self) -> dict[str, Position]:
        """Lay out as the live view will: by all edges, also those that are hidden."""
        scene = self.slides[-1].scene.copy()
        live = Scene()
        with self.cluster.run.watching.open_feed(0) as feed:
            for frame in feed.take():
                live.apply(frame)
        scene.edges = live.edges
        graph = overlay_of(scene)
        graph.graph["looks"] = scene.looks
        return places(graph, self._about.layout) | self.given_places

    def _as_message(self) -> dict[str, Any]:
        """Return what ``static/modules/guide.js`` plays."""
        changed = [
            f"{name} = {value}"
            for name, value in self._guide.options.items()
            if hasattr(self.cluster.config, name)
        ]
        action = getattr(self._guide.action, "__name__", "run")
        return {
            "title": self._about.title,
            "action": self._guide.action and action.replace("_", " ").capitalize(),
            "settings": ", ".join([*changed, f"seed {self.cluster.seed}"]),
            "legend": [(self._mark(name), name) for name in self._guide.legend],
            "places": self.places,
            "calls": self.cluster.journal.count,
            "slides": [slide_message(self.cluster.run, slide) for slide in self.slides],
        }

    def _mark(self, category: str) -> str:
        """Return the legend's symbol for a category, by what the slides color in it."""
        looks = [x for slide in self.slides for x in slide.scene.looks.values()]
        if any(look.color == category for look in looks):
            return "dot"
        if any(category in look.rings for look in looks):
            return "ring"
        trails = (trail for look in looks for trail in look.trails)
        is_dashed = any(trail[3] for trail in trails if trail[2] == category)
        return "dash" if is_dashed else "line"

    def still_html(self) -> str:
        """Return the fullest slide of the normal case, and all sentences, as HTML."""
        text, scene, _ = max(self.slides, key=self._fullness)
        scene = scene.copy()
        # The nodes of a still are too small to hold badges.
        scene.looks = {name: replace(x, badge="") for name, x in scene.looks.items()}
        is_placed = any(look.position for look in scene.looks.values())
        picture = still(scene, layout=None if is_placed else self._about.layout).picture
        caption = f"{self.message['title']}: {self.message['settings']}"
        image = Still(picture._replace(caption=caption))._repr_html_()
        items = "".join(f"<li>{escape(slide.text)}</li>" for slide in self.slides)
        summary = "All steps (run this cell to click through them)"
        steps = f"<details><summary>{summary}</summary><ol>{items}</ol></details>"
        return f"{image}<p>{escape(text)}</p>{steps}"

    def _fullness(self, slide: DrawnSlide) -> tuple[bool, int, int]:
        """Rank slides: before any crash, then by their legend entries and arrows."""
        looks = slide.scene.looks.values()
        is_normal = all(node.state != "dead" for node in slide.scene.nodes.values())
        used = {color for look in looks for color in look.colors()}
        arrows = sum(len(look.trails) for look in looks)
        return is_normal, len(used & self._guide.legend.keys()), arrows
