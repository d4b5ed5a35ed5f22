"""The checks of whether a trial's seeds together exercised enough to pass.

A check returns why they did not, or "". Its docstring gives the reason, and what to do.
"""

# ruff: noqa: D401

from collections import ChainMap, Counter
from collections.abc import Callable, Iterable, Mapping
from operator import attrgetter
from typing import NamedTuple

from p2pkit.cluster.backends.external import is_external
from p2pkit.cluster.injection.kinds import FAULTS
from p2pkit.harness.checkers import coverage, judging
from p2pkit.harness.checkers.judging import Attempts
from p2pkit.harness.faults.nemesis import Nemesis
from p2pkit.harness.trials.definition import Definition
from p2pkit.harness.trials.recovery import end_s
from p2pkit.harness.trials.results import Played, Seeds
from p2pkit.harness.trials.run_checks import GAP_ADVICE, GAP_CLAIM
from p2pkit.observe.calls import Operations

MIN_SUCCESS_SHARE = 0.1
"""Minimum share of successful calls, times the nodes: perhaps only a leader serves."""

MAX_CHANCE = 1e-6
"""Accepted probability that a correct protocol leaves a key unread in every seed."""


class RunSummary(NamedTuple):
    """What is kept of each run of a search."""

    seed: int
    holds: bool | None
    attempts: Attempts
    after_faults: Operations  # the calls that began when the last fault had ended
    reason: str  # why it is inconclusive
    is_storm: bool
    reached: coverage.CoverageSet
    exposure: coverage.Exposure
    keys_read: list[dict[str, bool]]  # by checker and written key: if a read succeeded


class SeedsRecord(NamedTuple):
    """The runs of a trial, and their totals."""

    trial: Definition
    runs: list[RunSummary]
    attempts: Attempts
    operations: Operations
    reached: Mapping[str, Mapping[str, int]]


def some_calls(record: SeedsRecord) -> str:
    """The workload is a dictionary, and it made no call in any seed.

    Raise ``rate_hz`` or ``lasts_s``. If you want a trial without calls, pass a client
    that yields nothing.
    """
    if record.runs and record.trial.calls and not record.attempts:
        return "The workload made no call: raise rate_hz or lasts_s."
    return ""


def shared_keys(record: SeedsRecord) -> str:
    """In no seed was the same key both written and read.

    Draw the keys from a smaller set. Check that your ``key`` function returns only the
    key, without the value.
    """
    checked = [run.keys_read for run in record.runs if run.keys_read]
    if checked and not any(map(all, checked)):
        return "No key was both written and read: draw fewer keys, or correct key=."
    return ""


def working_methods(record: SeedsRecord) -> str:
    """One of the methods never succeeded, in any seed.

    Read the errors in ``trial.play(seed).history``.
    """
    return judging.describe_no_success(record.attempts)


def aims_hit(record: SeedsRecord) -> str:
    """An ``Aim`` had no effect in any seed.

    Compare its trigger with the report's coverage, which lists what did occur.
    """
    for name, runs in record.reached.get("aims", {}).items():
        if not runs:
            return (
                f"The aim '{name}' never hit: check its trigger, its node and at_s. "
                "A fault without effect, such as a restart of a live node, is no hit."
            )
    return ""


def enough_successes(record: SeedsRecord) -> str:
    """Too few calls succeeded, even after the faults had ended.

    Read the errors, or lower ``rate_hz``. The minimum is 10% of the calls divided by
    the number of nodes, such as 2% with five nodes.
    """
    calls = record.operations
    min_share = MIN_SUCCESS_SHARE / record.trial.nodes
    # A correct lock or transaction may refuse every call while a fault lasts.
    later_ok = sum(run.after_faults.ok for run in record.runs)
    later = sum(sum(run.after_faults) for run in record.runs)
    has_recovered = later_ok > 0 and later_ok >= min_share * later
    if calls.ok < min_share * sum(calls) and not has_recovered:
        return f"Only {calls.ok:,} of {sum(calls):,} calls succeeded."
    return ""


def enough_kills(record: SeedsRecord) -> str:
    """The trial asks for crashes, but it killed no node in ten or more seeds.

    Run more seeds, or put kills into the ``plan``. If the nodes are external servers,
    each of them must be killed at least once.
    """
    trial = record.trial
    killed = {node for run in record.runs for node in run.exposure.killed}
    if len(killed) < _min_killed(trial, len(record.runs)):
        return (
            f"The trial asks for crashes, but only {len(killed)} of {trial.nodes} "
            "nodes were ever killed: run more seeds, or put kills into the plan."
        )
    return ""


