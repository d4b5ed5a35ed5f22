"""Each upload is graded, superseded or asked about; a mishap affects nobody else."""

import random
import re
from datetime import timedelta

import pytest

from tests.classroom.grading.platforms import DUE, Person, download_path, roster
from tests.classroom.grading.terms import Term, ids, mark, notebook
from tests.classroom.grading.uploads import (
    ID_COLUMNS,
    NEXT,
    PENALTY,
    ROSTER,
    SLUG,
    blackboard,
    decisions,
    handout,
    imported,
    upload,
)
from tests.support.sizes import large

FILE = f"{SLUG}.ipynb"
DRAFT = 5


def submissions(points, salt):
    """Return the files of an orderly submission, and those of each mishap."""
    work = notebook(points, salt)
    draft = notebook(DRAFT, f"old {salt}")
    orderly = [{FILE: work}, {FILE: work, "report.pdf": "%PDF"}]
    mishaps = [
        {FILE: work, f"{SLUG}-Copy1.ipynb": draft},
        {f"{SLUG}_final.ipynb": work, FILE: handout()},
        {f"{SLUG}_b.ipynb": work, f"{SLUG}_a.ipynb": draft},
        {"work.tar.gz": "packed"},
        {"work.zip": "damaged"},
        {f"{SLUG}.html": "<html>"},
        {"work.html": "<html>", FILE: handout()},
        {"final.rar": "packed", FILE: draft},
        {"Untitled.ipynb": work},
        {f"{NEXT}.ipynb": notebook(100, salt)},
    ]
    return orderly, mishaps


def paths(platform, person, files, first):
    """Return a submission's files by path; Canvas numbers them as they are attached."""
    return {
        download_path(platform, person, name).replace(
            f"_9{person.number}_", f"_{first + index}_"
        ): text
        for index, (name, text) in enumerate(files.items())
    }


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, 2, *map(large, (1, 3, 4, 5, 6, 7))])
@pytest.mark.parametrize("platform", ID_COLUMNS)
def test_a_class_with_mishaps_has_no_wrong_number_or_needless_decision(
    tmp_path, monkeypatch, platform, seed
):
    term = Term(tmp_path, monkeypatch)
    rng = random.Random(f"{platform} {seed}")
    unlucky = rng.sample(range(60), 12)
    people, drafts, files, truth, uploaded = [], {}, {}, {}, {}
    for index in range(60):
        name = f"s{chr(97 + index // 26)}{chr(97 + index % 26)}x"
        days = 0 if platform == "canvas" else rng.choice([0, 0, 0, 1, 3])
        when = DUE + timedelta(days=days, hours=-5)
        person = Person(name, name.title(), "Li", 1000 + index, when)
        points = rng.choice([35, 80, 100])
        orderly, mishaps = submissions(points, name)
        chosen = rng.choice(orderly)
        if index in unlucky:
            chosen = mishaps[unlucky.index(index) % len(mishaps)]
        own_files = paths(platform, person, chosen, 50_000 + 10 * index)
        files |= own_files
        uploaded |= dict.fromkeys(own_files, when)
        if rng.random() < 0.5:
            early = person._replace(when=DUE - timedelta(days=3))
            drafts |= paths(platform, early, {FILE: notebook(DRAFT, name)}, 100 + index)
        people.append(person)
        truth[name] = points - 10 * days
    term.write(
        "course.toml",
        f'roster = "r.csv"\ncolumn = "{ID_COLUMNS[platform]}"\ntimezone = "UTC"\n'
        f"late.percent_per_day = 10\n[labs.{SLUG}]\ndue = 2026-11-05\n"
        'gradebook = "r.csv"\ngrade_column = "Lab 1"\n',
    )
    early = [person._replace(when=DUE - timedelta(days=3)) for person in people]
    term.write("r.csv", roster(platform, early)[0])
    is_moodle = platform == "moodle"  # whose zip dates each file by its upload
    drafted = early[0].when if is_moodle else None
    term.grade(term.download("early.zip", drafts, 1, drafted))
    term.write("r.csv", roster(platform, people)[0])
    if platform == "blackboard":  # its downloads have all attempts
        files |= drafts

    term.grade(term.download("all.zip", files, 3, uploaded if is_moodle else None))

    given = {id_: n for id_, n in term.points().items() if n is not None}
    totals = {row["student"]: row["total"] for row in term.rows("term.csv")}
    assert given == {student: truth[student] for student in given}
    assert given == {id_: float(total) for id_, total in totals.items() if total}
    assert imported(term, SLUG, platform) == {id_: given[id_] / 5 for id_ in given}
    asked = set(re.findall(r"\bs\w\wx\b", " ".join(decisions(term))))
    assert asked == truth.keys() - given.keys()
    assert asked < {people[index].login for index in unlucky}


def test_the_teacher_settles_an_unread_upload(course):
    files = {blackboard(day=3) + FILE: notebook(15), f"{blackboard()}work.7z": "x"}
    course.grade(course.download("a.zip", files), status=1)
    assert "work.7z: the upload is no notebook" in decisions(course)[0]
    assert course.points() == {"ada": None}

    mark(course, {ids(course)[1]: "ignore"})
    assert (course.points(), decisions(course)) == ({"ada": 15}, [])

    mark(course, {})
    course.grade(upload(course, blackboard(day=6), 90))
    assert (course.points(), decisions(course)) == ({"ada": 90}, [])


