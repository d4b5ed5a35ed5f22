"""Match a submission's label to the students of a roster, exactly or not at all."""

import re
import unicodedata
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from p2pkit.classroom.grading.submissions.platforms import Label
from p2pkit.classroom.grading.submissions.statuses import STATUS, listed_time
from p2pkit.classroom.lab_files.rosters import (
    ID_HEADINGS,
    MAIL_HEADINGS,
    OTHER_HEADINGS,
    STUDENT,
    Roster,
    Student,
    participant_in,
)
from p2pkit.classroom.lab_files.tables import (
    WORKBOOK,
    Rows,
    plain_word,
    plain_words,
    tables_in,
)
from p2pkit.core import LabError

FULL_NAMES = plain_words(
    """
    name names fullname student students studentname vollstandigername nomcomplet
    nombrecompleto nomecompleto naam
    """
)
GIVEN_NAMES = plain_words(
    "firstname givenname vorname prenom nombre nome voornaam imie"
)
FAMILY_NAMES = plain_words(
    """
    lastname surname familyname nachname familienname nom nomdefamille apellido
    apellidos cognome achternaam nazwisko
    """
)
GROUPS = plain_words("group groups groupname team gruppe gruppen groupe grupo groep")

MOODLE_DROPS = str.maketrans("_", " ", "&<>\"`|':\\/")
"""How Moodle rewrites a name for a file."""

ANONYMOUS = re.compile(r"Participant|Teilnehmer(/in|:?in)?|Deelnemer")
"""What Moodle writes in place of a name when submissions are anonymous."""

UMLAUTS = str.maketrans({"ä": "ae", "ö": "oe", "ü": "ue"})

Names = Mapping[str, tuple[str, ...]]
"""The teacher's manual assignments: students by normalized label (`key_of`).

A key of the form ``lab/label`` holds for that lab only.
"""


class Unassigned(LabError):
    """A label does not identify students for certain; the message says why."""


