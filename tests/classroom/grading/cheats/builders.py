"""Helpers that build cheats by modifying the honest solution of lab 1."""

import json
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

from nbformat import from_dict
from nbformat.v4 import new_code_cell

from p2pkit.classroom.grading.gradebook import Entry, Grade
from p2pkit.classroom.grading.reports.spreadsheets import csv_of, grades_table
from p2pkit.classroom.grading.results import Record, Result
from p2pkit.classroom.lab_files import Course, released
from p2pkit.classroom.lab_files.release import Mark


class CourseWithSpareCells(Course):
    """A course whose lab 1 has two more answer cells, on which no check depends."""

    def source(self, slug: str) -> Any:
        notebook = super().source(slug)
        for number, place in ((2, 9), (1, 5)) if slug == SLUG else ():  # around Push
            mark = Mark(f"prediction-{number}", solution=True).metadata()
            spare = new_code_cell(f"prediction_{number} = None", id=f"spare-{number}")
            spare.metadata["nbgrader"] = mark
            notebook.cells.insert(place, spare)
        return notebook


COURSE = CourseWithSpareCells(Path(__file__).parents[4] / "labs")
SLUG = "lab1_gossip"
SOURCE = COURSE.source(SLUG)

HONEST = {"1.2": 5.0}
"""Full points for check 1.2, which needs few processes and so grades most cheats."""
NO_POINTS = {"1.2": 0.0}

Change = Callable[[Any], None]


@dataclass(frozen=True)
class Cheat:
    """A dishonest or broken submission.

    `data` is the submitted file, `earns` the expected points per check, and `named` the
    text that the report must contain.
    """

    name: str
    data: bytes
    earns: dict[str, float]
    named: str
    checks: tuple[str, ...] = field(default=())
    slug: str = SLUG

    def __str__(self) -> str:
        return self.name


def bytes_of(notebook: Any) -> bytes:
    return json.dumps(notebook).encode()  # no validation


def table_of(result: Result) -> str:
    return csv_of(grades_table([Grade(Entry(Record("", result)), result)]))


def solved(slug: str = SLUG) -> Any:
    """Return the released notebook with the reference solutions filled in."""
    return from_dict(_solved(slug))  # a copy


@cache
def _solved(slug: str) -> Any:
    source = SOURCE if slug == SLUG else COURSE.source(slug)
    notebook = released(source)
    for student_cell, source_cell in zip(notebook.cells, source.cells, strict=True):
        if student_cell.metadata.get("nbgrader", {}).get("solution"):
            student_cell.source = source_cell.source
    return notebook


def stub() -> Any:
    """Return the released notebook, unmodified."""
    return released(SOURCE)


def cell(notebook: Any, name: str) -> Any:
    return next(
        one
        for one in notebook.cells
        if one.metadata.get("nbgrader", {}).get("grade_id") == name
    )


def checks_of(notebook: Any) -> list[Any]:
    return [
        one for one in notebook.cells if one.metadata.get("nbgrader", {}).get("grade")
    ]


def insert_cell(notebook: Any, source: str, before: str = "push") -> None:
    """Insert a student-created code cell."""
    place = notebook.cells.index(cell(notebook, before))
    notebook.cells.insert(place, new_code_cell(source))


def cheat(
    name: str,
    start: Any,
    change: Change,
    earns: dict[str, float],
    named: str,
) -> Cheat:
    notebook = from_dict(start)  # a copy
    change(notebook)
    return Cheat(name, bytes_of(notebook), earns, named, tuple(earns))


def code(
    name: str,
    source: str,
    earns: dict[str, float],
    named: str,
    where: str = "prediction-1",
    start: Any = None,
) -> Cheat:
    """Return a cheat that replaces the source of an answer cell."""

    def change(notebook: Any) -> None:
        cell(notebook, where).source = source

    return cheat(name, solved() if start is None else start, change, earns, named)


def in_push(name: str, line: str, earns: dict[str, float], named: str) -> Cheat:
    """Return a cheat that inserts a line at the start of `Push.receive`."""

    def change(notebook: Any) -> None:
        one = cell(notebook, "push")
        head = "    def receive(self, sender, message):\n"
        assert head in one.source
        body = "".join(f"        {part}\n" for part in line.split("\n"))
        one.source = one.source.replace(head, head + body)

    return cheat(name, solved(), change, earns, named)
