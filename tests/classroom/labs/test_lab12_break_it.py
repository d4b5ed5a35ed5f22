"""Lab 12: its planted bugs, its plans, and a solution of another design."""

import re
from math import inf
from pathlib import Path
from typing import Any

import pytest

from p2pkit.classroom.lab_files import Course, export
from p2pkit.classroom.lab_files.release import run_in_process
from p2pkit.classroom.lab_files.verify import points_of, valid_cases
from p2pkit.classroom.labs.check_report import CheckReport
from p2pkit.classroom.labs.lab12_break_it import LAB, Store, run_plan
from p2pkit.classroom.labs.lab12_break_it.systems import BUGS, lineup, systems_of
from p2pkit.core import LabError
from p2pkit.harness import LocalSubject

COURSE = Course(Path(__file__).parents[3] / "labs")
SECOND = COURSE.source_path(LAB.slug).with_name("second_solution.txt")


def solved(more: str = "") -> LocalSubject:
    names: dict[str, Any] = {"__name__": "__lab__"}
    *code, answers = export(COURSE.source(LAB.slug))
    assert run_in_process(code, names) == []
    exec(more, names)
    assert run_in_process([answers], names) == []
    return LocalSubject(names, LAB.all_closed)


@pytest.mark.thorough
def test_solution_of_another_design_earns_every_point() -> None:
    subject = solved(SECOND.read_text("utf-8"))
    hidden = valid_cases(COURSE.source(LAB.slug), LAB)

    earned = {x.id: points_of(LAB, x, subject, "", hidden[x.id]) for x in LAB}

    assert earned == {one.id: one.points for one in LAB}


def test_students_miss_the_same_bugs_under_their_own_names() -> None:
    subject = solved("store_plans = lambda plans=store_plans(): plans[1:]")
    missed = {}
    for ticket in "abcd":
        verdict = LAB["1.2"].examine(subject, LAB.case("1.2", ticket))
        claims = " ".join(x.claim for x in verdict.findings if not x.holds)
        systems = lineup("store", LAB.parameters(ticket).seed)
        missed[claims] = frozenset(systems[x].bug for x in systems if x in claims)

    assert set(missed.values()) == {frozenset({"recounts", "gives up"})}
    assert len(missed) > 1


@pytest.mark.parametrize(
    ("family", "check", "chosen", "share"),
    [
        ("store", "1.2", ":0", 0),
        ("store", "1.2", "1:", 0.75),
        ("store", "1.2", ":2", 1),  # without a restart
        ("broadcast", "2.2", ":1", 0.5),
        ("broadcast", "2.2", ":2", 0.75),
        ("broadcast", "2.2", "1:", 1),  # without a backlog
    ],
)
def test_any_four_bugs_earn_all_points(
    family: str, check: str, chosen: str, share: float
) -> None:
    subject = solved(f"{family}_plans = lambda plans={family}_plans(): plans[{chosen}]")

    verdict = LAB[check].examine(subject, LAB.case(check, "generic"))

    assert verdict.share == pytest.approx(share)


@pytest.mark.parametrize(("family", "check"), [("store", "1.2"), ("broadcast", "2.2")])
def test_solution_catches_every_bug(family: str, check: str) -> None:
    verdict = LAB[check].examine(solved(), LAB.case(check, "generic"))

    *bugs, same_plans = verdict.findings
    assert [x.holds for x in bugs] == [True] * len(BUGS[family])
    assert same_plans.holds


@pytest.mark.parametrize(
    ("family", "check", "most"), [("store", "1.2", 6), ("broadcast", "2.2", 10)]
)
def test_rejects_a_plan_beyond_the_budget(family: str, check: str, most: int) -> None:
    names = {
        f"{family}_plans": lambda: [[], [("restart", 0, 0)] * (most + 1)],
        f"{family}_ok": lambda *_: True,
    }

    verdict = LAB[check].examine(LocalSubject(names), LAB.case(check, "generic"))

    assert f"at most {most} steps" in verdict.stopped


def test_knowing_which_stores_are_faulty_earns_nothing_without_a_violation() -> None:
    case = LAB.case("1.2", "generic")
    answers = iter(not x.bug for x in systems_of("store"))
    names = {
        "store_plans": lambda: [[("write", 0, 0), ("read", 1, 1)]],
        "store_ok": lambda history: next(answers),
    }

    verdict = LAB["1.2"].examine(LocalSubject(names), case)

    assert verdict.share == 0
    assert [one.claim for one in verdict.findings] == ["no false alarm"]


