"""Follow the steps of docs/teachers.md from releasing a lab to returning feedback."""

import json
import subprocess
import sys
import zipfile
from datetime import timedelta
from pathlib import Path

import nbformat
import pytest

from p2pkit.classroom.grading.reports.exports import zipped
from tests.classroom.grading.platforms import (
    DUE,
    PLATFORMS,
    Person,
    download_path,
    metadata,
    roster,
)
from tests.classroom.own_lab import NOTEBOOK, SLUG, rows, run, run_here
from tests.classroom.ring_lab import write_ring_lab
from tests.support.sandbox import needs_sandbox
from tests.support.sizes import large

pytestmark = pytest.mark.usefixtures("one_processor")


SETTINGS = """\
roster = "class.csv"
column = "{column}"
personal = true
secret_file = "secret.txt"
overrides = "overrides.csv"
timezone = "UTC"

[late]
percent_per_day = 10

[labs.{slug}]
due = 2026-11-05T23:59:00
extensions = {{ s2 = 2026-11-08 }}
grade_column = "Lab 1"
pairs = {pairs}
"""
OVERRIDES = (
    f"student;lab;check;points;late_days;comment\ns0;{SLUG};1.2;12,5;;Near <b>\n"
)


def answered(folder: Path, student: str, *, whole: bool = True) -> str:
    """Return a student's notebook with all exercises solved, or only the first."""
    notebook = nbformat.read(folder / "handout" / student / NOTEBOOK, 4)
    source = nbformat.read(folder / "labs" / "source" / SLUG / NOTEBOOK, 4)
    for number in (4, 7, 12) if whole else (4,):
        notebook.cells[number].source = source.cells[number].source
    return nbformat.writes(notebook)


def points(folder: Path) -> dict[str, str]:
    return {one["student"]: one["points"] for one in rows(folder / "grades/grades.csv")}


@pytest.mark.slow
@needs_sandbox
@pytest.mark.timeout(1200)  # four runs of the grader
@pytest.mark.parametrize(
    ("platform", "size"),
    [
        ("moodle", 6),
        *(large(one, 30 if n < 4 else 6) for n, one in enumerate(PLATFORMS)),
    ],
)
def test_a_lab_from_release_to_feedback(
    tmp_path: Path, platform: str, size: int
) -> None:
    # s0 has an override, s1 is late, s2 has an extension, s3 submits with s4, and the
    # last student submits after the others were graded.
    people = [Person(f"s{n}", "Zoë", f"Li{'e' * n}", 7000 + n) for n in range(size)]
    for number in (1, 2):
        people[number] = people[number]._replace(when=DUE + timedelta(hours=30))
    text, column = roster(platform, people)
    pairs = "[]" if platform == "gradescope" else '[["s3", "s4"]]'
    for name, content in {
        "class.csv": text, "secret.txt": "a phrase", "overrides.csv": "student,lab\n",
        "course.toml": SETTINGS.format(column=column, slug=SLUG, pairs=pairs),
    }.items():  # fmt: skip
        (tmp_path / name).write_text(content, "utf-8")
    write_ring_lab(tmp_path / "labs", SLUG)
    run_here(tmp_path, "labs", "release", "--into", "handout", "--zip", "handout.zip")
    assert (
        len({one.split("/")[0] for one in names_in(tmp_path / "handout.zip")}) == size
    )

    def download(name: str, group: list[Person]) -> str:
        files: dict[str, str | bytes] = {
            download_path(platform, one, NOTEBOOK): answered(
                tmp_path,
                {"s3": "s4"}.get(one.login, one.login),
                whole=one.login != "s0",
            )
            for one in group
        }
        if platform == "gradescope":
            files |= metadata(
                [people[3:5] if it.login == "s3" else [it] for it in group]
            )
        (tmp_path / name).write_bytes(zipped(files))
        (tmp_path / "class.csv").touch()  # the worksheet is saved after the download
        return name

    first = download("download.zip", [one for one in people[:-1] if one.login != "s4"])
    run_here(tmp_path, "grade", first, "--no-nbval", "--jobs", "2")
    report = (tmp_path / "grades/report.txt").read_text("utf-8")

    expected = {one.login: "100" for one in people[:-1]} | {"s0": "50", "s1": "80"}
    unknown = {"s1": "", "s2": ""} if platform in ("canvas", "ilias") else {}
    assert points(tmp_path) == expected | unknown
    assert f"no submission from s{size - 1}" in report
    assert "not released for" not in report
    assert "LATE: s1 (" in report

    by_hand = f"s1;{SLUG};;;2;\ns2;{SLUG};;;0;\n" if unknown else ""
    (tmp_path / "overrides.csv").write_text(OVERRIDES + by_hand)
    run_here(tmp_path, "grade", download("more.zip", people[-1:]), "--no-nbval")
    expected |= {"s0": "62.5", people[-1].login: "100"}
    assert points(tmp_path) == expected

    with (tmp_path / "labs/source" / SLUG / SLUG / "checks.py").open("a") as file:
        file.write("# corrected\n")
    report = run(tmp_path, "grade", first, "more.zip", "--no-nbval", "--jobs", "2")
    assert f"{size} graded (0 unchanged), 0 not graded" in report
    assert points(tmp_path) == expected
    page = (tmp_path / "grades/feedback/s0" / f"{SLUG}.html").read_text("utf-8")
    assert "Near &lt;b&gt;" in page
    check_import(tmp_path / "grades" / "import", platform, people)


