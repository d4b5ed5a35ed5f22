"""Resolves the annotations of imported classes and methods, one at a time."""

import sys
from collections import ChainMap
from collections.abc import Iterator
from functools import cache
from inspect import getattr_static, isfunction, unwrap
from typing import Any, TypeVar, get_args, get_origin, get_type_hints

from p2pkit.core import Operation
from p2pkit.introspection.type_hints import get_annotations, signature


class Unresolved:
    """Stands for an annotation, or a name in one, that cannot be evaluated."""


def _resolve(hint: Any, module: dict[str, Any], owner: Any) -> Any:
    """Evaluate one annotation; a name that only checkers import is `Unresolved`."""
    holder = type("Holder", (), {"__annotations__": {"hint": hint}})
    missing: dict[str, Any] = {}
    own = getattr(owner, "__type_params__", ())
    parameters = {parameter.__name__: parameter for parameter in own}
    names: Any = ChainMap(missing, parameters, module)
    while True:
        try:
            return get_type_hints(holder, dict(vars(owner)), names)["hint"]
        except NameError as error:
            if not error.name or error.name in missing:
                return Unresolved
            missing[error.name] = Unresolved
        except TypeError, ValueError, AttributeError, LookupError, SyntaxError:
            return Unresolved


def substitute(hint: Any, variables: dict[Any, Any]) -> Any:
    """Return an annotation with its type variables replaced."""
    if isinstance(hint, TypeVar):
        return variables.get(hint, hint)
    own = getattr(hint, "__parameters__", ()) if get_origin(hint) else ()
    try:
        return (
            hint[tuple(variables.get(variable, variable) for variable in own)]
            if own
            else hint
        )
    except TypeError:
        return Unresolved


def _ancestors(hint: Any) -> Iterator[tuple[Any, dict[Any, Any]]]:
    """Yield a class and its bases, each with the values of its type variables."""
    kind = get_origin(hint) or hint
    if not isinstance(kind, type):
        return
    own = vars(kind).get("__parameters__", ())
    own = own if type(own) is tuple else ()  # UnionType has a descriptor there
    args = get_args(hint) or [
        getattr(variable, "__bound__", None) or Any for variable in own
    ]
    is_simple = len(args) == len(own)  # not so with a TypeVarTuple
    variables = dict(zip(own, args, strict=True)) if is_simple else {}
    yield kind, variables
    for base in vars(kind).get("__orig_bases__", kind.__bases__):
        yield from _ancestors(substitute(base, variables))


@cache
def field_hints(hint: Any) -> dict[str, Any]:
    """Return the types of the fields of a class, which may have type arguments."""
    kind = get_origin(hint) or hint
    variables = dict(_ancestors(hint))
    # A TypedDict repeats the annotations of its bases, which are not in its MRO.
    owners = [
        *reversed(kind.__mro__),
        *(base for base in variables if base not in kind.__mro__),
    ]
    hints = {}
    for owner in owners:
        module = getattr(sys.modules.get(owner.__module__), "__dict__", {})
        for name, annotation in get_annotations(owner).items():
            resolved = _resolve(annotation, module, owner)
            hints[name] = substitute(resolved, variables.get(owner, {}))
    return hints


@cache
def _method_hints(protocol: Any, verb: str, method: Any) -> dict[str, Any]:
    owner = next((base for base in protocol.__mro__ if verb in vars(base)), protocol)
    module = getattr(unwrap(method), "__globals__", {})
    variables = dict(_ancestors(protocol)).get(owner, {})
    return {
        name: substitute(_resolve(annotation, module, owner), variables)
        for name, annotation in get_annotations(method).items()
    }


def call_hints(protocol: Any, verb: str, count: int) -> dict[str, Any]:
    """Return the types of a call's arguments and result, as its method declares."""
    attribute = getattr_static(protocol, verb, None)
    if attribute is None:
        return {}
    # Static, class and cached methods name their function in `__wrapped__`.
    method = attribute if isfunction(attribute) else unwrap(attribute)
    if not isfunction(method):
        unknown: Any = (Unresolved,) * count
        return {"args": tuple[unknown], "result": Unresolved}
    hints = _method_hints(protocol, verb, method)
    result = hints.get("return", Any)
    for base, variables in _ancestors(result):
        if base is Operation:
            result = next(iter(variables.values()), Unresolved)
    types = []
    first = 0 if isinstance(attribute, staticmethod) else 1
    for parameter in list(signature(method).parameters.values())[first:]:
        repeats = count if parameter.kind is parameter.VAR_POSITIONAL else 1
        types += [hints.get(parameter.name, Any)] * repeats
    args: Any = (*types, *[Any] * count)[:count]
    return {"args": tuple[args], "result": result}
