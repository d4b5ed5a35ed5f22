"""Variables that all nodes of a virtual run share, and whether a run changed them.

Each variable of the protocol's class is pickled. Where a pickle reaches more of the
user's code, that code's variables are pickled too. A library may keep its caches.
"""

import gc
import io
import pickle
import sys
from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import cache, cached_property, partial, partialmethod
from hashlib import sha256
from types import (
    BuiltinMethodType,
    FunctionType,
    MethodType,
    MethodWrapperType,
    SimpleNamespace,
)
from typing import Any
from weakref import WeakKeyDictionary

from p2pkit.introspection.attributes import (
    SCALARS,
    collection_attributes,
    form_of,
    is_read_by_vars,
    unpack,
)
from p2pkit.introspection.named_values import variables_used_by
from p2pkit.introspection.own_settings import is_constant
from p2pkit.introspection.user_code import is_library_module
from p2pkit.observe.verdict import Verdict
from p2pkit.pickling.modules import imported_by

MAX_ITEMS = 1_000
"""Size above which an array is sampled, and a graph's nodes and edges are counted."""

MAX_KEYS = 20_000
"""Size above which keys are counted: to read each takes longer than a run."""

Snapshot = dict[int, tuple[Any, dict[str, bytes]]]
"""By its id, each class, function or cached result, and its variables' digests."""

_IGNORED_PACKAGES = {"p2pkit", *sys.stdlib_module_names} - {"__main__", "types"}
_CACHE: Any = type(cache(print))
_METHODS = MethodType, BuiltinMethodType, MethodWrapperType, staticmethod, classmethod
_WRAPPERS = (*_METHODS, FunctionType, partial, partialmethod, property, cached_property)
_WRAPPED = (
    "__wrapped__",
    "__func__",
    "__self__",
    "func",
    "args",
    "keywords",
    "fget",
    "fset",
)

_SHARED = WeakKeyDictionary[type, set[str]]()
"""The variables that runs changed, by protocol; a replay would not change them."""

_TABLES = WeakKeyDictionary[type, dict[str, tuple[Any, Any, bytes]]]()
"""The shape, items and digest of large tables of constants: comparing is faster."""


