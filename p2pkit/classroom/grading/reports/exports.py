"""Write grades and feedback in the forms that learning platforms import."""

import io
import json
import re
import zipfile
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from p2pkit.classroom.grading.gradebook import Grade
from p2pkit.classroom.grading.reports import moodle_folders
from p2pkit.classroom.grading.reports.feedback import retitled, summary
from p2pkit.classroom.grading.reports.spreadsheets import IdentityColumns, Table
from p2pkit.classroom.grading.submissions.downloads import OUTGOING
from p2pkit.classroom.grading.submissions.platforms import COLUMNS
from p2pkit.classroom.grading.submissions.register import Register
from p2pkit.classroom.grading.submissions.statuses import reopened_in
from p2pkit.classroom.lab_files.rosters import (
    PARTICIPANT,
    Roster,
    Student,
    participant_in,
)
from p2pkit.classroom.lab_files.tables import plain_word, plain_words
from p2pkit.core import LabError

MOODLE_GRADE = plain_words("grade bewertung note calificacion cijfer")
MOODLE_MODIFIED = plain_words("lastmodifiedgrade zuletztgeandertbewertung")
MOODLE_MAXIMUM = plain_words("maximumgrade bestwertung notemaximale calificacionmaxima")
MOODLE_COMMENTS = plain_words("feedbackcomments feedbackalskommentar")

MOODLE_EDITABLE = plain_words("gradecanbechanged bewertungkanngeandertwerden")
MOODLE_NO = plain_words("no nein")

ENGLISH_DATE = re.compile(r"-?|(Mon|Tues|Wednes|Thurs|Fri|Satur|Sun)day, .*")
"""A date that Moodle reads back, or none; it parses dates as English."""

CANVAS_PEOPLE = plain_words(
    "student lastname firstname id sisuserid sisloginid section"
)
"""The columns that Canvas does not take for an assignment."""

CANVAS_TOTAL = re.compile(
    r"(Current|Final) (Score|Points|Grade)|Override (Score|Grade)"
)
"""Canvas drops every column whose heading contains such words."""

NUMBER = re.compile(r"\d+(?:[.,]\d+|['\u2019\s]\d{3}(?!\d))*")

BLACKBOARD_NOTES = [
    "Grading Notes",
    "Notes Format",
    "Feedback to Learner",
    "Feedback Format",
]
END_OF_LINE = "End-of-Line Indicator"
PAGE_NAME = "{}_feedback.html"

AUTOGRADER = """\
#!/usr/bin/env python3
# Returns the result that `p2pkit grade` computed for this submission.
import json
from pathlib import Path

root = Path(__file__).absolute().parent
number = json.loads((root / "submission_metadata.json").read_text())["id"]
stored = root / "source" / "results" / f"{number}.json"
if not stored.exists():  # any result would need a score
    raise SystemExit("This submission has no grade yet; see the teacher's report.txt.")
(root / "results" / "results.json").write_text(stored.read_text())
"""

SETUP = "#!/bin/bash\ncommand -v python3 || apt-get install -y python3\n"

_Rows = Sequence[tuple[Student, Grade]]
"""The students of a platform's table who have points, with their grades."""


def import_table(
    grades: Sequence[Grade],
    sheet: Roster,
    wanted: str,
    notes: list[str],
    taken: dict[str, str],
) -> Table:
    """Return the grades of one lab in the form of the platform's own table.

    `sheet` is that table and `wanted` the name of the lab's column in it, if the
    teacher gave one. What the teacher must know before importing is added to `notes`.
    `taken` has the lab of each column that is filled so far, and gains this one.
    Raises `LabError` if the platform would misread the points.
    """
    slug = grades[0].result.lab
    rows = _graded_rows(grades, sheet, notes)
    if any(participant_in(sheet, student) for student in sheet.students):
        return _worksheet(rows, sheet, slug, notes)
    platform = _platform(sheet)
    if not platform:
        return _points_table(rows, sheet, wanted or slug, maximum=None)
    heading, maximum = _column(grades, sheet, platform, wanted, notes)
    if taken.setdefault(heading, slug) != slug:
        reason = (
            f"it would overwrite the grades of {taken[heading]} in {heading!r}; give "
            "each lab its own grade_column"
        )
        raise LabError(reason)
    if heading in sheet.headings and not maximum:
        reason = (
            f"{heading!r} has no maximum, so points cannot be scaled; set one in "
            f"{platform}, and use the gradebook as it is exported"
        )
        raise LabError(reason)
    left_out = excused(grades, sheet, wanted)
    rows = [(student, grade) for student, grade in rows if student.id not in left_out]
    table = _points_table(rows, sheet, heading, maximum)
    if platform == "Canvas":
        return _for_canvas(table, maximum or grades[0].result.points, slug, notes)
    if platform == "Brightspace":
        return [[*table[0], END_OF_LINE], *([*row, "#"] for row in table[1:])]
    return _for_blackboard(table, rows)


