"""The ends of the range of parameters that a lab draws for its students."""

from collections.abc import Sequence
from numbers import Real
from typing import Any

from msgspec.structs import asdict

from p2pkit.core import Settings

CANDIDATES = 500
"""Draws among which the extremes are chosen."""


def extremes(drawn: Sequence[Settings]) -> tuple[int, int]:
    """Return the indexes of the lowest parameters and of the highest.

    Both are whole draws, since one parameter may depend on another. They differ in as
    many parameters as possible, so that no hard-coded value fits both.
    """
    rows = [asdict(parameters) for parameters in drawn]
    columns = [
        _ranks([row[name] for row in rows]) for name in rows[0] if name != "seed"
    ]

    def height(index: int) -> float:
        return sum(ranks[index] for ranks in columns)

    lowest = min(range(len(rows)), key=height)

    def distance(index: int) -> tuple[int, float]:
        return sum(ranks[index] != ranks[lowest] for ranks in columns), height(index)

    return lowest, max(reversed(range(len(rows))), key=distance)


def _ranks(values: list[Any]) -> list[float]:
    """Return the rank of each value, from 0 to 1; all but numbers rank as text."""
    if not all(isinstance(value, Real) for value in values):
        values = [_text(value) for value in values]
    places = {value: place for place, value in enumerate(sorted(set(values)))}
    return [places[value] / max(len(places) - 1, 1) for value in values]


def _text(value: object) -> str:
    """Return a text that is the same in each process, unlike that of a set."""
    if isinstance(value, set | frozenset):
        return repr(sorted(map(repr, value)))
    return repr(value)
