"""Checks the arguments of a call against the annotations of a protocol's method.

Every method gets UTF-8 for text in place of bytes, and an address for a peer. The
methods of p2pkit get values of exactly their types, or are not called. Other methods
get all other values unchanged, since Python programs work with inexact annotations.
If one then rejects the type, the caller gets an error and the node lives on.
"""

import inspect
import logging
import math
import re
import typing
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from numbers import Integral, Number
from types import NoneType, SimpleNamespace, UnionType
from typing import Any, Literal, NamedTuple, get_args, get_origin

import msgspec

from p2pkit.core import (
    Address,
    Contact,
    Id,
    LocalProtocolError,
    brief,
    format_address,
    parse_address,
)
from p2pkit.introspection import type_hints
from p2pkit.runtime.notebook_errors import diagnosed

FindNode = Callable[[Any], Contact | None]
"""Returns the node that a handle, name, index or address refers to, if there is one."""

PEER = "a node of this cluster, its name or its index"
EXPECTED = {
    Address: f"a peer ({PEER}, or 'host:port' with a numeric host)",
    Contact: f"a Contact, or {PEER}",
    Id: "an id (an integer, 20 bytes or 40 hexadecimal digits)",
    bytes: "bytes or text", str: "text", int: "an integer", float: "a number",
    bool: "True or False", NoneType: "None",
}  # fmt: skip

MAX_INT_BITS = 8192
"""Python refuses to print much larger integers, so no error could quote them."""

_CONTAINERS = (list, tuple, set, frozenset)


class InvalidArgument(LocalProtocolError, TypeError):
    """An argument does not match the annotation of its parameter."""


class Mismatch(NamedTuple):
    """An argument that is passed on although it does not match its annotation."""

    reason: str
    type_name: str

    def explains(self, error: BaseException) -> bool:
        """Return whether an exception is Python's complaint about this type."""
        is_named = re.search(rf"\b{re.escape(self.type_name)}\b", str(error))
        return isinstance(error, TypeError | AttributeError) and bool(is_named)


class _WrongValue(Exception):
    """Its arguments are an annotation and the value, or item, that does not match."""


def type_hint(function: Any, annotation: Any) -> Any:
    """Evaluate one annotation of a function; `Any` if it is missing or unresolvable."""
    if annotation is inspect.Parameter.empty:
        return Any
    holder = SimpleNamespace(__annotations__={"hint": annotation})
    names = getattr(inspect.unwrap(function), "__globals__", {})
    try:
        return typing.get_type_hints(holder, names)["hint"]
    except Exception:  # noqa: BLE001  # an annotation may be any expression, or prose
        return Any


def alternatives(hint: Any) -> tuple[Any, ...]:
    """Return the members of a union, or else the annotation alone."""
    return get_args(hint) if get_origin(hint) in (typing.Union, UnionType) else (hint,)


