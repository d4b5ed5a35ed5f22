"""Lab 2, search: flooding, expanding-ring search, and random walks."""

from p2pkit.classroom.labs._define import lab_of
from p2pkit.classroom.labs.check_report import NotebookPicture
from p2pkit.classroom.labs.lab import opening
from p2pkit.classroom.labs.lab2_search import checks
from p2pkit.classroom.labs.lab2_search.runs import query_overlay
from p2pkit.classroom.labs.lab2_search.wire import (
    Config,
    Found,
    Hit,
    Library,
    Parameters,
    Query,
    SearchProtocol,
    Walk,
    draw,
)
from p2pkit.harness import Run

__all__ = [
    "LAB", "Config", "Found", "Hit", "Library", "Parameters", "Query", "SearchProtocol",
    "Walk", "who_was_asked",
]  # fmt: skip

LAB = lab_of(
    checks, "Unstructured search: how do you find a book without a catalog?", draw
)
open = opening(__name__)


def who_was_asked(run: Run) -> NotebookPicture:
    """Draw which nodes received the query in a run, and from which peer first."""
    askers = (act.node for act in run.scenario.acts if act.verb == "search")
    return NotebookPicture(query_overlay(run, next(askers, 0), "The path of the query"))
