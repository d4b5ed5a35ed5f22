"""Tells the user's code from libraries.

A library is Python itself, p2pkit, what an installer has put in a folder, and what
installed code requires, wherever that lies. All else is the user's, which includes an
editable install of the user's own project.
"""

import json
import os
import re
import sys
import sysconfig
from collections.abc import Collection, Iterator
from contextlib import suppress
from contextvars import ContextVar
from functools import lru_cache
from pathlib import Path
from types import ModuleType
from typing import Any, Literal
from urllib.parse import unquote

PACKAGE_DIR = os.path.join(os.path.dirname(os.path.dirname(__file__)), "")
STDLIB_DIR = os.path.join(sysconfig.get_path("stdlib"), "")
_SITE_DIRS = (os.path.join(sysconfig.get_path(x), "") for x in ("purelib", "platlib"))
LIBRARY_DIRS = (PACKAGE_DIR, STDLIB_DIR, *_SITE_DIRS)
"""The folders of p2pkit, the standard library and this environment's packages."""

_PIP_FOLDERS = frozenset({"site-packages", "dist-packages"})
_REQUIREMENT = re.compile(r"^Requires-Dist: ([\w.-]+)(.*)", re.MULTILINE)
_IMPORTED_EXTRAS = frozenset({"capture", "view"})
"""The extras that p2pkit imports. Others list ``kademlia``, a name that users take."""

copied_modules: dict[str, ModuleType] = {}
"""The modules of the user's that another process has sent to this one."""

is_reading_metadata = ContextVar("is_reading_metadata", default=False)
"""Whether this module is reading files, which are no input of the running program."""


def variables_of(name: str) -> dict[str, Any]:
    """Return the variables of a module, without loading one that is lazy."""
    module = sys.modules.get(name)
    if not issubclass(type(module), ModuleType):
        return {}
    try:
        variables: dict[str, Any] = object.__getattribute__(module, "__dict__")
    except AttributeError:  # a compiled library's stand-in for a module
        return {}
    return variables


def is_user_module(name: str) -> bool:
    """Return whether a module other than ``__main__`` is loaded, and is the user's.

    A compiled or generated module is not, since only an import can make it.
    """
    variables = variables_of(name)
    if name == "__main__" or not variables:
        return False
    if name in copied_modules:
        return True
    if file := str(variables.get("__file__") or ""):
        is_source = file.endswith(".py") and not file.endswith("_pb2.py")
        return is_source and is_user_file(file)
    if folders := list(variables.get("__path__", ())):  # without an ``__init__.py``
        return all(is_user_file(os.path.join(folder, "")) for folder in folders)
    # Made in memory, unless it is built in or part of a library
    return not variables.get("__spec__") and not _is_findable(name)


def is_library_module(name: str) -> bool:
    """Return whether a module is loaded, and is not the user's."""
    return name != "__main__" and name in sys.modules and not is_user_module(name)


def _is_findable(name: str) -> bool:
    top = name.partition(".")[0]
    with suppress(ImportError):  # a host refuses the files of the user's modules
        return any(finder.find_spec(top, None) for finder in sys.meta_path)
    return False


def is_user_file(file: str) -> bool:
    """Return whether a file, a cell, or a folder with a final slash is the user's."""
    return _origin(file) == "user"


def is_cloned_file(file: str) -> bool:
    """Return whether a file is a library's, but lies where its user may edit it."""
    return _origin(file) == "clone"


def is_in_library_folder(file: str) -> bool:
    """Return whether its path alone shows that a file is a library's."""
    is_in_pip_folder = not _PIP_FOLDERS.isdisjoint(file.split(os.sep))
    return is_in_pip_folder or file.startswith((*LIBRARY_DIRS, "<frozen "))


@lru_cache(maxsize=16_384)
def _origin(file: str) -> Literal["installed", "clone", "user"]:
    if is_in_library_folder(file):
        return "installed"
    if file.startswith("<"):
        return "user"
    token = is_reading_metadata.set(True)
    try:
        if _is_recorded(file):
            return "installed"
        return "clone" if _is_required(file) else "user"
    finally:
        is_reading_metadata.reset(token)


