"""Copies of a node's attributes, and the changes between two of them.

A copy holds only plain data, so copies from an edited class and its original can be
compared, although the two have their own message classes.
"""

from collections import deque
from collections.abc import Callable, Iterator
from enum import Enum
from functools import lru_cache
from itertools import groupby
from operator import itemgetter
from typing import Any, Literal, NamedTuple

from p2pkit.core import Contact, Id, Reply, Request
from p2pkit.introspection.attributes import (
    SCALARS,
    Form,
    data_attributes,
    large_size,
    unpack,
)

MAX_DEPTH = 6
"""Maximum nesting that is copied; a change below it is not seen."""

MAX_ITEMS = 10_000
"""Of a larger collection only the length is kept."""

MAX_WHOLE_LIST = 8
"""A change in a longer list names the indexes."""

_PLAIN = SCALARS | {Id, Contact}


class Change(NamedTuple):
    """A change at a `path`: an attribute's name, and then keys, indexes or ranges."""

    path: tuple[Any, ...]
    kind: Literal["set", "new", "deleted", "items", "reordered"]
    old: Any = None  # for ``items``, those that were removed
    new: Any = None  # for ``items``, those that were added

    def text(self, show: Callable[[Any], str]) -> str:
        """Return the change as one line; `show` returns the text of a value."""
        name, *keys = self.path
        where = name + "".join(_key_text(key, show) for key in keys)
        match self.kind:
            case "set":
                return f"{where}: {show(self.old)} → {show(self.new)}"
            case "new":
                return f"{where} = {show(self.new)}"
            case "deleted":
                return f"{where} is deleted"
            case "reordered":
                return f"{where} is reordered: {show(self.new)}"
        gains = [f"gains {show(self.new)}"] if self.new else []
        losses = [f"loses {show(self.old)}"] if self.old else []
        return f"{where} {' and '.join(gains + losses)}"


class _Field(str):
    """The name of an attribute in a path."""

    __slots__ = ()


