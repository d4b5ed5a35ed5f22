"""Moodle's group assignments, anonymous submissions and reopened attempts."""

import csv
import zipfile
from collections.abc import Mapping
from datetime import datetime
from pathlib import Path

import pytest
from typer.testing import CliRunner

from p2pkit.classroom.grading.notebooks import Submission
from p2pkit.classroom.grading.running.grader import Grader, Policy
from p2pkit.classroom.lab_files import Course
from p2pkit.cli.app import app
from tests.classroom.grading.terms import LABS, Term, notebook

LAB = LABS[0]
SOURCES = Path(__file__).parents[3] / "labs"
FEEDBACK = f"grades/import/{LAB}-feedback.zip"
SUBMITTED = datetime(2026, 11, 5, 10)
SETTINGS = f"""\
roster = "class.csv"
column = "ID number"
personal = true
[labs.{LAB}]
gradebook = "sheet.csv"
"""

# The participants 1 to 5, so that each group's id is the number of a non-member.
GROUPS = {
    "ada": "Team A", "ben": "Team A", "cy": "R&D_2", "dee": "R&D_2",
    "eve": "Default group",
}  # fmt: skip
MEMBERS = {3: ["ada", "ben"], 1: ["cy", "dee"]}
IDS = '[group_ids]\n"Team A" = 3\n"R&D_2" = 1\n'


