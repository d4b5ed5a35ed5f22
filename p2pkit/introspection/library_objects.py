"""Objects that installed modules hold, which must stay themselves in another process.

Pickle copies a sentinel such as ``dataclasses.MISSING``, and cloudpickle copies a class
whose variable has another name. A test with ``is`` or ``isinstance`` then fails.

Such an object is sent as its name, a digest of its content, and a copy. The receiver
takes its own object of that name if the digest is the same. If not, the sender has
edited or replaced the object, and the receiver loads the copy. That copy is either the
object itself, or a pickle of it that is loaded only if it is needed.
"""

import copyreg
import dataclasses
import hashlib
import importlib
import pickle
import pkgutil
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from enum import Enum
from functools import cached_property, lru_cache, partial
from types import FunctionType, GenericAlias, ModuleType, UnionType
from typing import Any

from p2pkit.introspection.attributes import SCALARS
from p2pkit.introspection.user_code import (
    is_library_module,
    is_user_module,
    variables_of,
)

MAX_PARTS = 5_000
"""Maximum number of values in an object that is compared; a larger one is copied."""

_COPIED_PACKAGES = ("builtins", "dataclasses", "typing", "msgspec", "p2pkit")
"""Their instances are in nearly every pickle, and are not worth a search."""

_CACHE_ATTRIBUTES = (
    "__slotnames__",
    "__annotations__",
    "__annotations_cache__",
    "__annotate_func__",
)
"""Python adds these to a class when it is used."""


def is_global(value: Any) -> bool:
    """Return whether a value is found in its module under its own name."""
    target: Any = sys.modules.get(value.__module__)
    name = getattr(value, "__name__", "")  # a type alias has no qualified one
    for part in getattr(value, "__qualname__", name).split("."):
        target = getattr(target, part, None)
    return target is value


@lru_cache(maxsize=256)
def may_be_sentinel(kind: type) -> bool:
    """Return whether a class is a library's, and compares its instances by identity."""
    compares_by_identity = kind.__eq__ is object.__eq__  # type: ignore[comparison-overlap]
    return compares_by_identity and not issubclass(kind, type) and may_be_held(kind)


def is_sentinel(value: Any) -> bool:
    """Return whether a value has an identity, and at most scalar attributes.

    Other arguments and results of calls are copied, as their receiver may change them.
    """
    kind: Any = type(value)
    return may_be_sentinel(kind) and has_scalar_state(value)


def has_scalar_state(value: Any) -> bool:
    """Return whether all attributes of an object are scalars."""
    state: Any = object.__getstate__(value)
    groups = state if isinstance(state, tuple) else [state]  # a dict, and the slots
    parts = (part for group in groups if group for part in group.values())
    return SCALARS.issuperset(map(type, parts))


def reduce_by_name(value: Any, copy: Callable[[Any], Any]) -> tuple[Any, ...] | None:
    """Return how to pickle an object that a library holds, or None for any other.

    `copy` returns what is pickled as the copy.
    """
    if value is dataclasses.MISSING:  # in every dataclass, so it takes no search
        return pkgutil.resolve_name, ("dataclasses:MISSING",)
    if isinstance(value, (type, FunctionType)):
        # A compiled class may name a module that does not exist.
        has_home = value.__module__ in sys.modules
        is_users = has_home and not _is_importable_library(value.__module__)
        if is_users or is_global(value):
            return None
    elif not may_be_held(type(value)):
        return None
    place = _libraries().place_of(value)
    if place is None:
        return None
    return reduce_variable(value, *place, copy)


def reduce_variable(
    value: Any, module: str, name: str, copy: Callable[[Any], Any]
) -> tuple[Any, ...] | None:
    """Return how to pickle a module's variable; None if it cannot go by its name."""
    is_still_there = variables_of(module).get(name) is value
    if not is_still_there or not (digest := digest_of(value, module)):
        return None
    return _own_or_copy, (module, name, digest, copy(value))


def find_collection(name: str, value: Any) -> tuple[str, str] | None:
    """Return the library that has a collection under this name, and its digest."""
    if type(value) not in (dict, list, set):
        return None
    for module, variables in _libraries().variables.items():
        if variables.get(name) is value:
            digest = digest_of(value, module)
            return (module, digest) if digest else None
    return None


def may_be_held(kind: type) -> bool:
    """Return whether it is worth looking for a class's instances in libraries."""
    if kind is object or kind is type(dataclasses.MISSING):
        return True
    home = str(kind.__module__)
    if home.partition(".")[0] in _COPIED_PACKAGES or not _is_importable_library(home):
        return False
    return not issubclass(kind, (Enum, GenericAlias, UnionType))  # these pickle well


def _is_importable_library(name: str) -> bool:
    """Return whether a library has a file, and is not known here under an alias."""
    variables = variables_of(name)
    has_file = isinstance(variables.get("__file__"), str)
    return has_file and variables.get("__name__") == name and is_library_module(name)


