"""Marks for the tests and parameters that `make test` leaves to other targets."""

from typing import Any

import pytest

thorough = pytest.mark.thorough


def slow(*values: Any) -> Any:
    """Return test parameters that `make test-all` runs, and `make test` does not."""
    return pytest.param(*values, marks=pytest.mark.slow)


def large(*values: Any) -> Any:
    """Return test parameters that only `make thorough` runs."""
    return pytest.param(*values, marks=thorough)
