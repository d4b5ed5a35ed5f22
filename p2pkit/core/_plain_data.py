"""Copies a node's state into built-in types, as the default ``inspect`` returns it."""

from collections.abc import Iterable
from copy import copy
from enum import Enum
from functools import partial
from itertools import chain, repeat
from operator import attrgetter
from typing import Any

import msgspec

from p2pkit.core._attributes import (
    SCALARS,
    data_attributes,
    form_of,
    is_read_by_vars,
    unpack,
)
from p2pkit.core.addresses import Contact, Id

NOT_COPIED = "<cannot copy "
"""The start of the text that stands for data that is missing from a copy."""

MAX_DEPTH = 100
"""Maximum nesting; a deeper copy could not be pickled or compared."""

MAX_REPEATS = 20_000
"""Maximum extra copies of shared containers, which can grow exponentially in number."""

MAX_SIMPLE_DEPTH = 4

_LEAVES = SCALARS | {Id, Contact}
_BUILT_IN = SCALARS | {tuple, list, dict}


def plain_attributes(node: Any) -> dict[str, Any]:
    """Return a copy of a node's public data, sorted by name."""
    return {
        name: value if type(value) in SCALARS else _attribute_copy(value, node)
        for name, value in sorted(data_attributes(node).items())
        if not name.startswith("_")
    }


def _attribute_copy(value: Any, node: Any) -> Any:
    if type(value) in (list, dict, set):
        plain = _quick_copy(value)
        return plain_data(value, node) if plain is None else plain
    return _with_members(value, plain_data(value, node))


def _quick_copy(value: Any) -> Any:
    """Return the copy of a collection of a common shape; None for any other.

    An invariant inspects every node after every event, so logs must be cheap to copy.
    """
    try:
        if type(value) is set:
            return sorted(value) if SCALARS.issuperset(map(type, value)) else None
        first = next(iter(value.values() if type(value) is dict else value), None)
        if type(first) not in _BUILT_IN:
            return _flat_objects(value) if type(value) is list else None
        if type(first) is tuple and not _BUILT_IN.issuperset(map(type, first)):
            return None
        plain = msgspec.to_builtins(
            value, builtin_types=(bytes,), order="deterministic"
        )
        is_complete = plain == value
    except Exception:  # noqa: BLE001  # `plain_data` copies or names what msgspec cannot
        return None
    return plain if is_complete else None


def _flat_objects(values: list[Any]) -> list[dict[str, Any]] | None:
    """Return the attributes of objects if all of them are scalars; else None."""
    if not all(map(is_read_by_vars, set(map(type, values)))):
        return None
    rows = [value.__dict__.copy() for value in values]
    fields = chain.from_iterable(map(dict.values, rows))
    return rows if all(rows) and SCALARS.issuperset(map(type, fields)) else None


def _with_members(value: Any, plain: Any) -> Any:
    """Put enums back into the copy of an attribute, also of a helper object.

    Otherwise ``state["role"] == Role.LEADER`` is never true, and invariants pass.
    """
    if isinstance(value, Enum):
        return plain if isinstance(value, (int, str)) else value
    if type(plain) is dict and form_of(type(value)) == "object":
        _, fields = unpack(value)
        return {name: _with_members(fields.get(name), plain[name]) for name in plain}
    return plain


def plain_data(value: Any, owner: Any = None) -> Any:
    """Return a deep copy in built-in types, with sets and dictionaries sorted.

    A reference back to `owner`, or to an enclosing value, is not followed.

    Examples
    --------
    >>> from collections import deque
    >>> plain_data({"seen": {2, 1}, "log": deque("a"), "rest": iter([])})
    {'log': ['a'], 'rest': '<cannot copy list_iterator>', 'seen': [1, 2]}
    """
    return _Copier().copy(value, (id(owner),))


