"""Variables that all nodes of a virtual run share, and whether a run changed them.

These are class attributes, globals, variables of enclosing functions and default
arguments in the user's code. An installed library may keep caches in its own.
"""

import hashlib
import inspect
import io
import pickle
import sys
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from functools import lru_cache
from itertools import count
from types import FunctionType, ModuleType, SimpleNamespace
from typing import Any, NamedTuple, NoReturn
from weakref import WeakKeyDictionary

from cloudpickle.cloudpickle import _extract_code_globals  # type: ignore[import-untyped]

from p2pkit.core._attributes import dotted_attributes, form_of
from p2pkit.core._user_code import LIBRARY_DIRS, is_user_file, variables_of
from p2pkit.core.task_methods import nested_code
from p2pkit.observe.verdict import Verdict

IGNORED_PACKAGES = frozenset({"p2pkit", *sys.stdlib_module_names}) - {
    "__main__",
    "types",
}
"""Packages whose classes are not the user's."""

_SHARED = WeakKeyDictionary[type, set[str]]()
"""The variables that runs changed, by protocol; a replay would not change them."""


class _UserCode(NamedTuple):
    """What a protocol's methods can reach by name, through classes and functions."""

    classes: list[type]
    functions: list[FunctionType]
    variables: list[tuple[Mapping[str, Any], str]]  # each with its module's namespace


def snapshot(protocol: type) -> dict[str, str]:
    """Return a digest of the data in each shared variable, by name."""
    state: dict[str, str] = {}
    for name, value in _variables(protocol):
        is_code = inspect.isclass(value) or inspect.isroutine(value)
        if not (is_code or _is_library_object(value, protocol)):
            digest = hashlib.sha256(_content(value)).hexdigest()
            state[name] = state.get(name, "") + digest  # two modules may use one name
    return state


class _BuiltinPickler(pickle.Pickler):
    """Pickles scalars and the built-in collections, and refuses anything else."""

    def reducer_override(self, value: Any) -> NoReturn:
        raise pickle.PicklingError(type(value))


def _content(value: Any) -> bytes:
    """Return bytes that change with a value; for a large table, text is too slow."""
    file = io.BytesIO()
    pickler = _BuiltinPickler(file)
    pickler.fast = True  # so that it does not matter which equal parts are identical
    try:
        pickler.dump(value)
    except (pickle.PicklingError, ValueError, RecursionError):  # an object, or a cycle
        text = repr(dotted_attributes(SimpleNamespace(value=value)))
        return text.encode(errors="surrogatepass")
    return file.getvalue()


def _variables(protocol: type) -> Iterator[tuple[str, Any]]:
    code = _user_code(protocol)
    for cls in code.classes:
        for name, value in vars(cls).items():
            # Combining the members of a `Flag` adds to its cache.
            if not name.startswith("__") and name != "_value2member_map_":
                yield f"{cls.__name__}.{name}", value
    for namespace, name in code.variables:
        if name in namespace:
            yield name, namespace[name]
    for function in code.functions:
        yield from _nonlocals_of(function).items()
        if function.__defaults__ or function.__kwdefaults__:
            owner = function.__qualname__.rpartition("<locals>.")[2]
            for name, parameter in inspect.signature(function).parameters.items():
                yield f"{owner}.{name}", parameter.default


def _is_library_object(value: Any, protocol: type) -> bool:
    """Return whether a value is one, such as a codec, that nodes share by design."""
    kind = type(value)
    if kind in (count, SimpleNamespace) or form_of(kind) not in (
        "object",
        "text",
        "opaque",
    ):
        return False
    return not _is_own(kind.__module__, protocol.__module__)


def _is_own(module: str, importer: str) -> bool:
    """Return whether a module that the user's code refers to is the user's too."""
    is_ignored = module.partition(".")[0] in IGNORED_PACKAGES
    return not (is_ignored or _is_dependency(module, importer))


