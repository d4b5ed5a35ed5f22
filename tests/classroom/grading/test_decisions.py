"""The report asks only what changes a grade, and the step that it gives settles it."""

import json
from datetime import timedelta

import pytest

from tests.classroom.grading.platforms import (
    DUE,
    PLATFORMS,
    Person,
    download_path,
    metadata,
    roster,
)
from tests.classroom.grading.terms import Term, ids, notebook
from tests.classroom.grading.uploads import NEXT, SLUG, decisions, handout

FILE, OTHER = f"{SLUG}.ipynb", f"{NEXT}.ipynb"
NAMES = "ada", "ben", "cy", "di", "eli"
PENALTY = f"late.percent_per_day = 10\nlabs.{SLUG}.due = 2026-11-05\n"

every_platform = pytest.mark.parametrize("platform", PLATFORMS)


class Assignment:
    """An assignment on a platform, whose downloads have what that platform keeps."""

    def __init__(self, term: Term, platform: str, number: int = 1) -> None:
        self.term = term
        self.platform = platform
        self.number = number
        self.people = {
            name: Person(name, name.title(), "Li", 11 + index)
            for index, name in enumerate(NAMES)
        }
        self.files: dict[str, dict[str, str]] = {}  # by student
        self.latest: dict[str, Person] = {}
        self.uploads = 100 * number
        self.downloads = 0

    def submit(self, name: str, files: dict[str, str], days_late: int = 0) -> None:
        self.uploads += 1
        when = DUE + timedelta(days=days_late, hours=-12, minutes=self.uploads)
        person = self.people[name] = self.people[name]._replace(when=when)
        if self.platform == "gradescope":
            person = person._replace(number=self.uploads)
        elif self.platform == "moodle":
            person = person._replace(number=person.number + 100 * (self.number - 1))
        self.latest[name] = person
        if self.platform not in ("blackboard", "brightspace"):
            self.files.pop(name, None)
        for index, (file, text) in enumerate(files.items()):
            path = download_path(self.platform, person, file)
            path = path.replace(f"_9{person.number}_", f"_{self.uploads}{index}_")
            path = path.replace("Lab 1", f"Lab {self.number}")
            path = path.replace("-55 ", f"-{self.number} ")
            self.files.setdefault(name, {})[path] = text

    def grade(self, *options: str) -> list[str]:
        """Grade a new download, and return the decisions."""
        files = {}
        for of_student in self.files.values():
            files |= of_student
        if self.platform == "gradescope":
            files |= metadata([[person] for person in self.latest.values()])
        self.downloads += 1
        day = 5 * self.number + self.downloads
        self.zip = self.term.download(f"{day}.zip", files, day)
        self.term.grade(self.zip, *options, status=None)
        return decisions(self.term)


@pytest.fixture
def lab(course: Term, platform: str) -> Assignment:
    lab = Assignment(course, platform)
    table, column = roster("folders", [*lab.people.values()])
    course.write("r.csv", table)
    course.write("o.csv", "student,lab,late_days\n")
    settings = f'roster = "r.csv"\ncolumn = "{column}"\noverrides = "o.csv"\n'
    course.write("course.toml", f'{settings}timezone = "UTC"\n')
    return lab


def add_settings(term: Term, text: str) -> None:
    term.write("course.toml", term.read("course.toml", ".") + text)


def override(term: Term, **values: object) -> list[str]:
    """Enter a row for Ada, and return the decisions and other calls to confirm."""
    term.table("o.csv", [["student", "lab", *values], ["ada", SLUG, *values.values()]])
    term.grade(status=None)
    lines = term.read("report.txt").splitlines()
    return decisions(term) + [line for line in lines if "confirm it" in line]


