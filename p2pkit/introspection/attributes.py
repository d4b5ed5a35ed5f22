"""The definition of a node's state: which attributes are data, and what they contain.

``inspect``, the node panel, the default picture, a trial's report and the code view all
read a node through `data_attributes` and `unpack`. They only present it differently.
"""

import sys
from array import array
from collections import UserDict, UserList, UserString, defaultdict
from collections.abc import (
    AsyncGenerator,
    Awaitable,
    Callable,
    Generator,
    Iterator,
    Mapping,
    Sequence,
    Set,
    ValuesView,
)
from datetime import date, time, timedelta
from enum import Enum
from functools import cached_property, lru_cache, partial
from itertools import compress, count
from math import prod
from numbers import Number
from types import (
    BuiltinFunctionType,
    FunctionType,
    MemberDescriptorType,
    MethodType,
    ModuleType,
    NoneType,
    SimpleNamespace,
)
from typing import Any, Literal
from weakref import WeakKeyDictionary

import msgspec

Form = Literal[
    "scalar",  # a number, a string, bytes, None or a member of an enum
    "text",  # a value that its text identifies, such as a date or a path
    "array",
    "queue",
    "mapping",
    "set",
    "sequence",
    "record",  # a struct, a named tuple or an exception
    "object",  # any other instance whose attributes are all that it holds
    "opaque",  # data that Python cannot read, such as a database connection
    "machinery",  # not data: a timer, a pending call, a lock, a function and such
]

SCALARS = frozenset({NoneType, bool, int, float, str, bytes})

MAX_NAME_PARTS = 3
"""Maximum length of a dotted name, such as ``store.log.entries``."""

BASE_ATTRIBUTES = ("ctx", "config", "contacts")
"""The attributes that the `__init__` of `core.Protocol` sets."""

_NOT_STATE = frozenset({*BASE_ATTRIBUTES, "_async_tasks"})

_MACHINERY_TYPES = (
    FunctionType,
    BuiltinFunctionType,
    MethodType,
    partial,
    ModuleType,
    Awaitable,
    Generator,
    AsyncGenerator,
)

# These classes are given by name, because their modules are in higher layers.
_MACHINERY_STRUCTS = ("p2pkit.core.driver.NodeTimer", "p2pkit.core.congestion.")
_MACHINERY_MODULES = (
    "p2pkit.core.", "p2pkit.sim.simulation.", "p2pkit.net.", "p2pkit.aio.",
    "p2pkit.cluster.", "p2pkit.harness.", "asyncio.", "concurrent.", "threading.",
    "_thread.", "socket.", "ssl.", "logging.", "random.", "numpy.random.",
    "functools.", "contextlib.", "weakref.", "p2pkit.classroom.sandbox.",
    "p2pkit.introspection.", "p2pkit.pickling.", "p2pkit.runtime.",
    "p2pkit.untrusted.",
)  # fmt: skip
_TEXT_CLASSES = ("uuid.", "pathlib.", "ipaddress.", "re.Pattern", "builtins.sentinel")
_ARRAY_CLASSES = ("numpy.ndarray", "numpy.generic")
_QUEUE_CLASSES = ("queue.Queue", "asyncio.queues.Queue")

_KNOWN_PACKAGES = {"p2pkit", *sys.stdlib_module_names} - {"__main__", "builtins"}
"""Packages whose collections have attributes only to store their items."""

_STORAGE: dict[type, str] = {
    UserDict: "data",
    UserList: "data",
    defaultdict: "default_factory",
}
"""The attribute that a subclass of each of these collections inherits."""

_INITIAL_MACHINERY = WeakKeyDictionary[type, dict[str, bool]]()
"""By class, the attributes that begin as machinery (True) or as None (False)."""


def _by_class[T](function: Callable[[type], T]) -> Callable[[type], T]:
    """Cache a function of a class; mypy lets no class into a plain `lru_cache`."""
    return lru_cache(maxsize=512)(function)


def data_attributes(node: Any) -> dict[str, Any]:
    """Return the attributes of a node that hold data, without copying them.

    An attribute that is sometimes a timer and sometimes None must not make equal nodes
    differ. It stays None if ``__init__`` sets it to None, and stays absent if
    ``__init__`` sets it to a timer.
    """
    began_as_machinery = _INITIAL_MACHINERY.get(type(node), {})
    data: dict[str, Any] = {}
    for name, value in _instance_attributes(node).items():
        if name in _NOT_STATE:
            continue
        if value is not None and form_of(type(value)) != "machinery":
            data[name] = value
        elif not began_as_machinery.get(name, value is not None):
            data[name] = None
    return data


