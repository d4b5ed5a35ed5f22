"""Lab 7, Sybil and eclipse attacks: censor a value, then defend against that."""

from p2pkit.classroom.labs._define import lab_of
from p2pkit.classroom.labs.check_report import NotebookPicture
from p2pkit.classroom.labs.lab import opening
from p2pkit.classroom.labs.lab7_sybil_eclipse import checks
from p2pkit.classroom.labs.lab7_sybil_eclipse.keeper import Keeper
from p2pkit.classroom.labs.lab7_sybil_eclipse.scenarios import (
    Accomplice,
    Town,
    honest_network,
    reads_overlay,
)
from p2pkit.classroom.labs.lab7_sybil_eclipse.wire import (
    Config,
    Find,
    Found,
    Parameters,
    Ping,
    Pong,
    Read,
    Store,
    draw,
    id_at,
    key_of,
    make_id,
    net_of,
)
from p2pkit.harness import Run

__all__ = [
    "LAB", "Accomplice", "Config", "Find", "Found", "Keeper", "Parameters", "Ping",
    "Pong", "Read", "Store", "Town", "id_at", "key_of", "make_id", "net_of",
    "own_town", "who_could_read",
]  # fmt: skip

LAB = lab_of(
    checks, "Sybil and eclipse attacks: what does it cost to make a value vanish?", draw
)
open = opening(__name__)


def own_town(parameters: Parameters) -> Town:
    """Return your own network before any attack, with its `key` and its `ids`."""
    return honest_network(parameters.nodes, parameters.seed)


def who_could_read(run: Run, parameters: Parameters) -> NotebookPicture:
    """Draw the lookups for the key in your run, and which nodes could read it."""
    town = own_town(parameters)
    ids = run.scenario.ids or town.ids
    town = Town(town.value, town.places, ids, town.honest)
    return NotebookPicture(reads_overlay(run, town))
