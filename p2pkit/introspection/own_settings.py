"""Gives every node its own copy of the settings, as they were at the start.

A setting is pickled once, and unpickled for each node. If those copies would be too
large, all nodes share one. That is read-only where Python allows it, and a digest shows
whether a node has changed the rest.

An object that the protocol's code also names is not copied, since the code may compare
the two, as in ``config.strategy is GREEDY``. It is shared like any global.
"""

import copy
import gc
import io
import pickle
import sys
from collections.abc import Callable, Container
from contextlib import suppress
from contextvars import ContextVar
from functools import cache, partial
from hashlib import sha256
from types import MappingProxyType
from typing import Any

from msgspec.structs import force_setattr

from p2pkit.introspection.attributes import SCALARS, form_of, unpack
from p2pkit.introspection.named_values import named_values
from p2pkit.introspection.read_only import read_only
from p2pkit.introspection.user_code import is_library_module

SMALL_BYTES = 8_000
"""Size up to which a setting is copied for any number of nodes."""

MAX_COPIED_BYTES = 20_000_000
"""Maximum size of all copies of a larger setting, for the nodes at the start."""

MAX_GROWN_BYTES = 2 * MAX_COPIED_BYTES
"""The same with the nodes that are added later. Any further nodes share one."""

CONTAINER_BYTES = 128
"""Memory that a list, set or dictionary takes beyond its bytes in a pickle."""

_kept = ContextVar[list[Any]]("kept")  # of the snapshot that is being loaded


