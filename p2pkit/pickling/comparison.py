"""The state of values that cannot be pickled, in a form that ``==`` can compare.

It follows what pickle would copy, without recursion. For a few types that pickle
refuses, it reads the state in another way. Any other is an error, since a second object
might differ from the first unseen: a hash, a generator, a socket.
"""

import copyreg
import gc
import hashlib
import io
import itertools
import os
import pickle
import weakref
from collections.abc import Callable, Iterator
from types import (
    FunctionType,
    GetSetDescriptorType,
    MappingProxyType,
    MemberDescriptorType,
    ModuleType,
)
from typing import Any

from p2pkit.introspection.attributes import SCALARS
from p2pkit.pickling import interpreter, random_state, resources


def comparable_state(value: Any) -> list[Any]:
    """Return a list that is equal for values with the same content, in any process.

    Raises `pickle.PicklingError` if the state of a part cannot be read.
    """
    state: list[Any] = []
    memo: dict[int, int] = {}
    parts = [value]
    for part in parts:
        kind = type(part)
        if kind in SCALARS:
            state.append(hashlib.sha256(part).digest() if kind is bytes else repr(part))
        elif name := _name_of(part):
            state.append(name)
        elif kind is FunctionType:
            state.append(part.__code__)
        elif id(part) in memo:
            state.append(memo[id(part)])
        else:
            if kind is not tuple:  # Python shares equal ones at will
                memo[id(part)] = len(memo)
            content = _content(part)
            state.append((kind.__name__, len(content)))
            parts += content
    return state


def _name_of(part: Any) -> str:
    """Name a value that each process has for itself, or that is copied apart."""
    if isinstance(part, type | ModuleType):
        return part.__name__
    if part is os.environ:
        return "os:environ"
    return interpreter.stream_name(part) or random_state.global_name(part)


def _content(part: Any) -> list[Any]:
    kind = type(part)
    if read := _READERS.get(kind) or _READERS_BY_NAME.get(kind.__name__):
        return read(part)
    reducer = resources.reducer_of(kind) or copyreg.dispatch_table.get(kind)
    try:
        reduced = reducer(part) if reducer else NotImplemented
        if reduced is NotImplemented:
            reduced = part.__reduce_ex__(4)
    except Exception as error:  # pickling may raise anything
        raise pickle.PicklingError(str(error)) from error
    if isinstance(reduced, str):
        return [reduced]
    return [list(item) if isinstance(item, Iterator) else item for item in reduced]


def _read_file(file: Any) -> list[Any]:
    if file.closed or file.writable() or not isinstance(file.name, str | os.PathLike):
        reason = "the file is closed, has no name, or is open for writing"
        raise pickle.PicklingError(reason)
    return [os.fstat(file.fileno()).st_ino, file.tell()]


def _read_archive(archive: Any) -> list[Any]:
    """Return the members of a zip file, for which its position does not matter."""
    if archive.mode != "r":
        reason = "the archive is open for writing"
        raise pickle.PicklingError(reason)
    return [(member.filename, member.CRC) for member in archive.infolist()]


def _read_cycle(cycle: Any) -> list[Any]:
    """Return the iterator and the items seen; later rounds have a hidden position."""
    held = [part for part in gc.get_referents(cycle) if part is not itertools.cycle]
    if not any(isinstance(part, Iterator) for part in held):
        reason = "the cycle has begun to repeat"
        raise pickle.PicklingError(reason)
    return held


def _read_items(mapping: Any) -> list[Any]:
    return [part for item in mapping.items() for part in item]


def _read_set(items: Any) -> list[Any]:
    return sorted(items, key=repr)


_Reader = Callable[[Any], list[Any]]

_READERS: dict[type, _Reader] = {
    list: list,
    tuple: list,
    set: _read_set,
    frozenset: _read_set,
    dict: _read_items,
    MappingProxyType: _read_items,
    memoryview: lambda view: [view.tobytes(), view.format, view.shape],
    weakref.ref: lambda reference: [reference()],
    itertools.cycle: _read_cycle,
    io.BufferedReader: _read_file,
    io.FileIO: _read_file,
    io.TextIOWrapper: lambda file: [*_read_file(file), file.encoding],
    property: lambda attribute: [attribute.fget, attribute.fset],
    classmethod: lambda method: [method.__func__],
    staticmethod: lambda method: [method.__func__],
    GetSetDescriptorType: lambda slot: [slot.__name__],
    MemberDescriptorType: lambda slot: [slot.__name__],
}

_READERS_BY_NAME: dict[str, _Reader] = {
    "CField": lambda field: [repr(field)],  # of a ctypes structure
    "ConsoleThreadLocals": lambda state: [vars(state)],  # of rich's console
    "NpzFile": lambda arrays: [arrays.zip, arrays.allow_pickle],
    "Scanner": gc.get_referents,  # of a JSON decoder
    "ZipFile": _read_archive,
}
"""For types that have no public name, or whose import would be slow."""