class _Libraries:
    """The installed modules that were loaded at one time, other than p2pkit's."""

    def __init__(self, modules: dict[str, ModuleType]) -> None:
        self._count = len(modules)
        self._newest = next(reversed(modules.values()), None)
        self.variables = {
            name: variables_of(name)
            for name in modules
            if not name.startswith("p2pkit.") and _is_importable_library(name)
        }
        self._places: dict[type, dict[int, tuple[str, str]]] = {}  # by type and id

    def is_current(self) -> bool:
        """Return whether no module has been imported or removed since."""
        with suppress(RuntimeError):  # another thread is importing one
            newest = next(reversed(sys.modules.values()))
            return newest is self._newest and len(sys.modules) == self._count
        return False

    def place_of(self, value: Any) -> tuple[str, str] | None:
        """Return the module and the variable that hold an object, if any do."""
        kind = type(value)
        if kind not in self._places:
            self._places[kind] = self._search(kind)
        return self._places[kind].get(id(value))

    def _search(self, kind: type) -> dict[int, tuple[str, str]]:
        # A module enters `sys.modules` after those that it imports, so the first one
        # that has an object is the one that made it.
        places: dict[int, tuple[str, str]] = {}
        for module, variables in self.variables.items():
            if id(kind) in self._held_types[module]:
                for name, value in list(variables.items()):
                    if type(value) is kind:
                        places.setdefault(id(value), (module, name))
        return places

    @cached_property
    def _held_types(self) -> dict[str, frozenset[int]]:
        """By module, the ids of the types of its variables."""
        return {
            module: frozenset(map(id, map(type, list(variables.values()))))
            for module, variables in self.variables.items()
        }


_loaded = _Libraries({})


def _libraries() -> _Libraries:
    """Return the installed modules that are loaded now."""
    global _loaded
    if not _loaded.is_current():
        _loaded = _Libraries(sys.modules.copy())
    return _loaded


# Comparing an object with that of another process.


def digest_of(value: Any, module: str) -> str:
    """Return a digest of a module's object, or "" if it cannot be compared."""
    package = module.partition(".")[0]
    digest = hashlib.sha256()
    # An object's own `__reduce__` may raise anything.
    with suppress(Exception):
        for count, word in enumerate(_describe(value, package, ())):
            if count > MAX_PARTS:
                return ""
            digest.update(f"{word!a} ".encode())
        return digest.hexdigest()
    return ""


def _describe(value: Any, package: str, outer: tuple[int, ...]) -> Iterator[Any]:
    """Yield words that are the same in every process for the same content.

    Raises `pickle.PicklingError` if it holds code of the user's from outside `package`.
    """
    kind = type(value)
    if kind in SCALARS:
        yield value
    elif id(value) in outer:
        yield outer.index(id(value))
    elif isinstance(value, ModuleType):
        yield value.__name__
    elif isinstance(value, type | FunctionType) and _is_importable(value, package):
        yield value.__module__, value.__qualname__
    else:
        parts = _parts(value)
        yield kind.__name__, len(parts)
        for part in parts:
            yield from _describe(part, package, (*outer, id(value)))


def _is_importable(definition: type | FunctionType, package: str) -> bool:
    home = definition.__module__
    has_file = "__file__" in variables_of(home)
    is_users = home == "__main__" or (has_file and is_user_module(home))
    if is_users and str(home).partition(".")[0] != package:
        reason = f"{definition.__qualname__} is not a library's"
        raise pickle.PicklingError(reason)
    return home == "builtins" or is_global(definition)


def _parts(value: Any) -> list[Any]:
    """Return the values that a copy of an object is made from."""
    kind = type(value)
    if kind in (list, tuple):
        return list(value)
    if kind in (set, frozenset):
        return sorted(value, key=repr)
    if kind is dict:
        return [part for item in value.items() for part in item]
    if isinstance(value, type):
        attributes = {
            name: part
            for name, part in vars(value).items()
            if name not in _CACHE_ATTRIBUTES
        }
        return [value.__qualname__, value.__bases__, attributes]
    if isinstance(value, FunctionType):
        code = value.__code__
        cells = [cell.cell_contents for cell in value.__closure__ or ()]
        used = [value.__globals__.get(name) for name in code.co_names]
        defaults = value.__defaults__, value.__kwdefaults__
        return [code.co_name, code.co_firstlineno, defaults, vars(value), cells, used]
    if isinstance(value, classmethod | staticmethod):
        return [value.__func__]
    if isinstance(value, property):
        return [value.fget, value.fset]
    if kind is partial:  # its pickle shows whether its `__dict__` was ever read
        return [value.func, value.args, value.keywords, vars(value)]
    return _pickled_parts(value)


def _pickled_parts(value: Any) -> list[Any]:
    reducer = copyreg.dispatch_table.get(type(value))
    try:
        reduced = reducer(value) if reducer else value.__reduce_ex__(4)
    except TypeError:  # a descriptor or a lock
        return [getattr(value, "__dict__", None)]
    if isinstance(reduced, str):
        return [reduced]
    return [list(part) if isinstance(part, Iterator) else part for part in reduced]


# The receiving side.


def _own_or_copy(module: str, name: str, digest: str, copy: Any) -> Any:
    with suppress(ImportError, AttributeError):  # another machine may lack the library
        own = getattr(importlib.import_module(module), name)
        if digest_of(own, module) == digest:
            return own
    return pickle.loads(copy) if type(copy) is bytes else copy


def share_collection(
    function: FunctionType, name: str, module: str, digest: str
) -> None:
    """Bind a function's global to the library's collection, if that is the same.

    A library that is not loaded stays so: only its data is used.
    """
    variables = variables_of(module)
    if name in variables and digest_of(variables[name], module) == digest:
        function.__globals__[name] = variables[name]
