"""The fixture that tests of `p2pkit grade` share."""

from pathlib import Path

import pytest

from tests.classroom.grading.terms import Term
from tests.classroom.grading.uploads import ROSTER


@pytest.fixture
def course(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Term:
    """Return a term with a roster of three students and no due date."""
    term = Term(tmp_path, monkeypatch)
    term.write("course.toml", ROSTER)
    term.write("r.csv", "id,name\nada,Ada L\nben,Ben M\ncy,Cy N\n")
    return term
