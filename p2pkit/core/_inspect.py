"""Reading annotations and type aliases, whose names may be undefined.

Python 3.14 evaluates annotations on demand. If that fails, they are returned as text.
"""

import inspect
from collections.abc import Callable
from importlib import import_module
from types import GenericAlias
from typing import Any, TypeVar, get_args


def _tolerant[T](read: Callable[..., T], keyword: str) -> Callable[[Any], T]:
    def tolerant(value: Any) -> T:
        try:
            return read(value)
        except NameError:
            as_text = import_module("annotationlib").Format.STRING
            return read(value, **{keyword: as_text})

    return tolerant


signature = _tolerant(inspect.signature, "annotation_format")
get_annotations = _tolerant(inspect.get_annotations, "format")


def aliased(hint: Any) -> Any:
    """Return what a `NewType` or a type alias stands for; None for other hints."""
    try:
        value = getattr(hint, "__supertype__", getattr(hint, "__value__", None))
    except NameError:
        return Any
    parameters = getattr(hint, "__type_params__", ())
    arguments = get_args(hint)
    is_plain = all(type(parameter) is TypeVar for parameter in parameters)
    if value is None or not (is_plain and len(parameters) == len(arguments) > 0):
        return value
    names = (parameter.__name__ for parameter in parameters)
    return substituted(value, dict(zip(names, arguments, strict=True)))


def substituted(hint: Any, types: dict[str, Any]) -> Any:
    """Replace the type variables in a hint; `types` has them by name."""
    holder: Any = GenericAlias(tuple, (hint,))  # a bare variable has no subscript
    arguments = tuple(
        types.get(parameter.__name__, parameter) for parameter in holder.__parameters__
    )
    return get_args(holder[arguments])[0] if arguments else hint