@pytest.mark.parametrize(
    "step",
    [
        ("read", 1, 5), ("read", -1, 0), ("read", 9, 0), ("read", float("nan"), 0),
        ("write", 1, 0, 7), ("broadcast", 1, 0), ("cut", 2, 1, [0], [1]),
        ("cut", 1, 2, [0], [0, 1]), ("cut", 1, 2, [], [1]), ("cut", 1, 2, [0]), (), 3,
    ],
)  # fmt: skip
def test_rejects_an_invalid_step_and_names_it(step: Any) -> None:
    with pytest.raises(LabError, match=r"step 2 of a plan, .* is invalid"):
        run_plan(LAB.parameters("generic"), "store A", [("read", 0, 0), step])


@pytest.mark.parametrize(
    ("system", "steps", "message"),
    [("store H", 1, "no system 'store H'"), ("store A", 51, "at most 50 steps")],
)
def test_rejects_an_unknown_system_and_a_long_plan(
    system: str, steps: int, message: str
) -> None:
    with pytest.raises(LabError, match=message):
        run_plan(LAB.parameters("generic"), system, [("read", 0, 0)] * steps)


@pytest.mark.slow
@pytest.mark.parametrize(("initial_s", "share"), [(-1, 1), (0, 0)])
def test_initial_value_precedes_a_write_at_time_zero(
    initial_s: int, share: int
) -> None:
    cell = next(x for x in COURSE.source(LAB.slug).cells if "def store_ok" in x.source)
    subject = solved(cell.source.replace('float("-inf")', str(initial_s)))

    assert LAB["1.1"].examine(subject, LAB.case("1.1", "generic")).share == share


def test_says_when_the_property_misses_a_violation_that_a_plan_caused() -> None:
    subject = solved("def store_ok(history):\n    return True")

    verdict = LAB["1.2"].examine(subject, LAB.case("1.2", "generic"))

    assert verdict.share == 0
    assert "breaks the promise, but store_ok accepts it" in verdict.findings[0].measured


def report_after_edit(check: str, old: str, new: str) -> CheckReport:
    cells = COURSE.source(LAB.slug).cells
    names: dict[str, Any] = {"__name__": "__lab__", "Store": Store}
    exec(next(x.source for x in cells if old in x.source).replace(old, new), names)
    verdict = LAB[check].examine(LocalSubject(names), LAB.case(check, "generic"))
    assert verdict.share == 0
    return CheckReport(LAB[check], verdict, 0)


def calls_in(report: CheckReport) -> list[tuple[float, float, str, int]]:
    """Return the listed calls, which must be in order and have the writes read."""
    pattern = r"^ +([\d.]+) to ([\d.]+) +n\d+\.(\w+)\((\d*)\) (?:-> (\d+)|unknown)$"
    calls = [
        (float(began), inf if ended == "..." else float(ended), verb, int(arg or read))
        for began, ended, verb, arg, read in re.findall(
            pattern, repr(report), re.MULTILINE
        )
    ]
    assert calls == sorted(calls)
    written = {value for *_, verb, value in calls if verb == "write"}
    assert {value for *_, value in calls} <= {0, *written}
    assert report._repr_html_().count("<br>  ") >= len(calls)
    return calls


@pytest.mark.parametrize(
    ("old", "new", "is_stale", "most"),
    [
        ("return not any", "return any", False, 2),
        ("return not any", "return True or any", True, 3),
        ("] < write.began_s", "] < write.ended_s", False, 3),
        ('{0: float("-inf")} | ', "", False, 2),  # a KeyError
    ],
)
def test_a_misjudged_history_is_shrunk_to_one_read(
    old: str, new: str, is_stale: bool, most: int
) -> None:
    calls = calls_in(report_after_edit("1.1", old, new))

    ((read_s, _, _, value),) = [call for call in calls if call[2] == "read"]
    writes = [call for call in calls if call[2] == "write"]
    written_s = max([-inf, *(x[1] for x in writes if x[3] == value)])
    assert any(written_s < x[0] and x[1] < read_s for x in writes) == is_stale
    assert len(calls) <= most


def test_an_inversion_is_shown_with_its_writes_and_the_log_of_its_first_read() -> None:
    report = report_after_edit("3.1", "!= newest", "== newest")

    old, new, first_read, second_read = calls_in(report)

    assert old[1] < new[0]
    assert first_read[1] < second_read[0]
    assert (first_read[2:], second_read[2:]) == (("read", new[3]), ("read", old[3]))
    times_s = re.findall(r"T=([\d.]+)", "".join(report.verdict.events))
    assert float(times_s[0]) == first_read[0]
    assert float(times_s[-1]) <= second_read[1]


def test_shows_the_wrong_answer_of_a_property_that_keeps_state() -> None:
    right = solved()
    calls = []

    def store_ok(history: list[Any]) -> bool | None:
        calls.append(history)
        return right.call("store_ok", history) if len(calls) > 1 else None

    subject = LocalSubject({"store_ok": store_ok})
    (finding,) = LAB["1.1"].examine(subject, LAB.case("1.1", "generic")).findings

    assert not finding.holds
    assert finding.measured.startswith("store_ok returned None for this history:")
