"""The user's own modules: other processes must run the version that is loaded here.

A module whose file is older than this interpreter is sent as source and imported from
that, so later edits and changes of directory do not matter. A newer file may differ
from what was imported, so its classes and functions are pickled by value, like those of
a notebook cell.

Constants that were assigned into such a module are sent too, but a list or dict that
was changed in place may arrive as the file defines it. A built-in protocol is the
installed file, plus the functions that a cell has assigned to it.
"""

from __future__ import annotations

import ast
import dis
import importlib.util
import linecache
import os
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cache, lru_cache
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path
from types import FunctionType, ModuleType
from typing import Any, NamedTuple

from p2pkit.core.task_methods import nested_code
from p2pkit.observe._library_objects import is_installed_file


class Source(NamedTuple):
    """The text of a module and where it came from."""

    file: str
    text: str
    folders: list[str] | None  # the `__path__` of a package


class ModulePolicy:
    """Decides once per module whether to send it as source or pickle it by value."""

    def __init__(self, prefers_value: bool = False) -> None:
        self._prefers_value = prefers_value
        self._by_value: dict[str, bool] = {}
        self._sources: dict[str, dict[str, Source]] = {}

    def is_by_value(self, name: str) -> bool:
        """Return whether importing the module elsewhere could give different code."""
        if name not in self._by_value:
            self._by_value[name] = name == "__main__" or (
                is_user_module(name)
                and (
                    self._prefers_value
                    or not _is_findable(name)
                    or any(map(is_newer, self.sources(name) or [name]))
                )
            )
        return self._by_value[name]

    def prefer_source(self) -> bool:
        """Send modules as source, not pickled by value; return whether any changed."""
        by_value = (name for name, is_by_value in self._by_value.items() if is_by_value)
        names = [name for name in by_value if name != "__main__" and self.sources(name)]
        for name in names:
            self._by_value |= dict.fromkeys(self.sources(name), False)
        return bool(names)

    def sources(self, name: str) -> dict[str, Source]:
        """Return the source of a module and of the user's modules that it imports."""
        if name not in self._sources:
            sources: dict[str, Source] = {}
            todo = [name]
            while todo:
                module_name = todo.pop()
                if module_name not in sources and is_user_module(module_name):
                    sources[module_name] = source = _read(sys.modules[module_name])
                    package = sys.modules[module_name].__package__ or ""
                    todo += [
                        module_name.rpartition(".")[0],
                        *_imports(source.text, package),
                    ]
            self._sources[name] = sources if sources and sources[name].text else {}
        return self._sources[name]


def is_user_module(name: str) -> bool:
    """Return whether a module is loaded and is the user's: Python, not installed."""
    module = sys.modules.get(name)
    if name == "__main__" or not isinstance(module, ModuleType):
        return False
    file = vars(module).get("__file__")
    if file is None:  # made in memory, unless it is built in or part of a library
        return module.__spec__ is None and not _is_findable(name)
    return file.endswith(".py") and not is_installed_file(file)


def user_variables() -> dict[int, tuple[str, str]]:
    """Return the module and name of each variable in the user's files, by its id.

    The first module that has an object is the one that made it.
    """
    places: dict[int, tuple[str, str]] = {}
    for name, module in list(sys.modules.items()):
        if type(module) is not ModuleType or module.__spec__ is None:
            continue
        if module.__name__ == name and is_user_module(name):
            for variable, value in list(vars(module).items()):
                places.setdefault(id(value), (name, variable))
    return places


def is_newer(name: str) -> bool:
    """Return whether a module's file changed or vanished since Python started."""
    module = sys.modules[name]
    try:
        status = os.stat(vars(module).get("__file__") or "")
    except OSError:
        return True
    changed_s = max(status.st_mtime, status.st_ctime)
    return module.__spec__ is None or changed_s >= _process_start_s()


def is_stale(name: str) -> bool:
    """Return whether a module has loaded functions that its file does not contain."""
    if not is_newer(name):
        return False
    file, text, _ = _read(sys.modules[name])
    try:
        on_disk = set(nested_code(compile(text, file, "exec", dont_inherit=True)))
    except SyntaxError:
        return True
    return any(
        value.__code__.co_filename == file and value.__code__ not in on_disk
        for _, _, value in _attributes(name)
        if isinstance(value, FunctionType)
    )


@cache
def _process_start_s() -> float:
    """Return when this process started; 0 if unknown, which makes every file newer."""
    if sys.platform == "linux":
        with suppress(OSError):
            fields = Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()
            after_boot_s = int(fields[19]) / os.sysconf("SC_CLK_TCK")
            return time.time() - time.clock_gettime(time.CLOCK_BOOTTIME) + after_boot_s
    return 0.0


def _is_findable(name: str) -> bool:
    top = name.partition(".")[0]
    return any(finder.find_spec(top, None) for finder in sys.meta_path)


