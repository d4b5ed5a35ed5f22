"""Check that CI's tests notice one-line bugs, on scratch copies of the repository."""

import argparse
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import Executor, ProcessPoolExecutor, as_completed
from functools import partial
from pathlib import Path

import msgspec
from msgspec.structs import replace

from tests.repository import tree
from tests.repository.mutants import sample, trials
from tests.repository.mutants.plugin import Result
from tests.repository.mutants.sample import Mutant
from tests.repository.mutants.scratch import read_results

SAMPLE_SIZE = 100
PACKAGES = (
    "calls", "scenes", "cluster/control", "cluster/room", "classroom/grading",
    "classroom/cells",
)  # fmt: skip
TESTS = (
    "tests/classroom/grading", "tests/cluster/room", "tests/calls", "tests/scenes",
    "tests/classroom/cells",
    "tests/cluster/control", "tests/view/sessions", "tests/classroom/cli/test_grade.py",
    "tests/view/test_guest_view.py", "tests/attacks/test_spoofing_packets.py",
    "tests/textbook/test_copies.py",
)  # fmt: skip


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("make mutants ARGS=", description=__doc__)
    add = parser.add_argument
    add("numbers", type=int, nargs="*", help="the mutants to try; by default, all")
    add("--draw", type=int, metavar="SEED", help="replace the sample, and stop")
    add("--record", action="store_true", help="write the results into the sample")
    add("--coverage", type=Path, help="read the coverage here, or save it if missing")
    add("--cap", type=float, default=30, help="seconds of tests for each mutant")
    add("--jobs", type=int, default=2, help="how many mutants are tried at a time")
    return parser.parse_args()


def draw_sample(seed: int) -> None:
    from tests.repository.mutants.drawing import draw  # only this needs Cosmic Ray

    paths = tree.python_files(*(tree.PACKAGE / package for package in PACKAGES))
    sample.save(draw(paths, SAMPLE_SIZE, seed))


def is_present(mutant: Mutant) -> bool:
    path = tree.ROOT / mutant.path
    return path.exists() and mutant.find_line(path.read_text("utf-8")) is not None


def report(mutant: Mutant, verdict: str) -> None:
    place = f"{mutant.number:3} {mutant.path}:{mutant.line}"
    sys.stdout.write(f"{place}: {verdict}\n")
    sys.stdout.flush()


def try_known_catchers(
    pool: Executor, folder: Path, mutants: list[Mutant], options: argparse.Namespace
) -> Iterator[tuple[Mutant, str]]:
    """Yield each mutant that its recorded test still catches, with that test."""
    known = sorted({mutant.catcher for mutant in mutants if mutant.catcher})
    shares = [known[job :: options.jobs] for job in range(options.jobs)]
    usable = set[str]().union(*pool.map(partial(trials.passing, folder), shares))
    attempt = partial(trials.first_failure, folder, cap_s=options.cap)
    futures = {
        pool.submit(attempt, mutant, [mutant.catcher]): mutant
        for mutant in mutants
        if mutant.catcher in usable
    }
    for future in as_completed(futures):
        if catcher := future.result():
            yield futures[future], catcher


def coverage_of(pool: Executor, folder: Path, path: Path | None) -> list[Result]:
    if path and path.exists():
        return read_results(path)
    mutants = list(filter(is_present, sample.load()))
    parts = pool.map(partial(trials.cover, folder, mutants), TESTS)
    coverage = [result for part in parts for result in part]
    if path:
        path.write_bytes(msgspec.json.Encoder().encode_lines(coverage))
    return coverage


def try_covering_tests(
    pool: Executor, folder: Path, mutants: list[Mutant], options: argparse.Namespace
) -> Iterator[tuple[Mutant, str]]:
    """Yield each mutant that a test of its line catches, and report the others."""
    coverage = coverage_of(pool, folder, options.coverage) if mutants else []
    futures = {}
    for mutant in mutants:
        covering = [result for result in coverage if mutant.number in result.hits]
        tests = trials.choose_tests(mutant, covering, options.cap)
        future = pool.submit(trials.find_catcher, folder, mutant, tests, options.cap)
        futures[future] = mutant, f"{len(tests)} of {len(covering)} covering tests"
    for future in as_completed(futures):
        mutant, tried = futures[future]
        if catcher := future.result():
            yield mutant, catcher
        else:
            report(mutant, f"SURVIVED {tried}: {mutant.new.strip()}")


def catch(mutants: list[Mutant], options: argparse.Namespace) -> dict[int, str]:
    """Return the test that catches each mutant, by number."""
    catchers: dict[int, str] = {}
    with tempfile.TemporaryDirectory(prefix="mutants-") as name:
        folder = Path(name)
        folder.chmod(0o755)  # some tests change to another user
        pool = ProcessPoolExecutor(options.jobs)
        try:
            for attempt in try_known_catchers, try_covering_tests:
                left = [mutant for mutant in mutants if mutant.number not in catchers]
                for mutant, catcher in attempt(pool, folder, left, options):
                    catchers[mutant.number] = catcher
                    report(mutant, f"caught by {catcher}")
        finally:
            pool.shutdown(cancel_futures=True)
    return catchers


def record(tried: list[Mutant], catchers: dict[int, str]) -> None:
    mutants = {mutant.number: mutant for mutant in sample.load()}
    for mutant in tried:
        catcher = catchers.get(mutant.number, "")
        updated = replace(mutant, was_caught=bool(catcher), catcher=catcher)
        mutants[mutant.number] = updated
    sample.save(list(mutants.values()))


def main() -> int:
    options = parse_arguments()
    if options.draw is not None:
        draw_sample(options.draw)
        return 0
    mutants = sample.load()
    if options.numbers:
        mutants = [mutant for mutant in mutants if mutant.number in options.numbers]
    present = list(filter(is_present, mutants))
    tried = [mutant for mutant in present if not mutant.harmless]
    catchers = catch(tried, options)
    if options.record:
        record(tried, catchers)
    missed = [mutant for mutant in tried if mutant.number not in catchers]
    lost = [mutant.number for mutant in missed if mutant.was_caught]
    summary = {
        "mutants": len(mutants),
        "caught before": sum(mutant.was_caught for mutant in mutants),
        "caught now": len(catchers),
        "known to be harmless": len(present) - len(tried),
        "line rewritten": [
            mutant.number for mutant in mutants if mutant not in present
        ],
        "survived": [mutant.number for mutant in missed],
        "caught before and not now": lost,
    }
    for label, value in summary.items():
        sys.stdout.write(f"{label}: {value}\n")
    return 1 if lost else 0


if __name__ == "__main__":
    sys.exit(main())