class Method:
    """The parameters of a method; `has_self` is whether to skip the first."""

    def __init__(self, function: Callable[..., Any], has_self: bool = True) -> None:
        signature = type_hints.signature(function)
        self.name = getattr(function, "__name__", "the method")
        self.parameters = [
            parameter.replace(annotation=type_hint(function, parameter.annotation))
            for index, parameter in enumerate(signature.parameters.values())
            if index >= has_self
            or parameter.kind is parameter.VAR_POSITIONAL  # *args of a decorator
        ]
        first = next(iter(signature.parameters), "")
        self._may_lack_self = has_self and first != "self"
        self._qualified_name = getattr(function, "__qualname__", self.name)
        self._signature = signature.replace(parameters=self.parameters)
        is_plain = all(
            parameter.kind is parameter.POSITIONAL_OR_KEYWORD
            for parameter in self.parameters
        )
        self._hints = (
            [parameter.annotation for parameter in self.parameters]
            if is_plain
            else None
        )
        self._is_strict = str(getattr(function, "__module__", "")).startswith("p2pkit.")
        self._warned: set[str] = set()
        self._keeps_text: set[str] = set()

    @classmethod
    def of(cls, protocol_class: type[Any], verb: str) -> Method:
        """Return the parameters of a class's method, which may be a static one."""
        declared = inspect.getattr_static(protocol_class, verb)
        has_self = not isinstance(declared, (staticmethod, classmethod))
        return cls(getattr(protocol_class, verb), has_self)

    def keep_text_like(self, others: Iterable[Any]) -> None:
        """Do not encode text for a parameter that another method leaves unannotated.

        Otherwise ``get(key)`` would not find what ``put(key: bytes)`` has stored.
        """
        if self._is_strict:
            return
        for other in filter(inspect.isfunction, others):
            for parameter in type_hints.signature(other).parameters.values():
                if parameter.annotation is parameter.empty:
                    self._keeps_text.add(parameter.name)

    def _unbound_reason(self, error: TypeError) -> str:
        names = ", ".join(parameter.name for parameter in self.parameters)
        reason = f"{self.name}({names}): {error}"
        if self._may_lack_self and re.search("too many|unexpected keyword", reason):
            method = self._qualified_name
            reason += f"; is self missing as the first parameter of {method}?"
        return reason

    def bind(
        self, args: tuple[Any, ...], kwargs: dict[str, Any], find_node: FindNode
    ) -> tuple[tuple[Any, ...], dict[str, Any], tuple[Mismatch, ...]]:
        """Return the converted positional and keyword arguments, and mismatches.

        Raises `TypeError` for a missing or unknown argument, else `InvalidArgument`.
        """
        if not kwargs and self._hints is not None and len(args) == len(self._hints):
            for hint, value in zip(self._hints, args):  # noqa: B905  # strict is slower
                if hint is Any or (type(value) is hint and hint is bytes):
                    continue
                is_integer = type(value) in (int, Id) and hint in (int, Id)
                if not is_integer or value.bit_length() > MAX_INT_BITS:
                    break
            else:
                return args, kwargs, ()
        try:
            bound = self._signature.bind(*args, **kwargs)
        except TypeError as error:
            raise diagnosed(TypeError(self._unbound_reason(error))) from None
        mismatches = []
        for name, value in bound.arguments.items():
            parameter = self._signature.parameters[name]
            hint = parameter.annotation
            if value is parameter.default:
                continue
            if parameter.kind is parameter.VAR_POSITIONAL:
                hint = tuple[hint, ...]  # type: ignore[valid-type]
            elif parameter.kind is parameter.VAR_KEYWORD:
                hint = dict[str, hint]  # type: ignore[valid-type]
            converter = _Converter(find_node, self._is_strict, name in self._keeps_text)
            try:
                bound.arguments[name] = converter.convert(hint, value)
            except _WrongValue as wrong:
                mismatches.append(self._mismatch(name, value, *wrong.args))
        named = bound.arguments | bound.kwargs
        kwargs = {name: named[name] for name in kwargs}
        return bound.args[: len(args)], kwargs, tuple(mismatches)

    def convert(self, parameter: inspect.Parameter, value: Any) -> Any:
        """Return one value as a parameter's type, or raise `InvalidArgument`."""
        keeps_text = parameter.name in self._keeps_text
        converter = _Converter(lambda _: None, self._is_strict, keeps_text)
        try:
            return converter.convert(parameter.annotation, value)
        except _WrongValue as wrong:
            reason = self._complaint(parameter.name, value, *wrong.args)
            raise InvalidArgument(reason) from None

    def positional(self, args: tuple[Any, ...], kwargs: Any) -> tuple[Any, ...]:
        """Return the arguments that a history shows: all that can be positional.

        A parameter that was skipped before a named one shows its default.
        """
        if not kwargs:
            return args
        bound = self._signature.bind(*args, **kwargs)
        count = len(bound.args)
        for index, parameter in enumerate(self._signature.parameters.values()):
            if (
                parameter.kind is parameter.POSITIONAL_OR_KEYWORD
                and parameter.name in kwargs
            ):
                count = index + 1
        bound.apply_defaults()
        return bound.args[:count]

    def _complaint(self, name: str, value: Any, hint: Any, item: Any) -> str:
        where = name if item is value else f"each item of {name}"
        expected = " or ".join(map(_describe, alternatives(hint)))
        return f"{where} must be {expected}, not {brief(item)}"

    def _mismatch(self, name: str, value: Any, hint: Any, item: Any) -> Mismatch:
        """Raise `InvalidArgument`, or warn once if the method may accept the value."""
        reason = f"{self.name}: {self._complaint(name, value, hint, item)}"
        is_peer = Address in alternatives(hint) or Contact in alternatives(hint)
        names_a_node = isinstance(item, str | int) or hasattr(item, "_record")
        if self._is_strict or (is_peer and names_a_node):
            raise InvalidArgument(reason) from None
        if name not in self._warned:
            self._warned.add(name)
            logging.getLogger("p2pkit").warning(
                "%s; it is passed unchanged: correct the call or the annotation", reason
            )
        return Mismatch(reason, type(item).__name__)