class Register:
    """An index of a class's students by every identifier that a platform may use.

    Parameters
    ----------
    roster
        The class. Without one, ids are taken from the labels.
    names
        The teacher's own assignments, from `names_in`; they take precedence.
    sheets
        By lab, another table of the same class, such as Moodle's worksheet.
    """

    def __init__(
        self,
        roster: Roster | None = None,
        names: Names | None = None,
        sheets: Mapping[str, Roster] | None = None,
    ) -> None:
        self.roster = roster
        self.names = names or {}
        self.sheets = sheets or {}
        self._index: dict[tuple[str, str], set[str]] = defaultdict(set)
        # Groups and Moodle's numbers hold for one assignment; "" is the roster's.
        self._groups: dict[str, dict[str, set[str]]] = defaultdict(dict)
        self._times: dict[str, dict[str, str]] = defaultdict(dict)
        self._statuses: dict[str, dict[str, str]] = defaultdict(dict)
        if roster:
            for slug, table in {"": roster, **self.sheets}.items():
                for student in table.students:
                    for key in self._keys(table, student):
                        self._index[key].add(student.id)
                    if number := participant_in(table, student):
                        self._index[f"moodle {slug}", number].add(student.id)
                    if group := table.cell(student, GROUPS):
                        self._groups[slug].setdefault(group, set()).add(student.id)
                    self._times[slug][student.id] = listed_time(table, student)
                    self._statuses[slug][student.id] = table.cell(student, STATUS)
        self._kinds = {kind for kind, _ in self._index}
        self._listed = {key.rpartition("/")[2] for key in self.names} | {*self.names}

    def students(
        self, label: Label, slug: str, others: Sequence[Label] = ()
    ) -> list[str]:
        """Return the students that a label names in a lab: one, or a group's members.

        `others` are the other labels of that lab. The table of names is left to
        `listed`. Raises `Unassigned`.
        """
        if self.roster is None:
            return _ids_from_label(label)
        if label.platform == "gradescope" and label.people:
            return [
                _require_one(
                    self._lookup("login", sid) | self._lookup("login", mail),
                    sid or mail,
                )
                for sid, mail in label.people
            ]
        name = label.logins[-1] if label.logins else label.name
        matches = self._matches(label, slug, others)
        if not matches and (groups := self._groups_named(label, slug)):
            _require_one({*groups}, name)
            return sorted(*groups.values())
        return [_require_one(matches, name or label.text)]

    def is_group(self, label: Label, slug: str) -> bool:
        """Return whether a label names a group, even one with a single member."""
        is_person = self._matches(label, slug, ())
        return not is_person and bool(self._groups_named(label, slug))

    def members(self, label: Label, slug: str) -> set[str]:
        """Return the students in the groups that a label may name."""
        return set[str]().union(*self._groups_named(label, slug).values())

    def remaining(self, label: Label, team: Sequence[str], slug: str) -> list[str]:
        """Return those of an upload's team whom the lab's table has in its group."""
        members = self.members(label, slug) if self.has_groups(slug) else {*team}
        return [student for student in team if student in members]

    def has_groups(self, slug: str) -> bool:
        """Return whether a lab's own table lists groups."""
        return bool(self._groups.get(slug))

    def borrows_worksheet(self, slug: str) -> bool:
        """Return whether a lab has only the roster's worksheet, maybe another lab's."""
        return slug not in self.sheets and "moodle " in self._kinds

    def group_of(self, student: str, slug: str) -> set[str]:
        """Return the members of a student's group in a lab's table, or the roster."""
        groups = self._groups.get(slug) or self._groups[""]
        return {
            member for group in groups.values() if student in group for member in group
        }

    def assignments(self, label: Label) -> set[str]:
        """Return the labs whose own worksheet has a Moodle label's name and number."""
        is_moodle = label.platform == "moodle"
        return {slug for slug in self.sheets if is_moodle and self._owner(label, slug)}

    def knows(self, label: Label) -> bool:
        """Return whether a label matches anyone in the roster or the names table."""
        is_listed = self._listed.intersection(_row_keys(label._replace(name="")))
        return bool(is_listed or self._matches(label, "", ()))

    def listed(self, label: Label, slug: str) -> tuple[str, ...]:
        """Return the students that the table of names has for a label in a lab."""
        return self.names.get(self._row(label, slug), ())

    def unbound_row(self, label: Label, slug: str) -> str:
        """Return the key of the row that gives a label a team but names no lab."""
        key = self._row(label, slug)
        if key not in self.names or key not in _row_keys(label):
            return ""
        return key if len(self.names[key]) > 1 or self.is_group(label, slug) else ""

    def unused_rows(self, labels: Iterable[tuple[Label, str]]) -> list[str]:
        """Return the keys in the table of names that apply to no label and lab."""
        return sorted(self.names.keys() - {self._row(*pair) for pair in labels})

    def _row(self, label: Label, slug: str) -> str:
        keys = _row_keys(label)
        keys = [*(f"{key_of(slug)}/{key}" for key in keys), *keys]
        return next((key for key in keys if key in self.names), "")

    def time_of(self, label: Label, students: Sequence[str], slug: str) -> str | None:
        """Return the time of a Moodle submission in this lab's worksheet.

        It is empty if the worksheet lists no submission, and None if it cannot tell.
        """
        # The time is the uploader's, whoever gets the grade.
        members = self.members(label, slug)
        listed = members if self.has_groups(slug) else ()
        named = self._owner(label, slug) or listed
        if not named and self.has_groups(slug):
            groups = (self.group_of(student, slug) for student in students)
            if not all(group <= {*students} for group in groups):
                return None  # their rows are about other groups
        students = [*(named or students)]
        is_group = len(students) > 1 or members
        is_theirs = bool(self._numbered(label, slug) & {*students})
        if is_group:  # only a participant's number ties the roster to an assignment
            is_theirs = slug in self.sheets
        if label.platform != "moodle" or not is_theirs:
            return None
        cells = {self._times[self._table(slug)].get(id_, "") for id_ in students}
        if times := cells - {"", "-"}:  # if they differ, one is another group's
            return times.pop() if len(times) == 1 else None
        return "" if "-" in cells else None

    def status_of(self, label: Label, students: Sequence[str], slug: str) -> str:
        """Return the status of a Moodle submission in this lab's worksheet, if any."""
        if not self.time_of(label, students, slug):
            return ""
        statuses = self._statuses[self._table(slug)]
        students = self.remaining(label, students, slug) or students
        return " - ".join(statuses.get(student, "") for student in students)

    def worksheet(self, slug: str, labels: Iterable[Label]) -> Roster | None:
        """Return a lab's table, unless it may be another Moodle assignment's."""
        numbered = [label for label in labels if label.platform == "moodle"]
        numbered = [label for label in numbered if not self.is_group(label, slug)]
        if any(self._numbered(label, slug) for label in numbered):
            return self.sheets.get(slug, self.roster)
        return None if numbered else self.sheets.get(slug)

    def other_submitters(self, labels: Iterable[Label], slug: str) -> set[str]:
        """Return the students with a time in a lab's worksheet whom no label names."""
        times = self._times[self._table(slug)]
        submitters = {student for student, when in times.items() if when.strip("-")}
        for label in labels:  # the table of names may give an upload to someone else
            submitters -= self._owner(label, slug) | self.members(label, slug)
        return submitters

    def _table(self, slug: str) -> str:
        return slug if slug in self.sheets else ""

    def _numbered(self, label: Label, slug: str) -> set[str]:
        return self._lookup(f"moodle {self._table(slug)}", label.number)

    def _owner(self, label: Label, slug: str) -> set[str]:
        """Return the student with a label's name and number in a lab's worksheet."""
        numbered = self._numbered(label, slug)
        if not numbered or ANONYMOUS.fullmatch(label.name):
            return numbered
        return numbered & self._by_name(label.name)  # else the number may be a group's

    def _groups_named(self, label: Label, slug: str) -> dict[str, set[str]]:
        """Return the groups of a lab for which a platform would write a label."""
        if label.platform not in ("moodle", "canvas", "blackboard", "brightspace"):
            return {}

        def written(text: str) -> str:
            if label.platform == "moodle":
                text = text.replace("amp;", "").translate(MOODLE_DROPS)
            return plain_word(text) if label.platform == "canvas" else key_of(text)

        groups = self._groups.get(slug) or self._groups[""]
        name = written(label.logins[-1] if label.logins else label.name)
        return {group: groups[group] for group in groups if written(group) == name}

    def _matches(self, label: Label, slug: str, others: Sequence[Label]) -> set[str]:
        """Return every student for whom the label's platform would write it."""
        match label.platform:
            case "moodle":
                return self._moodle_matches(label, slug, others)
            case "canvas":
                return self._canvas_matches(label)
            case "blackboard":
                readings = (self._lookup("login", login) for login in label.logins)
                return next(filter(None, readings), set())
            case "brightspace":  # a site may put the login before the name
                login, _, rest = label.name.partition(" ")
                matches = self._lookup("login", login) & self._by_name(rest)
                return matches or self._by_name(label.name)
            case "ilias":
                return self._ilias_matches(label)
        text = label.text
        return (
            self._lookup("id", text)
            or self._lookup("login", text)
            or self._by_name(text)
        )

    def _moodle_matches(
        self, label: Label, slug: str, others: Sequence[Label]
    ) -> set[str]:
        for table in (slug, *self.sheets):
            if owners := self._owner(label, table):
                return owners
        # Numbers differ between assignments; another's worksheet has none.
        has_numbers = f"moodle {self._table(slug)}" in self._kinds
        is_known = has_numbers and any(self._owner(other, slug) for other in others)
        return set() if is_known else self._by_name(label.name)

    def _canvas_matches(self, label: Label) -> set[str]:
        has_canvas_ids = "canvas" in self._kinds
        numbered = self._lookup("canvas" if has_canvas_ids else "id", label.number)
        if "name" not in self._kinds:
            return numbered
        named = self._lookup("squeezed", plain_word(label.name))
        both = named & numbered
        return both if both or has_canvas_ids else named

    def _ilias_matches(self, label: Label) -> set[str]:
        """Match ``last_first_login``, in which each part may have underscores."""
        words = label.name.split("_")
        for cut in range(2, len(words)):  # the longest login first
            matches = self._lookup("login", "_".join(words[cut:]))
            name = "_".join(words[:cut])
            # A single underscore parts the two names; several stand for a letter.
            if re.sub(r"__+", "", name).count("_") > 1:
                matches &= self._by_name(name)
            if matches:
                return matches
        return set()

    def _lookup(self, kind: str, text: str) -> set[str]:
        return set(self._index.get((kind, key_of(text)), ())) if text else set()

    def _by_name(self, name: str) -> set[str]:
        return self._lookup("name", " ".join(sorted(_words(name))))

    def _keys(self, table: Roster, student: Student) -> Iterator[tuple[str, str]]:
        yield from (("id", key_of(student.id)), ("login", key_of(student.id)))
        cells = dict(zip(map(plain_word, table.headings), student.row, strict=False))
        for heading, cell in cells.items():
            if heading in ("canvasid", "canvasuserid") or (
                heading == "id" and table.is_canvas
            ):
                yield "canvas", cell
            elif heading in ID_HEADINGS | MAIL_HEADINGS and cell:
                yield "login", key_of(cell.removeprefix("#"))
        for name in _spellings(full_name(table, student)):
            words = _words(name)
            yield "name", " ".join(sorted(words))
            for cut in range(len(words)):  # Canvas writes "lastfirst"
                yield "squeezed", "".join(words[cut:] + words[:cut])


