"""Gives each node its own copy of the settings that it could change."""

import copy
from collections.abc import Callable
from functools import partial
from itertools import chain
from typing import Any

import msgspec

from p2pkit.core._attributes import SCALARS, form_of, unpack

MAX_ARRAY_BYTES = 1_000_000
"""Maximum size of an array that is copied for each node; a larger one is read-only."""

MAX_PLANS = 8

_plans: dict[int, tuple[Any, dict[str, Callable[[], Any]]]] = {}
"""By the id of recent settings: they, and what copies each of their mutable fields."""


def own_settings(config: Any) -> Any:
    """Return settings for one node: `config` itself if nothing in it can change."""
    plan = _plans.get(id(config))
    if plan is None:
        if len(_plans) >= MAX_PLANS:
            _plans.clear()
        plan = _plans[id(config)] = config, _copiers(config)
    _, copiers = plan
    if not copiers:
        return config
    own = copy.copy(config)
    for name, copier in copiers.items():
        msgspec.structs.force_setattr(own, name, copier())
    return own


def is_constant(value: Any) -> bool:
    """Return whether a value holds no data that can change."""
    return type(value) in SCALARS or _Parts().is_constant(value)


def _copiers(config: Any) -> dict[str, Callable[[], Any]]:
    copiers: dict[str, Callable[[], Any]] = {}
    for name in getattr(config, "__struct_fields__", ()):
        value = getattr(config, name)
        parts = _Parts()
        if not parts.is_constant(value):
            copiers[name] = partial(parts.copy, value)
    return copiers


class _Parts:
    """Sorts the parts of a value, so that a copy visits as few as possible."""

    def __init__(self) -> None:
        self._seen: dict[int, Any] = {}  # holds the values, so no id is reused
        self._kept: dict[int, Any] = {}  # what all copies share, by the original's id
        self._flat: list[Any] = []  # built-in collections of constants

    def copy(self, value: Any) -> Any:
        """Return a copy of the value that `is_constant` has examined."""
        if self._flat and self._flat[-1] is value:
            return value.copy()
        memo = self._kept | {id(part): part.copy() for part in self._flat}
        return copy.deepcopy(value, memo)

    def is_constant(self, value: Any) -> bool:
        """Return whether nodes can share a value: it is immutable, or is not data."""
        if type(value) in SCALARS:
            return True
        if id(value) not in self._seen:
            self._seen[id(value)] = value
            if self._examine(value):
                self._kept[id(value)] = value
        return self._kept.get(id(value)) is value

    def _examine(self, value: Any) -> bool:
        kind = type(value)
        form = form_of(kind)
        if form == "array":
            if hasattr(value, "setflags") and value.nbytes > MAX_ARRAY_BYTES:
                view = self._kept[id(value)] = value.view()
                view.setflags(write=False)
            return kind is memoryview
        if form in ("scalar", "text", "machinery", "opaque", "queue") or kind is object:
            return kind is not bytearray
        form, content = unpack(value)
        if form == "opaque":
            return True
        if isinstance(content, dict):
            content = content.values()
        elif form == "mapping":
            content = chain.from_iterable(content)
        are_constant = [self.is_constant(part) for part in content]
        if not all(are_constant):
            return False
        if kind in (dict, list, set):
            self._flat.append(value)
        return _is_frozen(kind)


def _is_frozen(kind: type) -> bool:
    options = getattr(kind, "__struct_config__", None)
    options = options or getattr(kind, "__dataclass_params__", None)
    if options is not None:
        return bool(options.frozen)
    return issubclass(kind, tuple | frozenset | type(vars(object)))