def _describe(hint: Any) -> str:
    if get_origin(hint) is Literal:
        return " or ".join(map(repr, get_args(hint)))
    known = (text for kind, text in EXPECTED.items() if kind == hint)
    name = getattr(hint, "__name__", hint)
    name = "list" if name in ("Sequence", "Iterable") else str(name)
    return next(known, f"{'an' if name[:1] in 'AEIOaeio' else 'a'} {name}")


class _Converter(NamedTuple):
    """Converts values; unless `is_strict`, only text for bytes, and peers."""

    find_node: FindNode
    is_strict: bool
    keeps_text: bool = False

    def convert(self, hint: Any, value: Any) -> Any:
        """Return `value` as the type `hint`, or raise `_WrongValue`."""
        if hint is Any:
            return value
        conversions = []
        choices = alternatives(hint)
        for choice in choices:
            try:
                conversions.append(self._convert_to(choice, value))
            except _WrongValue:
                if len(choices) == 1:
                    raise
            except TypeError, ValueError, OverflowError, LocalProtocolError:
                continue
        if not conversions:
            raise _WrongValue(hint, value)
        # An alternative that needs no conversion wins, as `str` does in `bytes | str`.
        return next(
            (converted for converted in conversions if type(converted) is type(value)),
            conversions[0],
        )

    def _convert_to(self, hint: Any, value: Any) -> Any:
        kind = get_origin(hint) or hint
        is_address = kind is tuple and get_args(hint) == get_args(Address)
        if hint is Contact or is_address:
            return self._peer(hint, value)
        if kind in (bytes, str, int, float, bool, Id):
            return self._single_value(kind, value)
        if kind is Literal:
            choices = get_args(hint)
            choice = choices[choices.index(value)]
            return choice if self.is_strict else value
        if inner := type_hints.aliased(hint):
            return self.convert(inner, value)  # a NewType or an alias
        if _is_collection(kind):
            return self._collection(kind, get_args(hint), value)
        return self._instance(kind, value)

    def _single_value(self, kind: Any, value: Any) -> Any:
        """Convert to bytes, text, a number or an id."""
        if kind is bytes and isinstance(value, str):
            return value if self.keeps_text else value.encode()
        if not self.is_strict and kind in (int, Id):
            if not isinstance(value, Integral):
                raise _WrongValue(int, value)
            return value
        converted = _scalar(kind, value)
        return converted if self.is_strict else value

    def _instance(self, kind: Any, value: Any) -> Any:
        """Check the class of a value, or build a named tuple or struct from a list."""
        if self.is_strict and isinstance(value, list | tuple):
            if hasattr(kind, "_fields"):  # a named tuple
                fields = tuple(typing.get_type_hints(kind).values())
                return kind(*self._collection(tuple, fields, value))
            if isinstance(kind, type) and issubclass(kind, msgspec.Struct):
                return msgspec.convert(value, kind)
        with suppress(TypeError):  # not a class: there is nothing to check
            if isinstance(value, kind):
                return value
            # A cell that runs again defines a new class of the same name.
            class_names = (base.__name__ for base in type(value).__mro__)
            if self.is_strict or getattr(kind, "__name__", "") not in class_names:
                raise ValueError
        return value

    def _peer(self, hint: Any, value: Any) -> Any:
        if not self.is_strict and isinstance(value, tuple | Contact):
            if isinstance(value, Contact) != (hint is Contact):
                raise TypeError
            return value
        if isinstance(value, Contact):
            contact = Contact(_scalar(Id, value.id), self._peer(Address, value.address))
            if not 0 <= contact.id < 2**160:
                raise ValueError
            return contact if hint is Contact else contact.address
        if self.is_strict and isinstance(value, tuple | list):
            host, port = value
            value = format_address((_scalar(str, host), _scalar(int, port)))
        elif (node := self.find_node(value)) is not None:
            return node if hint is Contact else node.address
        address = parse_address(_scalar(str, value))
        if hint is Contact and (node := self.find_node(address)) is None:
            raise ValueError
        return node if hint is Contact else address

    def _collection(self, kind: Any, hints: tuple[Any, ...], value: Any) -> Any:
        if not self.is_strict and type(value) not in (*_CONTAINERS, dict):
            if isinstance(value, kind) or (
                isinstance(value, Iterable) and not isinstance(value, str | bytes)
            ):
                return value  # an array or a generator cannot be rebuilt
            raise TypeError
        if issubclass(kind, Mapping):
            return self._mapping(hints, value)
        if isinstance(value, dict) and not self.is_strict:
            return value
        return self._sequence(kind, hints, value)

    def _mapping(self, hints: tuple[Any, ...], value: Any) -> dict[Any, Any]:
        if not isinstance(value, Mapping):
            raise TypeError
        key_hint, item_hint = hints or (Any, Any)
        return {
            self.convert(key_hint, key): self.convert(item_hint, item)
            for key, item in value.items()
        }

    def _sequence(self, kind: Any, hints: tuple[Any, ...], value: Any) -> Any:
        """Convert each item of a list, tuple, set or other iterable."""
        if isinstance(value, str | bytes | bytearray):
            raise TypeError
        if kind in _CONTAINERS and not isinstance(value, (list, tuple, kind)):
            raise TypeError
        has_fixed_length = kind is tuple and hints and hints[-1] is not ...
        if has_fixed_length:
            items = [self.convert(*pair) for pair in zip(hints, value, strict=True)]
        else:
            item_hint = hints[0] if hints else Any
            items = [self.convert(item_hint, item) for item in value]
        if self.is_strict and kind in _CONTAINERS:
            return kind(items)
        return type(value)(items) if type(value) in _CONTAINERS else items


