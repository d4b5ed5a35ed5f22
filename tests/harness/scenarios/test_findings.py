"""An error that fails every property is reported once; partial credit is kept."""

from p2pkit.harness import Finding, StudentError, Verdict, apart, ask
from p2pkit.harness.scenarios.findings import told_once


def fails() -> Finding:
    reason = "bdecode() is not written yet"
    raise StudentError(reason, "in bdecode, line 2: raise NotImplementedError")


def test_error_shared_by_all_properties_is_reported_once() -> None:
    verdict = Verdict(tuple(apart(claim, fails) for claim in "abc"), seed=7)

    told = told_once(verdict)

    assert told.stopped == "bdecode() is not written yet"
    assert told.own_lines == "in bdecode, line 2: raise NotImplementedError"
    assert (told.findings, told.seed) == ((), 7)
    assert told.share == verdict.share == 0.0


def test_error_in_one_property_keeps_the_points_of_the_others() -> None:
    verdict = Verdict((apart("a", fails), apart("b", lambda: ask("b", True))))

    assert told_once(verdict) is verdict
    assert verdict.share == 0.5


def test_identical_failures_without_an_error_are_not_merged() -> None:
    verdict = Verdict((ask("a", False, "1", 2), ask("b", False, "1", 2)))

    assert told_once(verdict) is verdict
