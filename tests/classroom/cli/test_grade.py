"""`p2pkit grade`: error messages, per-file reports, and interruption."""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import openpyxl
import pytest
from typer.testing import CliRunner, Result

from p2pkit.classroom.lab_files import Course, release
from p2pkit.cli.app import app
from tests.support.sandbox import needs_sandbox

ROOT = Path(__file__).parents[3]
COURSE = ["--course", str(ROOT / "labs"), "--no-nbval"]


def grade(*arguments: object, secret: str = "") -> Result:
    environment = {"P2PKIT_COURSE_SECRET": secret}
    words = ["grade", *COURSE, *map(str, arguments)]
    return CliRunner().invoke(app, words, env=environment)


def test_personal_option_requires_a_secret(tmp_path: Path) -> None:
    run = grade("--personal", tmp_path)

    assert run.exit_code == 1
    assert "pass --secret-file FILE or set P2PKIT_COURSE_SECRET" in run.stderr


@pytest.mark.parametrize(
    ("data", "sentence"),
    [(b" \n", "is empty: write random text"), (b"w\xf6rter", "is not UTF-8")],
)
def test_a_file_without_a_secret_is_refused(
    tmp_path: Path, data: bytes, sentence: str
) -> None:
    (tmp_path / "secret").write_bytes(data)

    run = grade("--secret-file", tmp_path / "secret", tmp_path)

    assert run.exit_code == 1
    assert run.stderr.startswith(f"p2pkit: {tmp_path / 'secret'} {sentence}")
    assert run.stderr.count("\n") == 1


@pytest.mark.slow
@needs_sandbox
@pytest.mark.parametrize("secret", ["", "words"])
def test_an_older_folder_without_a_secret_says_that_hidden_seeds_can_be_computed(
    tmp_path: Path, secret: str
) -> None:
    place = tmp_path / "in" / "ada" / "lab0_wire.ipynb"
    place.parent.mkdir(parents=True)
    place.write_bytes(b"{")
    (tmp_path / "out").mkdir()
    (tmp_path / "out" / "grades.json").write_text("[]")

    run = grade(tmp_path / "in", "--out", tmp_path / "out", secret=secret)

    said = "no course secret, so students can compute the seeds of hidden cases"
    report = (tmp_path / "out" / "report.txt").read_text("utf-8")
    assert (f"p2pkit: {said}" in run.stderr) == (not secret)
    assert (said in report) == (not secret)
    assert run.stdout.startswith("0 graded (0 unchanged), 1 not graded")


@pytest.mark.slow
@needs_sandbox
def test_empty_folder_is_an_error(tmp_path: Path) -> None:
    run = grade(tmp_path, "--out", tmp_path / "out")

    assert run.exit_code == 1
    assert f"nothing to grade in {tmp_path}" in run.stderr


@pytest.mark.slow
@needs_sandbox
def test_missing_path_is_reported(tmp_path: Path) -> None:
    run = grade(tmp_path / "nosub", "--out", tmp_path / "out")

    assert run.exit_code == 1
    assert "nosub: there is no such file or folder" in run.stderr


@pytest.mark.slow
@needs_sandbox
def test_rejected_submission_is_not_counted_as_unchanged_on_rerun(
    tmp_path: Path,
) -> None:
    place = tmp_path / "in" / "ada" / "lab0_wire.ipynb"
    place.parent.mkdir(parents=True)
    place.write_bytes(b"{")
    words = (tmp_path / "in", "--out", tmp_path / "out")

    first, again = grade(*words), grade(*words)

    rows = (tmp_path / "out" / "grades.csv").read_text("utf-8").splitlines()
    page = (tmp_path / "out" / "feedback" / "ada" / "lab0_wire.html").read_text("utf-8")
    for run in (first, again):
        assert run.stdout.startswith("0 graded (0 unchanged), 1 not graded")
        assert "ada.lab0_wire: not graded" in run.stderr
    assert rows[1].startswith("ada,lab0_wire,,")
    assert "submit it again" in page


@pytest.mark.slow
@needs_sandbox
def test_non_regular_files_are_reported_without_blocking(
    tmp_path: Path,
) -> None:
    pipe, folder = (tmp_path / "in" / one / "lab0_wire.ipynb" for one in ("ada", "kim"))
    pipe.parent.mkdir(parents=True)
    os.mkfifo(pipe)
    folder.mkdir(parents=True)
    (tmp_path / "in" / "eve").symlink_to("ada")

    run = grade(tmp_path / "in", "--out", tmp_path / "out", secret="words")

    report = (tmp_path / "out" / "report.txt").read_text("utf-8").splitlines()
    report = [line for line in report if line and not line.endswith(":")]
    assert set(report) == {
        "ada.lab0_wire: it is a named pipe: submit the notebook itself",
        f"{tmp_path}/in/eve: it is a symbolic link, which could lead to another's "
        "work: submit the notebook itself",
        "kim.lab0_wire: it is a folder: submit the notebook itself",
    }
    assert all(f"p2pkit: {line}\n" in run.stderr for line in report)