class _Record(tuple[Any, ...]):
    """The copy of an object; each subclass has the name and the fields of a class."""

    __slots__ = ()
    _fields: tuple[str, ...]

    def __eq__(self, other: object) -> bool:
        return type(self) is type(other) and super().__eq__(other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = tuple.__hash__


def _key_text(key: Any, show: Callable[[Any], str]) -> str:
    if isinstance(key, _Field):
        return f".{key}"
    if isinstance(key, range):
        return f"[{key[0]} to {key[-1]}]"
    return f"[{show(key)}]"


def attributes_of(node: Any) -> dict[str, Any]:
    """Return a copy of a node's data, its contacts and its class's collections."""
    kind: type = type(node)
    names = (*_class_collections(kind), "contacts")
    others = {name: getattr(node, name, None) for name in names}
    hides_private = hasattr(node, "_given_packages")
    return {
        name: plain_copy(value, (id(node),))
        for name, value in (others | data_attributes(node)).items()
        if not (hides_private and name.startswith("_"))
    }


@lru_cache(maxsize=64)
def _class_collections(kind: type) -> list[str]:
    """Return the names of the collections that all nodes of a class share."""
    members = {k: x for base in reversed(kind.__mro__) for k, x in vars(base).items()}
    names = [k for k, x in members.items() if isinstance(x, (dict, list, set, deque))]
    return [name for name in names if not name.startswith("__")]


def plain_copy(value: Any, parents: tuple[int, ...] = ()) -> Any:
    """Return a deep copy in built-in types; `parents` are the ids of its containers."""
    if type(value) in _PLAIN:
        return value
    name = type(value).__name__
    if length := large_size(value, MAX_ITEMS):
        return _record_class(name, ("length",))([length])
    form, content = unpack(value)
    if form in ("scalar", "text"):
        return _scalar_copy(content)
    is_too_deep = len(parents) > MAX_DEPTH or id(value) in parents
    if is_too_deep or form in ("opaque", "machinery"):
        return _placeholder(name)
    parents = (*parents, id(value))
    if form in ("record", "object"):
        is_rpc = isinstance(value, (Request, Reply))
        names = _given_fields(value) if is_rpc else tuple(content)
        fields = (plain_copy(content[field], parents) for field in names)
        return _record_class(name, names)(fields)
    return _collection_copy(form, content, parents)


def _scalar_copy(value: Any) -> Any:
    if isinstance(value, Enum):
        return value.name
    return bytes(value) if isinstance(value, bytearray) else value


def _collection_copy(form: Form, content: Any, parents: tuple[int, ...]) -> Any:
    if form == "mapping":
        keys = _copies([key for key, _ in content], parents)
        values = _copies([value for _, value in content], parents)
        pairs = list(zip(keys, values, strict=True))
        return dict(pairs) if _are_keys(keys) else pairs
    items = _copies(content, parents)
    if form == "set" and _are_keys(items):
        return frozenset(items)
    return tuple(items) if isinstance(content, tuple) else items


def _copies(values: Any, parents: tuple[int, ...]) -> list[Any]:
    if _PLAIN.issuperset(map(type, values)):
        return list(values)
    # Most of Kademlia's 160 buckets are empty.
    return [
        [] if type(value) is list and not value else plain_copy(value, parents)
        for value in values
    ]


def _are_keys(items: list[Any]) -> bool:
    """Return whether copies are distinct and hashable, as their originals were."""
    try:
        return len(set(items)) == len(items)
    except TypeError:
        return False


def _given_fields(message: Request | Reply) -> tuple[str, ...]:
    """Return the fields but the random transaction id, and those left empty."""
    names = message.__struct_fields__
    defaults = zip(reversed(names), reversed(message.__struct_defaults__), strict=False)
    empty = {
        name
        for name, default in defaults
        if default in (None, ()) and getattr(message, name) is default
    }
    return tuple(name for name in names if name not in empty and name != "tid")


@lru_cache(maxsize=4096)
def _record_class(name: str, fields: tuple[str, ...]) -> type[_Record]:
    members = {field: property(itemgetter(index)) for index, field in enumerate(fields)}
    return type(name, (_Record,), {**members, "_fields": fields, "__slots__": ()})


@lru_cache(maxsize=4096)
def _placeholder(name: str) -> object:
    """Return what stands for every object of a class whose content is not copied."""
    return type(name, (), {})()


def changes_between(old: dict[str, Any], new: dict[str, Any]) -> Iterator[Change]:
    """Yield the changes between two results of `attributes_of`."""
    yield from _changed_keys((), old, new)
    for name, value in new.items():
        is_same_dict = isinstance(value, dict) and value == old.get(name)
        if is_same_dict and list(value) != list(old[name]):
            yield Change((name,), "reordered", new=list(value))


def _changed_keys(
    path: tuple[Any, ...], old: dict[Any, Any], new: dict[Any, Any]
) -> Iterator[Change]:
    for key, value in new.items():
        if key in old:
            yield from _changes((*path, key), old[key], value)
        else:
            yield Change((*path, key), "new", new=value)
    yield from (Change((*path, key), "deleted") for key in old if key not in new)


def _changes(path: tuple[Any, ...], old: Any, new: Any) -> Iterator[Change]:
    if old is new or old == new:
        return
    if type(old) is not type(new):
        yield Change(path, "set", old, new)
    elif isinstance(new, dict):
        yield from _changed_keys(path, old, new)
    elif isinstance(new, frozenset):
        yield Change(path, "items", old - new, new - old)
    elif isinstance(new, _Record):
        for name, before, after in zip(new._fields, old, new, strict=True):
            yield from _changes((*path, _Field(name)), before, after)
    elif isinstance(new, list):
        yield from _list_changes(path, old, new)
    else:
        yield Change(path, "set", old, new)


def _list_changes(
    path: tuple[Any, ...], old: list[Any], new: list[Any]
) -> Iterator[Change]:
    if len(old) == len(new) > MAX_WHOLE_LIST:
        pairs = enumerate(zip(old, new, strict=True))
        for (before, after), run in groupby(pairs, itemgetter(1)):
            first, *others = (index for index, _ in run)
            key = range(first, others[-1] + 1) if others else first
            yield from _changes((*path, key), before, after)
    elif old and new[: len(old)] == old:
        yield Change(path, "items", new=new[len(old) :])
    else:
        yield Change(path, "set", old, new)
