"""Reducers for globals that pickle refuses, though their whole state can be read."""

import ast
import itertools
import mmap
import operator
import pickle
import random
import struct
import threading
from collections.abc import Callable
from contextlib import suppress
from contextvars import ContextVar
from functools import partial
from typing import Any
from weakref import WeakKeyDictionary, WeakValueDictionary

import msgspec

from p2pkit.pickling.classes import ReduceTuple

_CHUNK_BYTES = 2**20


def _reduce_lock(lock: Any) -> ReduceTuple:
    is_reentrant = hasattr(lock, "_is_owned")
    if lock._is_owned() if is_reentrant else lock.locked():
        reason = "the lock is held"
        raise pickle.PicklingError(reason)
    return _new_lock, (is_reentrant,)


def _new_lock(is_reentrant: bool) -> object:
    return threading.RLock() if is_reentrant else threading.Lock()


def _reduce_coder(coder: object) -> ReduceTuple:
    options = {
        name: getattr(coder, name) for name in dir(coder) if name in _CODER_OPTIONS
    }
    return partial(type(coder), **options), ()


_CODER_OPTIONS = (
    "type", "strict", "order", "decimal_format", "uuid_format", "enc_hook", "dec_hook",
    "ext_hook", "float_hook",
)  # fmt: skip


def _reduce_context_variable(variable: ContextVar[Any]) -> ReduceTuple:
    try:
        default = {"default": variable.get()}
    except LookupError:
        default = {}
    return partial(ContextVar, **default), (variable.name,)


def _reduce_count(counter: Any) -> ReduceTuple:
    """Only its text, such as ``count(5, 2)``, shows its state."""
    arguments = repr(counter).removeprefix("count(").removesuffix(")")
    return itertools.count, ast.literal_eval(f"({arguments},)")


def _reduce_weak_dictionary(weak: Any) -> ReduceTuple:
    return type(weak), (), None, None, iter(dict(weak).items())


def _reduce_key(key: Any) -> ReduceTuple:
    from cryptography.hazmat.primitives import serialization as formats

    if hasattr(key, "private_bytes"):
        clear = formats.NoEncryption()
        data = key.private_bytes(
            formats.Encoding.DER, formats.PrivateFormat.PKCS8, clear
        )
        return _load_key, (data, True)
    public = formats.PublicFormat.SubjectPublicKeyInfo
    return _load_key, (key.public_bytes(formats.Encoding.DER, public), False)


def _load_key(data: bytes, is_private: bool) -> object:
    from cryptography.hazmat.primitives import serialization as formats

    if is_private:
        return formats.load_der_private_key(data, None)
    return formats.load_der_public_key(data)


def _reduce_mapped(array: Any) -> Any:
    """Map a read-only file again; copy a part of one, or one that may be written."""
    is_whole = type(array.base).__name__ == "mmap"
    if not (is_whole and array.mode == "r" and _is_in_file(array)):
        return NotImplemented
    order = "C" if array.flags.c_contiguous else "F"
    layout = array.offset, array.shape, order
    return type(array), (array.filename, array.dtype, "r", *layout)


def _is_in_file(array: Any) -> bool:
    """Return whether an array's path still has its data, and was not replaced."""
    mapping = array.base
    with suppress(OSError), open(array.filename or "", "rb") as file:
        file.seek(array.offset - array.offset % mmap.ALLOCATIONGRANULARITY)
        for start in range(0, len(mapping), _CHUNK_BYTES):
            chunk = mapping[start : start + _CHUNK_BYTES]
            if hasattr(mmap, "MADV_DONTNEED"):  # or all pages would count as memory
                mapping.madvise(mmap.MADV_DONTNEED, start, len(chunk))
            if file.read(len(chunk)) != chunk:
                return False
        return True
    return False


def reduce_array_type(kind: Any) -> ReduceTuple | None:
    """Reduce a type such as ``ctypes.c_uint8 * 4``; return None for any other class."""
    if type(kind).__name__ == "PyCArrayType" and kind.__base__.__name__ == "Array":
        return operator.mul, (kind._type_, kind._length_)
    return None


def reducer_of(kind: type) -> Callable[[Any], ReduceTuple] | None:
    """Return the reducer for a type's instances, if there is one."""
    is_key = kind.__name__.endswith(("PrivateKey", "PublicKey"))
    if is_key and kind.__module__.startswith("cryptography."):
        return _reduce_key
    if kind.__name__ == "memmap" and kind.__module__.startswith("numpy"):
        return _reduce_mapped
    return _REDUCERS.get(kind)


_REDUCERS: dict[type, Callable[[Any], ReduceTuple]] = {
    type(threading.Lock()): _reduce_lock,
    type(threading.RLock()): _reduce_lock,
    threading.local: lambda local: (threading.local, (), dict(vars(local))),
    ContextVar: _reduce_context_variable,
    itertools.count: _reduce_count,
    random.SystemRandom: lambda _: (random.SystemRandom, ()),
    WeakKeyDictionary: _reduce_weak_dictionary,
    WeakValueDictionary: _reduce_weak_dictionary,
    struct.Struct: lambda layout: (struct.Struct, (layout.format,)),
    msgspec.json.Encoder: _reduce_coder,
    msgspec.json.Decoder: _reduce_coder,
    msgspec.msgpack.Encoder: _reduce_coder,
    msgspec.msgpack.Decoder: _reduce_coder,
}
"""By the exact type of the value."""
