"""Lab 1, gossip: push, rumor mongering, and the repair behind both."""

from __future__ import annotations

from p2pkit.classroom.labs.check import checks_in
from p2pkit.classroom.labs.lab import Lab, opening
from p2pkit.classroom.labs.lab1_gossip import checks
from p2pkit.classroom.labs.lab1_gossip.runs import map_of
from p2pkit.classroom.labs.lab1_gossip.wire import (
    Config,
    Digest,
    Known,
    Learned,
    Parameters,
    Station,
    Tell,
    Want,
    draw,
    rumor_id,
)
from p2pkit.classroom.labs.telling import Drawn
from p2pkit.harness import Run

__all__ = [
    "LAB", "Config", "Digest", "Known", "Learned", "Parameters", "Station", "Tell",
    "Want", "rumor_id", "who_told_whom",
]  # fmt: skip
# Not `open`: whoever imports all must not lose Python's own.

LAB = Lab(
    slug="lab1_gossip",
    title="Gossip: how does a rumor reach every node without a coordinator?",
    draw=draw,
    checks=checks_in(checks),
    experiment=checks.own_run,
)

open = opening(__name__)


def who_told_whom(run: Run) -> Drawn:
    """Draw who heard the news in a run, and from whom first."""
    return Drawn(map_of(run, Tell, "The path of the rumor"))
