"""Read the students of a class from a file that a platform or a spreadsheet wrote.

A roster is a list with one id per line, or a table with a column of ids. That column is
found by its heading or named by the teacher. An ambiguous table is refused with the
choices.
"""

import re
from collections.abc import Container, Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from p2pkit.classroom.lab_files.tables import Rows, plain_word, plain_words, tables_in
from p2pkit.core import LabError

STUDENT = re.compile(r"[A-Za-z0-9][A-Za-z0-9._@'+-]{0,63}")
"""A student id: it names a folder and appears in notebooks and pages."""

ID_RULE = "use at most 64 ASCII letters, digits and . _ - @ ' +"

MAX_TITLE_ROWS = 30
"""Maximum rows to search for the headings: some platforms put a title above."""

CANVAS_HEADINGS = plain_words("sisuserid sisloginid")
"""Beside these headings, ``ID`` is Canvas's own user id."""

MAIL_HEADINGS = plain_words("email mail emailaddress emailadresse adressedecourriel")

PARTICIPANT = re.compile(r"(?:Participant|Teilnehmer|Deelnemer)\D{0,8}(\d+)")
"""The first cell of a row in Moodle's worksheet; its number differs by assignment."""

IDENTIFIERS = plain_words("identifier id")
"""The heading of that cell, by which it is found if the columns were moved."""

NAME_HEADING = re.compile(r"name|naam|^nom")
"""Part of the heading of a worksheet's names, in the languages of `PARTICIPANT`."""

ANONYMOUS = re.compile(r"Participant \d+", re.IGNORECASE)
"""The id of a student in a worksheet without names, whatever its language."""

ROLE_HEADINGS = plain_words("role roles rolle rollen")
STAFF_ROLES = plain_words(
    "instructor teacher ta teachingassistant reader grader observer designer trainerin"
)

SUMMARY_ROW = re.compile(
    r"((sub|grand ?)?totals?|(class |overall )?average|summe|gesamt|anzahl|mittelwert"
    r"|durchschnitt|moyenne|points possible)(\s*[:=(]?\s*\d.*|:| students)?",
    re.IGNORECASE,
)
"""The first cell of a row that sums up the others."""

ID_HEADINGS = plain_words(
    """
    id ids studentid studentids studentnumber studentno idnumber idno userid username
    login loginid loginname matriculation matriculationnumber matriculationno
    sid orgdefinedid
    registrationnumber sisuserid sisloginid externalid netid accountname
    idnummer matrikel matrikelnummer matrikelnr matrnr matrnummer matriculationnr
    benutzername nutzername benutzerkennung kennung anmeldename studierendennummer
    numeroetudiant numeroetudiante numerodetudiant identifiant nometudiant
    numerodidentification nomdutilisateur codepermanent
    numerodeidentificacion numerodeid matricula numerodematricula nombredeusuario
    usuario numerodeestudiante expediente numerodealuno nomedeusuario nomedeutilizador
    matricola numerodimatricola numeromatricola nomeutente codiceidentificativo
    studentnummer studentennummer gebruikersnaam idnummer anvandarnamn brukernavn
    studienummer studienr studentnr opiskelijanumero kayttajatunnus
    numeralbumu nralbumu nazwauzytkownika numeridentyfikacyjny cislostudenta osobnicislo
    ogrencino ogrencinumarasi kullaniciadi
    номерстудента логин имяпользователя 学号 学籍番号 用户名 ユーザ名 학번
    """
)
"""Headings of id columns, normalized by `plain_word`."""

OTHER_HEADINGS = plain_words(
    """
    student students name names fullname firstname lastname surname givenname email mail
    emailaddress section group department grade status identifier
    vorname nachname vollstandigername emailadresse gruppe studierende teilnehmer
    nom prenom nomcomplet nombre apellidos nombrecompleto apellido cognome nome
    naam voornaam achternaam imie nazwisko
    """
)
"""Headings of columns without ids."""

SCIENTIFIC_ID = re.compile(r"\d+([.,]\d+)?E\+?\d+", re.IGNORECASE)
"""A long number that a spreadsheet has rounded to scientific notation."""

FLOAT_ID = re.compile(r"(\d+)[.,]0+")
"""A numeric id that a statistics program has written as a float."""

TEST_STUDENT = frozenset({"studenttest", "teststudent"})
"""The student that Canvas adds to each course for previews."""