def _is_collection(kind: Any) -> bool:
    """Return whether a type is a built-in container, or an abstract iterable."""
    if kind in (*_CONTAINERS, dict):
        return True
    is_abstract = getattr(kind, "__module__", "") == "collections.abc"
    return is_abstract and issubclass(kind, Iterable)


def _scalar(kind: type, value: Any) -> Any:
    """Convert a value without losing anything, or raise `TypeError` or `ValueError`."""
    if type(value).__module__ == "numpy" and value.ndim == 0:
        value = value.item()
    if kind is str and isinstance(value, str):
        value.encode()  # fails on half of a surrogate pair
        return value
    if kind is bytes and isinstance(value, bytes | bytearray | memoryview):
        return value if isinstance(value, bytes) else bytes(value)
    if kind is Id and isinstance(value, str | bytes):
        return _parse_full_id(value)
    if kind in (int, Id, float, bool) and isinstance(value, Number):
        return _number(kind, value)
    raise TypeError


def _parse_full_id(value: str | bytes) -> Id:
    """Parse 40 hexadecimal digits or 20 bytes; raise `TypeError` for other lengths."""
    full_length = 40 if isinstance(value, str) else 20
    if len(value) != full_length:
        raise TypeError
    return Id.parse(value)


def _number(kind: type, number: Any) -> Any:
    """Convert a number to a float, a bool or an integer, if it stands for one."""
    if kind is float and not math.isnan(number):
        return number if isinstance(number, int | float) else float(number)
    if kind is bool and number in (0, 1):
        return bool(number)
    is_whole = kind in (int, Id) and number == int(number)
    if is_whole and int(number).bit_length() <= MAX_INT_BITS:
        return number if isinstance(number, int) else int(number)
    raise TypeError
