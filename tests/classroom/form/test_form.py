"""The form's changes reach the grades, and bad input changes no file."""

import json
import os
from html import escape
from pathlib import Path

import openpyxl
import pytest
from msgspec.structs import replace

from p2pkit.classroom.grading import class_statistics as statistics
from p2pkit.classroom.lab_files import read
from tests.classroom.form.forms import (
    HOSTILE,
    MARK,
    SETTINGS,
    SLUG,
    Teacher,
    answered,
    submit,
)
from tests.support.comms import cell_hooks_fired

HEADINGS = "student,lab,check,points,comment\n"
INSTRUCTOR = Path(__file__).parents[3] / "labs" / "instructor.ipynb"


def use_overrides(term, text):
    term.write("course.toml", f'overrides = "o.csv"\n{SETTINGS}')
    term.write("o.csv", text)


def files(term):
    return {path: path.read_bytes() for path in term.folder.iterdir() if path.is_file()}


def test_points_and_a_comment_reach_the_student_after_grading(term):
    teacher = Teacher()

    page = teacher.enter(Points="7,5", Comment="=Good, but <short>")

    assert f"run \u201cp2pkit grade\u201d in {term.folder}" in page
    assert '"\'=Good, but <short>"' in term.read("overrides.csv", ".")
    term.grade()
    assert term.points() == {"ada": 57.5, "ben": None}
    assert "why: =Good, but &lt;short&gt;" in term.read(f"feedback/ada/{SLUG}.html")
    assert "57.5 of 110 points" in teacher.press("Reload")
    assert teacher["Points"].value == "7.5"


@pytest.mark.slow
def test_points_for_an_anonymous_answer_stay_when_names_are_revealed(term):
    def grade(people, person, label):
        headings = f"Identifier,{people}Status,Maximum grade,Last modified (submission)"
        row = f'Participant 7,{person}Submitted,110,"5 November 2026, 10:00 AM"'
        term.write("sheet.csv", f"{headings}\n{row}\n")
        name = f"{label}_7_assignsubmission_file/{SLUG}.ipynb"
        term.grade(term.download(f"{label}.zip", {name: answered("Loss.", 50)}))

    settings = f'roster = "r.csv"\nout = "new"\nlabs.{SLUG}.gradebook = "sheet.csv"\n'
    term.write("course.toml", settings)
    grade("", "", "Participant")
    Teacher().enter(Student="Participant 7", Points="7")
    grade("Full name,id,", "Cy N,cy,", "Cy N")
    assert term.rows("grades.csv", "new")[0]["points"] == "57"

    teacher = Teacher()
    teacher.enter(Student="cy")
    assert teacher["Points"].value == "7"
    teacher.enter(Points="8")
    term.grade()
    assert term.rows("grades.csv", "new")[0]["points"] == "58"


def test_a_students_text_is_escaped(term):
    page = Teacher().html()

    assert escape(HOSTILE) in page
    assert "<img" not in page


def test_the_question_stands_above_its_answer(term):
    path = Path(f"labs/source/{SLUG}/{SLUG}.ipynb")
    source = json.loads(path.read_text())
    source["cells"][:0] = [
        {"cell_type": "markdown", "id": id_, "metadata": {}, "source": text}
        for id_, text in [("a", "An introduction."), ("b", "Why is k < n?")]
    ]
    path.write_text(json.dumps(source))

    page = Teacher().html()

    assert page.index("Why is k &lt; n?") < page.index(escape(HOSTILE))
    assert "An introduction." not in page


@pytest.mark.slow
def test_next_student_keeps_what_was_typed(term):
    teacher = Teacher()
    teacher.enter(Comment="For Ada", Points="3")

    assert "Because of timeouts." in teacher.press("Next student")
    assert (teacher["Points"].value, teacher["Comment"].value) == ("", "")
    teacher.enter(Student="ada")
    assert (teacher["Points"].value, teacher["Comment"].value) == ("3", "For Ada")


def test_stays_with_a_field_that_is_not_saved(term):
    teacher = Teacher()
    teacher.enter(Points="11")

    for button in "Next student", "Next pending answer":
        assert "A field below is not saved" in teacher.press(button)
        assert (teacher["Student"].value, teacher["Points"].value) == ("ada", "11")

    teacher.enter(Points="")
    assert "Because of timeouts." in teacher.press("Next student")


