"""`labs verify` finds the mutants of a solution that a lab's checks miss."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from p2pkit.classroom.lab_files import Course
from p2pkit.classroom.lab_files.mutants import mutants_of, survivors
from p2pkit.classroom.lab_files.verify import (
    MUTANTS,
    REPORTS,
    Trial,
    read_wrong,
    run_trial,
)
from p2pkit.classroom.labs import find
from p2pkit.core import LabError
from p2pkit.harness import Verdict

pytestmark = pytest.mark.usefixtures("one_processor")


COURSE = Course(Path(__file__).parents[3] / "labs")
SLUG = "lab10_chain"


def problems_with(tmp_path: Path, equivalent: str) -> str:
    shutil.copytree(COURSE.source_path(SLUG).parent, tmp_path / "source" / SLUG)
    (tmp_path / "source" / SLUG / "equivalent.toml").write_text(equivalent)
    return "\n".join(run_trial(Trial(tmp_path, SLUG, MUTANTS)).problems)


@pytest.mark.slow
@pytest.mark.parametrize("slug", ["lab0_wire", SLUG])  # the others: test_verify.py
def test_every_solution_mutant_loses_points_or_is_listed_as_equivalent(
    slug: str,
) -> None:
    assert run_trial(Trial(COURSE.root, slug, MUTANTS)).problems == ()


@pytest.mark.slow
def test_surviving_mutant_and_stale_entry_are_reported(tmp_path: Path) -> None:
    problems = problems_with(tmp_path, '"sketch: a -> b" = "It was there once."')

    assert 'keeps full points: "sketch: ([], 1) -> ([], 2)"' in problems
    assert '"sketch: a -> b", which is not a mutant' in problems


@pytest.mark.parametrize(
    ("text", "message"), [('"a" = ""', "gives no reason"), ("a b", "cannot read")]
)
def test_invalid_equivalent_mutants_file_is_reported(
    tmp_path: Path, text: str, message: str
) -> None:
    assert message in problems_with(tmp_path, text)


def test_a_check_that_fails_everything_kills_no_mutant() -> None:
    lab, source = find(SLUG), COURSE.source(SLUG)
    broken = replace(lab["1.1"], judge=lambda subject, case: Verdict())
    cases = [(broken, lab.case("1.1", "generic"))]

    with pytest.raises(LabError, match="the solution itself fails check"):
        list(survivors(source, lab, cases, list(mutants_of(source))))


@pytest.mark.parametrize("slug", COURSE.slugs)
def test_solution_missing_its_key_logic_must_lose_over_half_the_points(
    slug: str,
) -> None:
    path = COURSE.source_path(slug).parent / "wrong" / "without_the_ideas.toml"

    assert sum(read_wrong(path).loses.values()) > 50  # `verify` compares the losses


@pytest.mark.thorough
@pytest.mark.timeout(900)
@pytest.mark.parametrize("slug", COURSE.slugs)
def test_reports_on_mutants_get_no_remarks(slug: str) -> None:
    result = run_trial(Trial(COURSE.root, slug, REPORTS))

    assert result.problems == ()
    assert result._notes == ()
