"""Reducers for globals that pickle refuses, though their whole state can be read."""

import pickle
import struct
import threading
from collections.abc import Callable
from typing import Any

import msgspec

from p2pkit.cluster.processes.classes import ReduceTuple


def _reduce_lock(lock: Any) -> ReduceTuple:
    is_reentrant = hasattr(lock, "_is_owned")
    if lock._is_owned() if is_reentrant else lock.locked():
        reason = "the lock is held"
        raise pickle.PicklingError(reason)
    return _new_lock, (is_reentrant,)


def _new_lock(is_reentrant: bool) -> object:
    return threading.RLock() if is_reentrant else threading.Lock()


def _reduce_coder(coder: Any) -> ReduceTuple:
    options = {
        name: getattr(coder, name) for name in dir(coder) if name in _CODER_OPTIONS
    }
    return _new_coder, (type(coder), options)


def _new_coder(kind: type, options: dict[str, Any]) -> object:
    return kind(**options)


_CODER_OPTIONS = (
    "type", "strict", "order", "decimal_format", "uuid_format", "enc_hook", "dec_hook",
    "ext_hook", "float_hook",
)  # fmt: skip

REDUCERS: dict[type, Callable[[Any], ReduceTuple]] = {
    type(threading.Lock()): _reduce_lock,
    type(threading.RLock()): _reduce_lock,
    threading.local: lambda local: (threading.local, (), dict(vars(local))),
    struct.Struct: lambda layout: (struct.Struct, (layout.format,)),
    msgspec.json.Encoder: _reduce_coder,
    msgspec.json.Decoder: _reduce_coder,
    msgspec.msgpack.Encoder: _reduce_coder,
    msgspec.msgpack.Decoder: _reduce_coder,
}
"""By the exact type of the value."""
