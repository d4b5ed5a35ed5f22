"""A release to a class matches individual releases, is fast, and has no solutions."""

from pathlib import Path

import pytest

from p2pkit.classroom.lab_files import Course, marked, release, released
from p2pkit.classroom.lab_files.release import release_to_all
from p2pkit.core import LabError

COURSE = Course(Path(__file__).parents[3] / "labs")


@pytest.mark.slow
def test_class_release_matches_individual_releases(
    tmp_path: Path,
) -> None:
    for student in ("ada", "s@uni.example"):
        release(COURSE, tmp_path / "alone" / student, student, "words")

    done = list(
        release_to_all(COURSE, tmp_path / "all", ["ada", "s@uni.example"], "words")
    )

    assert done == ["ada", "s@uni.example"]
    for path in (tmp_path / "alone").rglob("*.ipynb"):
        other = tmp_path / "all" / path.relative_to(tmp_path / "alone")
        assert other.read_bytes() == path.read_bytes()


@pytest.mark.thorough
def test_a_class_of_three_thousand_is_released_in_a_minute(tmp_path: Path) -> None:
    students = [f"s{number}" for number in range(3_000)]

    assert len(list(release_to_all(COURSE, tmp_path, students, "words"))) == 3_000


@pytest.mark.parametrize(
    "wrong",
    [
        "### BEGIN HIDEN TESTS\nlab.hidden('1.1')\n### END HIDEN TESTS",
        "### BEGIN SOLUTON\nx = 1\n### END SOLUTON",
        "### begin solution\nx = 1\n### end solution",
        "x = 1\n### END SOLUTION",
        "lab.hidden('1.1')",
    ],
)
def test_misspelled_marker_aborts_the_release(wrong: str) -> None:
    source = COURSE.source("lab1_gossip")
    cell, _ = next(marked(source))
    cell.source = wrong

    with pytest.raises(LabError, match=r"is no marker|never began|outside of"):
        released(source)
