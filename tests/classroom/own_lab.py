"""Run `p2pkit` in the folder of a teacher who wrote a lab."""

import csv
import io
import os
import subprocess
import sys
from contextlib import chdir
from pathlib import Path

from typer.testing import CliRunner

from p2pkit.cli.app import app

SLUG = "lab91_ring"
CHECKS, NOTEBOOK = f"{SLUG}/checks.py", f"{SLUG}.ipynb"


def run_p2pkit(folder: Path, *words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "p2pkit", *words],
        cwd=folder,
        capture_output=True,
        text=True,
        check=False,
        env=os.environ | {"PYTHONPATH": os.getcwd()},
    )


def run(folder: Path, *words: str) -> str:
    """Return the output of a command that must succeed."""
    done = run_p2pkit(folder, *words)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


def run_here(folder: Path, *words: str) -> str:
    """Like `run`, but in this process, which saves a second of imports.

    A test cannot edit a lab's package between two such commands: it is imported once.
    """
    with chdir(folder):
        done = CliRunner().invoke(app, words, catch_exceptions=False)
    assert done.exit_code == 0, done.output
    return done.stdout + done.stderr


def rows(path: Path) -> list[dict[str, str]]:
    return list(csv.DictReader(io.StringIO(path.read_text("utf-8"))))
