"""Pickle values together with the code that another process needs to load them.

Builds on cloudpickle. The user's code goes by value: `modules` copies modules,
`classes` rebuilds classes, and `patches` repeats assignments into libraries. An object
that an installed module holds goes by its name there.

A function of a cell takes along only the globals that its code names, so ``eval`` and
``globals()`` do not find the others.
"""

import builtins
import functools
import io
import linecache
import operator
import os
import pickle
import pkgutil
import sys
import threading
import typing
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from types import CodeType, FunctionType, ModuleType
from typing import Any

import cloudpickle  # type: ignore[import-untyped]  # ships no types

from p2pkit.cluster.processes import classes, modules, patches, resources, unpickling
from p2pkit.cluster.processes.wrappers import (
    HINT_REDUCERS,
    WRAPPER_TYPES,
    is_dispatcher,
    reduce_wrapper,
)
from p2pkit.core import Id
from p2pkit.core._inspect import get_annotations
from p2pkit.core.task_methods import nested_code
from p2pkit.observe import _library_objects
from p2pkit.observe._library_objects import is_global
from p2pkit.observe.values import ATOMIC_TYPES, pickled, struct_reducer
from p2pkit.protocols.registry import package_of

unpack = pickle.loads

_CODE_TYPES = type, FunctionType, ModuleType, *WRAPPER_TYPES
SKIPPED_GLOBALS = ("__builtins__", "__spec__", "__loader__", "__path__")
_GLOBAL_GENERATORS = {"random": "_inst", "numpy.random.mtrand": "_rand"}
_GENERATOR_TYPES = {"random": "Random", "numpy.random": "BitGenerator"}
_SCALAR_TYPES = ATOMIC_TYPES | {Id}
_registry_lock = threading.RLock()

MAX_NESTED_FUNCTIONS = 60
"""After this many functions, the code that a module's function calls is pickled later,
not inside it, since pickle's recursion is limited."""

_LOOKUPS = frozenset({
    "getattr", "hasattr", "attrgetter", "methodcaller", "getmembers", "vars", "dir",
    "__dict__",
})  # fmt: skip
"""Code with one of these names may read any variable of a module that it refers to."""

_SCOPE_LOOKUPS = frozenset({"globals", "eval", "exec", "get_type_hints", "modules"})
"""Code with one of these may read any variable of its own module, or of a class's."""

CLASS_LOOKUPS = frozenset({"pickle", "joblib", "read_pickle", "__subclasses__"})
"""Code with one of these may need a class that it does not name, as to unpickle it."""

_IMPORTS = frozenset({"import_module", "__import__"})
"""Code with one of these imports modules by their names."""


class Packer:
    """Pickles values for one group of processes, such as the hosts of a cluster.

    They get the patches of the libraries that the first value uses. Processes that run
    whole programs are `for_workers`: they also get the user's code in any other
    library, and the constants of all of p2pkit.
    """

    def __init__(self, *, for_workers: bool = False) -> None:
        self.for_workers = for_workers
        self.is_set_up = False
        self.is_thorough = False  # whether to try each optional variable with its code
        # What every receiver has: classes, and variables by module and name
        self.classes: set[type] = set()
        self.variables: set[tuple[str, str]] = set()
        self._sent: set[type] = set()  # kept alive, because replies refer to them
        self._class_pickles: dict[type, bytes] = {}

    def pack(self, value: Any, *, first: bool = False) -> bytes:
        """Return a pickle of `value` for `unpack`.

        `first`: the value is code and settings. Every receiver loads the earliest such
        pickle before any other, so later ones omit its content. Raises
        `pickle.PicklingError`, or what the value's own code raises.
        """
        if _is_plain(value):
            return pickle.dumps(value)
        pickler = Pickler(self, is_setup=first, is_argument=not first)
        try:
            data = pickler.pack(value)
        except Exception as error:
            if pickler.is_optional and not self.is_thorough:
                self.is_thorough = True
                return self.pack(value, first=first)
            if culprit := pickler.culprit():
                raise pickle.PicklingError(culprit) from error
            raise
        self._sent |= pickler.classes | pickler.spare_classes
        if first and not self.is_set_up:
            self.is_set_up = True
            self.classes = pickler.classes
            self.variables = pickler.variables
        return data

    def reduce_argument_class(self, kind: type) -> classes.ReduceTuple:
        """Reduce the class of a call's argument; only the first call pickles it."""
        if kind not in self._class_pickles:
            pickler = Pickler(self)
            self._class_pickles[kind] = pickler.pack(kind)
            self._sent |= pickler.classes | pickler.spare_classes
        return unpickling.load_class, (
            classes.token_of(kind),
            self._class_pickles[kind],
        )


