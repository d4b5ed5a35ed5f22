"""The values in run folders of formats 1 to 3, which `canonical` wrote.

There a struct is an array of its bare class name and its fields, just like a list that
starts with a string. Type annotations tell the two apart; without one, what could be
either is `Unread`. A collection without an annotation is read as a tuple.
A value is also `Unread` if its annotation is of no form that `_is_handled` lists.

Their writers also lost data without a mark, and this module marks it:

- The oldest records beyond `OLD_LIMIT`, and all after one that could not be encoded.
- In format 2, the oldest calls beyond `OLD_LIMIT`, and most of a long string or bytes.
- The values of a call that could not be encoded: it has no arguments, and its result
  is a ``repr``. Format 3 says that there is such a call, but not which.
- The state of a node that could not be encoded: its ``details`` are None.

Other losses leave no sign:

- The order of a dict's keys, the factory of a ``defaultdict``, the offset of a
  ``datetime``, and a dataclass's subclass that adds no field.
- Keyword-only arguments, and a named argument that follows a skipped one.
- The end of a trace, if the nodes' event counters do not reveal the cut: format 1 has
  none, and later ones start again when a node restarts.
- In format 2, an unannotated result whose ``repr`` has no brackets reads as that text.
- Without checksums, files that two runs left in one folder cannot be told apart.
"""

import re
import sys
from collections import Counter, OrderedDict, abc, defaultdict
from collections.abc import Mapping, MutableSequence, MutableSet, Set
from contextlib import suppress
from enum import Enum
from functools import cache
from inspect import Parameter, getattr_static, isfunction
from types import NoneType, UnionType
from typing import Any, Final, Literal, Union, get_args, get_origin, is_typeddict

import msgspec

from p2pkit.core import Delivered, Event, Id, Joined, Record
from p2pkit.core.canonical import canonical, decode_big_int
from p2pkit.introspection.type_hints import aliased, signature
from p2pkit.observe._annotations import Unresolved, call_hints, field_hints, substitute
from p2pkit.observe.calls import Call
from p2pkit.observe.stored_values import (
    COLLECTIONS,
    OLD_FIELD_COUNTS,
    TEXT_TYPES,
    Unread,
    build,
    field_names,
    subclasses,
)
from p2pkit.protocols.registry import package_of

_RECORD_PREFIX = canonical(Record(0.0, "", Joined(0)))[:9]
"""The bytes that every encoded record starts with, up to its timestamp."""

OLD_LIMIT = 200_000
"""The number of records, and of calls, that these formats kept."""

_SCALARS = (NoneType, bool, int, float, str, bytes)
_CONCRETE: dict[Any, Any] = {Set: set, MutableSet: set, MutableSequence: list}
_UNTYPED = (Any, object, abc.Hashable)
_HANDLED = (
    *_UNTYPED, *_SCALARS, *COLLECTIONS, Id, bytearray, dict, Counter, OrderedDict,
    defaultdict, Mapping, abc.MutableMapping, abc.Sequence, abc.Collection,
    abc.Iterable,
)  # fmt: skip
_ABBREVIATED = re.compile(r"""b?(['"]).{16,160}\1\.\.\. [\d,]+ long, [0-9a-f]{1,8}""")
_OBJECT_REPR = re.compile(r"[\w.]*[(\[{<].*[)\]}>]", re.DOTALL)
_SCALAR_REPR = re.compile(r"""None|True|False|-?(\d[\d.e+j-]*|inf|nan)|b?(['"]).*\2""")


def decode(data: bytes) -> Any:
    """Decode msgpack, with integers of any size."""
    return msgspec.msgpack.decode(data, ext_hook=decode_big_int)


def split_records(data: bytes) -> list[Any]:
    """Decode the concatenated msgpack values of a trace.

    They are decoded as one array. Its length is at most the number of record prefixes,
    which a payload may contain too, and is found by bisection.
    """
    low = 0
    count = high = data.count(_RECORD_PREFIX)
    while low <= high:
        array = b"\xdd" + count.to_bytes(4, "big") + data
        try:
            msgspec.msgpack.decode(array, type=msgspec.Raw)  # checks, builds nothing
        except msgspec.DecodeError as error:
            is_short = "trailing" in str(error)
            low, high = (count + 1, high) if is_short else (low, count - 1)
            count = (low + high) // 2
        else:
            records: list[Any] = decode(array)
            return records
    message = "trace.msgpack is truncated or damaged"
    raise ValueError(message)


