"""Recognize a handout that a student has uploaded without any work in it.

Each released exercise cell carries a checksum of its stub, so this needs no source and
holds for the handouts of every release. A forged checksum only harms its author.
"""

from typing import Any

import msgspec

from p2pkit.classroom.cells.syntax import code_cell_of, names_in
from p2pkit.classroom.grading.notebooks import MAX_CELL_CHARS, MAX_CODE_CHARS, NEW_LINE
from p2pkit.classroom.lab_files.release import checksum_of, mark_of
from p2pkit.runtime.files import decode_text


class _SavedCell(msgspec.Struct):
    cell_type: str
    source: str | list[str]
    metadata: dict[str, Any]

    def as_dict(self) -> dict[str, Any]:
        source = NEW_LINE.sub("\n", "".join(self.source))
        return msgspec.structs.asdict(self) | {"source": source}


class _SavedNotebook(msgspec.Struct):
    """A notebook without its outputs; nbformat takes too long for a whole class."""

    cells: list[_SavedCell]


def is_untouched(data: bytes) -> bool:
    """Return whether a file is a lab without work; False if that is not certain."""
    try:
        notebook = msgspec.json.decode(decode_text(data), type=_SavedNotebook)
    except msgspec.MsgspecError, UnicodeDecodeError, RecursionError:
        return False
    exercises = []
    others = []
    for cell in map(_SavedCell.as_dict, notebook.cells):
        mark = mark_of(cell)
        if mark is None:
            others.append(cell)
        elif mark.solution:
            trimmed = cell | {"source": cell["source"].rstrip()}  # Enter is no work
            checksums = checksum_of(cell, mark), checksum_of(trimmed, mark)
            if mark.checksum not in checksums:
                return False
            exercises.append(cell)
    sizes = [len(cell["source"]) for cell in (*exercises, *others)]
    if not exercises or max(sizes) > MAX_CELL_CHARS or sum(sizes) > MAX_CODE_CHARS:
        return False
    # An answer also counts in a cell that the student has added.
    return _defined(exercises).isdisjoint(_defined(others))


def _defined(cells: list[dict[str, Any]]) -> set[str]:
    sources = (cell["source"] for cell in cells if cell["cell_type"] == "code")
    return {
        name for source in sources for name in names_in(code_cell_of("", source).source)
    }
