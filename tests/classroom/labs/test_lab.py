"""In a notebook, a check shows its verdict and returns points; nothing raises."""

import threading
from typing import Any

import pytest

from p2pkit.classroom.labs import Case, Check, Lab, LabSession
from p2pkit.classroom.labs.check import earned
from p2pkit.classroom.labs.check_report import (
    CheckReport,
    NotebookPicture,
    NotReadyNotice,
    verdict_html,
)
from p2pkit.classroom.labs.lab import hidden_ticket_of, ticket_of
from p2pkit.core import LabError, Rng, Settings
from p2pkit.harness import Chart, Curve, Finding, Overlay, Run, Subject, Verdict, ask
from p2pkit.harness.scenarios import student_calls, student_code
from p2pkit.harness.scenarios.runner import empty_run


class Parameters(Settings, frozen=True, kw_only=True):
    size: int
    seed: int = 0


def draw(rng: Rng) -> Parameters:
    return Parameters(size=rng.randint(1, 1_000_000))


def equals_size(subject: Subject, case: Case) -> Verdict:
    answer = subject.value("answer")
    finding = ask("it is the size", answer == case["size"], str(case["size"]), answer)
    return Verdict((finding,), case.seed, ("T=0.000 nothing <happened>",))


def refuses(subject: Subject, case: Case) -> Verdict:
    reason = "this cannot be judged"
    raise LabError(reason)


def no_run(subject: Subject, case: Case) -> Run:
    reason = "nothing to run"
    raise LabError(reason)


def adds(subject: Subject, case: Case) -> Verdict:
    return Verdict((ask("it adds", subject.call("add", 2, 3) == 5),), case.seed)


LAB = Lab(
    "lab9_sizes",
    "How large?",
    draw,
    (
        Check(
            "1.1", "The answer is `size`", 4, "one peer", equals_size, names=("answer",)
        ),
        Check(
            "1.2",
            "It is refused",
            2,
            "cost",
            refuses,
            needs=("1.1",),
            names=("answer",),
        ),
        Check("1.3", "It adds", 3, "one peer", adds, names=("add",)),
        Check(
            "1.4", "It adds more", 0, "one peer", adds, names=("add",), needs=("1.3",)
        ),
        Check("2.1", "How large is it?", 1, "question", equals_size, names=("answer",)),
    ),
    no_run,
)


def open_lab(**names: Any) -> LabSession:
    return LabSession(LAB, names)


def own_size() -> int:
    size: int = getattr(open_lab().parameters, "size")  # noqa: B009  # of any settings
    return size


def test_check_returns_the_points() -> None:
    assert open_lab(answer=own_size()).check("1.1") == 4.0
    assert open_lab(answer=-1).check("1.1") == 0.0
    assert open_lab().check("1.1") == 0.0


def test_blocked_check_names_its_prerequisite() -> None:
    verdict = LAB.examine("1.2", open_lab()._subject, LAB.case("1.2", "generic"))

    assert "check 1.1 comes first" in verdict.stopped


def test_check_that_raises_lab_error_scores_zero() -> None:
    right = open_lab(answer=own_size())

    assert right.check("1.2") == 0.0
    assert right.grade() == 5.0


def test_score_is_the_lower_of_the_hidden_and_visible_cases() -> None:
    right = open_lab(answer=own_size())

    assert right.hidden("1.1") == 4.0
    assert right.hidden("1.1", size=-5) == 0.0
    assert open_lab(answer=-5).hidden("1.1", size=-5) == 0.0


def test_lab_run_that_cannot_start_has_an_empty_message_log() -> None:
    run = open_lab().run()

    assert run.journal.entries == empty_run().journal.entries == []


def test_unknown_check_error_lists_the_choices() -> None:
    with pytest.raises(LabError, match=r"it has 1\.1, 1\.2, 1\.3"):
        open_lab().check("7.7")


def test_partial_credit_is_given_per_property() -> None:
    half = Verdict((Finding("a", 1.0), Finding("b", 0.0)))

    assert earned(5, half) == 2.5
    assert earned(5, half, Verdict(stopped="no")) == 0.0