class LegacyReader:
    """Revives the values of one run; `protocol` is None if its class is unknown."""

    def __init__(self, version: int, protocol: Any, module: str) -> None:
        self._version = version
        self._protocol = protocol
        homes = {
            module,
            *(base.__module__ for base in getattr(protocol, "__mro__", ())),
        }
        homes |= {"p2pkit.core.events", "p2pkit.core.addresses"}
        packages = set(map(package_of, homes)) - {None}
        namespaces = [
            vars(sys.modules[module_name])
            for module_name in homes
            if module_name in sys.modules
        ]
        used = {id(member) for names in namespaces for member in names.values()}
        self._own: dict[str, list[Any]] = {}  # structs that the protocol's code sees
        self._others: dict[str, list[Any]] = {}  # events of attackers, NATs, parts
        self._all: dict[str, list[Any]] = {}
        for kind in subclasses(msgspec.Struct):
            self._all.setdefault(kind.__name__, []).append(kind)
            home = sys.modules.get(kind.__module__)
            if getattr(home, "__dict__", {}).get(kind.__qualname__, kind) is not kind:
                continue  # the class has since been redefined
            is_near = kind.__module__ in homes or {id(kind), id(home)} & used
            if is_near or package_of(kind.__module__) in packages:
                self._own.setdefault(kind.__name__, []).append(kind)
            elif protocol is not None and issubclass(kind, Event):
                self._others.setdefault(kind.__name__, []).append(kind)

    def read_call(self, stored: Any, is_incomplete: bool) -> Any:
        """Return a call, with `Unread` for each value that its writer may have lost."""
        call = self.read(stored, Call)
        may_have_lost = is_incomplete or self._version == 2
        if type(call) is not Call or not may_have_lost:
            return call
        stored_fields = stored[1:]  # after the class name
        stored_result = stored_fields[Call.__struct_fields__.index("result")]
        if not call.args and type(stored_result) is str:
            call = self._mark_if_unencodable(call, stored_result)
        args = tuple(map(_mark_abbreviated, call.args))
        result = _mark_abbreviated(call.result)
        return msgspec.structs.replace(call, args=args, result=result)

    def _mark_if_unencodable(self, call: Call, text: str) -> Call:
        """Mark a call without arguments if its result, `text`, may be a ``repr``."""
        parameters = self._parameters_of(call.verb)
        may_take_args = parameters is None or bool(parameters)
        needs_args = any(map(_is_required_positional, parameters or ()))
        is_repr = _OBJECT_REPR.fullmatch(text) or _SCALAR_REPR.fullmatch(text)
        is_ok = call.outcome == "ok"
        result_hint = call_hints(self._protocol, call.verb, 0).get("result", Any)
        lost_args = (is_repr and may_take_args) or (is_ok and needs_args)
        lost_result = is_ok and not _is_plausible_result(text, result_hint)
        if not (lost_args or lost_result):
            return call
        args = (Unread("args", ()),) if needs_args else ()
        return msgspec.structs.replace(call, args=args, result=Unread("repr", (text,)))

    def _parameters_of(self, verb: str) -> list[Parameter] | None:
        """Return the parameters of a method after ``self``; None if it is unknown."""
        method = getattr_static(self._protocol, verb, None)
        if not isfunction(method):
            return None
        return list(signature(method).parameters.values())[1:]

    def read(self, value: Any, hint: Any = Any) -> Any:
        """Return a decoded value as the type that `hint` names, if it fits."""
        if type(value) is hint and hint in _SCALARS:
            return value
        fitting = [
            member for member in _union_members(hint) if _matches_type(value, member)
        ]
        lost = [
            member
            for member in _union_members(hint)
            if _is_subclass(member, msgspec.Struct)
        ]
        if lost and not fitting and isinstance(value, dict | list):
            # Inside a dataclass, a struct was stored without its class name.
            return Unread(lost[0].__name__, (self.read(value),))
        if len(fitting) > 1:
            return self._read_ambiguous(value, fitting)
        if not fitting and isinstance(value, dict | list | tuple):
            return Unread("mismatch", (self.read(value),))  # such as a subclass
        return self._read_as(value, fitting[0] if fitting else Any)

    def _read_ambiguous(self, value: Any, hints: list[Any]) -> Any:
        """Return a value that fits several types, if they all read it alike."""
        if value is None and NoneType in hints:
            return None
        if any(hint in _UNTYPED for hint in hints):
            return self.read(value)
        readings = []
        for hint in hints:
            reading = self._read_as(value, hint)
            kind = get_origin(hint) or hint
            # An enum rejects other values, and a struct other class names.
            if type(reading) is not Unread or not _is_subclass(
                kind, Enum | msgspec.Struct
            ):
                readings.append(reading)
        if readings and all(_is_alike(other, readings[0]) for other in readings[1:]):
            return value if type(value) is int and int in hints else readings[0]
        plain = self.read(value)
        return plain if type(plain) is Unread else Unread("ambiguous", (plain,))

    def _read_as(self, value: Any, hint: Any) -> Any:
        """Return a value as a type that is no union, and that it fits."""
        kind = get_origin(hint) or hint
        if not _is_handled(kind):
            return Unread(getattr(kind, "__name__", "Unresolved"), (self.read(value),))
        if kind in _UNTYPED:
            kind = Any
        if kind is Id and type(value) is int:
            return Id(value)
        if kind is bytearray and type(value) is bytes:
            return bytearray(value)
        if _is_subclass(kind, Enum) or (kind in TEXT_TYPES and type(value) is str):
            return build(kind, kind.__name__, ["value"], [self.read(value)])
        if isinstance(value, dict):
            return self._read_map(value, kind, hint)
        if isinstance(value, (list, tuple)):
            return self._read_array(value, kind, hint)
        return value

    def _read_map(self, value: dict[Any, Any], kind: Any, hint: Any) -> Any:
        """Return a stored map as a typed dict, a dataclass or a mapping."""
        if is_typeddict(kind):
            hints = field_hints(hint)
            return {
                key: self.read(item, hints.get(key, Any)) for key, item in value.items()
            }
        if (names := field_names(kind)) is not None:  # a dataclass
            return self._build_struct(hint, names, list(map(value.get, names)))
        args = get_args(hint)
        if not _is_subclass(kind, Mapping):  # an iterable, whose items are the keys
            args = args[:1]
        key_hint, item_hint = (*args, Any, Any)[:2]
        mapping = {
            self.read(key, key_hint): self.read(item, item_hint)
            for key, item in value.items()
        }
        if kind is OrderedDict and len(mapping) > 1:  # the writer sorted its keys
            return Unread("OrderedDict", (mapping,))
        return kind(mapping) if kind in (Counter, OrderedDict) else mapping

    def _read_array(self, value: Any, kind: Any, hint: Any) -> Any:
        """Return a stored array as a struct, a named tuple or a collection."""
        if _is_subclass(kind, msgspec.Struct):
            return self._struct(value, hint)
        if _is_subclass(kind, tuple) and (names := field_names(kind)) is not None:
            return self._build_struct(hint, names, value)
        if kind is Any and self._may_be_struct(value):
            return self._as_unread(value)
        collection = kind if kind in COLLECTIONS else tuple
        item_hints = _item_hints(kind, get_args(hint), len(value))
        return collection(map(self.read, value, item_hints))

    def _may_be_struct(self, array: Any) -> bool:
        """Return whether an array could be a class name and that class's fields."""
        if not array or not isinstance(array[0], str):
            return False
        name = array[0]
        if any(self._layout(array, kind) for kind in self._all.get(name, ())):
            return True
        # Possibly a class in the protocol's module, which is not imported.
        return self._protocol is None and name.isidentifier() and name[0].isupper()

    def _struct(self, value: Any, hint: Any) -> Any:
        base = get_origin(hint) or hint
        kinds = [base] if base.__name__ == value[0] else []
        for table in (self._own, self._others):
            kinds = kinds or [
                candidate
                for candidate in table.get(value[0], ())
                if issubclass(candidate, base)
            ]
        layouts = [
            (candidate, names)
            for candidate in kinds
            if (names := self._layout(value, candidate))
        ]
        if len(layouts) != 1:
            return self._as_unread(value)
        kind, names = layouts[0]
        return self._build_struct(hint if kind is base else kind, names[1:], value[1:])

    def _layout(self, value: Any, kind: Any) -> tuple[str, ...]:
        """Return the class name and stored fields; empty if `value` does not fit."""
        names = kind.__struct_fields__
        is_ours = kind.__module__.startswith("p2pkit.")
        if self._version == 1 and issubclass(kind, Delivered):
            names = ("topic", "what", "sender", "hops", *names[4:])
        if is_ours and (value[0], len(value) - 1) in OLD_FIELD_COUNTS:
            names = names[: len(value) - 1]
        if len(names) != len(value) - 1:
            return ()
        if is_ours:  # nothing enforces the annotations of a user's class
            for name, stored in zip(names, value[1:], strict=True):
                hints = _union_members(field_hints(kind).get(name, Any))
                if not any(_matches_type(stored, hint) for hint in hints):
                    return ()
        return value[0], *names

    def _build_struct(self, hint: Any, names: Any, items: Any) -> Any:
        kind = get_origin(hint) or hint
        hints = field_hints(hint)
        if kind is Call:
            hints = hints | call_hints(self._protocol, items[1], len(items[2]))
            if items[names.index("outcome")] != "ok":
                hints["result"] = Any  # an error message, or None
        items = list(map(self.read, items, [hints.get(name, Any) for name in names]))
        return build(kind, kind.__name__, names, items)

    def _as_unread(self, value: Any) -> Unread:
        return Unread(value[0], tuple(map(self.read, value[1:])))


