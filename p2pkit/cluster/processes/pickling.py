"""Pickle values together with the code that another process needs to load them.

Builds on cloudpickle. `modules` decides what goes by value, `classes` rebuilds classes.
An object that an installed module holds goes by its name there. So does a sentinel or a
renamed class in a module that is sent as source.

A function takes along only the globals that its code names, so ``eval`` and
``globals()`` do not find the others.
"""

import builtins
import functools
import importlib
import io
import linecache
import operator
import os
import pickle
import pkgutil
import sys
import threading
import typing
import uuid
import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from enum import Enum
from types import CodeType, FunctionType, ModuleType
from typing import Any

import cloudpickle  # type: ignore[import-untyped]  # ships no types

from p2pkit.cluster.processes import classes, modules
from p2pkit.cluster.processes.modules import ModulePolicy, Source
from p2pkit.core import Id
from p2pkit.core._inspect import aliased, get_annotations, substituted
from p2pkit.core.task_methods import nested_code
from p2pkit.observe import _library_objects
from p2pkit.observe._library_objects import is_global
from p2pkit.observe.values import ATOMIC_TYPES, pickled, struct_reducer
from p2pkit.protocols.registry import package_of

unpack = pickle.loads

_PROCESS_ID = uuid.uuid4().hex
LRU_CACHE_TYPE = type(functools.cache(int))
_ALIAS_TYPE: Any = getattr(typing, "TypeAliasType", typing.NewType)  # since Python 3.12
_WRAPPER_TYPES = LRU_CACHE_TYPE, typing.NewType, _ALIAS_TYPE
SKIPPED_GLOBALS = ("__builtins__", "__spec__", "__loader__")
_GLOBAL_GENERATORS = {"random": "_inst", "numpy.random.mtrand": "_rand"}
_GENERATOR_TYPES = {"random": "Random", "numpy.random": "BitGenerator"}
_SCALAR_TYPES = ATOMIC_TYPES | {Id}
_registry_lock = threading.RLock()


class Packer:
    """Pickles values for one group of processes, such as the hosts of a cluster.

    With `by_value`, the user's modules are sent as they are in memory, if possible.
    """

    def __init__(self, *, by_value: bool = False) -> None:
        self._modules = ModulePolicy(by_value)
        self._shared: set[str] = set()  # modules that every receiver has
        self._sent: set[type] = set()  # kept alive, because replies refer to them
        self.has_copied_generator = False

    def pack(self, value: Any, *, first: bool = False) -> bytes:
        """Return a pickle of `value` for `unpack`.

        `first`: every receiver loads this pickle before any other, so later ones omit
        its modules. Raises `pickle.PicklingError`, or what the value's own code raises.
        """
        if _is_plain(value):
            return pickle.dumps(value)
        pickler = Pickler(self._modules, self._shared, is_setup=first)
        try:
            data = pickler.pack(value)
        except Exception as error:
            # A module may hold a lock or a file, which an import creates again.
            if first and self._modules.prefer_source():
                return self.pack(value, first=True)
            if culprit := pickler.unpicklable_global():
                raise pickle.PicklingError(culprit) from error
            raise
        self._sent |= pickler.classes
        self.has_copied_generator |= pickler.has_copied_generator
        if first:
            self._shared |= pickler.imported
            for name in sorted(filter(modules.is_stale, pickler.imported)):
                reason = (
                    f"{sys.modules[name].__file__} was edited after it was imported, "
                    "so other processes run different code than this one; reload the "
                    "module or restart the kernel"
                )
                warnings.warn(reason, stacklevel=2)
        return data


def pack(value: Any) -> bytes:
    """Return a self-contained pickle of a value."""
    return Packer().pack(value, first=True)


def pack_for_parent(value: Any) -> bytes:
    """Pickle a value for the process that this one has received its code from."""
    if _is_plain(value):
        return pickle.dumps(value)
    if not classes.received:
        # It fails for a lambda or a local class, which must go by value.
        with suppress(pickle.PicklingError, AttributeError, TypeError):
            return pickled(value)
    return Pickler(None, set()).pack(value)


