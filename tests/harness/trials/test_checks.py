"""The manual lists the checks that the harness applies."""

from inspect import getdoc

import pytest

from p2pkit.harness.trials.run_checks import RUN_CHECKS
from p2pkit.harness.trials.seed_checks import SEED_CHECKS
from tests.repository import tree


def row_of(check):
    paragraphs = getdoc(check).replace("``", "`").split("\n\n")
    return f"| {' | '.join(' '.join(one.split()) for one in paragraphs)} |\n"


@pytest.mark.parametrize("checks", [RUN_CHECKS, SEED_CHECKS], ids=["run", "seeds"])
def test_the_docstrings_of_the_checks_are_a_table_of_the_manual(checks):
    page = (tree.ROOT / "docs/testing_reference.md").read_text("utf-8")

    assert f"|---|---|\n{''.join(map(row_of, checks))}\n" in page
