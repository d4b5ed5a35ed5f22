"""Options and inputs that `p2pkit grade` and `p2pkit labs` share."""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

if TYPE_CHECKING:
    from p2pkit.classroom.grading.overrides import Overrides
    from p2pkit.classroom.grading.settings import Settings
    from p2pkit.classroom.grading.submissions.downloads import Remark
    from p2pkit.classroom.grading.submissions.finding import Collection
    from p2pkit.classroom.grading.submissions.ledger import Ledger
    from p2pkit.classroom.lab_files.rosters import Roster


def path_option(name: str, metavar: str, text: str) -> Any:
    """Return a command-line option that takes a file or a folder."""
    return typer.Option(name, metavar=metavar, help=text)


SettingsFile = Annotated[
    Path | None,
    path_option("--settings", "FILE", "Course settings. Default: course.toml."),
]
CourseFolder = Annotated[
    Path | None,
    path_option("--course", "FOLDER", "The folder that has source/. Default: labs."),
]
OutFolder = Annotated[
    Path | None, path_option("--out", "FOLDER", "Output folder. Default: grades.")
]
RosterFile = Annotated[
    Path | None,
    path_option("--roster", "FILE", "The class: a table, or one id per line."),
]
NamesFile = Annotated[
    Path | None,
    path_option("--names", "FILE", "Table that assigns unassigned submissions to ids."),
]
Column = Annotated[
    str, typer.Option(metavar="NAME", help="The roster column with the student ids.")
]


def settings_of(path: Path | None, **options: Any) -> Settings:
    """Return the course's settings, with the command-line options taking precedence."""
    from msgspec import structs

    from p2pkit.classroom.grading.settings import settings_in
    from p2pkit.classroom.lab_files.rosters import is_list_without

    settings = settings_in(path)
    roster = options.get("roster")
    if roster and settings.column and is_list_without(roster, settings.column):
        settings = structs.replace(settings, column="")  # it is the stored roster's
    return settings.overridden(**options)


class Classroom:
    """The labs and students listed in the course settings, loaded and validated."""

    def __init__(self, settings: Settings) -> None:
        from p2pkit.classroom.lab_files import Course
        from p2pkit.classroom.lab_files.rosters import roster_in
        from p2pkit.core import LabError

        self.settings = settings
        self.course = Course(settings.course)
        self.slugs = self.course.require_labs()
        path = settings.roster
        self.roster = roster_in(path, settings.column) if path else None
        self.ids = self.roster.ids if self.roster else None
        self.notes = list(self.roster.notes if self.roster else ())
        self.sheets: dict[str, Roster] = {}
        for slug, lab in settings.labs.items():
            if lab.gradebook is None:
                continue
            if self.roster is None:
                reason = f"the gradebook of {slug} needs a roster: set roster as well"
                raise LabError(reason)
            headings = self.roster.headings
            column = headings[self.roster.column] if headings else ""
            self.sheets[slug] = roster_in(lab.gradebook, column)
        # A student who has left the course may still be in the settings and tables.
        self.known_ids = self.ids and [*self.ids, *self._former_ids()]
        for slug, sheet in self.sheets.items():
            if self.known_ids and sheet.is_anonymous:
                self.known_ids += sheet.ids
                self._require_anonymous_extensions(slug, sheet)
        settings.validate(self.slugs, self.known_ids)

    def _require_anonymous_extensions(self, slug: str, sheet: Roster) -> None:
        from p2pkit.core import LabError

        if named := sorted(self.settings.lab(slug).extensions.keys() - {*sheet.ids}):
            reason = (
                f"the submissions of {slug} are anonymous, so the extensions of "
                f"{', '.join(named)} cannot apply: grant them in Moodle instead, and "
                "download the worksheet again"
            )
            raise LabError(reason)

    @cached_property
    def ledger(self) -> Ledger | None:
        """The ledger of the output folder, if anything has been graded."""
        from p2pkit.classroom.grading.submissions.ledger import Ledger

        out = self.settings.out
        return Ledger(out) if (out / "ledger/index.json").is_file() else None

    def _former_ids(self) -> list[str]:
        from p2pkit.classroom.lab_files.rosters import ANONYMOUS

        enrolled = {student.casefold() for student in self.ids or ()}
        return sorted(
            student
            for student in (self.ledger.students if self.ledger else ())
            if student.casefold() not in enrolled and not ANONYMOUS.fullmatch(student)
        )

    def overrides(self) -> Overrides:
        """Return the rows of the teacher's table of overrides."""
        from p2pkit.classroom.grading.overrides import overrides_in
        from p2pkit.classroom.lab_files.rosters import revealed_ids

        if path := self.settings.overrides:
            revealed = revealed_ids(self.sheets.values())
            return overrides_in(path, self.course, self.known_ids, revealed)
        return {}

    def collection(self) -> Collection:
        """Return the reader of this class's downloads."""
        from p2pkit.classroom.grading.submissions.finding import (
            Collection,
            Register,
            names_in,
        )

        settings = self.settings
        former = self.known_ids or ()
        names = names_in(settings.names, self.roster, former) if settings.names else {}
        register = Register(self.roster, names, self.sheets)
        unpack_into = settings.out / "unpacked"
        course = settings.course
        return Collection(self.slugs, register, unpack_into, settings.platform, course)


def prepare_output(out: Path) -> None:
    """Create the output folder, for the teacher's account alone."""
    from p2pkit.classroom.grading.reports.privacy import make_private
    from p2pkit.cli.guard import warn

    notice = make_private(out)
    if notice and os.name != "nt":  # Windows has access lists, and reports no modes
        warn(f"{out} {notice}")


def format_remark(remark: Remark) -> str:
    """Format a remark as a single line without control characters."""
    return printable(f"{os.fspath(remark.path)}: {remark.sentence}")


def printable(text: str) -> str:
    """Return a text without control characters."""
    text = text.encode("utf-8", "replace").decode()
    return "".join(char if char.isprintable() else "?" for char in text)


@contextmanager
def progress(what: str, total: int) -> Iterator[Callable[[str], None]]:
    """Show a progress bar in a terminal; yield the function that advances it."""
    from rich.console import Console
    from rich.progress import Progress

    console = Console(stderr=True)
    bare = not console.is_terminal
    with Progress(console=console, transient=True, disable=bare) as shown:
        bar = shown.add_task(what, total=total)
        yield lambda name: shown.update(bar, description=f"{what} {name}", advance=1)


SecretFile = Annotated[
    Path | None,
    typer.Option(
        "--secret-file",
        metavar="FILE",
        help="File with the course secret. Default: $P2PKIT_COURSE_SECRET.",
    ),
]


def secret_of(path: Path | None) -> str:
    """Return the course's secret, from a file or else from the environment.

    It is empty if there is none.

    Raises `LabError` if the given file is empty, or is not Unicode.
    """
    from p2pkit.classroom.lab_files.tables import text_of
    from p2pkit.classroom.labs.lab import course_secret
    from p2pkit.core import LabError

    if path is None:
        return course_secret()
    secret = text_of(path).strip()
    if not secret:
        reason = (
            f"{path} is empty: write random text there, as from openssl rand -hex 16"
        )
        raise LabError(reason)
    return secret
