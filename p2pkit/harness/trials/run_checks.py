"""The checks of each run of a trial, besides its own properties.

A check reads a `RunRecord` and yields the verdicts that keep the run from passing. Its
docstring gives the reason, and what to do.
"""

# ruff: noqa: D401

import sys
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import replace
from math import inf

from p2pkit.harness.checkers import coverage, false_passes, judging, shared_variables
from p2pkit.harness.support import asyncio_programs
from p2pkit.harness.trials import recovery
from p2pkit.harness.trials.run_record import RunRecord
from p2pkit.observe.verdict import Verdict

LIVE_CLAIM = "the nodes keep answering"
GAP_CLAIM = "the trial tests what it states"
GAP_ADVICE = "Correct the plan, the property or the workload, or raise lasts_s."


def _inconclusive(claim: str, detail: str) -> Verdict:
    return Verdict(claim, 0, 0, detail)


def _is_clean(record: RunRecord) -> bool:
    """Return whether the run came to its end, and its properties hold."""
    return all(record.properties) and record.runaway is None


def describe_no_success(record: RunRecord) -> str:
    """Say which calls never succeeded, not in the probes either; "" if too few."""
    min_calls = judging.MIN_ATTEMPTS if record.faults else 1  # they may hit a few
    attempts = record.attempts
    if record.probes.late_methods:
        attempts = attempts + Counter((x, "ok") for x in record.probes.late_methods)
    return judging.describe_no_success(attempts, min_calls)


def responsiveness(record: RunRecord) -> Iterator[Verdict]:
    """No call succeeded, or a method failed each time in ten or more calls.

    Read the errors in ``trial.play(seed).history``.
    """
    if _is_clean(record) and (detail := describe_no_success(record)):
        yield _inconclusive(judging.RESPONSIVE_CLAIM, detail)


def complete_trace(record: RunRecord) -> Iterator[Verdict]:
    """The trace reached its limit and dropped events, so a check may have missed some.

    Pass a larger ``trace_limit``.
    """
    if record.dropped_events:
        detail = (
            f"{record.dropped_events:,} events were dropped, so a check that reads it "
            "may be wrong. Pass a larger trace_limit=, use a shorter run, or emit "
            "fewer events."
        )
        yield _inconclusive("the trace is complete", detail)


def protocol_state(record: RunRecord) -> Iterator[Verdict]:
    """A property read ``node.state``, which only says whether the node is running.

    To read your protocol's own attribute of that name, write
    ``node.inspect()["state"]``.
    """
    if record.state_reads.is_mistaken:
        yield _inconclusive("the protocol's state is read", record.state_reads.advice)


def recovers(record: RunRecord) -> Iterator[Verdict]:
    """A node that must serve after the last fault did not, or was never called.

    If it did not serve, the run fails. If it was never called, the run is inconclusive.
    See Recovery, below.
    """
    for unserved in record.probes.unserved:
        where = (
            "" if unserved.node is None else f" on {record.cluster[unserved.node].name}"
        )
        if unserved.is_failure:
            last = unserved.calls[-1]
            when = "after it" if record.faults else "of a run without faults"
            detail = (
                f"None of {len(unserved.calls):,} calls of {unserved.verb}{where} "
                f"succeeded in the {unserved.waited_s:.0f} s {when}. "
                f"The last: {last.said()} ({last.result or 'no answer'}). If that is "
                "intended, name the nodes that must serve with recovers=, or pass "
                "recovers=False to the Trial."
            )
            yield Verdict(recovery.CLAIM, 0, 1, detail)
            return
        if not isinstance(record.trial.recovers, bool):  # it names who must serve
            detail = (
                f"The clients stopped calling {unserved.verb}{where}. Keep them "
                "calling, or name only the other methods in recovers={...}."
            )
            yield _inconclusive(recovery.CLAIM, detail)


def recovery_violations(record: RunRecord) -> Iterator[Verdict]:
    """An invariant or a client failed during the further calls that check recovery.

    These calls ignore ``rate_hz``, and may start a client anew. If the trial does not
    allow for that, pass ``recovers=False``.
    """
    probes = record.probes
    phase = "This happened in the further calls that check recovery"
    advice = "If the trial does not allow for them, pass recovers=False to the Trial."
    for verdict in probes.broken_invariants:
        yield replace(verdict, detail=f"{verdict.detail}\n{phase}. {advice}")
    for error in probes.client_errors[:1]:
        detail = f"A client raised {error!r}. {phase}. {advice}"
        yield Verdict(
            "the clients succeed", 0, int(bool(probes.client_assertions)), detail
        )


