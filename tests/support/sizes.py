"""Test sizes: `make test` runs the smallest, and `make thorough` the others."""

from typing import Any

import pytest

thorough = pytest.mark.thorough


def large(*values: Any) -> Any:
    """Return test parameters that only `make thorough` runs."""
    return pytest.param(*values, marks=thorough)