def _is_plain(value: Any, depth: int = 3) -> bool:
    """Return whether a value has only scalars, in at most `depth` nested containers."""
    kind = type(value)
    if kind not in (tuple, list, dict) or not depth:
        return kind in _SCALAR_TYPES
    for item in value.items() if kind is dict else value:
        if type(item) not in _SCALAR_TYPES and not _is_plain(item, depth - 1):
            return False
    return True


class Call:
    """Unpickles as the result of a function call."""

    def __init__(self, function: Callable[..., Any], *args: Any) -> None:
        self._reduced = function, args

    def __reduce__(self) -> classes.ReduceTuple:
        return self._reduced


class _Copy:
    """Unpickles as a copy of an instance, without being that instance in the memo."""

    def __init__(self, value: Any) -> None:
        self._value = value

    def __reduce__(self) -> Any:
        reducer = struct_reducer(type(self._value))
        reduced = reducer(self._value) if reducer else self._value.__reduce_ex__(5)
        if isinstance(reduced, str):  # the name of a global
            return pickle.loads, (pickle.dumps(self._value),)
        make, args, *state = reduced
        # Not `make` itself: pickle would require that it makes a `_Copy`.
        return operator.call, (make, *args), *state


class Pickler(cloudpickle.Pickler):  # type: ignore[misc]  # ships no types
    """Pickles one value. Without `policy` it is a reply, which carries no modules.

    With `is_setup` the value is code and settings, which all nodes of a process share.
    """

    def __init__(
        self, policy: ModulePolicy | None, shared: set[str], *, is_setup: bool = False
    ) -> None:
        self._file = io.BytesIO()
        super().__init__(self._file)
        self._policy = policy
        self._shared = shared
        self._is_setup = is_setup
        self._ordinary_types: set[type] = set()  # their instances need no reducer
        self._copying: tuple[int, ...] = ()  # the libraries' objects that this is in
        self._copies: dict[int, _Copy] = {}  # one each, so that a cycle ends
        self._globals: set[tuple[int, str]] = set()  # of functions, by namespace
        self.classes: set[type] = set()  # pickled by value
        self.imported: set[str] = set()  # the user's modules and protocols, by name
        self.has_copied_generator = False
        self._functions: list[FunctionType] = []  # pickled by value
        self._names: set[str] = set()  # the globals and attributes that those use
        self._packages: list[ModuleType] = []
        self._module_stubs: dict[str, Call] = {}
        self._sources: dict[str, Source] = {}
        self._lines: dict[str, list[str]] = {}
        self._pending: list[Any] = []  # to be loaded after the value

    def pack(self, value: Any) -> bytes:
        """Return the pickle of a value and its dependencies."""
        self.dump(value)
        while self._pending:
            self.dump(self._pending.pop())
        wanted = [
            name for package in self._packages for name in self._submodules(package)
        ]
        data = self._file.getvalue()
        if not (self.imported or self._functions or self._module_stubs):
            return data
        load = Call(_load, _PROCESS_ID, self._sources, self._lines, wanted, data)
        return pickle.dumps(load)

    def unpicklable_global(self) -> str:
        """Name the global variable that cannot be pickled, if one is the cause."""
        for function in reversed(self._functions):
            for name in sorted(names_in(function) & function.__globals__.keys()):
                value = function.__globals__[name]
                if isinstance(value, (type, FunctionType, ModuleType, LRU_CACHE_TYPE)):
                    continue
                try:
                    Pickler(self._policy, self._shared).dump(value)
                except Exception as error:  # noqa: BLE001  # pickling may raise anything
                    return (
                        f"{function.__qualname__} uses the global variable {name!r}, a "
                        f"{type(value).__name__} that cannot be pickled ({error})"
                    )
        return ""

    def reducer_override(self, value: Any) -> Any:
        """Return how to rebuild `value`, or NotImplemented for default pickling."""
        if type(value) in self._ordinary_types:
            return NotImplemented
        if isinstance(value, ModuleType):
            return self._reduce_module(value)
        if isinstance(value, CodeType):
            # From 3.1.3 on, cloudpickle drops the file name, which tracebacks need.
            make, args = self.dispatch_table[CodeType](value)
            return _with_filename, (Call(make, *args), value.co_filename)
        if isinstance(value, functools.cached_property):
            state = {"attrname": value.attrname}
            return functools.cached_property, (value.func,), state
        if isinstance(value, typing.ForwardRef):  # it may hold all of a cell's globals
            return typing.ForwardRef, (value.__forward_arg__,)
        if not isinstance(value, (type, FunctionType, *_WRAPPER_TYPES)):
            return self._reduce_instance(value)
        is_reply = self._policy is None
        if is_reply and isinstance(value, type) and value in classes.received:
            return classes.reduce_received(value)
        home = getattr(value, "__module__", None) or "__main__"
        by_value = self._by_value(home)
        if isinstance(value, (type, FunctionType)) and not is_dispatcher(value):
            return self._reduce_definition(value, home if by_value else "")
        if by_value or not is_global(value):
            return _reduce_wrapper(value)
        return NotImplemented

    def _reduce_instance(self, value: Any) -> Any:
        kind = type(value)
        if name := global_generator(value):
            return pkgutil.resolve_name, (name,)
        for home, generator in _GENERATOR_TYPES.items():
            if isinstance(value, getattr(sys.modules.get(home), generator, ())):
                self.has_copied_generator = True
        reducer = struct_reducer(kind)
        may_be_marker = self._is_setup and _is_marker_type(kind)
        if may_be_marker or _library_objects.may_be_held(kind):
            if by_name := self._reduce_library_object(value):
                return by_name
            if may_be_marker and (by_name := self._reduce_user_object(value)):
                return by_name
        elif reducer is None:
            self._ordinary_types.add(kind)
        return reducer(value) if reducer else NotImplemented

    def _reduce_library_object(self, value: Any) -> classes.ReduceTuple | None:
        if self._copying:  # what a copy holds is copied, but keeps its class
            is_wanted = isinstance(value, type) and id(value) not in self._copying
        else:
            is_wanted = (
                self._is_setup
                or isinstance(value, (type, FunctionType))
                or _library_objects.is_sentinel(value)
            )
        if not is_wanted or type(value) in self.dispatch_table:
            return None
        return _library_objects.reduce_by_name(value, self._copy)

    @functools.cached_property
    def _user_variables(self) -> dict[int, tuple[str, str]]:
        return modules.user_variables()

    def _reduce_user_object(self, value: Any) -> classes.ReduceTuple | None:
        """Refer to a sentinel or a class in a module that the receiver imports."""
        if not (isinstance(value, type) or _library_objects.has_scalar_state(value)):
            return None
        place = self._user_variables.get(id(value))
        if place is None or self._by_value(place[0]):
            return None
        return _library_objects.reduce_variable(value, *place, self._copy)

    def _copy(self, value: Any) -> bytes | _Copy:
        """Return a copy of a module's object, for a receiver that has another."""
        if not isinstance(value, (type, FunctionType)):
            # In this pickle, so that it still shares its parts with other values
            return self._copies.setdefault(id(value), _Copy(value))
        pickler = Pickler(self._policy, self._shared)
        pickler._copying = *self._copying, id(value)
        data = pickler.pack(value)
        self.classes |= pickler.classes
        return data

    def _by_value(self, name: str) -> bool:
        """Return whether a module is pickled by value; if not, queue its source."""
        if self._policy is None:
            return name == "__main__"
        if self._policy.is_by_value(name):
            return True
        if name not in self._shared and name not in self.imported:
            sources = self._policy.sources(name)
            self._sources |= sources
            names = {*sources, *protocol_package(name)} - self._shared - self.imported
            self.imported |= names
            if assignments := [
                assignment
                for module in sorted(names)
                for assignment in modules.assignments(module)
            ]:
                self._pending.append(Call(modules.assign, assignments))
        return False

    def _reduce_definition(self, value: Any, forced: str) -> Any:
        module = sys.modules.get(forced) if forced != "__main__" else None
        if module is not None:
            self._module_stub(module)
        with _by_value(module):
            try:
                reduced = super().reducer_override(value)
            except NameError:  # a lazy annotation names what only a type checker sees
                value.__annotations__ = get_annotations(value)
                reduced = super().reducer_override(value)
        if reduced is NotImplemented or len(reduced) < 6:
            return reduced  # by name, or a built-in type
        if not forced and (by_name := self._reduce_library_object(value)):
            return by_name
        if isinstance(value, type):
            is_renamed = self._is_setup and not forced
            if is_renamed and (by_name := self._reduce_user_object(value)):
                return by_name
            self.classes.add(value)
            return classes.reduce_class(value, reduced)
        self._note_function(value)
        return reduced

    def _note_function(self, function: FunctionType) -> None:
        self._functions.append(function)
        names = names_in(function)
        self._names |= names
        if "display" in names and hasattr(builtins, "display"):  # IPython's
            self._pending.append(Call(_provide_display))
        file = function.__code__.co_filename
        if file not in self._lines and not os.path.isfile(file):
            self._lines[file] = linecache.getlines(file)  # a notebook cell's lines
        self._pending += (sys.modules[name] for name in modules.imported_by(function))
        if self._is_setup:
            self._share_collections(function, names)

    def _share_collections(self, function: FunctionType, names: set[str]) -> None:
        """Queue the libraries' lists, sets and dicts among a function's globals.

        Pickle asks no reducer about these types, so they are replaced after loading.
        """
        scope = function.__globals__
        for name in sorted(names & scope.keys()):
            if (id(scope), name) in self._globals:
                continue
            self._globals.add((id(scope), name))
            if place := _library_objects.find_collection(name, scope[name]):
                share = _library_objects.share_collection
                self._pending.append(Call(share, function, name, *place))

    def _reduce_module(self, module: ModuleType) -> Any:
        name = module.__name__
        if name == "__main__" or sys.modules.get(name) is not module:
            return NotImplemented
        if not self._by_value(name):
            self._packages.append(module)
            return NotImplemented
        state = {k: v for k, v in vars(module).items() if k not in SKIPPED_GLOBALS}
        return _register_module, (self._module_stub(module),), state

    def _module_stub(self, module: ModuleType) -> Call:
        """Return the receiver's copy of a module, whose functions share its globals."""
        name = module.__name__
        if name not in self._module_stubs:
            file = vars(module).get("__file__")
            self._module_stubs[name] = Call(_new_module, name, module.__package__, file)
            self.globals_ref[id(vars(module))] = Call(vars, self._module_stubs[name])
        return self._module_stubs[name]

    def _submodules(self, package: ModuleType) -> Iterator[str]:
        """Yield the submodules that functions may reach as ``package.name``."""
        for name in sorted(self._names & vars(package).keys()):
            inner = sys.modules.get(f"{package.__name__}.{name}")
            if inner is not None and inner is vars(package)[name]:
                yield f"{package.__name__}.{name}"
                yield from self._submodules(inner)


