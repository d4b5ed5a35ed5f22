"""The runs and verdicts that the checks of several labs have in common."""

from collections.abc import Callable, Iterable
from dataclasses import astuple, replace
from functools import wraps
from typing import Any

from msgspec import structs

from p2pkit import harness
from p2pkit.classroom.labs.case_parameters import other_parameters
from p2pkit.classroom.labs.check import Case, Judge
from p2pkit.classroom.labs.lab import loaded_lab
from p2pkit.core import Settings
from p2pkit.core.value_text import counted
from p2pkit.harness import Finding, Picture, Rate, Run, Scenario, Subject, Verdict
from p2pkit.harness.scenarios.runner import StopCondition


def resized(case: Case, nodes: int) -> Case:
    """Return the same case with another number of nodes."""
    return replace(case, given={**case.given, "nodes": nodes})


def configured[S: Settings](config: S, case: Case) -> S:
    """Return node settings with those that a case gives, such as a second timeout."""
    names = case.given.keys() & config.__struct_fields__
    return structs.replace(config, **{name: case[name] for name in names})


def also_visible(what: str, **given: Any) -> Callable[[Judge], Judge]:
    """Make a check's visible case run again with `given`, and count the weaker result.

    `what` describes the second run in its findings.
    """

    def decorate(judge: Judge) -> Judge:
        @wraps(judge)
        def both(subject: Subject, case: Case) -> Verdict:
            first = judge(subject, case)
            if case.hidden or first.share == 0:
                return first
            second = judge(subject, replace(case, given={**case.given, **given}))
            if second.share >= first.share:
                return first
            findings = tuple(
                structs.replace(finding, claim=f"{what}: {finding.claim}")
                for finding in second.findings
            )
            return structs.replace(second, findings=findings)

        return both

    return decorate


def also_highest(what: str, slug: str, **given: Any) -> Callable[[Judge], Judge]:
    """Like `also_visible`, with the highest parameters of the lab `slug`.

    As in a hidden case, `lab.parameters` follows, so code may read a size from it.
    """

    def decorate(judge: Judge) -> Judge:
        @wraps(judge)
        def with_parameters(subject: Subject, case: Case) -> Verdict:
            if "is_highest" not in case.given:
                return judge(subject, case)
            lab = loaded_lab(slug)
            _, ticket = lab._extremes
            highest = replace(case, parameters=lab.parameters(ticket))
            with other_parameters(ticket):
                return judge(subject, highest)

        return also_visible(what, is_highest=True, **given)(with_parameters)

    return decorate


def play_each(
    protocol: type[Any],
    case: Case,
    scenario_of: Callable[[Case, int], Scenario],
    until: StopCondition | None = None,
) -> list[Run]:
    """Play the scenario of each of a case's seeds."""
    seeds = harness.seeds_of(case.seed, case["runs"])
    return [harness.play_whole(protocol, scenario_of(case, x), until) for x in seeds]


class _Runs(Rate):
    """A rate whose text says why fewer runs were made than planned."""

    def __str__(self) -> str:
        skipped = self.planned - self.trials
        if self.is_enough or not skipped:
            return f"{self.successes} of {counted(self.trials, 'run')}"
        failures = self.trials - self.successes
        failed = f"{failures} of the first {self.trials} runs"
        if self.trials == 1:
            failed = "the first run"
        return f"{failed} failed, so the check skipped the other {skipped}"


def success_rate[T](
    case: Case, attempt: Callable[[int], T], succeeded: Callable[[T], bool],
    odds: float = 0.5,  # the minimum success probability of an attempt
) -> tuple[Rate, list[T]]:  # fmt: skip
    """Try a case's seeds as `try_often` does; return the rate and each result."""
    results: list[T] = []

    def trial(seed: int) -> bool:
        results.append(attempt(seed))
        return succeeded(results[-1])

    seeds = harness.seeds_of(case.seed, case["runs"])
    return _Runs(*astuple(harness.try_often(trial, seeds, odds))), results


def on_sockets(protocol: type[Any], scenario: Scenario, until: StopCondition) -> Run:
    """Play a scenario on real sockets; raise if the student's code failed in it."""
    run = harness.play_on_sockets(protocol, scenario, until)
    harness.require_whole(run)
    return run


def verdict_on(run: Run, findings: Iterable[Finding], *pictures: Picture) -> Verdict:
    """Return a verdict that shows the seed and the last events of a run."""
    return Verdict(
        tuple(findings),
        run.scenario.seed,
        run.last_events(),
        pictures,
        can_trace=run._protocol is not None,
    )