@every_platform
@pytest.mark.parametrize("wrong", [["ada"], ["ada", "ben"]], ids=len)
def test_another_labs_notebook_concerns_only_its_student(course, lab, wrong):
    for name in NAMES:
        lab.submit(name, {OTHER if name in wrong else FILE: notebook(50, name)})
    (line,) = lab.grade()
    assert "ada" in line
    assert "enter the final points" in line
    assert course.points() == {name: 50 for name in NAMES if name not in wrong}

    for name in wrong:
        lab.submit(name, {FILE: notebook(50, f"{name} again")})
    assert lab.grade() == []
    assert course.points() == dict.fromkeys(NAMES, 50)
    assert course.points(NEXT) == {}
    assert "--assignment" not in course.read("report.txt")


@every_platform
def test_last_weeks_notebook_changes_no_grade(course, lab, platform):
    course.accept("attempt")  # Ben resubmits, and not every download has times
    following = Assignment(course, platform, 2)
    for name in NAMES:
        lab.submit(name, {FILE: notebook(90, name)})
    lab.grade()
    following.submit("ben", {OTHER: notebook(10)})
    following.grade()  # an early download, of which no upload remains
    for name in NAMES[1:]:
        following.submit(name, {OTHER: notebook(50, name)})
    following.submit("ada", {FILE: notebook(90, "ada")})
    (line,) = following.grade()
    assert line.startswith(f"ada.{NEXT}: the platform has a submission")

    following.submit("ada", {OTHER: notebook(50)})
    assert following.grade() == []
    assert course.points() == dict.fromkeys(NAMES, 90)
    assert course.points(NEXT) == dict.fromkeys(NAMES, 50)


@every_platform
def test_final_points_settle_another_labs_notebook(course, lab):
    for name in NAMES:
        lab.submit(name, {OTHER if name == "ada" else FILE: notebook(50, name)})
    lab.grade()

    assert override(course, points=0) == []
    assert course.points()["ada"] == 0


@every_platform
def test_a_majority_with_the_last_lab_replaces_no_grade(course, lab, platform):
    following = Assignment(course, platform, 2)
    for name in NAMES:
        lab.submit(name, {FILE: notebook(90, name)})
        following.submit(name, {OTHER if name == "ada" else FILE: notebook(5, name)})
    lab.grade()

    assert following.grade()
    assert 5 not in course.points().values()

    course.grade(following.zip, "--assignment", NEXT, status=None)
    assert course.points() == dict.fromkeys(NAMES, 90)
    assert course.points(NEXT) == {"ada": 5}
    assert "--assignment" not in course.read("report.txt")


@every_platform
@pytest.mark.parametrize("upload", [{FILE: handout()}, {"a.png": ""}], ids=",".join)
def test_a_lone_notebook_with_work_does_not_decide_the_lab(course, lab, upload):
    lab.submit("ada", {OTHER: notebook(5)})
    lab.submit("ben", {FILE: handout()})
    lab.submit("cy", upload)

    is_asked = any("--assignment" in line for line in lab.grade())

    assert is_asked == (FILE not in upload)
    assert 5 not in course.points(NEXT).values()


@pytest.mark.parametrize("platform", ["canvas"])
@pytest.mark.parametrize("earlier", [[], [40], [80, 40], [80, 40, 80, 30]], ids=str)
def test_late_days_settle_a_late_mark(course, lab, earlier):
    add_settings(course, PENALTY)
    lab.submit("ben", {FILE: notebook(50)})
    for points in earlier:
        lab.submit("ada", {FILE: notebook(points)})
        lab.grade()
    lab.submit("ada", {FILE: notebook(80)}, days_late=2)
    (line,) = lab.grade()
    assert "enter late_days" in line

    assert override(course, late_days=2) == []
    assert "the override" not in course.read("report.txt")
    assert lab.grade() == []
    assert course.points() == {"ada": 60, "ben": 50}

    for points in 20, 80:  # the row says nothing about a later return to the file
        lab.submit("ada", {FILE: notebook(points)}, days_late=4)
        assert lab.grade()
        assert course.points()["ada"] is None


