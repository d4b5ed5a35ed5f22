"""Advice that is left out where another mistake explains the failure."""

from collections.abc import Callable, Iterable, Sequence
from functools import wraps
from operator import is_

from msgspec.structs import replace

from p2pkit.classroom.labs.check import ESSENTIAL_SUFFIX, NOT_TESTED, Case, Check, Judge
from p2pkit.harness import Finding, Subject, Verdict
from p2pkit.harness.scenarios.comparison import Call, compare_calls
from p2pkit.harness.scenarios.findings import NO_ERROR

SOCKETS_ADVICE = "on sockets too, time and randomness come only from `self.ctx`"

BOOL_ADVICE = "it returns `True` or `False` in every case, and no other value"


def only_if(condition: object, reason: str, finding: Finding) -> Finding:
    """Return a finding; without its `condition`, one that earns nothing and says why.

    A node that sends nothing also sends no duplicate. That is neither a success, nor a
    failure to show with a measurement that equals the expected one.
    """
    if condition:
        return finding
    return replace(finding, share=0.0, expected=NOT_TESTED, measured=reason, hint="")


def builds_on(condition: object, reason: str, finding: Finding) -> Finding:
    """Return a finding; as not tested if it fails and its `condition` is false.

    A node that never stops also fails to stop for each rumor on its own, although it
    may count them apart. Unlike `only_if`, this never changes what a finding earns.
    """
    return finding if finding.share else only_if(condition, reason, finding)


def true_or_false(
    claim: str, calls: Sequence[Call], rule: str, weight: float = 1.0
) -> Finding:
    """Require `True` or `False` of each call: `None`, 0 and 1 are wrong results."""
    if all(bool(call.result) == call.expected for call in calls):  # she keeps `rule`
        rule = BOOL_ADVICE
    return compare_calls(claim, calls, rule, weight, same=is_)


def advice_needs(helper: Check) -> Callable[[Judge], Judge]:
    """Make a check point to that of the code it builds on, while that one fails."""

    def decorate(judge: Judge) -> Judge:
        @wraps(judge)
        def advised(subject: Subject, case: Case) -> Verdict:
            verdict = judge(subject, case)
            if not any(map(_has_advice, verdict.findings)):
                return verdict
            helper_case = Case(case.parameters, case.seed, helper.given)
            earlier = helper.examine(subject, helper_case)
            if earlier.passed:
                return verdict
            unmet = (finding.claim for finding in earlier.findings if not finding.holds)
            claim = next(unmet, helper.sentence).removesuffix(ESSENTIAL_SUFFIX)
            hint = f"pass {helper.id} first, which requires: {claim}"
            findings = (
                replace(finding, hint=hint) if _has_advice(finding) else finding
                for finding in verdict.findings
            )
            return replace(verdict, findings=tuple(findings))

        return advised

    return decorate


def first_advice_only(steps: Iterable[Finding]) -> list[Finding]:
    """Keep the advice of the first step that fails, since the next build on it."""
    findings: list[Finding] = []
    for step in steps:
        is_sequel = _has_advice(step) and not all(x.holds for x in findings)
        findings.append(replace(step, hint="") if is_sequel else step)
    return findings


def _has_advice(finding: Finding) -> bool:
    """Return whether a finding failed with a hint that is no traceback."""
    return not finding.holds and bool(finding.hint) and finding.expected != NO_ERROR
