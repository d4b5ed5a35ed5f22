"""The syllabus's four-week course needs no lecture that it has not had yet."""

import re

from p2pkit.classroom.lectures.course import subject_of
from tests.notebooks.lectures import LECTURES, ROOT, cells

SYLLABUS = (ROOT / "docs/syllabus.md").read_text("utf-8")
BY_SUBJECT = {subject_of(one.name): one.stem for one in LECTURES}


def weeks(heading):
    """Return the lectures and then the labs of each week, as paths from the root."""
    section = SYLLABUS.partition(f"## {heading}\n")[2].partition("\n## ")[0]
    rows = re.findall(r"(?m)^\| \d+ \|.*", section)
    return [re.findall(r"\(\.\./(\w+/\w+)\.ipynb\)", row) for row in rows]


def prerequisites(path):
    """Return those that a lecture lists, or all lectures that a lab mentions."""
    text = "\n".join(one.source for one in cells(ROOT / f"{path}.ipynb", "markdown"))
    if path.startswith("notebooks/"):
        [line] = re.findall(r"\*\*Prerequisites:\*\*.*", text)
        names = re.findall(r"\]\((\w+)\.ipynb", line)
    else:
        lines = " ".join(re.findall(r"(?m)^.*\b[Ll]ectures?\b.*", text))
        subjects = [subject_of(one.lower()) for one in re.findall(r"[`*/](\w+)", lines)]
        names = [BY_SUBJECT[one] for one in subjects if one in BY_SUBJECT]
    return {f"notebooks/{name}" for name in names}


def skipped(course):
    """Return, by notebook, the prerequisites that do not come before it."""
    lacking = {x: prerequisites(x) - set(course[:at]) for at, x in enumerate(course)}
    return {path: needed for path, needed in lacking.items() if needed}


def test_every_prerequisite_comes_earlier_in_the_four_weeks():
    plan = weeks("4 weeks")

    assert len(plan) == 4
    assert skipped([path for week in plan for path in week]) == {}


def test_each_lab_follows_a_lecture_of_its_week_in_the_long_course():
    course = [path for week in weeks("4 weeks") for path in week]
    usual_week = {path: week for week in weeks("14 weeks") for path in week}
    labs = [path for path in course if path.startswith("labs/")]

    assert labs
    for lab in labs:
        assert set(usual_week[lab]) & set(course[: course.index(lab)]), lab


def test_a_skipped_prerequisite_is_detected():
    found = skipped(["labs/lab2_search", "notebooks/13_random_walks"])

    assert "notebooks/13_random_walks" in found["labs/lab2_search"]
    assert "notebooks/12_flooding" in found["notebooks/13_random_walks"]
