"""The live view's pictures for a recorded run: of each step, and of each operation."""

from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from p2pkit.calls.following import Follower
from p2pkit.calls.summary import CallSummary
from p2pkit.cluster import Cluster
from p2pkit.cluster.telemetry.looks import LookTracker
from p2pkit.cluster.telemetry.overlay import Member, Names
from p2pkit.core import Address, Record
from p2pkit.observe.frames import Frame, Legend, Scene
from p2pkit.protocols.registry import describe
from p2pkit.view.code.tracer import CodeRun, Step
from p2pkit.view.render.operation.figure import narrow_route


class StepLooks:
    """Evaluates a class's drawing after each step, which it must be given in order."""

    def __init__(self, run: CodeRun) -> None:
        self._nodes = {node.address: node for node in run.nodes}
        names = Names()
        for node in run.nodes:
            names.add(node.name, node.id, node.address)
        self._tracker = LookTracker(run.id_bits, names)
        self._tracker.begin(run.tracer.kind, len(run.nodes))
        self._scene = Scene()
        self._members: dict[str, Member] = {}
        self._reported: Mapping[Address, bytes] = {}
        self._legend: Legend | None = None  # one that is not returned yet

    def pass_over(self, steps: Iterable[Step]) -> None:
        """Take note of the events of steps that are not drawn."""
        for step in steps:
            if step.node in self._nodes:
                name = self._nodes[step.node].name
                for event in step.events:
                    self._tracker.on_record(Record(step.at_s, name, event))

    def after(self, step: Step) -> dict[str, Any]:
        """Return the `looks` that a step has changed, and the `legend` if it has."""
        self.pass_over([step])
        for address, node in self._nodes.items():
            if (look := step.looks.get(address)) is None:
                continue
            if look != self._reported.get(address):
                self._tracker.report(node.name, look)
            member = self._members.setdefault(node.name, Member(node.name))
            member.id = node.id
            member.address = address
            member.state = "dead" if address in step.dead else "alive"
        self._reported = step.looks
        changes = self._tracker.changes(self._members, self._scene, step.at_s)
        frame = Frame(number=0, at_s=step.at_s, **changes)
        self._scene.apply(frame)
        # Among a check's mock neighbors, a drawing may never color a node.
        self._legend = frame.legend or self._legend
        legend = None
        if any(any(look.colors()) for look in self._scene.looks.values()):
            legend, self._legend = self._legend, None
        return {"looks": frame.looks, "legend": legend}


def merged_looks(steps: Iterable[Mapping[str, Any]]) -> dict[str, Any]:
    """Return the looks and the legend after consecutive steps of a story."""
    looks: dict[str, Any] = {}
    legend = None
    for step in steps:
        looks |= step["looks"]
        legend = step["legend"] or legend
    return {"looks": looks, "legend": legend}


class DrawnOperation(NamedTuple):
    """A call's summary, the time until its result or its rumor's end, and its SVG."""

    summary: CallSummary
    took_s: float
    route: str


def draw_operation(cluster: Cluster, follower: Follower) -> DrawnOperation:
    """Return what the live view would show of a followed call."""
    summary = follower.report().summary
    route = ""
    if summary.forward:
        ids = {node.name: node.id for node in cluster.run.records}
        bits = getattr(cluster.config, "id_bits", 160)
        hints = [describe(cluster.protocol_class).layout]
        route = narrow_route(summary, ids, bits, follower.operation.alive, hints)
    took_s = max(summary.took_s or 0.0, summary.spread_s or 0.0)
    return DrawnOperation(summary, round(took_s, 3), route)
