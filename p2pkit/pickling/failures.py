"""After pickling has failed: which value is the cause, and what can be done."""

from collections.abc import Collection, Iterator
from contextlib import suppress
from types import FunctionType
from typing import Any

import msgspec

from p2pkit.introspection.named_values import names_in
from p2pkit.introspection.sources import source_of
from p2pkit.introspection.type_hints import signature
from p2pkit.introspection.user_code import variables_of
from p2pkit.pickling import reconstruction
from p2pkit.pickling.pickler import (
    REMEDY,
    Pickler,
    describe,
    loading_problem,
    problem,
)
from p2pkit.pickling.reconstruction import Rebuild, own_attributes


def find_rebuilds(pickler: Pickler, known: dict[int, Rebuild]) -> dict[int, Rebuild]:
    """Return how to rebuild more of the values that stopped a pickler, by id."""
    candidates = {id(value): value for _, value in _variables(pickler)}
    candidates |= {id(kind): kind for kind in pickler.classes}
    rebuilds = {}
    for key, value in candidates.items():
        if key in known or key in pickler.left_out:
            continue
        is_sent_class = isinstance(value, type) and value in pickler.classes
        parts = own_attributes(value).values() if is_sent_class else [value]
        if any(map(problem, parts)):
            rebuild = reconstruction.find(value, lambda part: not problem(part))
            if rebuild is not None:
                rebuilds[key] = rebuild
    return rebuilds


def explain(pickler: Pickler, packed: Any, rebuilt: Collection[int]) -> str:
    """Name the variable that has stopped a pickler, with a remedy; "" if none has."""
    for name, value in _candidates(pickler, packed):
        is_replaced = id(value) in pickler.left_out or id(value) in rebuilt
        if not is_replaced and (cause := problem(value)):
            return f"{describe(name, value, cause)}. {_remedy(pickler, value)}"
    if patched := ", ".join(sorted({module for module, *_ in pickler.patches})):
        return f"a patch of {patched} cannot be pickled. Apply it in your function"
    return ""


def explain_loading(pickler: Pickler, packed: Any, rebuilt: Collection[int]) -> str:
    """Name a variable whose pickle cannot be loaded, with a remedy; "" if none is."""
    for name, value in _candidates(pickler, packed):
        is_replaced = id(value) in pickler.left_out or id(value) in rebuilt
        if not is_replaced and (cause := loading_problem(value)):
            return f"{describe(name, value, cause)}. {REMEDY}"
    return ""


def _remedy(pickler: Pickler, value: Any) -> str:
    for module in pickler.uses.copies:
        if source_of(module) is None:
            return (
                f"The file of {module} has changed since it was imported: call "
                f"importlib.reload({module}), or restart the kernel. If that does not "
                "help, create the object in the function that uses it"
            )
    for kind in pickler.classes:
        is_compiled = any(base.__module__ == "_ctypes" for base in kind.__mro__)
        if is_compiled and any(value is part for part in vars(kind).values()):
            return (
                f"Define {kind.__name__} at the top level of a .py file, and import it"
            )
    return REMEDY


def _candidates(pickler: Pickler, packed: Any) -> Iterator[tuple[str, Any]]:
    """Yield the values that a pickler has met, with their names in the user's code."""
    for module, owner, key, value in pickler.patches:
        yield f"the patch of {'.'.join(filter(None, [module, owner, key]))}", value
    yield from _variables(pickler)
    for function in pickler.functions:
        yield from _bound_values(function)
    for kind in pickler.classes:
        for name, value in own_attributes(kind).items():
            yield f"{kind.__module__}.{kind.__qualname__}.{name}", value
    for part in packed if isinstance(packed, tuple) else [packed]:
        if isinstance(part, msgspec.Struct):
            for name, value in msgspec.structs.asdict(part).items():
                yield f"{type(part).__name__}.{name}", value
        elif isinstance(part, dict):
            yield from ((f"the value of {key}", value) for key, value in part.items())


def _variables(pickler: Pickler) -> Iterator[tuple[str, Any]]:
    for function in pickler.functions:
        scope = function.__globals__
        home = scope.get("__name__")
        of_module = f" of the module {home}" if home in pickler.uses.copies else ""
        for name in sorted(names_in(function) & scope.keys()):
            use = f"{function.__qualname__} uses the global variable {name!r}"
            yield use + of_module, scope[name]
    for module, name in sorted(pickler.variables):
        yield f"{module}.{name}", variables_of(module).get(name)


def _bound_values(function: FunctionType) -> Iterator[tuple[str, Any]]:
    """Yield a function's default arguments, and its variables of outer functions."""
    owner = function.__qualname__
    if function.__defaults__ or function.__kwdefaults__:
        parameters = signature(function, follow_wrapped=False).parameters
        for name, parameter in parameters.items():
            yield f"{owner} has a default for {name!r}", parameter.default
    cells = zip(function.__code__.co_freevars, function.__closure__ or (), strict=True)
    for name, cell in cells:
        with suppress(ValueError):  # not assigned yet
            yield f"{owner} uses the variable {name!r}", cell.cell_contents
