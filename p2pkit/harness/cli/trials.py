"""`p2pkit test` runs trials; `p2pkit conform` checks a node against its wire format."""

import linecache
import runpy
import sys
from ast import literal_eval
from collections.abc import Iterator
from pathlib import Path
from traceback import format_exception
from typing import Any

from p2pkit.cli.guard import FAILED, fail, say, warn
from p2pkit.core import LabError, P2PError, parse_address
from p2pkit.harness import Nemesis, Trial
from p2pkit.harness.conformance.suites import conform
from p2pkit.harness.exhaustive import results as explorations
from p2pkit.harness.reports import evidence, replay
from p2pkit.harness.trials.results import Played
from p2pkit.protocols.registry import PROTOCOLS, canonical_name, describe, load

# Default limits, in seeds and seconds, for testing with a `Nemesis`.
SEARCH_SEEDS = 10_000
SEARCH_S = 100.0


def run_trials(
    file: Path, seeds: int | None, only: list[str] | None, stops: bool | None = None
) -> None:
    """Run many seeds of each trial; write a report for each that does not pass.

    By default only a trial with a `Nemesis` stops at its first failing seed.
    """
    failed = False
    for name, trial in _trials_of(file, only).items():
        is_search = isinstance(trial.chaos, Nemesis)
        limits: dict[str, Any] = {"stops": is_search if stops is None else stops}
        planned = seeds or trial.usual_seeds
        if is_search and seeds is None and trial.is_repeatable:
            say(f"{name}: trying up to {SEARCH_SEEDS:,} seeds, for {SEARCH_S:g} s")
            planned = SEARCH_SEEDS
            limits["within_s"] = SEARCH_S
        result = trial.seeds(planned, **limits)
        say(f"{name}: {result._replace(limits='')!r}")
        if result.tried and not result.failed and result.reached:
            say(result.coverage())
            if "faults" not in result.reached:
                say("No faults were injected: pass chaos=Nemesis() to the Trial.")
        if not result.failed and result.limits:
            say(result.limits)
        failed |= result.outcome != "holds"
        has_example = result.failed or result.unknown
        if has_example and not (played := trial.example(result)).holds:
            _report(file, name, trial, played, Path(f"{file.stem}-{name}.html"))
        if result.is_interrupted:
            raise KeyboardInterrupt
    _exit_if_failed(failed)


def _report(file: Path, name: str, trial: Trial, played: Played, page: Path) -> None:
    """Print a run that does not pass, and write its report."""
    again = evidence.replay_command(file, name, page)
    if played.wrong:
        say(f"{played!r}\n")
    try:
        evidence.save(trial, played, page, again)
    except OSError as error:  # the other trials still run
        warn(f"cannot write the report {page}: {error.strerror}")
        return
    say(f"Open {page}. To replay this run: {again}")
    if played.is_partly_shrunk:
        say(evidence.shrink_advice(again))


def shrink_report(
    file: Path, only: list[str] | None, page: Path, within_s: float
) -> None:
    """Shrink the run of a report further, and replace the report."""
    if explorations.read(page):
        fail(f"{page} is the report of a search, which is not shrunk: omit --shrink")
    case = evidence.read(page)
    (name, trial), *others = _trials_of(file, only).items()
    if others:
        fail(f"{file} defines several trials: name the one of {page} with --only")
    played = trial.play(case)
    if not played.wrong:
        fail(f"the run of {page} does not fail now: run the test without --again")
    say(f"Shrinking the run of {page} for up to {within_s:g} s.")
    _report(file, name, trial, trial.shrink(played, within_s), page)
    raise SystemExit(FAILED)


def explore_trials(file: Path, only: list[str] | None, bounds: list[str]) -> None:
    """Search each trial within the same bounds; write a page for each violation."""
    failed = False
    keywords = dict(map(_parse_bound, bounds))
    for name, trial in _trials_of(file, only).items():
        try:
            result = trial.explore(**keywords)
        except LabError as error:  # the other trials still run
            warn(f"{name}: {error}")
            failed = True
            continue
        say(f"{name}: {result!r}")
        failed |= not result
        if result.counterexample is not None:
            page = Path(f"{file.stem}-{name}.html")
            again = evidence.replay_command(file, name, page)
            try:
                explorations.save(result, page, again)
                say(f"Open {page}. To replay this run: {again}")
            except OSError as error:
                warn(f"cannot write the report {page}: {error.strerror}")
        if result.is_interrupted:
            raise KeyboardInterrupt
    _exit_if_failed(failed)


def _parse_bound(text: str) -> tuple[str, Any]:
    name, _, value = text.partition("=")
    try:
        return name.strip(), literal_eval(value.strip())
    except SyntaxError, TypeError, ValueError:
        fail(f"cannot read --bound {text}: write it like calls=3 or duplicates=False")


