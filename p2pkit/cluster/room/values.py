"""Arguments, results, events and state as they cross a room's connection.

A value names its classes, and the reader looks those names up among the structs, named
tuples, dataclasses and enums of its own protocol. So a student's copy of a listing
meets the lecturer's original, and nothing that a frame names is imported.
"""

import dataclasses
import sys
from collections.abc import Iterable, Iterator, Mapping
from enum import Enum
from functools import partial
from inspect import isabstract
from typing import Any, cast

import msgspec

from p2pkit.cluster.telemetry import default_drawing
from p2pkit.core import Id, addresses, description, events
from p2pkit.core.value_text import value_text
from p2pkit.introspection.attributes import unpack
from p2pkit.untrusted.values import (
    Instance,
    NotSerializable,
    dump,
    load_with,
    truncate,
)

Classes = Mapping[str, type[Any]]

_COMMON_MODULES = (addresses, events, description, default_drawing)
_PLAIN_TYPES = (int, float, str, bytes, bytearray, tuple, list, set, frozenset, dict)
_MAX_TEXT_CHARS = 200


def classes_of(protocol_class: type[Any]) -> Classes:
    """Return the classes of data that a protocol may use, by name."""
    classes: dict[str, type[Any]] = {}
    for module in (*_COMMON_MODULES, *_modules_of(protocol_class)):
        for value in list(vars(module).values()):
            if _is_data_class(value):
                classes.setdefault(value.__name__, value)
    return classes


def _modules_of(protocol_class: type[Any]) -> Iterator[Any]:
    """Yield the modules of a class and its bases, then the others of their packages."""
    modules = dict(sys.modules)
    own = [base.__module__ for base in protocol_class.__mro__]
    packages = {name.rpartition(".")[0] for name in own} - {"", "p2pkit.core"}
    siblings = [name for name in modules if name.rpartition(".")[0] in packages]
    yield from filter(None, map(modules.get, (*own, *siblings)))


def _is_data_class(value: Any) -> bool:
    """Return whether this is a concrete class, whose instances are plain data."""
    if not isinstance(value, type) or value is msgspec.Struct or isabstract(value):
        return False
    if issubclass(value, Enum):  # to call one without members would create a class
        return bool(value.__members__)
    is_named_tuple = issubclass(value, tuple) and hasattr(value, "_fields")
    is_record = is_named_tuple or dataclasses.is_dataclass(value)
    return is_record or issubclass(value, msgspec.Struct)


def dump_value(value: Any, max_bytes: int) -> bytes:
    """Serialize a value that is only shown; a part that is no data becomes its text.

    Raises `NotSerializable` if the value is too large or too deep.
    """
    return _within(dump(value, _as_data_or_text), max_bytes)


def dump_exactly(value: Any, max_bytes: int) -> bytes:
    """Serialize a value that a program gets; raise `NotSerializable` if no data."""
    return _within(dump(value, _as_data), max_bytes)


def dump_or_describe(value: Any, max_bytes: int) -> bytes:
    """Serialize a value that is only shown, or else the start of its text."""
    try:
        return dump_value(value, max_bytes)
    except NotSerializable:
        return dump(_text_of(value))


def _within(data: bytes, max_bytes: int) -> bytes:
    if len(data) > max_bytes:
        reason = f"it has {len(data):,} bytes, and the limit is {max_bytes:,}"
        raise NotSerializable(reason)
    return data


def _as_data(value: Any) -> Any:
    name = type(value).__name__
    if isinstance(value, Id):
        return Instance("Id", [int(value)])
    if isinstance(value, Enum):
        return Instance(name, [value.value])
    if isinstance(value, tuple) and hasattr(value, "_fields"):
        return Instance(name, value)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        fields = dataclasses.fields(value)
        return Instance(name, [getattr(value, field.name) for field in fields])
    return value


def _as_data_or_text(value: Any) -> Any:
    data = _as_data(value)
    if isinstance(data, (*_PLAIN_TYPES, msgspec.Struct)):
        return data
    form, content = unpack(value)
    if form == "mapping":
        return dict(content)
    return list(content) if form in ("set", "sequence") else _text_of(value)


def _text_of(value: Any) -> str:
    return truncate(value_text(value, max_chars=_MAX_TEXT_CHARS))


def load_value(data: bytes, classes: Classes) -> Any:
    """Deserialize a value; an instance of an unknown class becomes a tuple.

    Raises `NotSerializable` if `dump_value` could not have written it.
    """

    def build(name: str, fields: list[Any]) -> Any:
        try:
            return _build_named(classes, name, fields)
        except NotSerializable:
            return tuple(fields)

    return load_with(data, build)


def load_exactly(data: bytes, classes: Classes) -> Any:
    """Deserialize a value; raise `NotSerializable` unless its classes are known."""
    return load_with(data, partial(_build_named, classes))


def _build_named(classes: Classes, name: str, fields: list[Any]) -> Any:
    try:
        return Id.parse(*fields) if name == "Id" else _build(classes[name], fields)
    except Exception:  # noqa: BLE001  # a class may check its fields in any way
        reason = f"the protocol here has no class {name[:60]} with these fields"
        raise NotSerializable(reason) from None


def _build(kind: Any, fields: Iterable[Any]) -> Any:
    if issubclass(kind, tuple | Enum):
        return kind(*fields)
    if dataclasses.is_dataclass(kind):
        instance = object.__new__(cast("Any", kind))
        for field, value in zip(dataclasses.fields(kind), fields, strict=True):
            object.__setattr__(instance, field.name, value)
        return instance
    named = dict(zip(kind.__struct_encode_fields__, fields, strict=True))
    config = kind.__struct_config__
    if not config.array_like:
        return convert(named, kind)
    tags = [] if config.tag is None else [config.tag]
    return convert([*tags, *named.values()], kind)


def size_in_memory(value: Any) -> int:
    """Return the bytes of a loaded value, which can far exceed those of its data."""
    size_bytes = 0
    todo = [value]
    while todo:
        part = todo.pop()
        size_bytes += sys.getsizeof(part)
        todo += _parts_of(part)
    return size_bytes


def _parts_of(value: Any) -> Iterable[Any]:
    if isinstance(value, tuple | list | set | frozenset):
        return value
    if isinstance(value, dict):
        return (*value, *value.values())
    if isinstance(value, msgspec.Struct):
        return msgspec.structs.astuple(value)
    if dataclasses.is_dataclass(value):
        return [getattr(value, field.name) for field in dataclasses.fields(value)]
    return ()


def convert(value: Any, kind: Any) -> Any:
    """Return a value as the given type; raise `msgspec.ValidationError` if unfit."""
    return msgspec.convert(value, kind, dec_hook=_as_id)


def _as_id(kind: type, value: Any) -> Any:
    return Id(value) if kind is Id and isinstance(value, int) else value
