"""The jobs of a worker process: gather coverage, and try a mutant."""

import os
from functools import cache
from pathlib import Path

from tests.repository.mutants import probes
from tests.repository.mutants.plugin import Result
from tests.repository.mutants.sample import Mutant
from tests.repository.mutants.scratch import Scratch, file_of

SUITE_LIMIT_S = 3600
HANG_S = 75
"""Time for a test that hangs: pytest's timeout, and the start of pytest."""

QUICK_S = 1.0


@cache
def scratch_in(folder: Path) -> Scratch:
    return Scratch(folder / str(os.getpid()))


def cover(folder: Path, mutants: list[Mutant], tests: str) -> list[Result]:
    """Run the tests under a path, and return those that reach a mutant's line."""
    scratch = scratch_in(folder)
    with scratch.changed(probes.instrumented(scratch.root, mutants)):
        status, results = scratch.run_pytest([tests], SUITE_LIMIT_S)
    if status not in (0, 1):  # a test may fail because of the probes
        raise RuntimeError(f"pytest {tests} ended with status {status}")
    return [result for result in results if result.hits]


def passing(folder: Path, tests: list[str]) -> set[str]:
    """Return those of the tests that CI runs, and that pass without a mutant."""
    results = scratch_in(folder).run_tests(tests, SUITE_LIMIT_S)
    return {result.test for result in results if not result.has_failed}


def first_failure(folder: Path, mutant: Mutant, tests: list[str], cap_s: float) -> str:
    """Return the first of the tests that fails with the mutant, or an empty string."""
    scratch = scratch_in(folder)
    with scratch.changed({mutant.path: mutant.apply(scratch.read(mutant.path))}):
        results = scratch.run_tests(tests, 2 * cap_s + HANG_S, "-x")
    return next((result.test for result in results if result.has_failed), "")


def find_catcher(folder: Path, mutant: Mutant, tests: list[str], cap_s: float) -> str:
    """Return a test that fails twice with the mutant, and passes without it."""
    while test := first_failure(folder, mutant, tests, cap_s):
        if passing(folder, [test]) and first_failure(folder, mutant, [test], cap_s):
            return test
        tests = tests[tests.index(test) + 1 :]
    return ""


def choose_tests(mutant: Mutant, covering: list[Result], cap_s: float) -> list[str]:
    """Return the nearest and cheapest tests, as many as take about `cap_s`."""
    module = Path(mutant.path)
    mirror = Path("tests", *module.parent.parts[1:])

    def rank(result: Result) -> tuple[bool, bool, bool, float]:
        file = Path(file_of(result.test))
        is_namesake = file.stem == f"test_{module.stem}"
        is_slow = result.duration_s > QUICK_S
        return not is_namesake, file.parent != mirror, is_slow, result.duration_s

    by_file: dict[str, list[str]] = {}  # the tests of a file share its fixtures
    for result in sorted(covering, key=rank):
        if cap_s > 0:
            by_file.setdefault(file_of(result.test), []).append(result.test)
            cap_s -= result.duration_s
    return [test for tests in by_file.values() for test in tests]