def split_reopened(table: Table, sheet: Roster) -> tuple[Table, Table]:
    """Return the rows of an import table for submitted work, and for reopened attempts.

    Moodle gives an uploaded grade to the newest attempt, even if that has no file.
    """
    ids = reopened_in(sheet)
    identifiers = {
        cell
        for student in sheet.students
        if student.id in ids
        for cell in filter(PARTICIPANT.fullmatch, student.row)
    }
    headings, *rows = table
    submitted = [row for row in rows if identifiers.isdisjoint(row)]
    reopened = [row for row in rows if not identifiers.isdisjoint(row)]
    return [headings, *submitted], [headings, *reopened]


def locked(grades: Sequence[Grade], sheet: Roster) -> list[str]:
    """Return the students with points whose grade Moodle's worksheet cannot change."""
    graded = {grade.result.student for grade in grades if not grade.result.refused}
    return [
        student.id
        for student in sheet.students
        if student.id in graded
        and plain_word(sheet.cell(student, MOODLE_EDITABLE)) in MOODLE_NO
    ]


def excused(grades: Sequence[Grade], sheet: Roster, wanted: str) -> list[str]:
    """Return the students from whom Canvas's gradebook expects no grade for a lab.

    ``N/A`` means that it was not assigned to her, which her own work disproves.
    """
    columns = _matching(grades, sheet, "Canvas", wanted) if sheet.is_canvas else []
    if len(columns) != 1:
        return []
    index = sheet.headings.index(columns[0][0])
    has_work = {grade.result.student for grade in grades}
    students = []
    for student in sheet.students:
        mark = "".join(student.row[index : index + 1]).upper()
        if mark == "EX" or (mark == "N/A" and student.id not in has_work):
            students.append(student.id)
    return students


def _graded_rows(grades: Sequence[Grade], sheet: Roster, notes: list[str]) -> _Rows:
    """Pair each grade that has points with its student's row of the table."""
    slug = grades[0].result.lab
    students = {student.id: student for student in sheet.students}
    graded = {
        grade.result.student: grade for grade in grades if not grade.result.refused
    }
    if absent := [id_ for id_ in graded if id_ not in students]:
        notes.append(f"import/{slug}.csv lacks {', '.join(absent)}: not in the table")
    return [(students[id_], grade) for id_, grade in graded.items() if id_ in students]


def _points_table(
    rows: _Rows, sheet: Roster, heading: str, maximum: float | None
) -> Table:
    """Return the columns that identify the students, and one with their points."""
    people = IdentityColumns(sheet)
    table = [[*people.headings, heading]]
    for student, grade in rows:
        table.append([*people.cells(student.id), _scaled(grade, maximum)])
    return table


def _for_blackboard(table: Table, rows: _Rows) -> Table:
    """Return a table with feedback, which only an existing column can take."""
    if not COLUMNS["Blackboard"].fullmatch(table[0][-1]):
        return table
    with_feedback = [[*table[0], *BLACKBOARD_NOTES]]
    for cells, (_, grade) in zip(table[1:], rows, strict=True):
        with_feedback.append([*cells, "", "SMART_TEXT", _comment(grade), "SMART_TEXT"])
    return with_feedback


def _comment(grade: Grade) -> str:
    """Return a grade's summary for a field that the platform shows as HTML."""
    return " ".join(summary(grade)).replace("<", "&lt;")


