"""Gives each node its own copy of the settings that it could change.

A graph or a latency table grows with the cluster, so that a copy for each node would
not fit in memory. Nodes share such a setting, and a trial reports a change to it.
"""

import copy
import sys
from itertools import chain
from typing import Any

import msgspec

from p2pkit.core._attributes import SCALARS, form_of, unpack

SMALL_ITEMS = 1_000
"""Size up to which a setting is copied for any number of nodes."""

MAX_COPIED_ITEMS = 500_000
"""Maximum size of all copies of a larger setting: about 30 MB, or 0.1 s of copying."""

ITEM_BYTES = 64  # the memory of an item, to compare arrays with collections
VISIT_ITEMS = 5  # the cost of a part that is copied by itself, not in bulk
MAX_PLANS = 8

_plans: dict[int, tuple[Any, dict[str, "_Parts"]]] = {}
"""By the id of recent settings: they, and the parts of their mutable fields."""


def own_settings(config: Any, nodes: int = 1) -> Any:
    """Return settings for the last of `nodes` nodes; `config` if nothing can change."""
    fields = _mutable_fields(config)
    if not fields:
        return config
    own = copy.copy(config)
    for name, parts in fields.items():
        is_copied = parts.size <= SMALL_ITEMS or parts.size * nodes <= MAX_COPIED_ITEMS
        value = parts.copy() if is_copied else _shared(parts.value)
        msgspec.structs.force_setattr(own, name, value)
    return own


def large_settings(config: Any) -> dict[str, Any]:
    """Return the mutable settings that nodes may have to share."""
    fields = _mutable_fields(config).items()
    return {name: parts.value for name, parts in fields if parts.size > SMALL_ITEMS}


def is_constant(value: Any) -> bool:
    """Return whether a value holds no data that can change."""
    return type(value) in SCALARS or not _Parts(value).is_mutable


def _mutable_fields(config: Any) -> dict[str, "_Parts"]:
    if id(config) not in _plans:
        names = getattr(config, "__struct_fields__", ())
        fields = {name: _Parts(getattr(config, name)) for name in names}
        mutable = {name: parts for name, parts in fields.items() if parts.is_mutable}
        if len(_plans) >= MAX_PLANS:
            _plans.clear()
        _plans[id(config)] = config, mutable
        return mutable
    return _plans[id(config)][1]


def _shared(value: Any) -> Any:
    """Return a value for several nodes: of an array, a read-only view."""
    if form_of(type(value)) == "array" and hasattr(value, "setflags"):
        value = value.view()
        value.setflags(write=False)
    return value


class _Parts:
    """Sorts the parts of a value, so that a copy visits as few as possible."""

    def __init__(self, value: Any) -> None:
        self.value = value
        self.size = 0  # of a copy, in items; not exact beyond MAX_COPIED_ITEMS
        self._seen: dict[int, Any] = {}  # holds the values, so no id is reused
        self._kept: dict[int, Any] = {}  # what all copies share, by the original's id
        self._flat: list[Any] = []  # built-in collections of constants
        try:
            self.is_mutable = not self._is_constant(value)
            if self.is_mutable and self.size <= MAX_COPIED_ITEMS:
                self.copy()
        except Exception:  # noqa: BLE001  # Python cannot copy it, so nodes share it
            self.is_mutable = True
            self.size = MAX_COPIED_ITEMS + 1

    def copy(self) -> Any:
        """Return a copy of the value."""
        if self._flat and self._flat[-1] is self.value:
            return self.value.copy()
        memo = self._kept | {id(part): part.copy() for part in self._flat}
        return copy.deepcopy(self.value, memo)

    def _is_constant(self, value: Any) -> bool:
        """Return whether nodes can share a value: it is immutable, or is not data."""
        if type(value) in SCALARS:
            return True
        if id(value) not in self._seen and self.size <= MAX_COPIED_ITEMS:
            self._seen[id(value)] = value
            if self._examine(value):
                self._kept[id(value)] = value
        return id(value) in self._kept

    def _examine(self, value: Any) -> bool:
        kind = type(value)
        form = form_of(kind)
        if form == "array" or kind is bytearray:
            self.size += getattr(value, "nbytes", sys.getsizeof(value)) // ITEM_BYTES
            return kind is memoryview
        if form in ("scalar", "text", "machinery", "opaque", "queue") or kind is object:
            return True
        if kind in (dict, list, set) and len(value) > MAX_COPIED_ITEMS:
            self.size += len(value)
            return False
        form, content = unpack(value)
        if form == "opaque":
            return True
        items = len(content)
        if isinstance(content, dict):
            content = content.values()
        elif form == "mapping":
            content = list(chain.from_iterable(content))
        are_constant = SCALARS.issuperset(map(type, content))
        are_constant = are_constant or False not in set(map(self._is_constant, content))
        if are_constant and _is_frozen(kind):
            return True
        if are_constant and kind in (dict, list, set):
            self._flat.append(value)
            self.size += VISIT_ITEMS + items
        else:  # `deepcopy` visits each item
            self.size += VISIT_ITEMS * (1 + items)
        return False


def _is_frozen(kind: type) -> bool:
    options = getattr(kind, "__struct_config__", None)
    options = options or getattr(kind, "__dataclass_params__", None)
    if options is not None:
        return bool(options.frozen)
    return issubclass(kind, tuple | frozenset | type(vars(object)))
