"""Value semantics: copy and compare the arguments and results of calls."""

from __future__ import annotations

import pickle
from collections.abc import Hashable, Mapping, Set
from contextlib import suppress
from copy import deepcopy
from dataclasses import fields, is_dataclass
from enum import Enum
from typing import Any

import msgspec

from p2pkit.core import ClusterError, brief

ATOMIC_TYPES = frozenset({type(None), bool, int, float, str, bytes})
"""Immutable scalar types, whose values need no copy."""


def copied(value: Any) -> Any:
    """Return an independent copy of a value, as another process would receive it.

    Raises `ClusterError` for a value that cannot be copied, such as a lock.

    Examples
    --------
    >>> items = [[1]]
    >>> before = copied(items)
    >>> items[0].append(2)
    >>> before
    [[1]]
    """
    kind = type(value)
    if kind in ATOMIC_TYPES or (
        kind is tuple and ATOMIC_TYPES.issuperset(map(type, value))
    ):
        return value
    # Pickling runs user code, which may raise anything.
    with suppress(Exception):
        return pickle.loads(pickle.dumps(value, protocol=5))
    with suppress(Exception):  # classes and functions that cannot be imported
        return deepcopy(value)
    import cloudpickle  # type: ignore[import-untyped]  # ships no types

    try:  # views of dictionaries and of memory
        return pickle.loads(cloudpickle.dumps(value))
    except Exception as error:
        reason = (
            f"cannot copy {brief(value)} ({error}): arguments and results of a node's "
            "methods are passed by value; use plain data"
        )
        raise ClusterError(reason) from error


def frozen(value: Any) -> Hashable:
    """Return a hashable key that is equal for equal values.

    A list equals the tuple of its items, because codecs do not distinguish them.
    Objects without an ``__eq__`` are compared by their attributes, because a copy
    would otherwise never equal its original.

    Examples
    --------
    >>> frozen({"a": [1], "b": 2}) == frozen({"b": 2, "a": [1]})
    True
    >>> frozen([1, 2]) == frozen([2, 1])
    False
    """
    kind = type(value)
    if kind in ATOMIC_TYPES:
        return value if value == value else (float, "nan")
    if isinstance(value, (list, tuple)):
        return tuple(map(frozen, value))
    if isinstance(value, Mapping):
        return dict, frozenset(map(frozen, value.items()))
    if isinstance(value, Set):
        return frozenset(map(frozen, value))
    return _object_key(value)


def _object_key(value: Any) -> Hashable:
    kind: Any = type(value)
    if isinstance(value, (bytearray, memoryview)):
        return bytes(value)
    has_attributes = hasattr(value, "__dict__") or hasattr(kind, "__slots__")
    is_singleton = callable(value) or isinstance(value, Enum)
    if kind.__eq__ is object.__eq__ and has_attributes and not is_singleton:
        return kind, frozen(value.__getstate__())
    with suppress(TypeError):
        hash(value)
        return value  # type: ignore[no-any-return]
    if isinstance(value, msgspec.Struct):
        return kind, frozen(msgspec.structs.astuple(value))
    if is_dataclass(value):
        return kind, frozen(
            [getattr(value, f.name) for f in fields(value) if f.compare]
        )
    return frozen(value.tolist()) if hasattr(value, "tolist") else _EqualityKey(value)


class _EqualityKey:
    """A wrapper that makes any value a dict key, at the cost of a linear search."""

    def __init__(self, value: Any) -> None:
        self.value = value

    def __hash__(self) -> int:
        return 0

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _EqualityKey) and bool(self.value == other.value)
