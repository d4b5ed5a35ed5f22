"""`--personal` grades with per-student parameters; `--trust` is noted in reports.

Small submissions of lab 0 are released, submitted, graded and reported end to end.
"""

import errno
import json
import os
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import nbformat
import pytest
from typer.testing import CliRunner

from p2pkit.classroom.grading.notebooks import Submission
from p2pkit.classroom.grading.running.grader import WRONG_TICKET, Grader, Policy
from p2pkit.classroom.grading.running.visible import why_not_visible
from p2pkit.classroom.lab_files import Course, read
from p2pkit.classroom.lab_files.new import new_lab
from p2pkit.classroom.lab_files.release import export, personalized, run_in_process
from p2pkit.classroom.labs import find
from p2pkit.classroom.labs.check import Check
from p2pkit.classroom.labs.lab import ticket_of
from p2pkit.classroom.sandbox.sandbox import Sandboxed
from p2pkit.cli.app import app
from p2pkit.core import TransportError
from tests.classroom.grading.cheats.builders import COURSE, bytes_of, cell, solved, stub
from tests.support.sandbox import needs_sandbox

SLUG = "lab0_wire"
SECRET = "of the tests"
ON_TRUST = "graded with --trust: "

pytestmark = [
    pytest.mark.usefixtures("one_processor"),
    pytest.mark.timeout(120),  # whole labs are graded, in many processes
]


class Graded:
    """The outputs of one run of `p2pkit grade`."""

    def __init__(self, folder: Path, *options: str) -> None:
        self.out = folder / "out"
        words = ["grade", str(folder / "in"), "--course", str(COURSE.root)]
        words += ["--out", str(self.out), "--no-nbval", "--jobs", "2", *options]
        environment = {"P2PKIT_COURSE_SECRET": SECRET}
        self.run = CliRunner().invoke(app, words, env=environment)
        assert self.run.exit_code == 0, self.run.output
        self.report = (self.out / "report.txt").read_text("utf-8")
        results = json.loads((self.out / "grades.json").read_bytes())
        self.results: dict[str, Any] = {one["student"]: one for one in results}

    def failed_checks(self, student: str) -> list[str]:
        """Return the checks at which points were lost."""
        checks = self.results[student]["checks"]
        return [one["id"] for one in checks if one["earned"] < one["points"]]

    def page(self, student: str) -> str:
        path = self.out / "feedback" / student / f"{SLUG}.html"
        return path.read_text("utf-8")


def released_to(student: str, folder: Path) -> Any:
    """Release the lab to a student as a teacher does; return the notebook."""
    words = ["labs", "release", SLUG, "--student", student, "--into", str(folder)]
    run = CliRunner().invoke(
        app,
        [*words, "--course", str(COURSE.root)],
        env={"P2PKIT_COURSE_SECRET": SECRET},
    )
    assert run.exit_code == 0, run.output
    return nbformat.read(folder / f"{SLUG}.ipynb", 4)


def answers_of(student: str) -> tuple[int, float]:
    """Return the correct answers for a student's personal run."""
    namespace: dict[str, Any] = {}
    problems = run_in_process(
        export(personalized(COURSE.source(SLUG), student, SECRET)), namespace
    )
    assert problems == []
    return namespace["answer_1"], namespace["answer_2"]


def hand_in(folder: Path, student: str, notebook: Any) -> None:
    place = folder / "in" / student
    place.mkdir(parents=True)
    (place / f"{SLUG}.ipynb").write_bytes(bytes_of(notebook))


@pytest.fixture(scope="module")
def personal(tmp_path_factory: pytest.TempPathFactory) -> Graded:
    """Grade Ada's correct personal notebook, and Bob's copy of it."""
    folder = tmp_path_factory.mktemp("personal")
    notebook = released_to("ada", folder / "ada")
    for ours, right in zip(notebook.cells, solved(SLUG).cells, strict=True):
        if ours.metadata.get("nbgrader", {}).get("solution"):
            ours.source = right.source
    one, two = answers_of("ada")
    cell(notebook, "answers").source = f"answer_1 = {one}\nanswer_2 = {two}"
    for student in ("ada", "bob"):
        hand_in(folder, student, notebook)
    return Graded(folder, "--personal")


@pytest.fixture(scope="module")
def trusted(tmp_path_factory: pytest.TempPathFactory) -> Graded:
    folder = tmp_path_factory.mktemp("trusted")
    hand_in(folder, "ada", solved(SLUG))
    return Graded(folder, "--trust")


@pytest.mark.slow
@needs_sandbox
def test_correct_personal_notebook_earns_full_points(
    personal: Graded,
) -> None:
    ada = personal.results["ada"]

    assert (ada["earned"], ada["points"]) == (100, 100)
    assert ada["notes"] == []


