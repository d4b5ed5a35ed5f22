"""Each lecture runs under nbval, with its checks and its folded solutions.

This takes minutes, so pytest collects the file only when it is named: `make test` runs
the first lectures, `make course` the others, `make thorough` all with four more seeds.
"""

import subprocess
import sys

import nbformat
import pytest

from tests.notebooks.lectures import LECTURES, OTHER_SEEDS, STORED_SEED, under_test

NBVAL = ["--nbval-lax", "--nbval-current-env", "--nbval-cell-timeout=240"]
SEEDS = [
    STORED_SEED,
    *(pytest.param(seed, marks=pytest.mark.thorough) for seed in OTHER_SEEDS),
]


@pytest.mark.timeout(900)
@pytest.mark.parametrize("seed", SEEDS, ids="seed{}".format)
@pytest.mark.parametrize("lecture", LECTURES, ids=lambda one: one.stem)
def test_lecture_runs(lecture, seed, tmp_path):
    nbformat.write(under_test(lecture, seed), tmp_path / lecture.name)

    run = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "--color=no", *NBVAL, lecture.name],
        cwd=tmp_path,
        capture_output=True,
        text=True,
    )

    if run.returncode:
        pytest.fail(run.stdout + run.stderr, pytrace=False)
