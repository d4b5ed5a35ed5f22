"""Rosters and downloads, laid out as learning platforms write them."""

import csv
import io
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from typing import NamedTuple

PLATFORMS = ("moodle", "canvas", "blackboard", "gradescope", "brightspace", "ilias")
DUE = datetime(2026, 11, 5, 23, 59)


class Person(NamedTuple):
    login: str
    given: str
    family: str
    number: int
    when: datetime = datetime(2026, 11, 5, 10, 22)


def download_path(platform: str, one: Person, file: str) -> str:
    """Return the path of a student's file in a download."""
    name, when, flat = f"{one.given} {one.family}", one.when, file.replace("/", "_")
    squeezed = "".join(filter(str.isalnum, one.family + one.given)).lower()
    late = "_LATE" * (when > DUE)
    return {
        "moodle": f"{name}_{one.number}_assignsubmission_file/{file}",
        "moodle, flat": f"{name}_{one.number}_assignsubmission_file_{flat}",
        "canvas": f"{squeezed}{late}_{one.number}_9{one.number}_{flat}",
        "blackboard": f"Lab 1_{one.login}_attempt_{when:%Y-%m-%d-%H-%M-%S}_{flat}",
        "gradescope": f"assignment_5_export/submission_{one.number}/{file}",
        "brightspace": f"{one.number}-55 - {one.login} {name} - "
        f"{when:%b} {when.day}, {when:%Y %I%M %p}/{file}",
        "ilias": f"Lab 1/Submissions/{one.family}_{one.given}_{one.login}_{one.number}/"
        f"{'Late Submission - ' * (when > DUE)}{file}",
        "folders": f"{one.login}/{file}",
    }[platform]


def metadata(teams: Sequence[Sequence[Person]]) -> dict[str, str]:
    """Return Gradescope's submission metadata file as ``{path: text}``."""
    text = "---\n"
    for team in teams:
        text += f"submission_{team[0].number}:\n  :submitters:\n"
        for one in team:
            text += f"  - :name: {one.given} {one.family}\n    :sid: {one.login}\n"
            text += f"    :email: {one.login}@example.org\n"
        text += f"  :created_at: {team[0].when}.123456000 Z\n  :score: 0.0\n"
    return {"assignment_5_export/submission_metadata.yml": text}


def roster(platform: str, people: Sequence[Person]) -> tuple[str, str]:
    """Return the platform's roster as CSV, and the name of its id column."""
    rows = [_row(platform.partition(",")[0], one) for one in people]
    if platform == "canvas":
        rows.insert(0, {"Student": "    Points Possible", "Lab 1 (77)": "20.00"})
    text = io.StringIO()
    writer = csv.DictWriter(text, list(rows[-1]))
    writer.writeheader()
    writer.writerows(rows)
    ids = ("ID number", "SIS Login ID", "SID", "Username")
    return text.getvalue(), next(one for one in ids if one in rows[-1])


def _row(platform: str, one: Person) -> dict[str, str]:
    names = {"First Name": one.given, "Last Name": one.family}
    if platform == "moodle":
        return {
            "Identifier": f"Participant {one.number}",
            "Full name": f"{one.given} {one.family}", "ID number": one.login,
            "Status": "Submitted for grading", "Grade": "", "Maximum grade": "20.00",
            "Last modified (submission)": f"{one.when:%A, %d %B %Y, %I:%M %p}",
            "Last modified (grade)": "-", "Feedback comments": "",
        }  # fmt: skip
    if platform == "canvas":
        return {
            "Student": f"{one.family}, {one.given}",
            "ID": str(one.number),
            "SIS User ID": f"00{one.number}",
            "SIS Login ID": one.login,
            "Section": "A",
            "Quiz (76)": "3",
            "Lab 1 (77)": "",
        }
    if platform == "blackboard":
        columns = (
            "Total [Total Pts: up to 9 Score] |1",
            "Lab 1 [Total Pts: 20 Score] |77",
        )
        return names | {"Username": one.login} | dict.fromkeys(columns, "")
    if platform == "gradescope":
        mail = f"{one.login}@example.org"
        return names | {"SID": one.login, "Email": mail, "Role": "Student"}
    if platform == "brightspace":
        grade = "Lab 1 Points Grade <Numeric MaxPoints:20>"
        return {
            "Username": f"#{one.login}",
            **names,
            grade: "",
            "End-of-Line Indicator": "#",
        }
    return names | {"Username": one.login}


def moodle_prefix(name: str, number: int) -> str:
    """Return the folder of a participant or a group, as Moodle names it."""
    cleaned = re.sub(r"""[&<>"`|':\\/]""", "", name.replace("_", " "))
    return f"{cleaned}_{number}_assignsubmission_file"


def canvas_prefix(name: str, number: int, upload: int, *, late: bool = False) -> str:
    """Return the start of a file name, as Canvas's zipper writes it."""
    name = re.sub(r"_(\d+)_", r"\1", name).lower()
    return re.sub(r"\W", "", f"{name}{'_LATE' * late}_{number}") + f"_{upload}_"


def moodle_import(
    text: str, maximum: float, records: Mapping[int, datetime], *, tick: bool = False
) -> dict[int, float]:
    """Return the grades that Moodle takes from a worksheet, by participant number.

    `records` says when each existing grade record was last changed, and `tick` allows
    updating those that are newer than the row. An unreadable date counts as 1970.
    """
    headings, *rows = csv.reader(io.StringIO(text))
    german = "Bewertung" in headings
    grade = headings.index("Bewertung" if german else "Grade")
    date = headings.index(
        "Zuletzt geändert (Bewertung)" if german else "Last modified (grade)"
    )
    taken = {}
    for row in rows:
        number, modified = int(re.sub(r"\D", "", row[0])), datetime(1970, 1, 1)
        with suppress(ValueError):
            modified = datetime.strptime(row[date], "%A, %d %B %Y, %I:%M %p")
        is_stale = records.get(number, modified) > modified + timedelta(minutes=1)
        if row[grade] and 0 <= float(row[grade]) <= maximum and (tick or not is_stale):
            taken[number] = float(row[grade])
    return taken


def canvas_import(text: str) -> dict[str, dict[int, float]]:
    """Return the grades that Canvas takes, by assignment's heading and user id."""
    headings, *rows = csv.reader(io.StringIO(text))
    form = r"Student,ID,((SIS User ID,)?SIS Login ID,)?Section,"
    people = re.match(form, ",".join(headings))
    assert people, "Invalid header row"
    total = r"(Current|Final) (Score|Points|Grade)|Override (Score|Grade)"
    rows = [row for row in rows if "Points Possible" not in row[0]]
    return {
        heading: {int(row[1]): float(row[at]) for row in rows}
        for at, heading in enumerate(headings)
        if at >= people[0].count(",") and not re.search(total, heading)
    }