class Student(NamedTuple):
    """A student: the id, and the whole row of the roster."""

    id: str
    row: tuple[str, ...] = ()


class Roster(NamedTuple):
    """The students of a class, with the other columns of their table."""

    students: tuple[Student, ...]  # each once, in the order of the file
    # Column headings; empty for a list with one id per line
    headings: tuple[str, ...] = ()
    column: int = 0  # index of the id column
    notes: tuple[str, ...] = ()  # on skipped rows
    skipped: tuple[tuple[str, ...], ...] = ()  # the rows that are not students

    @property
    def is_canvas(self) -> bool:
        """Whether the table is a gradebook exported from Canvas."""
        words = [plain_word(heading) for heading in self.headings]
        return "id" in words and bool(
            CANVAS_HEADINGS & {*words}
            or (words[:2] == ["student", "id"] and "section" in words)
        )

    def cell(self, student: Student, headings: frozenset[str]) -> str:
        """Return a student's value in the first column with a given heading, or ""."""
        cells = zip(self.headings, student.row, strict=False)
        return next(
            (cell for heading, cell in cells if plain_word(heading) in headings), ""
        )

    @property
    def is_anonymous(self) -> bool:
        """Whether the table is Moodle's worksheet for anonymous submissions."""
        return any(ANONYMOUS.fullmatch(student.id) for student in self.students[:1])

    @property
    def ids(self) -> list[str]:
        """The ids of all students."""
        return [student.id for student in self.students]


def roster_in(path: Path, column: str = "") -> Roster:
    """Read a student roster from a list of ids, a CSV file or a workbook.

    `column` is the heading of the ids; by default it is detected. Raises `LabError` if
    the file lists no student or is ambiguous; the message gives the choices.
    """
    readings = [rows for rows in tables_in(path) if any(map(any, rows))]
    if not readings:
        raise _empty_error(path)
    for rows in readings:
        if anonymous := _anonymous_worksheet(rows, column):
            return anonymous
    tables = [table for rows in readings if (table := _table(rows, column))]
    if not tables:
        return _from_id_list(path, readings, column)
    # The right separator is the one that splits the headings into the most columns.
    rows, heading_row = max(tables, key=lambda table: len(table[0][table[1]]))
    return _roster(path, rows, heading_row, _id_column(path, rows, heading_row, column))


def is_list_without(path: Path, heading: str) -> bool:
    """Return whether a file has a single column, which lacks this heading."""
    readings = tables_in(path)
    is_list = all(sum(map(bool, row)) <= 1 for rows in readings for row in rows)
    return is_list and not any(_table(rows, heading) for rows in readings)


def participant_in(roster: Roster, student: Student) -> str:
    """Return a student's number in Moodle's worksheet; empty for any other table."""
    cells = enumerate(zip(roster.headings, student.row, strict=False))
    matches = (
        PARTICIPANT.fullmatch(cell)
        for index, (heading, cell) in cells
        if index == 0 or plain_word(heading) in IDENTIFIERS
    )
    return next((match[1] for match in matches if match), "")


def anonymous_ids(sheet: Roster) -> dict[str, str]:
    """Return the id that each student of a worksheet has while names are hidden."""
    return {
        student.id: f"Participant {number}"
        for student in sheet.students
        if (number := participant_in(sheet, student))
    }


def revealed_ids(sheets: Iterable[Roster]) -> dict[str, str]:
    """Return the students of worksheets with names, by anonymous id in lower case."""
    return {
        alias.casefold(): student
        for sheet in sheets
        if not sheet.is_anonymous
        for student, alias in anonymous_ids(sheet).items()
    }


def _anonymous_worksheet(rows: Rows, column: str) -> Roster | None:
    """Return Moodle's worksheet if only participants' numbers identify its students."""
    id_headings = ID_HEADINGS | MAIL_HEADINGS | {plain_word(column)}
    for index, headings in enumerate(rows[:MAX_TITLE_ROWS]):
        words = [plain_word(heading) for heading in headings]
        if "status" not in words:
            continue
        position = next((n for n, word in enumerate(words) if word in IDENTIFIERS), 0)
        others = {word for n, word in enumerate(words) if word and n != position}
        if others & id_headings or any(map(NAME_HEADING.search, others)):
            continue
        students = {
            match[1]: Student(f"Participant {match[1]}", tuple(row))
            for row in rows[index + 1 :]
            if (match := PARTICIPANT.fullmatch(_cell(row, position)))
        }
        if students:
            return Roster(tuple(students.values()), tuple(headings), position)
    return None


