"""The smoke tests pass with the lowest and the newest versions of the dependencies.

`P2PKIT_OLDEST_PYTHON` names the interpreter for the lowest ones; `.ci/run` sets it.
"""

import os
import shutil
import sys

import pytest

from tests.package.environments import check_demo, run, run_readme_example
from tests.repository import tree
from tests.support.sizes import large

pytestmark = [pytest.mark.installs, pytest.mark.timeout(900)]

PYTHONS = {
    "lowest-direct": os.environ.get("P2PKIT_OLDEST_PYTHON", shutil.which("python3.14")),
    "highest": sys.executable,
}
TEST_TOOLS = "hypothesis", "psutil", "pytest-timeout", "pytest-xdist"

# The other tests below show that the lowest versions install, import and run.
only_highest_in_ci = pytest.mark.parametrize(
    "programs", [large("lowest-direct"), "highest"], indirect=True
)


@pytest.fixture(scope="module", params=PYTHONS)
def programs(request, uv, wheel, tmp_path_factory):
    """The `bin` folder of an environment with the extra `student`, without pins."""
    if not (python := PYTHONS[request.param]):
        pytest.skip("Python 3.14 is not installed")
    folder = tmp_path_factory.mktemp(request.param)
    uv("venv", "--python", python, folder)
    install = "pip", "install", "--python", folder / "bin/python"
    wanted = "-r", "pyproject.toml", "--extra=student"
    uv(*install, f"--resolution={request.param}", *wanted)
    uv(*install, wheel, *TEST_TOOLS)  # keeps the versions that are installed
    return folder / "bin"


@only_highest_in_ci
def test_smoke_tests_pass(programs):
    # Unpinned libraries warn about each other; only warnings in our code are errors.
    options = "-o filterwarnings=error:::p2pkit.*"
    smoke = "make", "--assume-old=env", "smoke", f"BIN={programs}"

    assert " passed" in run(*smoke, cwd=tree.ROOT, PYTEST_ADDOPTS=options)


def test_readme_example_and_demo_run(programs, tmp_path):
    assert "hello" in run_readme_example(programs, tmp_path)
    check_demo(programs, tmp_path)


@pytest.mark.parametrize("command", ["", "node", "test", "grade", "labs release"])
def test_commands_show_their_help(programs, command):
    assert "Usage" in run(programs / "p2pkit", *command.split(), "--help")


def test_first_lecture_runs(programs, tmp_path):
    lecture = shutil.copy(min(tree.ROOT.glob("notebooks/*.ipynb")), tmp_path)
    nbval = "--nbval-lax", "--nbval-current-env"

    run(programs / "pytest", *nbval, lecture, cwd=tmp_path)


@only_highest_in_ci
def test_code_that_depends_on_internals_of_python_or_a_library_works(programs):
    tests = (
        "tests/classroom/lectures/test_torrent_client.py",
        "tests/aio/test_differential.py",
        "tests/classroom/widgets/test_widgets.py",
        "tests/cluster/test_notebook.py",
        "tests/harness/trials/test_hidden_errors.py",
        "tests/harness/scenarios/test_student_code.py",
        "tests/harness/checkers/test_judging.py",
        "tests/harness/checkers/test_none_results.py",
        "tests/harness/exhaustive/test_fingerprint.py",
        "tests/harness/sweeps/test_sweeps.py::test_comments_and_unused_code_leave_the_fingerprint",
        "tests/harness/trials/test_unchecked_parts.py::test_converges_needs_a_function_that_returns",
        "tests/protocols/chord/test_model_check.py::test_one_successor_crash_breaks_naive_chord",
        "tests/classroom/sandbox/test_other_machines.py",
    )
    options = "-o", "filterwarnings=error:::p2pkit.*"

    run(programs / "pytest", *options, *tests, cwd=tree.ROOT)