def _for_canvas(table: Table, maximum: float, slug: str, notes: list[str]) -> Table:
    """Return a table with its maximum, and no column that looks like an assignment."""
    words = [plain_word(heading) for heading in table[0][:-1]]
    kept = [n for n, word in enumerate(words) if word in CANVAS_PEOPLE]
    order = " ".join(words[n] for n in kept)
    form = r"(student|lastname firstname) id ((sisuserid )?sisloginid )?section"
    if not re.fullmatch(form, order):
        notes.append(
            f"import/{slug}.csv: Canvas will reject its headings; use the gradebook as "
            "Canvas exported it, with the columns from Student to Section"
        )
    if total := CANVAS_TOTAL.search(table[0][-1]):
        notes.append(
            f"import/{slug}.csv: Canvas will skip a column with {total[0]!r} in its "
            "name; rename the assignment, or set another grade_column"
        )
    headings, *rows = [[row[n] for n in (*kept, -1)] for row in table]
    possible = ["Points Possible", *[""] * (len(headings) - 2), f"{maximum:g}"]
    return [headings, possible, *rows]


def _worksheet(rows: _Rows, sheet: Roster, slug: str, notes: list[str]) -> Table:
    """Return Moodle's grading worksheet, without the columns that students wrote."""
    if _is_other_worksheet(rows, sheet):
        notes.append(
            f"import/{slug}.csv: the worksheet is another assignment's, so Moodle will"
            f" ignore its rows; set gradebook under [labs.{slug}] to the right one"
        )
    headings = _worksheet_headings(sheet, slug, notes)
    words = [plain_word(heading) for heading in headings]
    needed = MOODLE_GRADE | MOODLE_MODIFIED | MOODLE_MAXIMUM | MOODLE_COMMENTS
    filled = [n for n, word in enumerate(words) if word in needed]
    kept = sorted({0, *IdentityColumns(sheet).columns, *filled})
    table = [[headings[n] for n in kept]]
    capped: list[str] = []
    for student, grade in rows:
        cells = _worksheet_row(student, grade, sheet, words, capped)
        table.append([cells[n] for n in kept])
    if capped:
        notes.append(
            f"import/{slug}.csv gives {', '.join(capped)} only the maximum, since "
            "Moodle skips a grade above it; term.csv has the bonus"
        )
    if date := _unreadable_date(table):
        notes.append(
            f"import/{slug}.csv: Moodle skips rows with a date such as {date!r}; "
            'tick "Allow updating records that have been modified more recently"'
        )
    return table


def _is_other_worksheet(rows: _Rows, sheet: Roster) -> bool:
    """Return whether a worksheet has none of the submissions' participant numbers."""
    entries = (grade.entry for _, grade in rows)
    # The table of names may give a group's upload to one student.
    labels = [entry.label for entry in entries if entry.is_own and not entry.is_listed]
    submitted = {label.number for label in labels if label.platform == "moodle"}
    return bool(submitted) and submitted.isdisjoint(_participants(sheet))


def _participants(sheet: Roster) -> set[str]:
    return {participant_in(sheet, student) for student in sheet.students}


def _worksheet_headings(sheet: Roster, slug: str, notes: list[str]) -> list[str]:
    """Return a worksheet's headings, and the missing ones that Moodle requires."""
    headings = list(sheet.headings)
    required = {"Grade": MOODLE_GRADE, "Last modified (grade)": MOODLE_MODIFIED}
    for default, names in required.items():
        if names.isdisjoint(map(plain_word, headings)):
            notes.append(
                f"import/{slug}.csv: the worksheet has no column {default!r}, so it "
                "was added; Moodle accepts it only with English as your language"
            )
            headings.append(default)
    return headings


def _worksheet_row(
    student: Student, grade: Grade, sheet: Roster, words: list[str], capped: list[str]
) -> list[str]:
    """Fill in a student's row; add the id to `capped` if the grade is too high."""
    cells = [*student.row, *[""] * len(words)]
    for column, word in enumerate(words):
        if word in MOODLE_GRADE:
            maximum = _number(sheet.cell(student, MOODLE_MAXIMUM))
            if not maximum:
                reason = (
                    "the worksheet has no maximum grade, so points cannot be scaled; "
                    "set the assignment to points, and download the worksheet again"
                )
                raise LabError(reason)
            cells[column] = _scaled(grade, maximum)
            if float(cells[column]) > maximum:
                cells[column] = f"{maximum:g}"
                capped.append(student.id)
        elif word in MOODLE_MODIFIED:
            cells[column] = cells[column] or "-"
        elif word in MOODLE_COMMENTS:
            cells[column] = _comment(grade)
    return cells


