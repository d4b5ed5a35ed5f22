"""Serialization of plain values and structs that is safe for untrusted input.

A decoded value is rebuilt from exact built-in types and from classes that the reader
chooses: no subclass, overridden comparison or method of the sender survives.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

import msgspec
from msgspec.msgpack import Ext

MAX_DEPTH = 24

MAX_ENTRIES = 10_000
"""Maximum entries of a dict or set: colliding keys take quadratic time."""

MAX_INTEGER_BYTES = 512
"""Maximum integer size: enough for any id, and still cheap to process."""

Build = Callable[[str, list[Any]], Any]
"""Returns the value for the name of a class and its fields."""


class ExtCode:
    """Extension codes for types that msgpack cannot represent or would not preserve."""

    TUPLE = 1
    SET = 2
    FROZENSET = 3
    INTEGER = 4
    STRUCT = 5
    DICT = 6


encode = msgspec.msgpack.Encoder().encode


class NotSerializable(TypeError):
    """A value cannot be sent to or from untrusted code; the message says why."""


class Instance(NamedTuple):
    """An instance of a class, which is written like a struct."""

    class_name: str
    fields: Sequence[Any]


def dump(value: Any, simplify: Callable[[Any], Any] = lambda value: value) -> bytes:
    """Serialize a plain value; raise `NotSerializable` for any other, or if too deep.

    Plain values are None, bool, int, float, str, bytes, lists, tuples, sets, dicts and
    msgspec structs; instances of subclasses are converted to the base type. `simplify`
    may first replace any part that is no list and no built-in scalar.

    Examples
    --------
    >>> load(dump({"ids": (1, 2**200), "seen": {b"x"}}))
    {'ids': (1, 1606938044258990275541962092341162602522202993782792835301376), \
'seen': {b'x'}}
    """
    try:
        return encode(_to_packable(value, simplify, MAX_DEPTH))
    except (UnicodeEncodeError, msgspec.MsgspecError, RecursionError) as error:
        reason = f"the value cannot be sent: {error}"
        raise NotSerializable(reason) from None


def load(data: bytes, known: Iterable[type] = ()) -> Any:
    """Deserialize `data`, whose structs must be of the classes in `known`.

    Raises `NotSerializable` if `dump` could not have written it, or it exceeds a limit.
    """
    classes = {kind.__name__: kind for kind in known}
    return load_with(data, partial(_build_struct, classes))


def load_with(data: bytes, build: Build) -> Any:
    """Deserialize `data` as `load` does, and let `build` make each struct."""
    try:
        value = _load(data, build, MAX_DEPTH)
    except (ValueError, TypeError, RecursionError) as error:
        raise NotSerializable(str(error)) from None
    _require_shallow(value)
    return value


def _require_shallow(value: Any) -> None:
    """Raise unless a value is within `MAX_DEPTH`; msgpack's own arrays nest freely."""
    level = [value]
    for _ in range(MAX_DEPTH + 1):
        level = [part for whole in level for part in _parts_of(whole)]
        if not level:
            return
    reason = f"it is nested more than {MAX_DEPTH} deep"
    raise NotSerializable(reason)


def _parts_of(value: Any) -> Iterable[Any]:
    if isinstance(value, (list, tuple, set, frozenset)):
        return value
    if isinstance(value, dict):
        return (*value, *value.values())
    if isinstance(value, msgspec.Struct):
        return msgspec.structs.astuple(value)
    fields = getattr(value, "__dataclass_fields__", ())
    return [getattr(value, name, None) for name in fields]


def _to_packable(value: Any, simplify: Callable[[Any], Any], depth: int) -> Any:
    if depth == 0:
        reason = f"it is nested more than {MAX_DEPTH} deep"
        raise NotSerializable(reason)
    kind = type(value)
    if value is None or kind in (bool, float, str, bytes):
        return value
    if kind is int:
        return _encode_int(value)

    def pack(parts: Iterable[Any]) -> list[Any]:
        return [_to_packable(part, simplify, depth - 1) for part in parts]

    if kind is list:
        return pack(value)
    value = simplify(value)
    for base, write in _WRITERS.items():
        if isinstance(value, base):
            return write(value, pack)
    reason = f"a {short_type_name(kind)} cannot be sent: return plain values"
    raise NotSerializable(reason)


