"""Each lecture runs with its checks and its folded solutions.

This takes minutes, so pytest collects the file only when it is named: `make test` runs
the first lecture, `make course` the others, `make thorough` all with four more seeds
and with each cell run twice, and with the worker processes of an interactive run.
"""

import shlex
import subprocess
import sys

import nbformat
import pytest
from nbclient import NotebookClient

from tests.notebooks.lectures import (
    LECTURES,
    OTHER_SEEDS,
    ROOT,
    STORED_SEED,
    is_check,
    read,
    under_test,
)
from tests.support.sizes import essential, slow

NBVAL = ["--nbval-lax", "--nbval-current-env", "--nbval-cell-timeout=240"]
NBVAL += ["-o", f"pythonpath={shlex.quote(str(ROOT))}"]
NBVAL += ["-p", "tests.support.kernel_transport"]
FIRST, *OTHERS = LECTURES

FORCE_WORKERS = """
from p2pkit.classroom import experiments as _experiments
_experiments.MIN_PARALLEL_S = -1
_experiments._is_interactive = lambda: True
"""
"""Code after which `each` uses workers for all work that can be pickled."""

NO_FALLBACK = "_experiments._can_pickle = lambda *_: True"
"""Code after which work that cannot be pickled raises an error."""

NEED_FALLBACK = {"12_flooding"}  # its searches share one running overlay

pytestmark = pytest.mark.timeout(900)


def run_module(*arguments, cwd):
    command = [sys.executable, "-m", *arguments]
    run = subprocess.run(command, cwd=cwd, capture_output=True, text=True)
    if run.returncode:
        pytest.fail(run.stdout + run.stderr, pytrace=False)


@pytest.mark.parametrize(
    "lecture", [essential(FIRST), *map(slow, OTHERS)], ids=lambda one: one.stem
)
def test_lecture_runs(lecture):
    """The executed lecture stays in build/, where `make docs` finds it."""
    run_module("docs.book.execute", lecture, cwd=ROOT)


@pytest.mark.thorough
@pytest.mark.parametrize("seed", OTHER_SEEDS, ids="seed{}".format)
@pytest.mark.parametrize("lecture", LECTURES, ids=lambda one: one.stem)
def test_lecture_runs_with_another_seed(lecture, seed, tmp_path):
    nbformat.write(under_test(lecture, seed), tmp_path / lecture.name)

    run_module("pytest", "-q", "--color=no", *NBVAL, lecture.name, cwd=tmp_path)


@pytest.mark.thorough
@pytest.mark.parametrize("lecture", LECTURES, ids=lambda one: one.stem)
def test_each_cell_can_run_twice(lecture, tmp_path):
    code = [one for one in read(lecture).cells if one.cell_type == "code"]
    twice = [one.source for one in code if not is_check(one) for _ in range(2)]
    book = nbformat.v4.new_notebook(cells=[*map(nbformat.v4.new_code_cell, twice)])

    NotebookClient(book, timeout=480).execute(cwd=tmp_path)


@pytest.mark.thorough
@pytest.mark.parametrize("lecture", LECTURES, ids=lambda one: one.stem)
def test_lecture_runs_with_worker_processes(lecture, tmp_path):
    book = under_test(lecture, STORED_SEED)
    force = FORCE_WORKERS + ("" if lecture.stem in NEED_FALLBACK else NO_FALLBACK)
    book.cells.insert(0, nbformat.v4.new_code_cell(force))

    NotebookClient(book, timeout=480).execute(cwd=tmp_path)
