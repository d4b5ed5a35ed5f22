"""Restore a submission: put the lab's own cells back, and extract the student's code.

The lab's source decides what each cell is. A submission's metadata is used only to find
a cell by its name, and to tell a student's edit from a change of the lab.
"""

import re
from collections import Counter
from collections.abc import Iterator, Mapping
from copy import deepcopy
from typing import Any

import msgspec

from p2pkit.classroom.cells.loading import Code, without_experiments
from p2pkit.classroom.cells.slicing import Program
from p2pkit.classroom.cells.syntax import code_cell_of, names_in
from p2pkit.classroom.grading.notebooks import Unreadable
from p2pkit.classroom.grading.result_facts import Fact, OtherExercises, OtherPoints
from p2pkit.classroom.lab_files.release import (
    POINTS_CALL,
    SETUP_TAG,
    STUB,
    Mark,
    check_ids,
    checksum_of,
    mark_of,
    marked,
)
from p2pkit.classroom.labs.lab import find
from p2pkit.classroom.sandbox.child import Cell

MIN_SHARE = 0.5
"""Share of a lab's answer cells that a notebook must have to count as that lab."""

LAB_NAME = re.compile(r"\blab\d+_[a-z_]+\b")
SUSPICIOUS = ("NBVAL_SKIP", "NBVAL_IGNORE_OUTPUT", "NBVAL_RAISES_EXCEPTION")

NBVAL_COMMENT = re.compile(rf"#[# \t]*({'|'.join(SUSPICIOUS)})[ \t]*$", re.MULTILINE)

FORBIDDEN_NAMES = re.compile(
    r"\b(__globals__|__subclasses__|_getframe|f_back|get_objects|_lab|judge|ctypes"
    r"|p2pkit\.classroom\.(?:grading|sandbox|lab_files)|sys\.modules"
    r"|(?:from|import)\s+p2pkit\.classroom\.labs\.\w+\.\w+)\b"
)
"""Names that no lab needs, and that suggest a search for the reference solution."""

OTHER_POINTS = "this notebook shows other checks or points than the lab has now"
"""The start of the note for one that was released before its lab was cut, or edited."""

LOST_CUT = "this notebook is of an edited lab, but was graded without that edit"
"""The note for one whose grader probably lacks the teacher's edit of the source."""

SUSPICIOUS_TAGS = {"raises-exception", "nbval-skip", "nbval-ignore-output"}


class Restored(msgspec.Struct):
    """A submission in which the lab's own cells are as they were released."""

    notebook: Any  # the whole notebook, ready to run
    code: Code
    notes: list[str]  # what was edited, missing, duplicated or suspicious
    facts: list[Fact] = []


_Originals = dict[str, tuple[Any, Mark]]
"""The released cells and their marks, by name."""


class _Cell(msgspec.Struct):
    """A cell of the submission, with its name and mark from the lab's source."""

    number: int
    cell: Any
    name: str = ""
    mark: Mark | None = None
    was_missing: bool = False
    edited: Any = None  # the student's version of a fixed cell, if she changed it

    @property
    def is_setup(self) -> bool:
        is_fixed = self.mark is not None and self.mark.is_fixed
        return is_fixed and SETUP_TAG in self.cell.metadata.get("tags", ())

    @property
    def title(self) -> str:
        if self.was_missing:
            return f"the lab's cell {self.name}"
        return f"cell {self.number}" + (f", {self.name}" if self.name else "")


def restored(submitted: Any, released: Any, slug: str) -> Restored:
    """Restore a submission using the notebook that its student was given.

    `submitted`: the submitted notebook. `released`: the notebook released to this
    student. `slug`: the lab. Raises `Unreadable` if the submission is not a notebook of
    this lab.
    """
    notes: list[str] = []
    originals = {mark.grade_id: (cell, mark) for cell, mark in marked(released)}
    places = [
        _Cell(number, deepcopy(cell), *_identify(cell, originals))
        for number, cell in enumerate(submitted.cells, start=1)
    ]
    _find_unmarked(places, originals, notes)
    _restore_types(places, originals, notes)
    _require_lab(places, originals, slug)
    _note_suspicious(places, notes)
    their_cut = _stated_points(submitted)
    our_cut = _stated_points(released)
    missing = originals.keys() - {place.name for place in places}
    facts: list[Fact] = []
    if {originals[name][1].is_fixed for name in missing} == {True, False}:
        facts.append(OtherExercises())  # an exercise is missing with its check
    if their_cut == our_cut:
        _note_unknown(places, notes)
    elif their_cut and (missing or not our_cut):
        notes.append(LOST_CUT)
        facts.append(OtherExercises())
    else:
        notes.append(f"{OTHER_POINTS}; the lab's current ones apply")
        facts.append(OtherPoints())
    order = [list(originals).index(place.name) for place in places if place.name]
    if order != sorted(order):
        notes.append("the lab's cells were reordered; they ran in the new order")
    _restore_locked(places, originals, notes)
    notebook = deepcopy(released)
    notebook.cells = [place.cell for place in places]
    return Restored(notebook, _code(places, originals, slug, notes), notes, facts)


