"""The values that code reaches by name: globals, closures and class attributes."""

import sys
import types
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import cache, lru_cache
from itertools import chain
from types import CellType, CodeType, FunctionType, ModuleType
from typing import Any

from p2pkit.introspection.attributes import SCALARS, form_of, unpack
from p2pkit.introspection.functions import nested_code
from p2pkit.introspection.user_code import is_library_module

_LAZY_IMPORT: Any = getattr(types, "LazyImportType", None)  # since Python 3.15


def resolve_lazy_imports(function: FunctionType) -> None:
    """Import what a function names, as its first call would."""
    scope = function.__globals__
    for name in sorted(names_in(function) & scope.keys()):
        if type(scope[name]) is _LAZY_IMPORT:
            with suppress(ImportError):  # the line that needs it raises this again
                scope[name] = scope[name].resolve()


def names_in(function: FunctionType) -> set[str]:
    """Return the global and attribute names that a function uses, at any depth."""
    codes = nested_code(function.__code__)
    return {name for code in codes for name in code.co_names}


@lru_cache(maxsize=4096)
def global_names(code: CodeType) -> list[str]:
    """Return the names that are globals, not attributes: those that a pickle keeps."""
    import cloudpickle  # type: ignore[import-untyped]  # slow to import

    scope: dict[str, Any] = {"__name__": "__main__"}
    cells = tuple(CellType() for _ in code.co_freevars)
    probe = FunctionType(code, scope, closure=cells)
    names = names_in(probe) - {"__name__", "__builtins__"}
    scope.update(dict.fromkeys(names))
    return sorted(
        names.intersection(cloudpickle.loads(cloudpickle.dumps(probe)).__globals__)
    )


def variables_used_by(
    function: FunctionType, is_own: Callable[[str], bool], imported: Iterable[str] = ()
) -> Iterator[tuple[str, Any]]:
    """Yield what a function keeps between calls, also in the modules that `is_own`.

    `imported` names the modules that it imports when it runs.
    """
    resolve_lazy_imports(function)
    code = function.__code__
    scope = function.__globals__
    outer = {name: scope[name] for name in global_names(code) if name in scope}
    for name, cell in zip(code.co_freevars, function.__closure__ or (), strict=True):
        with suppress(ValueError):  # not assigned yet
            outer[name] = cell.cell_contents
    yield from outer.items()

    parameters = reversed(code.co_varnames[: code.co_argcount])
    defaults = dict(
        zip(parameters, reversed(function.__defaults__ or ()), strict=False)
    )
    owner = function.__qualname__.rpartition("<locals>.")[2]
    for name, value in (
        defaults | (function.__kwdefaults__ or {}) | vars(function)
    ).items():
        yield f"{owner}.{name}", value

    names = {name for name in names_in(function) if not name.startswith("__")}
    reached = [*outer.values(), *map(sys.modules.get, imported)]
    seen = set()
    for module in reached:
        if (
            type(module) is ModuleType
            and module not in seen
            and is_own(module.__name__)
        ):
            seen.add(module)
            for name in sorted(names & vars(module).keys()):
                reached.append(vars(module)[name])
                yield name, reached[-1]


def named_values(*classes: type) -> dict[int, Any]:
    """Return, by id, what the code of some classes names, and the parts of that."""
    homes = {kind.__module__ for kind in classes}
    is_own = cache(lambda module: module in homes or not is_library_module(module))
    reached: dict[int, Any] = {}
    waiting: list[Any] = [*classes]
    for value in waiting:
        if type(value) not in SCALARS and id(value) not in reached:
            reached[id(value)] = value
            waiting += _parts(value, is_own)
    return reached


def _parts(value: Any, is_own: Callable[[str], bool]) -> Iterable[Any]:
    if isinstance(value, property):
        return [value.fget]
    if isinstance(value, staticmethod | classmethod):
        return [value.__func__]
    if isinstance(value, FunctionType):
        if not is_own(str(value.__globals__.get("__name__"))):
            return [getattr(value, "__wrapped__", None)]
        return (part for _, part in variables_used_by(value, is_own))
    if isinstance(value, type):
        # Of Python's own attributes only methods: another has the defaults of settings.
        items = vars(value).items() if is_own(value.__module__) else ()
        members = [x for name, x in items if callable(x) or name[:2] != "__"]
        return [*value.__bases__, *members]
    form = form_of(type(value))
    if form == "mapping":
        return chain.from_iterable(unpack(value)[1] or ())
    if form in ("sequence", "set"):
        return unpack(value)[1] or ()
    if form in ("record", "object") and is_own(type(value).__module__):
        return [type(value), *(unpack(value)[1] or {}).values()]
    return []
