"""Submissions are attributed by exact match on the platform's or teacher's labels."""

import zipfile
from pathlib import Path

import pytest

from p2pkit.classroom.grading.submissions.finding import Register, found, names_in
from p2pkit.classroom.lab_files.rosters import roster_in
from p2pkit.core import LabError

SLUGS = ["lab0_wire", "lab1_gossip"]
NOTEBOOK = "lab0_wire.ipynb"

CANVAS_CLASS = (
    "Student,ID,SIS User ID,SIS Login ID,Section\n"
    '"Müller, Zoë",98123,00412,zmueller,A\n'
    '"King Lovelace, Ada",98124,00413,alovelace,A\n'
)
MOODLE_CLASS = (
    "Identifier,Full name,ID number,Email address,Status\n"
    "Participant 7001,Zoë Müller,00412,zoe@example.org,\n"
    "Participant 7002,Ada Lovelace,00413,ada@example.org,\n"
    "Participant 7003,Ada Lovelace,00414,lovelace@example.org,\n"
)


def write_submissions(folder: Path, *names: str) -> Path:
    for name in names:
        path = folder / "in" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("{}")
    return folder / "in"


def register(folder: Path, text: str, column: str = "", names: str = "") -> Register:
    (folder / "class.csv").write_text(text, "utf-8")
    roster = roster_in(folder / "class.csv", column)
    if not names:
        return Register(roster)
    (folder / "names.csv").write_text(names, "utf-8")
    return Register(roster, names_in(folder / "names.csv", roster))


def student_by_file(place: Path, known: Register | None = None) -> dict[str, str]:
    """Map the name of each accepted file to its student."""
    works, _ = found([place], SLUGS, known, place.parent / "unpacked")
    return {one.path.name: one.student for one in works}


def students(place: Path, known: Register | None = None) -> list[str]:
    works, _ = found([place], SLUGS, known, place.parent / "unpacked")
    return sorted(one.student for one in works)


@pytest.mark.parametrize(
    ("name", "student"),
    [
        ("ada/lab1_gossip/lab1_gossip.ipynb", "ada"),
        ("ada/lab1_gossip.ipynb", "ada"),
        ("ada/lab1_gossip_final.ipynb", "ada"),
        ("ada/lab1_gossip (1).ipynb", "ada"),
        ("ada/lab1_gossip.ipynb.txt", "ada"),
        ("s@uni.example/lab1_gossip.ipynb", "s@uni.example"),
        ("lab1_gossip_ada.ipynb", "ada"),
        ("ada-lab1_gossip.ipynb", "ada"),
    ],
)
def test_file_path_identifies_the_student(
    tmp_path: Path, name: str, student: str
) -> None:
    assert students(write_submissions(tmp_path, name)) == [student]


@pytest.mark.parametrize(
    "name",
    [
        "=cmd()/lab1_gossip.ipynb", "<b>/lab1_gossip.ipynb", "a b/lab1_gossip.ipynb",
        "\u202e/lab1_gossip.ipynb", "ada/lab9.ipynb", "ada/lab1_gossip.txt",
    ],
)  # fmt: skip
def test_unsafe_or_unrecognized_path_is_skipped_with_a_remark(
    tmp_path: Path, name: str
) -> None:
    works, remarks = found([write_submissions(tmp_path, name)], SLUGS)

    assert works == []
    assert len(remarks) == 1


def test_identical_file_names_of_two_students_do_not_collide(tmp_path: Path) -> None:
    place = write_submissions(
        tmp_path, "ada/lab0_wire_final.ipynb", "ben/lab0_wire_final.ipynb"
    )

    assert students(place) == ["ada", "ben"]


def test_student_folders_can_be_passed_individually(
    tmp_path: Path,
) -> None:
    place = write_submissions(
        tmp_path, "ada/lab0_wire_x.ipynb", "ben/lab0_wire_x.ipynb"
    )

    works, _ = found([place / "ada", place / "ben"], SLUGS)

    assert [one.student for one in works] == ["ada", "ben"]


def test_ambiguous_subfolder_is_unassigned_without_a_roster(
    tmp_path: Path,
) -> None:
    place = write_submissions(
        tmp_path, "ada/mine/lab0_wire.ipynb", "ben/mine/lab0_wire.ipynb"
    )

    works, remarks = found([place], SLUGS)

    assert works == []
    assert [one.sentence[:10] for one in remarks] == ["unassigned"] * 2
    assert students(place, register(tmp_path, "ada\nben\n")) == ["ada", "ben"]