def replay_report(file: Path, only: list[str] | None, page: Path) -> None:
    """Replay the run stored in a report."""
    if counterexample := explorations.read(page):
        trials = list(_trials_of(file, only).values())
        *_, version = counterexample
        if version == 1:  # from before the seed chose addresses
            trials = [replay.on_port(trial) for trial in trials]
        replays = [
            explorations.replay_steps(trial, *counterexample) for trial in trials
        ]
        say("\n".join(text for _, text in replays))
        _exit_if_failed(not all(verdict for verdict, _ in replays))
        return
    case = evidence.read(page)
    addresses = replay.read_addresses(page, case)
    trials = list(_trials_of(file, only).values())
    played = [replay.replay(trial, case, addresses) for trial in trials]
    say("\n".join(map(replay.describe, played)))
    for wrong in (
        verdict for run in played for verdict in run.wrong
    ):  # scripts match this text
        say(f"Does this property hold in the replay? NO: {wrong.claim}")
    _exit_if_failed(not all(run.holds for run in played))


def run_twice(file: Path, only: list[str] | None, seeds: int = 1) -> None:
    """Run each seed in two processes, and report its first difference."""
    trials = _trials_of(file, only).values()
    verdicts = [
        evidence.check_determinism(trial, n) for trial in trials for n in range(seeds)
    ]
    say("\n".join(map(repr, verdicts)))
    _exit_if_failed(not all(verdicts))


def run_conform(protocol: str, address: str) -> None:
    """Check the node at an address against each rule of its wire format."""
    broken = kept = 0
    for finding in conform(canonical_name(protocol), parse_address(address)):
        say(str(finding))
        broken += finding.breaks
        kept += finding.rule.is_must and not finding.unlike
    say(f"The node follows {kept} of {kept + broken} mandatory rules.")
    _exit_if_failed(broken > 0)


def _exit_if_failed(failed: bool) -> None:
    if failed:
        raise SystemExit(FAILED)


def _run_file(file: Path) -> dict[str, Any]:
    """Run a file; show a traceback only from the file's own first frame on."""
    # runpy gives the module no loader. Python 3.15 would warn of that in a traceback,
    # unless the file's lines are already cached.
    linecache.getline(str(file), 1)
    try:
        return runpy.run_path(str(file))
    except P2PError, SystemExit, KeyboardInterrupt:
        raise
    except BaseException as error:  # noqa: BLE001 - the file may raise anything
        if hasattr(error, "pytrace"):  # pytest's skip or fail; it may not be installed
            fail(f"no trial of {file} ran ({type(error).__name__.lower()}): {error}")
        own = error.__traceback__
        while own and own.tb_frame.f_code.co_filename != str(file):
            own = own.tb_next
        sys.stderr.writelines(format_exception(type(error), error, own))
        raise SystemExit(FAILED) from None


def _trials_in(value: Any) -> Iterator[Trial]:
    """Yield the trials in nested collections and class attributes."""
    todo = [value]
    seen = set[int]()
    while todo:
        if isinstance(candidate := todo.pop(), Trial):
            yield candidate
        elif id(candidate) not in seen and isinstance(
            candidate, dict | list | tuple | set | type
        ):
            seen.add(id(candidate))
            items = dict(vars(candidate)) if isinstance(candidate, type) else candidate
            todo += items.values() if isinstance(items, dict) else items


def _trials_of(file: Path, only: list[str] | None) -> dict[str, Trial]:
    """Return the selected trials of a file or a registered protocol, by name."""
    variables = _variables_of(file)
    trials = {
        name: value for name, value in variables.items() if isinstance(value, Trial)
    }
    wanted = only or list(trials)
    selected = {name: trial for name, trial in trials.items() if name in wanted}
    if not only:
        _warn_of_nested_trials(variables, list(selected.values()))
    missing = [name for name in wanted if name not in trials]
    if missing or not selected:
        what = f"no trial called {missing[0]}" if missing else "no trial"
        if trials:
            fail(f"{file} defines {what}: choose from {', '.join(trials)}")
        fail(f"{file} defines {what}: write trial = Trial(Protocol, calls, claims)")
    return selected


def _variables_of(file: Path) -> dict[str, Any]:
    """Return the variables that a file defines; a protocol's name gives its trial."""
    if not file.is_file():
        if str(file) in PROTOCOLS:
            return {"trial": _registered_trial(str(file))}
        fail(f"there is no file {file}: name one that defines a p2pkit.harness.Trial")
    sys.path[:0] = [str(file.parent), str(Path.cwd())]  # as Python and pytest do
    return _run_file(file)


def _registered_trial(name: str) -> Trial:
    """Return the trial that a protocol declares, or else its built-in one."""
    from p2pkit.harness.zoo import WHOLE

    trial = load(describe(PROTOCOLS[name]).trial, "the trial") or WHOLE.get(name)
    if not isinstance(trial, Trial):
        fail(f"{name} declares no trial: name a file that defines one")
    return trial


def _warn_of_nested_trials(variables: dict[str, Any], selected: list[Trial]) -> None:
    for name, value in variables.items():
        if any(trial not in selected for trial in _trials_in(value)):
            warn(f"the trials in {name} do not run: give each a variable of its own")