def _mark_abbreviated(value: Any) -> Any:
    if type(value) is str and _ABBREVIATED.fullmatch(value):
        return Unread("bytes" if value[0] == "b" else "str", (value,))
    return value


def _is_required_positional(parameter: Parameter) -> bool:
    positional = Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD
    return parameter.default is Parameter.empty and parameter.kind in positional


def _is_plausible_result(text: str, hint: Any) -> bool:
    """Return whether a method with this result type could have returned `text`."""
    members = _union_members(hint)
    if any(member is str for member in members) and set(members) <= set(_SCALARS):
        return True
    if _OBJECT_REPR.fullmatch(text):
        return False
    return any(_matches_type(text, member) for member in members)


def _item_hints(kind: Any, args: tuple[Any, ...], count: int) -> tuple[Any, ...]:
    """Return the type of each of the `count` items of a ``kind[*args]``."""
    has_fixed_length = kind is tuple and args and ... not in args
    if has_fixed_length:
        return args if len(args) == count else (Unresolved,) * count
    item_hint = args[0] if args else Any
    return (item_hint,) * count


def _is_alike(first: Any, second: Any) -> bool:
    """Return whether two readings are equal and of one type; an id is an integer."""
    kinds = {type(first), type(second)}
    if not (len(kinds) == 1 or kinds == {int, Id}):
        return False
    if first is second or first != second:
        return first is second
    if isinstance(first, dict):
        first, second = list(first.items()), list(second.items())
    is_nested = isinstance(first, (list, tuple, set, frozenset))
    return not is_nested or all(map(_is_alike, first, second))


