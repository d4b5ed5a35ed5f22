"""Gossip averaging: actions, scene and tables, see `core.description`."""

from __future__ import annotations

from collections.abc import Iterator

from p2pkit.core.description import Actor, Description, PanelTable, Scene, Script
from p2pkit.protocols.averaging.pairwise import PairwiseAveraging
from p2pkit.protocols.scripts import on_its_side, require_between

TOLERANCE = 0.5
"""Maximum difference between estimates that count as converged."""


def hold(node: Actor, value: float = 100.0) -> Script:
    """Change this node's own value and wait until the estimates converge."""
    require_between("value", value, -(10**9), 10**9)
    stage = node.stage
    yield node.hold(value)

    def converged() -> Script:
        estimates = yield [one.estimate() for one in stage.side_of(node)]
        return estimates if max(estimates) - min(estimates) <= TOLERANCE else None

    estimates = yield from stage.until(converged, "the estimates to converge", 60)
    mean = f"all{on_its_side(node)} estimate a mean near {estimates[0]:.1f}"
    return f"{node} now holds {value:g}; {mean}."


def _tables(node: PairwiseAveraging) -> Iterator[PanelTable]:
    yield PanelTable(
        "Average", ("own value", "estimated mean"), [(node.own, node.value)]
    )


DESCRIPTIONS = {
    PairwiseAveraging: Description(
        topic="Gossip",
        title="Gossip averaging",
        summary="Random pairs of nodes replace their estimates by their average, so "
        "every estimate converges to the mean of all values.",
        hints=(
            "Have one node hold 1000 and watch the estimate of another node follow.",
            "Partition the network: each side converges to a mean of its own.",
        ),
        actions=(hold,),
        scene=Scene(
            lambda stage: hold(stage.pick(), stage.rng.randrange(10, 100)),
            concurrency=1,
            nodes=16,
        ),
        tables=_tables,
        colors=("Offer", "Settle"),
    )
}
