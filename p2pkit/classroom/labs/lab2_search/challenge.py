"""The open challenge of lab 2: find a rare title in time, with few messages."""

from p2pkit.classroom.labs.challenge import Challenge
from p2pkit.classroom.labs.lab2_search.runs import search, was_found
from p2pkit.classroom.labs.lab2_search.wire import SPEC, Config
from p2pkit.core import LabError, topologies
from p2pkit.core.driver import seeded
from p2pkit.harness import Subject, play_whole

NODES = 100
DEGREE = 4
HOLDERS = 3
SEARCHES = 20
DURATION_S = 1.0
CONFIG = Config(ttls=(1, 2, 3, 5, 8), patience_s=0.1)


def messages_per_search(subject: Subject) -> float:
    """Return the mean number of messages of a search, if all found the title."""
    protocol = subject.protocol("Challenger", SPEC)
    sent = 0
    for seed in range(1, SEARCHES + 1):
        asker, *holders = seeded(seed, "holders").sample(range(NODES), 1 + HOLDERS)
        links = topologies.regular(NODES, DEGREE, seed)
        scenario = search(links, seed, CONFIG, asker, holders, lasts_s=DURATION_S)
        run = play_whole(protocol, scenario)
        if not was_found(run, asker):
            reason = f"search {seed} of {SEARCHES} had no hit within {DURATION_S:g} s"
            raise LabError(reason)
        sent += run.journal.messages_sent
    return sent / SEARCHES


CHALLENGE = Challenge("messages per search", 112.55, 60, messages_per_search)
