"""Find the modules that an answer uses, so that a lab can refuse those it closes."""

import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial
from types import CodeType, FunctionType, ModuleType
from typing import Any

PACKAGE = __name__.partition(".")[0]
"""The name of this package, which a function may import to reach a subpackage."""

WRAPPER_ATTRIBUTES = ("__func__", "__wrapped__", "fget", "func")
"""Attributes in which methods, properties and other wrappers hold their function."""


def is_within(module: str, places: Iterable[str]) -> bool:
    """Return whether a module is one of the given ones, or inside one.

    Examples
    --------
    >>> is_within("json.decoder", ["json"]), is_within("jsonx", ["json"])
    (True, False)
    """
    return any(f"{module}.".startswith(f"{place}.") for place in places)


def homes(found: Any, own: str) -> Iterator[str]:
    """Yield the modules that a class or function depends on.

    Only objects defined in the module `own` are searched recursively.

    Examples
    --------
    >>> import json
    >>> def read(text): return json.loads(text)
    >>> sorted(set(homes(read, __name__)))
    ['json']
    """
    todo = [found]
    seen = dict[int, Any]()
    while todo:
        dependency = todo.pop()
        if id(dependency) in seen:
            continue
        seen[id(dependency)] = (
            dependency  # keep a reference, so that its id is not reused
        )
        if isinstance(dependency, ModuleType):
            yield dependency.__name__
        elif isinstance(dependency, (property, partial, staticmethod, classmethod)):
            todo += [getattr(dependency, name, None) for name in WRAPPER_ATTRIBUTES]
        elif (home := getattr(dependency, "__module__", None)) != own:
            if isinstance(home, str):
                yield home
        elif isinstance(dependency, type):
            todo += [
                *dependency.__bases__,
                *filter(_is_code, vars(dependency).values()),
            ]
        elif isinstance(dependency, FunctionType):
            todo += _dependencies(dependency)
        else:
            todo += [
                type(dependency),
                *(getattr(dependency, name, None) for name in WRAPPER_ATTRIBUTES),
            ]


def _is_code(value: Any) -> bool:
    return callable(value) or isinstance(value, (property, staticmethod, classmethod))


def _dependencies(function: FunctionType) -> list[Any]:
    """Return the globals, closure values and imports that a function refers to."""
    names = dict.fromkeys(_names_in(function.__code__))
    dependencies = [
        function.__globals__[name] for name in names if name in function.__globals__
    ]
    for cell in function.__closure__ or ():
        with suppress(ValueError):  # the cell is still empty
            dependencies.append(cell.cell_contents)
    modules = [
        dependency for dependency in dependencies if isinstance(dependency, ModuleType)
    ]
    modules += [sys.modules[name] for name in names if name == PACKAGE]
    for module in modules:  # attributes that it uses, such as json.loads
        inner = [vars(module)[name] for name in names if name in vars(module)]
        dependencies += inner
        modules += [
            attribute
            for attribute in inner
            if isinstance(attribute, ModuleType) and attribute not in modules
        ]
    return [*dependencies, *(ModuleType(name) for name in names if "." in name)]


def _names_in(code: CodeType) -> Iterator[str]:
    yield from code.co_names
    for const in code.co_consts:
        if isinstance(const, CodeType):
            yield from _names_in(const)
        elif isinstance(const, str) and const.startswith(f"{PACKAGE}."):
            yield const  # for imports that name the module in a string