@lru_cache(maxsize=8)
def _user_code(protocol: type[Any]) -> _UserCode:
    code = _UserCode([], [], [])
    seen: dict[int, Any] = {}
    todo: list[tuple[Any, str]] = [(cls, cls.__module__) for cls in protocol.__mro__]
    for value, importer in todo:
        if id(value) in seen:
            continue
        seen[id(value)] = value
        if isinstance(value, type | FunctionType) and hasattr(value, "__wrapped__"):
            todo.append((value.__wrapped__, importer))
        if isinstance(value, property):
            todo += [(value.fget, importer), (value.fset, importer)]
        elif isinstance(value, staticmethod | classmethod):
            todo.append((value.__func__, importer))
        elif not isinstance(value, type | FunctionType):
            todo.append((type(value), importer))
        elif _is_own(module := _defining_module(value), importer):
            if isinstance(value, type):
                code.classes.append(value)
                reached = [*value.__mro__, *vars(value).values()]
            else:
                code.functions.append(value)
                variables = list(_globals_of(value))
                code.variables.extend(variables)
                reached = [namespace.get(name) for namespace, name in variables]
                reached += _nonlocals_of(value).values()
            todo += [(other, module) for other in reached]
    code.variables[:] = {(id(x[0]), x[1]): x for x in code.variables}.values()
    return code


def _defining_module(value: type | FunctionType) -> str:
    """Return the module with the code, whatever `functools.wraps` has copied."""
    if isinstance(value, FunctionType):
        return str(value.__globals__.get("__name__") or value.__module__ or "")
    return value.__module__ or ""


def _globals_of(function: FunctionType) -> Iterator[tuple[Mapping[str, Any], str]]:
    """Yield the global names that a function uses, in its module and in others."""
    codes = nested_code(function.__code__)
    attributes = [name for code in codes for name in code.co_names if name[:2] != "__"]
    for name in _extract_code_globals(function.__code__):
        value = function.__globals__.get(name)
        if not isinstance(value, ModuleType):
            yield function.__globals__, name
        elif _is_own(value.__name__, function.__module__ or ""):
            yield from ((vars(value), attribute) for attribute in attributes)


def _nonlocals_of(function: FunctionType) -> dict[str, Any]:
    """Return the variables that a function takes from the functions around it."""
    cells = zip(function.__code__.co_freevars, function.__closure__ or (), strict=True)
    values = {}
    for name, cell in cells:
        with suppress(ValueError):  # not assigned yet
            values[name] = cell.cell_contents
    return values


def _is_dependency(module: str, importer: str) -> bool:
    """Return whether a module belongs to a library that another module uses.

    The protocol under test may be installed itself, alone or with its package.
    """
    file = variables_of(module).get("__file__")
    if module == importer or not file or is_user_file(file):
        return False
    is_same_package = module.partition(".")[0] == importer.partition(".")[0]
    return not is_same_package or file.startswith(LIBRARY_DIRS)


def changes(
    protocol: type[Any], before: dict[str, str], accepted: Collection[str]
) -> Iterator[Verdict]:
    """Yield an inconclusive verdict if a variable differs from the snapshot `before`.

    `accepted` names those that may change.
    """
    for name, value in snapshot(protocol).items():
        if before.get(name) != value:
            _SHARED.setdefault(protocol, set()).add(name)
    if changed := sorted(_SHARED.get(protocol, set()).difference(accepted)):
        detail = (
            f"The variable {changed[0]} changed. All nodes share a global, a class "
            "attribute, a closure or a default argument without a message, and it "
            "survives crashes: create the value inside __init__. If the test shares it "
            f"on purpose, pass accept_shared={[*accepted, changed[0]]} to the Trial."
        )
        if changed[1:]:
            detail += f" These changed too: {', '.join(changed[1:])}."
        yield Verdict("each node has its own state", 0, 0, detail)