@pytest.mark.parametrize(("typed", "saved"), [("3", "3"), ("11", "")])
def test_a_value_that_arrives_after_the_click_is_its_own_students(term, typed, saved):
    teacher = Teacher()
    field = teacher["Points"]
    teacher.press("Next student")

    assert field.comm  # a closed widget receives nothing
    field.value = typed

    assert ("the last page. Not saved" in teacher.html()) == (not saved)
    assert teacher["Points"].value == ""
    teacher.enter(Student="ada")
    assert teacher["Points"].value == saved


@pytest.mark.slow
def test_pending_answers_come_question_by_question(term):
    source = json.loads(answered("=== BEGIN MARK SCHEME ===\n**Two** for loss"))
    source["cells"][0]["source"] += "\n=== END MARK SCHEME ==="
    metadata = {"nbgrader": MARK | {"grade_id": "how"}}
    source["cells"].append(source["cells"][0] | {"id": "d", "metadata": metadata})
    term.write(f"labs/source/{SLUG}/{SLUG}.ipynb", json.dumps(source))
    teacher = Teacher()
    assert "<strong>Two</strong> for loss" in teacher.html()
    assert "MARK SCHEME" not in teacher.html()

    shown = []
    for points in "", "1", "2", "3", "4":  # the first one is skipped
        shown.append(f"{teacher['Question'].value} {teacher['Student'].value}")
        teacher.enter(Points=points)
        page = teacher.press("Next pending answer")

    assert shown == ["why ada", "why ben", "how ada", "how ben", "why ada"]
    assert "No answer of this lab is pending" in page


def test_an_answer_in_a_new_cell_stands_with_its_question(term):
    def cell(text):
        return {"cell_type": "markdown", "id": text, "metadata": {}, "source": text}

    source, work = json.loads(answered("")), json.loads(answered(""))
    source["cells"] += [cell("Summary")]
    work["cells"] = [cell("Up"), *work["cells"], *map(cell, ["Down", "Summary", "Far"])]
    term.write(f"labs/source/{SLUG}/{SLUG}.ipynb", json.dumps(source))
    name = f"Lab_ada_attempt_2026-11-05-10-00-00_{SLUG}.ipynb"
    term.grade(term.download("again.zip", {name: json.dumps(work)}))

    page = Teacher().html()

    assert ">(in a new cell above)\nUp\n\n(in a new cell below)\nDown</pre>" in page


@pytest.mark.slow
def test_days_late_and_final_points_hold_until_they_are_cleared(term):
    teacher = Teacher()
    teacher.enter(Student="ben", Points="10", Days_late="0")
    teacher.enter(Student="cy", Final_points="33")
    term.grade()
    assert term.points() == {"ada": None, "ben": 70, "cy": 33}

    teacher.enter(Final_points="")
    teacher.enter(Student="ben", Days_late="")
    term.grade()
    assert term.points() == {"ada": None, "ben": 59}


@pytest.mark.slow
@pytest.mark.parametrize(("choice", "points"), [(1, 17), (2, 17), (3, 22)])
def test_an_override_of_another_attempt_is_moved_or_removed(term, choice, points):
    use_overrides(term, f"student,lab,adjust\nada,{SLUG},-5\n")
    term.grade()
    submit(term, "ada", 5, "A second thought.", 20)
    teacher = Teacher()
    assert "was made for another attempt" in teacher.html()

    teacher.enter(Points="2", Override=teacher["Override"].options[choice][1])

    assert "not applied" not in term.grade()
    assert term.points()["ada"] == points


@pytest.mark.slow
@pytest.mark.parametrize("table", ["", "name;id\r\nSomeone, Else;ben\r\n"])
def test_unassigned_work_gets_its_student(term, table):
    if table:
        term.write("course.toml", f'names = "n.csv"\n{SETTINGS}')
        term.write("n.csv", table)
    name = f"Lab_who_attempt_2026-11-04-10-00-00_{SLUG}.ipynb"
    term.grade(term.download("who.zip", {name: answered("Mine.", 40)}), status=None)
    teacher = Teacher()

    assert "Not saved" in teacher.enter(Student_ids="zed")
    teacher.enter(Student_ids="ben")
    teacher.enter(Student_ids="Cy")

    assert "unassigned" not in term.grade()
    assert "Mine." in teacher.enter(Student="cy")


