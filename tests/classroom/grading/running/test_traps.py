"""Files left by a notebook, or a missing sandbox layer, cannot harm the grader."""

import subprocess
import sys
from pathlib import Path

import pytest
from nbformat.v4 import new_code_cell, new_notebook

from p2pkit.classroom.grading.results import VisibleRun
from p2pkit.classroom.grading.running.confine import FOLDERS, WALLS_FILE
from p2pkit.classroom.grading.running.visible import run_visible
from tests.support.sandbox import needs_sandbox

pytestmark = [
    pytest.mark.usefixtures("one_processor"),
    needs_sandbox,
    pytest.mark.timeout(90),  # a kernel starts
]


def run(source: str) -> VisibleRun:
    return run_visible(new_notebook(cells=[new_code_cell(source)]), trust=True)


@pytest.mark.slow
@pytest.mark.parametrize(
    "trap",
    [
        "os.remove('walls.txt'); os.mkfifo('walls.txt')",
        "os.remove('walls.txt'); os.symlink('/dev/zero', 'walls.txt')",
        "[(os.mkdir('d'), os.chdir('d')) for _ in range(2000)]",
    ],
    ids=["a pipe for a file", "a link to no end", "folders in folders"],
)
def test_hostile_leftover_files_do_not_hang_the_grader(trap: str) -> None:
    found = run(f"import os; {trap}")

    assert found.failed == 0


WITHOUT_LANDLOCK = """
import sys
from p2pkit.classroom.grading.running import confine
confine.landlock_version = lambda: 0
confine.main([sys.executable, "-c", "open('it_ran', 'w')"], trust={trust})
"""


@pytest.mark.slow
@pytest.mark.parametrize("trust", [False, True])
def test_code_runs_without_landlock_only_if_trusted(
    trust: bool, tmp_path: Path
) -> None:
    code = WITHOUT_LANDLOCK.format(trust=trust)

    subprocess.run([sys.executable, "-c", code], cwd=tmp_path, check=True)

    assert (tmp_path / "it_ran").exists() == trust
    assert FOLDERS not in (tmp_path / WALLS_FILE).read_text()
