"""For tests whose processes take turns: pin each worker to one CPU."""

import os
from collections.abc import Iterator

import pytest


@pytest.fixture
def one_processor() -> Iterator[None]:
    """Pin the test to one CPU, as batch grading pins each submission.

    The grader and its nodes take turns, so on two CPUs every turn pays for a wake-up.
    """
    if not hasattr(os, "sched_getaffinity"):
        yield
        return
    allowed = os.sched_getaffinity(0)
    worker = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
    os.sched_setaffinity(0, {sorted(allowed)[worker % len(allowed)]})
    yield
    os.sched_setaffinity(0, allowed)