@contextmanager
def _by_value(module: ModuleType | None) -> Iterator[None]:
    """Make cloudpickle send a module's definitions by value inside the block."""
    with _registry_lock:
        before = cloudpickle.list_registry_pickle_by_value()
        if module is None or module.__name__ in before:
            yield
            return
        cloudpickle.register_pickle_by_value(module)
        try:
            yield
        finally:
            cloudpickle.unregister_pickle_by_value(module)


def global_generator(value: Any) -> str:
    """Name a global random generator, which ``from random import choice`` binds."""
    for home, name in _GLOBAL_GENERATORS.items():
        if value is not None and getattr(sys.modules.get(home), name, None) is value:
            return f"{home}:{name}"
    return ""


def names_in(function: FunctionType) -> set[str]:
    """Return the global and attribute names that a function uses, at any depth."""
    codes = nested_code(function.__code__)
    return {name for code in codes for name in code.co_names}


def protocol_package(name: str) -> list[str]:
    """Return the loaded modules of the built-in protocol that a module belongs to."""
    if (package := package_of(name)) is None:
        return []
    prefix = f"{package}."
    return [module for module in list(sys.modules) if f"{module}.".startswith(prefix)]


def _is_marker_type(kind: Any) -> bool:
    """Return whether a module of the user's may have made a sentinel of this class."""
    if kind.__eq__ is not object.__eq__ or issubclass(kind, Enum):
        return False
    return kind is object or modules.is_user_module(kind.__module__)


