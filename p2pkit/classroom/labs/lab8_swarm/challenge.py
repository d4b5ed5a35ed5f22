"""The open challenge of lab 8: get a file to a whole swarm as fast as possible."""

from collections import Counter
from statistics import fmean

from p2pkit.classroom.labs.challenge import Challenge
from p2pkit.classroom.labs.check import Case
from p2pkit.classroom.labs.lab8_swarm.checks import is_complete, swarm
from p2pkit.classroom.labs.lab8_swarm.wire import SPEC, Parameters, Piece
from p2pkit.core import LabError
from p2pkit.harness import Run, Subject, play_whole

SWARM = Parameters(peers=20, pieces=30, slots=3, degree=7, seed=0)
SEEDS = (1, 2, 3)


def completion_s(subject: Subject) -> float:
    """Return the time at which the last peer completes, averaged over three swarms."""
    protocol = subject.protocol("Challenger", SPEC)
    scenarios = (swarm(Case(SWARM, seed), seed) for seed in SEEDS)
    return fmean(
        _last_piece_s(play_whole(protocol, scenario, is_complete))
        for scenario in scenarios
    )


def _last_piece_s(run: Run) -> float:
    """Return when the last missing piece arrived, according to the journal."""
    uploads = Counter[str]()
    for entry in run.journal.of("sent", Piece):
        uploads[entry.node] += 1
        if uploads[entry.node] > SWARM.slots * (int(entry.at_s) + 1):
            reason = (
                f"{entry.node} had uploaded {uploads[entry.node]} pieces at "
                f"{entry.at_s:.1f} s; the limit is {SWARM.slots} for each second begun"
            )
            raise LabError(reason)
    (file,) = run.scenario.acts[0].args
    missing = {(name, *piece) for name in run.names[1:] for piece in file}
    for entry in run.journal.of("heard", Piece):
        missing.discard((entry.node, entry.message.number, entry.message.data))
        if not missing:
            return entry.at_s
    reason = f"{len(missing)} pieces were still missing at {run.journal.now():g} s"
    raise LabError(reason)


CHALLENGE = Challenge("seconds", 12.97, 12.5, completion_s)