@pytest.mark.slow
@needs_sandbox
def test_copied_notebook_that_fails_the_personal_questions_is_withheld(
    personal: Graded,
) -> None:
    bob = personal.results["bob"]

    assert bob["notes"][0].startswith(f"{WRONG_TICKET} (it names ada)")
    assert "withheld" in bob["refused"]
    review = (personal.out / "review" / f"bob.{SLUG}.html").read_text("utf-8")
    assert "90 points" not in review
    assert WRONG_TICKET in review
    assert "withheld until the teacher has reviewed it" in personal.page("bob")
    assert "bob.lab0_wire: the notebook was not released for" in personal.run.stderr


def test_questions_differ_from_student_to_student() -> None:
    lab, tickets = find(SLUG), [ticket_of(one, SECRET) for one in ("ada", "bob")]

    ada, bob = (lab.case("3.1", one) for one in tickets)

    assert ada.parameters != bob.parameters
    assert ada.seed != bob.seed
    assert answers_of("ada") != answers_of("bob")


@pytest.mark.slow
@needs_sandbox
def test_sandboxed_grading_has_no_trust_notice(personal: Graded) -> None:
    assert ON_TRUST not in personal.report + personal.page("ada") + personal.run.stderr


@pytest.mark.slow
def test_trust_notice_appears_in_report_result_and_feedback(
    trusted: Graded,
) -> None:
    ada = trusted.results["ada"]

    assert (ada["earned"], ada["points"]) == (100, 100)
    assert ada["notes"] == [f"{ON_TRUST}its code ran without the sandbox"]
    line = f"{ON_TRUST}student code ran without the sandbox\n"
    assert trusted.report == f"For information:\n{line}"
    assert f"p2pkit: {line}" in trusted.run.stderr
    assert ON_TRUST in trusted.page("ada")


@pytest.mark.slow
def test_report_names_an_unfinished_nbval_run(tmp_path, monkeypatch):
    (tmp_path / "site-packages").mkdir()
    (tmp_path / "site-packages/jupyter_client.py").write_text("import a_missing_one")
    monkeypatch.syspath_prepend(tmp_path / "site-packages")
    hand_in(tmp_path, "ada", solved(SLUG))

    graded = Graded(tmp_path, "--trust", "--nbval")

    assert f"ada.{SLUG}: the nbval run did not finish" in graded.report
    assert graded.failed_checks("ada") == []


@needs_sandbox
@pytest.mark.slow
def test_notebooks_are_not_run_if_they_could_read_a_gradebook(tmp_path, monkeypatch):
    (readable := tmp_path / "site-packages").mkdir()
    for table in (tmp_path / "roster.csv", readable / "book.csv"):
        table.write_text("id,name\nada,Ada\n")
    lab = f'labs.{SLUG}.gradebook = "site-packages/book.csv"'
    (tmp_path / "course.toml").write_text(f'roster = "roster.csv"\n{lab}\n')
    monkeypatch.syspath_prepend(readable)
    monkeypatch.chdir(tmp_path)
    hand_in(tmp_path, "ada", solved(SLUG))

    graded = Graded(tmp_path, "--nbval")

    assert f"book.csv; move it out of {readable}" in graded.run.stderr
    assert graded.results["ada"]["earned"] == 100


@needs_sandbox
@pytest.mark.slow
def test_notebooks_are_not_run_if_they_could_read_the_settings(tmp_path, monkeypatch):
    (readable := tmp_path / "site-packages").mkdir()
    (readable / "course.toml").touch()
    monkeypatch.syspath_prepend(readable)
    monkeypatch.chdir(readable)
    hand_in(tmp_path, "ada", solved(SLUG))

    assert "could read course.toml" in Graded(tmp_path, "--nbval").run.stderr


def test_missing_nbval_is_named_before_anything_is_graded(tmp_path, monkeypatch):
    monkeypatch.setitem(sys.modules, "nbval", None)
    hand_in(tmp_path, "ada", solved(SLUG))

    with pytest.raises(AssertionError, match=r"needs nbval.*\[student\]"):
        Graded(tmp_path, "--trust", "--nbval")

    assert not (tmp_path / "out").exists()


@pytest.mark.slow
def test_grades_with_a_temporary_folder_too_long_for_sockets(tmp_path):
    (long := tmp_path / ("t" * 100)).mkdir()
    hand_in(tmp_path, "ada", solved(SLUG))
    words = ["grade", "in", "--course", str(COURSE.root), "--trust"]

    run = subprocess.run(
        [sys.executable, "-m", "p2pkit", *words],
        cwd=tmp_path,
        env=os.environ | {"TMPDIR": str(long)},
        capture_output=True,
        text=True,
    )

    assert "1 graded" in run.stdout, run.stderr


