"""Plain values: the data passed between the code under test and a check."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import count
from typing import Any

import msgspec

from p2pkit.core import (
    LabError,
)

MAX_ITEMS = 100_000
"""Maximum number of values in one answer, which is a number or a small table."""

MAX_DEPTH = 16
_ATOMIC_TYPES: tuple[type[Any], ...] = (bool, int, float, str, bytes)


def plain(value: Any) -> Any:
    """Convert a value to built-in types, keeping its data but no custom behavior.

    A subclass of ``int`` can override comparison; the result compares like a normal
    number. Tuples become lists and sets become sorted lists, so an answer is the same
    whether it came from this process or from another one. Messages are left unchanged.

    Raises
    ------
    LabError
        If the value contains any other type, or is too large.

    Examples
    --------
    >>> plain({"heard": (3, 1), "who": {b"b", b"a"}})
    {'heard': [3, 1], 'who': [b'a', b'b']}
    """
    items = count(1)

    def convert(value: Any, depth: int) -> Any:
        if next(items) > MAX_ITEMS or depth > MAX_DEPTH:
            reason = f"an answer has at most {MAX_ITEMS:,} values, {MAX_DEPTH} deep"
            raise LabError(reason)
        if value is None or isinstance(value, msgspec.Struct):
            return value
        for atom in _ATOMIC_TYPES:
            if isinstance(value, atom):
                return atom(value)
        if isinstance(value, (list, tuple)):
            return [convert(one, depth + 1) for one in value]
        if isinstance(value, (set, frozenset)):
            return sorted((convert(one, depth + 1) for one in value), key=repr)
        if isinstance(value, Mapping):
            return {
                _to_hashable(convert(key, depth + 1)): convert(one, depth + 1)
                for key, one in value.items()
            }
        if hasattr(value, "item") and not hasattr(value, "__len__"):
            return convert(value.item(), depth + 1)  # a numpy scalar
        reason = (
            f"an answer is made of numbers, text, bytes, lists and dicts, not of "
            f"{type(value).__name__}: give the value itself"
        )
        raise LabError(reason)

    return convert(value, 0)


def _to_hashable(key: Any) -> Any:
    return tuple(map(_to_hashable, key)) if isinstance(key, list) else key