@pytest.mark.slow
def test_the_labs_due_date_and_pairs_reach_the_grades(term):
    teacher = Teacher()
    teacher.enter(Due="2026-11-07", Pairs="ben, cy")
    term.grade()
    for student in "ben", "cy":
        teacher.enter(Student=student, Points="1")
    term.grade()

    assert term.points() == {"ada": None, "ben": 61, "cy": 61}
    assert teacher["Pairs"].value == "ben cy"


@pytest.mark.slow
def test_an_extension_lifts_the_penalty_until_it_is_removed(term):
    teacher = Teacher()
    teacher.enter(Student="ben", Points="10")

    teacher.enter(Until="2026-11-06 10:30")
    term.grade()
    assert term.points()["ben"] == 70

    teacher.enter(Until="")
    term.grade()
    assert term.points()["ben"] == 59


def test_an_extension_needs_no_grades(term):
    Teacher(out="unused").enter(Student="cy", Until="2026-11-09")

    assert "cy = 2026-11-09" in term.read("course.toml", ".")
    assert not Path("unused").exists()


@pytest.mark.slow
def test_each_chosen_attempt_counts_with_its_own_points(term):
    submit(term, "ada", 5, "A second thought.", 20)
    teacher = Teacher()
    _, (_, first), (_, second) = teacher["Counts"].options
    teacher.enter(Points="2")

    teacher.enter(Counts=first)
    term.grade()
    teacher.press("Reload")
    assert (teacher["Counts"].value, teacher["Points"].value) == (first, "")
    teacher.enter(Points="9")

    for choice, points in [(first, 59), (second, 22), (first, 59), ("", 22)]:
        teacher.enter(Counts=choice)
        term.grade()
        assert term.points()["ada"] == points
        teacher.press("Reload")


@pytest.mark.parametrize("is_resubmitted", [False, True])
@pytest.mark.slow
def test_a_row_without_an_attempt_is_edited_only_while_it_applies(term, is_resubmitted):
    row = f"ada,{SLUG},why,4,Typed\n"
    use_overrides(term, HEADINGS + row)
    term.grade()
    if is_resubmitted:
        submit(term, "ada", 5, "A second thought.", 50)

    Teacher().enter(Points="6")
    term.grade()

    assert term.points()["ada"] == 56
    assert (row in term.read("o.csv", ".")) == is_resubmitted
    assert term.read("o.csv", ".").count("Typed") == 1


def test_points_are_refused_if_another_attempt_counts_meanwhile(term):
    teacher = Teacher()
    submit(term, "ada", 5, "A second thought.", 20)
    before = files(term)

    assert "another attempt counts" in teacher.enter(Points="6")
    assert files(term) == before


def test_edits_by_hand_while_the_form_is_open_are_kept(term):
    use_overrides(term, HEADINGS)
    teacher = Teacher()
    edits = {
        "o.csv": f"{HEADINGS}ben,{SLUG},why,1,\n",
        "course.toml": term.read("course.toml", ".") + "weight = 2  # new\n",
    }
    for name, text in edits.items():
        term.write(name, text)

    teacher.enter(Points="6")
    teacher.enter(Until="2026-11-09")

    assert f"ben,{SLUG},why,1,\nada,{SLUG},why,6," in term.read("o.csv", ".")
    assert "# new\nextensions = {ada = 2026-11-09}" in term.read("course.toml", ".")


def test_a_value_edited_by_hand_is_shown_before_it_is_replaced(term):
    use_overrides(term, HEADINGS)
    teacher = Teacher()
    term.write("o.csv", f"{HEADINGS}ada,{SLUG},why,1,Typed\n")
    before = files(term)

    assert "now has: 1, Typed" in teacher.enter(Points="6")
    assert files(term) == before
    assert "Saved in" in teacher.press("Save again")


