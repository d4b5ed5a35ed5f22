"""Gives each node its own copy of the settings that it could change.

A graph or a latency table grows with the cluster, so that a copy for each node would
not fit in memory. Nodes share such a setting, read-only where Python allows that, and
a trial reports a change to it.

An object that the protocol's code also names is not copied, since the code may compare
the two, as in ``config.strategy is GREEDY``. It is shared like any global.
"""

import copy
import sys
from collections.abc import Callable, Container
from functools import cache, cached_property
from itertools import chain
from typing import Any

import msgspec

from p2pkit.introspection.attributes import SCALARS, Form, form_of, unpack
from p2pkit.introspection.named_values import named_values
from p2pkit.introspection.read_only import read_only

SMALL_ITEMS = 1_000
"""Size up to which a setting is copied for any number of nodes."""

MAX_COPIED_ITEMS = 500_000
"""Maximum size of all copies of a larger setting: about 30 MB, or 0.1 s of copying."""

ITEM_BYTES = 64  # the memory of an item, to compare arrays with collections
VISIT_ITEMS = 5  # the cost of a part that is copied by itself, not in bulk
MAX_PLANS = 8

_BUILT_IN = dict, list, set

_plans: dict[tuple[type, int], tuple[Any, dict[str, _Parts]]] = {}
"""By protocol and the id of recent settings: they, and their mutable fields."""


def own_settings(protocol: type, config: Any, nodes: int = 1) -> Any:
    """Return settings for the last of `nodes` nodes; `config` if nothing can change."""
    fields = _mutable_fields(protocol, config)
    if not fields:
        return config
    own = copy.copy(config)
    copies: dict[int, Any] = {}  # an object in two settings stays one object
    for name, parts in fields.items():
        is_copied = parts.size <= SMALL_ITEMS or parts.size * nodes <= MAX_COPIED_ITEMS
        value = parts.copy(copies) if is_copied else parts.shared
        msgspec.structs.force_setattr(own, name, value)
    return own


def large_settings(protocol: type, config: Any) -> dict[str, Any]:
    """Return the mutable settings that nodes may have to share."""
    fields = _mutable_fields(protocol, config).items()
    return {name: parts.value for name, parts in fields if parts.size > SMALL_ITEMS}


def is_constant(value: Any) -> bool:
    """Return whether a value holds no data that can change."""
    return type(value) in SCALARS or not _Parts(value).is_mutable


def _mutable_fields(protocol: type, config: Any) -> dict[str, _Parts]:
    key = protocol, id(config)
    if key in _plans:
        return _plans[key][1]
    named = cache(lambda: named_values(protocol, type(config)))
    names = getattr(config, "__struct_fields__", ())
    fields = {name: _Parts(getattr(config, name), named) for name in names}
    mutable = {name: parts for name, parts in fields.items() if parts.is_mutable}
    if len(_plans) >= MAX_PLANS:
        _plans.clear()
    _plans[key] = config, mutable
    return mutable


class _Parts:
    """Sorts the parts of a value, so that a copy visits as few as possible.

    `named` returns the ids of the objects that must stay themselves.
    """

    def __init__(self, value: Any, named: Callable[[], Container[int]] = set) -> None:
        self.value = value
        self.size = 0  # of a copy, in items; not exact beyond MAX_COPIED_ITEMS
        self._named = named
        self._seen: dict[int, Any] = {}  # holds the values, so no id is reused
        self._kept: dict[int, Any] = {}  # what all copies share, by the original's id
        self._flat: dict[int, Any] = {}  # parts that hold only constants, likewise
        try:
            self.is_mutable = not self._is_constant(value)
            if self.is_mutable and self.size <= MAX_COPIED_ITEMS:
                self._require_copyable()
        except Exception:  # noqa: BLE001  # Python cannot copy it, so nodes share it
            self.is_mutable = True
            self.size = MAX_COPIED_ITEMS + 1
            self.shared = value

    @cached_property
    def shared(self) -> Any:
        """The value for the nodes that get no copy."""
        return read_only(self.value, {})

    def copy(self, copies: dict[int, Any]) -> Any:
        """Return a copy of the value; `copies` has those of parts, by their ids."""
        if id(self.value) not in self._flat:
            copies.update(self._kept)
        for key in self._flat.keys() - copies.keys():
            copies[key] = copy.copy(self._flat[key])
        return copy.deepcopy(self.value, copies)

    def _require_copyable(self) -> None:
        if type(self.value) not in _BUILT_IN or id(self.value) not in self._flat:
            self.copy({})

    def _is_constant(self, value: Any) -> bool:
        """Return whether nodes can share a value: it is immutable, or is not data."""
        if type(value) in SCALARS:
            return True
        if id(value) not in self._seen and self.size <= MAX_COPIED_ITEMS:
            self._seen[id(value)] = value
            if self._examine(value):
                self._kept[id(value)] = value
        return id(value) in self._kept

    def _must_stay_itself(self, value: Any) -> bool:
        module = type(value).__module__
        if module == "unittest.mock":  # its test reads the calls from the original
            return True
        is_ours = module.startswith("p2pkit.")  # spares the search
        return not is_ours and id(value) in self._named()

    def _examine(self, value: Any) -> bool:
        kind = type(value)
        form = form_of(kind)
        if form == "array" or kind is bytearray:
            self.size += getattr(value, "nbytes", sys.getsizeof(value)) // ITEM_BYTES
            return kind is memoryview
        if form in ("scalar", "text", "machinery", "opaque", "queue") or kind is object:
            return True
        if form in ("object", "record") and self._must_stay_itself(value):
            return True
        if kind in _BUILT_IN and len(value) > MAX_COPIED_ITEMS:
            self.size += len(value)
            return False
        form, content = (form, value) if kind in _BUILT_IN else unpack(value)
        if form == "opaque":
            return True
        items = len(content)
        content = _members(kind, form, content)
        are_constant = SCALARS.issuperset(map(type, content))
        are_constant = are_constant or False not in set(map(self._is_constant, content))
        if are_constant and _is_frozen(kind):
            return True
        is_plain = form == "object" and not hasattr(kind, "__deepcopy__")
        if are_constant and (kind in _BUILT_IN or is_plain):
            self._flat[id(value)] = value
            self.size += VISIT_ITEMS + items
        else:  # `deepcopy` visits each item
            self.size += VISIT_ITEMS * (1 + items)
        return False


def _members(kind: type, form: Form, content: Any) -> Any:
    """Return the items of a collection, with its keys, or the values of fields."""
    if kind is dict:
        return [*content, *content.values()]
    if form == "mapping":
        return list(chain.from_iterable(content))
    return content.values() if isinstance(content, dict) else content


def _is_frozen(kind: type) -> bool:
    options = getattr(kind, "__struct_config__", None)
    options = options or getattr(kind, "__dataclass_params__", None)
    if options is not None:
        return bool(options.frozen)
    return issubclass(kind, tuple | frozenset | type(vars(object)))