def _unreadable_date(table: Table) -> str:
    """Return the first date of a grade that Moodle cannot read back, if any."""
    headings, *rows = table
    words = map(plain_word, headings)
    dated = [n for n, word in enumerate(words) if word in MOODLE_MODIFIED]
    dates = (row[column] for row in rows for column in dated)
    return next((date for date in dates if not ENGLISH_DATE.fullmatch(date)), "")


def _platform(sheet: Roster) -> str:
    if sheet.is_canvas:
        return "Canvas"
    words = {plain_word(heading) for heading in sheet.headings}
    if words & {plain_word(END_OF_LINE), "orgdefinedid"}:
        return "Brightspace"
    is_blackboard = any(map(COLUMNS["Blackboard"].fullmatch, sheet.headings))
    return "Blackboard" if is_blackboard or "lastaccess" in words else ""


def _column(
    grades: Sequence[Grade], sheet: Roster, platform: str, wanted: str, notes: list[str]
) -> tuple[str, float | None]:
    """Return the heading that takes a lab's points, and that column's maximum."""
    slug = grades[0].result.lab
    chosen = _matching(grades, sheet, platform, wanted)
    if len(chosen) == 1:
        return chosen[0][0], _maximum(chosen[0], sheet, platform)
    headings = filter(COLUMNS[platform].fullmatch, sheet.headings)
    choices = ", ".join(map(repr, headings)) or "none"
    notes.append(
        f"import/{slug}.csv matches no single column, so {platform} would create a new "
        f"one; set grade_column under [labs.{slug}] (the table has {choices})"
    )
    suffix = " Points Grade" if platform == "Brightspace" else ""
    return (wanted or slug) + suffix, None


def _matching(
    grades: Sequence[Grade], sheet: Roster, platform: str, wanted: str
) -> list[re.Match[str]]:
    """Return the columns of a platform's table that have a lab's name."""
    columns = list(filter(None, map(COLUMNS[platform].fullmatch, sheet.headings)))
    names = {plain_word(wanted)} if wanted else _assignment_names(grades)
    named = [column for column in columns if plain_word(column["name"]) in names]
    return [column for column in columns if column[0] == wanted] or named


def _assignment_names(grades: Sequence[Grade]) -> set[str]:
    """Return the names that a lab's column may have, as plain words."""
    # Blackboard's file names begin with the name of the column.
    labels = [grade.entry.label for grade in grades]
    titles = [
        label.text.removesuffix(login) for label in labels for login in label.logins
    ]
    return {plain_word(name) for name in (grades[0].result.lab, *titles)}


def _maximum(column: re.Match[str], sheet: Roster, platform: str) -> float | None:
    """Return a column's maximum: Canvas has it in a row, the others in the heading."""
    if platform == "Blackboard":
        return _blackboard_maximum(column)
    if platform != "Canvas":
        return _number(column["most"] or "")
    index = sheet.headings.index(column[0])
    for row in sheet.skipped:
        if plain_word(row[0]) == "pointspossible":
            return _number(row[index]) if index < len(row) else None
    return None


def _blackboard_maximum(column: re.Match[str]) -> float | None:
    """Return what full points are in a column's display, which follows its maximum."""
    maximum = _number(column["most"] or "")
    display = NUMBER.split(column["most"] or "", maxsplit=1)[-1].strip()
    if not maximum or display.casefold() in ("", "score"):
        return maximum
    if display.casefold() == "percentage":
        return 100
    reason = (
        f"{column[0]!r} is displayed as {display!r}; set its primary display to Score "
        "and download it again, or if that word means points, replace it with Score"
    )
    raise LabError(reason)


