"""All students' code is graded on the same cases, which span their parameters."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import asdict

from p2pkit.classroom.grading.notebooks import Submission
from p2pkit.classroom.grading.running.grader import Grader, Policy
from p2pkit.classroom.lab_files import Course
from p2pkit.classroom.lab_files.fairness import extreme_students
from p2pkit.classroom.lab_files.release import personalized
from p2pkit.classroom.lab_files.verify import Trial, run_trial
from p2pkit.classroom.labs import Case, Lab, find
from p2pkit.classroom.labs.lab import LabSession, ticket_of
from p2pkit.classroom.sandbox.child import Cell
from p2pkit.classroom.sandbox.portable import Request, run_check
from p2pkit.core import Rng, Settings
from p2pkit.harness import LocalSubject, Subject, Verdict
from tests.classroom.labs.solutions import COURSE
from tests.classroom.ring_lab import write_ring_lab
from tests.support.sandbox import needs_sandbox


def cases_of(grader: Grader, student: str, kind_is_question: bool) -> list[Case]:
    tickets = grader.tickets(student)
    cases = []
    for check in grader.lab:
        if (check.kind == "question") == kind_is_question:
            cases.append(grader.lab.case(check.id, tickets.visible))
            cases += [
                grader.lab.case(check.id, tickets.visible, tickets.hidden, case.given)
                for case in grader.hidden[check.id]
            ]
    return cases


@pytest.mark.parametrize("slug", COURSE.slugs)
def test_only_questions_differ_between_students(slug: str) -> None:
    grader = Grader(COURSE, slug, Policy("a secret", personal=True))

    assert cases_of(grader, "ada", False) == cases_of(grader, "ben", False)
    assert cases_of(grader, "ada", True) != cases_of(grader, "ben", True)


def test_only_hidden_cases_follow_from_the_secret() -> None:
    graders = (Grader(COURSE, "lab0_wire", Policy(x, personal=True)) for x in "ab")

    pairs = list(zip(*(cases_of(x, "ada", False) for x in graders), strict=True))

    assert all((ours.seed != theirs.seed) == ours.hidden for ours, theirs in pairs)


class Sizes(Settings, frozen=True):
    seed: int
    helpers: int
    patience: int
    word: str


def draw(rng: Rng) -> Sizes:
    helpers = rng.randint(1, 4)
    return Sizes(rng.randrange(99), helpers, 10 * helpers, rng.choice("abc"))


def test_code_gets_the_lowest_and_the_highest_parameters() -> None:
    lab = replace(find("lab0_wire"), draw=draw)

    visible, hidden = (lab.case("1.1", "ada", x).parameters for x in (None, "secret"))

    assert asdict(visible) | {"seed": 0} == asdict(Sizes(0, 1, 10, "a"))
    assert asdict(hidden) | {"seed": 0} == asdict(Sizes(0, 4, 40, "c"))


SETTINGS = {
    "lab0_wire": {"2.2": ["tries"]},
    "lab1_gossip": {"1.1": ["fanout"], "2.2": ["k"]},
    "lab2_search": {"3.2": ["walkers", "steps"]},
    "lab3_chord": {"2.1": ["bits"], "4.1": ["successors"]},
    "lab4_kademlia": {"2.1": ["k"], "3.1": ["k", "alpha"], "4.1": ["k"]},
    "lab5_failure_detection": {"2.1": ["helpers"]},
    "lab6_bandwidth": {"4.2": ["mtu"]},
    "lab7_sybil_eclipse": {"1.1": ["slots"], "2.1": ["k"]},
    "lab8_swarm": {"3.1": ["slots"]},
    "lab9_volunteers": {"1.1": ["quorum"], "2.1": ["quorum"]},
    "lab10_chain": {"1.1": ["leaves"]},
}
"""By lab and check, the parameters that an answer could hard-code."""


@pytest.mark.parametrize("slug", SETTINGS)
def test_no_hard_coded_size_fits_both_cases(slug: str) -> None:
    grader = Grader(COURSE, slug, Policy())

    for check_id, names in SETTINGS[slug].items():
        visible = grader.lab.case(check_id, "generic")
        hidden = grader.lab.case(
            check_id, "generic", "", grader.hidden[check_id][0].given
        )
        assert [name for name in names if visible[name] == hidden[name]] == []


def points_for_code(lab: Lab, answer: str, student: str) -> dict[str, float]:
    points = run_trial(Trial(COURSE.root, lab.slug, answer, student)).points
    return {check.id: points[check.id] for check in lab if check.kind != "question"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("slug", "answer"),
    [("lab0_wire", "gives_up_early"), ("lab10_chain", "wraps_around")],
)
def test_five_students_earn_the_same_for_the_same_code(slug: str, answer: str) -> None:
    lab = find(slug)
    students = [*extreme_students(lab), "ada", "ben", "cem"]

    first, *others = (points_for_code(lab, answer, student) for student in students)

    assert len({lab.parameters(ticket_of(student, "")) for student in students}) == 5
    assert others == [first] * 4


@pytest.mark.slow
@needs_sandbox
def test_a_prerequisite_counts_as_it_is_graded(tmp_path: Path) -> None:
    """Check 1.1 fails only in its hidden case, and check 1.2 builds on it."""
    slug = "lab92_ring"
    folder = write_ring_lab(tmp_path, slug)
    edit = "(key - start) % size", "(key - start) % min(size, 999)"
    (folder / "wrong/small.toml").write_text(
        'says = ""\nloses = {}\n'
        f'edits = [{{cell = "clockwise", old = "{edit[0]}", new = "{edit[1]}"}}]',
        "utf-8",
    )
    grader = Grader(Course(tmp_path), slug, Policy())
    notebook: Any = personalized(grader.source, "")
    data = json.dumps(notebook).replace(*edit).encode()

    result = grader.grade(Submission(Path("ada.ipynb"), "ada", slug), data)

    first, second, *_ = result.checks
    assert [check.cases[0].verdict.share for check in (first, second)] == [1, 1]
    assert (first.earned, second.earned, second.is_skipped) == (0, 0, True)
    verified = run_trial(Trial(tmp_path, slug, "small")).points
    assert verified == {check.id: check.earned for check in result.checks}


@pytest.mark.slow
@needs_sandbox
@pytest.mark.parametrize("is_read_on_loading", [False, True])
def test_graded_code_reads_the_parameters_of_its_case(is_read_on_loading: bool) -> None:
    slug = "lab3_chord"
    grader = Grader(COURSE, slug, Policy("a secret", personal=True), only=["2.1"])
    source = "BITS" if is_read_on_loading else "lab.parameters.bits"
    text = json.dumps(personalized(grader.source, "ada", "a secret"))
    assert "self.config.bits" in text
    text = text.replace("self.config.bits", source)
    start = f"class {grader.lab['2.1'].names[0]}("
    text = text.replace(start, f"BITS = lab.parameters.bits\\n{start}")

    result = grader.grade(Submission(Path("ada.ipynb"), "ada", slug), text.encode())

    [check] = result.checks
    assert [case.verdict.share for case in check.cases] == [1, 1]


def test_own_parameters_return_after_a_check_of_code() -> None:
    lab = replace(find("lab0_wire"), draw=draw)
    session = LabSession(lab, {}, "ada", "ada")
    seen = []

    def judge(_subject: Subject, _case: Case) -> Verdict:
        seen.append(session.parameters)
        return Verdict()

    case = lab.case("1.1", "ada", "secret")
    replace(lab["1.1"], judge=judge, names=()).examine(LocalSubject({}), case)

    assert seen == [case.parameters]
    assert session.parameters == lab.parameters("ada") != case.parameters


@pytest.mark.slow
def test_a_notebook_check_loads_cells_with_the_parameters_of_its_case() -> None:
    lab = find("lab1_gossip")
    case = lab.case("2.2", "ada")
    source = (
        "from p2pkit.classroom.labs import lab1_gossip\n"
        "lab = lab1_gossip.open(globals(), 'ada', 'ada')\n"
        "raise ValueError(lab.parameters.seed)"
    )
    package = f"p2pkit.classroom.labs.{lab.slug}"
    request = Request(package, "2.2", case, [Cell(1, "cell 1", source)], {(1, 2)})

    [error] = run_check(request, [package], lab.all_closed).load_errors

    assert str(case["seed"]) in error