@pytest.mark.slow
@needs_sandbox
def test_report_lists_missing_submissions_and_unknown_students(
    tmp_path: Path,
) -> None:
    place = tmp_path / "in" / "eve" / "lab0_wire.ipynb"
    place.parent.mkdir(parents=True)
    place.write_bytes(b"{")
    roster = tmp_path / "roster.csv"
    roster.write_text("id\nada\nbob\n")

    run = grade(
        tmp_path / "in", "--out", tmp_path / "out", "--roster", roster, secret="words"
    )

    report = (tmp_path / "out" / "report.txt").read_text("utf-8").splitlines()
    (attempt,) = (tmp_path / "out" / "ledger" / "attempts").iterdir()
    assert report == [
        "Needs your decision:",
        f"{place} ({attempt.stem}): unassigned: 'eve' is not on the roster; "
        "add to --names: lab0_wire/eve,ID",
        "",
        "For information:",
        "lab0_wire: no submission from ada, bob",
    ]
    assert run.stderr == "".join(f"p2pkit: {line}\n" for line in report[:2])
    assert "0 graded (0 unchanged), 1 not graded" in run.stdout


@pytest.mark.slow
@needs_sandbox
def test_report_names_a_student_who_submitted_anothers_notebook(
    tmp_path: Path,
) -> None:
    course = Course(ROOT / "labs")
    release(course, tmp_path / "in" / "bob", "ada", "words", ["lab0_wire"])

    run = grade(
        tmp_path / "in", "--personal", "--out", tmp_path / "out", secret="words"
    )

    report = (tmp_path / "out" / "report.txt").read_text("utf-8")
    assert report.startswith("For information:")  # no points depend on it
    assert (
        "lab0_wire: submitted a notebook that was not released for them: bob" in report
    )
    assert run.stdout.startswith("1 graded")


@pytest.mark.slow
@needs_sandbox
def test_interrupted_batch_reports_its_progress(tmp_path: Path) -> None:
    for student in ("ada", "bob"):
        (tmp_path / "in" / student).mkdir(parents=True)
        shutil.copy(ROOT / "labs" / "lab0_wire.ipynb", tmp_path / "in" / student)
    words = [str(tmp_path / "in"), "--out", str(tmp_path / "out")]
    child = subprocess.Popen(
        [sys.executable, "-m", "p2pkit.cli", "grade", *COURSE, *words],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
        env=os.environ | {"P2PKIT_COURSE_SECRET": "words"},
    )
    assert child.stderr is not None

    first = child.stderr.readline()
    os.killpg(child.pid, signal.SIGINT)  # like Ctrl-C, signal the whole group
    _, said = child.communicate()

    assert child.returncode == 130
    table = (tmp_path / "out" / "grades.csv").read_text("utf-8").splitlines()
    assert [one.partition(",")[0] for one in table] == ["student", "ada"]
    assert (tmp_path / "out" / "feedback" / "ada" / "lab0_wire.html").exists()
    assert "ada.lab0_wire: 0 of 100 points, in " in first
    assert said == (
        "p2pkit: interrupted, 1 of 2 graded; run the same command to resume\n"
    )


@pytest.mark.slow
@needs_sandbox
@pytest.mark.essential
def test_exported_grades_use_the_platforms_columns(tmp_path: Path) -> None:
    place = (
        tmp_path / "in" / "Zoë Müller_7001_assignsubmission_file" / "lab0_wire.ipynb"
    )
    place.parent.mkdir(parents=True)
    shutil.copy(ROOT / "labs" / "lab0_wire.ipynb", place)
    roster = tmp_path / "class.csv"
    roster.write_text(
        "Vollständiger Name;ID-Nummer;Status\nZoë Müller;00412;x\n", "utf-8"
    )
    out = tmp_path / "out"

    run = grade(tmp_path / "in", "--out", out, "--roster", roster, secret="words")

    assert "00412.lab0_wire: 0 of 100 points" in run.stderr
    table = (out / "grades.csv").read_text("utf-8").splitlines()
    assert table[0].endswith(",notes,Vollständiger Name,ID-Nummer")
    assert table[1].startswith("00412,lab0_wire,0,100,")
    assert (out / "import" / "lab0_wire.csv").read_text("utf-8") == (
        "Vollständiger Name,ID-Nummer,lab0_wire\nZoë Müller,00412,0\n"
    )
    sheet = openpyxl.load_workbook(out / "grades.xlsx").active
    assert (sheet["A2"].value, sheet["C2"].value) == ("00412", 0)
