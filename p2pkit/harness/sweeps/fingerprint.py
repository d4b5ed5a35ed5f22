"""A digest of a value, including the user's code that it refers to.

Unlike a pickle for another process, it is the same in every interpreter, and ignores
comments, line numbers and the numbers of notebook cells.
"""

import functools
import hashlib
import io
import sys
from types import CodeType, FunctionType, MemberDescriptorType, ModuleType
from typing import Any, ForwardRef, ParamSpec, TypeVar

import cloudpickle  # type: ignore[import-untyped]  # ships no types
import msgspec

from p2pkit.introspection.library_objects import is_global
from p2pkit.introspection.named_values import (
    global_names,
    names_in,
    resolve_lazy_imports,
)
from p2pkit.introspection.type_hints import get_annotations
from p2pkit.introspection.user_code import is_library_module, is_user_module
from p2pkit.pickling import classes, modules, random_state, variables, wrappers

_CODE_FIELDS = (
    "co_code", "co_consts", "co_names", "co_varnames", "co_freevars", "co_cellvars",
    "co_argcount", "co_posonlyargcount", "co_kwonlyargcount", "co_exceptiontable",
)  # fmt: skip
_IGNORED = (
    *classes.GENERATED_ATTRIBUTES, *variables.SKIPPED_GLOBALS, "__firstlineno__",
    "__slotnames__", "__warningregistry__", "__cached__", "__annotate_func__",
    "__annotations_cache__",
)  # fmt: skip
"""Prefixes of attributes that Python maintains, and that do not affect behavior."""

_ANY_VARIABLE = frozenset({"globals", "eval", "exec", "getattr", "vars", "__dict__"})
"""Code that has a module and one of these names may read any of its variables."""


def fingerprint(value: Any) -> str:
    """Return the digest; raises what pickling raises if a part cannot be inspected."""
    file = io.BytesIO()
    describer = _Describer(file)
    describer.dump(value)
    while unnamed := describer.take_unnamed():
        describer.dump(unnamed)
    return hashlib.sha256(file.getvalue()).hexdigest()


class _Describer(cloudpickle.Pickler):  # type: ignore[misc]  # ships no types
    """Pickles data as usual, and a description in place of each piece of code."""

    def __init__(self, file: io.BytesIO) -> None:
        super().__init__(file)
        self._seen: dict[int, tuple[int, Any]] = {}
        self._names = set[str]()  # the globals and attributes that the user's code uses
        self._homes: dict[str, dict[str, Any]] = {}  # the variables of its modules
        self._taken = set[tuple[str, str]]()

    def take_unnamed(self) -> list[tuple[str, Any]]:
        """Return further variables that the code so far may reach through a module.

        A worker gets them if any code finds modules by name, as in ``sys.modules``. It
        never gets those of a script or a cell in this way.
        """
        if not self._names & (variables.SCOPE_LOOKUPS | variables.IMPORTS):
            return []
        reads_all = bool(self._names & _ANY_VARIABLE)
        places = {
            (home, name)
            for home, scope in self._homes.items()
            for name in scope
            if not name.startswith(_IGNORED) and (reads_all or name in self._names)
        }
        new = sorted(places - self._taken)
        self._taken.update(new)
        return [(name, self._homes[home][name]) for home, name in new]

    def persistent_id(self, value: Any) -> Any:
        if type(value) is str:  # a pickle would show which equal strings are identical
            return value.encode(errors="surrogatepass") + b"\0str"
        if type(value) in (set, frozenset):
            return [type(value), sorted(value, key=repr)]
        if isinstance(value, CodeType):
            return [getattr(value, field) for field in (*_CODE_FIELDS, "co_flags")]
        if isinstance(value, (TypeVar, ParamSpec, msgspec.Meta)):
            return [repr(value)]
        if isinstance(value, ForwardRef):  # it holds all variables of its module
            return [value.__forward_arg__]
        if isinstance(value, functools.cached_property):
            return [value.func]
        kinds = (type, FunctionType, ModuleType, wrappers.LRU_CACHE_TYPE)
        if not isinstance(value, kinds):
            return random_state.global_name(value).encode() or None  # not its state
        if id(value) in self._seen:
            return [self._seen[id(value)][0]]
        self._seen[id(value)] = len(self._seen), value
        return self._describe(value)

    def _describe(self, value: Any) -> list[Any]:
        if isinstance(value, ModuleType):
            name = value.__name__
            if is_library_module(name):
                return [name]
            return [name, _attributes(value)]
        home = value.__module__ or "__main__"
        name = getattr(value, "__qualname__", "")
        if is_library_module(home) and (home == "builtins" or is_global(value)):
            return [home, name]
        if isinstance(value, type):
            # First, since reading the annotations creates that attribute.
            hints = classes.resolve_annotations(value, get_annotations(value))
            parts = [name, type(value), value.__bases__, _attributes(value), hints]
            if issubclass(value, msgspec.Struct):
                parts.append(classes.struct_shape(value))
            return parts
        if wrappers.is_dispatcher(value):
            return [dict(value.registry)]
        if not isinstance(value, FunctionType):
            return [value.__wrapped__]
        return [
            name,
            value.__code__,
            value.__defaults__,
            value.__kwdefaults__,
            value.__closure__,
            vars(value),
            self._globals_of(value),
            [
                sys.modules[module]
                for module in modules.imported_by(value)
                if is_user_module(module)
            ],
        ]

    def _globals_of(self, function: FunctionType) -> list[tuple[str, Any]]:
        """Return the user's variables that a function names."""
        scope = function.__globals__
        home = str(scope.get("__name__"))
        if is_library_module(home):
            return []
        resolve_lazy_imports(function)
        used = names_in(function)
        self._names |= used
        names = set(global_names(function.__code__))
        if is_user_module(home):
            self._homes[home] = scope
            if used & variables.CLASS_LOOKUPS:
                names.update(modules.classes_of(home))
        return [(name, scope[name]) for name in sorted(names & scope.keys())]


def _attributes(owner: Any) -> list[tuple[str, Any]]:
    fields = getattr(owner, "__struct_fields__", ())
    return [
        (name, value)
        for name, value in vars(owner).items()
        if not (name.startswith(_IGNORED) or name in fields)
        and not isinstance(value, MemberDescriptorType)
    ]