@cache
def _is_handled(kind: Any) -> bool:
    """Return whether `LegacyReader` can restore the values of a type."""
    is_data = _is_subclass(kind, object) and field_names(kind) is not None
    return is_data or kind in _HANDLED or is_typeddict(kind)


def _is_subclass(kind: Any, base: Any) -> bool:
    return kind is not Any and isinstance(kind, type) and issubclass(kind, base)


@cache
def _union_members(hint: Any) -> tuple[Any, ...]:
    """Return the concrete types that an annotation allows."""
    kind = get_origin(hint) or hint
    args = get_args(hint)
    if args and kind in (Union, UnionType, Literal, Final):
        members = map(type, args) if kind is Literal else args
        return tuple(
            dict.fromkeys(x for member in members for x in _union_members(member))
        )
    with suppress(NameError):  # an alias may use names that only checkers import
        if inner := aliased(hint):
            own = getattr(kind, "__type_params__", ())  # a NewType or an alias
            return _union_members(substitute(inner, dict(zip(own, args, strict=False))))
    return (_CONCRETE[kind][args or Any] if kind in _CONCRETE else hint,)


def _matches_type(value: Any, hint: Any) -> bool:
    """Return whether a type could have been stored as `value`, ignoring its items."""
    if type(value) is hint:
        return True
    kind = get_origin(hint) or hint
    is_array = isinstance(value, (list, tuple))
    kind = int if kind is Id else kind
    if kind in TEXT_TYPES:
        return type(value) is str
    if kind in _SCALARS:
        return isinstance(value, (int, float) if kind is float else kind)
    if _is_subclass(kind, msgspec.Struct):
        return is_array and bool(value) and isinstance(value[0], str)
    is_class = _is_subclass(kind, object) and not _is_subclass(kind, Enum)
    if is_class and (names := field_names(kind)) is not None:
        if _is_subclass(kind, tuple):
            return is_array and len(value) == len(names)
        return isinstance(value, dict) and set(value) == set(names)
    if kind is bytearray:
        return type(value) is bytes
    if _is_subclass(kind, Mapping):
        return isinstance(value, dict)
    return is_array or kind not in COLLECTIONS
