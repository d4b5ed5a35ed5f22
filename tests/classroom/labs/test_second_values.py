"""What the notebook says to code that takes a size from elsewhere than its settings."""

import pytest

from p2pkit.classroom.lab_files import marked
from p2pkit.classroom.labs import find
from p2pkit.classroom.sandbox.child import Cell
from p2pkit.classroom.sandbox.portable import Request, run_check
from tests.classroom.labs.solutions import COURSE

pytestmark = pytest.mark.slow


def verdict_of(slug, check_id, old, new):
    """Run a visible check on a lab's solution, with one text replaced."""
    lab = find(slug)
    code = {
        mark.grade_id: cell.source
        for cell, mark in marked(COURSE.source(slug))
        if cell.cell_type == "code" and not mark.grade_id.startswith("answer")
        if mark.solution or mark.grade_id in ("setup", "open")
    }
    assert any(old in source for source in code.values())
    cells = [
        Cell(number, name, source.replace(old, new))
        for number, (name, source) in enumerate(code.items(), 1)
    ]
    package = f"p2pkit.classroom.labs.{slug}"
    request = Request(package, check_id, lab.case(check_id, "ada"), cells, set())
    return run_check(request, [package], lab.all_closed).verdict


@pytest.mark.parametrize(
    ("slug", "check_id", "old", "new"),
    [
        ("lab3_chord", "2.2", "self.config.bits", "lab.parameters.bits"),
        pytest.param(
            "lab3_chord",
            "4.1",
            "self.config.successors",
            "lab.parameters.successors",
            marks=pytest.mark.thorough,
        ),
        ("lab6_bandwidth", "4.2", "(mtu - 52)", "(lab.parameters.mtu - 52)"),
    ],
)
def test_code_may_read_a_size_that_no_hidden_case_overrides(slug, check_id, old, new):
    assert verdict_of(slug, check_id, old, new).share == 1


@pytest.mark.parametrize(
    ("check_id", "old", "new", "first"),
    [
        ("1.4", "self.config.ttl)", "7)", "1.1"),
        ("3.3", "self.config.walkers", "4", "3.2"),
    ],
)
def test_network_check_points_to_the_one_that_shows_a_fixed_size(
    check_id, old, new, first
):
    verdict = verdict_of("lab2_search", check_id, old, new)

    hints = {finding.hint for finding in verdict.findings if not finding.holds}
    assert {hint.split(",")[0] for hint in hints} == {f"pass {first} first"}
