"""The encoding of values in run folders, since format 4.

A file is the msgpack array ``[types, numbers, value]``. Each type is ``[module,
qualified name, field names]``, and an array that starts with ``-1 - n`` holds a value
of type ``n``, counting from the first of `_COMMON_TYPES`. Any other array is a tuple.
Ids and integers beyond 64 bits recur, so they are indexes into `numbers`, which holds
their signed big-endian bytes.
"""

import gc
import json
import sys
from collections import Counter, OrderedDict, defaultdict
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import fields, is_dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import cache, cached_property
from types import ModuleType
from typing import Any
from uuid import UUID

import msgspec

from p2pkit.core import Event, Id, Record, brief
from p2pkit.introspection.attributed import Attributed, without_attributes
from p2pkit.observe.calls import Call
from p2pkit.observe.snapshot import NodeSnapshot
from p2pkit.observe.values import restore_struct
from p2pkit.protocols.registry import named, stored_module

MAX_DEPTH = 100
"""Maximum nesting of a stored value, so that Python's stack suffices to read it."""

MAX_SHARED_BYTES = 64
"""Longer integers are stored in place, so that reading takes linear time."""

# A shared part is stored once per reference, which can grow exponentially. A value may
# repeat this many objects, plus this multiple of the objects and items that it has.
MAX_REPEATS = 30_000
MAX_EXPANSION = 100

COLLECTIONS = (tuple, list, set, frozenset)
_MAPS = (dict, Counter, OrderedDict, defaultdict)
_FACTORIES = {
    x.__name__: x for x in (*COLLECTIONS, dict, Counter, bool, int, float, str, bytes)
}
TEXT_TYPES = (date, datetime, time, timedelta, Decimal, UUID)
_SIZED_TYPES = frozenset({*COLLECTIONS, *_MAPS, str, bytes, bytearray})
# Each field of these, down to this depth of a file, counts as a value of its own.
_OUTER_TYPES = (Record, Event, Call, NodeSnapshot)
_OUTER_DEPTH = 4

_COMMON_TYPES = [("builtins", kind.__name__, ()) for kind in (*COLLECTIONS, int)] + [
    (f"p2pkit.{module}", name, tuple(names.split()))
    for module, name, names in (
        ("core.events", "Record", "at_s node event"),
        ("core.addresses", "Id", ""),
        ("core.addresses", "Contact", "id address"),
        ("core.addresses", "Edge", "kind to"),
        ("core.driver", "Tally", "messages payload_bytes"),
        ("core.driver", "Counters", "sent received rejected dropped events"),
        ("observe.snapshot", "Snapshot", "at_s nodes"),
        (
            "observe.snapshot",
            "NodeSnapshot",
            "name id address state edges counters details is_attacker",
        ),
        (
            "observe.calls",
            "Call",
            "node verb args began_s ended_s outcome result began_seq ended_seq",
        ),
    )
]
"""Types that files do not list. This is part of the format: never change it."""

OLD_FIELD_COUNTS = {
    ("Call", 7), ("Crashed", 2), ("File", 4), ("Finished", 7), ("Magnet", 6),
    ("Metainfo", 11), ("NodeSnapshot", 7), ("Step", 6), ("Updated", 2),
}  # fmt: skip
"""Our structs that have gained fields at the end, with their earlier field counts."""

OLD_SETTINGS = {
    f"{prefix}odds": f"{prefix}probability"
    for prefix in ("", "audit_", "spot_", "lie_")
}
"""Stored fields of settings classes, and the fields that hold their values."""

OLD_ENUM_VALUES = {
    "somebody named it; not asked yet": "HEARD",
    "asked, the answer may come any moment": "ASKED",
    "asked, and late: another was asked meanwhile": "SLOW",
    "did not answer in time, or refused": "FAILED",
    "the stream is there, and whoever opened it is to speak": "OPENED",
    "we have said CONNECT": "OFFERED",
    "we have said 200 to an offer": "ANSWERED",
    "both have said 200": "OPEN",
    "in the replacement cache, for the bucket is full": "WAITING",
    "nowhere, for a rule of the table keeps it out": "REFUSED",
    "asked, and late: its slot went to another": "SLOW",
}
"""Stored values that our enums no longer have, and the names of their members."""


class Unread(Event, frozen=True):
    """A stored value whose class is not imported, has changed or is ambiguous.

    A value that could not be stored has one field: its content if its class derives
    from a built-in type, else its abbreviated ``repr``.
    """

    kind: str
    fields: tuple[Any, ...]


