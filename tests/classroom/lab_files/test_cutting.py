"""A teacher cuts a lab in its source; the handout, its checks and the grader agree."""

from pathlib import Path

import pytest

from p2pkit.classroom.grading.notebooks import Submission
from p2pkit.classroom.grading.overrides import override_of
from p2pkit.classroom.grading.running.grader import Grader, Policy
from p2pkit.classroom.grading.running.restoring import OTHER_POINTS
from p2pkit.classroom.lab_files import Course, export, marked, released, write
from p2pkit.classroom.lab_files.cutting import changes, require_complete, stale_texts
from p2pkit.classroom.lab_files.release import notebook_text, run_in_process
from p2pkit.classroom.lab_files.verify import require_unsolved, trials_of
from p2pkit.core import LabError
from tests.classroom.labs.solutions import COURSE
from tests.support.sandbox import needs_sandbox

SLUG = "lab10_chain"


def cell_of(notebook, name):
    return next(cell for cell, mark in marked(notebook) if mark.grade_id == name)


def cut(folder, *deleted, given=(), points=(), slug=SLUG):
    """Return a course whose lab lacks some cells, and has other tags and points."""
    source = COURSE.source(slug)
    for name in deleted:
        source.cells.remove(cell_of(source, name))
    for name in given:
        cell_of(source, name).metadata.tags = ["given"]
    for name, value in dict(points).items():
        cell_of(source, name).metadata.nbgrader.points = value
    write(source, Course(folder).source_path(slug))
    return Course(folder)


def test_the_handout_shows_the_points_of_the_source(tmp_path):
    course = cut(tmp_path, "sketch", "check-4-1", points={"check-1-1": 20})
    total = course.lab(SLUG).points

    handout = released(course.source(SLUG), "ada", "secret")

    names = {}
    assert run_in_process(export(handout), names) == []
    assert total == 100 - COURSE.lab(SLUG)["4.1"].points + 8
    assert repr(names["lab"]) == f"<{SLUG} of ada: {total:g} points>"
    assert f" {total:g} points" in handout.cells[0].source
    with pytest.raises(LabError, match=r"has no check '4\.1'"):
        names["lab"].check("4.1")
    assert changes(course, SLUG) == [
        "check 1.1 is worth 20, not 12",
        "it has no check 4.1",
    ]
    assert "still mentions sketch" in next(stale_texts(course, SLUG))
    assert len(trials_of(course, [SLUG])) == 5  # no wrong answers, no mutants


@pytest.mark.parametrize(
    ("deleted", "points", "message"),
    [
        (["sketch"], {}, r"defines sketch, which is needed by check 4\.1: delete"),
        (["follower", "check-2-1"], {}, r"Follower, .* check 3\.1, .* cell .*given"),
        ([], {"check-1-1": -1}, "check-1-1 has -1 points"),
        ([], {"check-6-1": "five"}, "its metadata gives it no points"),
    ],
)
def test_rejects_a_cut_that_breaks_the_lab(tmp_path, deleted, points, message):
    with pytest.raises(LabError, match=message):
        require_complete(cut(tmp_path, *deleted, points=points), SLUG)


def test_a_star_import_hides_no_deleted_exercise(tmp_path):
    course = cut(tmp_path, "monger", slug="lab1_gossip")

    with pytest.raises(LabError, match=r"defines Monger, which is needed by check 2"):
        require_complete(course, "lab1_gossip")


@pytest.mark.parametrize("slug", COURSE.slugs)
def test_a_whole_lab_lacks_nothing(slug):
    require_complete(COURSE, slug)

    assert list(stale_texts(COURSE, slug)) == []


def test_a_dropped_check_passes_on_its_prerequisites(tmp_path):
    assert cut(tmp_path, "check-3-1").lab(SLUG)["3.2"].needs == ("2.1",)


@pytest.mark.slow
def test_a_given_exercise_is_released_solved_and_earns_nothing(tmp_path):
    course = cut(tmp_path, "check-2-1", given=["follower"])
    require_unsolved(course, [SLUG])

    text = cell_of(released(course.source(SLUG)), "follower").source
    assert "return " in text
    assert "SOLUTION" not in text
    with pytest.raises(LabError, match="delete the checks of an exercise with the tag"):
        require_unsolved(cut(tmp_path, given=["follower"]), [SLUG])


def test_overrides_are_for_the_checks_and_points_of_the_source(tmp_path):
    course = cut(tmp_path, "check-4-1", points={"check-1-1": 20})

    assert override_of({"check": "1.1", "points": "20"}, SLUG, course).points == 20
    with pytest.raises(LabError, match=r"has no check '4\.1'"):
        override_of({"check": "4.1", "points": "1"}, SLUG, course)


@needs_sandbox
@pytest.mark.slow
@pytest.mark.parametrize("copy", ["as released", "edited", "released before the cut"])
def test_the_grader_takes_the_points_from_the_source_alone(tmp_path, copy):
    course = cut(tmp_path, "sketch", "check-4-1", points={"check-1-1": 20})
    source = (COURSE if "before" in copy else course).source(SLUG)
    notebook = released(source)
    cell_of(notebook, "make-proof").source = cell_of(source, "make-proof").source
    if copy == "edited":
        opening = cell_of(notebook, "open")
        opening.source = opening.source.replace('"1.1": 20', '"1.1": 99')
        cell_of(notebook, "check-1-1").metadata.nbgrader.points = 99
    grader = Grader(course, SLUG, Policy(), only=["1.1", "4.1"])

    work = Submission(Path("ada.ipynb"), "ada", SLUG)
    result = grader.grade(work, notebook_text(notebook).encode())

    assert (result.earned, result.points) == (20, 20)
    note = f"{OTHER_POINTS}; the lab's current ones apply"
    notes = [] if copy == "as released" else [note]
    assert list(result.notes) == notes