@pytest.mark.parametrize(
    ("field", "text", "message"),
    [
        ("Points", "11", "the maximum is 10"),
        ("Points", "-1", "has a sign"),
        ("Points", "<nan>", "not &#x27;&lt;nan&gt;"),
        ("Until", "08/11/2026", "is not a date"),
        ("Until", "2026-11-31", "is not a date"),
        ("Until", "2026-11-05", "after the due date, 2026-11-05"),
        ("Days late", "1.5", "must be a whole number"),
        ("Final points", "111", "the maximum is 110"),
        ("Due", "soon", "is not a date"),
        ("Pairs", "ada bne", "is not an id on the roster"),
        ("Pairs", "ada; ben", "has one id"),
        ("Pairs", "ada ben; ada cy", "in several pairs"),
        ("Gradebook", "gone.csv", "there is no file"),
    ],
)
def test_bad_input_gives_a_message_and_writes_nothing(term, field, text, message):
    before = files(term)

    page = Teacher().enter(**{field: text})

    assert "Not saved" in page
    assert message in page
    assert files(term) == before


def test_says_when_another_row_hides_the_change(term):
    use_overrides(term, f"student,lab,points,late_days\nada,{SLUG},80,2\n")
    teacher = Teacher()

    assert "sets the final grade" in teacher.enter(Points="6")
    assert "sets late_days" in teacher.enter(Until="2026-11-09")


def test_writes_to_the_table_that_the_output_folder_remembers(term):
    term.write("mine.csv", HEADINGS)
    term.grade("--overrides", "mine.csv")

    Teacher().enter(Points="6")
    term.grade()

    assert term.points()["ada"] == 56
    assert term.read("course.toml", ".") == SETTINGS


def test_without_settings_it_uses_the_remembered_roster_and_creates_them(term):
    Path("course.toml").unlink()
    term.grade("--roster", "r.csv")
    teacher = Teacher()

    teacher.enter(Points="6")
    term.grade()

    assert ("cy (Cy N)", "cy") in teacher["Student"].options
    assert term.points()["ada"] == 56


def test_does_not_adopt_a_table_that_the_grader_does_not_read(term):
    term.write("overrides.csv", HEADINGS)

    assert "the grader does not read it" in Teacher().html()


@pytest.mark.slow
def test_a_workbook_is_read_but_not_rewritten(term):
    book = openpyxl.Workbook()
    book.active.append(["student", "lab", "check", "points"])
    book.active.append(["ada", SLUG, "why", 4])
    book.save("o.xlsx")
    term.grade("--overrides", "o.xlsx")
    teacher, before = Teacher(), files(term)

    assert teacher["Points"].value == "4"
    assert "save it as CSV" in teacher.enter(Points="6")
    assert files(term) == before


def test_a_broken_file_is_named_and_reload_recovers(term):
    term.write("course.toml", "roster = ")
    teacher = Teacher()
    assert "course.toml is invalid" in teacher.html()

    term.write("course.toml", SETTINGS)
    assert "Written answer: why" in teacher.press("Reload")


@pytest.mark.parametrize("kernel", [".", "labs"])
def test_the_instructors_notebook_finds_the_settings(term, kernel):
    cells = {cell.id: cell.source for cell in read(INSTRUCTOR).cells}
    *statements, call = cells["instructor-13"].splitlines()
    os.chdir(kernel)  # `Term` restores the folder
    names = {}
    exec("\n".join([cells["instructor-01"], *statements]), names)  # as a kernel does

    teacher = eval(call, names | {"grading_form": Teacher})

    assert escape(HOSTILE) in teacher.html()


def test_statistics_leave_out_an_answer_until_it_has_points(term):
    Teacher().enter(Student="ben", Points="8")
    term.grade()

    results = statistics.grades("grades/grades.json")

    table = statistics.points(results)
    assert list(table.why.isna()) == [True, False]
    assert table.columns[-1] == "points"
    answers = [replace(one, checks=one.checks[1:]) for one in results]
    (row,) = statistics.by_check(answers).to_dict("records")
    assert (row["share"], row["none"]) == (0.8, 0)
    assert statistics.common_failures(results).empty


def test_typing_into_the_form_runs_no_cell_hooks(term):
    teacher = Teacher()
    teacher.press("Next student")

    assert cell_hooks_fired(teacher.form) == []


def test_one_button_settles_the_grades_that_share_a_reason(term):
    term.write(f"mailed/cy/{SLUG}.ipynb", answered("Loss.", 40))
    assert "no submission time" in term.grade("mailed")

    Teacher().press('Accept "no-time": deduct only what is certain')

    assert 'accept = ["no-time"]' in term.read("course.toml", ".")
    assert "withheld" not in term.grade()