def _table(rows: Rows, column: str) -> tuple[Rows, int] | None:
    """Return the rows and the index of their headings; None if ids have no heading."""
    known = ID_HEADINGS | OTHER_HEADINGS | ROLE_HEADINGS
    choices = [{plain_word(column)}] if column else [ID_HEADINGS, {"student"}]
    for wanted in choices:
        for index, row in enumerate(rows[:MAX_TITLE_ROWS]):
            if not wanted & {plain_word(cell) for cell in row}:
                continue
            # "Student" may be a value of the column Role, below the real headings.
            is_data = any(
                sum(map(bool, above)) >= sum(map(bool, row))
                and (
                    (not column and wanted != ID_HEADINGS)
                    or sum(plain_word(cell) in known for cell in above) > 1
                )
                for above in rows[:index]
            )
            if not is_data:
                return rows, index
    return None


def _id_column(path: Path, rows: Rows, heading_row: int, column: str) -> int:
    """Return the column with the ids; raise `LabError` if there are none or several."""
    headings = rows[heading_row]
    below = [row for row in rows[heading_row + 1 :] if not _why_skipped(row, headings)]
    if column:
        named = _columns_named(headings, {plain_word(column)})
        candidates = _filled(named, below) or named[:1]
    else:
        candidates = _detected_columns(path, headings, below)
    cells = {n: tuple(_cell(row, n) for row in below) for n in candidates}
    if len(set(cells.values())) == 1:
        return candidates[0]
    examples = {n: next(filter(None, cells[n])) for n in candidates}
    choices = ", ".join(f"{headings[n]} ({examples[n]})" for n in candidates)
    reason = (
        f"{path} has several columns with ids: {choices}. Choose one, for example with "
        f'--column "{headings[candidates[0]]}"'
    )
    raise LabError(reason)


def _detected_columns(path: Path, headings: Sequence[str], below: Rows) -> list[int]:
    """Return the columns that may hold the ids, if the teacher has named none."""
    named = _columns_named(headings, ID_HEADINGS)
    named = named or _columns_named(headings, {"student"})[:1]
    if below and PARTICIPANT.fullmatch(_cell(below[0], 0)):
        named = [n for n in named if n != 0]  # Moodle's numbers are no ids
        if not _filled(named, below):
            raise LabError(_no_column_error(path, headings, ""))
    candidates = _filled(named, below) or named[:1]
    plain_id = [n for n in candidates if plain_word(headings[n]) == "id"]
    if len(plain_id) == 1 and not _columns_named(headings, CANVAS_HEADINGS):
        return plain_id  # the heading that the docs recommend, whatever else there is
    return candidates


def _columns_named(headings: Sequence[str], words: Container[str]) -> list[int]:
    return [n for n, heading in enumerate(headings) if plain_word(heading) in words]


def _filled(columns: Iterable[int], rows: Rows) -> list[int]:
    """Return those of some columns that have a value in any row."""
    return [n for n in columns if any(_cell(row, n) for row in rows)]


def _roster(path: Path, rows: Rows, heading_row: int, column: int) -> Roster:
    """Return the roster of the students in the rows below the headings."""
    numbered: list[tuple[int, Student]] = []
    notes = []
    skipped = []
    headings = rows[heading_row]
    words = set(map(plain_word, headings))
    is_brightspace = words & {"orgdefinedid", "endoflineindicator"}
    for number, row in enumerate(rows[heading_row + 1 :], start=heading_row + 2):
        name = _cell(row, column).removeprefix("#" if is_brightspace else "")
        missing = "" if name else f"it has no {headings[column]}"
        why = _why_skipped(row, headings) or missing
        if not why:
            numbered.append((number, Student(name, tuple(row))))
        elif any(row):
            skipped.append(tuple(row))
            if plain_word(row[0]) != "pointspossible":  # in every gradebook of Canvas
                text = " ".join(filter(None, row))[:60]
                notes.append(f"{path}: skipped row {number}, since {why}: {text}")
    students = _deduplicate(path, numbered)
    return Roster(students, tuple(headings), column, tuple(notes), tuple(skipped))


