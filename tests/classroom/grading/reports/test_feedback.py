"""The feedback page explains the result without revealing hidden cases."""

import re
from dataclasses import replace

import pytest

from p2pkit.classroom.grading.gradebook import Entry, Grade
from p2pkit.classroom.grading.reports.feedback import (
    MAX_PICTURES,
    feedback_html,
    summary,
)
from p2pkit.classroom.grading.results import CaseResult, CheckResult, Record, Result
from p2pkit.classroom.labs._advice import only_if
from p2pkit.classroom.labs.check import Check, skip_verdict
from p2pkit.classroom.labs.lab import Lab, find
from p2pkit.harness import Chart, Curve, Finding, Overlay, Verdict, apart
from p2pkit.harness.scenarios.student_errors import StudentError

pytestmark = pytest.mark.usefixtures("one_processor")


SECRET = "seed 8461"
PASSED = Verdict((Finding("it gives", 1.0),))
FAILED = Verdict((Finding("it rewards", 0.0, "three", "two", "rank them"),))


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
    assert "120 stations" not in page


def text_on(lab: Lab, *checks: CheckResult) -> str:
    """Return the text of a feedback page's part on the last check."""
    page = feedback_html(lab, Result("ada", lab.slug, "", 0, 0, checks))
    return re.sub("<[^>]+>", "", page.partition(f'id="check-{checks[-1].id}"')[2])


def graded(check_id: str, visible: Verdict, hidden: Verdict, **given) -> CheckResult:
    cases = CaseResult(False, 1, {}, visible), CaseResult(True, 8461, given, hidden)
    return CheckResult(check_id, "", "correctness", 9.0, 0.0, cases)


def test_names_the_settings_of_a_failed_hidden_case_but_not_its_data() -> None:
    lab = find("lab8_swarm")

    text = text_on(lab, graded("3.1", PASSED, FAILED, word="sesame", tries=7))

    assert "slots = 4 instead of 3" in text
    assert "tries = 7" in text
    assert "word" in text
    assert "sesame" not in text
    assert "8461" not in text
    assert "seed =" not in text


def test_an_untested_rule_is_not_reported_as_failed() -> None:
    untested = only_if(False, SECRET, Finding("it stops", 1.0))
    check = graded("3.1", PASSED, Verdict((untested, *FAILED.findings)))

    text = text_on(find("lab8_swarm"), check)

    assert check.failures == ["not met: it rewards", "not tested: it stops"]
    assert "? not tested: it stops" in text
    assert "0% met: it rewards" in text
    assert "met: it stops" not in text
    assert SECRET not in text


def test_hidden_values_of_a_teachers_lab_stay_hidden() -> None:
    own = Check("1.1", "it counts", 9, "one peer", fail, {"key": 3, "runs": 2})
    lab = replace(find("lab8_swarm"), checks=(own,))

    text = text_on(lab, graded("1.1", PASSED, FAILED, key=5577, runs=2))

    assert "key" in text
    assert "5577" not in text
    assert "runs" not in text


def test_check_without_its_prerequisite_names_only_the_one_that_failed() -> None:
    first = Check("1.1", "Taker takes", 9, "one peer", fail)
    second = Check("1.2", "Picker picks", 9, "one peer", fail, needs=("1.1",))
    third = Check("1.3", "Trader trades", 9, "one peer", fail, needs=("1.2",))
    lab = replace(find("lab8_swarm"), checks=(first, second, third))
    skipped = lab._skipped(third, {"1.1": 0, "1.2": 0}, 0)
    partly = Verdict((*PASSED.findings, *FAILED.findings))

    text = text_on(
        lab,
        graded("1.1", PASSED, FAILED),
        graded("1.2", PASSED, skipped),
        graded("1.3", partly, skipped),
    )

    assert "check 1.1 comes first" in skipped.stopped
    assert text.strip().splitlines()[1:] == [
        "No points: this check builds on check 1.1, which earned nothing."
    ]


def test_failure_begins_with_the_measurement() -> None:
    text = text_on(find("lab8_swarm"), graded("3.1", FAILED, FAILED))

    assert "measured: twoexpected: threerule: rank them" in text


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


def test_checks_after_one_that_the_lab_lost_keep_their_explanation() -> None:
    lost = CheckResult("9.9", "it is gone", "cost", 6.0, 6.0)

    text = text_on(find("lab8_swarm"), lost, graded("3.1", FAILED, FAILED))

    assert "rank them" in text


def test_a_picture_that_cannot_be_drawn_is_left_out() -> None:
    picture = Overlay("the swarm", {"n00": "seeder"}, (("n00", "no such node"),))
    verdict = Verdict(FAILED.findings, pictures=(picture,))

    text = text_on(find("lab8_swarm"), graded("3.1", verdict, FAILED))

    assert "rank them" in text


def test_the_page_has_the_teachers_comments() -> None:
    lab = find("lab0_wire")
    result = Result("ada", lab.slug, "", 30, 0)
    entry = Entry(Record("", result))

    commented = Grade(entry, result, comments=("See me about 2.1",))

    assert "<li>See me about 2.1</li>" in feedback_html(lab, result, grade=commented)
    assert "Comments" not in feedback_html(lab, result, grade=Grade(entry, result))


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
        "Not run, since an earlier check failed: 2.2, 2.3.",
    ]


def test_a_stored_doubt_that_withheld_a_grade_is_not_shown_to_the_student() -> None:
    doubt = "check 1.1 (checks.py, line 6) passes any list"
    result = Result("ada", "lab0_wire", "", 100, refused=doubt, doubts={"1.1": doubt})

    text = " ".join(summary(Grade(Entry(Record("", result)), result)))

    assert "withheld" in text
    assert "checks.py" not in text
