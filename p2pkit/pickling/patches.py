"""What a program has assigned into libraries, which another process must repeat.

The user's own code in a library is recognized where it is. A changed constant is not:
so all constants are sent, and the receiver takes those that differ from its own, as it
imports each module. The state of a library stays its own: see `library_state`.
"""

import dataclasses
import functools
import importlib
import pickle
import sys
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from importlib.machinery import ModuleSpec
from types import BuiltinFunctionType, FunctionType, MethodType, ModuleType
from typing import Any

import msgspec

from p2pkit.introspection.library_objects import digest_of
from p2pkit.introspection.user_code import is_user_module, variables_of
from p2pkit.pickling.library_state import is_per_process, is_setting

MAX_ITEMS = 1_000
"""Maximum length of a collection that counts as a constant."""

_SCALARS = frozenset({type(None), bool, int, float, str, bytes})
_COLLECTIONS = frozenset({tuple, list, set, frozenset, dict})
_NOT_COPIED = ("sys", "__main__", "__mp_main__")  # they describe their own process
_PLATFORM = sys.platform, sys.version

Place = tuple[str, str]
"""The class, which is empty for a global, and the name of a module's attribute."""

Patch = tuple[str, str, str, Any]
"""Module, class, attribute and value."""


def libraries(packages: Collection[str] | None = None) -> list[str]:
    """Return the loaded modules of these packages, or of all, but not the user's."""
    prefixes = ("",) if packages is None else tuple(f"{name}." for name in packages)
    return sorted(
        name
        for name in list(sys.modules)
        if f"{name}.".startswith(prefixes)
        and name not in _NOT_COPIED
        and variables_of(name).get("__name__") == name
        and not is_user_module(name)
    )


def with_dependencies(packages: set[str]) -> set[str]:
    """Add the third-party packages that those among these packages have imported."""
    found = set(packages)
    todo = list(packages)
    while todo:
        package = todo.pop()
        if package.startswith("p2pkit") or package in sys.stdlib_module_names:
            continue
        for name in libraries([package]):
            for value in list(variables_of(name).values()):
                top = _home(value).partition(".")[0]
                if top and top not in found and top not in sys.stdlib_module_names:
                    found.add(top)
                    todo.append(top)
    return found


def _home(value: Any) -> str:
    if type(value) is ModuleType:
        return value.__name__
    is_definition = issubclass(type(value), (type, FunctionType))
    return str(getattr(value, "__module__", "")) if is_definition else ""


def _namespaces(name: str) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield the variables of a module, and the attributes of each of its classes."""
    variables = dict(variables_of(name))
    yield "", variables
    for key, value in variables.items():
        if issubclass(type(value), type) and vars(value).get("__module__") == name:
            yield key, dict(vars(value))


# The user's code in a library.


def code_patches(modules: Sequence[str]) -> list[Patch]:
    """Return the attributes of these modules that are the user's code, or mocks."""

    @functools.cache
    def is_users(home: Any) -> bool:
        has_file = "__file__" in variables_of(home)  # unlike a module that Cython makes
        return home in ("__main__", "unittest.mock") or (
            has_file and is_user_module(home)
        )

    def is_patch(value: Any, key: str) -> bool:
        kind = type(value)
        if kind is FunctionType:  # not its `__module__`, which `wraps` copies
            return is_users(value.__globals__.get("__name__"))
        if kind in _SCALARS:
            return False
        if kind in _WRAPPERS:
            return is_patch(getattr(value, _WRAPPERS[kind]), key)
        if key.startswith("_"):  # such as a notebook's last result
            return False
        return is_users(str((value if issubclass(kind, type) else kind).__module__))

    return [
        (name, owner, key, value)
        for name in modules
        if name != "unittest.mock"
        for owner, attributes in _namespaces(name)
        for key, value in attributes.items()
        if is_patch(value, key)
    ]


_WRAPPERS: dict[type, str] = {
    staticmethod: "__func__",
    classmethod: "__func__",
    MethodType: "__func__",
    property: "fget",
    functools.partial: "func",
    functools.partialmethod: "func",
    type(functools.cache(int)): "__wrapped__",
}
"""For each type that wraps a function, the attribute that holds it."""


def assign(patches: list[Patch]) -> None:
    """Apply another process's `code_patches` here."""
    for name, owner, key, value in patches:
        try:
            module = importlib.import_module(name)
        except ModuleNotFoundError:  # then no code here can use it
            continue
        setattr(getattr(module, owner) if owner else module, key, value)


# Constants.


def constants(name: str) -> dict[Place, Any]:
    """Return a library module's plain data, settings, and code under another name."""
    top = name.partition(".")[0]
    return {
        (owner, key): value
        for owner, attributes in _namespaces(name)
        for key, value in attributes.items()
        if not key.startswith("__") and _is_constant(value, key, top)
    }