def names_in(path: Path) -> list[str]:
    with zipfile.ZipFile(path) as archive:
        return archive.namelist()


def check_import(folder: Path, platform: str, people: list[Person]) -> None:
    """Validate the exported files against the rules of the platform's importer."""
    table, archive = rows(folder / f"{SLUG}.csv"), folder / f"{SLUG}-feedback.zip"
    names, everyone = names_in(archive), {str(one.number) for one in people}
    first = table[platform == "canvas"]
    assert len(table) == len(people) + (platform == "canvas")
    if platform == "moodle":
        assert (first["Identifier"], first["Grade"]) == ("Participant 7000", "12.5")
        assert first["Last modified (grade)"] == "-"
        parts = [one.split("/")[0].split("_") for one in names]
        assert {one[1] for one in parts} == everyone
        assert {tuple(one[2:4]) for one in parts} == {("assignsubmission", "file")}
    elif platform == "canvas":
        assert (first["ID"], first["Lab 1 (77)"]) == ("7000", "12.5")
        assert "Quiz (76)" not in first
        numbers = [[it for it in one.split("_") if it.isdigit()][:2] for one in names]
        assert sorted(numbers) == [[n, f"9{n}"] for n in sorted(everyone - {"7004"})]
        with zipfile.ZipFile(archive) as file:
            nbformat.validate(nbformat.reads(file.read(names[0]).decode(), 4))
    elif platform == "blackboard":
        assert (first["Username"], first["Lab 1 [Total Pts: 20 Score] |77"]) == (
            "s0",
            "12.5",
        )
        assert "Check 1.2: 12.5 of 20" in first["Feedback to Learner"]
    elif platform == "brightspace":
        assert [*first.values()] == ["#s0", "Zoë", "Li", "12.5", "#"]
        assert names[0].startswith("7000-55 - s0 Zoë Li - Nov 5, 2026 1022 AM/")
    elif platform == "ilias":
        assert names[0].startswith(f"multi_feedback_{SLUG}/Li_Zoë_s0_7000/")
    else:
        assert autograded(archive, folder / "autograder", 7000)["score"] == 62.5
        with pytest.raises(subprocess.CalledProcessError):
            autograded(archive, folder / "later", 9999)
        assert not [*folder.glob("later/results/*")]


def autograded(archive: Path, root: Path, number: int) -> dict:
    """Run the autograder in the layout that Gradescope documents."""
    with zipfile.ZipFile(archive) as file:
        file.extractall(root / "source")
        file.extract("run_autograder", root)
    (root / "results").mkdir()
    (root / "submission_metadata.json").write_text(json.dumps({"id": number}))
    subprocess.run([sys.executable, root / "run_autograder"], check=True)
    return json.loads((root / "results" / "results.json").read_text())
