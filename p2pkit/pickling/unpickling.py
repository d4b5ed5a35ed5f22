"""The functions that the pickles of `packing` call in the receiving process."""

import builtins
import functools
import importlib
import io
import pickle
import sys
from collections.abc import Callable
from types import CodeType
from typing import Any

from p2pkit.pickling import classes, modules, patches, protobuf


class Call:
    """Unpickles as the result of a function call."""

    def __init__(self, function: Callable[..., Any], *args: Any) -> None:
        self._reduced = function, args

    def __reduce__(self) -> classes.ReduceTuple:
        return self._reduced


def load(
    sender: str,
    is_setup: bool,
    lines: dict[str, list[str]],
    constants: bytes,
    descriptors: dict[str, bytes],
    submodules: list[str],
    data: bytes,
) -> Any:
    """Load a value and what follows it in the pickle, then apply the patches."""
    is_own = sender == modules.process_id()
    if not is_own:
        modules.cache_source_lines(lines)
    file = io.BytesIO(data)
    unpickler = pickle.Unpickler(file)
    with classes.without_hooks():
        value = unpickler.load()
        rest = []
        while file.tell() < len(data):
            rest.append(unpickler.load())
    if is_own:
        return value
    for name in submodules:
        importlib.import_module(name)
    protobuf.require_same(descriptors)
    if constants:
        patches.receive_constants(constants)
    for step in rest:  # what changes this process waits until all is loaded
        if isinstance(step, functools.partial):
            step()
    if is_setup:  # later pickles refer to its classes
        _kept_classes.update(classes.received)
    return value


def load_class(token: str, data: bytes) -> type:
    """Return the class of a token; only its first use loads `data`."""
    kind: type = classes.find(token) or pickle.loads(data)
    _kept_classes.add(kind)
    return kind


_kept_classes: set[type] = set()


def identity(value: Any) -> Any:
    """Return the value, so that a pickle can give it a state."""
    return value


def with_filename(code: CodeType, file: str) -> CodeType:
    """Return the code with its file's name."""
    return code.replace(co_filename=file)


def provide_display() -> None:
    """Give this process a plain version of IPython's ``display``."""

    def display(*values: object, **_: object) -> None:
        sys.stdout.writelines(f"{value!r}\n" for value in values)

    vars(builtins).setdefault("display", display)