def test_student_ids_match_case_insensitively(tmp_path: Path) -> None:
    place = write_submissions(tmp_path, "ADA/lab0_wire.ipynb")

    assert students(place, register(tmp_path, "id\nada\n")) == ["ada"]


def test_accepts_an_unmodified_canvas_download(tmp_path: Path) -> None:
    place = write_submissions(
        tmp_path,
        "müllerzoë_LATE_98123_4567890_lab0_wire.ipynb",
        "kinglovelaceada_98124_4567891_lab0_wire.ipynb",
        "kinglovelaceada_98124_4567899_lab0_wire-1.ipynb",
    )
    known = register(tmp_path, CANVAS_CLASS, "SIS User ID")

    assert student_by_file(place, known) == {
        "müllerzoë_LATE_98123_4567890_lab0_wire.ipynb": "00412",
        "kinglovelaceada_98124_4567899_lab0_wire-1.ipynb": "00413",
    }
    assert students(place) == ["kinglovelaceada_98124", "mullerzoe_98123"]


@pytest.mark.parametrize(
    "form", ["{}_file_/lab0_wire.ipynb", "{}_file_lab0_wire.ipynb"]
)
def test_accepts_an_unmodified_moodle_download(tmp_path: Path, form: str) -> None:
    people = ("Zoë Müller_7001", "Ada Lovelace_7002", "Ada Lovelace_7003")
    names = [form.format(f"{one}_assignsubmission") for one in people]
    place = write_submissions(tmp_path, *names)

    without_numbers = MOODLE_CLASS.replace("Participant 7", "x")

    works, remarks = found([place], SLUGS, register(tmp_path, without_numbers))

    assert [one.student for one in works] == ["00412"]
    assert "may be 00413 or 00414; add to --names: " in remarks[0].sentence
    line = remarks[0].sentence.partition("--names: ")[2].replace("ID", "00413")
    listed = register(tmp_path, without_numbers, names=line)
    assert students(place, listed) == ["00412", "00413"]
    assert len(students(place, register(tmp_path, MOODLE_CLASS))) == 3


LOGINS = (
    "First name,Last name,Username,Group\nAnna,Novak,anna,Team A\n"
    "Carl,Smith,csmith23,\nBob,Jones,bob_j,Team A\nJörg,Weiß,jw,\n"
)


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("Anna Berg_701_assignsubmission_file/", []),
        ("Team B_23_assignsubmission_file/", []),
        ("Team A_23_assignsubmission_file/", ["anna", "bob_j"]),
        ("Novak, Anna_9_assignsubmission_file/", ["anna"]),
        ("berganna_701_5_", []),
        ("novakanna_701_5_", ["anna"]),
        ("Lab_one_bob_j_attempt_2026-11-05-10-22-33_", ["bob_j"]),
        ("Lab 1_Team A_attempt_2026-11-05-10-22-33_", ["anna", "bob_j"]),
        ("20-55 - anna Anna Novak - Nov 5, 2026 122 AM/", ["anna"]),
        ("20-55 - Anna Berg - Nov 5, 2026 122 AM - ", []),
        ("Lab 1/Abgaben/Jones_Bob_bob_j_77/", ["bob_j"]),
        ("Lab 1/Abgaben/Berg_Anna_x_anna_77/", []),
        ("Lab 1/Abgaben/Team 5/Weiss_Joerg_jw_78/", ["jw"]),
        ("section 2/anna/bob_j/", ["anna"]),
        ("Anna Novak/", ["anna"]),
        ("anna berg/", []),
        ("anna_berg_", []),
    ],
)
def test_a_label_matches_exactly_or_is_unassigned(
    tmp_path: Path, name: str, expected: list[str]
) -> None:
    place = write_submissions(tmp_path, name + NOTEBOOK)

    works, remarks = found([place], SLUGS, register(tmp_path, LOGINS))

    assert [one.student for one in works] == expected
    assert [one.sentence[:10] for one in remarks] == ["unassigned"] * (not expected)


@pytest.mark.parametrize(
    "table",
    ["A_7,anna", "Fixes\n\nname;id;remarks\nA_7;ANNA;asked", "id,name\nanna,A_7"],
)
def test_names_table_is_accepted_in_common_formats(tmp_path: Path, table: str) -> None:
    place = write_submissions(tmp_path, f"A_7_assignsubmission_file/{NOTEBOOK}")

    assert students(place, register(tmp_path, LOGINS, names=table)) == ["anna"]