def grade_with_limit(tmp_path, notebook, limit, *options):
    """Grade a notebook in a process that has run ``ulimit`` with `limit`."""
    (folder := tmp_path / "in/ada").mkdir(parents=True)
    (folder / "lab.ipynb").write_bytes(bytes_of(notebook))
    words = [sys.executable, "-m", "p2pkit", "grade", "in"]
    return subprocess.run(
        ["sh", "-c", f'ulimit {limit} && exec "$@"', "sh", *words, *options],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        env=os.environ | {"OPENBLAS_NUM_THREADS": "1"},
    )


@needs_sandbox
@pytest.mark.slow
@pytest.mark.parametrize(("option", "is_graded"), [("-Sn", True), ("-n", False)])
def test_a_limit_on_open_files_never_costs_points(tmp_path, option, is_graded):
    """Lab 1 has more nodes than that, each with a socket; a soft limit is raised."""
    notebook = solved("lab1_gossip")
    for name in "monger", "repair":  # only part 1 and the questions remain
        cell(notebook, name).source = cell(stub(), name).source
    points = sum(check.points for check in find("lab1_gossip") if check.id[0] in "15")

    run = grade_with_limit(tmp_path, notebook, f"{option} 40", "--course", COURSE.root)

    assert "Traceback" not in run.stderr
    assert (f": {points:g} of 100 points" if is_graded else "not graded") in run.stderr
    report = (tmp_path / "grades/report.txt").read_text("utf-8")
    assert ("ulimit -n" in report, run.returncode) == (not is_graded, not is_graded)


@needs_sandbox
@pytest.mark.slow
@pytest.mark.sockets
def test_a_stall_in_a_check_on_sockets_costs_no_points(monkeypatch):
    """The stall outlasts the run's 4 s."""
    stalls, call = [4.5], Sandboxed._call_plain

    def stall_once(node, verb, *args):
        if node._is_on_sockets and stalls:
            threading.Event().wait(stalls.pop())
        return call(node, verb, *args)

    monkeypatch.setattr(Sandboxed, "_call_plain", stall_once)
    submission = Submission(student="ada", slug=SLUG, path=Path("lab.ipynb"))

    result = Grader(COURSE, SLUG, Policy()).grade(submission, bytes_of(solved(SLUG)))

    assert (stalls, result.earned) == ([], result.points)


@needs_sandbox
@pytest.mark.slow
def test_the_limit_on_real_time_withholds_the_grade(tmp_path, monkeypatch):
    (folder := tmp_path / "in/ada").mkdir(parents=True)
    (folder / "lab.ipynb").write_bytes(bytes_of(solved(SLUG)))
    monkeypatch.setattr("p2pkit.classroom.grading.running.batch.TIMEOUT_S", 0.01)
    monkeypatch.chdir(tmp_path)

    CliRunner().invoke(app, ["grade", "in", "--course", str(COURSE.root)])

    report = (tmp_path / "grades/report.txt").read_text("utf-8")
    assert "if the machine was overloaded, grade its download again" in report
    assert f"ada,{SLUG},,100," in (tmp_path / "grades/grades.csv").read_text("utf-8")


@needs_sandbox
@pytest.mark.slow
@pytest.mark.parametrize(
    ("error", "cause"),
    [
        (RuntimeError("can't start new thread"), None),
        (TransportError("no socket is left"), OSError(errno.EMFILE, "too many")),
    ],
)
def test_a_limit_that_a_check_meets_gives_no_grade(monkeypatch, error, cause):
    def examine(*_):
        raise error from cause

    monkeypatch.setattr(Check, "examine", examine)
    submission = Submission(student="ada", slug=SLUG, path=Path("lab.ipynb"))

    with pytest.raises(OSError, match=str(error)):
        Grader(COURSE, SLUG, Policy()).grade(submission, bytes_of(solved(SLUG)))


@needs_sandbox
@pytest.mark.slow
@pytest.mark.parametrize(
    ("limit", "runs"), [("-s 1048576", True), ("-v 900000", False)]
)
def test_a_limit_on_memory_never_fails_a_notebooks_cells(tmp_path, limit, runs):
    if why := why_not_visible():
        pytest.skip(why)
    course = Course(tmp_path / "labs")
    slug = new_lab(course, "ring").name

    run = grade_with_limit(tmp_path, read(course.source_path(slug)), limit, "--nbval")

    page = (tmp_path / f"grades/feedback/ada/{slug}.html").read_text("utf-8")
    assert ("1 of 1 checks passed.</p>" in page) == ("checks passed" in page) == runs
    assert ("2 GiB of virtual memory" in run.stderr) != runs