def is_dispatcher(value: Any) -> bool:
    """Return whether a value is a single-dispatch function."""
    is_function = isinstance(value, FunctionType)
    return is_function and {"registry", "dispatch"} <= vars(value).keys()


def _reduce_wrapper(value: Any) -> classes.ReduceTuple:
    """Reduce what the standard library can pickle only by name."""
    if isinstance(value, typing.NewType):
        return typing.NewType, (value.__name__, value.__supertype__)
    if isinstance(value, _ALIAS_TYPE):
        parameters = value.__type_params__
        if any(type(parameter) is not typing.TypeVar for parameter in parameters):
            make = functools.partial(_ALIAS_TYPE, type_params=parameters)
            return make, (value.__name__, aliased(value))
        box: list[Any] = []  # filled afterwards, since an alias may refer to itself
        head = (
            value.__name__,
            ", ".join(parameter.__name__ for parameter in parameters),
            box,
        )
        return _new_alias, head, (box, aliased(value)), None, None, _fill_alias
    if is_dispatcher(value):
        args = (value.__wrapped__,)
        cases = dict(value.registry)
        return functools.singledispatch, args, cases, None, None, _register_cases
    return _with_lru_cache, (value.__wrapped__, value.cache_parameters())


# The receiving side.


def _new_alias(name: str, parameters: str, box: list[Any]) -> Any:
    names = {"__name__": "__main__", "_box": box}
    head = f"{name}[{parameters}]" if parameters else name
    exec(f"type {head} = _box[0]", names)  # only this form is lazy
    return names[name]


