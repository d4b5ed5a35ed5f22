"""The grades that earlier runs gave, so that each change can be listed and explained.

They are kept in ``ledger/grades.json``. No grade depends on that file.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import msgspec

from p2pkit.classroom.grading.folder import UNGRADED
from p2pkit.classroom.grading.gradebook import Grade
from p2pkit.classroom.grading.results import Result, decode_results
from p2pkit.core import LabError
from p2pkit.runtime.files import replace_file


class _Given(msgspec.Struct, frozen=True):
    """A final grade, and what it arose from."""

    earned: float | None = None  # None if it was withheld or removed
    points: float = 0.0
    content: str = ""  # SHA-256 of the graded file
    checks: dict[str, float] = {}  # the earned points, by id
    steps: tuple[str, ...] = ()  # see `Grade`

    def __str__(self) -> str:
        if self.earned is None:
            return "no grade"
        return f"{self.earned:g} of {self.points:g} points"


class EarlierGrades:
    """Each student's different grades for each lab in an output folder."""

    def __init__(self, out: Path) -> None:
        self._path = out / "ledger" / "grades.json"
        self._given: dict[str, list[_Given]] = {}  # by ``student.lab``, oldest first
        is_stored = self._path.is_file()
        if is_stored:
            self._read()
        # Earlier releases kept withheld grades only in the table, and the first all.
        with suppress(FileNotFoundError, msgspec.MsgspecError):
            for result in decode_results((out / "grades.json").read_bytes()):
                if result.refused or not is_stored:
                    self._given.setdefault(_name(result), [_given(result)])

    def save(self) -> None:
        replace_file(self._path, msgspec.json.encode(self._given, order="sorted"))

    def reveal(self, revealed: Mapping[str, str]) -> None:
        """Pass the grades of anonymous ids to their students; see `revealed_ids`."""
        for name in [*self._given]:
            alias, _, slug = name.partition(".")
            if student := revealed.get(alias.casefold()):
                history = self._given.pop(name)
                self._given.setdefault(f"{student}.{slug}", []).extend(history)

    def update(self, grades: Sequence[Grade]) -> list[str]:
        """Store all current grades; return a line on each one that has changed.

        A grade that is given for the first time is a change, unless its lab is new.
        """
        current = {
            _name(grade.result): _Given()
            if grade.result.refused
            else _given(grade.result, grade.steps)
            for grade in grades
            if grade.result.refused not in UNGRADED
        }
        labs = {*map(_lab, self._given)}
        changes = []
        for name in sorted({*self._given, *current}):
            now = current.get(name, _Given())
            first = _Given() if _lab(name) in labs else now
            *older, last = self._given.get(name) or [first]
            if str(last) != str(now):
                changes.append(f"{name}: was {last}, now {now}")
                older.append(last)
            self._given[name] = [*older, now]
        self.save()
        return changes

    def explanation(self, grade: Grade) -> Iterator[str]:
        """Yield the grades before this one, newest first, and how they differ."""
        now = _given(grade.result)
        history = self._given.get(_name(grade.result), [])
        if history and str(history[-1]) == str(now):
            history = history[:-1]
        for given in reversed(history):
            if given.earned is not None:
                details = "; ".join(_differences(given, now))
                yield f"earlier grade: {given}" + (details and f" ({details})")

    def _read(self) -> None:
        try:
            data = self._path.read_bytes()
            self._given = msgspec.json.decode(data, type=dict[str, list[_Given]])
        except (msgspec.MsgspecError, UnicodeDecodeError) as error:
            reason = (
                f"{self._path} is damaged ({error}): restore it from a backup, or "
                "delete it, which loses only the list of earlier grades"
            )
            raise LabError(reason) from error


def _name(result: Result) -> str:
    return f"{result.student}.{result.lab}"


def _lab(name: str) -> str:
    return name.rpartition(".")[2]


def _given(result: Result, steps: tuple[str, ...] = ()) -> _Given:
    earned = None if result.refused else result.earned
    checks = {check.id: check.earned for check in result.checks}
    return _Given(earned, result.points, result.content, checks, steps)


def _differences(earlier: _Given, now: _Given) -> Iterator[str]:
    if earlier.content and now.content and earlier.content != now.content:
        yield "for another file"
    else:
        for check_id, earned in earlier.checks.items():
            if now.checks and now.checks.get(check_id) != earned:
                yield f"check {check_id} had {earned:g} points"
    yield from earlier.steps
