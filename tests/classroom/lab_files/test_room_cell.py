"""The cell in which a lecturer opens a room gets into no handout."""

from pathlib import Path

import nbformat
import pytest

from p2pkit.classroom.lab_files import Course, release
from p2pkit.classroom.lab_files.release import release_to_all, write
from p2pkit.core import LabError

SLUG = "lab1_gossip"
ROOM = "from p2pkit import Room\n\nroom = Room(Repair, nodes=40)"


def course_with(folder, cell):
    source = Course(Path(__file__).parents[3] / "labs").source(SLUG)
    source.cells.append(cell)
    write(source, Course(folder).source_path(SLUG))
    return Course(folder)


def test_a_source_that_opens_a_room_is_not_released(tmp_path):
    course = course_with(tmp_path, nbformat.v4.new_code_cell(ROOM))
    into = tmp_path / "handout"
    with pytest.raises(LabError, match="opens a Room"):
        release(course, into)
    with pytest.raises(LabError, match="opens a Room"):
        list(release_to_all(course, into, ["ada"], "words"))
    assert not into.exists()


def test_a_locked_cell_may_open_a_room(tmp_path):
    metadata = {"nbgrader": {"grade_id": "room", "locked": True}}
    course = course_with(tmp_path, nbformat.v4.new_code_cell(ROOM, metadata=metadata))
    (path,) = release(course, tmp_path / "handout")
    assert "Room(Repair" in path.read_text("utf-8")