def field_names(kind: Any) -> tuple[str, ...] | None:
    """Return the fields of a struct, named tuple, dataclass or enum; else None."""
    if issubclass(kind, msgspec.Struct):
        return tuple(kind.__struct_fields__)
    if issubclass(kind, Enum):
        return ("value", "name")  # the name shows whether members were renumbered
    if kind in TEXT_TYPES:
        return ("value",)
    if is_dataclass(kind):
        return tuple(field.name for field in fields(kind))
    return getattr(kind, "_fields", None) if issubclass(kind, tuple) else None


def _has_other_state(value: Any, names: Sequence[str]) -> bool:
    """Return whether an instance has attributes beyond `names`, other than caches."""
    kind = type(value)
    state: Any = is_dataclass(kind) and object.__getstate__(value)
    slots = state[1] if type(state) is tuple else ()
    return not isinstance(value, (Enum, *TEXT_TYPES)) and any(
        attribute not in (*names, "__orig_class__")
        and not isinstance(getattr(kind, attribute, None), cached_property)
        for attribute in (*getattr(value, "__dict__", ()), *slots)
    )


class _TooManyRepeatsError(Exception):
    """A value exceeds the limit on repeated parts."""


def _describe(value: Any) -> str:
    """Return an abbreviated ``repr``, unless it could take exponential time."""
    todo = [value]
    for _ in range(1000):
        if not todo:
            with suppress(Exception):  # a __repr__ may raise anything
                return brief(value).encode(errors="replace").decode()
            break
        if not callable(part := todo.pop()) and not isinstance(part, ModuleType | Enum):
            todo += filter(gc.is_tracked, gc.get_referents(part))
    return "..."


def as_json(value: Any, parents: tuple[int, ...] = ()) -> Any:
    """Return a setting as JSON data, in full; what is not data becomes its ``repr``.

    A dict whose keys JSON cannot hold becomes a list of pairs.
    """

    def convert(part: Any) -> Any:
        for base in (int, float):  # the repr of an Id is abbreviated
            if isinstance(part, base):
                return base(part)
        return part.tolist() if hasattr(type(part), "tolist") else repr(part)

    with suppress(TypeError, ValueError, RecursionError):
        plain = msgspec.to_builtins(value, enc_hook=convert)
        json.dumps(plain, sort_keys=True)  # sorting rejects keys such as 1 and "1"
        return plain
    if id(value) in parents:
        return "..."
    parents += (id(value),)
    if names := field_names(type(value)):
        return {name: as_json(getattr(value, name), parents) for name in names}
    if isinstance(value, dict) and all(type(key) is str for key in value):
        return {key: as_json(member, parents) for key, member in value.items()}
    if isinstance(value, (dict, *COLLECTIONS)):
        items = value.items() if isinstance(value, dict) else value
        return [as_json(item, parents) for item in items]
    return hex(value) if isinstance(value, int) else repr(value)


def dump(whole: Any) -> bytes:
    """Encode a value; a part that is not data is stored as `Unread`."""
    encoder = _Encoder()
    body = encoder.bounded(whole)
    types = list(encoder.types)[len(_COMMON_TYPES) :]
    return msgspec.msgpack.encode((types, list(encoder.numbers), body))