def full_name(table: Roster, student: Student) -> str:
    """Return a student's name as the roster has it; empty if it has none."""
    given_name = table.cell(student, GIVEN_NAMES)
    family = table.cell(student, FAMILY_NAMES)
    whole = table.cell(student, FULL_NAMES)
    if given_name and family:
        return f"{given_name} {family}"
    # Beside a column of given names, "Name" holds the family name or the full name.
    return whole if given_name in whole else f"{given_name} {whole}".strip()


def key_of(text: str) -> str:
    """Normalize the case, spacing and Unicode composition of a text."""
    return " ".join(unicodedata.normalize("NFC", text).casefold().split())


def names_in(
    path: Path, roster: Roster | None = None, former: Iterable[str] = ()
) -> Names:
    """Read a table of names: in each row a label, then the id of each of its students.

    Raises `LabError` if a row has no id, an id is invalid or neither on the roster nor
    a `former` student's, or two rows disagree.
    """
    table = _NamesTable(path, roster, former)
    names: dict[str, tuple[str, ...]] = {}
    for number, row in table.entries():
        where = f"{path}, row {number}"
        students = table.students_in(row, where)
        if names.setdefault(key_of(row[0]), students) != students:
            reason = f"{where}: {row[0]!r} has another id in an earlier row; remove one"
            raise LabError(reason)
    return names


