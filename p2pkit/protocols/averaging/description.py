"""Gossip averaging: actions, scene and tables, see `core.description`."""

from collections.abc import Iterator
from statistics import fmean

from p2pkit.core.description import (
    Actor,
    Chart,
    Description,
    Drawing,
    Look,
    PanelTable,
    Scene,
    Script,
    Stage,
)
from p2pkit.protocols.averaging.pairwise import PairwiseAveraging
from p2pkit.protocols.averaging.push_sum import PushSum
from p2pkit.protocols.scripts import on_its_side, require_between

TOLERANCE = 0.5
"""Maximum difference between estimates that count as converged."""

TIMEOUT_S = 60.0
"""Maximum time for the estimates of all nodes to converge."""


def hold(node: Actor, value: float = 100.0) -> Script:
    """Change this node's own value and wait until the estimates converge."""
    require_between("value", value, -(10**9), 10**9)
    yield node.hold(value)
    return f"{node} now holds {value:g}; {(yield from _converge(node))}."


def _deal_values(stage: Stage) -> Script:
    yield [node.hold(stage.rng.randrange(100)) for node in stage.alive]
    return f"Every node got a new value; {(yield from _converge(stage.pick()))}."


def _converge(node: Actor) -> Script:
    stage = node.stage

    def converged() -> Script:
        estimates = yield [peer.estimate() for peer in stage.side_of(node)]
        return estimates if max(estimates) - min(estimates) <= TOLERANCE else None

    what = "the estimates to converge"
    timeout_s = TIMEOUT_S
    if on_its_side(node):  # the smaller a side, the more of its offers get no answer
        what += " on its side, whose offers to the other side are lost"
        timeout_s *= len(stage.alive) / max(len(stage.side_of(node)), 1)
    estimates = yield from stage.until(converged, what, round(timeout_s))
    text = f"all{on_its_side(node)} estimate a mean near {estimates[0]:.1f}"
    states = yield [peer.inspect() for peer in stage.side_of(node)]
    mean = fmean(state["own"] for state in states)
    if abs(estimates[0] - mean) <= 2 * TOLERANCE:
        return text
    return f"{text}. Their own values average {mean:.1f}, but {_why_shifted(node)}"


def _why_shifted(node: Actor) -> str:
    """Return why the estimates of a node's side do not add up to its values."""
    stage = node.stage
    if on_its_side(node):
        return "earlier exchanges moved part of the sum across the partition"
    if len(stage.alive) < len(stage.seats):
        return "earlier exchanges moved part of the sum to or from nodes that are down"
    return "exchanges that were cut off halfway have changed the sum"


def _look(node: PairwiseAveraging | PushSum) -> Look:
    return Look(node.estimate(), f"{node.estimate():.0f}", node.estimate())


def _tables(node: PairwiseAveraging) -> Iterator[PanelTable]:
    row = node.own, node.value
    yield PanelTable("Average", ("own value", "estimated mean"), [row])


_PAIRWISE = Description(
    topic="Gossip",
    title="Gossip averaging",
    summary="Random pairs of nodes replace their estimates by their average, so "
    "every estimate converges to the mean of all values.",
    hints=(
        "Pause the workload, have one node hold 1000, and watch the estimates follow.",
        "Partition the network, and have another node hold 1000: only the estimates "
        "on its side follow.",
    ),
    actions=(hold,),
    scene=Scene(
        _deal_values, period_s=5.0, concurrency=1, nodes=16, options={"round_s": 0.4}
    ),
    layout="circle",
    drawing=Drawing(
        _look, Chart("Each node's estimate of the mean", "nodes"), scale="estimate"
    ),
    tables=_tables,
    colors=("Offer", "Settle"),
)

DESCRIPTIONS = {
    PairwiseAveraging: _PAIRWISE,
    PushSum: Description(layout=_PAIRWISE.layout, drawing=_PAIRWISE.drawing),
}