@pytest.mark.parametrize(
    ("earned", "later", "points"),
    [
        (15, ["screenshot.png"], 15),
        (15, ["Report.DOCX"], 15),
        (100, ["report.pdf"], 100),
        (15, ["report.pdf"], None),
        (15, ["a.png", "b.html", "c.png"], None),
        (15, ["a.png", "b.rar", "c.png"], None),
    ],
)
def test_a_later_attachment_replaces_no_notebook(course, earned, later, points):
    files = {blackboard(day=3) + FILE: notebook(earned)}
    files |= {blackboard() + name: "x" for name in later}

    course.grade(course.download("a.zip", files), status=None)

    assert course.points() == {"ada": points}
    assert bool(decisions(course)) == (points is None)


@pytest.mark.parametrize(("work", "points"), [(notebook(80), 80), (handout(), None)])
def test_a_partners_report_stands_only_for_missing_work(course, work, points):
    course.write("course.toml", f'{ROSTER}pairs = [["ben", "ada"]]')
    files = {f"ada/{FILE}": work, "ben/contribution.pdf": "%PDF"}

    course.grade(course.download("a.zip", files), status=None)

    assert course.points() == {"ada": points, "ben": points}


def test_final_points_settle_an_unread_upload(course):
    course.grade(course.download("a.zip", {f"{blackboard()}{SLUG}.html": ""}), status=1)
    course.write("o.csv", f"student,lab,points\nada,{SLUG},70\n")

    course.grade("--overrides", "o.csv")

    assert (course.points(), decisions(course)) == ({"ada": 70}, [])


def test_an_unread_file_in_a_students_folder_is_of_the_lab_that_it_names(course):
    course.write(f"in/ada/{FILE}", notebook(80))
    course.write(f"in/ada/{NEXT}.html", "<html>")

    course.grade("in")

    assert (course.points(), course.points(NEXT)) == ({"ada": 80}, {"ada": None})


@pytest.mark.parametrize("pair", ['["ada", "ben"]', '["ben", "ada"]'])
def test_a_partners_work_beats_the_untouched_handout(course, pair):
    course.write("course.toml", f"{ROSTER}pairs = [{pair}]")
    files = {f"ada/{FILE}": handout(), f"ben/{FILE}": notebook(80)}

    course.grade(course.download("a.zip", files))

    assert (course.points(), decisions(course)) == ({"ada": 80, "ben": 80}, [])
    assert "which does not count: ada" in course.read("report.txt")


@pytest.mark.parametrize("others", [{}, {"Lab 1_ben_attempt_2026-11-05-10-22-33_": 50}])
def test_a_damaged_member_does_not_leave_the_draft_standing(course, others):
    uploads = {blackboard(day=3): 15, blackboard(): 71, **others}
    files = {name + FILE: notebook(points) for name, points in uploads.items()}
    path = course.folder / course.download("a.zip", files)
    path.write_bytes(path.read_bytes().replace(b'"points": 71', b'"points": 17'))

    course.grade("a.zip", status=None)

    assert course.points()["ada"] is None
    assert "is damaged" in decisions(course)[0]

    course.grade(course.download("b.zip", files, 2))
    assert (course.points()["ada"], decisions(course)) == (71, [])


def test_asks_for_the_lab_of_a_lone_unread_upload(course):
    course.grade(upload(course, blackboard(day=3), 15))
    name = course.download("b.zip", {f"{blackboard()}work.rar": "packed"}, 2)
    assert "--assignment LAB" in course.grade(name, status=1)

    course.grade(name, "--assignment", SLUG, status=1)

    assert course.points() == {"ada": None}
    assert "work.rar" in decisions(course)[0]


def test_an_ignored_upload_does_not_hide_the_next_one(course):
    files = {blackboard(day=3) + FILE: notebook(15), f"{blackboard()}work.7z": "x"}
    course.grade(course.download("a.zip", files), status=1)
    mark(course, {ids(course)[1]: "ignore"})

    files[f"{blackboard(day=6)}work.7z"] = "y"
    course.grade(course.download("b.zip", files, 2), status=1)

    assert course.points() == {"ada": None}


def test_a_loose_file_with_a_students_id_is_her_upload(course):
    course.write(f"in/{SLUG}_ada.html", "<html>")
    course.write(f"in/{SLUG}_ben.ipynb", notebook(80))
    course.write(f"in/{SLUG}_ben.pdf", "%PDF")

    course.grade("in")

    assert course.points() == {"ada": None, "ben": 80}


def test_no_output_has_the_points_of_a_withheld_grade(course):
    course.write(f"in/ada/{SLUG}_a.ipynb", notebook(63.25))
    course.write(f"in/ada/{SLUG}_b.ipynb", notebook(63.25, "other"))
    course.write("course.toml", f"{ROSTER}{PENALTY}")

    course.grade("in")

    outputs = [*course.folder.glob("grades/*.*"), *course.folder.glob("grades/[!l]*/*")]
    assert course.folder / f"grades/review/ada.{SLUG}.html" in outputs
    texts = [path.read_bytes() for path in outputs if path.is_file()]
    assert not any(b"63.25" in text for text in texts)
    assert "63.25" in course.grade("--explain", "ada")
