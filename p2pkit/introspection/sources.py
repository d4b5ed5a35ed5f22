"""The source of each of the user's modules, as it was when the module was imported.

Other processes repeat a few top-level statements of a module. They must be those that
ran here, even if the user has edited or deleted the file since.
"""

import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from importlib.machinery import PathFinder
from pathlib import Path
from types import ModuleType

from p2pkit.introspection.user_code import is_user_file, variables_of

_sources: dict[tuple[str, str], bytes | None] = {}
"""By module and file; None for a file that was edited before it could be read."""


class _Recorder:
    """Reads a file of the user's before Python imports it, and finds nothing itself."""

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> None:
        """Record the source, unless this is only a search for a loaded module."""
        if name in sys.modules and target is None:
            return
        with suppress(KeyError, OSError):  # the import itself reports what is wrong
            if path and not any(is_user_file(os.path.join(x, "")) for x in path):
                return
            spec = PathFinder.find_spec(name, path)
            if spec and spec.origin and _is_source(spec.origin):
                remember(name, spec.origin, Path(spec.origin).read_bytes())


def start_recording() -> None:
    """Record the modules that are loaded, and those that are imported from now on."""
    for name in list(sys.modules):
        file = variables_of(name).get("__file__")
        if name != "__main__" and isinstance(file, str) and _is_source(file):
            _sources[name, file] = _read_unedited(name, file)
    sys.meta_path.insert(0, _Recorder())


def remember(name: str, file: str, source: bytes) -> None:
    """Record the source of a module."""
    _sources[name, file] = source


def source_of(name: str) -> bytes | None:
    """Return the source that a loaded module has run; None if that is lost."""
    file = variables_of(name).get("__file__")
    if not isinstance(file, str):
        return b""
    if (name, file) in _sources:
        return _sources[name, file]
    return _read_unedited(name, file)  # another finder has loaded it


def _is_source(file: str) -> bool:
    return file.endswith(".py") and is_user_file(file)


def _read_unedited(name: str, file: str) -> bytes | None:
    """Read a module's file, unless it is gone, or newer than Python's cache of it."""
    path = Path(file)
    try:
        source = path.read_bytes()
        modified_ns = path.stat().st_mtime_ns
    except OSError:
        return None
    cached = getattr(variables_of(name).get("__spec__"), "cached", None)
    if cached and not sys.dont_write_bytecode:
        with suppress(OSError):  # as in a read-only folder
            if modified_ns > Path(cached).stat().st_mtime_ns:
                return None
    return source
