"""Value semantics: copy and compare the arguments and results of calls."""

import copyreg
import io
import pickle
from collections import deque
from collections.abc import Callable, Hashable, Mapping, Set, ValuesView
from contextlib import suppress
from copy import deepcopy
from dataclasses import fields, is_dataclass
from enum import Enum
from operator import methodcaller
from types import FunctionType
from typing import Any

import msgspec

from p2pkit.core import ClusterError, brief
from p2pkit.introspection.attributed import (
    Attributed,
    compared_attributes,
    without_attributes,
)
from p2pkit.introspection.library_objects import (
    is_sentinel,
    may_be_sentinel,
    reduce_by_name,
)

ATOMIC_TYPES = frozenset({type(None), bool, int, float, str, bytes})
"""Immutable scalar types, whose values need no copy."""


def restore_struct(
    kind: type[Any], values: dict[str, Any], attributes: dict[str, Any] | None = None
) -> Any:
    """Return a struct with exactly these fields, whatever its `__post_init__` does.

    msgspec always runs that hook. It has run on these values already and may change
    them again, so it gets copies that are then discarded.
    """
    struct = kind(**deepcopy(values))
    for field in values.items():
        msgspec.structs.force_setattr(struct, *field)
    if hasattr(struct, "__dict__"):
        vars(struct).clear()  # discard what the hook cached about the copies
        vars(struct).update(attributes or {})
    return struct


def struct_reducer(kind: type[Any]) -> Callable[[Any], Any] | None:
    """Return how to pickle a user's struct that has a `__post_init__`, else None."""
    if (
        not issubclass(kind, msgspec.Struct)
        or not hasattr(kind, "__post_init__")
        or kind.__module__.startswith("p2pkit.")  # ours only validate
        or kind.__reduce__ is not msgspec.Struct.__reduce__
    ):
        return None
    return lambda struct: (
        restore_struct,
        (kind, msgspec.structs.asdict(struct), getattr(struct, "__dict__", None)),
    )


class _Reducers(dict[type, Callable[[Any], Any]]):
    """A pickler's dispatch table, which examines each class once."""

    def __missing__(self, kind: Any) -> Callable[[Any], Any]:
        if issubclass(kind, type) or kind in copyreg.dispatch_table:
            return copyreg.dispatch_table[kind]
        if may_be_sentinel(kind):
            self[kind] = _reduce_sentinel
        else:
            self[kind] = struct_reducer(kind) or methodcaller("__reduce_ex__", 5)
        return self[kind]


def _reduce_sentinel(value: Any) -> Any:
    by_name = is_sentinel(value) and reduce_by_name(value, _cloudpickled)
    return by_name or value.__reduce_ex__(5)


def _cloudpickled(value: Any) -> bytes:
    import cloudpickle  # type: ignore[import-untyped]  # ships no types

    data: bytes = cloudpickle.dumps(value)
    return data


def pickled(value: Any) -> bytes:
    """Return a pickle in which structs keep the fields that they have now."""
    file = io.BytesIO()
    pickler = pickle.Pickler(file, protocol=5)
    pickler.dispatch_table = _Reducers()
    pickler.dump(value)
    return file.getvalue()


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
        return pickle.loads(pickled(value))
    with suppress(Exception):  # classes and functions that cannot be imported
        return _copied_in_process(value)
    with suppress(Exception):  # objects that only define `__deepcopy__`
        return deepcopy(value)
    try:  # views of dictionaries and of memory
        return pickle.loads(_cloudpickled(value))
    except Exception as error:
        reason = (
            f"cannot copy {brief(value)} ({error}): arguments and results of a node's "
            "methods are passed by value; use plain data"
        )
        raise ClusterError(reason) from error


def _copied_in_process(value: Any) -> Any:
    """Copy through a pickle that refers to classes and functions by identity."""
    shared: list[Any] = []

    class Writer(pickle.Pickler):
        dispatch_table = _Reducers()

        def persistent_id(self, part: Any) -> int | None:
            if not isinstance(part, type | FunctionType):
                return None
            shared.append(part)
            return len(shared) - 1

    class Reader(pickle.Unpickler):
        def persistent_load(self, index: int) -> Any:
            return shared[index]

    file = io.BytesIO()
    Writer(file, protocol=5).dump(value)
    return Reader(io.BytesIO(file.getvalue())).load()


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
    try:
        if isinstance(value, Attributed):
            items = frozen(without_attributes(value))
            attributes = compared_attributes(value)
            return (Attributed, items, frozen(attributes)) if attributes else items
        if isinstance(value, (list, tuple, deque, ValuesView)):
            return tuple(map(frozen, value))
        if isinstance(value, Mapping):
            return dict, frozenset(map(frozen, value.items()))
        if isinstance(value, Set):
            return frozenset(map(frozen, value))
        return _object_key(value)
    except RecursionError:
        reason = "cannot compare a cyclic or very deeply nested value: use plain data"
        raise ClusterError(reason) from None


def _object_key(value: Any) -> Hashable:
    kind: Any = type(value)
    if isinstance(value, (bytearray, memoryview)):
        return bytes(value)
    has_attributes = hasattr(value, "__dict__") or hasattr(kind, "__slots__")
    is_singleton = callable(value) or isinstance(value, Enum)
    if kind.__eq__ is object.__eq__ and has_attributes and not is_singleton:
        args = value.args if isinstance(value, BaseException) else ()  # not in __dict__
        return kind, frozen((args, value.__getstate__()))
    with suppress(TypeError):
        hash(value)
        return value  # type: ignore[no-any-return]
    if isinstance(value, msgspec.Struct):
        return kind, frozen(msgspec.structs.astuple(value))
    if is_dataclass(value):
        compared = [
            getattr(value, field.name) for field in fields(value) if field.compare
        ]
        return kind, frozen(compared)
    return frozen(value.tolist()) if hasattr(value, "tolist") else _EqualityKey(value)


class _EqualityKey:
    """A wrapper that makes any value a dict key, at the cost of a linear search."""

    def __init__(self, value: Any) -> None:
        self.value = value

    def __hash__(self) -> int:
        return 0

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _EqualityKey) and bool(self.value == other.value)
