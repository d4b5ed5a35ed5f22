"""An edit leaves the rest of a teacher's file as it was."""

import tomllib
from datetime import date
from pathlib import Path

import pytest

from p2pkit.classroom.form.points import OverridesTable, Subject
from p2pkit.classroom.form.settings import change_settings
from p2pkit.classroom.form.text_file import TextFile
from p2pkit.classroom.lab_files import Course
from p2pkit.core import LabError
from tests.classroom.form.forms import SLUG, answered

ATTEMPT = "a0123456789a"
ADA = Subject("ada", SLUG, ATTEMPT, frozenset({ATTEMPT}), frozenset())
EXTENSION = ("labs", "x", "extensions", "a.b")
DAY = date(2026, 11, 9)

TABLE = f"""\
sep=;
Übungen, Herbst

Student;Lab;Check;Points;Notes{{headings}}
# Müller fragen
="00412";{SLUG};why;"7,5";"zwei
Zeilen"
ADA;{SLUG};why;{{ada}}
;;;;
Student;Lab;Check;Points;Notes{{headings}}
ben;{SLUG};;80;mündlich"""


@pytest.fixture
def course(tmp_path):
    source = tmp_path / "source" / SLUG / f"{SLUG}.ipynb"
    source.parent.mkdir(parents=True)
    source.write_text(answered(""), "utf-8")
    return Course(tmp_path)


@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize(
    ("encoding", "mark"),
    [("utf-8", ""), ("utf-8", "\ufeff"), ("utf-16", ""), ("utf-16-be", "")],
)
def test_a_table_keeps_its_form_and_its_other_lines(course, encoding, mark, newline):
    def saved(text):
        return (mark + text.replace("\n", newline)).encode(encoding)

    path = course.root / "o.csv"
    path.write_bytes(saved(TABLE.format(headings="", ada="1;privat")))

    OverridesTable(path, course).set_points(ADA, "why", "2,5", "schön; kurz")
    OverridesTable(path, course).set_points(ADA._replace(student="cy"), "why", "3", "")

    ada = f'2,5;privat;{ATTEMPT};"schön; kurz"'
    expected = TABLE.format(headings=";attempt;comment", ada=ada)
    assert path.read_bytes() == saved(f"{expected}\ncy;{SLUG};why;3;;{ATTEMPT};\n")


@pytest.mark.parametrize("comment", ["=1+1", "-2: short", "@x", "'tis", '="a"', 'a,"b'])
def test_a_comment_is_read_back_and_is_no_formula(course, comment):
    path = course.root / "o.csv"

    OverridesTable(path, course).set_points(ADA, "why", "2", comment)

    assert OverridesTable(path, course).row_for(ADA, "why").override.comment == comment
    cell = path.read_text("utf-8").partition(",2,")[2]
    assert cell.lstrip('"')[0] not in "=+-@"


def test_a_comment_of_several_lines_stays_unless_it_is_edited(course):
    path = course.root / "o.csv"
    path.write_text(f'student,lab,check,comment\nada,{SLUG},why,"one\ntwo"\n', "utf-8")

    OverridesTable(path, course).set_points(ADA, "why", "2", "one two")

    assert path.read_text("utf-8").endswith(f'"one\ntwo",{ATTEMPT},2\n')


@pytest.mark.parametrize(
    ("last_cell", "comment", "message"),
    [("schön", "\u03b1", "is not UTF-8"), ('"open', "", "check its quotes")],
)
def test_refuses_a_row_that_would_be_misread(course, last_cell, comment, message):
    path = course.root / "o.csv"
    data = f"student,lab,comment\nben,{SLUG},{last_cell}".encode("cp1252")
    path.write_bytes(data)

    with pytest.raises(LabError, match=message):
        OverridesTable(path, course).set_points(ADA, "why", "2", comment)
    assert path.read_bytes() == data


@pytest.mark.parametrize(
    "text",
    [
        "[labs.x]  # first\ndue = 2026-11-05\n\n# second\n[labs.y]\nweight = 2",
        "labs.x.due = 2026-11-05  # first\nlate.max_days = 1\nlabs.y.weight = 2\n",
        "[labs]\nx.due = 2026-11-05\ny.weight = 2\n",
        "labs = { x = { due = 2026-11-05 } }  # first\n",
        "[labs.x]\nextensions = { ben = 2026-11-06 }  # ill\n",
        "[labs.x.extensions]\n'a.b' = 2026-11-06  # ill\n",
    ],
)
def test_settings_take_an_extension_in_any_layout(tmp_path, text):
    path = tmp_path / "course.toml"
    path.write_bytes(text.replace("\n", "\r\n").encode("utf-8-sig"))

    change_settings(path, {EXTENSION: DAY})

    expected = tomllib.loads(text)
    expected["labs"]["x"].setdefault("extensions", {})["a.b"] = DAY
    saved = path.read_bytes().decode("utf-8")
    assert tomllib.loads(saved.removeprefix("\ufeff")) == expected
    assert saved.startswith("\ufeff")
    assert saved.count("\n") == saved.count("\r\n")
    for comment in ("# first\r\n", "# ill\r\n", "# second\r\n[labs.y]"):
        assert (comment in saved) == (comment.replace("\r", "") in text)


def test_a_removed_line_leaves_its_comment(tmp_path):
    path = tmp_path / "course.toml"
    path.write_text('[attempts]\na1 = "counts"  # by mail\na2 = "ignore"\n', "utf-8")

    change_settings(path, {("attempts", "a1"): None})

    expected = '[attempts]\n# a1 = "counts"  # by mail\na2 = "ignore"\n'
    assert path.read_text("utf-8") == expected


def test_saving_keeps_a_link_and_permissions(tmp_path):
    target, link = tmp_path / "private.csv", tmp_path / "o.csv"
    target.touch(0o600)
    link.symlink_to(target)

    TextFile(link).save("new")

    assert (target.read_text("utf-8"), target.stat().st_mode & 0o777) == ("new", 0o600)


def test_a_file_that_changed_since_it_was_read_is_not_replaced(tmp_path):
    path = Path(tmp_path, "o.csv")
    file = TextFile(path)
    path.write_text("by hand", "utf-8")

    with pytest.raises(LabError, match="has just changed"):
        file.save("new")
    assert [one.read_text("utf-8") for one in tmp_path.iterdir()] == ["by hand"]