def pack(value: Any) -> bytes:
    """Return a self-contained pickle of a value."""
    return Packer().pack(value, first=True)


def pack_for_parent(value: Any) -> bytes:
    """Pickle a value for the process that this one has received its code from."""
    if _is_plain(value):
        return pickle.dumps(value)
    if not classes.received_from_cells:  # others go by name, which is faster
        # It fails for a lambda or a local class, which must go by value.
        with suppress(pickle.PicklingError, AttributeError, TypeError):
            return pickled(value)
    return Pickler(None).pack(value)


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
    """Pickles one value. Without `packer` it is a reply, which carries no modules.

    With `is_setup` the value is code and settings, which all nodes of a process share.
    With `is_argument` it is one of many, whose classes repeat.
    """

    def __init__(
        self,
        packer: Packer | None,
        *,
        is_setup: bool = False,
        is_argument: bool = False,
    ) -> None:
        self._file = io.BytesIO()
        super().__init__(self._file)
        self._packer = packer
        self._is_setup = is_setup
        self._is_argument = is_argument
        self._instance_types: set[type] = set()
        self._ordinary_types: set[type] = set()  # their instances need no reducer
        self._copying: tuple[int, ...] = ()  # the libraries' objects that this is in
        self._copies: dict[int, _Copy] = {}  # one each, so that a cycle ends
        self._globals: set[tuple[int, str]] = set()  # of functions, by namespace
        self.classes: set[type] = set()  # pickled by value
        self.spare_classes: set[type] = set()  # in copies that may never be loaded
        self.variables: set[tuple[str, str]] = set()  # of the user's modules
        self._functions: list[FunctionType] = []  # pickled by value
        self._names: set[str] = set()  # the globals and attributes that those use
        self._generators: list[Any] = []  # random generators that were copied
        self._packages: list[ModuleType] = []  # libraries that the value refers to
        self._homes: set[str] = set()  # libraries whose code it uses
        self._patches: list[patches.Patch] = []
        # The user's modules, by name: their copies, the variables that code needs,
        # those that code refers to as objects, and those of which it may read anything
        self._module_copies: dict[str, Call] = {}
        self._needed: defaultdict[str, set[str]] = defaultdict(set)
        self._referred: set[str] = set()
        self._whole: set[str] = set()
        self._max_nested = MAX_NESTED_FUNCTIONS
        self._left_out: set[int] = set()  # ids of the values that `NotCopied` replaces
        self.is_optional = False  # whether code may not need what is being pickled
        self._lines: dict[str, list[str]] = {}
        self._pending: list[Any] = []  # to be loaded after the value

    def pack(self, value: Any) -> bytes:
        """Return the pickle of a value and its dependencies."""
        self._pending.append(value)
        self._dump_pending()
        constants = b""
        if self._is_setup and self._packer and not self._packer.is_set_up:
            constants = self._dump_patches(self._packer.for_workers)
        if self._is_setup and self._generators:
            self.dump(
                functools.partial(unpickling.note_generators, list(self._generators))
            )
        self.is_optional = True
        self._dump_pending()
        if self._names & _IMPORTS and self._packer:
            loaded = filter(modules.is_user_module, list(sys.modules))
            self.dump(functools.partial(modules.refuse_files, list(loaded)))
        if self._module_copies:  # one may be imported, though it needs no variable
            self.dump(list(self._module_copies.values()))
        wanted = [
            name for package in self._packages for name in self._submodules(package)
        ]
        data = self._file.getvalue()
        if not (self._is_setup or self._functions or self._module_copies):
            return data
        parts = self._lines, constants, wanted, data
        return pickle.dumps(
            Call(unpickling.load, modules.process_id(), self._is_setup, *parts)
        )

    def _dump_pending(self) -> None:
        """Pickle what is pending, and the variables of modules that it needs."""
        while self._pending or self._queue_variables():
            self._max_nested = len(self._functions) + MAX_NESTED_FUNCTIONS
            self.dump(self._pending.pop())

    def _queue_variables(self) -> bool:
        """Queue the variables that are still missing; return whether there are any."""
        if self._names & _SCOPE_LOOKUPS:
            self._whole.update(name for name in self._needed if self._needed[name])
        if self._names & _LOOKUPS:
            self._whole |= self._referred
        for name, copy in list(self._module_copies.items()):
            if variables := self._unsent_variables(name):
                self._pending.append(Call(modules.set_variables, copy, variables))
        return bool(self._pending)

    def _unsent_variables(self, module: str) -> dict[str, Any]:
        scope = vars(sys.modules[module])
        names = set(self._needed[module])
        if module in self._referred and self.is_optional:  # code may pass it around
            names |= self._names & scope.keys() | {"__getattr__", "__doc__"}
        if module in self._whole and self.is_optional:
            names.update(scope)
        if self._names & CLASS_LOOKUPS and self.is_optional:
            names.update(modules.classes_of(module))
        names.difference_update(SKIPPED_GLOBALS)
        return self._take(module, {k: v for k, v in scope.items() if k in names})

    def _take(self, module: str, variables: dict[str, Any]) -> dict[str, Any]:
        """Return those variables of a module that are not sent yet, to send them."""
        assert self._packer is not None
        taken = {}
        for name, value in variables.items():
            place = module, name
            if place in self.variables or place in self._packer.variables:
                continue
            self.variables.add(place)
            problem = self.is_optional and _problem(
                f"{module}.{name}", value, with_code=self._packer.is_thorough
            )
            taken[name] = modules.NotCopied(problem) if problem else value
            if problem:
                self._left_out.add(id(value))
        return taken

    def _dump_patches(self, for_workers: bool) -> bytes:
        """Pickle the user's code in libraries; return the constants of those in use."""
        scanned = None if for_workers else self._library_packages(for_workers=False)
        self._patches = patches.code_patches(patches.libraries(scanned))
        if self._patches:
            self._pending.append(functools.partial(patches.assign, self._patches))
            self._dump_pending()
        return patches.pack_constants(self._library_packages(for_workers=for_workers))

    def _library_packages(self, *, for_workers: bool) -> set[str]:
        packages = {name.partition(".")[0] for name in self._homes}
        if for_workers:
            return patches.with_dependencies(packages | {"p2pkit"})
        protocols = filter(None, map(package_of, self._homes))
        return patches.with_dependencies(packages - {"p2pkit"} | {*protocols})

    def culprit(self) -> str:
        """Name the variable that cannot be pickled, if one is the cause."""
        suspects = []
        for module, owner, key, value in self._patches:
            name = ".".join(filter(None, [module, owner, key]))
            suspects.append((f"the patch of {name}", value))
        for function in self._functions:
            scope = function.__globals__
            home = scope.get("__name__")
            of_module = f" of the module {home}" if home in self._module_copies else ""
            for name in sorted(names_in(function) & scope.keys()):
                use = f"{function.__qualname__} uses the global variable {name!r}"
                suspects.append((use + of_module, scope[name]))
        for module, name in sorted(self.variables):
            suspects.append((f"{module}.{name}", vars(sys.modules[module]).get(name)))
        for kind in self.classes:
            prefix = f"{kind.__module__}.{kind.__qualname__}"
            for name, value in vars(kind).items():
                if not name.startswith(("__", "_abc_")):
                    suspects.append((f"{prefix}.{name}", value))
        problems = (
            _problem(name, value)
            for name, value in suspects
            if id(value) not in self._left_out
        )
        patched = ", ".join(sorted({module for module, *_ in self._patches}))
        last = patched and f"a patch of {patched} cannot be pickled"
        return next(filter(None, problems), last)

    def reducer_override(self, value: Any) -> Any:
        """Return how to rebuild `value`, or NotImplemented for default pickling."""
        if type(value) in self._ordinary_types:
            return NotImplemented
        if isinstance(value, ModuleType):
            return self._reduce_module(value)
        if isinstance(value, CodeType):
            # From 3.1.3 on, cloudpickle drops the file name, which tracebacks need.
            make, args = self.dispatch_table[CodeType](value)
            return unpickling.with_filename, (Call(make, *args), value.co_filename)
        if isinstance(value, functools.cached_property):
            state = {"attrname": value.attrname}
            return functools.cached_property, (value.func,), state
        if isinstance(value, typing.TypeVar) and self._by_value(value.__module__):
            with _by_value(sys.modules.get(value.__module__)):
                return self.dispatch_table[typing.TypeVar](value)
        if reduce_hint := HINT_REDUCERS.get(type(value)):
            return reduce_hint(value)
        if not isinstance(value, (type, FunctionType, *WRAPPER_TYPES)):
            return self._reduce_instance(value)
        return self._reduce_code(value)

    def _reduce_code(self, value: Any) -> Any:
        """Reduce a class, a function, or a wrapper of one."""
        known = classes.received if self._packer is None else self._packer.classes
        if isinstance(value, type) and value in known:
            return classes.reduce_received(value)
        home = getattr(value, "__module__", None) or "__main__"
        by_value = self._by_value(home)
        packer = self._packer if by_value and self._is_argument else None
        if packer and isinstance(value, type) and value in self._instance_types:
            return packer.reduce_argument_class(value)
        if isinstance(value, (type, FunctionType)) and not is_dispatcher(value):
            return self._reduce_definition(value, home if by_value else "")
        if by_value or not is_global(value):
            return reduce_wrapper(value)
        return NotImplemented

    def _reduce_instance(self, value: Any) -> Any:
        kind = type(value)
        self._instance_types.add(kind)
        if name := global_generator(value):
            return pkgutil.resolve_name, (name,)
        reduce_resource = resources.reducer_of(kind)
        if reduce_resource and (self._is_setup or self._module_copies):
            return reduce_resource(value)
        is_generator = any(
            isinstance(value, getattr(sys.modules.get(home), name, ()))
            for home, name in _GENERATOR_TYPES.items()
        )
        if is_generator:
            self._generators.append(value)
        reducer = struct_reducer(kind)
        if _library_objects.may_be_held(kind):
            if by_name := self._reduce_library_object(value):
                return by_name
        elif reducer is None and not is_generator and not reduce_resource:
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

    def _copy(self, value: Any) -> bytes | _Copy:
        """Return a copy of a module's object, for a receiver that has another."""
        if not isinstance(value, (type, FunctionType)):
            # In this pickle, so that it still shares its parts with other values
            return self._copies.setdefault(id(value), _Copy(value))
        pickler = Pickler(self._packer)
        pickler._copying = *self._copying, id(value)
        data = pickler.pack(value)
        self.spare_classes |= pickler.classes | pickler.spare_classes
        return data

    def _by_value(self, name: str) -> bool:
        """Return whether a module's code is pickled by value."""
        if name == "__main__" or name in self._module_copies:
            return True
        if self._packer is None or name in self._homes:
            return False
        if not modules.is_user_module(name):
            self._homes.add(name)
        return name not in self._homes

    def _reduce_definition(self, value: Any, forced: str) -> Any:
        module = sys.modules.get(forced) if forced != "__main__" else None
        if module is not None:
            self._module_copy(forced)
            if is_global(value):  # so that the receiver can pickle it by name
                self._needed[forced].add(value.__qualname__.partition(".")[0])
        scope = self._scope_of(value)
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
            self.classes.add(value)
            return classes.reduce_class(value, reduced)
        self._note_function(value)
        if scope:
            _, slots = reduced[2]
            used = slots["__globals__"]
            if len(self._functions) > self._max_nested and value.__name__[:2] != "__":
                later = {name for name in used if isinstance(used[name], _CODE_TYPES)}
                self._needed[scope] |= later
                used = {name: used[name] for name in used if name not in later}
            slots["__globals__"] = self._take(scope, used)
        return reduced

    def _scope_of(self, value: Any) -> str:
        """Return the user's module that holds a function's globals, if one does."""
        if not isinstance(value, FunctionType):
            return ""
        name = str(value.__globals__.get("__name__"))
        is_current = (
            getattr(sys.modules.get(name), "__dict__", None) is value.__globals__
        )
        if name == "__main__" or not is_current or not self._by_value(name):
            return ""
        self._module_copy(name)
        return name

    def _note_function(self, function: FunctionType) -> None:
        self._functions.append(function)
        names = names_in(function)
        self._names |= names
        if "display" in names and hasattr(builtins, "display"):  # IPython's
            self._pending.append(Call(unpickling.provide_display))
        file = function.__code__.co_filename
        if file not in self._lines and (self._is_setup or not os.path.isfile(file)):
            self._lines[file] = linecache.getlines(file)  # another machine lacks them
        if self._packer is not None:
            self._note_modules(function, names)
        if self._is_setup:
            self._share_collections(function, names)

    def _note_modules(self, function: FunctionType, names: set[str]) -> None:
        """Note what a function reads from the modules that it has or imports."""
        imported = modules.imported_by(function)
        scope = function.__globals__
        used = [scope[name] for name in sorted(names & scope.keys())]
        for value in *used, *map(sys.modules.get, imported):
            self._note_attributes(value, names)
        whole = modules.imported_by_files(imported) if imported else set()
        if names & _IMPORTS:
            whole.update(modules.named_by(function))
        for name in sorted(whole - {"__main__"}):
            if name in sys.modules and self._by_value(name):
                self._module_copy(name)
                self._whole.add(name)

    def _note_attributes(self, module: Any, names: set[str]) -> None:
        if type(module) is not ModuleType or module.__name__ == "__main__":
            return
        name = module.__name__
        if sys.modules.get(name) is module and self._by_value(name):
            self._module_copy(name)
            self._referred.add(name)
            self._needed[name] |= names & vars(module).keys()
            for inner in sorted(names & vars(module).keys()):
                self._note_attributes(vars(module)[inner], names - {inner})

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
        self._referred.add(name)
        # Data is needed early, if loading calls a `__hash__`, say.
        early = {
            key: value
            for key, value in vars(module).items()
            if key in self._needed[name] and not isinstance(value, _CODE_TYPES)
        }
        return unpickling.identity, (self._module_copy(name),), self._take(name, early)

    def _module_copy(self, name: str) -> Call:
        """Return the receiver's copy of a module, whose functions share its globals."""
        if name not in self._module_copies:
            scope = vars(sys.modules[name])
            header = {key: scope.get(key) for key in ("__package__", "__file__")}
            if "__path__" in scope:
                header["__path__"] = list(scope["__path__"])
            package = name.rpartition(".")[0]
            is_in_own = package and self._by_value(package)
            parent = self._module_copy(package) if is_in_own else None
            copy = Call(modules.module_copy, modules.process_id(), name, header, parent)
            self._module_copies[name] = copy
            self.globals_ref[id(scope)] = Call(vars, copy)
        return self._module_copies[name]

    def _submodules(self, package: ModuleType) -> Iterator[str]:
        """Yield the submodules that functions may reach as ``package.name``."""
        for name in sorted(self._names & vars(package).keys()):
            inner = sys.modules.get(f"{package.__name__}.{name}")
            if inner is not None and inner is vars(package)[name]:
                yield f"{package.__name__}.{name}"
                yield from self._submodules(inner)


class _DataPickler(Pickler):
    """Pickles a value without the code that it refers to."""

    def persistent_id(self, value: Any) -> str | None:
        return "code" if isinstance(value, _CODE_TYPES) else None


def _problem(name: str, value: Any, *, with_code: bool = False) -> str:
    """Say why a variable cannot be pickled; empty if it can."""
    try:
        if with_code:
            Pickler(Packer(), is_setup=True).dump(value)
        elif not isinstance(value, (type, FunctionType)):
            _DataPickler(Packer(), is_setup=True).dump(value)
    except Exception as error:  # noqa: BLE001  # pickling may raise anything
        return f"{name}, a {type(value).__name__} that cannot be pickled ({error})"
    return ""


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