def _why_skipped(row: Sequence[str], headings: Sequence[str]) -> str:
    """Return why a row is not a student; empty if it may be one."""
    filled = [cell for cell in row if cell]
    words = [plain_word(cell) for cell in row]
    if not filled:
        return "it is empty"
    if [*filter(None, words)] == [*filter(None, map(plain_word, headings))]:
        return "it repeats the headings"
    if SUMMARY_ROW.fullmatch(filled[0]) and (
        len(filled) < sum(map(bool, headings))
        or not any(char.isalpha() for cell in filled[1:] for char in cell)
        or words[0] == "pointspossible"
    ):
        return "it is a summary"
    if TEST_STUDENT & {*words}:
        return "it is the platform's test student"
    roles = zip(map(plain_word, headings), words, strict=False)
    if any(heading in ROLE_HEADINGS and word in STAFF_ROLES for heading, word in roles):
        return "its role is not student"
    return ""


def _no_column_error(path: Path, first: Sequence[str], column: str) -> str:
    wanted = f"no column {column!r}" if column else "no column of ids"
    return (
        f"{path} has {wanted}: its first line has {', '.join(filter(None, first))}. "
        "Name the column with --column NAME, or write one id per line"
    )


def _from_id_list(path: Path, readings: Sequence[Rows], column: str) -> Roster:
    """Return the roster in a list with one id per line, without headings."""
    rows = max(readings, key=lambda rows: max(map(len, rows)))
    first = next(row for row in rows if any(row))
    if column or max(sum(map(bool, row)) for row in rows) > 1:
        raise LabError(_no_column_error(path, first, column))
    cells = enumerate((next(filter(None, row), "") for row in rows), start=1)
    numbered = [
        (n, Student(cell))
        for n, cell in cells
        if cell and not SUMMARY_ROW.fullmatch(cell)
    ]
    if not numbered:
        raise _empty_error(path)
    _require_no_heading(path, [student.id for _, student in numbered])
    return Roster(_deduplicate(path, numbered))


def _require_no_heading(path: Path, ids: Sequence[str]) -> None:
    """Refuse a list whose first line is, or may be, the heading of the others."""
    first = ids[0]
    others = ids[1:]
    differs = len(others) > 1 and not _has_digit(first) and all(map(_has_digit, others))
    if differs or plain_word(first) in OTHER_HEADINGS:
        reason = (
            f"{path} begins with {first}, which may be a heading or a student: pass "
            f'--column "{first}", or add a first line that says id'
        )
        raise LabError(reason)


def _has_digit(text: str) -> bool:
    return any(char.isdigit() for char in text)


def _deduplicate(
    path: Path, numbered: Iterable[tuple[int, Student]]
) -> tuple[Student, ...]:
    """Return the students without repeats; refuse invalid and conflicting ids."""
    known: dict[str, tuple[int, Student]] = {}
    for number, student in numbered:
        _require_id(path, number, student.id)
        before, other = known.setdefault(student.id.casefold(), (number, student))
        if other.id != student.id and _other_cells(other) != _other_cells(student):
            reason = (
                f"{path} has {other.id} in row {before} and {student.id} in row "
                f"{number}: ids that differ only in case share a folder on many "
                "systems; spell them alike, or change one"
            )
            raise LabError(reason)
    if not known:
        raise _empty_error(path)
    return tuple(student for _, student in known.values())


def _other_cells(student: Student) -> list[str]:
    """Return the cells of a row other than the id."""
    return [cell for cell in student.row if cell.casefold() != student.id.casefold()]


def _require_id(path: Path, number: int, name: str) -> None:
    why = ID_RULE
    if SCIENTIFIC_ID.fullmatch(name):
        why = "a spreadsheet has rounded it; format the column as text and enter the"
        why += " ids again"
    elif whole := FLOAT_ID.fullmatch(name):
        why = f"it was taken for a number, and may have been {whole[1]}, or have begun"
        why += " with zeros. Write the ids as text"
    elif STUDENT.fullmatch(name):
        return
    reason = f"{path}, row {number}: {name!r} is not a valid student id: {why}"
    raise LabError(reason)


def _cell(row: Sequence[str], column: int) -> str:
    return row[column] if column < len(row) else ""


def _empty_error(path: Path) -> LabError:
    advice = "write one id per line, or a table with a column id"
    return LabError(f"{path} lists no student: {advice}")
