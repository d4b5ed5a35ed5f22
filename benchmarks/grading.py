"""Time to grade a class of three hundred students, and one solution of labs 11 to 13.

The class mimics a teacher's download: a third each from Moodle, Canvas and Blackboard.
Of a hundred students, forty solved lab 1, forty made one of the lab's known mistakes,
sixteen changed nothing, two submit a broken file, and two an infinite loop; some are
late, and some resubmit. All checks run, each notebook is executed by nbval, and each
submission must get the same score as when graded alone.

A smaller class gives an estimate in less time: ``python -m benchmarks.grading 30``
grades thirty students with the same mix, and ``0`` times only the three solutions.
"""

import ctypes
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from benchmarks.report import figure, line, run_benchmark, timing
from p2pkit.classroom.lab_files import Course, released
from p2pkit.classroom.lab_files.verify import apply_wrong_answer, read_wrong

SLUG = "lab1_gossip"
STUDENTS, JOBS = 300, 2

SOLUTIONS = ("lab11_packets", "lab12_break_it", "lab13_project")
PR_SET_CHILD_SUBREAPER = 36

LOOP = "        while True:\n            pass\n"
LOOPS = {
    "push": ("def hear(self, news):\n", ("1.", "5.1", "5.2", "5.3")),
    "monger": ("def spread(self, rumor):\n", ("2.", "3.", "4.")),
}
"""By cell: where the infinite loop is inserted, and which checks then fail."""


class Submission(NamedTuple):
    """A submission and its expected points; None if it cannot be graded."""

    kind: str
    text: str
    points: float | None


def main(students: int = STUDENTS, jobs: int = JOBS) -> None:
    """Grade three solutions and a class, and print how long each took."""
    for slug in SOLUTIONS:
        _time_solution(slug)
    if students:
        _time_class(students, jobs)


def grade_solution(slug: str) -> tuple[float, float, int]:
    """Return the processor time of grading a solution, its points, and the status."""
    # The grader leaves some helpers to exit after it. Their time counts only if this
    # process adopts them and waits for them.
    if ctypes.CDLL(None, use_errno=True).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0):
        raise OSError(ctypes.get_errno(), "cannot adopt the grader's processes")
    solved = json.dumps(_solved(Course("labs").source(slug)))
    with tempfile.TemporaryDirectory() as place:
        folder = Path(place)
        _write_submissions(folder, [Submission("right", solved, 100.0)], slug)
        before = os.times()
        status = _grade(folder, 1)
        with suppress(ChildProcessError):  # raised when no child is left
            while True:
                os.wait()
        after = os.times()
        [result] = json.loads((folder / "grades" / "grades.json").read_text("utf-8"))
    cpu_s = after.children_user - before.children_user
    cpu_s += after.children_system - before.children_system
    return cpu_s, result["earned"], status


def _time_solution(slug: str) -> None:
    cpu_s, earned, status = grade_solution(slug)
    name = f"the solution of {slug}"
    timing(name, f"{cpu_s:.0f} s of processor time")
    reached = f"{earned:g} points, exit status {status}"
    figure(name, "100 points, exit status 0", reached, ok=(earned, status) == (100, 0))


def _time_class(students: int, jobs: int) -> None:
    with tempfile.TemporaryDirectory() as place:
        folder = Path(place)
        kinds = list(_sample_submissions(Course("labs")))
        # The stride gives a small class the same mix as the full one.
        submissions = [kinds[number * 37 % len(kinds)] for number in range(students)]
        _write_submissions(folder, submissions, SLUG)
        began_s = time.monotonic()
        status = _grade(folder, jobs, "--nbval")
        took_s = time.monotonic() - began_s
        results = json.loads((folder / "grades" / "grades.json").read_text("utf-8"))
    by_student = {one["student"]: one for one in results}
    wrong = 0
    for number, one in enumerate(submissions):
        result = by_student.get(f"s{number:03}")
        earned = None if result is None or result["refused"] else result["earned"]
        if earned != one.points:
            wrong += 1
            line({"student": number, "is": one.kind, "due": one.points, "got": earned})
    took = {"students": students, "jobs": jobs, "seconds": round(took_s, 1)}
    line(took | {"status": status})
    reached_s = took_s / students * STUDENTS
    timing(f"a mixed class of {STUDENTS}, lab 1, {jobs} jobs", f"{reached_s:.0f} s")
    figure(
        "wrong grades in a mixed class",
        "none, exit status 0",
        f"{wrong} of {students}, exit status {status}",
        ok=not wrong and status == 0,
    )


