"""Lab 2, search: floods, expanding rings, and walkers."""

from __future__ import annotations

from p2pkit.classroom.labs.check import checks_in
from p2pkit.classroom.labs.lab import Lab, opening
from p2pkit.classroom.labs.lab2_search import checks
from p2pkit.classroom.labs.lab2_search.runs import map_of
from p2pkit.classroom.labs.lab2_search.wire import (
    Config,
    Found,
    Hit,
    Library,
    Parameters,
    Query,
    Walk,
    draw,
)
from p2pkit.classroom.labs.telling import Drawn
from p2pkit.harness import Run

__all__ = [
    "LAB", "Config", "Found", "Hit", "Library", "Parameters", "Query", "Walk",
    "who_was_asked",
]  # fmt: skip
# Not `open`: whoever imports all must not lose Python's own.

LAB = Lab(
    slug="lab2_search",
    title="Unstructured search: how do you find a book without a catalog?",
    draw=draw,
    checks=checks_in(checks),
    experiment=checks.own_run,
)

open = opening(__name__)


def who_was_asked(run: Run) -> Drawn:
    """Draw who was asked in a run, and by whom first."""
    askers = (act.node for act in run.scenario.acts if act.verb == "search")
    return Drawn(map_of(run, next(askers, 0), "The path of the query"))
