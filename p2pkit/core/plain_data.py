"""Copies a node's state into built-in types, as the default ``inspect`` returns it.

No collection loses an entry, a key, or an order that its equality depends on. What is
not data, such as a pending call, is replaced by the name of its class.
"""

import marshal
from collections import Counter, OrderedDict
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from copy import copy
from enum import Enum
from functools import partial, reduce
from itertools import chain, compress, count, repeat
from operator import attrgetter, is_not, itemgetter, ne, or_
from typing import Any
from weakref import WeakKeyDictionary

import msgspec

from p2pkit.core.addresses import Contact, Id
from p2pkit.introspection.attributed import Attributed, with_attributes
from p2pkit.introspection.attributes import (
    SCALARS,
    Form,
    any_has_attributes,
    collection_attributes,
    data_attributes,
    form_of,
    has_attributes_besides_items,
    is_read_by_vars,
    unpack,
)

NOT_COPIED = "<cannot copy "
"""The start of the text that stands for data that is missing from a copy."""

ACTIVE = "<active>"
"""What stands for an attribute's running timer, pending call, lock or function."""

MAX_DEPTH = 100
"""Maximum nesting; a deeper copy could not be pickled or compared."""

MAX_REPEATS = 20_000
"""Maximum extra copies of shared containers, which can grow exponentially in number."""

MAX_SIMPLE_DEPTH = 4

_VALUES = SCALARS - {type(None)}
_LEAVES = SCALARS | {Id, Contact}
_BUILT_IN = SCALARS | {tuple, list, dict}

_FLAT_ITEMS = WeakKeyDictionary[Any, dict[str, list[Any]]]()
"""By node and attribute, the items of a collection that are known to hold no others."""


def plain_attributes(node: Any) -> dict[str, Any]:
    """Return a copy of a node's public data, sorted by name."""
    return {
        name: value if type(value) in _VALUES else _attribute_copy(node, name, value)
        for name, value in sorted(data_attributes(node).items())
        if name[:1] != "_"
    }


def stand_in(machinery: Any) -> str | None:
    """Return `ACTIVE`, or None for None and for a timer or a call that has ended."""
    if machinery is None or getattr(machinery, "call", True) is None:
        return None
    if hasattr(machinery, "when") and hasattr(machinery, "cancelled"):  # asyncio's
        has_ended = machinery.cancelled() or not getattr(machinery, "_scheduled", False)
    else:
        done = getattr(machinery, "done", False)
        has_ended = done() if callable(done) else done
    return None if has_ended else ACTIVE


def with_stand_ins(node: Any, attributes: dict[str, Any]) -> dict[str, Any]:
    """Return a node's `dotted_attributes`, with `ACTIVE` for each running timer."""
    empty = [name for name, value in attributes.items() if value is None]
    return attributes | {name: stand_in(_held(node, name)) for name in empty}


def _held(node: Any, name: str) -> Any:
    """Return the attribute with a dotted name, or None."""
    return reduce(lambda x, part: getattr(x, part, None), name.split("."), node)


def _attribute_copy(node: Any, name: str, value: Any) -> Any:
    if value is None:  # as `data_attributes` also has it for a timer
        return stand_in(getattr(node, name, None))
    if type(value) in (list, dict, set):
        plain = _quick_copy(node, name, value)
    elif isinstance(value, OrderedDict) or has_attributes_besides_items(type(value)):
        plain = _quick_subclass_copy(node, name, value)
    else:
        return _as_attribute(value, plain_data(value, node))
    return plain_data(value, node) if plain is None else plain


def _quick_subclass_copy(node: Any, name: str, value: Any) -> Any:
    """Return the `_quick_copy` of the items, with the order and attributes added."""
    if isinstance(value, OrderedDict):
        plain = _quick_ordered_copy(node, name, value)
    elif isinstance(value, dict):  # not `dict(value)`: a `__getitem__` may count reads
        plain = _quick_copy(node, name, dict(dict.items(value)))
    elif isinstance(value, list):
        plain = _quick_copy(node, name, list.copy(value))
    else:
        return None
    if plain is None:
        return None
    return _Copier().add_attributes(plain, value, (id(node), id(value)))


def _quick_ordered_copy(node: Any, name: str, value: OrderedDict[Any, Any]) -> Any:
    keys = list(OrderedDict.keys(value))
    if not SCALARS.issuperset(map(type, keys)):
        return None
    items = _quick_copy(node, name, list(OrderedDict.values(value)))
    return None if items is None else OrderedDict(zip(keys, items, strict=True))


