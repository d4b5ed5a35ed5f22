"""Converts the words of a command line into the arguments of a protocol's method."""

import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from inspect import Parameter
from typing import Any, NamedTuple, get_origin

from p2pkit.cluster.backends.arguments import Method, Mismatch, alternatives
from p2pkit.core import Address, Contact, Id, LocalProtocolError, brief, parse_address
from p2pkit.core.context import is_public_method, public_methods


class Arguments(NamedTuple):
    """The values for a call, and how they differ from the method's annotations.

    `notes` say what an unannotated override received, in case the call fails.
    """

    values: tuple[Any, ...] = ()
    mismatches: tuple[Mismatch, ...] = ()
    notes: tuple[str, ...] = ()


NO_ARGUMENTS = Arguments()


def arguments(kind: type[Any], verb: str, texts: Sequence[str]) -> Arguments:
    """Convert each word by the annotation of its parameter.

    Raises `LocalProtocolError` if there are too few or too many, or one is malformed.
    """
    method = Method.of(kind, verb)
    overridden = _annotated_base(kind, verb, method)
    values: list[Any] = list(texts)
    notes = []
    for index, parameter in enumerate(_positional(overridden or method, len(texts))):
        if overridden is None:
            values[index] = _parse(parameter, texts[index])
        elif parameter.annotation is not Any:
            values[index], note = _inherit(overridden, parameter, texts[index])
            notes += [note] if note else []
    try:
        args, _, mismatches = method.bind(tuple(values), {}, lambda _: None)
    except TypeError as error:
        raise LocalProtocolError(str(error)) from None
    return Arguments(args, mismatches, tuple(notes))


def text_for_bytes(kind: type[Any], verb: str, bound: Arguments) -> Iterator[str]:
    """Describe each word that stayed text, although another method takes it as bytes.

    Such a ``get(key)`` does not find what ``put(key: bytes)`` has stored.
    """
    parameters = _positional(Method.of(kind, verb), len(bound.values))
    names = {
        parameter.name
        for parameter, value in zip(parameters, bound.values, strict=False)
        if parameter.annotation is Any and isinstance(value, str)
    }
    for other in public_methods(kind) if names else ():
        for parameter in Method.of(kind, other).parameters:
            if parameter.name in names and parameter.annotation is bytes:
                names.remove(parameter.name)
                yield (
                    f"{verb} got {parameter.name} as text, but {other} takes it as "
                    "bytes: annotate both alike if they mean the same value"
                )


def _positional(method: Method, count: int) -> list[Parameter]:
    """Return the parameters that take the first `count` words."""
    parameters = [x for x in method.parameters if x.kind < x.KEYWORD_ONLY]
    parameters += [x for x in parameters if x.kind is x.VAR_POSITIONAL] * count
    return parameters[:count]


def _annotated_base(kind: type[Any], verb: str, own: Method) -> Method | None:
    """Return the annotated method that an unannotated one overrides, if any."""
    if _is_annotated(own):
        return None

    from p2pkit.cluster.control.calls import method_of

    for base in (*kind.__mro__, getattr(kind, "_signatures", object)):
        if is_public_method(base, verb):
            method = method_of(base, verb)
            if len(method.parameters) == len(own.parameters) and _is_annotated(method):
                return method
    return None


def _is_annotated(method: Method) -> bool:
    return any(parameter.annotation is not Any for parameter in method.parameters)


def _inherit(overridden: Method, parameter: Parameter, text: str) -> tuple[Any, str]:
    """Return a word as the overridden method takes it, or else as text; and a note."""
    start = f"{overridden.name} has no annotations, so it got"
    try:
        value = overridden.convert(parameter, _parse(parameter, text))
    except LocalProtocolError as error:
        return text, f"{start} {brief(text)} as text, since {error}"
    if isinstance(value, str):
        return value, ""
    return value, (
        f"{start} {brief(value)}, as the method that it overrides does; to get the "
        "text, annotate that parameter with str"
    )


def _parse(parameter: Parameter, text: str) -> Any:
    try:
        return _literal(alternatives(parameter.annotation), text)
    except (ValueError, LocalProtocolError) as error:
        reason = f"{text!r} is no {parameter.name}: {error}"
        raise LocalProtocolError(reason) from error


def _literal(choices: Sequence[Any], text: str) -> Any:
    """Return what a caller in Python would write; for bytes, the text.

    The members of a union are tried in turn, those that accept any text last.
    """
    if bytes in choices and text.startswith("hex:"):
        return bytes.fromhex(text.removeprefix("hex:"))
    if choices[0] is bytes:
        return text
    parsers: dict[Any, Callable[[str], Any]] = {
        Id: _parse_key,
        int: _parse_key if Id in choices else _parse_int,  # a short key is a typo
        Contact: _parse_contact,
        float: float,
        bool: _parse_bool,
    }
    errors: list[str] = []
    for kind, parse in parsers.items():
        if kind in choices:
            try:
                return parse(text)
            except (ValueError, LocalProtocolError) as error:
                errors.append(str(error))
    if errors and all(kind in (*parsers, type(None)) for kind in choices):
        raise ValueError("; or ".join(dict.fromkeys(errors)))
    if text.startswith(("[", "{")) and _takes_json(choices):
        try:
            return json.loads(text)
        except ValueError, RecursionError:
            reason = 'write it as JSON, and quote it so that your shell keeps each "'
            raise ValueError(reason) from None
    if any(get_origin(kind) is tuple for kind in choices) and str not in choices:
        with suppress(ValueError, LocalProtocolError):  # `Method.bind` reports it
            return parse_address(text)
    return text


def _takes_json(choices: Sequence[Any]) -> bool:
    """Return whether a parameter takes a collection, and neither text nor a peer."""
    if any(kind in choices for kind in (str, bytes, Address)):
        return False
    kinds = (get_origin(kind) or kind for kind in choices)
    return any(kind in (tuple, list, dict, Sequence) for kind in kinds)


def _parse_int(text: str) -> int:
    return _parse_key(text) if len(text) == 40 else int(text, 0)


def _parse_bool(text: str) -> bool:
    if text.lower() not in ("true", "false"):
        reason = "write true or false"
        raise ValueError(reason)
    return text.lower() == "true"


def _parse_key(text: str) -> Id:
    digits = text.removeprefix("0x")
    if len(digits) != 40:
        reason = f"a key or id must have 40 hexadecimal digits, not {len(digits)}"
        raise ValueError(reason)
    return Id.parse(digits)


def _parse_contact(text: str) -> Contact:
    digits, separator, address = text.partition("@")
    if not separator:
        reason = "a contact is written ID@HOST:PORT, its id as 40 hexadecimal digits"
        raise ValueError(reason)
    return Contact(_parse_key(digits), parse_address(address))
