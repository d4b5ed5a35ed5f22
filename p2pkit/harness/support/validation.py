"""Checks of arguments, which raise `LabError` with the expected and given value."""

from collections.abc import Iterable
from math import inf
from numbers import Integral, Real
from typing import Any

from p2pkit.core import LabError, validate


def is_integer(value: Any) -> bool:
    """Return whether a value is an integer other than True and False."""
    return isinstance(value, Integral) and not isinstance(value, bool)


def is_number(value: Any) -> bool:
    """Return whether a value is a real number other than True and False."""
    return isinstance(value, Real) and not isinstance(value, bool)


def require_counts(**counts: Any) -> None:
    """Require integers of at least 1."""
    for name, count in counts.items():
        require(
            is_integer(count) and count >= 1,
            f"{name} must be an integer above 0",
            count,
        )


def require_positive(**numbers: Any) -> None:
    """Require finite numbers above 0."""
    for name, number in numbers.items():
        is_right = is_number(number) and 0 < number < inf
        require(is_right, f"{name} must be a finite number above 0", number)


def seed_list(seeds: Any) -> list[int]:
    """Return the distinct seeds for a count or an iterable of seeds."""
    numbers = range(seeds) if is_integer(seeds) else seeds
    numbers = list(numbers) if isinstance(numbers, Iterable) else []
    wanted = "seeds must be a count of at least 1, or integers such as range(100, 200)"
    require(bool(numbers) and all(map(is_integer, numbers)), wanted, seeds)
    return list(dict.fromkeys(map(int, numbers)))


def require(is_right: bool, wanted: str, given: Any) -> None:
    """Raise a `LabError` with the expected and the given value, unless `is_right`."""
    validate(is_right, wanted, given, LabError)