@pytest.fixture
def term(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Term:
    term = Term(tmp_path, monkeypatch)
    people = [[student.title(), "Li", student] for student in GROUPS]
    term.table("class.csv", [["First name", "Last name", "ID number"], *people])
    term.write("course.toml", SETTINGS)
    return term


def write_sheet(term: Term, groups: Mapping[str, str]) -> None:
    rows = {student: (group, SUBMITTED) for student, group in groups.items()}
    term.worksheet("sheet.csv", 1, rows)


def download(term: Term, points: Mapping[str, int]) -> str:
    files = {
        f"{label}_assignsubmission_file/{LAB}.ipynb": notebook(earned)
        for label, earned in points.items()
    }
    return term.download("work.zip", files)


def received(path: str, by_number: Mapping[int, list[str]]) -> dict[str, str]:
    """Return each student's file; Moodle reads only the number in a folder's name."""
    files = {}
    with zipfile.ZipFile(path) as archive:
        for name in archive.namelist():
            for student in by_number[int(name.split("_")[1])]:
                assert student not in files
                files[student] = archive.read(name).decode()
    return files


def release(*slugs: str):
    options = ["--course", str(SOURCES), "--into", "handout", "--zip", "handout.zip"]
    words = ["labs", "release", *(slugs or [LAB]), *options]
    return CliRunner().invoke(app, words, env={"P2PKIT_COURSE_SECRET": "words"})


def grade_groups(term: Term, *words: str) -> str:
    write_sheet(term, GROUPS)
    points = {"Team A_3": 80, "RD 2_1": 60, "Default group": 40}
    return term.grade(download(term, points), *words)


def test_feedback_reaches_the_members_of_its_group(term: Term) -> None:
    said = grade_groups(term)

    pages = received(FEEDBACK, MEMBERS)
    assert pages.keys() == {"ada", "ben", "cy", "dee"}
    assert "80 of 100" in pages["ben"]
    assert f"<h1>{LAB}: cy and dee</h1>" in pages["dee"]
    assert "60 of 100" in pages["dee"]
    assert "has nothing for eve:" in said


@pytest.mark.parametrize("students", [["ada"], ["ben"], ["ada", "ben"]])
def test_a_group_gets_only_a_comment_that_all_members_have(term, students) -> None:
    rows = [[student, LAB, "See me"] for student in students]
    term.table("o.csv", [["student", "lab", "comment"], *rows])

    said = grade_groups(term, "--overrides", "o.csv")

    pages = received(FEEDBACK, MEMBERS)
    if len(students) == 2:
        assert "See me" in pages["ada"]
    else:
        assert pages.keys() == {"cy", "dee"}
        assert "has nothing for ada, ben, eve:" in said


def test_a_page_does_not_reach_a_student_who_joined_the_group_later(term) -> None:
    grade_groups(term)
    write_sheet(term, GROUPS | {"ben": "R&D_2"})
    term.write("n.csv", f"{LAB}/Team A_3,ada,ben\n{LAB}/RD 2_1,cy,dee\n")

    said = term.grade("--names", "n.csv")

    assert received(FEEDBACK, {3: ["ada"], 1: ["ben", "cy", "dee"]}).keys() == {"ada"}
    assert "has nothing for ben, cy, dee, eve:" in said


def test_two_groups_with_one_name_are_not_taken_for_one(term: Term) -> None:
    write_sheet(term, dict.fromkeys(["ada", "ben", "cy", "dee"], "Team"))
    term.write("n.csv", f"{LAB}/Team_3,ada,ben\n")

    said = term.grade(download(term, {"Team_3": 80, "Team_1": 60}), "--names", "n.csv")

    assert term.points() == {"ada": 80, "ben": 80}
    assert f"several groups are called 'Team'; add to --names: {LAB}/Team_1," in said


def test_no_feedback_zip_is_written_without_a_groups_id(term: Term) -> None:
    write_sheet(term, GROUPS)

    said = term.grade(download(term, {"Default group": 40}))

    assert term.points() == {"eve": 40}
    assert not Path(FEEDBACK).exists()
    assert "a group's id in the download" in said


def test_groups_that_are_named_after_a_member_keep_their_ids(term: Term) -> None:
    write_sheet(term, {"ada": "Ada Li", "ben": "Ben Li", "cy": "Team C"})

    term.grade(download(term, {"Ada Li_1": 80, "Team C_2": 60}))

    pages = received(FEEDBACK, {1: ["ada"], 2: ["cy"]})
    assert "60 of 100" in pages["cy"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("ids", "message"),
    [
        ("", 'group_ids = {"Team A" = ID, "R&D_2" = ID}'),
        ('[group_ids]\n"Team A" = 3', '{"Team A" = 3, "R&D_2" = ID}'),
        (IDS.replace("3", "1"), "Team A (1), R&D_2 (1) share an id"),
    ],
)
def test_handouts_need_an_id_for_each_group(term, ids, message) -> None:
    write_sheet(term, GROUPS)
    term.write("course.toml", SETTINGS + ids)

    run = release()

    assert run.exit_code == 1
    assert message in run.output
    assert not Path("handout.zip").exists()


@pytest.mark.slow
@pytest.mark.parametrize("source", ["settings", "download"])
def test_a_group_gets_the_notebook_of_a_member(term: Term, source: str) -> None:
    write_sheet(term, GROUPS)
    if source == "settings":
        term.write("course.toml", SETTINGS + IDS)
    else:
        grade_groups(term)

    run = release()

    notebooks = received("handout.zip", MEMBERS)
    assert 'student=\\"ada\\"' in notebooks["ben"]
    assert 'student=\\"cy\\"' in notebooks["dee"]
    assert "has nothing for eve," in run.output


@pytest.mark.slow
def test_a_download_gives_no_id_to_a_group_with_other_members(term: Term) -> None:
    grade_groups(term)
    write_sheet(term, GROUPS | {"ben": "R&D_2", "dee": "Team A"})

    assert '"Team A" = ID' in release().output


@pytest.mark.slow
def test_swapped_ids_are_refused_if_a_download_shows_it(term: Term) -> None:
    grade_groups(term)
    term.write("course.toml", SETTINGS + '[group_ids]\n"Team A" = 1\n"R&D_2" = 3')

    assert "the id 1, which a download has for R&D_2" in release().output
    assert not Path("handout.zip").exists()


def write_statuses(term: Term, statuses: Mapping[str, str], *, names: bool) -> None:
    headings = ["Status", "Grade", "Maximum grade", "Last modified (submission)"]
    people = ["Full name", "ID number"] if names else []
    rows = [["Identifier", *people, *headings, "Last modified (grade)"]]
    for number, (student, status) in enumerate(statuses.items(), 31):
        person = [f"{student.title()} Li", student] if names else []
        when = "Thursday, 5 November 2026, 10:00 AM"
        rows.append([f"Participant {number}", *person, status, "", "50.00", when, "-"])
    term.table("sheet.csv", rows)


BOTH = dict.fromkeys(["ben", "ada"], "Submitted for grading -  - ")
ANONYMOUS_WORK = {"Participant_31": 80, "Participant_32": 60}


def uploaded(term: Term, name: str = LAB) -> dict[str, str]:
    return {row["Identifier"]: row["Grade"] for row in term.rows(f"import/{name}.csv")}


def test_anonymous_work_is_graded_and_returned_but_has_no_total(term: Term) -> None:
    write_statuses(term, BOTH, names=False)

    said = term.grade(download(term, ANONYMOUS_WORK))

    assert uploaded(term) == {"Participant 31": "40", "Participant 32": "30"}
    assert "60 of 100" in received(FEEDBACK, {31: ["ben"], 32: ["ada"]})["ada"]
    totals = {row["student"]: row["total"] for row in term.rows("term.csv")}
    assert totals == dict.fromkeys(GROUPS, "")
    assert "Reveal student identities" in said
    assert "decision" not in said
    assert "no submission from" not in said


@pytest.mark.parametrize("labels", [ANONYMOUS_WORK, {"Ben Li_31": 80, "Ada Li_32": 60}])
def test_grades_and_overrides_follow_revealed_identities(term, labels) -> None:
    write_statuses(term, BOTH, names=False)
    term.write("o.csv", f"student,lab,adjust\nParticipant 32,{LAB},5\n")
    term.grade(download(term, ANONYMOUS_WORK), "--overrides", "o.csv")
    write_statuses(term, BOTH, names=True)

    said = term.grade(download(term, labels))

    assert term.points() == {"ben": 80, "ada": 65}
    assert term.rows("term.csv")[0]["total"] == "65"
    assert "decision" not in said


def test_anonymous_groups_keep_their_grades_when_they_are_revealed(term) -> None:
    write_sheet(term, GROUPS)
    named = Path("sheet.csv").read_text()
    rows = [line.split(",", 3) for line in named.splitlines()]
    statuses = ["Status", *["Submitted for grading"] * len(GROUPS)]
    lines = [
        f"{row[0]},{status},{row[3]}\n"
        for row, status in zip(rows, statuses, strict=True)
    ]
    term.write("sheet.csv", "".join(lines))
    term.grade(download(term, {"Team A_3": 80, "RD 2_1": 60}))
    assert term.points()["Participant 4"] == 60
    term.write("sheet.csv", named)

    said = term.grade()

    assert term.points() == {"ada": 80, "ben": 80, "cy": 60, "dee": 60}
    assert "Changed grades" not in said


def test_a_grade_that_changes_when_it_is_revealed_is_listed(term: Term) -> None:
    write_statuses(term, BOTH, names=False)
    term.grade(download(term, ANONYMOUS_WORK))
    write_statuses(term, BOTH, names=True)
    term.write("o.csv", f"student,lab,adjust\nada,{LAB},5\n")

    said = term.grade("--overrides", "o.csv")

    changes = [line for line in said.splitlines() if ": was " in line]
    assert changes == [f"ada.{LAB}: was 60 of 100 points, now 65 of 100 points"]


def test_a_group_in_the_roster_with_a_students_name_costs_no_feedback(term) -> None:
    people = [["Ada", "Li", "ada", "Ada Li"], ["Ben", "Li", "ben", ""]]
    term.table(
        "class.csv", [["First name", "Last name", "ID number", "Groups"], *people]
    )
    write_statuses(term, BOTH, names=True)

    term.grade(download(term, {"Ben Li_31": 80, "Ada Li_32": 60}))

    assert "80 of 100" in received(FEEDBACK, {31: ["ben"], 32: ["ada"]})["ben"]


@pytest.mark.parametrize("names", [False, True])
def test_a_worksheets_columns_may_be_in_any_order(term: Term, names: bool) -> None:
    write_statuses(term, BOTH, names=names)
    term.grade(download(term, ANONYMOUS_WORK))
    write_statuses(term, BOTH | {"ada": "Reopened -  - "}, names=names)
    rows = csv.reader(Path("sheet.csv").read_text().splitlines())
    term.table("sheet.csv", [row[::-1] for row in rows])

    term.grade()

    assert uploaded(term) == {"Participant 31": "40"}
    assert uploaded(term, f"{LAB}-reopened") == {"Participant 32": "30"}


def test_an_anonymous_override_does_not_pass_to_a_resubmission(term: Term) -> None:
    write_statuses(term, BOTH, names=False)
    term.write("o.csv", f"student,lab,points\nParticipant 32,{LAB},5\n")
    term.grade(download(term, ANONYMOUS_WORK), "--overrides", "o.csv")
    write_statuses(term, BOTH, names=True)
    term.grade()
    sheet = Path("sheet.csv").read_text()
    term.write("sheet.csv", sheet.replace("Thursday, 5 Nov", "Wednesday, 2 Dec"))
    files = {f"Ada Li_32_assignsubmission_file/{LAB}.ipynb": notebook(90)}

    said = term.grade(term.download("new.zip", files, 3, datetime(2026, 12, 2, 10)))

    assert term.points()["ada"] != 5
    assert "not applied: the override (points 5)" in said


def test_an_extension_by_name_is_refused_while_work_is_anonymous(term: Term) -> None:
    write_statuses(term, BOTH, names=False)
    term.write("course.toml", SETTINGS + "extensions = { ada = 2026-11-08 }")

    said = term.grade(download(term, ANONYMOUS_WORK), status=1)

    assert "the extensions of ada cannot apply" in said


@pytest.mark.slow
def test_an_anonymous_handout_stays_its_students_own(term: Term) -> None:
    write_statuses(term, BOTH, names=False)
    assert "release it by itself" in release(*LABS[:2]).output
    release()
    text = received("handout.zip", {31: ["ben"], 32: ["ada"]})["ada"]
    grader = Grader(Course(SOURCES), LAB, Policy("words", personal=True))

    def facts(student: str, *aliases: str) -> list[object]:
        work = Submission(Path(), student, LAB, aliases=aliases)
        holder = grader.ticket_holder(work, text.encode())
        return grader.restore(holder, text.encode()).facts

    assert "Participant 32" in text
    assert not facts("Participant 32")
    assert not facts("ada", "Participant 32")
    assert facts("ben", "Participant 31")


def test_a_second_upload_does_not_grade_an_attempt_without_a_file(term: Term) -> None:
    write_statuses(term, BOTH, names=True)
    term.grade(download(term, {"Ben Li_31": 80, "Ada Li_32": 60}))
    write_statuses(term, BOTH | {"ada": "Reopened -  - "}, names=True)

    said = term.grade()

    assert uploaded(term) == {"Participant 31": "40"}
    assert uploaded(term, f"{LAB}-reopened") == {"Participant 32": "30"}
    assert f"import/{LAB}-reopened.csv has the grades" in said

    write_statuses(term, BOTH, names=True)
    term.grade()
    assert not Path(f"grades/import/{LAB}-reopened.csv").exists()
