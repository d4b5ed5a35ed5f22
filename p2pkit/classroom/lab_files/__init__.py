"""Lab files: source notebooks, their student releases, and submissions."""

from p2pkit.classroom.cells.syntax import Piece
from p2pkit.classroom.lab_files.release import (
    Course,
    HiddenCase,
    Mark,
    check_ids,
    checksum_of,
    export,
    hidden_cases,
    mark_of,
    marked,
    module_text,
    read,
    release,
    released,
    write,
)

__all__ = [
    "Course", "HiddenCase", "Mark", "Piece", "check_ids", "checksum_of", "export",
    "hidden_cases", "mark_of", "marked", "module_text", "read", "release", "released",
    "write",
]  # fmt: skip
