"""The one way in which p2pkit reads annotations and type aliases.

Python evaluates an annotation only when it is read, so it may name what only a type
checker imports. One that cannot be evaluated is returned as text, as if it were quoted.
"""

import inspect
from annotationlib import Format, ForwardRef
from collections.abc import Callable, Iterator
from functools import partial
from types import GenericAlias
from typing import Any, TypeVar, get_args


def get_annotations(owner: Any) -> dict[str, Any]:
    """Return the annotations that a function or class declares itself."""
    try:
        return inspect.get_annotations(owner)
    except Exception:  # noqa: BLE001  # an annotation may be any expression
        values = inspect.get_annotations(owner, format=Format.FORWARDREF)
    texts = inspect.get_annotations(owner, format=Format.STRING)
    return {name: _value_or_text(values[name], text) for name, text in texts.items()}


def signature(
    function: Callable[..., Any], *, follow_wrapped: bool = True
) -> inspect.Signature:
    """Return a signature, with the annotations that `get_annotations` gives."""
    read = partial(inspect.signature, function, follow_wrapped=follow_wrapped)
    try:
        return read()
    except Exception:  # noqa: BLE001  # what no annotation has caused is raised again
        values = read(annotation_format=Format.FORWARDREF)
    texts = read(annotation_format=Format.STRING)
    parameters = []
    for name, parameter in values.parameters.items():
        hint = _value_or_text(parameter.annotation, texts.parameters[name].annotation)
        parameters.append(parameter.replace(annotation=hint))
    result = _value_or_text(values.return_annotation, texts.return_annotation)
    return values.replace(parameters=parameters, return_annotation=result)


def _value_or_text(value: Any, text: str) -> Any:
    return text if _has_unknown_name(value) else value


def _has_unknown_name(hint: Any) -> bool:
    parts = hint if isinstance(hint, list) else get_args(hint)  # a Callable has a list
    return isinstance(hint, ForwardRef) or any(map(_has_unknown_name, parts))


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


def annotation_parts(annotation: Any) -> Iterator[Any]:
    """Yield an annotation and its arguments, at any depth."""
    yield annotation
    for argument in get_args(annotation):
        yield from annotation_parts(argument)