def test_unenrolled_student_with_the_same_name_replaces_no_submission(
    tmp_path: Path,
) -> None:
    names = [f"Anna Novak_{n}_assignsubmission_file/{NOTEBOOK}" for n in (701, 702)]

    assert (
        students(write_submissions(tmp_path, *names), register(tmp_path, LOGINS)) == []
    )


def test_outsider_cannot_impersonate_a_student_with_a_subfolder(tmp_path: Path) -> None:
    place = write_submissions(tmp_path, f"jw/{NOTEBOOK}", f"eve/anna/{NOTEBOOK}")

    assert students(place, register(tmp_path, LOGINS)) == ["jw"]


def test_explicitly_passed_file_is_attributed_by_its_folder(
    tmp_path: Path,
) -> None:
    name = "Anna Novak_1_assignsubmission_file/Carl Smith_2_assignsubmission_file_"
    path = write_submissions(tmp_path, name + NOTEBOOK) / (name + NOTEBOOK)

    assert students(path, register(tmp_path, LOGINS)) == ["anna"]


def test_accepts_an_unmodified_blackboard_download(tmp_path: Path) -> None:
    name = "Lab 1_{}_attempt_2026-11-{}-10-22-33"
    place = write_submissions(
        tmp_path,
        f"{name.format('ada', '05')}.txt",
        f"{name.format('ada', '05')}_lab0_wire.ipynb",
        f"{name.format('ada', '07')}_lab0_wire.ipynb",
        f"{name.format('ben', '06')}_homework.ipynb",
    )
    (place / f"{name.format('ben', '06')}_homework.ipynb").write_text(
        'lab0_wire.open(globals(), student="", ticket="generic")'
    )

    works, remarks = found([place], SLUGS)

    assert {one.student: one.path.name[-30:] for one in works} == {
        "ada": "26-11-07-10-22-33_lab0_wire.ipynb"[-30:],
        "ben": "2026-11-06-10-22-33_homework.ipynb"[-30:],
    }
    assert len(remarks) == 1
    assert remarks[0].sentence.startswith("superseded; ")


def test_class_archive_and_nested_student_archive_are_unpacked(tmp_path: Path) -> None:
    place = write_submissions(tmp_path)
    place.mkdir()
    inner = tmp_path / "mine.zip"
    with zipfile.ZipFile(inner, "w") as archive:
        archive.writestr("homework/lab0_wire.ipynb", "{}")
        archive.writestr("../../outside/lab0_wire.txt", "{}")
    with zipfile.ZipFile(place / "submissions.zip", "w") as archive:
        archive.writestr("ada/lab0_wire.ipynb", "{}")
        archive.write(inner, "ben/mine.zip")

    assert students(place) == ["ada", "ben"]
    assert not (tmp_path / "outside").exists()


def test_invalid_archive_is_reported(tmp_path: Path) -> None:
    place = write_submissions(tmp_path, "ada/lab0_wire.zip")

    works, remarks = found([place], SLUGS, None, tmp_path / "unpacked")

    assert works == []
    assert remarks[0].sentence.startswith("it cannot be read: File is not a zip")


@pytest.mark.parametrize(
    ("first", "second", "counts", "how"),
    [
        ("lab0_wire.ipynb", "lab0_wire-Copy1.ipynb", 0, "a copy"),
        ("lab0_wire.ipynb", "lab0_wire (2).ipynb", 0, "a copy"),
        ("lab0_wire.ipynb", "lab0_wire-1.ipynb", 1, "superseded"),
        ("lab0_wire_a.ipynb", "lab0_wire_b.ipynb", 0, "submitted twice"),
    ],
)
def test_one_of_several_files_is_graded_and_the_others_are_reported(
    tmp_path: Path, first: str, second: str, counts: int, how: str
) -> None:
    place = write_submissions(tmp_path, f"ada/{first}", f"ada/{second}")

    works, remarks = found([place], SLUGS)

    assert [one.path.name for one in works] == [(first, second)[counts]]
    assert remarks[0].sentence == f"{how}; {works[0].path} counts for ada"


def test_names_table_rejects_ids_not_on_the_roster(tmp_path: Path) -> None:
    with pytest.raises(
        LabError, match="'eve', given for 'Ada L', is not on the roster"
    ):
        register(tmp_path, "ada\nben\n", names="Ada L,eve\n")