@pytest.mark.parametrize("platform", ["canvas"])
def test_late_days_settle_a_mark_that_a_later_download_lacks(course, lab):
    add_settings(course, PENALTY)
    lab.submit("ada", {FILE: notebook(80)}, days_late=2)
    lab.grade()
    files = lab.files["ada"]
    lab.files["ada"] = {path.replace("_LATE", ""): files[path] for path in files}
    (line,) = lab.grade()
    assert "enter late_days" in line

    assert override(course, late_days=0) == []
    assert course.points() == {"ada": 80}


@pytest.mark.parametrize("platform", ["canvas"])
def test_a_row_for_each_late_attempt_leaves_no_decision(course, lab):
    add_settings(course, PENALTY)
    lab.submit("ada", {FILE: notebook(40)}, days_late=1)
    lab.grade()
    override(course, late_days=1, attempt="")
    lab.submit("ada", {FILE: notebook(80)}, days_late=3)
    lab.grade()

    row = f"ada,{SLUG},3,{ids(course)[1]}\n"
    course.write("o.csv", course.read("o.csv", ".") + row)

    assert lab.grade() == []
    assert course.points() == {"ada": 50}


@every_platform
@pytest.mark.parametrize("row", [{"late_days": 2}, {"points": 60}], ids=",".join)
def test_a_row_for_a_resubmission_needs_no_confirmation(course, lab, row):
    add_settings(course, PENALTY)
    course.accept("attempt")
    lab.submit("ben", {FILE: notebook(50)})
    for points, days in (40, 0), (80, 2):
        lab.submit("ada", {FILE: notebook(points)}, days)
        lab.grade()

    assert [line for line in override(course, **row) if "ada" in line] == []
    assert course.points()["ada"] == 60


@every_platform
@pytest.mark.parametrize("picture", ["Screenshot.PNG", "z.heic", "trace.pcap"])
@pytest.mark.parametrize("uploads", ["together", "before", "after"])
def test_a_picture_does_not_replace_the_handout(course, lab, uploads, picture):
    blank, shown = {FILE: handout()}, {picture: "x"}
    order = {"together": [blank | shown], "before": [shown, blank]}
    lab.submit("ben", {FILE: notebook(50)})
    for files in order.get(uploads, [blank, shown]):
        lab.submit("ada", files)
        asked = lab.grade()

    assert (course.points(), asked) == ({"ada": 0, "ben": 50}, [])
    report = course.read("report.txt")
    assert "0 points for the handout without any work: ada" in report
    assert f"{picture} counts" not in report


@every_platform
@pytest.mark.parametrize("work", ["m.pdf", "m.docx", "m.html", "m.py", "m.rar"])
def test_a_file_that_may_hold_the_work_withholds_the_zero(course, lab, work):
    lab.submit("ada", {FILE: handout(), "a.png": "x", work: "x", "z.png": "x"})

    (line,) = lab.grade()

    assert f"{work}: the upload is no notebook" in line
    assert course.points() == {"ada": None}
    assert override(course, points=30) == []


@pytest.mark.parametrize("platform", ["moodle", "blackboard"])
def test_a_picture_in_a_ledger_of_2_2_may_stand_for_a_report(course, lab):
    lab.submit("ada", {FILE: handout(), "z.png": "x"})
    lab.grade()
    for path in course.folder.glob("grades/ledger/attempts/*.json"):
        attempt = json.loads(path.read_text("utf-8"))
        for sighting in attempt["sightings"]:
            del sighting["is_picture"]
        path.write_text(json.dumps(attempt), "utf-8")

    course.grade(status=None)
    assert course.points() == {"ada": None}

    course.grade(lab.zip, status=None)
    assert course.points() == {"ada": 0}


@every_platform
def test_points_for_a_picture_hold_until_there_is_work(course, lab):
    course.accept("attempt")
    lab.submit("ben", {FILE: notebook(50)})
    lab.submit("ada", {"a.png": "x"})
    lab.grade()
    override(course, points=30)

    for text, points in (handout(), 30), (notebook(80), 80):
        lab.submit("ada", {FILE: text})
        lab.grade()
        assert course.points()["ada"] == points
