"""Marks that assign tests and parameters to the targets of the Makefile."""

from typing import Any

import pytest

thorough = pytest.mark.thorough


def essential(*values: Any) -> Any:
    """Return test parameters that `make test` runs, even if slow or of an add-on."""
    return pytest.param(*values, marks=pytest.mark.essential)


def slow(*values: Any) -> Any:
    """Return test parameters that `make test-all` runs, and `make test` does not."""
    return pytest.param(*values, marks=pytest.mark.slow)


def large(*values: Any) -> Any:
    """Return test parameters that only `make thorough` runs."""
    return pytest.param(*values, marks=thorough)
