"""The topics of problems, and the search for a run of a topic's difficulty."""

from collections.abc import Callable
from typing import NamedTuple

from p2pkit.classroom.paper import chord, flooding, kademlia, packet, rumor
from p2pkit.classroom.paper.problem import Problem
from p2pkit.core import LabError, Rng
from p2pkit.core.driver import seeded

MAX_RUNS = 50_000
"""Tries for one problem. In every topic, over one run in 2,000 is suitable."""


class Topic(NamedTuple):
    """A kind of problem. All problems of a topic take the same number of steps."""

    attempt: Callable[[Rng], Problem | None]  # None for an unsuitable run
    effort: str  # those steps


TOPICS = {
    "packet": Topic(packet.store, packet.EFFORT),
    "kademlia": Topic(kademlia.lookup, kademlia.EFFORT),
    "chord": Topic(chord.lookup, chord.LOOKUP_EFFORT),
    "fingers": Topic(chord.join, chord.JOIN_EFFORT),
    "rumor": Topic(rumor.spread, rumor.EFFORT),
    "flooding": Topic(flooding.flood, flooding.EFFORT),
}
"""In the order of their lectures."""


def require_topic(name: str) -> str:
    """Return a topic's name as `TOPICS` spells it; raise `LabError` if it has none."""
    topic = str(name).strip().lower()
    if topic not in TOPICS:
        reason = f"there is no topic {name!r}: choose from {', '.join(TOPICS)}"
        raise LabError(reason)
    return topic


def make_problem(topic: str, seed: str) -> Problem:
    """Return the problem of a topic that a seed determines."""
    rng = seeded(seed, topic)
    for _ in range(MAX_RUNS):
        if problem := TOPICS[topic].attempt(rng):
            return problem
    reason = (
        f"none of {MAX_RUNS} runs of {topic} is suitable ({TOPICS[topic].effort}): "
        "leave out this topic, and report it as a bug"
    )
    raise LabError(reason)