def import_root(file: str) -> str:
    """Return the folder above a file's outermost package, or else the file's folder."""
    folder = os.path.dirname(os.path.abspath(file))
    while os.path.isfile(os.path.join(folder, "__init__.py")):
        if folder == os.path.dirname(folder):
            break
        folder = os.path.dirname(folder)
    return os.path.join(folder, "")


def _search_path() -> list[str]:
    folders = []
    for entry in sys.path:
        with suppress(OSError):  # a relative one, and the working directory is gone
            folders.append(os.path.join(os.path.abspath(str(entry)), ""))
    return folders


def _is_recorded(file: str) -> bool:
    """Return whether an installer has put a file there, as ``pip --target`` does."""
    path = os.path.abspath(file)
    return any(
        path.removeprefix(root).replace(os.sep, "/") in _recorded(_distributions(root))
        for root in {import_root(file), *_search_path()}
        if path.startswith(root)
    )


@lru_cache(maxsize=16)
def _recorded(distributions: tuple[Path, ...]) -> set[str]:
    """Return the files that distributions have installed, and their folders."""
    lines = (x for info in distributions for x in _read(info / "RECORD").splitlines())
    files = {line.partition(",")[0] for line in lines}
    folders = {file.rpartition("/")[0] for file in files}
    folders |= {folder.partition("/")[0] for folder in folders}
    return files | folders


def _is_required(file: str) -> bool:
    """Return whether installed code requires a file's package, and so all of it."""
    root = import_root(file)
    package, is_package, _ = os.path.abspath(file).removeprefix(root).partition(os.sep)
    if not is_package:
        return False
    installed = (info for folder in _search_path() for info in _distributions(folder))
    return _is_required_package(root, package, tuple(installed))


@lru_cache(maxsize=64)
def _is_required_package(root: str, package: str, installed: tuple[Path, ...]) -> bool:
    own = (info for info in installed if _name(info) == "p2pkit")
    ours = {name for info in own for name in _requirements(info, _IMPORTED_EXTRAS)}
    if package.lower() in ours:
        return True
    # Others count only by their folder: the user's ``comm`` is not ipykernel's.
    local = [info for info in installed if os.path.exists(info / "direct_url.json")]
    projects = {_name(info) for info in local if _is_editable_in(info, root)}
    if not (projects := projects - {"p2pkit"}):
        return False
    published = set(installed).difference(local)  # unlike the user's other projects
    return not projects.isdisjoint(ours.union(*map(_requirements, published)))


def _is_editable_in(info: Path, root: str) -> bool:
    """Return whether a distribution is editable, and has its packages in `root`."""
    with suppress(ValueError, KeyError):  # a damaged file, or another kind of install
        origin = json.loads(_read(info / "direct_url.json"))
        if origin["dir_info"]["editable"]:
            project = unquote(origin["url"]).rstrip("/")
            folder = Path(root).resolve()
            if folder.name in ("src", "lib"):
                folder = folder.parent
            return project == unquote(folder.as_uri())
    return False


def _requirements(info: Path, extras: Collection[str] = ()) -> Iterator[str]:
    """Yield the names of what a distribution requires, with some of its extras."""
    for name, condition in _REQUIREMENT.findall(_read(info / "METADATA")):
        extra = re.search(r"extra == .([\w.-]+)", condition)
        if extra is None or extra[1] in extras:
            yield _normalized(name)


def _name(info: Path) -> str:
    return _normalized(info.name.partition("-")[0])


def _normalized(name: str) -> str:
    return re.sub(r"[-.]", "_", name.lower())


def _distributions(folder: str) -> tuple[Path, ...]:
    """Return the ``.dist-info`` folders in a folder.

    Not with `importlib.metadata`, whose import and parsing would delay every host.
    """
    with suppress(OSError):
        return _listed(folder, os.stat(folder).st_mtime_ns)
    return ()


@lru_cache(maxsize=64)
def _listed(folder: str, _modified_ns: int) -> tuple[Path, ...]:
    names = sorted(os.listdir(folder))
    return tuple(Path(folder, name) for name in names if name.endswith(".dist-info"))


def _read(file: Path) -> str:
    with suppress(OSError):  # an unreadable record proves nothing
        return file.read_text(encoding="utf-8", errors="replace")
    return ""