def _grade(folder: Path, jobs: int, *options: str) -> int:
    """Run ``p2pkit grade`` and return its exit status."""
    secret = os.environ | {"P2PKIT_COURSE_SECRET": "of the benchmark"}
    command = [sys.executable, "-m", "p2pkit.cli", "grade", str(folder / "download")]
    command += ["--roster", str(folder / "class.csv"), "--jobs", str(jobs)]
    command += ["--out", str(folder / "grades"), *options]
    return subprocess.run(command, env=secret, check=False).returncode


def _sample_submissions(course: Course) -> Iterator[Submission]:
    """Yield a hundred submissions with the mix of a typical class."""
    source = course.source(SLUG)
    solved, stub = _solved(source), json.dumps(released(source))
    for _ in range(40):
        yield Submission("right", json.dumps(solved), 100.0)
    wrong = [(path.stem, read_wrong(path)) for path in course.wrong_paths(SLUG)]
    for number in range(40):
        name, mistake = wrong[number % len(wrong)]
        text = json.dumps(apply_wrong_answer(solved, mistake))
        yield Submission(name, text, round(100.0 - sum(mistake.loses.values()), 2))
    for _ in range(16):
        yield Submission("stub", stub, 0.0)
    for _ in range(2):
        yield Submission("broken", json.dumps(solved)[:-100], None)
    for cell in LOOPS:
        yield _looping(source, solved, cell)


def _solved(source: Any) -> Any:
    """Return the released notebook with the solution filled in."""
    solved = released(source)
    for theirs, ours in zip(solved.cells, source.cells, strict=True):
        if theirs.metadata.get("nbgrader", {}).get("solution"):
            theirs.source = ours.source
    return solved


def _looping(source: Any, solved: Any, name: str) -> Submission:
    """Return a solution with an infinite loop in one of its methods."""
    notebook = json.loads(json.dumps(solved))
    head, lost = LOOPS[name]
    for cell in notebook["cells"]:
        if cell["metadata"].get("nbgrader", {}).get("grade_id") == name:
            cell["source"] = cell["source"].replace(head, head + LOOP)
    marks = [one.metadata.get("nbgrader", {}) for one in source.cells]
    left = sum(
        mark["points"]
        for mark in marks
        if mark.get("grade") and not _number(mark).startswith(lost)
    )
    return Submission(f"loop in {name}", json.dumps(notebook), left)


def _number(mark: dict[str, Any]) -> str:
    """Return a check's number from the name of its cell, such as ``check-1-2``."""
    return str(mark["grade_id"]).removeprefix("check-").replace("-", ".")


def _write_submissions(folder: Path, submissions: list[Submission], slug: str) -> None:
    """Write the submissions and the roster; every seventh student submits twice."""
    rows = ["id,name,SIS number"]
    download = folder / "download"
    for number, one in enumerate(submissions):
        student = f"s{number:03}"
        rows.append(f"{student},Student{number:03} Of This Class,{98000 + number}")
        texts = ["{}", one.text] if number % 7 == 3 else [one.text]
        for attempt, text in enumerate(texts):
            path = download / _name(number, student, attempt, slug)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text, encoding="utf-8")
    (folder / "class.csv").write_text("\n".join(rows), encoding="utf-8")


def _name(number: int, student: str, attempt: int, slug: str) -> str:
    """Return the file name that one of three platforms gives to an attempt."""
    late, file = "_LATE" * (number % 5 == 0), f"{slug}{f'-{attempt}' * bool(attempt)}"
    day = f"2026-11-{5 + attempt:02}-10-22-33"
    whose = f"Student{number:03} Of This Class_{7000 + number}"
    return (
        f"Moodle/{whose}_assignsubmission_file_/{file}.ipynb",
        f"Canvas/classstudent{number:03}ofthis{late}"
        f"_{98000 + number}_{4567000 + attempt}_{file}.ipynb",
        f"Blackboard/Lab 1_{student}_attempt_{day}_{slug}.ipynb",
    )[number % 3]


if __name__ == "__main__":
    run_benchmark(lambda: main(*map(int, sys.argv[1:])))