def deadlock(record: RunRecord) -> Iterator[Verdict]:
    """A node stopped answering a method that it had served, though no fault occurred.

    Look for a deadlock. If the silence is intended, pass ``recovers=False``.
    """
    for silent in record.probes.silent:
        if silent.is_probed and silent.node is not None:
            detail = (
                f"{record.cluster[silent.node].name} served {silent.verb}, and then "
                f"answered none of {len(silent.calls):,} calls in "
                f"{silent.waited_s:.0f} s, without a fault. "
                f"The first: {silent.calls[0].said()}. If it is no deadlock, pass "
                "recovers=False to the Trial."
            )
            yield _inconclusive(LIVE_CLAIM, detail)
            return


def baseline(record: RunRecord) -> Iterator[Verdict]:
    """Even without faults, seed 0 has a crash, a message storm or a deadlock.

    A crash or a storm fails the run. Run seed 0 without the trial's faults, and fix
    that first.
    """
    if not (record.faults and record.trial.recovers and _is_clean(record)):
        return
    # If a node hangs without faults, the recovery check assumes that it is no server.
    for verdict in record.baseline.undecided:
        if verdict.claim == LIVE_CLAIM and not record.probes.silent:
            yield replace(verdict, detail=f"In another run, {verdict.detail}")
    for verdict in record.baseline.wrong:
        detail = f"Seed 0 fails without faults: {verdict.detail}"
        yield Verdict(verdict.claim, 0, 1, detail)


def asserts_enabled(_: RunRecord) -> Iterator[Verdict]:
    """Python skips ``assert`` statements.

    Unset ``PYTHONOPTIMIZE``, and do not pass ``-O``.
    """
    if sys.flags.optimize:
        detail = "Python skips every assert: unset PYTHONOPTIMIZE, and do not pass -O."
        yield _inconclusive("asserts are checked", detail)


def dead_tasks(record: RunRecord) -> Iterator[Verdict]:
    """An asyncio task ended with an error that no fault explains.

    Fix the error. If it is intended, name its exact class in ``expected_errors``.
    """
    protocol = record.trial.protocol
    if not asyncio_programs.is_asyncio(protocol):
        return
    cluster = record.cluster
    errors = false_passes.task_errors(cluster.trace)
    calm_until_s = record.began_s + (record.faults[0].at_s if record.faults else inf)
    nodes = len(cluster.run.records)
    dead = list(false_passes.dead_tasks(protocol, errors, nodes, calm_until_s))
    # A fault does not excuse a task that also dies without one.
    undecided = record.baseline.undecided
    yield from dead or (x for x in undecided for name in errors if name in x.detail)


def own_state(record: RunRecord) -> Iterator[Verdict]:
    """A class attribute, global variable, closure or default argument has changed.

    Or one node wrote a file that another read. Keep the state on ``self`` instead. If
    the test shares it on purpose, pass its name in ``accept_shared``.
    """
    yield from shared_variables.changes(
        record.trial.protocol,
        record.cluster.run.changed_settings(),
        record.shared_before,
        record.trial.accept_shared,
    )
    yield from record.files.verdicts(record.trial.accept_shared)


RUN_CHECKS: tuple[Callable[[RunRecord], Iterator[Verdict]], ...] = (
    responsiveness,
    complete_trace,
    protocol_state,
    recovers,
    recovery_violations,
    deadlock,
    baseline,
    asserts_enabled,
    dead_tasks,
    own_state,
)


def find_gaps(record: RunRecord) -> Iterator[str]:
    """Yield the planned steps that did not happen, and the checks that saw nothing."""
    for step in record.trial.plan:
        if step.at_s > record.ends_s:
            yield f"the run ended before '{step}'"
    yield from coverage.describe_idle(record.trial.plan, record.faults, record.struck)
    yield from filter(
        None, (verdict.evidence.get("gap") for verdict in record.properties)
    )


def gap_verdict(gap: str) -> Verdict:
    """Return the verdict on a run with a gap, which other seeds may close."""
    return _inconclusive(GAP_CLAIM, f"In this run, {gap}. {GAP_ADVICE}")


def caveats(record: RunRecord) -> Iterator[str]:
    """Yield what a pass does not cover; each text follows "In 3 of 5 seeds, "."""
    if record.has_failed_rejoin:
        yield "a node's bootstrap failed after a restart"
    trial = record.trial
    has_waiting_calls = trial.client is not None or not trial.is_repeatable
    if trial.patience_s != 1.0 and not has_waiting_calls:
        yield "patience_s had no effect, as only generator clients wait"
    yield from _recovery_caveats(record)


def _recovery_caveats(record: RunRecord) -> Iterator[str]:
    probes = record.probes
    if probes.skipped:
        yield f"recovery was not checked, as {probes.skipped}"
    for verb in probes.late_methods:
        yield f"{verb} succeeded only in further calls after the run"
    for unserved in probes.unserved:
        unchecked = f"recovery was not checked for {unserved.verb}"
        if not unserved.is_due:
            yield f"{unchecked}, as it may fail without faults"
        elif not unserved.is_probed:
            yield f"{unchecked}, as clients stopped calling it"
