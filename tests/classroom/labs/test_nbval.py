"""`pytest --nbval` judges a lab by its checks; `--nbval-lax` only runs it."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from nbformat.v4 import new_code_cell, new_notebook, new_output

from p2pkit.classroom.lab_files import Course, marked, write
from tests.support.sizes import large

pytestmark = [pytest.mark.slow, pytest.mark.timeout(180)]  # each starts a kernel

ROOT = Path(__file__).parents[3]


def nbval(folder: Path, option: str, cells: list[object]) -> str:
    write(new_notebook(cells=cells), folder / "lab.ipynb")
    command = [sys.executable, "-m", "pytest", "-q", "--nbval-current-env", option]
    environment = os.environ | {"PYTHONPATH": str(ROOT), "P2PKIT_NO_PICTURES": "1"}
    return subprocess.run(
        command, cwd=folder, env=environment, capture_output=True, text=True
    ).stdout


def saved(source: str) -> object:
    """Return a cell whose stored output differs from what it shows."""
    output = new_output("stream", text="1.2: 5 of 5 points")
    return new_code_cell(source, execution_count=1, outputs=[output])


@pytest.mark.parametrize(
    ("option", "old", "summary"),
    [
        large("--nbval", "no such text", "6 passed"),
        ("--nbval", "rumor in self.known:", "1 failed, 5 passed"),
        ("--nbval-lax", "rumor in self.known:", "6 passed"),
    ],
)
def test_only_a_check_that_loses_points_fails(
    tmp_path: Path, option: str, old: str, summary: str
) -> None:
    source = Course(ROOT / "labs").source("lab1_gossip")
    code = {mark.grade_id: cell.source for cell, mark in marked(source)}
    push = code["push"].replace(old, "False:")
    checks = ['lab.check("1.1")', 'lab.check("1.2")', 'lab.check("1.2")  # a summary']
    cells = [saved(one) for one in (code["setup"], code["open"], push, *checks)]

    output = nbval(tmp_path, option, cells)

    assert output.splitlines()[-1].startswith(summary)
    assert ("not met: a duplicate is not forwarded" in output) == ("failed" in summary)


def test_outputs_of_other_notebooks_are_still_compared(tmp_path: Path) -> None:
    resembles_a_lab = "def load(name): return io.open(globals()[name])"
    cells = [new_code_cell(resembles_a_lab), saved("print(1)")]

    assert "1 failed" in nbval(tmp_path, "--nbval", cells)