class _NamesTable:
    """A file with labels and ids, which may have a title and headings."""

    def __init__(
        self, path: Path, roster: Roster | None, former: Iterable[str]
    ) -> None:
        self._roster = roster
        self._ids = (
            {id_.casefold(): id_ for id_ in (*former, *roster.ids)} if roster else {}
        )
        readings = tables_in(path)
        is_workbook = path.read_bytes().startswith(WORKBOOK)
        if is_workbook and sum(self._score(reading)[0] > 0 for reading in readings) > 1:
            reason = f"{path} has names and ids on several sheets: put them all on one"
            raise LabError(reason)
        self._rows = max(readings, key=self._score, default=[])
        self._headings = next(filter(self._is_heading, self._rows), [])

    def entries(self) -> Iterator[tuple[int, list[str]]]:
        """Yield the number and the cells of each assignment, with its label first."""
        headings = self._headings
        title_rows = self._rows.index(headings) if headings else 0
        is_id_column = [plain_word(heading) in ID_HEADINGS for heading in headings[:2]]
        is_swapped = is_id_column == [True, False]
        for number, row in enumerate(self._rows, start=1):
            is_title = number <= title_rows and not any(map(self._is_id, row[1:]))
            if is_title or not any(row) or row == headings or row[0].startswith("#"):
                continue
            yield number, [*reversed(row[:2]), *row[2:]] if is_swapped else row

    def students_in(self, row: list[str], where: str) -> tuple[str, ...]:
        """Return a row's ids as the roster spells them; `where` is for messages."""
        label = row[0]
        ids = [
            cell
            for column, cell in enumerate(row)
            if self._is_meant_as_id(cell, column)
        ]
        if not ids or not label:
            reason = f"{where} needs a name and an id, with a comma between them"
            raise LabError(reason)
        for id_ in ids:
            if not self._is_id(id_):
                problem = "not on the roster" if self._roster else "not a valid id"
                reason = f"{where}: {id_!r}, given for {label!r}, is {problem}"
                raise LabError(reason)
        return tuple(dict.fromkeys(self._ids.get(id_.casefold(), id_) for id_ in ids))

    def _is_meant_as_id(self, cell: str, column: int) -> bool:
        if column == 0 or not cell:
            return False
        if column == 1 or column >= len(self._headings):
            return True
        # Further columns with a heading hold ids or the teacher's notes.
        is_on_roster = cell.casefold() in self._ids
        return is_on_roster or plain_word(self._headings[column]).startswith("id")

    def _is_id(self, cell: str) -> bool:
        if self._roster:
            return cell.casefold() in self._ids
        return bool(STUDENT.fullmatch(cell))

    def _is_heading(self, row: list[str]) -> bool:
        words = [
            plain_word(cell) for cell in row[:2] if cell.casefold() not in self._ids
        ]
        if len(words) != 2:
            return False
        return words[0] in ID_HEADINGS or words[1] in ID_HEADINGS | OTHER_HEADINGS

    def _score(self, rows: Rows) -> tuple[int, int]:
        """Rate a separator or a sheet: its rows with an id, then with two cells."""
        wide = [row for row in rows if sum(map(bool, row)) > 1]
        return sum(any(map(self._is_id, row)) for row in wide), len(wide)


