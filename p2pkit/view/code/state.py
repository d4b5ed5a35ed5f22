"""Copies of a node's attributes, and the changes between two of them.

A copy holds only plain data, so copies from an edited class and its original can be
compared, although the two have their own message classes.
"""

import sys
from collections import deque
from collections.abc import Callable, Iterator
from enum import Enum
from functools import lru_cache
from itertools import groupby
from numbers import Number
from operator import itemgetter
from types import SimpleNamespace
from typing import Any, Literal, NamedTuple

import msgspec

from p2pkit.core import Contact, Id, Reply, Request
from p2pkit.core.state import instance_attributes

MAX_DEPTH = 6
"""Maximum nesting that is copied; a change below it is not seen."""

MAX_ITEMS = 10_000
"""Of a larger collection only the length is kept."""

MAX_WHOLE_LIST = 8
"""A change in a longer list names the indexes."""

_PLAIN = frozenset({type(None), bool, int, float, str, bytes, Id, Contact})
_DRIVER_PACKAGES = ("p2pkit.core.", "p2pkit.sim.", "p2pkit.harness.", "p2pkit.cluster.")
_NOT_STATE = frozenset({"ctx", "config", "receive", "_async_tasks"})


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
    """Return a copy of the attributes that a protocol's own code can change."""
    kind: type = type(node)
    shared = {name: getattr(node, name) for name in _class_collections(kind)}
    private = "_" if hasattr(node, "_given_packages") else "_AsyncMethods__"
    return {
        name: plain_copy(value, (id(node),))
        for name, value in (shared | instance_attributes(node)).items()
        if name not in _NOT_STATE and not name.startswith(private)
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
    try:
        return _copy(value, parents)
    except Exception:  # noqa: BLE001  # a user's object must not fail the traced node
        return _placeholder(type(value).__name__)


def _copy(value: Any, parents: tuple[int, ...]) -> Any:
    if type(value).__module__ == "numpy" and hasattr(value, "tolist"):
        return plain_copy(value.tolist(), parents)
    if isinstance(value, Enum):
        return value.name
    if isinstance(value, (Number, str, bytes)):
        return value
    if isinstance(value, bytearray):
        return bytes(value)
    if len(parents) > MAX_DEPTH or id(value) in parents:
        return _placeholder(type(value).__name__)
    parents = (*parents, id(value))
    if isinstance(value, (dict, list, deque, set, frozenset)) or type(value) is tuple:
        return _collection_copy(value, parents)
    if not (names := _field_names(value)):
        is_data = isinstance(value, msgspec.Struct) and names is not None
        name = type(value).__name__
        return _record_class(name, ())() if is_data else _placeholder(name)
    fields = (plain_copy(getattr(value, name, None), parents) for name in names)
    return _record_class(type(value).__name__, names)(fields)


def _collection_copy(value: Any, parents: tuple[int, ...]) -> Any:
    if len(value) > MAX_ITEMS:
        return _record_class(type(value).__name__, ("length",))([len(value)])
    if _PLAIN.issuperset(map(type, value)):
        items = list(value)
    else:
        # Most of Kademlia's 160 buckets are empty.
        items = [
            [] if type(one) is list and not one else plain_copy(one, parents)
            for one in value
        ]
    if isinstance(value, dict):
        values = [plain_copy(one, parents) for one in value.values()]
        pairs = list(zip(items, values, strict=True))
        return dict(pairs) if _are_keys(items) else pairs
    if isinstance(value, (set, frozenset)) and _are_keys(items):
        return frozenset(items)
    return tuple(items) if isinstance(value, tuple) else items


def _are_keys(items: list[Any]) -> bool:
    """Return whether copies are distinct and hashable, as their originals were."""
    try:
        return len(set(items)) == len(items)
    except TypeError:
        return False


def _field_names(value: Any) -> tuple[str, ...] | None:
    """Return the fields of an object that holds data; None for timers and such."""
    kind = type(value)
    if isinstance(value, (Request, Reply)):
        return _given_fields(value)
    if isinstance(value, msgspec.Struct) and value.__struct_config__.eq:
        return value.__struct_fields__
    if isinstance(value, tuple):
        return getattr(kind, "_fields", None)
    if isinstance(value, SimpleNamespace):
        return tuple(vars(value))
    module = kind.__module__
    is_standard = module.partition(".")[0] in sys.stdlib_module_names
    if is_standard or module.startswith(_DRIVER_PACKAGES) or callable(value):
        return None
    return tuple(
        name for name in instance_attributes(value) if not name.startswith("__")
    )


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
    members = {one: property(itemgetter(index)) for index, one in enumerate(fields)}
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