class OwnSettings:
    """The settings of the nodes of one class, of which `nodes` start.

    `config` has the settings that they share, and the originals of the others.
    `shared` has the read-only values so far, by the original's id.
    """

    def __init__(
        self,
        protocol: type,
        config: Any,
        nodes: int,
        shared: dict[int, Any] | None = None,
    ) -> None:
        self.config = config
        self._original = config  # so that its id, which drivers look up, stays its own
        self._protocol = protocol
        self._shared = {} if shared is None else shared
        self._max_copies = sys.maxsize
        self._copies = 0  # made so far, also for restarts
        self._owners: set[str] = set()  # the names of the nodes that get copies
        self._overflow: OwnSettings | None = None  # for the other nodes
        self._flat: dict[str, Any] = {}
        self._nested: _Snapshot | None = None
        self._watched: dict[str, Callable[[], _Content]] = {}
        names = getattr(config, "__struct_fields__", ())
        if mutable := [x for x in names if not is_constant(getattr(config, x))]:
            self.config = copy.copy(config)
            self._named = cache(lambda: named_values(protocol, type(config)))
            self._sort(mutable, max(SMALL_BYTES, MAX_COPIED_BYTES // max(1, nodes)))
        self._digests = {name: _digest(read) for name, read in self._watched.items()}

    def for_node(self, name: str) -> Any:
        """Return the settings of a node that starts or restarts."""
        if not self._flat and self._nested is None:
            return self.config
        if name in self._owners or len(self._owners) < self._max_copies:
            self._owners.add(name)
            return self._copy()
        if self._overflow is None:
            self._overflow = OwnSettings(self._protocol, self._copy(), sys.maxsize)
        return self._overflow.for_node(name)

    def _copy(self) -> Any:
        self._copies += 1
        if self._copies % self._max_copies == 0:
            gc.collect()  # reference cycles hold the copies of dead nodes
        own = copy.copy(self.config)
        for name, value in self._flat.items():
            force_setattr(own, name, copy.copy(value))
        for name, value in self._nested.load().items() if self._nested else ():
            force_setattr(own, name, value)
        return own

    def take_changes(self) -> list[str]:
        """Return the shared settings that have changed since the last call."""
        before = self._digests
        self._digests = {name: _digest(read) for name, read in self._watched.items()}
        changed = [name for name in before if before[name] != self._digests[name]]
        return changed + (self._overflow.take_changes() if self._overflow else [])

    def _sort(self, names: list[str], max_bytes: int) -> None:
        nested = {}  # pickled together: an object in two settings stays one object
        for name in names:
            value = getattr(self.config, name)
            if id(value) in self._shared:
                force_setattr(self.config, name, self._shared[id(value)])
                continue
            try:
                flat_bytes = _flat_bytes(value)
                snapshot = None if flat_bytes else _Snapshot(value, self._named)
                initial = snapshot.load() if snapshot else copy.copy(value)
            except Exception:  # noqa: BLE001  # Python cannot copy it, so nodes share it
                self._watched[name] = partial(_Content, value, is_copy=False)
                continue
            size = snapshot.size if snapshot else flat_bytes
            if size > max_bytes:
                writable: list[Any] = []
                self._shared[id(value)] = read_only(initial, {}, writable)
                force_setattr(self.config, name, self._shared[id(value)])
                self._watched[name] = partial(_Content, writable, is_copy=True)
                continue
            if size > SMALL_BYTES:
                self._max_copies = min(self._max_copies, MAX_GROWN_BYTES // size)
            if snapshot:
                nested[name] = value
            else:
                self._flat[name] = initial
        if nested:
            self._nested = _Snapshot(nested, self._named)


class DriverSettings:
    """For a driver without a cluster, whose nodes each bring a class and settings."""

    def __init__(self) -> None:
        self._known: dict[tuple[type, int], OwnSettings] = {}  # by a config's id
        self._shared: dict[int, Any] = {}

    def for_node(self, name: str, protocol: type, config: Any, nodes: int) -> Any:
        """Return the settings of the last of `nodes` nodes."""
        key = protocol, id(config)
        if key not in self._known:
            self._known[key] = OwnSettings(protocol, config, nodes, self._shared)
        return self._known[key].for_node(name)


def _digest(read: Callable[[], _Content]) -> bytes:
    try:
        return sha256(read().data).digest()
    except Exception:  # noqa: BLE001  # Python cannot read it
        return b""


def is_constant(value: Any) -> bool:
    """Return whether a value holds no data that can change."""
    parts = [value]
    seen = set()
    for part in parts:
        if type(part) in SCALARS or id(part) in seen or not _is_data(part):
            continue
        if not _is_frozen(type(part)):
            return False
        seen.add(id(part))
        content = unpack(part)[1] or ()
        parts += content.values() if isinstance(content, dict) else content
    return True


def _is_frozen(kind: type) -> bool:
    options = getattr(kind, "__struct_config__", None)
    options = options or getattr(kind, "__dataclass_params__", None)
    if options is not None:
        return bool(options.frozen)
    return issubclass(kind, tuple | frozenset | MappingProxyType)


def _is_data(value: Any) -> bool:
    """Return False for what needs no copy, or has none: code, a stream, a sentinel."""
    kind = type(value)
    form = form_of(kind)
    if (
        form == "opaque"
        and kind.__module__.split(".")[0] not in sys.stdlib_module_names
    ):
        with suppress(Exception):
            return bool(value.__reduce_ex__(5))  # as the blocks of a pandas table
    if form in ("scalar", "text", "machinery", "opaque", "queue"):
        return kind is bytearray
    is_mock = kind.__module__ == "unittest.mock"  # its test reads the original's calls
    is_mapped_file = kind.__name__ == "memmap"
    return not (kind in (object, memoryview) or is_mock or is_mapped_file)


def _flat_bytes(value: Any) -> int:
    """Return the size of a shallow copy if that is a whole one, and otherwise 0."""
    if type(value) in (dict, list, set):
        items = (*value, *value.values()) if type(value) is dict else tuple(value)
        is_flat = SCALARS.issuperset(map(type, items)) or is_constant(items)
        return 8 * max(1, len(value)) if is_flat else 0
    is_array = type(value).__name__ == "ndarray" and not value.dtype.hasobject
    return value.nbytes if is_array else 0


def _kept_object(index: int) -> Any:
    return _kept.get()[index]


class _Snapshot(pickle.Pickler):
    """A value's data at one moment; `named` returns the ids of what stays itself."""

    def __init__(self, value: Any, named: Callable[[], Container[int]]) -> None:
        with io.BytesIO() as file:
            super().__init__(file, protocol=5)
            self._named = named
            self._kept: list[Any] = []
            self.dump(value)
            self.data = file.getvalue()
        self.size = len(self.data)  # of a copy, roughly
        if self.size > SMALL_BYTES:
            kinds = [type(part) for _, part in self.memo.copy().values()]
            self.size += CONTAINER_BYTES * sum(map(kinds.count, (dict, list, set)))
        self.clear_memo()

    def load(self) -> Any:
        """Return a new copy."""
        with _kept.set(self._kept):
            return pickle.loads(self.data)

    def reducer_override(self, value: Any) -> Any:
        if value is _kept_object or not self._stays_itself(value):
            return NotImplemented
        self._kept.append(value)
        return _kept_object, (len(self._kept) - 1,)

    def _stays_itself(self, value: Any) -> bool:
        kind = type(value)
        if is_constant(value):
            return True
        is_ours = kind.__module__.startswith("p2pkit.")  # spares the search
        if is_ours or form_of(kind) not in ("object", "record"):
            return False
        if id(value) in self._named():
            return True
        may_refuse = hasattr(kind, "__deepcopy__")  # by returning itself
        is_users = may_refuse and not is_library_module(kind.__module__)
        return is_users and copy.deepcopy(value) is value


class _Content(_Snapshot):
    """A pickle that is only compared, so it omits the caches that reading fills.

    In a value that has no copy, a library's object is a resource, as a progress bar is.
    """

    def __init__(self, value: Any, *, is_copy: bool) -> None:
        self._is_copy = is_copy
        super().__init__(value, set)

    def reducer_override(self, value: Any) -> Any:
        if value is object:
            return NotImplemented
        kind = type(value)
        form = form_of(kind)
        content: Any
        is_librarys = form == "object" and is_library_module(kind.__module__)
        if not _is_data(value) or (is_librarys and not self._is_copy):
            content = repr(value) if form in ("scalar", "text") else None
        elif kind.__module__.startswith("pandas") and hasattr(value, "axes"):
            content = [part.to_numpy() for part in (value, *value.axes)]
        elif form in ("array", "opaque") or _defines_its_pickle(kind):
            return NotImplemented
        else:
            form, content = unpack(value)
            if form == "object" and is_librarys:
                # Without flags such as SciPy's ``_has_sorted_indices``
                content = [x for x in content.items() if type(x[1]) is not bool]
        return object, (), [content]


def _defines_its_pickle(kind: type) -> bool:
    hooks = "__reduce__", "__getstate__"
    return any(getattr(kind, hook) is not getattr(object, hook) for hook in hooks)
