"""Rumor mongering: actions, scene and tables, see `core.description`."""

from __future__ import annotations

from collections.abc import Iterator

from p2pkit.core.description import (
    Actor,
    Contract,
    Description,
    Inherent,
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


def _publish_text(node: Actor, text: str) -> Script:
    return (yield node.publish(text.encode()))


def _knows_text(node: Actor, _text: str, rumor: bytes) -> Script:
    return (yield node.knows(rumor))


_CONTRACT = Contract(
    write=_publish_text,
    read=_knows_text,
    within_s=60.0,
    # Push with k = 2, the default, misses some nodes even without a disturbance.
    options={"mode": "push-pull", "k": 5, "round_s": 1.0},
    inherent=(
        Inherent(
            "Nodes stop spreading a rumor, so one that was unreachable until then "
            "never hears it.",
            (
                "short-outage", "long-outage", "partition-45s", "partition-10m",
                "partition-2h", "restart-some", "bootstrap-loss", "growth", "churn",
                "nemesis",
            ),
        ),
    ),
)  # fmt: skip

DESCRIPTIONS = {
    Rumor: Description(
        topic="Gossip",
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
        contracts=(_CONTRACT,),
    )
}
