"""Feedback shows the claims of a hidden case, so they must hold none of its data."""

import pytest

from p2pkit.classroom.lab_files.verify import valid_cases
from p2pkit.classroom.labs import find
from p2pkit.harness import LocalSubject
from tests.classroom.labs.solutions import COURSE
from tests.classroom.labs.solved_classes import names_of
from tests.support.sizes import large

IN_CI = ("lab0_wire", "lab3_chord", "lab10_chain", "lab11_packets")
SLUGS = [slug for slug in COURSE.slugs if slug != "lab12_break_it"]
"""The labs with checks of one peer, which are given generated data."""


@pytest.mark.slow
@pytest.mark.parametrize("slug", [x if x in IN_CI else large(x) for x in SLUGS])
def test_claims_follow_neither_from_the_secret_nor_from_hidden_data(slug: str) -> None:
    lab = find(slug)
    source = COURSE.source(slug)
    subject = LocalSubject(names_of(source))
    hidden = valid_cases(source, lab)

    def claims(check_id, secret, given):
        case = lab.case(check_id, "generic", secret, given)
        return {x.claim for x in lab[check_id].examine(subject, case).findings}

    checks = [check for check in lab if check.kind == "one peer"]
    for check in checks:
        given = hidden[check.id][0].given
        # The feedback names the settings that are numbers, with their values.
        shown = {name: x for name, x in given.items() if isinstance(x, int | float)}

        assert claims(check.id, "a", given) == claims(check.id, "b", shown) != set()
    assert checks
