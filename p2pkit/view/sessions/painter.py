"""Turns an operation's report into the message from which a view draws it."""

from itertools import chain, count
from typing import Any
from weakref import WeakKeyDictionary

from p2pkit.calls import steps
from p2pkit.calls.following import Follower, Report
from p2pkit.calls.summary import CallSummary
from p2pkit.core import short
from p2pkit.core.description import Description
from p2pkit.observe.frames import Frame, Scene
from p2pkit.observe.paths import Hop
from p2pkit.view.model.layout import overlay_of
from p2pkit.view.model.picture import key_of
from p2pkit.view.model.route import route_of
from p2pkit.view.render.operation.figure import draw_figure
from p2pkit.view.render.stills import Call
from p2pkit.view.sessions import messages
from p2pkit.view.sessions.calls import DrawnCall
from p2pkit.view.sessions.controller import Controller
from p2pkit.view.sessions.frame_store import FrameStore

MAX_LOOKS_SO_FAR = 1_000
"""Maximum looks drawn for each of those updates; the last update has all steps."""

_numbers = count(1)  # by which a view tells a new picture or operation from the last


class CallPainter:
    """Draws the calls of one cluster, in the layout of one view."""

    def __init__(
        self, controller: Controller, frame_store: FrameStore, id_bits: int
    ) -> None:
        self._controller = controller
        self._frame_store = frame_store
        self._id_bits = id_bits
        self._operations = WeakKeyDictionary[Follower, int]()

    def draw_operation(self, follower: Follower, report: Report) -> DrawnCall:
        """Return the picture of a followed operation so far, without its summary."""
        hops = report.hops
        message = messages.play_message(hops, None, follower.title, step=False)
        most = steps.MAX_LOOKS if report.is_complete else MAX_LOOKS_SO_FAR
        message["pictures"] = self.draw_steps(hops, report.changes, most)
        if not hops:
            builder = self._controller.run.frame_builder
            message["pictures"] = steps.draw_without_operation(builder)
        message |= messages.operation_message(follower, report)
        number = self._operations.setdefault(follower, next(_numbers))
        message["operation"] = number
        key = key_of(report.lookup)
        return DrawnCall(message, hops or None, key, alive=follower.operation.alive)

    def draw_steps(
        self, hops: list[Hop], changes: list[steps.Change], max_looks: int
    ) -> list[Frame]:
        """Return the protocol's own drawing of a path, step by step."""
        if (run := self._controller.run) is None:
            return []
        return steps.draw_steps(run.frame_builder, hops, changes, max_looks)

    def numbered(self, drawn: DrawnCall) -> DrawnCall:
        """Return a picture with the number by which a view knows it, and its key."""
        more: dict[str, Any] = {"number": next(_numbers), "key": ""}
        if drawn.key is not None:
            more["key"] = f"key {short(drawn.key, self._id_bits)}"
            more["key_at"] = drawn.key / 2**self._id_bits
        return drawn._replace(message=drawn.message | more)

    def with_summary(
        self, drawn: DrawnCall, summary: CallSummary, scene: Scene
    ) -> DrawnCall:
        """Return a picture with the sentence, the figure and the route of its call."""
        message = drawn.message | {"sentence": summary.sentence}
        if not (summary.forward or summary.cost.parts):  # a window of messages
            return drawn._replace(message=message)
        director = self._controller.director
        description = director.description if director else Description()
        graph = overlay_of(scene, is_bare=True)
        graph.graph["id_bits"] = self._id_bits
        hints = chain([description.layout], (kind for *_, kind in scene.edges))
        figure = draw_figure(summary, graph, hints, self._frame_store.layout, scene)
        route = None
        if summary.forward:
            route = route_of(summary, len(scene.nodes), description)._asdict()
        message |= {"figure": figure.parts(), "route": route}
        call = Call(summary, description, figure=figure)
        return drawn._replace(message=message, call=call)