def _is_constant(value: Any, key: str, package: str) -> bool:
    kind = type(value)
    if kind in _SCALARS:
        return True
    if key.startswith("_"):
        return False
    if kind in _COLLECTIONS:  # Python's own in lower case are caches
        is_cache = package in sys.stdlib_module_names and not key.isupper()
        return not is_cache and _is_plain(value)
    if issubclass(kind, (type, FunctionType, BuiltinFunctionType)):
        # Not what a debugger or a notebook has put there
        top = str(value.__module__).partition(".")[0]
        is_near = top == package or top in sys.stdlib_module_names
        return is_near and value.__name__ != key
    is_record = issubclass(kind, msgspec.Struct) or dataclasses.is_dataclass(kind)
    return is_record or kind is functools.partial


def _is_plain(value: Any, depth: int = 3) -> bool:
    if type(value) not in _COLLECTIONS:
        return type(value) in _SCALARS
    if not depth or len(value) > MAX_ITEMS:
        return False
    items = [*value, *value.values()] if type(value) is dict else list(value)
    return all(_is_plain(item, depth - 1) for item in items)


def pack_constants(packages: set[str]) -> bytes:
    """Return the constants of these packages, for `receive_constants`."""
    table = {name: pickle.dumps(_packed(name)) for name in libraries(packages)}
    return pickle.dumps((_PLATFORM, packages, table))


def _packed(name: str) -> dict[Place, bytes]:
    packed = {}
    for place, value in constants(name).items():
        with suppress(Exception):  # pickling may raise anything; then it is no constant
            packed[place] = pickle.dumps(value)
    return packed


class _Receiver:
    """Gives library modules the sender's constants; an import hook for later ones."""

    def __init__(self) -> None:
        self.packages: set[str] = set()
        self.table: dict[str, bytes] = {}
        self.changed: set[str] = set()  # modules
        self._importing: list[str] = []

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Find a module as the other finders do, and update it once it has run."""
        if name not in self.table:
            return None
        finders = (finder for finder in sys.meta_path if finder is not self)
        specs = (finder.find_spec(name, path, target) for finder in finders)
        spec = next(filter(None, specs), None)
        # A loader without a path serves many modules.
        if spec and spec.loader and hasattr(spec.loader, "path"):
            loader: Any = spec.loader
            loader.exec_module = functools.partial(self._run, loader.exec_module)
        return spec

    def _run(self, run: Callable[[ModuleType], None], module: ModuleType) -> None:
        # Only after the outermost import, as in the sender: until then, modules are
        # incomplete.
        is_outermost = not self._importing
        self._importing.append(module.__name__)
        try:
            run(module)
        finally:
            if is_outermost:
                names, self._importing = self._importing, []
                for name in names:
                    self.update(name)

    def update(self, name: str) -> None:
        """Assign the constants of a loaded module that differ from the sender's."""
        module = sys.modules.get(name)
        variables = variables_of(name)
        for (owner, key), data in pickle.loads(self.table.get(name, _EMPTY)).items():
            target = variables.get(owner) if owner else module
            if target is None or key not in vars(target):
                continue
            own = vars(target)[key]
            with suppress(Exception):  # pickling may raise anything; then it differs
                if pickle.dumps(own) == data:
                    continue
            if not is_setting(name, key):
                continue
            value = pickle.loads(data)
            if not (_is_same(own, value, name) or is_per_process(name, key)):
                _replace(target, key, own, value)
                self.changed.add(name)


_EMPTY = pickle.dumps({})
received = _Receiver()


def receive_constants(data: bytes) -> None:
    """Take the constants of the sender, unless its system has other values anyway."""
    platform, packages, table = pickle.loads(data)
    if platform != _PLATFORM:
        return
    received.packages |= packages
    news = [name for name in table if received.table.get(name) != table[name]]
    received.table |= table
    if received not in sys.meta_path:
        sys.meta_path.insert(0, received)
    for name in news:
        if name in sys.modules:
            received.update(name)


def _is_same(own: Any, value: Any, module: str) -> bool:
    """Compare by content, also where ``==`` compares identities."""
    if type(own) is not type(value):
        return False
    if _is_plain(own):
        return bool(own == value)
    return digest_of(own, module) == digest_of(value, module)


def _replace(target: Any, key: str, own: Any, value: Any) -> None:
    """Set an attribute; change a collection in place, since others may hold it."""
    if type(own) is type(value) is list:
        own[:] = value
    elif type(own) is type(value) and type(own) in (dict, set):
        own.clear()
        own.update(value)
    else:
        setattr(target, key, value)
