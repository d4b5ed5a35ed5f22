"""The feedback page explains the result without revealing hidden cases."""

from __future__ import annotations

import pytest

from p2pkit.classroom.grading.feedback import MAX_PICTURES, feedback_html, summary
from p2pkit.classroom.grading.gradebook import Entry, Grade
from p2pkit.classroom.grading.results import CaseResult, CheckResult, Record, Result
from p2pkit.classroom.labs.lab import find, skip_verdict
from p2pkit.harness import Chart, Curve, Finding, Verdict, apart
from p2pkit.harness.scenarios.student_errors import StudentError

pytestmark = pytest.mark.usefixtures("one_processor")


SECRET = "seed 8461"


def fail() -> Finding:
    raise StudentError(SECRET, SECRET)


def test_student_output_from_hidden_cases_is_not_shown() -> None:
    lab = find("lab1_gossip")
    claim = "exactly the nodes that received the rumor"
    said = Finding(claim, 0.5, "120 stations", SECRET, "ask the journal")
    verdicts = [
        Verdict((said, apart("a crowd is no problem", fail))),
        Verdict(stopped=SECRET, own_lines=SECRET, events=(SECRET,)),
    ]
    cases = [CaseResult(True, 8461, {"nodes": 120}, one) for one in verdicts]
    check = CheckResult("1.3", "it spreads", "correctness", 9.0, 4.5, tuple(cases))

    page = feedback_html(lab, Result("ada", lab.slug, "", 9.0, 4.5, (check,)))

    assert claim in page
    assert "ask the journal" in page
    assert "8461" not in page
    assert "120" not in page


@pytest.mark.slow
def test_number_and_size_of_rendered_charts_are_limited() -> None:
    line = Curve("yours", ((0.0, 0.0), (1.0, 1.0)))
    plain = Chart("what it cost", "s", "bytes", (line,))
    wordy = Chart("x" * 500_000, "s", "bytes", (line,))
    verdict = Verdict((Finding("it is cheap", 1.0),), pictures=(wordy, *[plain] * 200))
    case = CaseResult(False, 1, {}, verdict)
    check = CheckResult("1.4", "it is cheap", "cost", 6.0, 6.0, (case,))

    page = feedback_html(
        find("lab1_gossip"), Result("ada", "lab1_gossip", "", 6.0, 6.0, (check,))
    )

    assert page.count("<img") == MAX_PICTURES - 1


def test_a_stored_result_may_have_a_check_that_the_lab_lost() -> None:
    lab, check = find("lab1_gossip"), CheckResult("9.9", "it is gone", "cost", 6.0, 6.0)

    assert "it is gone" in feedback_html(
        lab, Result("ada", lab.slug, "", 6, 6, (check,))
    )


def test_summary_names_the_skipped_checks_once() -> None:
    failed = Verdict(seed=1, stopped="Pinger is not written yet")
    skipped = skip_verdict(find("lab0_wire")["2.1"], 1)
    checks = tuple(
        CheckResult(check_id, "", "", 10, 0, (CaseResult(False, 1, {}, verdict),))
        for check_id, verdict in {"2.1": failed, "2.2": skipped, "2.3": skipped}.items()
    )
    result = Result("ada", "lab0_wire", "", 30, 0, checks)

    assert summary(Grade(Entry(Record("", result)), result)) == [
        "0 of 30 points.",
        "Check 2.1: 0 of 10 (Pinger is not written yet).",
        "Not run, since an earlier check earned nothing: 2.2, 2.3.",
    ]
