"""Copies of the user's own modules.

The receiver makes an empty module of each name, and gets the variables that the code in
the pickle names, by value or through `statements`.
"""

import dis
import linecache
import pickle
import sys
import uuid
from collections.abc import Iterator, Sequence
from contextlib import suppress
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from pathlib import Path
from types import CodeType, FunctionType, ModuleType
from typing import Any, NoReturn

from p2pkit.introspection.functions import nested_code
from p2pkit.introspection.user_code import (
    copied_modules,
    is_user_file,
    is_user_module,
    variables_of,
)

_process_id = uuid.uuid4().hex


def process_id() -> str:
    """Return what tells this interpreter from the others."""
    return _process_id


def classes_of(name: str) -> dict[str, type]:
    """Return the classes that a module defines, by their variables."""
    return {
        key: value
        for key, value in variables_of(name).items()
        if issubclass(type(value), type) and value.__module__ == name
    }


def library_advice(own: str = "") -> str:
    """Return a sentence to end a failed copy's message, if packages may be copied.

    The package of the module `own` holds the code that was to run, so is no library.
    """
    others = sys.modules.keys() - {own.partition(".")[0]}
    tops = (name for name in sorted(others) if "." not in name)
    packages = [x for x in tops if "__path__" in variables_of(x) and is_user_module(x)]
    if not packages:
        return ""
    return (
        f". If {' or '.join(packages)} is a library rather than your own code, install "
        "it with pip, without -e, and take its clone off sys.path: then other "
        "processes import it instead of getting a copy"
    )


def imported_by(function: FunctionType) -> list[str]:
    """Return the names of the modules that a function may import when it runs."""
    package = function.__globals__.get("__package__") or ""
    return sorted(_imports(function.__code__, package))


def named_by(function: FunctionType) -> list[str]:
    """Return the user's modules whose names begin with a text in a function."""
    constants = (x for code in nested_code(function.__code__) for x in code.co_consts)
    texts = tuple(text for text in constants if isinstance(text, str) and text)
    names = (name for name in list(sys.modules) if name.startswith(texts))
    return list(filter(is_user_module, names))


def imported_by_files(names: Sequence[str]) -> set[str]:
    """Return what those of these modules import that are the user's, and not loaded."""
    seen = set(names)
    todo = list(names)
    imported = set[str]()
    while todo:
        name = todo.pop()
        spec = None if name in sys.modules else _find_file(name)
        file = spec and spec.origin
        if spec and file and file.endswith(".py") and is_user_file(file):
            with suppress(OSError, SyntaxError):  # the import reports that
                code = compile(Path(file).read_bytes(), file, "exec", dont_inherit=True)
                imported |= _imports(code, spec.parent or "")
            todo += imported - seen
            seen |= imported
    return imported


def _find_file(name: str) -> ModuleSpec | None:
    """Find a module without importing its package."""
    parent = name.rpartition(".")[0]
    if not parent:
        return PathFinder.find_spec(name)
    spec = _find_file(parent)
    folders = spec and spec.submodule_search_locations
    with suppress(KeyError):  # a folder without ``__init__.py`` needs a loaded parent
        return PathFinder.find_spec(name, list(folders)) if folders else None
    return None


def _imports(outer: CodeType, package: str) -> set[str]:
    names = set[str]()
    for code in nested_code(outer):
        if dis.opmap["IMPORT_NAME"] not in code.co_code[::2]:
            continue
        steps = [x for x in dis.get_instructions(code) if x.opname != "EXTENDED_ARG"]
        for level, items, step in zip(steps, steps[1:], steps[2:], strict=False):
            if step.opname == "IMPORT_NAME":
                names.update(
                    _absolute(package, level.argval, items.argval, step.argval)
                )
    return names


def _absolute(
    package: str, level: int, items: Sequence[str] | None, module: str
) -> Iterator[str]:
    """Yield the absolute names in ``from module import items``."""
    above = package.rsplit(".", level - 1)[0] if level else None
    base = ".".join(filter(None, [above, module]))
    yield base
    yield from (f"{base}.{name}" for name in items or ())
    if not items:  # ``import a.b`` binds ``a``
        yield base.partition(".")[0]


# The receiving side.


def module_copy(
    sender: str, name: str, header: dict[str, Any], parent: ModuleType | None
) -> ModuleType:
    """Return this process's copy of a module, which imports find from now on."""
    is_own = sender == _process_id  # then the original must stay as it is
    if name in copied_modules and not is_own:
        return copied_modules[name]
    module = ModuleType(name)
    vars(module).update(header)
    package, _, last = name.rpartition(".")
    if not is_own:
        file = header.get("__file__")
        loader = SourceFileLoader(name, file) if file else None  # for a package's data
        module.__spec__ = ModuleSpec(name, loader, origin=file)
        module.__spec__.submodule_search_locations = header.get("__path__")
        sys.modules[name] = copied_modules[name] = module
        parent = parent or (import_module(package) if package else None)
    if parent is not None:
        setattr(parent, last, module)
    return module


def set_variables(module: ModuleType, variables: dict[str, Any]) -> None:
    """Add variables to the copy of a module."""
    vars(module).update(variables)


class _FileGuard:
    """An import hook that refuses the files of modules that the sender has loaded."""

    def __init__(self) -> None:
        self.names: set[str] = set()

    def find_spec(self, name: str, *_: object) -> None:
        """Raise `ImportError` for one of `names`; leave others to the next finder."""
        if name in self.names:
            reason = (
                f"the module {name} was not sent to this process, since no code names "
                f"it: write import {name} in the function that uses it"
            )
            raise ImportError(reason)


_guard = _FileGuard()


def refuse_files(names: list[str]) -> None:
    """Refuse to import these modules: their files may differ from the sender's copy."""
    _guard.names.update(names)
    if _guard not in sys.meta_path:
        sys.meta_path.insert(0, _guard)


class NotCopied:
    """Stands for a variable that cannot be pickled, and that code may not need."""

    def __init__(self, reason: str) -> None:
        self._reason = reason

    def __reduce__(self) -> tuple[Any, ...]:
        return NotCopied, (self._reason,)

    def _refuse(self, *_: object, **__: object) -> NoReturn:
        raise pickle.PicklingError(self._reason)

    __call__ = __bool__ = __iter__ = __getitem__ = __enter__ = __exit__ = _refuse

    def __getattr__(self, name: str) -> NoReturn:
        if name.startswith("_"):
            raise AttributeError(name)
        self._refuse()


def cache_source_lines(lines: dict[str, list[str]]) -> None:
    """Make tracebacks in this process show these source lines, given by file name."""
    for name, text in lines.items():
        # Without a modification time `linecache` never looks for the file.
        linecache.cache[name] = (sum(map(len, text)), None, text, name)
