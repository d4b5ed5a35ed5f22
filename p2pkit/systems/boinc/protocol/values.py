"""Serialization of inputs and results: JSON, with a tag for each type JSON lacks.

Results come from untrusted hosts, so they are never unpickled. Voting compares the
serialized bytes without decoding them. This file is also the first half of every
program sent to volunteers, so it depends only on Python itself.
"""

import json
import re
from collections.abc import Callable
from typing import Any

ERROR_PREFIX = b"raised "
"""Output prefix of a job that raised; an exception is a result and is voted on."""


def dumps(value: Any) -> bytes:
    """Serialize plain data; raises `TypeError` for other objects.

    Examples
    --------
    >>> dumps([1.5, (2, b"a")])
    b'[1.5, {"tuple": [2, {"bytes": "61"}]}]'
    """
    return json.dumps(_add_tags(value)).encode()


def loads(data: bytes) -> Any:
    """Deserialize `data`; raises `ValueError` if it is malformed."""
    try:
        return json.loads(data, object_hook=_strip_tags)
    except Exception as error:  # each decoder raises different errors
        raise ValueError(error) from error


def apply(job: Callable[[Any], Any], data: bytes) -> bytes:
    """Run a job on a serialized input and return the serialized output."""
    value = loads(data)
    try:
        return dumps(job(value))
    except ImportError, MemoryError:
        raise  # specific to this host; another may succeed
    except (Exception, SystemExit) as error:  # noqa: BLE001  # the job is anybody's
        return ERROR_PREFIX + describe(error).encode(errors="replace")


def describe(error: BaseException) -> str:
    """Format an error as one line, without host-specific memory addresses."""
    text = re.sub(r" at 0x\w+", "", f"{type(error).__name__}: {error}")
    return " ".join(text.split())[:300]


def _add_tags(value: Any) -> Any:
    if type(value).__module__ == "numpy" and value.dtype.kind in "biufcU":
        if not value.shape:
            return _add_tags(value.tolist())
        return {"array": [value.dtype.str, value.shape, value.tobytes().hex()]}
    if isinstance(value, int) and value.bit_length() > 64:
        return {"int": hex(value)}  # Python refuses to write long ones in decimal
    if value is None or isinstance(value, (int, float, str)):
        return value
    if isinstance(value, list):
        return [_add_tags(element) for element in value]
    for tag, (kind, write, _) in _TAGS.items():
        if isinstance(value, kind):
            return {tag: _add_tags(write(value))}
    reason = (
        f"a {type(value).__name__} cannot travel: use numbers, text, bytes, arrays, "
        "and lists, tuples, sets and dicts of them"
    )
    raise TypeError(reason)


def _strip_tags(tagged: dict[str, Any]) -> Any:
    ((tag, inside),) = tagged.items()
    if tag == "array":
        import numpy as np

        dtype, shape, digits = inside
        if dtype[1] not in "biufcU" or not dtype[2:].isdigit():
            raise ValueError("not an array of numbers or text")
        return np.frombuffer(bytearray.fromhex(digits), dtype).reshape(shape)
    return int(inside, 16) if tag == "int" else _TAGS[tag][2](inside)


_TAGS: dict[str, tuple[type, Callable[[Any], Any], Callable[[Any], Any]]] = {
    "tuple": (tuple, list, tuple),
    "dict": (dict, lambda x: [list(pair) for pair in x.items()], dict),
    "set": (set, lambda x: sorted(x, key=dumps), set),
    "frozenset": (frozenset, lambda x: sorted(x, key=dumps), frozenset),
    "bytes": (bytes, bytes.hex, bytes.fromhex),
    "complex": (complex, str, complex),
    "range": (range, lambda x: [x.start, x.stop, x.step], lambda x: range(*x)),
}
"""The type, encoder and decoder for each tag."""
