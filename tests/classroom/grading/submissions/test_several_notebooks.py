"""Each uploaded notebook is an attempt, and the untouched handout never beats work."""

import json
import re
from datetime import datetime
from pathlib import Path

import pytest

from p2pkit.classroom.grading.submissions.untouched import is_untouched
from tests.classroom.grading.platforms import moodle_prefix
from tests.classroom.grading.terms import Term, ids, mark, notebook
from tests.classroom.grading.uploads import DUE, HANDOUTS, SLUG, blackboard, handout

FILE = f"{SLUG}.ipynb"
MOODLE = f"{moodle_prefix('Ada Li', 11)}/"
ON_TIME, LATE = datetime(2026, 11, 5, 21), datetime(2026, 11, 6, 8)


def attempt_of(term: Term, name: str) -> str:
    explanation = term.grade("--explain", "ada")
    return re.findall(rf"attempt (a\w{{11}}),.*{re.escape(name)}$", explanation, re.M)[
        0
    ]


@pytest.mark.parametrize(
    "path", sorted(HANDOUTS.glob("lab*.ipynb")), ids=lambda x: x.stem
)
def test_recognizes_each_handout_and_any_edit_of_an_exercise(path: Path) -> None:
    released = json.loads(path.read_bytes())
    assert is_untouched(path.read_bytes())
    for cell in released["cells"]:
        if cell["metadata"].get("nbgrader", {}).get("solution"):
            edited = cell | {"source": [*cell["source"], "\nx = 1"]}
            cells = [edited if other is cell else other for other in released["cells"]]
            assert not is_untouched(json.dumps({"cells": cells}).encode())


def test_blank_lines_after_a_stub_are_no_work() -> None:
    released = json.loads(handout())
    for cell in released["cells"]:
        cell["source"] = [*cell["source"], "\n    \n"]

    assert is_untouched(json.dumps(released).encode())


def test_only_an_answer_in_an_added_cell_is_work() -> None:
    assert is_untouched(handout("print(1)", "%time ?").encode("utf-8-sig"))
    assert not is_untouched(handout("class Pinger: ...").encode())


@pytest.mark.parametrize("data", [b"", b"\xff{", b"[" * 99_999, b'{"cells": []}'])
def test_another_file_is_not_taken_for_the_handout(data: bytes) -> None:
    assert not is_untouched(data)


@pytest.mark.parametrize("suffix", ["_FINAL", " (1)", "-Copy1"])
@pytest.mark.parametrize(
    "prefix", ["ada/", blackboard(), f"{moodle_prefix('Ada L', 11)}/", "lada_7_9_"]
)
def test_work_beats_the_handout_beside_it(
    course: Term, prefix: str, suffix: str
) -> None:
    files = {prefix + FILE: handout(), f"{prefix}{SLUG}{suffix}.ipynb": notebook(80)}

    output = course.grade(course.download("all.zip", files))

    assert course.points() == {"ada": 80}
    assert "Needs your decision" not in output
    assert "without any work, which does not count: ada" in output
    mark(course, {attempt_of(course, FILE): "counts"})
    assert course.points() == {"ada": 0}


def test_work_beats_a_later_upload_of_the_handout(course: Term) -> None:
    files = {blackboard(day=4) + FILE: notebook(80), blackboard() + FILE: handout()}

    output = course.grade(course.download("all.zip", files))

    assert course.points() == {"ada": 80}
    assert "Needs your decision" not in output


def test_handout_alone_is_graded(course: Term) -> None:
    course.grade(course.download("all.zip", {f"ada/{FILE}": handout()}))

    assert course.points() == {"ada": 0}


def test_teacher_chooses_among_notebooks_with_work(course: Term) -> None:
    course.accept("attempt")
    files = {f"ada/{FILE}": notebook(30), f"ada/{SLUG}_FINAL.ipynb": notebook(80)}
    output = course.grade(course.download("all.zip", files))
    first, final = ids(course)
    assert f"(attempts: {first} counts now, {final})" in output
    Path("all.zip").unlink()

    for marks, points in [
        ({final: "counts"}, 80),
        ({}, 30),
        ({first: "ignore"}, 80),
        ({first: "counts", final: "counts"}, None),
    ]:
        mark(course, marks)
        assert course.points() == {"ada": points}


def test_chosen_notebook_keeps_the_time_of_its_submission(course: Term) -> None:
    course.accept("attempt")
    course.write("course.toml", f'roster = "s.csv"\ncolumn = "ID number"\n{DUE}')
    for day, when in (1, ON_TIME), (2, LATE):
        course.worksheet("s.csv", 11, {"ada": ("", when)})
        spare = f"{MOODLE}{SLUG}_v{day}.ipynb"
        files = {MOODLE + FILE: notebook(20 + day), spare: notebook(80, day)}
        course.grade(course.download(f"{day}.zip", files, day, when))
    assert course.points() == {"ada": 12}

    for name, points in ("_v1.ipynb", 80), ("_v2.ipynb", 70):
        mark(course, {attempt_of(course, name): "counts"})
        assert course.points() == {"ada": points}