def _identify(cell: Any, originals: _Originals) -> tuple[str, Mark | None]:
    mark = mark_of(cell)
    if mark is None or mark.grade_id not in originals:
        return "", None
    return mark.grade_id, originals[mark.grade_id][1]


def _find_unmarked(
    places: list[_Cell], originals: _Originals, notes: list[str]
) -> None:
    """Find the code cells whose metadata an editor dropped.

    The lab's own cells are recognized by their text, answers by what they define.
    """
    there = {place.name for place in places}
    for name, (original, mark) in originals.items():
        if name in there or original.cell_type != "code":
            continue
        unmarked = [place for place in places if place.mark is None]
        search = _with_same_text if mark.is_fixed else _with_same_names
        place = search(original.source, unmarked)
        if place is None:
            continue
        place.name = name
        place.mark = mark
        if not mark.is_fixed:
            notes.append(f"{place.title} had lost its metadata; it was found by name")


def _with_same_text(source: str, places: list[_Cell]) -> _Cell | None:
    same = (place for place in places if place.cell.source.strip() == source.strip())
    return next(same, None)


def _with_same_names(source: str, places: list[_Cell]) -> _Cell | None:
    """Return the first cell that defines all of a source's names, code cells first."""
    wanted = names_in(source)
    if not wanted:
        return None
    for place in sorted(places, key=lambda place: place.cell.cell_type != "code"):
        if wanted <= names_in(code_cell_of("", place.cell.source).source):
            return place
    return None


def _restore_types(
    places: list[_Cell], originals: _Originals, notes: list[str]
) -> None:
    """Give the lab's cells their released type, such as code that became text."""
    for place in places:
        if place.mark is None:
            continue
        original = originals[place.name][0]
        if place.cell.cell_type != original.cell_type:
            kind = place.cell.cell_type
            source = place.cell.source
            place.cell = deepcopy(original)
            place.cell.source = source
            notes.append(
                f"{place.title} was a {kind} cell; it is read as {original.cell_type}"
            )


def _require_lab(places: list[_Cell], originals: _Originals, slug: str) -> None:
    """Reject a notebook of another lab; cell names alone are not unique to a lab."""
    answers = {name for name, (_, mark) in originals.items() if mark.solution}
    present = answers & {place.name for place in places}
    labs = set(LAB_NAME.findall("\n".join(place.cell.source for place in places)))
    enough = 1 if slug in labs else MIN_SHARE * len(answers)
    if len(present) < enough or (labs and slug not in labs):
        reason = f"not a notebook of {slug}: the lab's exercise cells are missing"
        raise Unreadable(reason)


def _restore_locked(
    places: list[_Cell], originals: _Originals, notes: list[str]
) -> None:
    """Restore the lab's fixed cells, and reinsert those that are missing."""
    for place in places:
        if place.mark is not None and place.mark.is_fixed:
            original = originals[place.name][0]
            theirs = POINTS_CALL.sub("", place.cell.source)
            differs = theirs.strip() != POINTS_CALL.sub("", original.source).strip()
            if differs and not _is_as_released(place.cell):
                notes.append(f"{place.title} had been edited; it was restored")
                place.edited = place.cell
            place.cell = deepcopy(original)
    for name, count in Counter(place.name for place in places if place.mark).items():
        if count > 1:
            notes.append(f"cell {name} is there {count} times; all ran, in their order")
    after = 0
    for name, (original, mark) in originals.items():
        where = [i for i, place in enumerate(places) if place.name == name]
        if where:
            after = where[0] + 1
            continue
        kind = "it was restored" if mark.is_fixed else "it is an exercise"
        notes.append(f"cell {name} is missing: {kind}")
        if mark.is_fixed:
            number = len(places) + 1  # numbered after all submitted cells
            places.insert(after, _Cell(number, deepcopy(original), name, mark, True))
            after += 1


def _is_as_released(cell: Any) -> bool:
    """Return whether a cell is as its student got it, perhaps in an earlier release.

    A forged checksum gains nothing, since the cell is restored either way.
    """
    mark = mark_of(cell)
    return mark is not None and mark.checksum == checksum_of(cell, mark)