def _read(module: ModuleType) -> Source:
    file = vars(module).get("__file__") or ""
    folders = vars(module).get("__path__")
    try:
        text = importlib.util.decode_source(Path(file).read_bytes()) + "\n"
    except (OSError, SyntaxError, UnicodeError):
        text = ""  # deleted or damaged since the import: `is_newer` reports that
    return Source(file, text, None if folders is None else list(folders))


@lru_cache(maxsize=256)
def _imports(text: str, package: str) -> list[str]:
    """Return every name in a source's import statements that may be a module."""
    names = []
    with suppress(SyntaxError):  # in the middle of an edit: `is_newer` reports that
        for node in ast.walk(ast.parse(text)):
            if isinstance(node, ast.Import):
                names += [alias.name for alias in node.names]
            elif isinstance(node, ast.ImportFrom):
                items = [alias.name for alias in node.names]
                names += _absolute_names(package, node.level, items, node.module)
    return names


def imported_by(function: FunctionType) -> list[str]:
    """Return the user's modules that a function imports when it runs."""
    package = function.__globals__.get("__package__") or ""
    names = set()
    for code in nested_code(function.__code__):
        if dis.opmap["IMPORT_NAME"] not in code.co_code[::2]:
            continue
        steps = [x for x in dis.get_instructions(code) if x.opname != "EXTENDED_ARG"]
        for level, items, step in zip(steps, steps[1:], steps[2:], strict=False):
            if step.opname == "IMPORT_NAME":
                names |= {
                    *_absolute_names(package, level.argval, items.argval, step.argval)
                }
                if not items.argval:  # ``import a.b`` binds ``a``
                    names.add(step.argval.partition(".")[0])
    return sorted(filter(is_user_module, names))


def _absolute_names(
    package: str, level: int, items: Sequence[str] | None, module: str | None
) -> list[str]:
    """Return the absolute names in ``from module import items``."""
    above = package.rsplit(".", level - 1)[0] if level else None
    base = ".".join(filter(None, [above, module]))
    return [base, *(f"{base}.{name}" for name in items or ())]


# Assignments from a cell, such as ``mine.FANOUT = 5``, which no import repeats.

Assignment = tuple[str, str, str, Any]
"""Module, class (empty for a global), attribute and value."""


def assignments(name: str) -> list[Assignment]:
    """Return module attributes to resend: cell-defined functions, user constants."""
    own = is_user_module(name)
    return [
        (name, owner, key, value)
        for owner, key, value in _attributes(name)
        if (own and not key.startswith("_") and _is_constant(value))
        or (isinstance(value, FunctionType) and value.__module__ == "__main__")
    ]


def assign(changes: list[Assignment]) -> None:
    """Apply another process's module and class attribute assignments here."""
    for name, owner, key, value in changes:
        module = importlib.import_module(name)
        target = getattr(module, owner, None) if owner else module
        if target is not None and repr(vars(target).get(key)) != repr(value):
            setattr(target, key, value)


def _attributes(name: str) -> Iterator[tuple[str, str, Any]]:
    for key, value in list(vars(sys.modules[name]).items()):
        yield "", key, value
        if isinstance(value, type) and value.__module__ == name:
            yield from ((key, *item) for item in list(vars(value).items()))


def _is_constant(value: Any) -> bool:
    if type(value) is tuple:
        return all(map(_is_constant, value))
    return value is None or type(value) in (bool, int, float, str, bytes)


# The receiving side.


class SourceImporter(MetaPathFinder, Loader):
    """Imports modules from the sources that were received, in preference to files."""

    def __init__(self) -> None:
        self._sources: dict[str, Source] = {}

    def add(self, sources: dict[str, Source]) -> None:
        """Serve these modules from now on."""
        self._sources = sources | self._sources
        if sources and self not in sys.meta_path:
            sys.meta_path.insert(0, self)

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if name not in self._sources:
            return None
        file, _, folders = self._sources[name]
        spec = ModuleSpec(name, self, origin=file)
        spec.has_location = True
        if folders is not None:  # another machine may have the package elsewhere
            local = PathFinder.find_spec(name, path)
            more = (local and local.submodule_search_locations) or []
            spec.submodule_search_locations = list(dict.fromkeys([*folders, *more]))
        return spec

    def exec_module(self, module: ModuleType) -> None:
        file, text, _ = self._sources[module.__name__]
        cache_source_lines({file: text.splitlines(keepends=True)})
        exec(compile(text, file, "exec", dont_inherit=True), vars(module))


IMPORTER = SourceImporter()


def cache_source_lines(lines: dict[str, list[str]]) -> None:
    """Make tracebacks in this process show these source lines, given by file name."""
    for name, text in lines.items():
        # Without a modification time `linecache` never looks for the file.
        linecache.cache[name] = (sum(map(len, text)), None, text, name)
