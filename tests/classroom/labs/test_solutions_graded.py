"""A correct solution earns full points, both in its notebook and in the sandbox."""

from typing import Any

import pytest

from p2pkit.classroom.grading.running.grader import Grader, Policy
from p2pkit.classroom.lab_files.release import export, personalized, run_in_process
from p2pkit.classroom.lab_files.verify import points_of, valid_cases
from p2pkit.classroom.labs import find
from p2pkit.classroom.sandbox import isolation
from p2pkit.harness import LocalSubject
from tests.classroom.labs.solutions import (
    COURSE,
    failed_checks,
    shrink,
)
from tests.support.sizes import thorough
from tests.support.strict_log import STRICT_LOG

pytestmark = [pytest.mark.usefixtures("one_processor"), STRICT_LOG]


GRADED_IN_CI = {
    "lab0_wire": pytest.mark.essential,
    "lab6_bandwidth": pytest.mark.slow,
}
"""Labs that are graded in seconds, with their marks. They cover every kind of check."""

needs_sandbox = pytest.mark.skipif(
    isolation.why_no_seccomp() != "", reason=isolation.why_no_seccomp()
)


@pytest.mark.slow
@pytest.mark.timeout(120)  # all checks of a lab
@pytest.mark.parametrize("slug", COURSE.slugs)
def test_solution_earns_every_point_in_its_notebook(slug: str) -> None:
    lab, source = find(slug), personalized(COURSE.source(slug), "")
    hidden = shrink(slug, valid_cases(source, lab))
    namespace: dict[str, Any] = {"__name__": "__lab__"}

    assert run_in_process(export(source), namespace) == []

    subject = LocalSubject(namespace, lab.all_closed)
    for one in lab:
        assert points_of(lab, one, subject, "", hidden[one.id]) == one.points, one.id


@needs_sandbox
@pytest.mark.timeout(300)  # a process for each node of each hidden case
@pytest.mark.parametrize(
    "slug",
    [pytest.param(one, marks=GRADED_IN_CI.get(one, thorough)) for one in COURSE.slugs],
)
def test_solution_earns_every_point_from_the_grader(slug: str) -> None:
    grader = Grader(COURSE, slug, Policy("a secret"))
    grader.hidden = shrink(slug, grader.hidden)

    assert failed_checks(grader) == {}


@needs_sandbox
@pytest.mark.thorough
@pytest.mark.timeout(900)  # hidden cases at full size
@pytest.mark.parametrize("slug", COURSE.slugs)
def test_solution_earns_every_point_in_cases_of_full_size(slug: str) -> None:
    assert failed_checks(Grader(COURSE, slug, Policy("a secret"))) == {}
