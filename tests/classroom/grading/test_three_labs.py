"""A class goes through three labs with the real grader, as docs/teachers.md says."""

import re
from datetime import timedelta
from pathlib import Path

import nbformat
import pytest

from p2pkit.classroom.grading.reports.exports import zipped
from tests.classroom.grading.platforms import (
    DUE,
    Person,
    canvas_import,
    download_path,
    moodle_import,
    roster,
)
from tests.classroom.own_lab import rows, run_here
from tests.classroom.ring_lab import write_ring_lab
from tests.support.sandbox import needs_sandbox
from tests.support.sizes import large

SLUGS = ("lab91_ring", "lab92_ring", "lab93_ring")
ANSWER = "<script>alert(1)</script> It wraps around."


def add_written_answer(path: Path) -> None:
    source = nbformat.read(path, 4)
    mark = {"grade": True, "solution": True, "grade_id": "why", "points": 25}
    cell = nbformat.v4.new_markdown_cell(
        "The model answer.", metadata={"nbgrader": mark}
    )
    source.cells.append(cell)
    nbformat.write(source, path)


def solved(folder: Path, student: str, slug: str) -> str:
    notebook = nbformat.read(folder / "handout" / student / f"{slug}.ipynb", 4)
    source = nbformat.read(folder / "labs/source" / slug / f"{slug}.ipynb", 4)
    for number in (4, 7, 12):
        notebook.cells[number].source = source.cells[number].source
    if slug == SLUGS[2]:
        assert notebook.cells[-1].source == ""
        notebook.cells[-1].source = ANSWER
    return nbformat.writes(notebook)


@pytest.mark.slow
@needs_sandbox
@pytest.mark.timeout(1200)  # six runs of the grader
@pytest.mark.parametrize(
    ("platform", "size"), [("moodle", 2), large("moodle", 30), large("canvas", 30)]
)
def test_three_labs_with_a_written_answer(
    tmp_path: Path, platform: str, size: int
) -> None:
    people = [Person(f"s{n}", "Zoë", f"Li{'e' * n}", 7000 + n) for n in range(size)]
    people[1] = people[1]._replace(when=DUE + timedelta(hours=3))
    text, column = roster(platform, people)
    settings = (
        f'roster = "class.csv"\ncolumn = "{column}"\npersonal = true\n'
        'secret_file = "secret.txt"\noverrides = "hand.csv"\n'
        "late.percent_per_day = 10\n"
    )
    classes, files = {}, {"class.csv": text, "secret.txt": "a phrase"}
    for at, slug in enumerate(SLUGS):
        write_ring_lab(tmp_path / "labs", slug)
        shift = 100 * at * (platform == "moodle")  # numbers differ by assignment
        classes[slug] = [one._replace(number=one.number + shift) for one in people]
        sheet, _ = roster(platform, classes[slug])
        files[f"{slug}.csv"] = sheet.replace("Lab 1 (77)", f"{slug} ({77 + at})")
        settings += (
            f'[labs.{slug}]\ndue = {DUE}\ngradebook = "{slug}.csv"\nweight = {at + 1}\n'
            f'grade_column = "{slug}"\n'
        )
    by_hand = "student,lab,check,attempt,points,comment,late_days\n"
    by_hand += "".join(f"s1,{it},,,,,1\n" for it in SLUGS if platform == "canvas")
    for name, content in {
        **files,
        "course.toml": settings,
        "hand.csv": by_hand,
    }.items():
        (tmp_path / name).write_text(content, "utf-8")
    add_written_answer(tmp_path / "labs/source" / SLUGS[2] / f"{SLUGS[2]}.ipynb")
    run_here(tmp_path, "labs", "release", "--into", "handout")

    for slug, group in classes.items():
        (tmp_path / f"{slug}.zip").write_bytes(
            zipped(
                {
                    download_path(platform, one, f"{slug}.ipynb"): solved(
                        tmp_path, one.login, slug
                    )
                    for one in group
                }
            )
        )
        (tmp_path / f"{slug}.csv").touch()  # the worksheet is saved after the download
        said = run_here(tmp_path, "grade", f"{slug}.zip", "--jobs", "2")

    assert "written answers are pending" in said
    assert {one["total"] for one in rows(tmp_path / "grades/term.csv")} == {""}
    page = (tmp_path / f"grades/review/{SLUGS[2]}.html").read_text("utf-8")
    assert "<script" not in page
    assert page.count("&lt;script&gt;alert(1)") == size
    lines = re.findall(r"^s\d+,\w+,why,\w+,", page, re.MULTILINE)
    (tmp_path / "hand.csv").write_text(by_hand + "".join(f"{it}25\n" for it in lines))

    said = run_here(tmp_path, "grade", *(f"{slug}.zip" for slug in reversed(SLUGS)))

    assert f"{3 * size} graded ({3 * size} unchanged), 0 not graded" in said
    totals = {
        one["student"]: one["total"] for one in rows(tmp_path / "grades/term.csv")
    }
    assert totals == {one.login: "100" for one in people} | {"s1": "90"}
    for slug, group in classes.items():
        text = (tmp_path / f"grades/import/{slug}.csv").read_text("utf-8")
        taken = (
            moodle_import(text, 20, {})
            if platform == "moodle"
            else canvas_import(text)[f"{slug} ({77 + SLUGS.index(slug)})"]
        )
        assert taken == {one.number: 18 if one.login == "s1" else 20 for one in group}
