"""The canonical encoding of events and plain data: equal values give equal bytes."""

from dataclasses import is_dataclass
from typing import Any

import msgspec

_BIG_INT_EXT = 1  # msgpack extension type for integers beyond 64 bits


def canonical(value: Any) -> bytes:
    """Return the canonical msgpack encoding of a record, an event, or plain data.

    A struct becomes an array of its class name and fields. An integer beyond 64 bits,
    which msgpack lacks, becomes an extension that holds its big-endian bytes.
    """
    return _encode(_to_plain_data(value))


def _to_plain_data(value: Any) -> Any:
    if value is None or type(value) in (str, float, bytes, bool):
        return value
    if isinstance(value, msgspec.Struct):
        fields = (getattr(value, name) for name in value.__struct_fields__)
        return [type(value).__name__, *(_to_plain_data(field) for field in fields)]
    if isinstance(value, (list, tuple)):
        return [_to_plain_data(item) for item in value]
    if isinstance(value, dict):
        if not all(isinstance(key, str) for key in value):  # msgspec sorts only text
            return ["dict", *sorted(map(_to_plain_data, value.items()), key=_encode)]
        return {
            _to_plain_data(key): _to_plain_data(item) for key, item in value.items()
        }
    if isinstance(value, (set, frozenset)):
        return _in_canonical_order([_to_plain_data(item) for item in value])
    if isinstance(value, int) and not isinstance(value, bool):
        return _encode_int(int(value))
    if is_dataclass(value):
        return _dataclass_to_plain_data(value)
    return _to_plain_data(_from_numpy(value)) if _is_numpy(value) else value


def _in_canonical_order(items: list[Any]) -> list[Any]:
    try:
        return sorted(items)
    except TypeError:  # mixed types, or big integers
        return sorted(items, key=_encode)


def _dataclass_to_plain_data(value: Any) -> Any:
    """Return a dataclass unchanged if msgspec can encode it, or else as a dict."""
    try:
        _encode(value)
    except TypeError, OverflowError:  # it holds what only `_to_plain_data` converts
        names = value.__dataclass_fields__
        return _to_plain_data({name: getattr(value, name) for name in names})
    return value


def _is_numpy(value: Any) -> bool:
    return type(value).__module__ == "numpy" and hasattr(value, "tolist")


def _from_numpy(value: Any) -> Any:
    """Return the Python value of a numpy value; raise `TypeError` for any other."""
    if not _is_numpy(value):
        reason = f"cannot encode an object of type {type(value).__name__}"
        raise TypeError(reason)
    if isinstance(value, str):  # `tolist` strips trailing NULs
        return str.__str__(value)
    return bytes(memoryview(value)) if isinstance(value, bytes) else value.tolist()


_encode = msgspec.msgpack.Encoder(enc_hook=_from_numpy, order="deterministic").encode


def _encode_int(value: int) -> Any:
    if -(2**63) <= value < 2**64:
        return value
    length = (value.bit_length() + 8) // 8  # includes a sign bit
    return msgspec.msgpack.Ext(_BIG_INT_EXT, value.to_bytes(length, "big", signed=True))


def decode_big_int(_: int, data: memoryview) -> int:
    """Decode a big integer that `canonical` wrote; a msgpack ``ext_hook``."""
    return int.from_bytes(data, "big", signed=True)
