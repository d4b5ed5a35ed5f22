"""Rumor mongering: actions, scene and tables, see `core.description`."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

from p2pkit.core import Address
from p2pkit.core.description import (
    Actor,
    Chart,
    Description,
    Drawing,
    Inherent,
    Look,
    Narration,
    PanelTable,
    Scene,
    Script,
)
from p2pkit.protocols.rumor.messages import Tell, rumor_id
from p2pkit.protocols.rumor.mongering import Ask, Feedback, Rumor
from p2pkit.protocols.scripts import RUMOR_CONTRACT, publish_rumor, random_workload
from p2pkit.protocols.spread_drawing import RUMOR_COLORS, draw_rumor
from p2pkit.protocols.useful import of_class


def publish(node: Actor, text: str = "hello") -> Script:
    """Start a rumor and wait until no node spreads it any more."""
    return publish_rumor(node, text, rumor_id)


def _look(node: Rumor) -> Look:
    return Look(data=(len(node.memory), list(node.hot)))


def _tables(node: Rumor) -> Iterator[PanelTable]:
    rows = ((rumor, hot.count) for rumor, hot in node.hot.items())
    yield PanelTable("Hot rumors", ("rumor", "redundant contacts"), rows)
    yield PanelTable("Memory", ("rumors known",), [(len(node.memory),)])


def _narrate(
    source: str, target: str, message: Any, name_of: Callable[[Address], str]
) -> str:
    match message:
        case Tell():
            return f"{source} tells {target} the rumor."
        case Ask():
            return f"{source} asks {target} for its hot rumors."
        case Feedback():
            what = "news" if message.was_news else "no news"
            return f"{source} replies to {target} that it was {what}."
    return ""


_NARRATION = Narration(_narrate)


_CONTRACT = replace(
    RUMOR_CONTRACT,
    # Push with k = 2, the default, misses some nodes even without a disturbance.
    options={"mode": "push-pull", "k": 5, "round_s": 1.0},
    inherent=(
        Inherent(
            "Nodes stop spreading a rumor, so one that was unreachable until then "
            "never hears it.",
            (
                "short-outage",
                "long-outage",
                "partition-45s",
                "partition-10m",
                "partition-2h",
                "restart-some",
                "bootstrap-loss",
                "growth",
                "churn",
                "nemesis",
                "lost-disks",
                "turnover",
            ),
        ),
    ),
)

DESCRIPTIONS = {
    Rumor: Description(
        topic="Gossip",
        title="Rumor mongering",
        summary="Nodes push a hot rumor to random peers and lose interest after k "
        "peers in a row already knew it, so a few nodes may never hear it.",
        hints=(
            "Publish a rumor, and write down its reach and the time that it took.",
            "Add 30 % packet loss, publish again, and compare with your notes.",
        ),
        actions=(publish,),
        scene=Scene(random_workload(publish), period_s=2.0, concurrency=1, nodes=24),
        layout="circle",
        drawing=Drawing(
            _look,
            Chart("Spread of the latest rumor"),
            colors=RUMOR_COLORS,
            combine=draw_rumor,
        ),
        tables=_tables,
        guide="textbook-rumor",
        _narration=_NARRATION,
        useful=of_class("Tell"),
        colors=("Tell", "Feedback", "Ask"),
        contracts=(_CONTRACT,),
    )
}
