"""Rosters are read as platforms and spreadsheets export them; ambiguity raises."""

import io
from pathlib import Path

import openpyxl
import pytest

from p2pkit.classroom.lab_files.rosters import roster_in
from p2pkit.classroom.lab_files.tables import text_of
from p2pkit.core import LabError

TABLE = "Nachname,Vorname,Matrikelnummer\nMüller,Zoë,00412\nHopper,Grace,10413\n"
IDS = ["00412", "10413"]


def read(folder: Path, data: str | bytes, column: str = "") -> list[str]:
    path = folder / "class.csv"
    path.write_bytes(data.encode() if isinstance(data, str) else data)
    return roster_in(path, column).ids


@pytest.mark.parametrize(
    "encoding",
    [
        "utf-8",
        "utf-8-sig",
        "utf-16",
        "utf-16-le",
        "utf-16-be",
        "utf-32",
    ],
)
def test_reads_a_roster_in_any_unicode_encoding(tmp_path: Path, encoding: str) -> None:
    assert read(tmp_path, TABLE.encode(encoding)) == IDS


@pytest.mark.parametrize(
    "text",
    [
        TABLE.replace(",", ";"),
        TABLE.replace(",", "\t"),
        "sep=;\n" + TABLE.replace(",", ";"),
        TABLE.replace("\n", "\r\n"),
        TABLE.replace("\n", "\r"),
        "Class of 2026, all groups\n\n" + TABLE,
        TABLE.replace("00412", '="00412"'),
        TABLE.replace("00412", " 00412\u00a0"),
        TABLE + ",,\n",
        TABLE + "Total,,2\n",
        TABLE + ",,Total\n",
        TABLE + "Gesamt: 2\n",
        TABLE + TABLE,
        "Name,SID,Role\nA,00412,Student\nB,10413,Student\nC,7,Instructor\n",
        "OrgDefinedId,End-of-Line Indicator\n#00412,#\n#10413,#\n",
        "ID-Nummer\n00412\n10413\n",
        "00412\n10413\n\n",
    ],
)
def test_reads_a_roster_in_any_layout(tmp_path: Path, text: str) -> None:
    assert read(tmp_path, text) == IDS


@pytest.mark.parametrize(
    "heading",
    [
        "id",
        "ID number",
        "Username",
        "Matrikel-Nr.",
        "Numéro d'étudiant",
        "学号",
        "학번",
    ],
)
def test_the_column_with_the_ids_is_found_by_its_heading(
    tmp_path: Path, heading: str
) -> None:
    assert read(tmp_path, f"Name,{heading}\nAda L.,ada\nBen,ben\n") == ["ada", "ben"]


@pytest.mark.parametrize(
    ("encoding", "names"),
    [
        ("cp1252", "Inès Lefèvre, Hélène Martin, Jérôme Dubois"),
        ("cp1252", "Søren Åberg, João Muñoz, Niccolò Weiß"),
        ("cp1250", "Jiří Dvořák, Eva Němcová"),
        ("cp1250", "Łukasz Wąs, Michał Żak"),
        ("cp1254", "Ayşe Çelik, Oğuz Şahin"),
        ("cp850", "Zoë Müller, René Weiß"),
        ("mac_roman", "Zoë Müller, René Weiß"),
        ("gbk", "王伟, 李娜"),
    ],
)
def test_refuses_a_code_page_and_reads_the_names_once_they_are_unicode(
    tmp_path: Path, encoding: str, names: str
) -> None:
    rows = [f"{name};s{n}\n" for n, name in enumerate(names.split(", "))]
    path = tmp_path / "class.csv"
    text = "".join(["Name;id\n", *rows])
    path.write_bytes(text.encode(encoding))
    with pytest.raises(LabError, match=r'class\.csv is not .* "CSV UTF-8" or \.xlsx'):
        roster_in(path)

    path.write_bytes(text.encode("utf-8-sig"))

    assert ", ".join(student.row[0] for student in roster_in(path).students) == names


def test_email_with_an_apostrophe_is_a_valid_id(tmp_path: Path) -> None:
    assert read(tmp_path, "Email\np.o'brien+x@a.org\n", "Email") == [
        "p.o'brien+x@a.org"
    ]


def test_workbook_ids_keep_their_displayed_leading_zeros(tmp_path: Path) -> None:
    book = openpyxl.Workbook()
    book.active.append(["Name", "Matrikelnummer"])
    book.active.append(["Zoë", 412])
    book.active.append(["Grace", "10413"])
    book.active["B2"].number_format = "00000"
    data = io.BytesIO()
    book.save(data)

    assert read(tmp_path, data.getvalue()) == IDS


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("name,mail\nada,a@x\n", "has no column of ids: its first line has name, mail"),
        ("SIS User ID,ID\n00412,7\n", r"SIS User ID \(00412\), ID \(7\). Choose one"),
        (
            "id,name\nAda,Ada\nada,Ben\n",
            "has Ada in row 2 and ada in row 3: ids that differ",
        ),
        ("Kürzel\ns1\ns2\n", "begins with Kürzel, which may be a heading or a student"),
        (
            "id\n4.12E+05\n",
            "row 2: '4.12E.05' is not a valid .* a spreadsheet has rounded it",
        ),
        ("id\n412.0\n", "it was taken for a number, and may have been 412"),
        ("id\nZoë M\n", "row 2: 'Zoë M' is not a valid student id"),
        ("Name,Code,Role\nA,a1,Student\nB,b1,Student\n", "has Name, Code, Role"),
        ("ID,E-Mail-Adresse\nTeilnehmer/in71,a@x\n", "has no column of ids"),
        ("id\n", "lists no student"),
        ("", "lists no student"),
    ],
)
def test_rejects_ambiguous_or_invalid_rosters(
    tmp_path: Path, text: str, sentence: str
) -> None:
    with pytest.raises(LabError, match=sentence):
        read(tmp_path, text)


def test_the_teacher_may_name_the_column(tmp_path: Path) -> None:
    assert read(tmp_path, "Kürzel\ns1\ns2\n", "kürzel") == ["s1", "s2"]
    assert read(tmp_path, "SIS User ID;ID\n00412;7\n", "ID") == ["7"]


def test_rows_differing_only_in_id_case_are_merged(tmp_path: Path) -> None:
    assert read(tmp_path, "id,name\nAda,Ada L.\nada ,Ada L.\n") == ["Ada"]


def test_platform_generated_rows_are_skipped_with_a_note(tmp_path: Path) -> None:
    path = tmp_path / "gradebook.csv"
    path.write_text(
        "Student,SIS User ID,Lab 1\n    Points Possible,,100\nAda,00413,\n"
        '"Student, Test",99,\n'
    )

    roster = roster_in(path)

    assert roster.ids == ["00413"]
    assert [one.partition(": ")[2] for one in roster.notes] == [
        "skipped row 4, since it is the platform's test student: Student, Test 99",
    ]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_text_is_decoded_from_utf8_or_by_its_bom(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "secret").write_bytes("Wörter\r\n".encode(encoding))

    assert text_of(tmp_path / "secret") == "Wörter\n"


def test_encoding_of_a_secret_is_never_guessed(tmp_path: Path) -> None:
    (tmp_path / "secret").write_bytes("Wörter".encode("cp1252"))

    with pytest.raises(LabError, match="does not name its encoding"):
        text_of(tmp_path / "secret")