def _note_suspicious(places: list[_Cell], notes: list[str]) -> None:
    """Note marks that would trick a notebook runner; the grader ignores them."""
    for place in places:
        tags = place.cell.metadata.get("tags", ())
        suspicious = {str(tag) for tag in tags} & SUSPICIOUS_TAGS
        suspicious |= {word for word in SUSPICIOUS if word in place.cell.source}
        if suspicious:
            text = ", ".join(sorted(suspicious))
            notes.append(f"{place.title} is marked {text}, which the grader ignores")
            place.cell.metadata.pop("tags", None)
            place.cell.source = NBVAL_COMMENT.sub("#", place.cell.source)
        if place.mark is None or not place.mark.is_fixed:
            forbidden = sorted(set(FORBIDDEN_NAMES.findall(place.cell.source)))
            if forbidden and place.cell.cell_type == "code":
                text = ", ".join(forbidden)
                notes.append(f"{place.title} uses {text}, which no lab needs")


def _stated_points(notebook: Any) -> set[str]:
    return {
        points for cell in notebook.cells for points in POINTS_CALL.findall(cell.source)
    }


def _note_unknown(places: list[_Cell], notes: list[str]) -> None:
    for place in places:
        mark = mark_of(place.cell)
        # Earlier releases of the labs had more cells for predictions.
        is_known = mark is None or re.fullmatch(r"prediction-\d", mark.grade_id)
        if mark is not None and mark.grade_id != place.name and not is_known:
            title = place.title
            text = mark.grade_id[:60]
            notes.append(f"{title} claims to be {text!r}, which is not in this lab")


def _code(
    places: list[_Cell], originals: _Originals, slug: str, notes: list[str]
) -> Code:
    """Return the code that counts: the lab's setup cells, then the student's."""
    code = list(_code_cells(places, notes))
    cells, before = _python_cells(code, notes)
    added = frozenset(place.number for place in code if place.mark is None) & set(cells)
    unwritten = _unwritten_names(code, cells, originals)
    whole = Code([*cells.values()], before, added, unwritten)
    needed = without_experiments(whole, find(slug).checks)
    for cell in needed.cells:
        names = ", ".join(sorted(names_in(cell.source) & unwritten))
        if names and cell.number in added:
            notes.append(
                f"{cell.title} defines {names} outside its exercise cell; it counts"
            )
    return needed


def _code_cells(places: list[_Cell], notes: list[str]) -> Iterator[_Cell]:
    """Yield the code cells; an edited fixed one also counts as an added cell.

    The student's own check ran her version. Only `lab` remains the grader's.
    """
    for place in places:
        if place.cell.cell_type != "code":
            continue
        if not place.edited:
            yield place
            continue
        program = Program({0: code_cell_of("", place.edited.source).source})
        kept = [line for line in program.statements if "lab" not in line.binds]
        place.edited.source = program.text(0, kept)
        added = _Cell(place.number, place.edited)
        _note_suspicious([added], notes)
        yield added
        number = len(places) + place.number  # hers keeps its own
        yield _Cell(number, place.cell, place.name, place.mark, was_missing=True)


def _python_cells(
    code: list[_Cell], notes: list[str]
) -> tuple[dict[int, Cell], dict[str, frozenset[int]]]:
    """Return the cells that run, by number, and those that run before each check."""
    cells: dict[int, Cell] = {}
    before: dict[str, frozenset[int]] = {}
    for place in sorted(code, key=lambda place: not place.is_setup):
        if place.mark and place.mark.is_fixed and not place.is_setup:
            before |= dict.fromkeys(check_ids(place.cell.source), frozenset(cells))
            continue
        title = place.title
        source = place.cell.source
        piece = code_cell_of(title, source)
        if piece.problem:
            notes.append(piece.problem)
            continue
        if piece.source.strip() != source.strip():
            notes.append(f"{title} has IPython syntax; only its Python code is run")
        cells[place.number] = Cell(place.number, title, piece.source)
    return cells, before


def _unwritten_names(
    code: list[_Cell], cells: Mapping[int, Cell], originals: _Originals
) -> frozenset[str]:
    """Return the names that the student has not written in their exercise cells."""
    unwritten: set[str] = set()
    for name, (original, mark) in originals.items():
        if not mark.solution or original.cell_type != "code":
            continue
        stubs = names_in(original.source)
        for place in code:
            if place.name == name and place.number in cells:
                source = cells[place.number].source
                if source.strip() != original.source.strip() and STUB[-1] not in source:
                    stubs -= names_in(source)
        unwritten |= stubs
    return frozenset(unwritten)
