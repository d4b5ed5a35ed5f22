"""Lab 1, gossip: push, rumor mongering, and anti-entropy repair."""

from p2pkit.classroom.labs._define import lab_of
from p2pkit.classroom.labs.check_report import NotebookPicture
from p2pkit.classroom.labs.lab import opening
from p2pkit.classroom.labs.lab1_gossip import checks
from p2pkit.classroom.labs.lab1_gossip.runs import spread_overlay
from p2pkit.classroom.labs.lab1_gossip.wire import (
    Config,
    Digest,
    GossipProtocol,
    Known,
    Learned,
    Parameters,
    Station,
    Tell,
    Want,
    draw,
    rumor_id,
)
from p2pkit.harness import Run

__all__ = [
    "LAB", "Config", "Digest", "GossipProtocol", "Known", "Learned", "Parameters",
    "Station", "Tell", "Want", "rumor_id", "who_told_whom",
]  # fmt: skip

LAB = lab_of(
    checks, "Gossip: how does a rumor reach every node without a coordinator?", draw
)
open = opening(__name__)


def who_told_whom(run: Run) -> NotebookPicture:
    """Draw which nodes received the rumor in a run, and from which peer first."""
    return NotebookPicture(spread_overlay(run, "The path of the rumor"))