def _quick_copy(node: Any, name: str, value: Any) -> Any:
    """Return the copy of a collection of a common shape; None for any other.

    An invariant inspects every node after every event, so logs must be cheap to copy.
    """
    is_dict = type(value) is dict
    if not value:
        return {} if is_dict else []
    try:
        if type(value) is set:
            return sorted(value) if SCALARS.issuperset(map(type, value)) else None
        first = next(iter(value.values() if is_dict else value))
        if type(first) not in _BUILT_IN:
            return None if is_dict else _flat_objects(value)
        if type(first) is tuple and not _BUILT_IN.issuperset(map(type, first)):
            return None
        known = _FLAT_ITEMS.setdefault(node, {}).setdefault(name, [])
        return _flat_copy(value, type(first), known) or _built_in_copy(value)
    except Exception:  # noqa: BLE001  # `plain_data` copies or names what msgspec cannot
        return None


def _flat_copy(value: Any, item_type: type, known: list[Any]) -> Any:
    """Return the copy of a collection of scalars or rows of them; else None.

    Only the items that differ from those `known` since the last call are examined.
    """
    del known[len(value) :]
    if item_type is dict:
        return _copy_rows(value, known) if type(value) is list else None
    if item_type is list or not _are_immutable(value, known):
        return None
    return value[:] if type(value) is list else {k: value[k] for k in sorted(value)}


def _copy_rows(rows: list[Any], known: list[Any]) -> list[Any] | None:
    if set(map(type, rows)) != {dict}:
        return None
    known += [None] * (len(rows) - len(known))
    for index in compress(count(), map(ne, known, rows)):
        row = rows[index]
        if not SCALARS.issuperset(map(type, chain(row, row.values()))):
            return None
        known[index] = dict(sorted(row.items()))
    return list(map(or_, known, rows))  # the sorted keys, with the present values


def _built_in_copy(value: Any) -> Any:
    """Return the copy of nested lists and dictionaries; None if msgspec alters them."""
    marshal.dumps(value)  # refuses subclasses, which msgspec takes for their bases
    plain = msgspec.to_builtins(value, builtin_types=(bytes,), order="deterministic")
    return plain if plain == value else None


def _are_immutable(value: Any, known: list[Any]) -> bool:
    """Return whether a list or dictionary holds only scalars and tuples of them."""
    if type(value) is dict and not SCALARS.issuperset(map(type, value)):
        return False
    items = list(value.values()) if type(value) is dict else value
    if appended := items[len(known) :]:
        if not _are_flat(appended):
            return False
        known += appended
    if known != items:
        if not _are_flat(compress(items, map(is_not, items, known))):
            return False
        known[:] = items
    return True


def _are_flat(items: Iterable[Any]) -> bool:
    rows = (item if type(item) is tuple else (item,) for item in items)
    return SCALARS.issuperset(map(type, chain.from_iterable(rows)))


def _flat_objects(values: list[Any]) -> list[dict[str, Any]] | None:
    """Return the attributes of objects if all of them are scalars; else None."""
    if not all(map(is_read_by_vars, set(map(type, values)))):
        return None
    rows = [value.__dict__.copy() for value in values]
    fields = chain.from_iterable(map(dict.values, rows))
    return rows if all(rows) and SCALARS.issuperset(map(type, fields)) else None


def _as_attribute(value: Any, plain: Any) -> Any:
    """Adjust the copy of an attribute of a node, or of its helper objects.

    An enum stays, or else ``state["role"] == Role.LEADER`` is never true and invariants
    pass. A timer is its `stand_in`, as in the node itself.
    """
    if isinstance(value, Enum):
        return plain if isinstance(value, (int, str)) else value
    form = form_of(type(value))
    if type(plain) is dict and form == "object":
        _, fields = unpack(value)
        return {name: _as_attribute(fields.get(name), plain[name]) for name in plain}
    return stand_in(value) if form == "machinery" else plain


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
        if form == "machinery":
            return type(value).__name__
        is_new = id(value) not in self._visited
        if form == "opaque" or self._is_too_large(value, parents):
            return f"{NOT_COPIED}{type(value).__name__}>"
        parents = (*parents, id(value))
        # `copy` has already tried a built-in collection as a whole.
        is_collection = form in ("mapping", "set", "sequence")
        may_be_simple = is_new and is_collection and type(value) not in _BUILT_IN
        copy_all = self._copy_at_once if may_be_simple else self._copy_each
        plain = _copy_content(value, form, content, partial(copy_all, parents=parents))
        return self.add_attributes(plain, value, parents)

    def add_attributes(self, plain: Any, value: Any, parents: tuple[int, ...]) -> Any:
        """Return the copy of a collection's items with copies of its attributes."""
        attributes = collection_attributes(value).items()
        copies = {name: self.copy(part, parents) for name, part in attributes}
        return with_attributes(plain, copies)

    def _copy_at_once(self, items: Sequence[Any], parents: tuple[int, ...]) -> Any:
        if _is_simple(items):
            with suppress(TypeError):  # as in `copy`
                return _to_builtins(items, order="deterministic")
        return self._copy_each(items, parents)

    def _copy_each(self, items: Sequence[Any], parents: tuple[int, ...]) -> Any:
        return list(map(self.copy, items, repeat(parents)))

    def _is_too_large(self, value: Any, parents: tuple[int, ...]) -> bool:
        is_repeat = id(value) in self._visited
        self._visited[id(value)] = value
        self._repeats += is_repeat
        return len(parents) > MAX_DEPTH or (is_repeat and self._repeats > MAX_REPEATS)