def note_initial_attributes(node: Any, *, again: bool = False) -> None:
    """Tell `data_attributes` how the nodes of a class begin; call it on a new node.

    Only a class's first node is read, because ``vars`` slows down later access to an
    instance's attributes. `again` adds those of a later stage of the set-up.
    """
    if type(node) in _INITIAL_MACHINERY and not again:
        return
    began_as_machinery = _INITIAL_MACHINERY.setdefault(type(node), {})
    for name, value in _instance_attributes(node).items():
        if value is None or form_of(type(value)) == "machinery":
            began_as_machinery.setdefault(name, value is not None)


def dotted_attributes(node: Any) -> dict[str, Any]:
    """Return `data_attributes`, with those of helper objects as ``outer.inner``."""
    return dict(_flatten(data_attributes(node), "", {id(node)}))


def _flatten(
    attributes: dict[str, Any], prefix: str, seen: set[int]
) -> Iterator[tuple[str, Any]]:
    is_last_part = prefix.count(".") + 1 == MAX_NAME_PARTS
    for name, value in attributes.items():
        if form_of(type(value)) != "object":
            yield prefix + name, value
        elif id(value) in seen:
            continue
        elif is_last_part or not (inner := data_attributes(value)):
            yield prefix + name, value
        else:
            seen.add(id(value))
            yield from _flatten(inner, f"{prefix}{name}.", seen)


def unpack(value: Any) -> tuple[Form, Any]:
    """Return a value's form and its content, one level deep.

    The content of a record or an object is a dictionary of its fields, and that of a
    mapping is a list of pairs. An array or a queue becomes a sequence. Machinery stays
    in its place, because a leaked entry is state.

    Examples
    --------
    >>> unpack({"log": print})
    ('mapping', [('log', <built-in function print>)])
    """
    form = form_of(type(value))
    try:
        return _unpack(form, value)
    except Exception:  # noqa: BLE001  # reading a user's object must not crash its node
        return "opaque", None


def collection_attributes(value: Any) -> dict[str, Any]:
    """Return the public data that a collection holds besides its items."""
    if not has_attributes_besides_items(type(value)):
        return {}
    storage = [_STORAGE.get(base) for base in type(value).__mro__]
    return {
        name: field
        for name, field in _instance_attributes(value).items()
        if str(name)[:1] != "_"
        and name not in storage
        and form_of(type(field)) != "machinery"
    }


def any_has_attributes(kind: type, values: list[Any]) -> bool:
    """Return whether any of these instances of a class has `collection_attributes`."""
    if not has_attributes_besides_items(kind):
        return False
    slots, _ = _slots_and_caches(kind)
    candidates = values if slots else compress(values, map(vars, values))
    return any(map(collection_attributes, candidates))


@_by_class
def has_attributes_besides_items(kind: type) -> bool:
    """Return whether a class is a collection whose instances can have attributes."""
    is_collection = form_of(kind) in ("mapping", "set", "sequence")
    if not (is_collection or issubclass(kind, tuple)):
        return False
    slots, _ = _slots_and_caches(kind)
    is_known = kind.__module__.partition(".")[0] in _KNOWN_PACKAGES
    return not is_known and bool(kind.__dictoffset__ or slots)


def large_size(value: Any, limit: int) -> int | None:
    """Return a collection's size if it exceeds `limit`, for a view to skip `unpack`."""
    if form_of(type(value)) not in ("mapping", "set", "sequence", "array"):
        return None
    try:
        size = prod(value.shape) if hasattr(value, "shape") else len(value)
    except Exception:  # noqa: BLE001  # `unpack` reports it as opaque
        return None
    return size if size > limit else None


def _unpack(form: Form, value: Any) -> tuple[Form, Any]:
    match form:
        case "array":
            items = value.tolist()  # numpy's long double returns itself
            return ("scalar", value) if type(items) is type(value) else unpack(items)
        case "queue":
            return unpack(value.queue if hasattr(value, "queue") else value._queue)
        case "text":
            return form, value.__name__ if isinstance(value, type) else str(value)
        case "mapping":
            return form, list(value.items())
        case "sequence" if isinstance(value, tuple):
            return form, tuple(value)
        case "sequence" | "set":
            return form, list(value)
        case "record" | "object":
            return form, _fields(value)
    return form, value


