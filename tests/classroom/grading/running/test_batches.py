"""Batch grading tolerates broken submissions and resumes after being killed."""

import csv
import io
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from p2pkit.classroom.grading.notebooks import Submission, Unreadable, content
from p2pkit.classroom.grading.reports.spreadsheets import junit_xml
from p2pkit.classroom.grading.results import (
    CaseResult,
    CheckResult,
    Result,
    encode_result,
)
from p2pkit.classroom.grading.running.batch import Batch, Outcome, Task
from p2pkit.classroom.grading.running.grader import Policy
from p2pkit.harness import Finding, Verdict
from tests.classroom.grading.cheats.builders import (
    COURSE,
    SLUG,
    bytes_of,
    stub,
    table_of,
)
from tests.support.leaks import until
from tests.support.sandbox import needs_sandbox

# Worker processes are slow to import
pytestmark = [
    pytest.mark.usefixtures("one_processor"),
    needs_sandbox,
    pytest.mark.timeout(120),
]

ROOT = COURSE.root.parent


def tasks_in(folder: Path, students: list[str], visible: bool = False) -> list[Task]:
    tasks = []
    for student in students:
        path = folder / f"{student}.ipynb"
        if not path.exists():
            path.write_bytes(bytes_of(stub()))
        task = Submission(path, student, SLUG)
        store = folder / "journal"
        tasks.append(Task(task, COURSE.root, store, Policy("x"), visible))
    return tasks


def run(tasks: list[Task], **options: bool) -> list[Outcome]:
    return list(Batch(tasks, 2, **options).run(lambda _: None))


@pytest.mark.slow
def test_a_broken_file_does_not_affect_other_submissions(tmp_path: Path) -> None:
    (tmp_path / "bob.ipynb").write_bytes(b"{")
    (tmp_path / "eve.ipynb").symlink_to(tmp_path / "ada.ipynb")

    outcomes = run(tasks_in(tmp_path, ["ada", "bob", "eve"]))
    results = sorted((it.record.result for it in outcomes), key=lambda it: it.student)

    assert [one.student for one in results] == ["ada", "bob", "eve"]
    assert results[0].refused == ""
    assert len(results[0].checks) == 18
    assert "not a valid notebook" in results[1].refused
    assert "it is a symbolic link" in results[2].refused


@pytest.mark.slow
def test_result_is_cached_until_the_submission_changes(tmp_path: Path) -> None:
    tasks = tasks_in(tmp_path, ["ada"])

    first, again = run(tasks)[0], run(tasks)[0]
    (tmp_path / "ada.ipynb").write_bytes(bytes_of(stub()) + b" ")
    changed = run(tasks)[0]

    assert [one.was_kept for one in (first, again, changed)] == [False, True, False]
    assert first.record == again.record
    assert first.record.result.checks == changed.record.result.checks


@pytest.mark.slow
def test_killed_batch_resumes_with_identical_results(tmp_path: Path) -> None:
    students = [f"s{number}" for number in range(4)]
    whole, cut = tmp_path / "whole", tmp_path / "cut"
    for folder in (whole, cut):
        folder.mkdir()
        for student in students:
            (folder / f"{SLUG}_{student}.ipynb").write_bytes(bytes_of(stub()))

    grade(whole).communicate()
    victim = grade(cut)
    until(lambda: len(list((cut / "out" / "journal").glob("*.json"))) >= 2, 60.0)
    assert victim.poll() is None
    os.killpg(victim.pid, signal.SIGKILL)
    victim.communicate()
    resumed = grade(cut)
    output = resumed.communicate()[0].decode()

    assert resumed.returncode == 0
    assert "(0 unchanged" not in output
    for name in ("grades.csv", "grades.json", "junit.xml"):
        assert (cut / "out" / name).read_bytes() == (whole / "out" / name).read_bytes()


class InterruptOnDelete:
    """Raises SIGINT in its finalizer, where Python swallows exceptions."""

    def __del__(self) -> None:
        signal.raise_signal(signal.SIGINT)


@pytest.mark.slow
def test_ctrl_c_during_a_finalizer_still_interrupts_the_batch(tmp_path: Path) -> None:
    tasks = tasks_in(tmp_path, ["ada", "bob"])
    usual = signal.getsignal(signal.SIGINT)

    with pytest.raises(KeyboardInterrupt):
        list(Batch(tasks, 1).run(lambda _: InterruptOnDelete() and None))

    assert signal.getsignal(signal.SIGINT) is usual


@pytest.mark.slow
def test_fork_server_survives_ctrl_c_while_it_starts(tmp_path: Path) -> None:
    (tmp_path / "ctrl_c.py").write_text("import signal; signal.raise_signal(2)")
    (tmp_path / f"{SLUG}_ada.ipynb").write_bytes(bytes_of(stub()))
    script = (
        "from p2pkit.classroom.grading.running import batch; "
        "from p2pkit.cli.app import app; "
        "batch.SLOW_TO_LOAD += ('ctrl_c',); app()"
    )
    words = ["grade", "--course", str(COURSE.root), f"{SLUG}_ada.ipynb"]

    done = subprocess.run(
        [sys.executable, "-c", script, *words],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )

    assert "1 graded" in done.stdout, done.stderr


def grade(folder: Path) -> subprocess.Popen[bytes]:
    command = [sys.executable, "-m", "p2pkit.cli", "grade", "--no-nbval"]
    files = [str(path) for path in sorted(folder.glob("*.ipynb"))]
    return subprocess.Popen(
        [*command, "--out", str(folder / "out"), *files],
        cwd=ROOT,
        stdout=subprocess.PIPE,
        env=os.environ | {"PYTHONPATH": str(ROOT)},
        start_new_session=True,
    )


def test_junit_reports_failures_without_leaking_hidden_cases() -> None:
    claim = Finding("who was told knows", 0.0, "all", "seed 8461", "ask")
    cases = (
        CaseResult(True, 8461, {}, Verdict((claim,), stopped="seed 8461")),
        CaseResult(False, 1, {}, Verdict(stopped="Push.hear is not written yet")),
    )
    check = CheckResult("1.3", "it spreads", "correctness", 9.0, 0.0, cases)

    text = junit_xml([Result("ada", SLUG, "", 9.0, 0.0, (check,))]).decode()

    output = "0 of 9 points: not met: who was told knows; Push.hear is not written yet"
    assert f'<failure message="{output}" />' in text
    assert "8461" not in text


def test_rejects_oversized_files(tmp_path: Path) -> None:
    large = tmp_path / "large"
    with large.open("wb") as file:
        file.truncate(70 << 20)

    with pytest.raises(Unreadable, match="it has 70 MiB, and 64 are allowed"):
        content(large)


def test_csv_junit_and_json_exports_escape_hostile_text() -> None:
    evil = "=HYPERLINK(1)\n\x00<&]]>"
    results = [Result("ada", SLUG, "", refused=evil)]

    rows = list(csv.reader(io.StringIO(table_of(results[0]))))

    assert len(rows) == 2
    assert rows[1][-1].startswith("'=")
    assert b"\x00" not in junit_xml(results)
    assert json.loads(encode_result(results))[0]["refused"] == evil
