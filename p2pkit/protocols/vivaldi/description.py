"""Vivaldi: actions, scene and tables, see `core.description`."""

import math
from collections.abc import Iterator
from heapq import nsmallest
from statistics import fmean

from p2pkit.core.description import (
    Actor,
    Chart,
    Description,
    Drawing,
    Look,
    Overview,
    PanelTable,
    Peer,
    Scene,
    Script,
    SetLatencies,
    Stage,
    Trail,
)
from p2pkit.protocols.scripts import require_between
from p2pkit.protocols.vivaldi.node import Vivaldi

PING = "round trip: measured (predicted)"
PLANE = "network coordinates: distance predicts latency"
GOOD = "error under 10 %"
FAIR = "under 25 %"
POOR = "larger"
SPRINGS = 2  # to how many of its nearest peers a node's measurements are drawn
MIN_SPRING_S = 0.05  # a shorter one has no room for its label
UNIT_S = 0.08  # from the center of the picture to its edge


def measure(node: Actor, peer: Actor | None = None) -> Script:
    """Measure the round trip to a peer and compare it with the prediction."""
    stage = node.stage
    peer = peer or stage.pick(
        other for other in stage.alive if other.index != node.index
    )
    measured_s = yield node.measure(peer.address)
    predicted_s = yield node.distance(peer.address)
    return (
        f"{node} to {peer}: {1000 * measured_s:.0f} ms measured, "
        f"{1000 * predicted_s:.0f} ms predicted by their coordinates."
    )


def nearest(node: Actor, count: int = 3) -> Script:
    """List the peers with the shortest predicted round trips."""
    require_between("count", count, 1, 100)
    names = [node.stage.name_of(peer) for peer in (yield node.nearest(count))]
    return f"Nearest to {node}: {', '.join(names) or 'it has met no peer yet'}."


def _place_on_a_grid(stage: Stage) -> Script:
    """Give each link a latency that grows with distance on a grid, three nodes wide."""
    yield SetLatencies(_grid_latency_s)


def _grid_latency_s(a: int, b: int) -> float:
    return 0.03 * math.dist(divmod(a, 3), divmod(b, 3))


def _look(node: Vivaldi) -> Look:
    x, y, *_ = *node.position.coordinate.vector, 0.0
    look = Look(position=(x / UNIT_S, -y / UNIT_S), group=PLANE)
    trips = [
        (met.rtts_s[-1], node.distance(peer), peer)
        for peer, met in node.measured.items()
    ]
    if not trips:
        return look
    error_s = fmean(abs(measured - predicted) for measured, predicted, _ in trips)
    usual_s = fmean(measured for measured, *_ in trips)
    color = GOOD if error_s < usual_s / 10 else FAIR if error_s < usual_s / 4 else POOR
    springs = [
        Trail((node.ctx.me.address, peer), f"{1000 * a:.0f} ({1000 * b:.0f}) ms", PING)
        for a, b, peer in nsmallest(
            SPRINGS, (trip for trip in trips if trip[1] > MIN_SPRING_S)
        )
    ]
    return look._replace(color=color, values={"error": 1000 * error_s}, trails=springs)


def _keep_first_springs(overview: Overview) -> dict[str, Look]:
    return {k: x._replace(trails=()) for k, x in list(overview.looks.items())[1:]}


def _tables(node: Vivaldi) -> Iterator[PanelTable]:
    own = node.position.coordinate
    row = (
        [round(1000 * component, 1) for component in own.vector],
        1000 * own.height_s,
        own.error,
    )
    yield PanelTable("Coordinate", ("position (ms)", "height (ms)", "error"), [row])
    rows = (
        (Peer(peer), 1000 * met.rtts_s[-1], 1000 * node.distance(peer))
        for peer, met in sorted(node.measured.items())
        if met.rtts_s
    )
    yield PanelTable("Round trips", ("peer", "measured (ms)", "predicted (ms)"), rows)


DESCRIPTIONS = {
    Vivaldi: Description(
        topic="The underlying network",
        title="Vivaldi",
        summary="Network coordinates: each ping moves a node like a spring, until "
        "distances between coordinates predict round-trip times.",
        hints=(
            "Select a node and watch the predicted round trips approach the measured.",
            "Slow one link down: no coordinates fit, and the error grows.",
        ),
        actions=(measure, nearest),
        scene=Scene(
            lambda stage: measure(stage.pick()),
            _place_on_a_grid,
            nodes=9,
            options={"dimensions": 2, "round_s": 0.125, "adjustment_window": 0},
        ),
        drawing=Drawing(
            _look,
            Chart("Error of predicted round trips (ms)", "mean"),
            colors={GOOD: "green", FAIR: "yellow", POOR: "red", PING: "orange"},
            combine=_keep_first_springs,
            is_state=True,
        ),
        tables=_tables,
        colors=("Ping", "Pong"),
        _maintenance=("p2pkit.protocols.fixed_view",),
    )
}