def _row_keys(label: Label) -> list[str]:
    """Return a label's possible keys in a table of names, the most specific first."""
    texts = (label.entry, label.entry.removesuffix(".ipynb"), label.text, label.name)
    return [key_of(text) for text in texts if text]


def _words(name: str) -> list[str]:
    return [word for part in re.split(r"[\s,_-]+", name) if (word := plain_word(part))]


def _spellings(name: str) -> set[str]:
    """Return a name and its transliteration."""
    return {name, name.casefold().translate(UMLAUTS)} - {""}


def _require_one(matches: set[str], name: str) -> str:
    if len(matches) == 1:
        return matches.pop()
    reason = f"{name!r} is not on the roster"
    if matches:
        reason = f"{name!r} may be {' or '.join(sorted(matches))}"
    raise Unassigned(reason)


def _ids_from_label(label: Label) -> list[str]:
    """Return ids for a label when there is no roster.

    Examples
    --------
    >>> _ids_from_label(Label("moodle", "Zoë Müller_7001", "Zoë Müller", "7001"))
    ['zoemuller_7001']
    """
    ids = [label.text]
    if label.people:
        ids = [sid or mail for sid, mail in label.people]
    elif label.logins:
        ids = [label.logins[-1]]
    elif label.platform == "ilias" and label.name.count("_") == 2:
        ids = [label.name.rpartition("_")[2]]
    elif label.number:
        name = plain_word(label.name)[:40]
        ids = [f"{name}_{label.number}" if name and name.isascii() else label.number]
    if not all(map(STUDENT.fullmatch, ids)):
        reason = f"{label.text!r} is not a valid id, and there is no --roster"
        raise Unassigned(reason)
    return ids
