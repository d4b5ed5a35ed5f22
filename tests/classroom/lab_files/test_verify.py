"""Each lab correctly grades its solution, its stub and its wrong answers."""

import contextlib
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from p2pkit.classroom.lab_files import Course
from p2pkit.classroom.lab_files.fairness import extreme_students, unfair
from p2pkit.classroom.lab_files.verify import (
    EXTREMES,
    REPORTS,
    STUB,
    Trial,
    TrialResult,
    run_trial,
    trials_of,
    verify,
)
from p2pkit.classroom.labs import find
from p2pkit.classroom.labs.check import GROUPS
from p2pkit.classroom.labs.lab import ticket_of
from tests.support.leaks import descendants, gone, until

pytestmark = pytest.mark.usefixtures("one_processor")


ROOT = Path(__file__).parents[3]
COURSE = Course(ROOT / "labs")
LAB_0 = "lab0_wire"
WEIGHTS = {"correctness": 50, "cost": 20, "robustness": 20, "questions": 10}


MISTAKES = {
    "lab0_wire": "timer_goes_on",
    "lab1_gossip": "order_of_a_set",
    "lab2_search": "never_content",
    "lab3_chord": "hands_over_the_rest",
    "lab4_kademlia": "counts_bits",
    "lab5_failure_detection": "impatient_heart",
    "lab6_bandwidth": "does_nothing",
    "lab7_sybil_eclipse": "price_of_the_nearest",
    "lab8_swarm": "answers_of_another",
    "lab9_volunteers": "pays_liars",
    "lab10_chain": "moves_in_a_tie",
    "lab11_packets": "forgets_padding",
}
"""Wrong answers that are quick to grade; together they fail every kind of check."""

SMALLER = {
    ".advance(": ".advance(0.1 * ",
    "nodes=16, processes=4": "nodes=8, processes=2",
    "nodes=32, processes=4": "nodes=12, processes=2",
    "processes=4": "processes=2",
}
"""Edits that shorten the labs' demos; `make thorough` runs them as they are."""


def green_mistakes(proofs: list[TrialResult]) -> list[str]:
    """Return the wrong answers that lose points although their notebook is green."""
    return [
        str(proof.trial)
        for proof in proofs
        if not proof._fails_visibly
        and any(proof.points.get(x.id, 100) < x.points for x in find(proof.trial.slug))
    ]


@pytest.mark.slow
@pytest.mark.parametrize("slug", COURSE.slugs)
def test_unimplemented_lab_stub_earns_no_points(slug: str) -> None:
    assert run_trial(Trial(COURSE.root, slug, STUB)).problems == ()


@pytest.mark.slow
@pytest.mark.timeout(120)  # the example runs and their plots
@pytest.mark.parametrize("slug", COURSE.slugs)
def test_source_notebook_with_solutions_runs_from_top_to_bottom(
    slug: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        "p2pkit.view.live.resolve_where", lambda where: "still"
    )  # no browser
    cells = [one.source for one in COURSE.source(slug).cells if one.cell_type == "code"]
    for old, new in SMALLER.items():
        cells = [source.replace(old, new) for source in cells]
    namespace = {"__name__": "__main__"}

    for source in cells:
        if "lab.check(" not in source and "lab.grade(" not in source:  # sandboxed
            exec(source, namespace)  # as a kernel does

    assert "lab" in namespace


@pytest.mark.slow
@pytest.mark.timeout(120)  # a worker that loads all labs
def test_each_kind_of_mistake_loses_the_declared_points() -> None:
    trials = [Trial(COURSE.root, slug, what) for slug, what in MISTAKES.items()]

    proofs = list(verify(trials))

    lost = [
        check
        for proof in proofs
        for check in find(proof.trial.slug)
        if proof.points[check.id] < check.points
    ]
    assert {str(one.trial): one.problems for one in proofs if one.problems} == {}
    assert {check.kind for check in lost} == set(GROUPS)
    assert green_mistakes(proofs) == []


