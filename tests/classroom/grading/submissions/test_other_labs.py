"""Teams, times and numbers of one lab never reach another without a report."""

import re
import zipfile
from datetime import datetime
from pathlib import Path

import pytest

from tests.classroom.grading.platforms import Person, download_path, metadata
from tests.classroom.grading.terms import LABS, Term, notebook
from tests.classroom.grading.uploads import ROSTER, blackboard, upload

SLUG, NEXT = LABS[:2]
SETTINGS = 'roster = "r.csv"\nnames = "names.csv"\noverrides = "o.csv"\n'
DUE = f"late.percent_per_day = 10\nlabs.{SLUG}.due = 2026-11-05\n"
PEOPLE = "ada", "ben", "cy", "di"


@pytest.fixture
def term(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Term:
    term = Term(tmp_path, monkeypatch)
    term.write("course.toml", SETTINGS)
    term.table("r.csv", [["ID number", "name"], *([it, f"{it} Li"] for it in PEOPLE)])
    term.write("names.csv", "name,id\n")
    term.write("o.csv", "student,lab,late_days\n")
    return term


def teams(term: Term, slug: str, form: str) -> str:
    files = {form.format("red", 11) + f"{slug}.ipynb": notebook(90)}
    files[form.format("blue", 12) + f"{slug}.ipynb"] = notebook(10)
    return term.download(f"{slug}.zip", files)


def feedback_names(slug: str) -> list[str]:
    with zipfile.ZipFile(f"grades/import/{slug}-feedback.zip") as archive:
        return archive.namelist()


@pytest.mark.parametrize("form", ["{}_{}_500_", "{}_{}_assignsubmission_file/"])
def test_a_listed_team_is_bound_to_its_lab(term: Term, form: str) -> None:
    term.accept("attempt")
    first = {"ada": 90, "ben": 90, "cy": 10, "di": 10}
    term.write("names.csv", "red_11,ada,ben\nblue_12,cy,di\n")
    assert f"begin the row with {SLUG}/" in term.grade(teams(term, SLUG, form))
    assert term.points() == first

    term.write("names.csv", "red_11,ada,cy\nblue_12,ben,di\n")
    said = term.grade(teams(term, NEXT, form), status=1)
    assert f"add to --names: {SLUG}/red_11,ID" in said
    assert term.points() == term.points(NEXT) == {}

    rows = f"{SLUG}/red_11,ada,ben\n{SLUG}/blue_12,cy,di\n"
    term.write("names.csv", f"{rows}{NEXT}/red_11,ada,cy\n{NEXT}/blue,ben,di\n")
    assert "--names" not in term.grade()
    assert term.points() == first
    assert term.points(NEXT) == {"ada": 90, "cy": 90, "ben": 10, "di": 10}


def test_a_gradebook_that_gives_two_labs_their_teams_is_reported(term: Term) -> None:
    term.accept("teams")
    for name in "a.csv", "b.csv":
        term.write(name, "ID number,Group\nada,Red\nben,Red\ncy,Blue\ndi,Blue\n")
    books = f'{SETTINGS}labs.{SLUG}.gradebook = "a.csv"\nlabs.{NEXT}.gradebook = '
    term.write("course.toml", f'{books}"a.csv"')
    assert f"{SLUG}, 4 students: the teams are from" in term.grade(
        teams(term, SLUG, "{}_{}_500_")
    )
    term.write("course.toml", f'{books}"b.csv"')
    assert "the teams" not in term.grade()


@pytest.mark.parametrize(
    "platform", ["moodle", "canvas", "blackboard", "brightspace", "gradescope", "ilias"]
)
def test_a_stray_attempt_carries_nothing_of_its_assignment(term, platform) -> None:
    term.accept("no-time")

    def download(first: int, title: str, labs: dict[str, str]) -> str:
        people = [Person(it, it, "Li", first + PEOPLE.index(it)) for it in labs]
        files = metadata([[it] for it in people]) if platform == "gradescope" else {}
        for one in people:
            path = download_path(platform, one, f"{labs[one.login]}.ipynb")
            path = path.replace("Lab 1", title).replace("-55 ", f"-{first} ")
            files[path] = notebook(80, path)
        return term.download(f"{first}.zip", files)

    settings = f'timezone = "UTC"\n{SETTINGS}{DUE}'
    if platform == "moodle":
        on_time = "", datetime(2026, 11, 5)
        term.worksheet("a.csv", 100, dict.fromkeys(PEOPLE, on_time))
        settings += f'labs.{SLUG}.gradebook = "a.csv"\n'
        term.worksheet("b.csv", 200, dict.fromkeys(PEOPLE, on_time))
        settings += f'labs.{NEXT}.gradebook = "b.csv"\n'
    term.write("course.toml", settings)
    own = download(100, "Lab 1", dict.fromkeys(PEOPLE[1:], SLUG))
    other = download(200, "Lab 2", dict.fromkeys(PEOPLE, NEXT) | {"ada": SLUG})
    term.grade(own)
    said = term.grade(other, "--assignment", NEXT)
    (choice,) = re.findall(r'set (\w+ = "counts")', said)
    term.write("course.toml", f"{settings}attempts.{choice}")
    said = term.grade()
    assert "so it may be late; enter late_days" in said
    assert "worksheet again" not in said
    assert term.points() == {"ada": None, "ben": 80, "cy": 80, "di": 80}

    term.write("o.csv", f"student,lab,late_days\nada,{SLUG},2\n")
    said = term.grade()
    assert term.points()["ada"] == 60
    names = feedback_names(SLUG)
    assert not [one for one in names if "200" in one]
    if platform == "moodle":
        assert names[0].startswith("Ada Li_100_")
    elif platform != "blackboard":
        assert re.search(
            r"feedback.zip (has nothing for|lacks the grades of) ada", said
        )


def test_feedback_has_the_number_of_the_labs_worksheet(term: Term) -> None:
    term.worksheet("a.csv", 100, dict.fromkeys(PEOPLE, ("", None)))
    term.write("course.toml", f'{SETTINGS}labs.{SLUG}.gradebook = "a.csv"')
    term.write("names.csv", "Ada Li_200,ada\n")
    labels = "Ada Li_200", "Ben Li_101"
    files = {f"{it}_assignsubmission_file/{SLUG}.ipynb": notebook(1) for it in labels}
    term.grade(term.download("a.zip", files))
    assert [it[:10] for it in feedback_names(SLUG)] == ["Ada Li_100", "Ben Li_101"]


def test_an_earlier_upload_in_a_newer_download_is_reported(term: Term) -> None:
    term.accept("attempt")
    for day, number in enumerate((50, 60, 50), start=1):
        files = {f"liada_11_{number}_{SLUG}.ipynb": notebook(number)}
        said = term.grade(term.download(f"{day}.zip", files, day))
        assert ("is in a newer download" in said) == (day == 3)
    assert term.points() == {"ada": 60}


@pytest.mark.parametrize(("day", "other_day", "points"), [(5, 14, 90), (8, 1, 60)])
def test_a_group_gets_no_time_from_the_roster(term, day, other_day, points) -> None:
    def worksheet(name: str, first: int, day: int) -> None:
        row = "red", datetime(2026, 11, day, 12)
        term.worksheet(name, first, {"ada": row, "ben": row})

    worksheet("r.csv", 11, other_day)  # the group's id is also Ada's number
    term.write("course.toml", SETTINGS + DUE)
    files = {f"red_11_assignsubmission_file/{SLUG}.ipynb": notebook(90)}
    uploaded = datetime(2026, 11, day, 12)
    said = term.grade(term.download("a.zip", files, uploaded=uploaded))
    assert "set the lab's gradebook to a new worksheet;" in said
    assert "the teams are the roster's groups" in said
    assert term.points() == {"ada": None, "ben": None}

    worksheet("a.csv", 100, day)
    term.write("course.toml", f'{SETTINGS}{DUE}labs.{SLUG}.gradebook = "a.csv"')
    term.grade()
    assert term.points() == {"ada": points, "ben": points}


def test_a_stored_attempt_does_not_move_to_a_namesake(term: Term) -> None:
    term.accept("attempt")

    def download(day: int) -> str:
        files = {f"Wei Li_100_assignsubmission_file/{SLUG}.ipynb": notebook(day)}
        return term.download(f"{day}.zip", files, day)

    head = "Identifier,Full name,ID number\n"
    term.write("r.csv", f"{head}Participant 100,Wei Li,ada\nParticipant 101,Li Wei,ben")
    term.grade(download(1))
    term.write("r.csv", f"{head}Participant 201,Li Wei,ben")
    assert "but now it matches ben" in term.grade()
    assert term.points() == {"ada": 1}
    term.grade(download(2))
    assert term.points() == {"ada": 2}

    term.write("names.csv", "Wei Li_100,ben\n")
    assert "it matches" not in term.grade()
    assert term.points() == {"ben": 2}


def test_a_later_download_with_fewer_submitters_is_reported(term: Term) -> None:
    for name, people in ("a.zip", {"ada": 11, "ben": 12}), ("b.zip", {"di": 14}):
        files = {
            f"li{it}_{number}_{number}0_{SLUG}.ipynb": notebook(number)
            for it, number in people.items()
        }
        said = term.grade(term.download(name, files))
        assert ("may be from different assignments" in said) == ("di" in people)
    assert term.points() == {"ada": 11, "ben": 12, "di": 14}


def canvas(term: Term, name: str, **uploads: int) -> str:
    """Write a download from upload numbers, which are also the points."""
    files = {
        f"li{it}_{PEOPLE.index(it)}_{number}_{SLUG}.ipynb": notebook(number)
        for it, number in uploads.items()
    }
    return term.download(name, files)


@pytest.mark.slow
def test_a_small_download_of_another_assignment_replaces_no_grade(term: Term) -> None:
    term.grade(canvas(term, "a.zip", ada=11, ben=12, cy=13))
    said = term.grade(canvas(term, "next.zip", ada=21, ben=22), status=1)
    assert "may be from different assignments" in said
    assert term.points() == {"ada": None, "ben": None, "cy": 13}

    term.grade(canvas(term, "b.zip", ada=21, ben=22, cy=13))
    assert term.points() == {"ada": 21, "ben": 22, "cy": 13}


def test_a_student_who_left_casts_no_doubt_on_a_download(term: Term) -> None:
    term.grade(canvas(term, "a.zip", ada=11, ben=12, cy=13))
    assert "assignment" not in term.grade(canvas(term, "b.zip", ada=21, ben=12))
    assert term.points() == {"ada": 21, "ben": 12, "cy": 13}


@pytest.mark.slow
def test_a_renewed_gradebook_changes_no_team(term: Term) -> None:
    settings = f'{SETTINGS}labs.{SLUG}.gradebook = "a.csv"\n'
    groups = "ID number,Group\nada,Red\nben,{}\ncy,{}\ndi,Blue\n"
    term.write("course.toml", settings)
    term.write("a.csv", groups.format("Red", "Blue"))
    term.grade(teams(term, SLUG, "{}_{}_500_"))

    term.write("a.csv", groups.format("Blue", "Red"))
    assert "ben left and cy joined" in term.grade()
    assert term.points() == {"ada": 90, "ben": 90, "cy": 10, "di": 10}


def test_a_late_time_after_the_files_date_is_withheld(term: Term) -> None:
    late = "late.percent_per_day = 10\nlabs.{0}.due = 2026-11-30T23:59:00\n"
    sheet = 'labs.{0}.gradebook = "a.csv"\n'
    term.write("course.toml", SETTINGS + (late + sheet).format(SLUG))
    term.worksheet("a.csv", 100, {"ada": ("", datetime(2026, 12, 1, 23))})
    name = term.rows("a.csv", ".")[0]["Full name"]
    files = {f"{name}_100_assignsubmission_file/{SLUG}.ipynb": notebook(90)}

    name = term.download("a.zip", files, uploaded=datetime(2026, 11, 30, 12))
    assert "has a later submission" in term.grade(name)
    assert "submitted between" in term.grade("--explain", "ada")
    assert term.points() == {"ada": None}


def test_an_override_for_the_first_attempt_stays_with_it(term: Term) -> None:
    term.accept("overrides")
    term.write("course.toml", SETTINGS + DUE)
    term.write("o.csv", f"student,lab,late_days\nada,{SLUG},1\n")
    for day, points in enumerate((50, 100, 50), start=1):
        files = {f"liada_LATE_11_{10 * day}_{SLUG}.ipynb": notebook(points)}
        term.grade(term.download(f"{day}.zip", files, day))

        assert term.points() == {"ada": {50: 40, 100: None}[points]}


@pytest.mark.parametrize(
    ("own", "wrong", "others"),
    [
        (["lada_11_500_", "ncy_13_501_"], "lada_11_600_",
         ["mben_12_601_", "ncy_13_602_"]),
        (["1-7 - Ada L - Nov 5, 2026 1022 AM/"], "1-8 - Ada L - Nov 9, 2026 1022 AM/",
         ["2-8 - Ben M - Nov 9, 2026 1022 AM/", "3-8 - Cy N - Nov 9, 2026 1022 AM/"]),
    ],
)  # fmt: skip
def test_one_answer_names_all_downloads_of_an_assignment(
    course, own, wrong, others
) -> None:
    course.download("100.zip", {f"{it}{SLUG}.ipynb": notebook(100) for it in own})
    said = course.grade("100.zip", upload(course, wrong, 5), status=None)
    assert "100.zip and 5.zip may be from different assignments" in said

    files = {f"{one}{NEXT}.ipynb": notebook(1) for one in others}
    course.grade(
        course.download("all.zip", files | {f"{wrong}{SLUG}.ipynb": notebook(5)}),
        "--assignment",
        NEXT,
    )
    assert "--assignment" not in course.printed
    assert course.points()["ada"] == 100


def test_blackboards_title_names_the_lab(course: Term) -> None:
    course.write("course.toml", f'{ROSTER}labs.{NEXT}.grade_column = "Lab 2"')
    course.grade(
        upload(course, blackboard(), 100), upload(course, blackboard("Lab 2", 9), 5)
    )
    assert course.points() == {"ada": 100}


@pytest.mark.parametrize("first", [0, 2])
def test_a_known_file_in_the_next_lab_changes_nothing(course: Term, first: int) -> None:
    course.write("course.toml", ROSTER + DUE)
    draft, late = notebook(10), notebook(70)
    cy = {"ncy_13_501": notebook(5)}
    others = {f"x{n}_2{n}_70{n}_{NEXT}.ipynb": notebook(1) for n in range(5)}
    downloads = [
        course.download(
            f"{day}.zip", {f"{it}_{SLUG}.ipynb": one[it] for it in one} | rest, day
        )
        for day, one, rest in [
            (1, {"lada_11_500": draft} | cy, {}),
            (2, {"lada_11_600": notebook(100), "mben_LATE_12_601": late} | cy, {}),
            (3, {"lada_11_800": draft, "mben_12_801": late}, others),
        ]
    ]
    course.grade(*downloads[first:], *downloads[:1], status=None)
    course.grade(downloads[2], "--assignment", NEXT, status=None)
    said = course.grade(*downloads)
    assert course.points() == {"ada": 100, "ben": None, "cy": 5}
    assert "left out: lada_11_800" in said
    assert "left out: mben_12_801" in said


def test_the_teams_of_ilias_are_one_download(course: Term) -> None:
    ada, ben, cy = (
        f"Lab/Abgaben/Team {n}/Li_X_{it}_{n}/"
        for n, it in enumerate(["ada", "ben", "cy"])
    )
    course.grade(upload(course, ada, 50))
    files = {f"{it}{NEXT}.ipynb": notebook(70) for it in (ben, cy)}
    files[f"{ada}{SLUG}.ipynb"] = notebook(100)
    assert "is for another lab" in course.grade(
        course.download("b.zip", files, 3), "--assignment", NEXT
    )
    assert course.points() == {"ada": 50}
