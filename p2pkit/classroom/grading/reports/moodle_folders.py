"""Name the folders of a zip for Moodle's "Upload multiple feedback files in a zip".

Moodle reads only the number in a folder's name. That is a participant's number, or in a
group assignment a group's id, and then every member gets the files. The two kinds of
number overlap, so a participant's must never be used for a group assignment.
"""

import json
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence

from p2pkit.classroom.grading.gradebook import Grade
from p2pkit.classroom.grading.reports.feedback import summary
from p2pkit.classroom.grading.submissions.attempts import Attempt
from p2pkit.classroom.grading.submissions.register import GROUPS, Register, full_name
from p2pkit.classroom.lab_files.rosters import Roster, Student, participant_in
from p2pkit.core import LabError

FOLDER = "{}_assignsubmission_file_"

NO_GROUP = re.compile(
    r"Default group|Standard-?[Gg]ruppe|Kein Mitglied einer Gruppe.*"
    r"|.*(unable to make submissions|Abgabe von Aufgaben ist nicht möglich)\."
)
"""The worksheet's group of students who are in none or in several; it has no id."""

Folders = dict[str, list[str]]
"""The students whom each folder reaches."""


def handout_folders(
    sheet: Roster, slug: str, stated: Mapping[str, int], attempts: Iterable[Attempt]
) -> Folders:
    """Return the folders for a table's students: their ids, unless it is a worksheet.

    The groups' ids are `stated` by the teacher, or else known from earlier `attempts`.
    Raises `LabError` if one is missing or repeated.
    """
    groups = _groups(sheet)
    if not groups:
        return {
            _participant_folder(sheet, student) or student.id: [student.id]
            for student in sheet.students
        }
    downloaded = _downloaded_ids(sheet, groups, attempts)
    ids = downloaded | dict(stated)
    names = [name for name in groups if not NO_GROUP.fullmatch(name)]
    if not ids.keys() >= {*names}:
        table = ", ".join(
            f"{json.dumps(name, ensure_ascii=False)} = {ids.get(name, 'ID')}"
            for name in names
        )
        reason = (
            f"no zip is written: {slug} is a group assignment, and its worksheet lacks "
            "the groups' ids. In Moodle, choose Participants > Groups, a group and "
            "Edit group settings; its id follows &id= in the page's address. Replace "
            f"each ID, and set this at the top of course.toml: group_ids = {{{table}}}"
        )
        raise LabError(reason)
    names = [name for name in names if ids[name]]
    if not names:
        reason = (
            f"no zip is written: {slug} is a group assignment, but no student has a "
            "group; form the groups in Moodle, and download the worksheet again"
        )
        raise LabError(reason)
    ids = {name: ids[name] for name in names}
    _require_distinct(ids, downloaded)
    return {_folder(name, ids[name]): groups[name] for name in names}


def _require_distinct(ids: Mapping[str, int], downloaded: Mapping[str, int]) -> None:
    """Refuse an id that two groups have, or that a download has for another group."""
    uses = Counter(ids[name] for name in ids)
    if same := [f"{name} ({ids[name]})" for name in ids if uses[ids[name]] > 1]:
        reason = (
            f"no zip is written: the groups {', '.join(same)} share an id; give each "
            "its own in group_ids"
        )
        raise LabError(reason)
    owners = {number: name for name, number in downloaded.items()}
    for name in ids:
        if owners.get(ids[name], name) != name:
            reason = (
                f"no zip is written: group_ids gives {name} the id {ids[name]}, which "
                f"a download has for {owners[ids[name]]}; correct it"
            )
            raise LabError(reason)


def feedback_folders(grades: Sequence[Grade], register: Register) -> Folders:
    """Return the folders for one lab's pages; a group's members share one page."""
    slug = grades[0].result.lab
    sheet = register.sheets.get(slug, register.roster) or Roster(())
    uploads = [
        grade
        for grade in grades
        if grade.entry.label.platform == "moodle"
        if grade.entry.label.number and not grade.entry.is_stray
    ]
    # A group may have a student's name; it is meant only if the worksheet has groups.
    names_group = register.members if _groups(sheet) else register.is_group
    if any(names_group(grade.entry.label, slug) for grade in uploads):
        return _group_folders(uploads, register)
    folders = _student_folders(uploads, sheet)
    graded = (grade.result.student for grade in grades)
    return {folders[student]: [student] for student in graded if folders.get(student)}


def _student_folders(uploads: Sequence[Grade], sheet: Roster) -> dict[str, str]:
    """Return each student's folder, from her upload or else the lab's own worksheet."""
    own = {
        grade.result.student: grade.entry.label
        for grade in uploads
        if grade.entry.is_own
    }
    is_labs_sheet = not _groups(sheet) and any(
        participant_in(sheet, student) == own[student.id].number
        for student in sheet.students
        if student.id in own
    )
    folders = {student: FOLDER.format(label.text) for student, label in own.items()}
    for student in sheet.students if is_labs_sheet else ():
        label = own.get(student.id)
        if not label or label.number != participant_in(sheet, student):
            folders[student.id] = _participant_folder(sheet, student)
    return folders


def _group_folders(uploads: Sequence[Grade], register: Register) -> Folders:
    """Return the folders of the groups' uploads, if one page is true of all members.

    A page with one member's own points or comment must not reach the others, and no
    page must reach a student who has joined the group since.
    """
    slug = uploads[0].result.lab
    by_folder = defaultdict(list)
    for grade in uploads:
        label = grade.entry.label
        if grade.result.student in register.members(label, slug):
            by_folder[FOLDER.format(label.text)].append(grade)
    folders = {}
    for folder, grades in by_folder.items():
        students = [grade.result.student for grade in grades]
        is_whole = register.group_of(students[0], slug) == {*students}
        if is_whole and all(_told(grade) == _told(grades[0]) for grade in grades):
            folders[folder] = students
    return folders


def _told(grade: Grade) -> tuple[object, ...]:
    """Return the parts of a page that can differ between the members of a group."""
    return summary(grade), grade.attempts, grade.lapsed


def _groups(sheet: Roster) -> dict[str, list[str]]:
    """Return the members by group; only a group assignment's worksheet lists any."""
    groups = defaultdict(list)
    for student in sheet.students:
        if participant_in(sheet, student) and (group := sheet.cell(student, GROUPS)):
            groups[group].append(student.id)
    return groups


def _downloaded_ids(
    sheet: Roster, groups: Mapping[str, list[str]], attempts: Iterable[Attempt]
) -> dict[str, int]:
    """Return the ids of the groups that have submitted with today's name and members.

    A name alone is not enough, since groups can be renamed.
    """
    register = Register(sheet)
    numbers = defaultdict(set)
    for attempt in attempts:
        label = attempt.label
        is_same = register.members(label, "") == {*attempt.students}
        if attempt.is_group and label.platform == "moodle" and label.number and is_same:
            numbers[frozenset(attempt.students)].add(int(label.number))
    return {
        name: ids.pop()
        for name, members in groups.items()
        if len(ids := numbers[frozenset(members)]) == 1
    }


def _participant_folder(sheet: Roster, student: Student) -> str:
    number = participant_in(sheet, student)
    return number and _folder(full_name(sheet, student), int(number))


def _folder(name: str, number: int) -> str:
    name = re.sub(r"[_/\\]|^[.~]+", " ", name).strip()
    return FOLDER.format(f"{name or 'Participant'}_{number}")