def _number(text: str) -> float | None:
    """Return the first number in a text; raises `LabError` if it has two readings."""
    match = NUMBER.search(text)
    if not match:
        return None
    digits = re.sub(r"[^\d.,]", "", match[0])
    if re.fullmatch(r"[1-9]\d{0,2}[.,]\d{3}", digits):
        reason = (
            f"the maximum {match[0]!r} may have decimals or thousands; write it "
            "without a separator in the gradebook"
        )
        raise LabError(reason)
    marks = re.findall(r"[.,]", digits)
    point = marks[-1] if marks and marks.count(marks[-1]) == 1 else ""
    return float(re.sub(r"[.,]", lambda mark: "." if mark[0] == point else "", digits))


def _scaled(grade: Grade, maximum: float | None) -> str:
    result = grade.result
    factor = maximum / result.points if maximum and result.points else 1
    return f"{round(result.earned * factor, 2):.10g}"


def feedback_zip(
    grades: Sequence[Grade],
    pages: Mapping[str, str],
    register: Register,
    notes: list[str],
) -> bytes:
    """Return the feedback pages of one lab, named as the download's platform expects.

    `pages` holds the page of each student. Students whose page the platform cannot
    receive this way are named in `notes`. Returns no bytes if Moodle can receive none.
    """
    slug = grades[0].result.lab
    platforms = list(filter(None, (grade.entry.label.platform for grade in grades)))
    platform = max(platforms, key=platforms.count, default="")
    if platform == "gradescope":
        return _autograder_zip(grades, notes)
    if platform == "moodle":
        return _moodle_zip(grades, pages, register, notes)
    paths = {grade.result.student: _feedback_path(grade, platform) for grade in grades}
    if platform == "canvas":
        paths |= dict.fromkeys(_in_canvas_groups(grades, register), "")
    files: dict[str, str | bytes] = {}
    left_out = []
    for student, path in paths.items():
        if not path:
            left_out.append(student)
        elif platform == "canvas":
            files[path] = _in_same_format(pages[student], PAGE_NAME.format(slug), path)
        else:
            files[path] = pages[student]
    if left_out:
        notes.append(
            f"import/{slug}-feedback.zip has nothing for {', '.join(left_out)}, who "
            f"are in a team or have no graded submission on {platform.title()}: return "
            "their pages from feedback/ by hand"
        )
    return zipped(files, OUTGOING)


def _in_canvas_groups(grades: Sequence[Grade], register: Register) -> list[str]:
    """Return the students whose re-uploaded page Canvas may give to a whole group.

    A download that names a group's file by each member repeats its attachment id.
    """
    slug = grades[0].result.lab
    labels = {grade.result.student: grade.entry.label for grade in grades}
    senders = Counter(label.attempt for label in {*labels.values()} if label.attempt)
    has_groups = register.has_groups(slug) or slug not in register.sheets
    return [
        student
        for student, label in labels.items()
        if senders[label.attempt] > 1
        or (has_groups and len(register.group_of(student, slug)) > 1)
    ]


def _feedback_path(grade: Grade, platform: str) -> str:
    """Return where a platform expects a student's page; empty if it cannot take it."""
    slug = grade.result.lab
    label = grade.entry.label
    name = PAGE_NAME.format(slug)
    if platform in ("", "blackboard"):
        return f"{grade.result.student}/{name}"
    if label.platform != platform or label.team or not grade.entry.is_own:
        return ""
    match platform:
        case "canvas":
            return label.entry
        case "brightspace" if label.own:
            return label.entry.removesuffix(label.own) + name
        case "brightspace":
            return f"{label.entry}/{name}"
        case "ilias":
            return f"multi_feedback_{slug}/{label.text}/{name}"
    return ""


def _moodle_zip(
    grades: Sequence[Grade],
    pages: Mapping[str, str],
    register: Register,
    notes: list[str],
) -> bytes:
    slug = grades[0].result.lab
    folders = moodle_folders.feedback_folders(grades, register)
    if left_out := sorted(set(pages).difference(*folders.values())):
        notes.append(
            f"import/{slug}-feedback.zip has nothing for {', '.join(left_out)}: return "
            "their pages from feedback/ by hand. It needs a student's number in the "
            "lab's own worksheet, or a group's id in the download and the same "
            "feedback for all its members"
        )
    files = {
        f"{folder}/{PAGE_NAME.format(slug)}": retitled(pages[team[0]], slug, team)
        for folder, team in folders.items()
    }
    return zipped(files, OUTGOING) if files else b""


