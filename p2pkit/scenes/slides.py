"""Runs the script of a `Guide`, and turns each slide that it yields into a scene."""

import inspect
from collections.abc import Callable, Container, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

from p2pkit.cluster.backends.virtual import ChainedTap
from p2pkit.cluster.telemetry.looks import LookTracker
from p2pkit.core import Address, LocalProtocolError, Node, P2PError
from p2pkit.core.description import Actor, Hue, Look, Script, Stage
from p2pkit.core.driver import framing_of
from p2pkit.core.guide import Guide, Sent, Slide
from p2pkit.observe.capture.encapsulation import wire_cost
from p2pkit.observe.frames import HUES, Legend, Scene

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun

MAX_SLIDES = 100
"""Maximum slides of a guide, so that an endless script fails instead of hanging."""

Part = Literal["script", "action", "picture"]
"""What of a guide is run; the ``picture`` is the first slide of its action."""


class DrawnSlide(NamedTuple):
    """A slide's sentence, and the overlay with the slide's looks."""

    text: str
    scene: Scene
    slide: Slide  # as the script yielded it


def run_slides(
    run: ClusterRun,
    guide: Guide,
    part: Part,
    stage: Stage,
    execute: Callable[[Script], object],
) -> list[DrawnSlide]:
    """Run a part of a guide to its end; `execute` runs a script and waits for it."""
    log = SentLog(run)
    slides = list[DrawnSlide]()
    function = guide.script if part == "script" else guide.action
    script = function and function(stage, log.sent_so_far)
    if not inspect.isgenerator(script):
        reason = "the guide's script yields nothing: yield a Slide for each click"
        raise LocalProtocolError(reason)
    while not (slides and part == "picture"):
        yielded: list[Slide] = []
        with log:
            execute(_until_slide(script, yielded))
        if not yielded:
            break
        if len(slides) == MAX_SLIDES:
            reason = f"the guide has more than {MAX_SLIDES} slides: let its script end"
            raise LocalProtocolError(reason)
        [slide] = yielded
        scene = draw_slide(run, guide.legend, slide, current_scene(run))
        slides.append(DrawnSlide(str(slide.text), scene, slide))
    if not slides:
        reason = "the guide's script ended without a slide: yield a Slide in it"
        raise LocalProtocolError(reason)
    scenes = [slide.scene for slide in slides]
    if part == "script":  # later, the reader may have killed the ends of all edges
        _check_edges(scenes, guide.edges)
    for scene in scenes:
        scene.edges = {edge: None for edge in scene.edges if edge[2] in guide.edges}
    return slides


def _check_edges(scenes: list[Scene], kinds: Sequence[str]) -> None:
    """Refuse a kind of edge that no scene has."""
    available = sorted({edge[2] for scene in scenes for edge in scene.edges})
    if not set(kinds) <= set(available):
        reason = (
            f"the guide cannot draw edges={kinds!r}: pass a list of the kinds that its "
            f"nodes have, from {available}"
        )
        raise LocalProtocolError(reason)


def _until_slide(script: Script, yielded: list[Slide]) -> Script:
    """Forward a script's requests until it ends or yields a slide.

    The slide is appended to `yielded`.
    """
    try:
        request = next(script)
        while not isinstance(request, Slide):
            try:
                result = yield request
            except P2PError as error:
                request = script.throw(error)
            else:
                request = script.send(result)
    except StopIteration:
        return
    yielded.append(request)


def current_scene(run: ClusterRun) -> Scene:
    """Return the overlay as it is now."""
    live = Scene()
    with run.watching.open_feed(0) as feed:
        for frame in feed.take():
            live.apply(frame)
    return live


def draw_slide(
    run: ClusterRun, legend: Mapping[str, Hue], slide: Slide, live: Scene
) -> Scene:
    """Return the nodes and edges of `live` with the looks of a slide."""
    scene = Scene()
    scene.nodes = live.nodes
    scene.edges = live.edges
    scene.at_s = live.at_s
    colors = {name: HUES[hue] for name, hue in legend.items()}
    scene.legend = Legend(colors, HUES)

    _check_names(slide, scene.nodes)
    looks = dict.fromkeys(scene.nodes, Look()) | dict(slide.looks)
    # Any living node can carry the trails. A view expects the messages last.
    for name in [name for name, x in scene.nodes.items() if x.state != "dead"][:1]:
        trails = [*looks[name].trails, *slide.trails, *slide.messages]
        looks[name] = looks[name]._replace(trails=trails)
    bits = getattr(run.task.config, "id_bits", 160)
    tracker = LookTracker(bits, run.frame_builder.names)
    for name, look in looks.items():
        scene.looks[name] = tracker.resolve(look, scene.nodes[name].id)
    used = (color for look in scene.looks.values() for color in look.colors())
    if unknown := [x for x in used if x and x not in colors and x not in HUES]:
        reason = f"the slide {slide.text!r} uses {unknown[0]!r}: add it to the legend"
        raise LocalProtocolError(reason)
    return scene


def _check_names(slide: Slide, names: Container[str]) -> None:
    """Refuse looks and trails of unknown nodes, which would not be drawn."""
    which = f"the slide {slide.text!r}"
    looks: object = slide.looks  # a script may pass anything
    if not isinstance(looks, Mapping):
        reason = f"{which} needs its looks by node name: pass arrows as trails=[...]"
        raise LocalProtocolError(reason)
    for name in looks:
        if name not in names:
            reason = f"{which} has a look for {name!r}: use node names"
            raise LocalProtocolError(reason)
    if slide.question is not None and slide.question.answer not in names:
        reason = f"{which} has the answer {slide.question.answer!r}: use a node name"
        raise LocalProtocolError(reason)
    trails = [*slide.trails, *slide.messages]
    for peer in (peer for trail in trails for peer in trail.peers):
        if isinstance(peer, (str, Actor)) and peer not in names:
            reason = f"{which} has a trail through {peer!r}: use node names"
            raise LocalProtocolError(reason)


class SentLog(ChainedTap):
    """A tap that lists the messages that nodes send inside its ``with`` blocks."""

    def __init__(self, run: ClusterRun) -> None:
        self._run: Any = run
        self.sent_so_far: list[Sent] = []

    def __enter__(self) -> None:
        simulation = self._run.carrier.simulation
        self._next_tap = simulation.tap
        simulation.tap = self

    def __exit__(self, *_: object) -> None:
        self._run.carrier.simulation.tap = self._next_tap

    def sent(self, node: Node, to: Address, message: Any, data: bytes) -> None:
        super().sent(node, to, message, data)
        target = self._run.frame_builder.names.of_address(to)
        now_s = self._run.carrier.now()
        framing = framing_of(self._run.wire_class) if node.is_on_stream else None
        layers = wire_cost(data, framing).layers
        self.sent_so_far.append(Sent(now_s, node.name, target, message, data, layers))