class _Copier:
    def __init__(self) -> None:
        self._visited: dict[int, Any] = {}  # holds the values, so no id is reused
        self._repeats = 0

    def copy(self, value: Any, parents: tuple[int, ...]) -> Any:
        if type(value) in SCALARS:
            return value
        if id(value) in parents:
            return f"<the enclosing {type(value).__name__}>"
        if id(value) not in self._visited and _is_simple(value):
            try:
                return _to_builtins(value, order="deterministic")
            except TypeError:  # struct keys, or items that do not compare: None and "a"
                return self._copy_parts(value, parents)
        return self._copy_parts(value, parents)

    def _copy_parts(self, value: Any, parents: tuple[int, ...]) -> Any:
        if isinstance(value, Enum):
            is_sentinel = type(value.value) is object
            return value.name if is_sentinel else self.copy(value.value, parents)
        form, content = unpack(value)
        if isinstance(content, bytearray):  # msgspec would encode it as base64
            return bytes(content)
        if form == "scalar":
            return _to_builtins(content)
        if form == "text":
            return content if isinstance(value, type) else _to_builtins(value)
        if form in ("opaque", "machinery") or self._is_too_large(value, parents):
            return f"{NOT_COPIED}{type(value).__name__}>"
        inner = partial(self.copy, parents=(*parents, id(value)))
        if form == "mapping":
            pairs = [(_key(key, inner(key)), inner(item)) for key, item in content]
            return _dictionary(pairs)
        if form == "set":
            return _sorted(map(inner, content))
        if form == "sequence":
            return type(content)(map(inner, content))
        return _record(value, {name: inner(field) for name, field in content.items()})

    def _is_too_large(self, value: Any, parents: tuple[int, ...]) -> bool:
        is_repeat = id(value) in self._visited
        self._visited[id(value)] = value
        self._repeats += is_repeat
        return len(parents) > MAX_DEPTH or (is_repeat and self._repeats > MAX_REPEATS)


def _is_simple(value: Any) -> bool:
    """Return whether msgspec, which is much faster, finds just the data in a value."""
    level = [value]
    for _ in range(MAX_SIMPLE_DEPTH + 1):
        kinds = set(map(type, level))
        if kinds <= _LEAVES:
            return True
        below: list[Any] = []
        for kind in kinds - _LEAVES:
            values = level
            if len(kinds) > 1:
                values = [item for item in level if type(item) is kind]
            if (parts := _simple_parts(kind, values)) is None:
                return False
            below += chain.from_iterable(parts)
        level = below
    return False


def _simple_parts(kind: Any, values: list[Any]) -> Iterable[Iterable[Any]] | None:
    """Return the parts of values of one class; None if msgspec would read others."""
    if issubclass(kind, (list, tuple)):
        return values
    if issubclass(kind, dict):
        return chain(values, map(dict.values, values))
    if kind in (set, frozenset):  # sets of sets have no total order
        has_sets = frozenset in map(type, chain.from_iterable(values))
        return None if has_sets else values
    if issubclass(kind, msgspec.Struct) and form_of(kind) == "record":
        return map(msgspec.structs.astuple, values)
    if issubclass(kind, Enum):
        return [map(attrgetter("_value_"), values)]
    return _dataclass_parts(kind, values)


def _dataclass_parts(kind: Any, values: list[Any]) -> Iterable[Iterable[Any]] | None:
    """Return the fields of dataclasses, unless they have other attributes too."""
    fields = getattr(kind, "__dataclass_fields__", None)
    if not fields:
        return None
    if not kind.__dictoffset__:
        columns = [map(getattr, values, repeat(name), repeat(None)) for name in fields]
        return columns if set(kind.__slots__) <= fields.keys() else None
    attributes: list[Any] = list(map(vars, values))
    has_only_fields = set().union(*attributes) == fields.keys()
    return map(dict.values, attributes) if has_only_fields else None


def _plain_scalar(value: Any) -> Any:
    """Return a subclass of a scalar as its base, and any other value as text."""
    base: Any
    for base in (int, float, bytes):
        if isinstance(value, base):
            return base(value)
    return str.__str__(value) if isinstance(value, str) else str(value)


_to_builtins = partial(
    msgspec.to_builtins, builtin_types=(bytes,), enc_hook=_plain_scalar
)


def _record(original: Any, fields: dict[str, Any]) -> Any:
    if isinstance(original, tuple):
        return tuple(fields.values())
    if not isinstance(original, msgspec.Struct):
        return fields or type(original).__name__
    twin = copy(original)  # so that msgspec applies the class's tag and field names
    for name, field in fields.items():
        msgspec.structs.force_setattr(twin, name, field)
    return _to_builtins(twin)


def _key(original: Any, plain: Any) -> Any:
    """Return the copy of a key in a form that can be hashed."""
    if isinstance(plain, dict):
        fields = ", ".join(f"{name}={field!r}" for name, field in plain.items())
        is_struct = isinstance(original, msgspec.Struct)
        return repr(original) if is_struct else f"{type(original).__name__}({fields})"
    if not isinstance(plain, (list, tuple)):
        return plain
    originals = original if isinstance(original, tuple) else plain
    return tuple(map(_key, originals, plain))


def _dictionary(pairs: list[tuple[Any, Any]]) -> Any:
    """Return a sorted dictionary; or the pairs, if two keys have equal copies."""
    items = dict(pairs)
    if len(items) < len(pairs):
        return _sorted(pairs)
    return {key: items[key] for key in _sorted(items)}


def _sorted(values: Iterable[Any]) -> list[Any]:
    items = list(values)
    try:
        return sorted(items)
    except TypeError:
        return sorted(items, key=repr)