@pytest.mark.thorough
@pytest.mark.timeout(1800)  # some twenty notebooks, each examined in full
@pytest.mark.parametrize("slug", COURSE.slugs)
def test_solutions_stub_and_all_mistakes_are_graded_correctly(slug: str) -> None:
    trials = [trial for trial in trials_of(COURSE, [slug]) if trial.what != REPORTS]

    proofs = list(verify(trials, jobs=2))

    assert len(proofs) >= 10
    assert {str(one.trial): one.problems for one in proofs if one.problems} == {}
    assert green_mistakes(proofs) == []


@pytest.mark.parametrize("slug", COURSE.slugs)
def test_category_weights_are_close_to_the_course_targets(slug: str) -> None:
    points = dict.fromkeys(WEIGHTS, 0.0)
    for check in find(slug):
        points[GROUPS[check.kind]] += check.points

    assert sum(points.values()) == 100
    assert all(abs(points[name] - WEIGHTS[name]) <= 10 for name in WEIGHTS)


@pytest.mark.parametrize("slug", COURSE.slugs)
def test_checks_are_sorted_and_depend_only_on_earlier_ones(slug: str) -> None:
    ids = [check.id for check in find(slug)]
    place = {one: number for number, one in enumerate(ids)}

    assert ids == sorted(ids, key=lambda one: [float(part) for part in one.split(".")])
    assert all(place[n] < place[check.id] for check in find(slug) for n in check.needs)


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux's parent death signal")
def test_workers_exit_when_their_parent_is_killed() -> None:
    command = [sys.executable, "-m", "p2pkit.cli", "labs", "verify", "lab0_wire"]
    options = ["--jobs", "2", "--course", str(COURSE.root)]
    with subprocess.Popen([*command, *options], stdout=subprocess.PIPE) as child:
        assert child.stdout is not None
        workers: list[psutil.Process] = []
        try:
            first = child.stdout.readline()
            workers = descendants(child.pid)
            child.kill()

            until(lambda: gone(workers), 10)
        finally:
            child.kill()
            for one in workers:
                with contextlib.suppress(psutil.NoSuchProcess):
                    one.kill()

    assert first.startswith(b"ok   lab0_wire: solution")
    assert len(workers) >= 2


def test_solution_is_verified_for_the_requested_number_of_students() -> None:
    few, many = (trials_of(COURSE, ["lab0_wire"], more) for more in (0, 3))

    added = {str(one) for one in many} - {str(one) for one in few}
    solutions = {f"lab0_wire: solution, as student{n}" for n in (1, 2, 3)}
    wrong = {f"lab0_wire: {x.stem}, with {EXTREMES}" for x in COURSE.wrong_paths(LAB_0)}
    assert added == solutions | wrong


@pytest.mark.slow
def test_one_try_too_few_costs_the_same_with_two_tries_and_with_three() -> None:
    lab = find(LAB_0)
    tries = [lab.parameters(ticket_of(one, "")).tries for one in extreme_students(lab)]

    result = run_trial(Trial(COURSE.root, LAB_0, "gives_up_early", EXTREMES))

    assert tries == [2, 3]
    assert result.problems == ()


@pytest.mark.parametrize(
    ("check_id", "earned", "problem"),
    [("2.2", (12, 12.01), "check 2.2 gives 12.01"), ("3.1", (0, 5), "not caught")],
)
def test_a_mistake_whose_cost_depends_on_the_student_is_reported(
    check_id: str, earned: tuple[float, float], problem: str
) -> None:
    lab = find(LAB_0)
    full = {check.id: check.points for check in lab}
    points = {
        "ada": full | {check_id: earned[0]},
        "grace": full | {check_id: earned[1]},
    }

    [message] = unfair(lab, points)

    assert problem in message


@pytest.mark.thorough
@pytest.mark.timeout(1800)  # some twenty notebooks, each examined in full twice
@pytest.mark.parametrize("slug", COURSE.slugs)
def test_each_mistake_costs_the_same_whatever_the_parameters(slug: str) -> None:
    wrong = COURSE.wrong_paths(slug)
    trials = [Trial(COURSE.root, slug, path.stem, EXTREMES) for path in wrong]

    proofs = list(verify(trials, jobs=2))

    assert {str(one.trial): one.problems for one in proofs if one.problems} == {}
