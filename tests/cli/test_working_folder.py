"""Files in the current folder replace no standard module in child processes."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.sandbox import needs_sandbox

pytestmark = [pytest.mark.slow, pytest.mark.sockets]

LABS = Path(__file__).parents[2] / "labs"
MAIN = "from p2pkit.cli import main\nif __name__ == '__main__': main()"


def run(folder, code, *args):
    """Run `code` in `folder` as a script that is stored elsewhere, like `p2pkit`."""
    for name in ("queue", "signal"):
        (folder / f"{name}.py").write_text("raise SystemExit('homework')")
    (folder / "bin").mkdir()
    (folder / "bin/script.py").write_text(code)
    command = [sys.executable, "bin/script.py", *args]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert "homework" not in done.stderr
    return done.stdout


def test_jupyterlab_starts(tmp_path):
    pytest.importorskip("jupyterlab")
    output = run(tmp_path, MAIN, "lab", "--notebooks", ".", "--version")
    assert output.splitlines()[1][0].isdigit()


@needs_sandbox
def test_submissions_are_graded(tmp_path):
    (tmp_path / "in/ada").mkdir(parents=True)
    shutil.copy(LABS / "lab0_wire.ipynb", tmp_path / "in/ada")
    output = run(tmp_path, MAIN, "grade", "in", "--course", LABS, "--no-nbval")
    assert "1 graded" in output


def test_workers_start_with_an_unchanged_environment(tmp_path, monkeypatch):
    monkeypatch.delenv("PYTHONSAFEPATH", raising=False)
    code = """
from os import getenv
from p2pkit.harness.support.worker_processes import map_parallel
print(*map_parallel(getenv, ["PYTHONSAFEPATH"]), getenv("PYTHONSAFEPATH"))
"""
    assert run(tmp_path, code) == "(0, None) None\n"
