"""Whether a protocol has kept a call in its data, from where it may await it later."""

from collections import deque
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from functools import partial
from inspect import unwrap
from types import CellType, FunctionType, MethodType, ModuleType
from typing import Any

from p2pkit.core.driver import NodeTimer
from p2pkit.core.operations import Operation

MAX_VALUES = 20_000
"""Maximum values that are searched."""

_COLLECTIONS = (list, tuple, set, frozenset, deque)
_LEAVES = (int, float, str, bytes, type, ModuleType, Operation, NodeTimer)
_MACHINERY = ("ctx", "receive", "_async_tasks", "_AsyncMethods__rpc")
"""The attributes of a protocol that lead to all its calls, kept or not."""


def holds_any(roots: Iterable[object], calls: Sequence[object]) -> bool | None:
    """Return whether `roots` hold any of `calls`; None if too large to search."""
    wanted = set(map(id, calls))
    seen: set[int] = set()
    values = list(roots)
    is_complete = True
    for value in values:  # breadth first: the list grows
        if id(value) in wanted:
            return True
        if id(value) not in seen and not isinstance(value, _LEAVES):
            seen.add(id(value))
            parts = _parts_of(value)
            if len(values) + len(parts) <= MAX_VALUES:
                values += parts
            else:
                is_complete = False
    return False if is_complete else None


def _parts_of(value: Any) -> Collection[object]:
    if isinstance(value, dict):
        return [*value, *value.values()]
    if isinstance(value, _COLLECTIONS):
        return value
    if isinstance(value, MethodType):
        return [value.__self__]
    if isinstance(value, partial):
        return [value.func, value.args, value.keywords]
    if isinstance(value, FunctionType):
        return [value.__closure__, value.__defaults__]
    if isinstance(value, CellType):
        with suppress(ValueError):  # the variable is not set
            return [value.cell_contents]
    attributes = dict(getattr(value, "__dict__", {}))
    for base in type(value).__mro__:
        for slot in vars(base).get("__slots__", ()):
            attributes[slot] = getattr(value, slot, None)
    return [part for name, part in attributes.items() if name not in _MACHINERY]


def global_calls(function: Any) -> list[object]:
    """Return the calls in a function's global variables and small collections."""
    variables = list(getattr(unwrap(function), "__globals__", {}).values())
    items: list[object] = []
    for variable in variables:
        if isinstance(variable, (dict, *_COLLECTIONS)) and len(variable) <= MAX_VALUES:
            items.extend(_parts_of(variable))
    return [value for value in variables + items if isinstance(value, Operation)]
