"""Add the verdict and the evidence of a trial to pytest's report of a test."""

import shlex
from pathlib import Path

import pytest

from p2pkit.harness import evidence
from p2pkit.harness.trial import Broken, Inconclusive


def extend(
    error: Broken | Inconclusive, item: pytest.Item, report: pytest.TestReport
) -> None:
    """Record a failed or inconclusive trial's outcome, and write its HTML report."""
    outcome = "fails" if isinstance(error, Broken) else "inconclusive"
    item.user_properties.append(("verdict", outcome))
    if error.played is not None:
        given = item.config.getoption("--evidence")
        folder = Path(given) if given else item.config.cache.mkdir("p2pkit")
        folder.mkdir(parents=True, exist_ok=True)
        name = "".join(one if one.isalnum() else "_" for one in item.nodeid)
        page = folder / f"{name}.html"
        known = vars(getattr(item, "module", item)).items()
        called = next((key for key, one in known if one is error.trial), None)
        again = f"pytest {shlex.quote(item.nodeid)}"  # a trial within a test
        if called is not None:
            again = evidence.replay_command(item.path, called, page)
        evidence.save(error.trial, error.played, page, again)
        item.user_properties.append(("evidence", str(page)))
        report.sections.append(("evidence", f"Open {page}\n{again}"))
