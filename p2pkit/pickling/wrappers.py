"""Reducers for what wraps a function or a type, and pickles only by its name."""

import functools
import typing
from collections.abc import Callable
from functools import partial
from types import FunctionType
from typing import Any

import msgspec

from p2pkit.introspection.type_hints import aliased, substituted
from p2pkit.pickling import classes

LRU_CACHE_TYPE = type(functools.cache(int))
WRAPPER_TYPES = LRU_CACHE_TYPE, typing.NewType, typing.TypeAliasType

HINT_REDUCERS: dict[type, Callable[[Any], classes.ReduceTuple]] = {
    # A reference may hold all of a cell's globals.
    typing.ForwardRef: lambda hint: (typing.ForwardRef, (hint.__forward_arg__,)),
    typing.ParamSpec: lambda hint: (typing.ParamSpec, (hint.__name__,)),
    typing.ParamSpecArgs: lambda hint: (getattr, (hint.__origin__, "args")),
    typing.ParamSpecKwargs: lambda hint: (getattr, (hint.__origin__, "kwargs")),
    typing.TypeVarTuple: lambda hint: (typing.TypeVarTuple, (hint.__name__,)),
    msgspec.Meta: lambda hint: (
        partial(msgspec.Meta, **dict(hint.__rich_repr__())),
        (),
    ),
}
"""For the parts of annotations, by their exact type."""


def is_dispatcher(value: Any) -> bool:
    """Return whether a value is a single-dispatch function."""
    is_function = isinstance(value, FunctionType)
    return is_function and {"registry", "dispatch"} <= vars(value).keys()


def reduce_wrapper(value: Any) -> classes.ReduceTuple:
    """Reduce what the standard library can pickle only by name."""
    if isinstance(value, typing.NewType):
        return typing.NewType, (value.__name__, value.__supertype__)
    if isinstance(value, typing.TypeAliasType):
        parameters = value.__type_params__
        if any(type(parameter) is not typing.TypeVar for parameter in parameters):
            make = partial(typing.TypeAliasType, type_params=parameters)
            return make, (value.__name__, aliased(value))
        box: list[Any] = []  # filled afterwards, since an alias may refer to itself
        head = (
            value.__name__,
            ", ".join(parameter.__name__ for parameter in parameters),
            box,
        )
        return _new_alias, head, (box, aliased(value)), None, None, _fill_alias
    if is_dispatcher(value):
        args = (value.__wrapped__,)
        cases = dict(value.registry)
        return functools.singledispatch, args, cases, None, None, _register_cases
    return _with_lru_cache, (value.__wrapped__, value.cache_parameters())


def _new_alias(name: str, parameters: str, box: list[Any]) -> Any:
    names = {"__name__": "__main__", "_box": box}
    head = f"{name}[{parameters}]" if parameters else name
    exec(f"type {head} = _box[0]", names)  # only this form is lazy
    return names[name]


def _fill_alias(alias: Any, state: tuple[list[Any], Any]) -> None:
    own = {param.__name__: param for param in alias.__type_params__}
    state[0].append(substituted(state[1], own))


def _with_lru_cache(function: Callable[..., Any], parameters: dict[str, Any]) -> Any:
    return functools.lru_cache(**parameters)(function)


def _register_cases(dispatcher: Any, cases: dict[type, Callable[..., Any]]) -> None:
    for kind, function in cases.items():
        dispatcher.register(kind, function)