def short_type_name(kind: type) -> str:
    """Return a class's name, truncated for use in an error message."""
    return str(kind.__name__)[:60]


def _encode_int(value: int) -> Any:
    if -(1 << 63) <= value < 1 << 64:
        return value
    length = value.bit_length() // 8 + 1
    if length > MAX_INTEGER_BYTES:
        reason = f"a number of {length} bytes is longer than {MAX_INTEGER_BYTES}"
        raise NotSerializable(reason)
    return Ext(ExtCode.INTEGER, value.to_bytes(length, "big", signed=True))


_Pack = Callable[[Iterable[Any]], list[Any]]


def _encode_items(code: int, value: Any, pack: _Pack) -> Ext:
    return Ext(code, encode(pack(value)))


def _encode_dict(value: Any, pack: _Pack) -> Ext:
    return Ext(ExtCode.DICT, encode([pack(pair) for pair in value.items()]))


def _encode_instance(value: Instance, pack: _Pack) -> Ext:
    return Ext(ExtCode.STRUCT, encode([value.class_name, *pack(value.fields)]))


def _encode_struct(value: Any, pack: _Pack) -> Ext:
    fields = [getattr(value, name) for name in type(value).__struct_fields__]
    return _encode_instance(Instance(type(value).__name__, fields), pack)


_WRITERS: dict[type, Callable[[Any, _Pack], Any]] = {
    # bool cannot be subclassed; an int or str enum is converted to its base type.
    int: lambda value, _: _encode_int(int(value)),
    float: lambda value, _: float(value),
    str: lambda value, _: str(value),
    bytes: lambda value, _: bytes(value),
    bytearray: lambda value, _: bytes(value),
    Instance: _encode_instance,
    tuple: partial(_encode_items, ExtCode.TUPLE),
    frozenset: partial(_encode_items, ExtCode.FROZENSET),
    set: partial(_encode_items, ExtCode.SET),
    # After those three, which also pass for lists when `as_returned` has made them
    list: lambda value, pack: pack(value),
    dict: _encode_dict,
    msgspec.Struct: _encode_struct,
}


def _load(data: bytes, build: Build, depth: int) -> Any:
    def hook(code: int, inner: memoryview) -> Any:
        return _decode_ext(code, bytes(inner), build, depth - 1)

    return msgspec.msgpack.decode(data, ext_hook=hook)


def _decode_ext(code: int, data: bytes, build: Build, depth: int) -> Any:
    if depth <= 0:
        reason = f"it is nested more than {MAX_DEPTH} deep"
        raise NotSerializable(reason)
    if code == ExtCode.INTEGER and len(data) <= MAX_INTEGER_BYTES:
        return int.from_bytes(data, "big", signed=True)
    parts = _load(data, build, depth)
    is_bounded = code != ExtCode.TUPLE
    if type(parts) is not list or (is_bounded and len(parts) > MAX_ENTRIES):
        reason = f"not a list, or one of more than {MAX_ENTRIES}"
        raise NotSerializable(reason)
    match code:
        case ExtCode.TUPLE:
            return tuple(parts)
        case ExtCode.SET:
            return set(parts)
        case ExtCode.FROZENSET:
            return frozenset(parts)
        case ExtCode.STRUCT:
            name = parts[0] if parts else None
            return build(name if type(name) is str else "", parts[1:])
        case ExtCode.DICT:
            return dict(parts)
    reason = f"no value is written with the code {code}"
    raise NotSerializable(reason)


def _build_struct(classes: Mapping[str, type], name: str, fields: list[Any]) -> Any:
    kind: Any = classes.get(name)
    if kind is None:
        reason = f"no class of the lab is called {name[:60]}"
        raise NotSerializable(reason)
    names = kind.__struct_fields__
    if len(fields) != len(names):
        reason = f"a {name} has {len(names)} fields, not {len(fields)}"
        raise NotSerializable(reason)
    return msgspec.convert(dict(zip(names, fields, strict=True)), kind)


def truncate(text: Any, most: int = 4000) -> str:
    r"""Truncate a text, and replace characters that cannot be encoded.

    Examples
    --------
    >>> truncate("a lone \ud800 surrogate", 12)
    'a lone ? sur'
    """
    return str(text)[:most].encode("utf-8", "replace").decode()
