"""Personal notebooks are never graded as generic ones, nor the other way around."""

from pathlib import Path

import nbformat
import pytest

from p2pkit.classroom.grading.notebooks import Submission
from p2pkit.classroom.grading.running.grader import WRONG_TICKET, Grader, Policy
from p2pkit.classroom.lab_files import released
from p2pkit.classroom.labs.lab import ticket_of
from tests.classroom.grading.cheats.builders import COURSE, SLUG

pytestmark = pytest.mark.usefixtures("one_processor")


SECRET = "of the tests"


def released_bytes(student: str, secret: str = SECRET) -> bytes:
    notebook = released(COURSE.source(SLUG), student, secret)
    return nbformat.writes(notebook, version=4).encode()


def grader(*, personal: bool) -> Grader:
    return Grader(COURSE, SLUG, Policy(SECRET, personal=personal))


def test_personal_notebook_is_rejected_without_the_personal_option() -> None:
    anna = Submission(Path("anna.ipynb"), "anna", SLUG)

    result = grader(personal=False).grade(anna, released_bytes("anna"))

    assert "personal notebook of anna: grade it with" in result.refused
    assert "--personal" in result.refused


@pytest.mark.parametrize(
    ("personal", "data"), [(False, released_bytes("")), (True, released_bytes("anna"))]
)
def test_a_notebook_graded_as_it_was_released_has_no_note(
    personal: bool, data: bytes
) -> None:
    assert grader(personal=personal).restore("anna", data).notes == []


@pytest.mark.parametrize(
    "data",
    [
        released_bytes(""),
        released_bytes("bob"),
        released_bytes("anna", "of another course"),
    ],
    ids=["nobody's", "a neighbor's", "of another secret"],
)
def test_wrong_ticket_is_noted_and_replaced(data: bytes) -> None:
    left = grader(personal=True).restore("anna", data)

    code = "\n".join(cell.source for cell in left.notebook.cells)
    assert left.notes[0].startswith(WRONG_TICKET)
    assert f'ticket="{ticket_of("anna", SECRET)}"' in code