class _Digester(pickle.Pickler):
    """Digests values, and lists in `owners` the user's code that they reach."""

    def __init__(self, protocol: type) -> None:
        self._file = io.BytesIO()
        super().__init__(self._file, protocol=5)
        self._protocol = protocol
        self._tables = _TABLES.setdefault(protocol, {})
        self.is_own = cache(self._is_own)
        self.owners: list[tuple[Any, str]] = [(cls, "") for cls in protocol.__mro__]

    def _is_own(self, module: str) -> bool:
        """Return whether a module is the user's, or the installed protocol's."""
        package = module.partition(".")[0]
        if package in _IGNORED_PACKAGES:
            return False
        bases = [cls.__module__ for cls in self._protocol.__mro__]
        is_under_test = module in bases or package == bases[0].partition(".")[0]
        return is_under_test or not is_library_module(module)

    def digest(self, name: str, value: Any) -> bytes:
        """Return bytes that change with the data in a variable."""
        kind = type(value)
        limit = MAX_ITEMS if kind in (list, tuple) else MAX_KEYS
        if kind not in (set, frozenset, dict, list, tuple) or len(value) <= limit:
            return self._pickled(value)
        items = [] if kind in (set, frozenset) else value
        shape = [len(value)]
        if kind is dict:
            items = list(value.values())
            shape.append(next(reversed(value)))  # a new key is the last
        with suppress(Exception):  # it has no copy, or now holds what does not compare
            old_shape, copied, digest = self._tables[name]
            if old_shape == shape and copied == items:
                return digest
        kinds = set(map(type, items))
        if all(is_read_by_vars(x) and self.is_own(x.__module__) for x in kinds):
            return self._pickled([shape, *kinds, *map(vars, items)])
        digest = self._pickled([shape, items])
        if all(map(is_constant, items)):
            self._tables[name] = shape, items[:], digest
        return digest

    def _pickled(self, value: Any) -> bytes:
        # Without the memo it does not matter which equal parts are identical.
        if not self._dump_all(value, use_memo=False):
            self._dump_all(value, use_memo=True)
        return sha256(self._file.getvalue()).digest()

    def _dump_all(self, value: Any, *, use_memo: bool) -> bool:
        """Replace the file's content by a value's; return whether that succeeded."""
        self.fast = not use_memo
        self._file.seek(0)
        self._file.truncate()
        self.clear_memo()
        self._seen: dict[int, Any] = {}
        self._queue = [value]
        try:
            while self._queue:
                contents, self._queue = self._queue, []
                self.dump(contents)
        except ValueError, RecursionError:  # a list that contains itself
            return False
        return True

    def reducer_override(self, value: Any) -> Any:
        """Queue the content of what is not built in, so that depth is no limit."""
        if value is int:
            return NotImplemented
        if id(value) not in self._seen:
            self._seen[id(value)] = value
            with suppress(Exception):  # reading an object may raise anything
                self._queue.append(self._content(value))
        return int, ()

    def _content(self, value: Any) -> Any:
        kind = type(value)
        if kind is _CACHE:
            self.owners += [(x, f"{value.__name__}()") for x in _cached_results(value)]
            return value.__wrapped__
        if kind is FunctionType or issubclass(kind, type):
            self.owners.append((value, ""))
        if issubclass(kind, _WRAPPERS):
            return [getattr(value, name, None) for name in _WRAPPED]
        form = form_of(kind)
        if form == "array" and hasattr(value, "flat"):
            return value.flat[:: 1 + value.size // MAX_ITEMS].tolist()
        if form == "scalar":
            return kind, repr(value)
        is_own = kind is SimpleNamespace or self.is_own(kind.__module__)
        if form in ("object", "opaque") and not is_own:  # shared by design, as a codec
            if not kind.__module__.startswith("networkx.classes."):
                return None
            if hasattr(value, "number_of_edges") and len(value) > MAX_ITEMS:
                return len(value), value.number_of_edges()
        return kind, unpack(value), collection_attributes(value)


def _cached_results(function: Any) -> list[Any]:
    """Return the results in a `functools.cache` that a caller could change."""
    held = [x for x in gc.get_referents(function) if x is not vars(function)]
    *_, table = (x for x in held if type(x) is dict)
    is_bounded = function.cache_parameters()["maxsize"] is not None
    results = [x for x in held if x is not table] if is_bounded else table.values()
    return [x for x in results if type(x) not in SCALARS and not callable(x)]


def _variables(owner: Any, digester: _Digester) -> Iterator[tuple[str, Any]]:
    """Yield the variables of a class or a function, if it is the user's."""
    if isinstance(owner, FunctionType):
        # Not its `__module__`, which `functools.wraps` replaces.
        if digester.is_own(str(owner.__globals__.get("__name__"))):
            yield from variables_used_by(owner, digester.is_own, imported_by(owner))
    elif digester.is_own(str(owner.__module__)):
        digester.owners += [(base, "") for base in owner.__bases__]
        for name, value in list(vars(owner).items()):
            is_pythons = name.startswith("_") and name.endswith("_")  # as of an enum
            is_method = isinstance(value, _WRAPPERS) and name != "__annotate_func__"
            if is_method or not is_pythons:
                yield f"{owner.__name__}.{name}", value


def snapshot(protocol: type) -> Snapshot:
    """Return a digest of the data in each shared variable."""
    digester = _Digester(protocol)
    state: Snapshot = {}
    known: dict[int, tuple[Any, bytes]] = {}  # many functions use one variable
    for owner, label in digester.owners:
        if id(owner) in state:
            continue
        digests: dict[str, bytes] = {}
        state[id(owner)] = owner, digests
        for name, value in [(label, owner)] if label else _variables(owner, digester):
            if id(value) not in known:
                known[id(value)] = value, digester.digest(name, value)
            digests[name] = digests.get(name, b"") + known[id(value)][1]
    return state


def changes(
    protocol: type[Any],
    settings: Collection[str],
    before: Snapshot,
    accepted: Collection[str],
) -> Iterator[Verdict]:
    """Yield an inconclusive verdict if a variable differs from the snapshot `before`.

    `settings` are the shared ones that changed. `accepted` names what may change.
    """
    shared = _SHARED.setdefault(protocol, set())
    for key, (owner, digests) in snapshot(protocol).items():
        if key not in before:  # the run has imported or cached it
            continue
        old = before[key][1]
        names = {name for name, _ in digests.items() - old.items()}
        if names and isinstance(owner, FunctionType) and imported_by(owner):
            names &= old.keys()  # the others came with its first import
        shared |= names
    names = shared | {f"config.{name}" for name in settings}
    if changed := sorted(names.difference(accepted)):
        detail = (
            f"The variable {changed[0]} changed. All nodes share a global, a class "
            "attribute, a closure, a default argument or a large setting without a "
            "message, and it survives crashes: create the value inside __init__. "
            "If the test shares it "
            f"on purpose, pass accept_shared={[*accepted, changed[0]]} to the Trial."
        )
        if changed[1:]:
            detail += f" These changed too: {', '.join(changed[1:])}."
        yield Verdict("each node has its own state", 0, 0, detail)