def _fill_alias(alias: Any, state: tuple[list[Any], Any]) -> None:
    own = {param.__name__: param for param in alias.__type_params__}
    state[0].append(substituted(state[1], own))


def _load(
    sender: str,
    sources: dict[str, Source],
    lines: dict[str, list[str]],
    submodules: list[str],
    data: bytes,
) -> Any:
    if sender == _PROCESS_ID:
        return pickle.loads(data)
    modules.IMPORTER.add(sources)
    modules.cache_source_lines(lines)
    file = io.BytesIO(data)
    unpickler = pickle.Unpickler(file)
    value = unpickler.load()
    while file.tell() < len(data):
        unpickler.load()
    for name in submodules:
        importlib.import_module(name)
    return value


def _with_filename(code: CodeType, file: str) -> CodeType:
    return code.replace(co_filename=file)


def _new_module(name: str, package: str | None, file: str | None) -> ModuleType:
    module = ModuleType(name)
    module.__package__ = package
    module.__file__ = file
    return module


def _register_module(module: ModuleType) -> ModuleType:
    sys.modules.setdefault(module.__name__, module)  # for imports inside functions
    return module


def _provide_display() -> None:
    def display(*values: object, **_: object) -> None:
        sys.stdout.writelines(f"{value!r}\n" for value in values)

    vars(builtins).setdefault("display", display)


def _with_lru_cache(function: Callable[..., Any], parameters: dict[str, Any]) -> Any:
    return functools.lru_cache(**parameters)(function)


def _register_cases(dispatcher: Any, cases: dict[type, Callable[..., Any]]) -> None:
    for kind, function in cases.items():
        dispatcher.register(kind, function)
