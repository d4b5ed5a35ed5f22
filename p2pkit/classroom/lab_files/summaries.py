"""What ``p2pkit labs list`` shows of each lab, for a teacher or for a student."""

from pathlib import Path
from typing import NamedTuple

from p2pkit.classroom.lab_files.release import Course, marked, read
from p2pkit.classroom.labs.lab import find, slugs
from p2pkit.classroom.labs.modules import add_lab_folder


class Summary(NamedTuple):
    """A lab's name, title, points and number of checks."""

    slug: str
    title: str
    points: float  # in all, with the written answers
    checks: int
    written_points: float = 0.0


def of_sources(course: Course) -> list[Summary]:
    """Summarize the labs of a teacher's course."""
    summaries = []
    for slug in course.slugs:
        lab = course.lab(slug)
        written = sum(course.written(slug).values())
        points = lab.points + written
        summaries.append(Summary(slug, lab.title, points, len(lab.checks), written))
    return summaries


def of_handouts(folder: Path) -> list[Summary]:
    """Summarize the released notebooks in a folder, which a teacher may have cut."""
    paths = {path.stem: path for path in folder.glob("lab*.ipynb")}
    if any((folder / slug / "__init__.py").is_file() for slug in paths):
        add_lab_folder(folder)  # a teacher's own lab comes with its package
    return [_of_handout(paths[slug]) for slug in slugs() if slug in paths]


def _of_handout(path: Path) -> Summary:
    # By id, so that a cell which the student has duplicated counts once.
    marks = {mark.grade_id: mark for _, mark in marked(read(path)) if mark.grade}
    return Summary(
        slug=path.stem,
        title=find(path.stem).title,
        points=sum(mark.points for mark in marks.values()),
        checks=sum(not mark.is_written for mark in marks.values()),
        written_points=sum(mark.points for mark in marks.values() if mark.is_written),
    )


def of_package() -> list[Summary]:
    """Summarize the labs that come with p2pkit."""
    labs = map(find, slugs())
    return [Summary(lab.slug, lab.title, lab.points, len(lab.checks)) for lab in labs]