class _Encoder:
    """Converts the values of one file to msgpack data, and collects its tables."""

    def __init__(self) -> None:
        self.types = {type_key: number for number, type_key in enumerate(_COMMON_TYPES)}
        self.numbers: dict[bytes, int] = {}
        self.parents: set[int] = set()
        self.seen: dict[int, Any] = {}  # holds the objects, so that no id is used twice
        self.cyclic: set[int] = set()
        self.budget = 0
        self.layout = cache(self._layout)

    def _layout(self, kind: type) -> tuple[int, tuple[str, ...] | None]:
        names = field_names(kind)
        key = kind.__module__, kind.__qualname__, names or ()
        return ~self.types.setdefault(key, len(self.types)), names

    def placeholder(self, value: Any, text: str = "...") -> Any:
        return self.layout(Unread)[0], type(value).__qualname__, (text,)

    def bounded(self, value: Any) -> Any:
        """Encode a value with a budget of its own for repeated parts."""
        outer = self.seen, self.cyclic, self.budget
        self.seen = {}
        self.cyclic = set()
        self.budget = MAX_REPEATS
        try:
            return self.plain(value)
        except _TooManyRepeatsError:
            if type(value) is tuple:  # the arguments of a call stay a tuple
                return tuple(map(self.placeholder, value))
            return self.placeholder(value)
        finally:
            self.seen, self.cyclic, self.budget = outer

    def plain(self, value: Any) -> Any:
        """Encode any value, within the limits on depth and repeated parts."""
        if value is None or type(value) in (bool, float):
            return value
        if type(value) is int and -(2**63) <= value < 2**64:
            return value
        if type(value) in (int, Id):
            data = value.to_bytes(value.bit_length() // 8 + 1, signed=True)
            tag = self.layout(int if type(value) is int else Id)[0]
            if len(data) > MAX_SHARED_BYTES:
                return tag, data
            return tag, self.numbers.setdefault(data, len(self.numbers))
        items = len(value) if type(value) in _SIZED_TYPES else 0
        items //= 64 if type(value) in (str, bytes, bytearray) else 1
        is_repeat = id(value) in self.seen  # an item costs far less time than an object
        self.budget += -1 - items // 16 if is_repeat else (1 + items) * MAX_EXPANSION
        self.seen[id(value)] = value
        if self.budget < 0:
            raise _TooManyRepeatsError
        if type(value) is bytes:
            return value
        if id(value) in self.parents:
            self.cyclic.add(id(value))
        if id(value) in self.cyclic or len(self.parents) >= MAX_DEPTH:
            return self.placeholder(value)
        self.parents.add(id(value))
        try:
            return self.compound(value)
        except TypeError, AttributeError, UnicodeError:
            return self.placeholder(value, _describe(value))
        finally:
            self.parents.remove(id(value))

    def compound(self, value: Any) -> Any:
        """Encode a string, collection or instance, or raise `TypeError`."""
        if isinstance(value, Attributed):  # a reader can use its items, unlike `Unread`
            value = without_attributes(value)
        kind: Any = type(value)
        if kind is str:
            return value.encode().decode()  # msgpack has no lone surrogates
        tag, names = self.layout(kind)
        if names is None and kind not in (*COLLECTIONS, *_MAPS, bytearray):
            return self._subclass_of_builtin(value)
        has_attributes = kind.__dictoffset__ or is_dataclass(kind)
        if has_attributes and _has_other_state(value, names or ()):
            raise TypeError(kind)
        if kind in TEXT_TYPES:
            return tag, _exact_text(value)
        if names is not None:
            is_shallow = len(self.parents) <= _OUTER_DEPTH
            is_outer = is_shallow and isinstance(value, _OUTER_TYPES)
            encode = self.bounded if is_outer else self.plain
            return tag, *[encode(getattr(value, name)) for name in names]
        if kind is bytearray:
            return tag, bytes(value)
        if kind in _MAPS:
            return self._mapping(tag, value)
        items = [self.plain(item) for item in value]
        if isinstance(value, (set, frozenset)):
            items.sort(key=msgspec.msgpack.encode)
        return _as_tuple(items) if kind is tuple else (tag, *items)

    def _subclass_of_builtin(self, value: Any) -> Any:
        """Encode the built-in content of a value as `Unread`, or raise `TypeError`.

        A numpy scalar is stored as its content alone.
        """
        kind = type(value)
        base: Any
        for base in (*COLLECTIONS, dict, int, float, str, bytes, bytearray):
            if isinstance(value, base):
                content = str.__str__(value) if base is str else base(value)
                encoded = self.plain(content)
                unread = self.layout(Unread)[0], kind.__qualname__, (encoded,)
                return encoded if kind.__module__ == "numpy" else unread
        raise TypeError(kind)

    def _mapping(self, tag: int, value: Any) -> Any:
        """Encode a plain dict as a map, and any other as its factory and its pairs."""
        pairs = [(self.plain(key), self.plain(item)) for key, item in value.items()]
        if type(value) is dict:
            as_map = dict(pairs)
            if len(as_map) == len(pairs):  # no two keys are encoded alike
                return as_map
        factory = getattr(value, "default_factory", None)
        if factory is not None and _FACTORIES.get(factory.__name__) is not factory:
            raise TypeError(type(value))
        return tag, factory and factory.__name__, *map(_as_tuple, pairs)


def _exact_text(value: Any) -> Any:
    """Return one of `TEXT_TYPES` as text; raise `TypeError` if that loses anything."""
    text = msgspec.to_builtins(value)
    if repr(msgspec.convert(text, type(value))) != repr(value):  # a named time zone
        raise TypeError(type(value))
    return text


def _is_tagged(array: Sequence[Any]) -> bool:
    return bool(array) and type(array[0]) is int and array[0] < 0


def _as_tuple(items: Sequence[Any]) -> tuple[Any, ...]:
    return (-1, *items) if _is_tagged(items) else tuple(items)


def load(data: bytes) -> Any:
    """Decode what `dump` wrote."""
    listed, numbers, body = msgspec.msgpack.decode(data)
    if any(len(number) > MAX_SHARED_BYTES for number in numbers):
        reason = "a shared number is too long"
        raise msgspec.DecodeError(reason)
    events = [event for event in subclasses(Event) if "<locals>" in event.__qualname__]
    types = [
        (_find_class(module, name, events), name, names)
        for module, name, names in (*_COMMON_TYPES, *listed)
    ]

    def revive(value: Any) -> Any:
        if type(value) is dict:
            pairs = [(revive(key), revive(member)) for key, member in value.items()]
            return build(dict, "dict", (), (None, *pairs))
        if type(value) not in (list, tuple):
            return value
        if not _is_tagged(value):
            return tuple(map(revive, value))
        kind, name, names = types[~value[0]]
        if kind in (int, Id):
            item = numbers[value[1]] if type(value[1]) is int else value[1]
            return kind.from_bytes(item, signed=True)
        return build(kind, name, names, tuple(map(revive, value[1:])))

    return revive(body)


def has_unread(value: Any) -> bool:
    """Return whether a loaded value is or contains an `Unread`."""
    if value is None or type(value) in (int, Id, float, str, bytes, *TEXT_TYPES):
        return False
    if isinstance(value, (dict, *COLLECTIONS)):
        return any(map(has_unread, value.items() if isinstance(value, dict) else value))
    parts = (getattr(value, name) for name in field_names(type(value)) or ())
    return type(value) is Unread or any(map(has_unread, parts))


def build(kind: Any, name: str, names: Sequence[str], items: Sequence[Any]) -> Any:
    """Return the instance of a data class that has these fields, or else `Unread`."""
    with suppress(Exception):  # a class may reject its fields with any error
        if kind is bytearray:
            return bytearray(memoryview(items[0]))
        if kind in (*COLLECTIONS, *_MAPS):
            return _build_collection(kind, name, items)
        instance = _build_instance(kind, name, dict(zip(names, items, strict=True)))
        if instance is not None:
            return instance
    return Unread(name, tuple(items))


def _build_collection(kind: Any, name: str, items: Sequence[Any]) -> Any:
    """Return a collection, or `Unread` if some of its items have become equal."""
    parts = items[1:] if kind in _MAPS else items  # after a default factory
    first = [items[0] and _FACTORIES[items[0]]] if kind is defaultdict else []
    collection = kind(*first, dict(parts) if kind in _MAPS else parts)
    return collection if len(collection) == len(parts) else Unread(name, tuple(parts))


def _rename_old_settings(values: dict[str, Any], fields: Sequence[str]) -> None:
    for old, new in OLD_SETTINGS.items():
        if old in values and old not in fields and new in fields:
            values.setdefault(new, values.pop(old))


def _build_instance(kind: Any, name: str, values: dict[str, Any]) -> Any:
    """Return an instance with exactly these fields; None if its class has changed."""
    if issubclass(kind, Enum):
        value = values["value"]  # old runs have no name
        is_old = kind.__module__.startswith("p2pkit.") and value in OLD_ENUM_VALUES
        instance = kind[OLD_ENUM_VALUES[value]] if is_old else kind(value)
        return instance if values.get("name", instance.name) == instance.name else None
    own = field_names(kind)
    _rename_old_settings(values, own or ())
    is_ours = kind.__module__.startswith("p2pkit.")
    if is_ours and (name, len(values)) in OLD_FIELD_COUNTS:
        own = own and own[: len(values)]
    if own is None or set(own) != set(values):
        return None
    if issubclass(kind, msgspec.Struct):
        if not hasattr(kind, "__post_init__"):
            return kind(**values)
        return restore_struct(kind, values)
    if hasattr(kind, "__del__"):
        return None
    if kind in TEXT_TYPES:
        return msgspec.convert(values["value"], kind)
    if issubclass(kind, tuple):
        return tuple.__new__(kind, map(values.get, own))
    instance = object.__new__(kind)  # a dataclass; its __init__ is not run
    for field in values.items():
        object.__setattr__(instance, *field)
    return instance


def subclasses(base: type) -> list[Any]:
    """Return a class and all classes that derive from it."""
    kinds = [base]
    for kind in kinds:
        kinds += kind.__subclasses__()
    return list(dict.fromkeys(kinds))


def _find_class(module: str, name: str, local_events: list[type]) -> Any:
    """Return a class of a registered protocol or an imported module, or else None."""
    module = stored_module(module)
    if module and module not in sys.modules:
        named(f"{module}.{name}")  # imports its package, if that is registered
    member: Any = sys.modules.get(module)
    for part in name.split("."):  # not getattr, which may import
        member = getattr(member, "__dict__", {}).get(part)
    if isinstance(member, type):
        return member
    same = [
        event
        for event in local_events
        if (event.__module__, event.__qualname__) == (module, name)
    ]
    return same[0] if len(same) == 1 else None
