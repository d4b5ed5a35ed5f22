"""`p2pkit paper`: write a test on paper, with a sheet for each student."""

import re
from typing import TYPE_CHECKING, Annotated

import typer

from p2pkit.classroom.cli.course import (
    Column,
    RosterFile,
    SecretFile,
    SettingsFile,
    prepare_output,
    progress,
    secret_of,
    settings_of,
)
from p2pkit.cli.guard import fail, guarded, say, warn

if TYPE_CHECKING:
    from p2pkit.classroom.lab_files.rosters import Roster, Student

TEST_NAME = re.compile(r"\w[\w-]{0,39}")
"""It becomes a part of file names."""

MIN_SECRET_LENGTH = 24
"""Characters. A personal notebook's ticket lets its owner test guesses at any speed."""


@guarded
def paper(
    test: Annotated[
        str,
        typer.Argument(help="Such as quiz1. Another name gives other sheets."),
    ],
    topics: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[TOPIC]...",
            help="Any of packet, kademlia, chord, fingers, rumor, flooding; one "
            "problem each, of about five minutes. Default: all.",
        ),
    ] = None,
    settings_file: SettingsFile = None,
    roster: RosterFile = None,
    column: Column = "",
    secret_file: SecretFile = None,
) -> None:
    """Write a test on paper: a sheet per student, and the key.

    The problems are runs of the textbook protocols, seeded by the course secret, the
    test's name and the student's id. Both files go to grades/paper/.
    """
    from p2pkit.classroom.lab_files.rosters import roster_in
    from p2pkit.classroom.paper.sheets import (
        keeps_answers,
        key_html,
        make_sheet,
        sheets_html,
    )
    from p2pkit.classroom.paper.topics import TOPICS, require_topic
    from p2pkit.core.value_text import counted
    from p2pkit.runtime.files import save_file

    if not TEST_NAME.fullmatch(test):
        fail(f"cannot name a test {test!r}: use at most 40 letters, digits, - and _")
    if test.lower() in TOPICS:
        fail(f"{test} is a topic: name the test first, as in p2pkit paper quiz1 {test}")
    chosen = list(dict.fromkeys(map(require_topic, topics or TOPICS)))
    settings = settings_of(
        settings_file, roster=roster, column=column, secret_file=secret_file
    )
    if settings.roster is None:
        fail("a test needs the class: pass --roster FILE, or set roster in course.toml")
    secret = secret_of(settings.secret_file)
    if not secret:
        fail(
            "without the course secret, students could compute their sheets: pass "
            "--secret-file FILE, or set secret_file in course.toml"
        )
    if len(secret) < MIN_SECRET_LENGTH:
        warn(
            "the secret is short, and a student who guesses it can compute all sheets: "
            "save the output of openssl rand -hex 16 in a new file, and pass that as "
            "--secret-file; the labs keep their secret"
        )
    group = roster_in(settings.roster, settings.column)
    for line in group.notes:
        warn(line)
    sheets = []
    with progress("writing", len(group.students)) as advance:
        for student in group.students:
            sheets.append(
                make_sheet(test, student.id, _name(group, student), chosen, secret)
            )
            advance(student.id)
    sheets_file = settings.out / "paper" / f"{test}-sheets.html"
    key_file = settings.out / "paper" / f"{test}-key.html"
    key = key_html(test, sheets, chosen).encode()
    if key_file.exists() and not keeps_answers(key, key_file.read_bytes()):
        fail(
            f"nothing was written: {key_file} has answers that the new key would lack, "
            "since the students, topics, secret or version of p2pkit differ. Choose "
            f"another name, such as {test}-late, or delete that file if none of its "
            "sheets is printed"
        )
    prepare_output(settings.out)
    save_file(key_file, key)
    save_file(sheets_file, sheets_html(test, sheets).encode())
    say(f"{counted(len(sheets), 'sheet')} on {', '.join(chosen)}: {sheets_file}")
    say(f"the key, for you alone: {key_file}")


def _name(roster: Roster, student: Student) -> str:
    """Return a student's name; empty if the roster has none."""
    from p2pkit.classroom.grading.submissions.register import (
        FAMILY_NAMES,
        FULL_NAMES,
        GIVEN_NAMES,
    )

    given_name = roster.cell(student, GIVEN_NAMES)
    # Beside "Vorname", the column "Name" has the family name.
    rest = roster.cell(student, FAMILY_NAMES) or roster.cell(student, FULL_NAMES)
    return f"{given_name} {rest}".strip()
