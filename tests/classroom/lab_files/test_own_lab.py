"""A teacher's custom lab is verified, released and graded like a built-in one."""

import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import nbformat.v4
import pytest

from p2pkit.classroom.grading.notebooks import Submission
from p2pkit.classroom.grading.running.grader import Grader, Policy
from p2pkit.classroom.grading.running.visible import run_visible
from p2pkit.classroom.lab_files import Course, release, write
from p2pkit.classroom.lab_files.verify import NO_WORK, Trial, run_trial, trials_of
from tests.support.sandbox import needs_sandbox

pytestmark = pytest.mark.usefixtures("one_processor")


SLUG = "lab90_sums"
LAB_MODULE = f"p2pkit.classroom.labs.{SLUG}"

WIRE = """
from p2pkit.core import Settings


class Parameters(Settings, frozen=True):
    size: int
"""
CHECKS = """
from p2pkit.classroom.labs.check import check
from p2pkit.harness import Verdict, ask, empty_run


@check("1.1", "It adds", points=100, kind="one peer", names=("add",), one=2)
def adds(subject, case):
    right = subject.call("add", case["one"], case["size"]) == case["one"] + case["size"]
    return Verdict((ask("a sum", right),), case.seed)


def own_run(subject, case):
    return empty_run()
"""
PACKAGE = f'''
from p2pkit.classroom.labs.check import checks_in
from p2pkit.classroom.labs.lab import Lab, opening
from {LAB_MODULE} import checks
from {LAB_MODULE}.wire import Parameters

__all__ = ["LAB"]
LAB = Lab(
    "{SLUG}", "How much is it?", lambda rng: Parameters(rng.randrange(9)),
    checks_in(checks), checks.own_run, closed=(),
)
open = opening(__name__)
'''
CELLS = {
    "setup": f"from p2pkit.classroom.labs import {SLUG}",
    "open": f'lab = {SLUG}.open(globals(), student="", ticket="generic")',
    "add": "def add(a, b):\n    ### BEGIN SOLUTION\n    return a + b\n"
    "    ### END SOLUTION",
    "check": 'lab.check("1.1")\n### BEGIN HIDDEN TESTS\nlab.hidden("1.1", one=7)\n'
    "### END HIDDEN TESTS",
}


def cell(name: str, source: str) -> Any:
    kind = {"grade": name == "check", "solution": name == "add"}
    mark = kind | {"grade_id": name, "locked": name != "add", "schema_version": 3}
    mark |= {"points": 100} if name == "check" else {}
    tags = ["setup"] if name in ("setup", "open") else []
    return nbformat.v4.new_code_cell(source, metadata={"nbgrader": mark, "tags": tags})


@pytest.fixture
def course(tmp_path: Path) -> Course:
    """A course with one lab, whose package is next to its source notebook."""
    place = tmp_path / "source" / SLUG
    (place / SLUG).mkdir(parents=True)
    for name, text in {"wire": WIRE, "checks": CHECKS, "__init__": PACKAGE}.items():
        (place / SLUG / f"{name}.py").write_text(text)
    cells = [cell(name, source) for name, source in CELLS.items()]
    write(nbformat.v4.new_notebook(cells=cells), place / f"{SLUG}.ipynb")
    return Course(tmp_path)


def test_custom_lab_passes_verification(course: Course) -> None:
    proofs = [run_trial(one) for one in trials_of(course, [SLUG])]

    assert {str(one.trial): one.problems for one in proofs if one.problems} == {}


def test_verify_reports_a_check_that_a_library_function_passes(course: Course) -> None:
    package = course.package(SLUG)
    assert package is not None
    for path in (package / "checks.py", course.source_path(SLUG)):
        text = path.read_text().replace("return a + b", "return f'{a:x}'")
        text = text.replace('== case["one"] + case["size"]', "!= 7")
        path.write_text(text.replace("add(", "short(").replace('"add"', '"short"'))

    proof = run_trial(Trial(course.root, SLUG, NO_WORK))

    taken = "check 1.1 gives 100 points to short taken from p2pkit.core.addresses"
    assert proof.problems == (taken,)


@pytest.mark.slow
@needs_sandbox
def test_a_solution_is_graded(course: Course) -> None:
    data = course.source_path(SLUG).read_bytes()

    result = Grader(course, SLUG, Policy("x")).grade(
        Submission(Path(), "ada", SLUG), data
    )

    assert (result.refused, result.earned) == ("", 100.0)


@pytest.mark.slow
def test_released_lab_runs_from_its_release_folder(
    course: Course, tmp_path: Path
) -> None:
    release(course, tmp_path / "ada", "ada", "secret")
    code = f"from p2pkit.classroom.labs import {SLUG}; print({SLUG}.LAB.points)"

    command = [sys.executable, "-c", code]
    process = subprocess.run(
        command,
        cwd=tmp_path / "ada",
        capture_output=True,
        check=True,
        env=os.environ | {"PYTHONPATH": os.getcwd()},
    )
    ran = run_visible(course.source(SLUG), package=course.package(SLUG), trust=True)

    assert process.stdout.decode().strip() == "100"
    assert (ran.failed, ran.stopped) == (0, "")
