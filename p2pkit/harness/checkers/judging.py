"""Judging a run: turn what properties return or raise into verdicts."""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence, Sized
from dataclasses import replace
from inspect import iscoroutine
from numbers import Number
from typing import Any

from p2pkit.cluster import Cluster
from p2pkit.cluster.backends.carrier import NodeCrashed
from p2pkit.core import Crashed, LabError, P2PError, brief
from p2pkit.core.trace import kept
from p2pkit.core.trace_losses import IncompleteTrace
from p2pkit.harness.checkers.failed_assertions import failure_of
from p2pkit.harness.checkers.none_results import meaning_of_none
from p2pkit.harness.scenarios import findings as scenarios
from p2pkit.observe.calls import Call
from p2pkit.observe.verdict import Verdict

Claim = Callable[[Any], Verdict | float | None]
"""A property: takes the `Cluster`; returns a `Verdict`, bool or number, or asserts."""

NO_STORM_CLAIM = "no message storm or timer loop"
NOT_STUCK_CLAIM = "every handler returns"
RESPONSIVE_CLAIM = "the system answers its clients"

NONE_DETAIL = "It returned None in place of True, and has no assert."

MIN_ATTEMPTS = 10
"""Minimum calls of one method, all unsuccessful, that count as unresponsive."""

SAMPLE_S = 0.05
"""Time between two checks of the invariants on real sockets."""

CONVERGENCE_MODULES = "p2pkit.observe.check", "p2pkit.observe.ring"
"""The checks of `p2pkit.check`, which compare an overlay with its converged state."""

Attempts = Counter[tuple[str, str]]
"""Numbers of calls, by method and outcome."""


def judge(claim: Claim, cluster: Cluster) -> Verdict:
    """Evaluate a property; a failed assertion or a `P2PError` means that it fails.

    Raises `LabError` if it returns something that is not clearly true or false;
    `meaning_of_none` has the rule for None.
    """
    function = getattr(claim, "func", claim)  # of a partial
    name = getattr(function, "__name__", "property").replace("_", " ").strip()
    try:
        returned: Any = claim(cluster)
    except IncompleteTrace as error:  # neither holds nor fails
        return Verdict(name, 0, 0, str(error))
    except (AssertionError, P2PError) as error:
        if "virtual time cannot be moved" in str(error):
            reason = "an invariant cannot wait, as virtual time cannot be moved in it"
            raise LabError(reason + ": list it in claims, not in always") from error
        failure = failure_of(error, {node.address: node.name for node in cluster})
        evidence = {"failure": failure, "where": failure.place} if failure else {}
        return Verdict(name, 0, 1, str(error), evidence)
    if isinstance(returned, Verdict):
        return returned
    if returned is None:
        return _judge_none(name, claim)
    if returned is cluster:  # `wait_until` returns the cluster
        return Verdict(name, 1, 1)
    if isinstance(returned, scenarios.Verdict):
        returned = returned.passed
    elif isinstance(returned, scenarios.Finding):
        returned = returned.holds
    elif getattr(returned, "shape", None) == ():  # a NumPy scalar
        returned = returned.item()
    elif isinstance(returned, Sized) and not len(returned):  # `items and len(others)`
        returned = False
    if isinstance(returned, Number) and returned == returned:
        return Verdict(name, int(bool(returned)), 1)
    reason = f"the property {name!r} returned {brief(returned)}, which is not True, "
    reason += f"False or a Verdict: {_fix_hint(returned)}"
    raise LabError(reason)


def _judge_none(name: str, claim: Claim) -> Verdict:
    meaning = meaning_of_none(claim)
    if meaning == "holds":
        return Verdict(name, 1, 1)
    if meaning == "fails":
        return Verdict(name, 0, 1, NONE_DETAIL)
    reason = f"the property {name!r} returned None, which may mean that it holds or "
    reason += "that it fails: return True or False on every path, or only assert"
    raise LabError(reason)


def judge_at_end(claim: Claim, cluster: Cluster) -> Verdict:
    """Evaluate a property, and note in a failure whether more time may repair it."""
    verdict = judge(claim, cluster)
    function = getattr(claim, "func", claim)
    is_built_in = getattr(function, "__module__", "") in CONVERGENCE_MODULES
    if not verdict and (is_built_in or hasattr(function, "is_eventual")):
        return replace(verdict, evidence={**verdict.evidence, "is_eventual": True})
    return verdict


