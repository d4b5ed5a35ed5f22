"""The error for a message whose field does not match its annotation."""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin

import msgspec
from msgspec.inspect import CustomType, type_info

from p2pkit.core.addresses import Id
from p2pkit.core.errors import LocalProtocolError, brief
from p2pkit.introspection.type_hints import annotation_parts

_WRONG_TYPE = re.compile(
    r"Expected `[^`]+`( of [\w ]+)?, got |Object missing required field"
    r"|Invalid (enum )?value "
)
"""How msgspec reports another type, tuple length or struct, and an unknown choice."""

_OTHER_TYPE = re.compile(r"Expected `[^`]+`, got |Invalid (enum )?value ")
"""The reports that say no more than the declared type and the value do."""

_FIELD_IN_PATH = re.compile(r"`\$(?:\.(?P<name>[^.\[`]+)|\[(?P<index>\d+)\])")

IS_DELIBERATE = ContextVar("is_deliberate", default=False)
"""Whether a wrong type is meant to reach the receiver, and so gets only a warning."""


class WrongFieldType(LocalProtocolError, TypeError):
    """A message cannot be sent, since a field does not hold its declared type."""


@contextmanager
def evaluating_field_types() -> Iterator[None]:
    """Say why a field's type must exist at run time, unlike other annotations."""
    try:
        yield
    except NameError as error:
        error.add_note(
            "The fields of messages and settings are checked at run time, so define "
            "their types first, or import them outside `if TYPE_CHECKING`."
        )
        raise


def encode_hostile(codec: Any, message: Any) -> bytes:
    """Encode the message of an attack or a test, in which a wrong type is no mistake.

    The codec may be a user's own, around a `MsgpackCodec`.
    """
    with IS_DELIBERATE.set(True):
        data: bytes = codec.encode(message)
    return data


def encoder_of(protocol_class: Any) -> Callable[[Any], bytes]:
    """Return the function that encodes what the nodes of a class send."""
    if getattr(protocol_class, "is_attacker", False):
        return partial(encode_hostile, protocol_class.codec)
    encode: Callable[[Any], bytes] = protocol_class.codec.encode
    return encode


def is_wrong_type(error: Exception) -> bool:
    """Return whether a decoder refused a type, and not a value of the right type."""
    return error.__cause__ is None and _WRONG_TYPE.match(str(error)) is not None


def refused_field(
    message: msgspec.Struct, error: Exception
) -> msgspec.structs.FieldInfo | None:
    """Return the field of a message in which a decoder found an error, if any."""
    path = _FIELD_IN_PATH.search(str(error))
    if path is None:
        return None
    fields = msgspec.structs.fields(message)
    if path["index"]:  # with `array_like`, the tag comes first
        return dict(enumerate(fields, 1)).get(int(path["index"]))
    return {field.encode_name: field for field in fields}.get(path["name"])


def describe_field(message: msgspec.Struct, field: msgspec.structs.FieldInfo) -> str:
    """Return a clause with a field's declared type, and the value that it holds."""
    value = getattr(message, field.name)
    held = "None" if value is None else f"{brief(value)} ({_type_text(type(value))})"
    name = f"{type(message).__name__}.{field.name}"
    return f"{name} is declared as {_type_text(field.type)}, but holds {held}"


def describe_refusal(message: msgspec.Struct, error: Exception) -> str:
    """Return a clause on why a decoder refuses a message."""
    field = refused_field(message, error)
    if field is None:
        return f"{type(message).__name__} is invalid ({error})"
    clause = describe_field(message, field)
    is_whole = str(error).endswith(f" - at `$.{field.encode_name}`")
    if is_wrong_type(error) and is_whole and _OTHER_TYPE.match(str(error)):
        return clause
    detail = str(error).replace("`$.", "`").replace(" - at ", " at ")
    return f"{clause} ({detail})"


def annotation_advice(field: msgspec.structs.FieldInfo | None) -> str:
    """Return how to correct a field's type if it is unsupported or has one item."""
    for part in annotation_parts(field.type) if field else ():
        kind = get_origin(part) or part
        is_class = isinstance(kind, type) and kind not in (Id, object)
        if is_class and isinstance(type_info(part), CustomType):
            return (
                f"Messages do not support {_type_text(kind)}: declare a dict, a list "
                "or a struct, and convert the value"
            )
        if kind is tuple and len(get_args(part)) == 1:
            item = _type_text(get_args(part)[0])
            return (
                f"tuple[{item}] has one item: for any number, write tuple[{item}, ...]"
            )
    return ""


def _type_text(annotation: Any) -> str:
    """Return a type as it is written in code, without modules and constraints."""
    origin = get_origin(annotation)
    arguments = get_args(annotation)
    if origin is Annotated:
        return _type_text(arguments[0])
    if origin in (Union, UnionType):
        return " | ".join(map(_type_text, arguments))
    if origin is Literal:
        return f"Literal[{', '.join(map(repr, arguments))}]"
    if arguments:
        return f"{_type_text(origin)}[{', '.join(map(_type_text, arguments))}]"
    if annotation is NoneType:
        return "None"
    if annotation is ...:
        return "..."
    if getattr(annotation, "__module__", "") == "numpy":  # its `bool` is not Python's
        return f"numpy.{annotation.__name__}"
    return str(getattr(annotation, "__name__", annotation))
