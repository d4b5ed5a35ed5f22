"""BOINC's rows in the attack matrix: volunteers that cheat."""

from typing import Any

from p2pkit.classroom.matrix.model import Attack, Outcome
from p2pkit.systems.boinc import experiments
from p2pkit.systems.boinc.protocol import BoincConfig

WORK_UNITS = 2000


def measure_cheating(seed: int, attacked: bool, flaw: str, **settings: Any) -> Outcome:
    """Measure a project where 5 of 25 volunteers cheat; costs are in tasks run.

    The harm is the share of wrong results accepted or, if greedy, of unearned credit.
    """
    settings |= {flaw: 0.2} if attacked else {}
    outcome, db, cheats = experiments.project(WORK_UNITS, 25, seed, **settings)
    tasks = db.tasks.values()
    by_cheats = sum(task.host in cheats for task in tasks)
    harm = outcome.wrong
    if flaw == "greedy":
        paid = [task.credit for task in tasks if task.credit]
        harm = 1 - len(paid) * BoincConfig().gflop / sum(paid)
    return Outcome(max(0.0, harm), by_cheats, outcome.cost * WORK_UNITS - by_cheats)


WRONG = "share of wrong results accepted"
TASKS = ("tasks", "tasks")
CHECKS: dict[str, dict[str, Any]] = {
    "quorum of 2": {"quorum": 2},
    "quorum of 4": {"quorum": 4},
    "adaptive replication": {"quorum": 2, "adaptive": True},
    "spot checks": {"spot_probability": 0.05},
}

ATTACKS = [
    Attack("BOINC", "lone liars", WRONG, measure_cheating,
           {"flaw": "lying", "quorum": 1}, CHECKS, [*CHECKS], units=TASKS),
    Attack("BOINC", "collusion", WRONG, measure_cheating,
           {"flaw": "colluding", "quorum": 1}, CHECKS, [*CHECKS][1:], units=TASKS),
    Attack("BOINC", "overclaiming", "share of credit that was not earned",
           measure_cheating, {"flaw": "greedy", "credit": "claimed"},
           {"lowest claim": {"credit": "least"}, "fixed credit": {"credit": "fixed"}},
           ["lowest claim", "fixed credit"], units=TASKS),
]  # fmt: skip