def _min_killed(trial: Definition, seeds: int) -> int:
    """Return how many nodes so many seeds must have killed to pass."""
    if is_external(trial.protocol):  # few seeds must read the disk of every server
        return trial.nodes if getattr(trial.chaos, "kill", False) else 0
    fault = "kill" if isinstance(trial.chaos, Nemesis) else "tear"
    return int(getattr(trial.chaos, fault, 0) and seeds >= coverage.MIN_KILL_SEEDS)


def readable_keys(record: SeedsRecord) -> str:
    """One key was written but never read successfully, while other keys were.

    Look for a read that hangs or is refused for that key.
    """
    runs = (ChainMap(*run.keys_read) for run in record.runs)
    reads = Counter(item for run in runs for item in run.items())
    total = reads.total()
    misses = sum(n for (_, ok), n in reads.items() if not ok)
    for (key, _), n in reads.items():
        share = (misses - n + 1) / (total - n + 2)  # of other keys, by Laplace's rule
        if not reads[key, True] and len(reads) * share**n < MAX_CHANCE:
            return f"No read of the key {key} succeeded in {n:,} seeds."
    return ""


def common_gaps(record: SeedsRecord) -> str:
    """In no seed did a planned step happen, or a property have something to compare.

    Correct the plan, the property or the workload, or raise ``lasts_s``.
    """
    gaps = Counter(gap for run in record.runs for gap in run.exposure.gaps)
    for gap, seeds in gaps.items():
        if seeds == len(record.runs):
            return f"In every seed, {gap}. {GAP_ADVICE}"
    return ""


SEED_CHECKS: tuple[Callable[[SeedsRecord], str], ...] = (
    some_calls,
    shared_keys,
    working_methods,
    aims_hit,
    enough_successes,
    enough_kills,
    readable_keys,
    common_gaps,
)


def summarize(seed: int, played: Played) -> RunSummary:
    """Return what the checks need of a run."""
    undecided = [x for x in played.undecided if x.claim != GAP_CLAIM]
    holds = False if played.wrong else None if undecided else True
    faults = [step for step in played.case.steps if step.do != "call"]
    healed_s = max(map(end_s, faults), default=0.0)
    keys = (verdict.evidence.get("keys_read") for verdict in played.verdicts)
    return RunSummary(
        seed,
        holds,
        judging.count_attempts(played.history),
        Operations.of([call for call in played.history if call.began_s >= healed_s]),
        f"Seed {seed}: {undecided[0].line()}" if holds is None else "",
        played.is_storm,
        played.reached,
        played.exposure,
        [keys_read for keys_read in keys if keys_read is not None],
    )


def combine(trial: Definition, planned: int, summaries: Iterable[RunSummary]) -> Seeds:
    """Combine the results of runs; none passes if one of `SEED_CHECKS` objects."""
    runs = sorted(summaries, key=attrgetter("seed"))
    attempts: Attempts = Counter()
    for run in runs:
        attempts.update(run.attempts)
    outcomes = Counter[str]()
    for (_, outcome), count in attempts.items():
        outcomes[outcome] += count
    operations = Operations(*(outcomes[field] for field in Operations._fields))
    reached = coverage.count(trial.protocol, trial.aims, [x.reached for x in runs])
    record = SeedsRecord(trial, runs, attempts, operations, reached)

    objection = next(filter(None, (check(record) for check in SEED_CHECKS)), "")
    tried = {run.seed: None if objection and run.holds else run.holds for run in runs}
    reason = objection or next((run.reason for run in runs if run.reason), "")
    limits = _describe_limits(record)
    return Seeds(planned, tried, operations, reason, reached=reached, limits=limits)


def _describe_limits(record: SeedsRecord) -> str:
    """Say what the runs did not exercise."""
    trial = record.trial
    exposures = [run.exposure for run in record.runs]
    limits = ""
    if exposures:
        limits = coverage.describe_limits(exposures, trial.nodes, record.operations)
    faults = [FAULTS[name] for name in record.reached.get("faults", ())]
    is_aimed = isinstance(trial.chaos, Nemesis)
    injected = {x.nemesis_option if is_aimed else x.chaos_option for x in faults}
    idle = [x for x in FAULTS if getattr(trial.chaos, x, 0) and x not in injected]
    if idle:
        return f"Enabled but never injected: {', '.join(idle)}.\n{limits}"
    return limits