def _fix_hint(returned: Any) -> str:
    if iscoroutine(returned):
        returned.close()  # or Python also warns that it was never awaited
        return "define it with def, not async def"
    if callable(returned):
        return "call that function with the cluster, or list it as a property itself"
    if isinstance(returned, Iterable) and not isinstance(returned, (str, bytes)):
        return "return all(...) of several results, or use assert with a message"
    return "return a comparison, or use assert"


def no_crash(cluster: Cluster, error: BaseException | None = None) -> Verdict:
    """Return whether every node ran without an unhandled exception.

    `error` is what the start raised: a node that fails in ``__init__`` has no trace.
    """
    claim = "no node crashes"
    for record in kept(cluster.trace):
        if isinstance(record.event, Crashed):
            evidence = {"where": record.event.where, "at_s": record.at_s}
            return Verdict(claim, 0, 1, record.event.sentence(record.node), evidence)
    if error is None:
        for node in cluster.run.records:
            if cluster.trace.let_go and node.crash:  # its record was dropped
                evidence = {"where": node.crash.where}
                return Verdict(claim, 0, 1, node.crash.sentence(node.name), evidence)
            if node.has_exited_unexpectedly:
                detail = (
                    f"The process of {node.name} exited, though no fault killed it."
                )
                return Verdict(claim, 0, 1, detail)
    if isinstance(error, NodeCrashed):
        failure = failure_of(error.__context__ or error, {})
        evidence = {"where": error.event.where, "at_s": 0.0, "failure": failure}
        return Verdict(claim, 0, 1, str(error), evidence)
    return Verdict(claim, 1, 1)


def count_attempts(history: Iterable[Call]) -> Attempts:
    """Count calls by method and outcome."""
    return Counter([(call.verb, call.outcome) for call in history])


def describe_no_success(attempts: Attempts, min_calls: int = 1) -> str:
    """Describe the calls that show an unresponsive system; return "" if none do.

    Those are `MIN_ATTEMPTS` calls of one method without a success, or `min_calls` calls
    in all without a success.
    """
    for verb in sorted({verb for verb, _ in attempts}):
        failed = attempts[verb, "failed"]
        unknown = attempts[verb, "unknown"]
        if not attempts[verb, "ok"] and failed + unknown >= MIN_ATTEMPTS:
            counts = f"{failed:,} failed, and {unknown:,} have an unknown outcome"
            return f"No call of {verb} succeeded: {counts}."
    if attempts.total() >= min_calls and all(kind != "ok" for _, kind in attempts):
        return "No call succeeded."
    return ""


class Invariants:
    """A monitor of properties throughout a run; it keeps each first violation.

    In virtual time it checks after every event. On real sockets `advance` samples.
    """

    def __init__(self, claims: Sequence[Claim], cluster: Cluster) -> None:
        self._claims = claims
        self._cluster = cluster
        self._verdicts: dict[int, Verdict] = {}
        self._began_s = cluster.now()
        self._is_sampled = not cluster.run.is_virtual
        self._checks = 0
        if claims and not self._is_sampled:
            carrier: Any = cluster.run.carrier
            carrier.after_event(self._check)

    def advance(self, seconds: float) -> None:
        """Advance the clock while checking the invariants."""
        cluster = self._cluster
        if not (self._claims and self._is_sampled):
            cluster.advance(seconds)
            return
        until_s = cluster.now() + seconds
        while (left_s := until_s - cluster.now()) > 0:
            self._check()
            cluster.advance(min(SAMPLE_S, left_s))

    def verdicts(self) -> list[Verdict]:
        """Check once more, and return the verdict of each property."""
        self._check()
        verdicts = list(self._verdicts.values())
        if not self._is_sampled:
            return verdicts
        detail = f"Sampled {self._checks} times; a brief violation can go unseen."
        evidence = {"samples": self._checks}
        return [
            replace(verdict, detail=detail, evidence=evidence) if verdict else verdict
            for verdict in verdicts
        ]

    def _check(self) -> None:
        self._checks += 1
        for index, claim in enumerate(self._claims):
            before = self._verdicts.get(index)
            if before is not None and before.outcome == "fails":
                continue
            with self._cluster.history._temporary_calls():
                verdict = judge(claim, self._cluster)
            if verdict.outcome == "fails":
                at_s = self._cluster.now()
                detail = verdict.detail or "the property is false."
                detail = f"At {at_s - self._began_s:.3f} s: {detail}"
                evidence = {**verdict.evidence, "at_s": at_s}
                self._verdicts[index] = replace(
                    verdict, detail=detail, evidence=evidence
                )
            elif not before or "operations" in verdict.evidence:  # of a longer history
                self._verdicts[index] = verdict
