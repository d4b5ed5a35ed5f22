"""Whether a protocol has kept a call in its data, from where it may await it later."""

from collections import deque
from collections.abc import Iterable, Sequence
from types import MethodType, ModuleType
from typing import Any

from p2pkit.core.driver import NodeTimer
from p2pkit.core.operations import Operation

MAX_VALUES = 20_000
"""Maximum values that are searched; larger data is assumed to hold the call."""

_COLLECTIONS = (list, tuple, set, frozenset, deque)
_LEAVES = (int, float, str, bytes, type, ModuleType, Operation, NodeTimer)
_MACHINERY = ("ctx", "receive", "_async_tasks", "_AsyncMethods__rpc")
"""The attributes of a protocol that lead to all its calls, kept or not."""


def holds_any(roots: Iterable[object], calls: Sequence[object]) -> bool:
    """Return whether one of the calls is in these values, at any depth."""
    wanted = set(map(id, calls))
    seen: set[int] = set()
    values = list(roots)
    for value in values:  # breadth first: the list grows
        if id(value) in wanted or len(values) > MAX_VALUES:
            return True
        if id(value) not in seen and not isinstance(value, _LEAVES):
            seen.add(id(value))
            values += _parts_of(value)
    return False


def _parts_of(value: Any) -> Iterable[object]:
    if isinstance(value, dict):
        return [*value, *value.values()]
    if isinstance(value, _COLLECTIONS):
        return value
    if isinstance(value, MethodType):
        return [value.__self__]
    attributes = dict(getattr(value, "__dict__", {}))
    for base in type(value).__mro__:
        for slot in vars(base).get("__slots__", ()):
            attributes[slot] = getattr(value, slot, None)
    return [part for name, part in attributes.items() if name not in _MACHINERY]