def _fields(value: Any) -> dict[str, Any]:
    if isinstance(value, msgspec.Struct):
        return msgspec.structs.asdict(value)
    if isinstance(value, tuple):
        return dict(zip(value._fields, value, strict=True))  # type: ignore[attr-defined]
    if isinstance(value, BaseException):
        return {"type": type(value), "args": value.args, **vars(value)}
    if _is_protocol(type(value)):
        return data_attributes(value)
    return _instance_attributes(value)


def _instance_attributes(instance: Any) -> dict[str, Any]:
    """Return the attributes in ``__slots__`` and in ``__dict__``, except for caches."""
    slots, caches = _slots_and_caches(type(instance))
    attributes = {
        name: getattr(instance, name) for name in slots if hasattr(instance, name)
    }
    if type(instance).__dictoffset__:
        attributes.update(vars(instance))
    for name in caches:
        attributes.pop(name, None)
    return attributes


@_by_class
def _slots_and_caches(kind: type) -> tuple[list[str], list[str]]:
    slots = []
    caches = ["__orig_class__"] if hasattr(kind, "__class_getitem__") else []
    if _derives_from(kind, ("networkx.",)):
        caches.append("__networkx_cache__")
    for base in reversed(kind.__mro__):
        has_caches = not _is_protocol(base)  # a node may create state on first use
        for name, member in vars(base).items():
            if isinstance(member, MemberDescriptorType) and name != "__dict__":
                slots.append(name)
            elif has_caches and isinstance(member, cached_property):
                caches.append(name)
    return slots, caches


@_by_class
def is_read_by_vars(kind: type) -> bool:
    """Return whether the fields of a class's instances are exactly their ``vars``."""
    is_object = form_of(kind) == "object" and not _is_protocol(kind)
    return is_object and not any(_slots_and_caches(kind))


@_by_class
def form_of(kind: type) -> Form:
    """Return the form of the instances of a class."""
    if issubclass(kind, _MACHINERY_TYPES) or _derives_from(kind, _MACHINERY_STRUCTS):
        return "machinery"
    if issubclass(kind, (array, memoryview)) or _derives_from(kind, _ARRAY_CLASSES):
        return "array"
    if issubclass(kind, (NoneType, Number, str, bytes, bytearray, Enum)):
        return "scalar"
    is_text = issubclass(kind, (date, time, timedelta, range, count, type, UserString))
    if is_text or _derives_from(kind, _TEXT_CLASSES):
        return "text"
    return _container_form(kind) or _instance_form(kind)


def _container_form(kind: type) -> Form | None:
    is_named_tuple = issubclass(kind, tuple) and hasattr(kind, "_fields")
    if is_named_tuple or issubclass(kind, (msgspec.Struct, BaseException)):
        return "record"
    if issubclass(kind, Mapping):
        return "mapping"
    if issubclass(kind, Set):
        return "set"
    if issubclass(kind, (Sequence, ValuesView)):
        return "sequence"
    return "queue" if _derives_from(kind, _QUEUE_CLASSES) else None


def _instance_form(kind: type) -> Form:
    if kind is object or issubclass(kind, SimpleNamespace) or _is_protocol(kind):
        return "object"
    # Not the bases: a user's subclass, such as of `asyncio.Protocol`, may hold data.
    if f"{kind.__module__}.".startswith(_MACHINERY_MODULES):
        return "machinery"
    # A class that is written in C keeps its data outside of its attributes.
    constructors = (vars(base).get("__new__") for base in kind.__mro__[:-1])
    is_native = any(isinstance(new, BuiltinFunctionType) for new in constructors)
    has_attributes = kind.__dictoffset__ or hasattr(kind, "__slots__")
    return "object" if has_attributes and not is_native else "opaque"


@_by_class
def _is_protocol(kind: type) -> bool:
    return _derives_from(kind, ("p2pkit.core.context.Protocol",))


def _derives_from(kind: type, prefixes: tuple[str, ...]) -> bool:
    names = (f"{base.__module__}.{base.__name__}" for base in kind.__mro__)
    return any(name.startswith(prefixes) for name in names)
