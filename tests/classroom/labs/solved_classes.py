"""The class that each lab's solution runs as a node."""

from functools import cache
from typing import Any

from p2pkit.classroom.lab_files import export
from p2pkit.classroom.lab_files.release import run_in_process
from p2pkit.classroom.lab_files.verify import CellEdit, WrongAnswer, apply_wrong_answer
from tests.classroom.labs.solutions import COURSE

NODES = {
    "lab0_wire": "Pinger",
    "lab1_gossip": "Repair",
    "lab2_search": "Flood",
    "lab3_chord": "Lasting",
    "lab4_kademlia": "Kademlia",
    "lab5_failure_detection": "Swim",
    "lab6_bandwidth": "Thrifty",
    "lab7_sybil_eclipse": "Guarded",
    "lab8_swarm": "Trader",
    "lab9_volunteers": "Banker",
    "lab10_chain": "Auditor",
    "lab11_packets": "Guarded",
    "lab12_break_it": "Repaired",
    "lab13_project": "Hosted",
}


def names_of(notebook: Any) -> dict[str, Any]:
    names: dict[str, Any] = {"__name__": "__lab__"}
    pieces = [piece for piece in export(notebook) if "answer" not in piece.grade_id]
    assert run_in_process(pieces, names) == []
    return names


@cache
def solved(slug: str) -> Any:
    return names_of(COURSE.source(slug))[NODES[slug]]


def names_with(slug, *edits):
    """Return the names of a solution with edits: a cell, its old and its new text."""
    wrong = WrongAnswer("", {}, tuple(CellEdit(x, new, old) for x, old, new in edits))
    return names_of(apply_wrong_answer(COURSE.source(slug), wrong))