def _autograder_zip(grades: Sequence[Grade], notes: list[str]) -> bytes:
    """Return an autograder for Gradescope that hands out the stored results.

    This assumes that the number in an export's ``submission_31000`` is the submission
    id that the autograder receives.
    """
    slug = grades[0].result.lab
    files: dict[str, str | bytes] = {}
    scores: dict[str, float | None] = {}
    left_out = []
    for grade in grades:
        result = grade.result
        label = grade.entry.label
        if label.platform != "gradescope":
            left_out.append(result.student)
            continue
        if label.number not in scores and not grade.doubts:
            files[f"results/{label.number}.json"] = _results(grade)
        earned = None if result.refused else result.earned
        if scores.setdefault(label.number, earned) != earned:
            left_out.append(result.student)
    if left_out:
        notes.append(
            f"import/{slug}-feedback.zip lacks the grades of {', '.join(left_out)}: "
            "Gradescope takes one score per submission, so enter theirs by hand"
        )
    files |= {"run_autograder": AUTOGRADER, "setup.sh": SETUP}
    return zipped(files, OUTGOING)


def handout_zip(
    released: Path, slugs: Iterable[str], folders: moodle_folders.Folders
) -> bytes:
    """Return the `released` notebooks in their folders; a group gets one member's."""
    files: dict[str, str | bytes] = {}
    names = {name for slug in slugs for name in (slug, f"{slug}.ipynb")}
    for folder, team in folders.items():
        student = min(team)
        home = released / student
        theirs: dict[str, str | bytes] = {
            path.relative_to(home).as_posix(): path.read_bytes()
            for path in sorted(home.rglob("*"))
            if path.is_file() and path.relative_to(home).parts[0] in names
        }
        if not theirs:
            reason = f"{student} is in the lab's gradebook but not on the roster"
            raise LabError(reason)
        # Moodle lists files one by one.
        if folder != student and any("/" in name for name in theirs):
            theirs = {"labs.zip": zipped(theirs)}
        files |= {f"{folder}/{name}": data for name, data in theirs.items()}
    return zipped(files, OUTGOING)


def zipped(files: Mapping[str, str | bytes], comment: bytes = b"") -> bytes:
    """Return a zip file; the same files give the same bytes."""
    data = io.BytesIO()
    with zipfile.ZipFile(data, "w") as archive:
        archive.comment = comment
        for name, content in files.items():
            member = zipfile.ZipInfo(name)
            is_script = name in ("run_autograder", "setup.sh")
            member.external_attr = (0o100755 if is_script else 0o100644) << 16
            archive.writestr(member, content, zipfile.ZIP_DEFLATED)
    return data.getvalue()


def _in_same_format(page: str, name: str, submitted: str) -> str | bytes:
    """Return a page in the submitted file's format, since Canvas reuses its name."""
    if submitted.lower().endswith(".zip"):
        return zipped({name: page})
    data = {"text/html": page.partition("<body>")[2].rpartition("</body>")[0]}
    output = {"output_type": "display_data", "metadata": {}, "data": data}
    cell: dict[str, object] = {
        "cell_type": "code",
        "execution_count": None,
        "metadata": {},
        "source": "# Feedback on your submission",
        "outputs": [output],
    }
    notebook = {"nbformat": 4, "nbformat_minor": 4, "metadata": {}, "cells": [cell]}
    return json.dumps(notebook)


def _results(grade: Grade) -> str:
    """Return a grade as Gradescope's ``results.json``."""
    result = grade.published
    tests = [
        {
            "name": f"{check.id} {check.sentence}",
            "score": check.earned,
            "max_score": check.points,
            "output": "\n".join(check.failures),
        }
        for check in result.checks
    ]
    score = 0 if result.refused else result.earned
    text = "\n".join(summary(grade, checks=False))
    return json.dumps({"score": score, "output": text, "tests": tests}, indent=1)
