"""Rumor mongering: actions, scene and tables, see `core.description`."""

from __future__ import annotations

from collections.abc import Iterator

from p2pkit.core.description import (
    Actor,
    Description,
    PanelTable,
    Scene,
    Script,
    expect,
)
from p2pkit.protocols.rumor.mongering import Rumor
from p2pkit.protocols.scripts import random_workload


def publish(node: Actor, text: str = "hello") -> Script:
    """Start a rumor and wait until no node spreads it any more."""
    stage = node.stage
    rumor = yield node.publish(text.encode())

    def is_over() -> Script:
        states = yield [one.inspect() for one in stage.alive]
        return not any(rumor in one["hot"] for one in states)

    yield from stage.until(is_over, f"the rumor {text!r} to die out", 60)
    knows = yield [one.knows(rumor) for one in stage.alive]
    expect(sum(knows) > 1, f"the rumor {text!r} reached no other node")
    return f"{node} started {text!r}; it reached {sum(knows)} of {len(knows)} nodes."


def _tables(node: Rumor) -> Iterator[PanelTable]:
    rows = ((rumor, hot.count) for rumor, hot in node.hot.items())
    yield PanelTable("Hot rumors", ("rumor", "redundant contacts"), rows)
    yield PanelTable("Memory", ("rumors known",), [(len(node.memory),)])


DESCRIPTIONS = {
    Rumor: Description(
        title="Rumor mongering",
        summary="Nodes push a hot rumor to random peers and lose interest after k "
        "peers already knew it, so a few nodes may never hear it.",
        hints=(
            "Publish a rumor and see how many nodes it misses.",
            "Add 30 % packet loss and compare how long a rumor lives.",
        ),
        actions=(publish,),
        scene=Scene(random_workload(publish), period_s=2.0, concurrency=2, nodes=24),
        tables=_tables,
        colors=("Tell", "Feedback", "Ask"),
    )
}