def _copy_content(
    value: Any, form: Form, content: Any, copy_all: Callable[[Sequence[Any]], Any]
) -> Any:
    if form == "mapping":
        return _copy_mapping(value, content, copy_all)
    if form == "set":
        return _sorted(copy_all(content))
    if form == "sequence":
        return type(content)(copy_all(content))
    fields = copy_all(list(content.values()))
    return _record(value, dict(zip(content, fields, strict=True)))


def _copy_mapping(
    value: Any, content: list[tuple[Any, Any]], copy_all: Callable[[Sequence[Any]], Any]
) -> dict[Any, Any]:
    originals = keys = list(map(itemgetter(0), content))
    if not SCALARS.issuperset(map(type, keys)):
        keys = list(map(_key, keys, copy_all(keys)))
    items = copy_all(list(map(itemgetter(1), content)))
    pairs = list(zip(keys, items, strict=True))
    if not isinstance(value, OrderedDict):
        return _dictionary(pairs, originals)
    plain = OrderedDict(pairs)
    return plain if len(plain) == len(pairs) else OrderedDict(_distinct_keys(pairs))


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
    if issubclass(kind, OrderedDict) or any_has_attributes(kind, values):
        return None
    if issubclass(kind, (list, tuple)):
        return values
    if issubclass(kind, dict):
        parts = chain(values, map(dict.values, values))
        return parts if _keys_stay_distinct(values) else None
    if kind in (set, frozenset):  # sets of sets have no total order
        has_sets = frozenset in map(type, chain.from_iterable(values))
        return None if has_sets else values
    if issubclass(kind, msgspec.Struct) and form_of(kind) == "record":
        return map(msgspec.structs.astuple, values)
    if issubclass(kind, Enum):
        return [map(attrgetter("_value_"), values)]
    return _dataclass_parts(kind, values)


def _keys_stay_distinct(dictionaries: list[Any]) -> bool:
    """Return whether msgspec merges no keys, as it does two enums with one value."""
    kinds = set(map(type, chain.from_iterable(dictionaries)))
    if kinds == {tuple}:
        kinds = set(map(type, chain.from_iterable(chain.from_iterable(dictionaries))))
    if kinds <= _LEAVES:
        return True
    try:
        keys = dict.fromkeys(chain.from_iterable(dictionaries))
        return len(_to_builtins(keys, order="deterministic")) == len(keys)
    except Exception:  # noqa: BLE001  # a key may be any object of the user's
        return False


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
    # msgspec gives the layout, but would drop the order and attributes of a field.
    layout = _to_builtins(twin)
    if isinstance(layout, dict):
        copies = dict(zip(twin.__struct_encode_fields__, fields.values(), strict=True))
        return {name: copies.get(name, field) for name, field in layout.items()}
    tags = layout[: twin.__struct_config__.tag is not None]
    return type(layout)([*tags, *fields.values()][: len(layout)])


def _key(original: Any, plain: Any) -> Any:
    """Return the copy of a key in a form that can be hashed."""
    if isinstance(plain, dict):
        fields = ", ".join(f"{name}={field!r}" for name, field in plain.items())
        is_struct = isinstance(original, msgspec.Struct)
        return repr(original) if is_struct else f"{type(original).__name__}({fields})"
    if isinstance(plain, Attributed):
        return repr(plain)
    if not isinstance(plain, (list, tuple)):
        return plain
    originals = original if isinstance(original, tuple) else plain
    return tuple(map(_key, originals, plain))


def _dictionary(pairs: list[tuple[Any, Any]], originals: list[Any]) -> dict[Any, Any]:
    """Return a dictionary that is sorted by key; `originals` are the uncopied keys."""
    items = dict(pairs)
    if len(items) < len(pairs):
        # By class first: if only the values decided, a swap of two would not show.
        classes = (type(key).__name__ for key in originals)
        ranked = _sorted(zip(classes, pairs, strict=True))
        items = _distinct_keys([pair for _, pair in ranked])
    return {key: items[key] for key in _sorted(items)}


def _distinct_keys(pairs: list[tuple[Any, Any]]) -> dict[Any, Any]:
    """Return a dictionary in which keys with equal copies are numbered: ``Lock #2``."""
    items: dict[Any, Any] = {}
    copies = Counter[Any]()
    for key, item in pairs:
        copies[key] += 1
        items[key if copies[key] == 1 else f"{key} #{copies[key]}"] = item
    return items


def _sorted(values: Iterable[Any]) -> list[Any]:
    items = list(values)
    try:
        return sorted(items)
    except TypeError:
        return sorted(items, key=repr)
