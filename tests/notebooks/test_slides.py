"""Each core lecture is a deck of what a hall can see."""

import json

import pytest

from p2pkit.classroom.lectures.course import student_files
from tests.notebooks.lectures import LECTURES, ROOT, is_check, read

CORE = [one for one in LECTURES if one.stem[0].isdigit()]


def slide_type(cell):
    return cell["metadata"].get("slideshow", {}).get("slide_type")


@pytest.mark.parametrize("lecture", CORE, ids=lambda one: one.stem)
def test_a_deck_runs_from_the_title_to_the_summary(lecture):
    book = read(lecture).cells
    slides = [one for one in book if slide_type(one) == "slide"]
    prose = [cell for cell in slides if cell.cell_type == "markdown"]

    # A cell without a type would be added to the slide before it.
    assert [one.source for one in book if slide_type(one) is None] == []
    assert slides[0] == book[0]
    assert slides[-1].source.startswith("## Summary")
    assert prose == [slides[0], slides[-1]]
    assert all(cell.outputs for cell in slides[1:-1])
    assert all(cell in slides for cell in book if "guided=True" in cell.source)
    # A prediction also brings the style sheet for large type.
    assert any("Predict(" in cell.source for cell in slides)
    assert not any(map(is_check, slides))


def test_the_students_copy_keeps_the_slides():
    files = student_files(ROOT)
    [copy] = (data for name, data in files.items() if name.endswith(CORE[0].name))
    original = [one for one in read(CORE[0]).cells if not is_check(one)]

    assert [*map(slide_type, json.loads(copy)["cells"])] == [*map(slide_type, original)]
