"""Lab 12, break it: properties, fault plans, and the repair of a quorum store."""

from p2pkit.classroom.labs._define import draw_seed
from p2pkit.classroom.labs.lab import CLOSED_PACKAGES, Lab, opening
from p2pkit.classroom.labs.lab12_break_it import checks
from p2pkit.classroom.labs.lab12_break_it.plans import history_of, logs_of, run_plan
from p2pkit.classroom.labs.lab12_break_it.wire import Store

__all__ = ["LAB", "Store", "history_of", "logs_of", "run_plan"]

LAB = Lab(
    "lab12_break_it",
    "Testing under faults: which systems break their promise?",
    draw_seed,  # it names the systems, and selects the run of the questions
    checks.CHECKS,
    checks.own_run,
    closed=(*CLOSED_PACKAGES, "p2pkit.harness"),  # it has consistency checkers
)
open = opening(__name__)