def test_lab_parameter_seeds_differ_per_student_and_from_the_hidden_seed() -> None:
    visible, hidden = ticket_of("ada", "secret"), hidden_ticket_of("secret")

    assert visible != hidden
    assert visible != ticket_of("grace", "secret")
    assert LAB.parameters(visible) != LAB.parameters(ticket_of("grace", "secret"))


def test_verdict_report_includes_evidence_and_escapes_html() -> None:
    verdict = equals_size(open_lab()._subject, LAB.case("1.1", "generic"))

    text, page = (
        repr(CheckReport(LAB["1.1"], verdict, 0.0)),
        verdict_html(LAB["1.1"], verdict, 0),
    )

    assert f"seed {verdict.seed}" in text
    assert "nothing <happened>" in text
    assert "&lt;happened&gt;" in page
    assert "<code>size</code>" in page


@pytest.mark.slow
def test_pictures_are_inlined_without_network_requests() -> None:
    overlay = Overlay("who <heard> it", {"n0": "heard", "n1": "not"}, (("n0", "n1"),))
    chart = Chart("what is left", "seconds", "texts", (Curve("a", ((0, 1), (1, 0))),))
    verdict = Verdict((Finding("a", 0.5),), 1, (), (overlay, chart))

    page = verdict_html(LAB["1.1"], verdict, 2.0)

    assert page.count("<img") == 2
    assert page.count("data:image/svg+xml;base64,") == 2
    assert "http" not in page
    assert page == verdict_html(LAB["1.1"], verdict, 2.0)


def test_empty_picture_is_replaced_by_a_message() -> None:
    lone = NotebookPicture(Overlay("Who heard it: 0 of 1", {"n0": "never heard"}))

    assert repr(lone) == "Nothing to show yet: Who heard it."
    assert "<img" not in lone._repr_html_()


def test_message_ends_with_exactly_one_punctuation_mark() -> None:
    asked = Verdict(stopped="does it start again?")

    assert "again?</p>" in verdict_html(LAB["1.1"], asked, 0)
    assert repr(NotReadyNotice(LabError("is a delay 0?"))) == "Not yet: is a delay 0?"
    assert repr(NotReadyNotice(LabError("not written"))) == "Not yet: not written."


def test_numeric_answer_cannot_be_brute_forced() -> None:
    names: dict[str, Any] = {}
    size, told = own_size(), []
    for guess in (-1, -2, -2, -3, size):
        names["answer"] = guess
        told.append(LabSession(LAB, names).check("2.1"))  # opened again each time

    names["answer"] = -2
    again = LabSession(LAB, names)._examine("2.1")

    assert told == [0.0] * 5
    assert again.findings
    assert LabSession(LAB, {"answer": size}, ticket="another")._examine("2.1").findings


def test_rejects_an_answer_that_uses_the_library_implementation() -> None:
    from p2pkit.protocols.kademlia.distance import distance

    def borrows(a: int, b: int) -> int:
        return distance(a, b) and a + b

    for add in (distance, borrows):
        verdict = open_lab(add=add, __name__=__name__)._examine("1.3")

        assert "from p2pkit.protocols.kademlia.distance, which this" in verdict.stopped


def test_time_without_the_processor_does_not_count(monkeypatch) -> None:
    monkeypatch.setattr(student_calls, "WATCHDOG_INTERVAL_S", 0.05)

    def descheduled() -> int:
        for _ in range(50):  # ten intervals on the clock
            threading.Event().wait(0.01)
        return 3

    with student_calls.watched():
        assert student_code.called(descheduled, "descheduled") == 3


def test_infinite_loop_is_interrupted_and_reported_with_its_source(monkeypatch) -> None:
    monkeypatch.setattr(student_calls, "WATCHDOG_INTERVAL_S", 0.05)

    def add(a: int, b: int) -> int:
        while True:
            a += b

    verdict = open_lab(add=add, __name__=__name__)._examine("1.4")

    assert verdict.stopped == "add() does not come to an end: does a loop never stop?"
    assert "a += b" in verdict.own_lines or "while True" in verdict.own_lines
    assert student_code.called(lambda: 3, "fixed") == 3
