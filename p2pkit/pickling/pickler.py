"""The subclass of cloudpickle's pickler, which chooses the reducer for each value.

A cell's function takes only the globals that it names, so ``eval`` finds no others.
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
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import Enum, auto
from importlib import import_module
from types import CodeType, FunctionType, ModuleType
from typing import Any

import cloudpickle  # type: ignore[import-untyped]  # ships no types

from p2pkit.core import Id
from p2pkit.introspection import library_objects
from p2pkit.introspection.library_objects import is_global
from p2pkit.introspection.named_values import names_in, resolve_lazy_imports
from p2pkit.introspection.sources import source_of
from p2pkit.introspection.type_hints import get_annotations
from p2pkit.introspection.user_code import is_user_module
from p2pkit.observe.values import ATOMIC_TYPES, struct_reducer
from p2pkit.pickling import (
    classes,
    interpreter,
    modules,
    patches,
    protobuf,
    random_state,
    reconstruction,
    registrations,
    resources,
    unpickling,
)
from p2pkit.pickling.statements import Statements
from p2pkit.pickling.unpickling import Call
from p2pkit.pickling.variables import IMPORTS, ModuleUses
from p2pkit.pickling.wrappers import (
    HINT_REDUCERS,
    WRAPPER_TYPES,
    is_dispatcher,
    reduce_wrapper,
)
from p2pkit.protocols.registry import package_of

_SENTINEL: Any = getattr(builtins, "sentinel", None)  # since Python 3.15
_CODE_TYPES = type, FunctionType, ModuleType, *WRAPPER_TYPES
_SCALAR_TYPES = ATOMIC_TYPES | {Id}
_registry_lock = threading.RLock()

MAX_NESTED_FUNCTIONS = 60
"""After this many functions, the code that a module's function calls is pickled later,
not inside it, since pickle's recursion is limited."""

REMEDY = (
    "Keep only what it is made from, such as bytes or a file's name, and create the "
    "object in the function that uses it, or in __init__"
)


class Purpose(Enum):
    """What a pickle is for, which decides what it takes along."""

    SETUP = auto()
    """Code and settings, which all nodes of a process share. The earliest carries the
    patches. Receivers load it before any other, so later pickles omit its content."""
    ARGUMENT = auto()
    """One of many values. Their classes repeat, so each is pickled only once."""
    NESTED = auto()
    """A class or function inside another pickle, which the receiver may not load."""
    REPLY = auto()
    """A value for the process that sent the code, so it carries no modules."""


@dataclass
class Receivers:
    """A group of processes: what each of them has, and how to send them more."""

    are_workers: bool = False
    """Hosts get the patches of the libraries that their setup uses. Workers run whole
    programs, so also get the user's code in any library, and p2pkit's constants."""
    checks_optional_code: bool = False
    """Whether to test an optional variable together with the code that it refers to.
    That is slow, so it begins only after a failure in the optional part."""
    is_set_up: bool = False
    classes: set[type] = field(default_factory=set)
    variables: set[tuple[str, str]] = field(default_factory=set)  # module and name
    sent: set[type] = field(default_factory=set)  # kept, since replies refer to them
    class_pickles: dict[type, bytes] = field(default_factory=dict)
    rebuilds: dict[int, reconstruction.Rebuild] = field(default_factory=dict)  # by id


def is_plain(value: Any, depth: int = 3) -> bool:
    """Return whether a value has only scalars, in at most `depth` nested containers."""
    kind = type(value)
    if kind not in (tuple, list, dict) or not depth:
        return kind in _SCALAR_TYPES
    for item in value.items() if kind is dict else value:
        if type(item) not in _SCALAR_TYPES and not is_plain(item, depth - 1):
            return False
    return True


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
    """Pickles one value with what it needs, then the optional part.

    That part has the variables that code may read without naming them, as through
    ``getattr``. One that cannot be pickled becomes a `modules.NotCopied`.
    """

    def __init__(self, purpose: Purpose, receivers: Receivers | None = None) -> None:
        self._file = io.BytesIO()
        super().__init__(self._file)
        self._receivers = receivers or Receivers()
        self._purpose = purpose
        self._instance_types: set[type] = set()
        self._ordinary_types: set[type] = set()  # their instances need no reducer
        self._copying: tuple[int, ...] = ()  # the libraries' objects that this is in
        self._copies: dict[int, _Copy] = {}  # one each, so that a cycle ends
        self._globals: set[tuple[int, str]] = set()  # of functions, by namespace
        self._generators: list[Any] = []  # random generators that were copied
        self._packages: list[ModuleType] = []  # libraries that the value refers to
        self._max_nested = MAX_NESTED_FUNCTIONS
        self._is_plain: dict[int, bool] = {}  # by the id of a module's variable
        self._lines: dict[str, list[str]] = {}
        self._pending: list[Any] = []  # to be loaded after the value
        copies_modules = purpose is not Purpose.REPLY
        self.uses = ModuleUses(self.globals_ref, copies_modules=copies_modules)
        self.classes: set[type] = set()  # pickled by value
        self.fallback_classes: set[type] = set()  # in nested pickles
        self.functions: list[FunctionType] = []  # pickled by value
        self.variables: set[tuple[str, str]] = set()  # of the user's modules
        self.patches: list[patches.Patch] = []
        self.left_out: set[int] = set()  # ids of the values that `NotCopied` replaces
        self.unseeded: list[Any] = []  # the random generators without a seed
        self.in_optional_part = False

    def pack(self, value: Any) -> bytes:
        """Return the pickle of a value and its dependencies."""
        self._dump_with_variables(value)
        is_setup = self._purpose is Purpose.SETUP
        is_reply = self._purpose is Purpose.REPLY
        is_first = is_setup and not self._receivers.is_set_up
        constants = self._dump_patches() if is_first else b""
        self.in_optional_part = True
        self._dump_with_variables()
        if is_first or (self.classes and not is_reply):
            self._dump_registrations()
        if is_first:
            self.dump(functools.partial(interpreter.adopt, interpreter.current()))
        if is_setup and self._generators:
            copied = list(self._generators)
            unseeded = random_state.without_seed(copied, self.uses.copies)
            self.dump(functools.partial(random_state.receive, copied, unseeded))
            self.unseeded = random_state.never_seeded(unseeded, self.uses.copies)
        if self.uses.names & IMPORTS and not is_reply:
            loaded = filter(is_user_module, list(sys.modules))
            self.dump(functools.partial(modules.refuse_files, list(loaded)))
        if self.uses.copies:  # one may be imported, though it needs no variable
            self.dump(list(self.uses.copies.values()))
        data = self._file.getvalue()
        if not (is_setup or self.functions or self.uses.copies):
            return data
        wanted = [name for x in self._packages for name in self.uses.submodules(x)]
        descriptors = protobuf.descriptors() if is_first else {}
        parts = self._lines, constants, descriptors, wanted, data
        sender = modules.process_id()
        return pickle.dumps(Call(unpickling.load, sender, is_setup, *parts))

    # What follows the value in the pickle.

    def _dump_with_variables(self, *values: Any) -> None:
        """Pickle values, what is pending, and the variables of modules they need."""
        self._pending += values
        while self._pending or self._queue_variables():
            self._max_nested = len(self.functions) + MAX_NESTED_FUNCTIONS
            self.dump(self._pending.pop())

    def _dump_patches(self) -> bytes:
        """Pickle the user's code in libraries; return the constants of those in use."""
        are_workers = self._receivers.are_workers
        scanned = None if are_workers else self._library_packages()
        self.patches = patches.code_patches(patches.libraries(scanned))
        if self.patches:
            self._dump_with_variables(functools.partial(patches.assign, self.patches))
        return patches.pack_constants(self._library_packages())

    def _library_packages(self) -> set[str]:
        packages = {name.partition(".")[0] for name in self.uses.libraries}
        if self._receivers.are_workers:
            return patches.with_dependencies(packages | {"p2pkit"})
        protocols = filter(None, map(package_of, self.uses.libraries))
        return patches.with_dependencies(packages - {"p2pkit"} | {*protocols})

    def _dump_registrations(self) -> None:
        packages = {name.partition(".")[0] for name in self.uses.libraries}
        for registration in registrations.find_all():
            if registration.is_needed(self.classes, packages):
                args = self._arguments_of_run(registration.to_run())
                step = functools.partial(
                    registrations.repeat, registration.classes, *args
                )
                self._dump_with_variables(step)

    # The variables of the user's modules.

    def _queue_variables(self) -> bool:
        """Queue the variables that are still missing; return whether there are any."""
        for name, copy in list(self.uses.copies.items()):
            wanted = self.uses.wanted(name, with_optional=self.in_optional_part)
            if variables := self._take(name, wanted):
                self._pending.append(Call(modules.set_variables, copy, variables))
        return bool(self._pending)

    def _take(self, module: str, variables: dict[str, Any]) -> dict[str, Any]:
        """Return those variables of a module that are not sent yet, to send them."""
        with_code = self._receivers.checks_optional_code
        taken = {}
        for name, value in variables.items():
            place = module, name
            if place in self.variables or place in self._receivers.variables:
                continue
            self.variables.add(place)
            if id(value) in self._receivers.rebuilds:
                # Later, when the classes that its statements use are whole
                late = {name: self._substitute(value)}
                copy = self.uses.copy_of(module)
                self._pending.append(Call(modules.set_variables, copy, late))
            elif self.in_optional_part and (
                cause := problem(value, with_code=with_code)
            ):
                reason = f"{describe(f'{module}.{name}', value, cause)}. {REMEDY}"
                taken[name] = modules.NotCopied(reason)
                self.left_out.add(id(value))
            else:
                taken[name] = value
        return taken

    def _repeated(self, module: str, used: dict[str, Any]) -> dict[str, Any]:
        """Return the variables to send again, since loading may call their user first.

        Only plain data and code: an instance would be hashed before its class is whole.
        """
        repeated = {}
        for name, value in used.items():
            key = id(value)
            if (module, name) not in self.variables or key in self.left_out:
                continue
            if key not in self._is_plain:
                self._is_plain[key] = is_plain(value)
            if self._is_plain[key] or isinstance(value, FunctionType | ModuleType):
                repeated[name] = value
        return repeated

    # What the receiver makes by running statements of a module.

    def _substitute(self, value: Any) -> Any:
        """Return what to pickle for a value: lists and dicts reach no reducer."""
        if id(value) in self._receivers.rebuilds and not isinstance(value, type):
            return Call(*self._rebuilding_call(value))
        return value

    def _rebuilding_call(self, value: Any) -> tuple[Any, ...]:
        rebuild = self._receivers.rebuilds[id(value)]
        args = self._arguments_of_run(rebuild.statements)
        copied = list(rebuild.copied)
        return reconstruction.run, rebuild.name, rebuild.state, copied, *args

    def _reduce_rebuilt(self, value: Any) -> classes.ReduceTuple:
        make, *args = self._rebuilding_call(value)
        if not isinstance(value, type):
            return make, tuple(args)
        self.classes.add(value)
        attributes = self._receivers.rebuilds[id(value)].copied
        return make, tuple(args), attributes, None, None, reconstruction.set_attributes

    def _arguments_of_run(self, chosen: Statements) -> tuple[Any, ...]:
        """Return the arguments of `statements.run`, and note what the code needs."""
        scope = vars(sys.modules[chosen.module])
        code = chosen.compile()
        copy = self.uses.copy_of(chosen.module)
        self._note_function(FunctionType(code, scope))
        self.uses.needed[chosen.module] |= chosen.read_later() & scope.keys()
        inputs = {name: self._substitute(x) for name, x in chosen.inputs().items()}
        return copy, source_of(chosen.module), code, inputs

    # Reducers.

    def reducer_override(self, value: Any) -> Any:
        """Return how to rebuild `value`, or NotImplemented for default pickling."""
        if self._receivers.rebuilds and id(value) in self._receivers.rebuilds:
            return self._reduce_rebuilt(value)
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
        if isinstance(value, typing.TypeVar) and self.uses.is_copied(value.__module__):
            with _by_value(sys.modules.get(value.__module__)):
                return self.dispatch_table[typing.TypeVar](value)
        if reduce_hint := HINT_REDUCERS.get(type(value)):
            return reduce_hint(value)
        if not isinstance(value, (type, FunctionType, *WRAPPER_TYPES)):
            return self._reduce_instance(value)
        if isinstance(value, type) and (reference := self._refer_to_class(value)):
            return reference
        return self._reduce_code(value)

    def _refer_to_class(self, kind: type) -> classes.ReduceTuple | None:
        """Reduce a class that the receiver has, or gets from another class."""
        if array := resources.reduce_array_type(kind):
            return array
        rebuilds = self._receivers.rebuilds
        if rebuilds and is_global(kind):
            outer, _, name = kind.__qualname__.rpartition(".")
            owner = getattr(sys.modules[kind.__module__], outer, None)
            if id(owner) in rebuilds and name not in rebuilds[id(owner)].copied:
                return getattr, (owner, name)
        is_reply = self._purpose is Purpose.REPLY
        if kind in (classes.received if is_reply else self._receivers.classes):
            return classes.reduce_received(kind)
        return None

    def _reduce_code(self, value: Any) -> Any:
        """Reduce a class, a function, or a wrapper of one."""
        home = getattr(value, "__module__", None) or "__main__"
        by_value = self.uses.is_copied(home)
        is_of_argument = isinstance(value, type) and value in self._instance_types
        if by_value and self._purpose is Purpose.ARGUMENT and is_of_argument:
            return self._reduce_argument_class(value)
        if isinstance(value, (type, FunctionType)) and not is_dispatcher(value):
            return self._reduce_definition(value, home if by_value else "")
        if by_value or not is_global(value):
            return reduce_wrapper(value)
        return NotImplemented

    def _reduce_argument_class(self, kind: type) -> classes.ReduceTuple:
        """Reduce the class of a call's argument; only the first call pickles it."""
        pickles = self._receivers.class_pickles
        if kind not in pickles:
            pickler = Pickler(Purpose.NESTED, self._receivers)
            try:
                pickles[kind] = pickler.pack(kind)
            except Exception:  # pickling may raise anything; its parts are suspects
                self.classes |= pickler.classes
                self.functions += pickler.functions
                raise
            self._receivers.sent |= pickler.classes | pickler.fallback_classes
        return unpickling.load_class, (classes.token_of(kind), pickles[kind])

    def _reduce_instance(self, value: Any) -> Any:
        kind = type(value)
        self._instance_types.add(kind)
        if name := random_state.global_name(value) or interpreter.stream_name(value):
            return pkgutil.resolve_name, (name,)
        if kind is _SENTINEL:
            return self._reduce_sentinel(value)
        reduce_resource = resources.reducer_of(kind)
        if reduce_resource and (self._purpose is Purpose.SETUP or self.uses.copies):
            return reduce_resource(value)
        is_generator = random_state.is_generator(value)
        if is_generator:
            self._generators.append(value)
        reducer = struct_reducer(kind)
        if library_objects.may_be_held(kind):
            if by_name := self._reduce_library_object(value):
                return by_name
        elif reducer is None and not is_generator and not reduce_resource:
            self._ordinary_types.add(kind)
        return reducer(value) if reducer else NotImplemented

    def _reduce_sentinel(self, value: Any) -> Any:
        """Reduce a library's sentinel to its name, and make the user's anew."""
        if is_global(value) and not self.uses.is_copied(value.__module__):
            return NotImplemented
        return functools.partial(_SENTINEL, repr=repr(value)), (value.__name__,)

    def _reduce_library_object(self, value: Any) -> classes.ReduceTuple | None:
        if self._copying:  # what a copy holds is copied, but keeps its class
            is_wanted = isinstance(value, type) and id(value) not in self._copying
        else:
            is_wanted = (
                self._purpose is Purpose.SETUP
                or isinstance(value, (type, FunctionType))
                or library_objects.is_sentinel(value)
            )
        if not is_wanted or type(value) in self.dispatch_table:
            return None
        return library_objects.reduce_by_name(value, self._copy)

    def _copy(self, value: Any) -> bytes | _Copy:
        """Return a copy of a module's object, for a receiver that has another."""
        if not isinstance(value, (type, FunctionType)):
            # In this pickle, so that it still shares its parts with other values
            return self._copies.setdefault(id(value), _Copy(value))
        purpose = Purpose.REPLY if self._purpose is Purpose.REPLY else Purpose.NESTED
        pickler = Pickler(purpose, self._receivers)
        pickler._copying = *self._copying, id(value)
        data = pickler.pack(value)
        self.fallback_classes |= pickler.classes | pickler.fallback_classes
        return data

    def _reduce_definition(self, value: Any, owner: str) -> Any:
        """Reduce a class or function; `owner` is its module, if that is copied."""
        module = sys.modules.get(owner) if owner != "__main__" else None
        if module is not None:
            self.uses.copy_of(owner)
            if is_global(value):  # so that the receiver can pickle it by name
                self.uses.needed[owner].add(value.__qualname__.partition(".")[0])
        if owner and isinstance(value, FunctionType):
            resolve_lazy_imports(value)
        scope = self.uses.scope_of(value)
        with _by_value(module):
            try:
                reduced = super().reducer_override(value)
            except Exception:  # cloudpickle evaluates a function's annotations
                if not isinstance(value, FunctionType) or not value.__annotate__:
                    raise
                with _readable_annotations(value):
                    reduced = super().reducer_override(value)
        if reduced is NotImplemented or len(reduced) < 6:
            return reduced  # by name, or a built-in type
        if not owner and (by_name := self._reduce_library_object(value)):
            return by_name
        if isinstance(value, type):
            self.classes.add(value)
            return classes.reduce_class(value, reduced)
        self._note_function(value)
        _, slots = reduced[2]
        slots["__globals__"] = self._globals_to_send(value, scope, slots["__globals__"])
        return reduced

    def _globals_to_send(
        self, function: FunctionType, module: str, used: dict[str, Any]
    ) -> dict[str, Any]:
        """Return those of the `used` globals that go with a function of a module."""
        if not module:
            return {name: self._substitute(value) for name, value in used.items()}
        is_deep = len(self.functions) > self._max_nested
        if is_deep and not function.__name__.startswith("__"):
            later = {name for name in used if isinstance(used[name], _CODE_TYPES)}
            self.uses.needed[module] |= later
            used = {name: used[name] for name in used if name not in later}
        return self._repeated(module, used) | self._take(module, used)

    def _note_function(self, function: FunctionType) -> None:
        self.functions.append(function)
        names = names_in(function)
        self.uses.note(function, names)
        if "display" in names and hasattr(builtins, "display"):  # IPython's
            self._pending.append(Call(unpickling.provide_display))
        file = function.__code__.co_filename
        is_setup = self._purpose is Purpose.SETUP
        if file not in self._lines and (is_setup or not os.path.isfile(file)):
            self._lines[file] = linecache.getlines(file)  # another machine lacks them
        if is_setup:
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
            if place := library_objects.find_collection(name, scope[name]):
                share = library_objects.share_collection
                self._pending.append(Call(share, function, name, *place))

    def _reduce_module(self, module: ModuleType) -> Any:
        name = module.__name__
        if name == "__main__" or sys.modules.get(name) is not module:
            return NotImplemented
        if not self.uses.is_copied(name):
            self._packages.append(module)
            is_plain_module = type(module) is ModuleType
            return NotImplemented if is_plain_module else (import_module, (name,))
        self.uses.referred.add(name)
        # Data is needed early, if loading calls a `__hash__`, say.
        early = {
            key: value
            for key, value in vars(module).items()
            if key in self.uses.needed[name] and not isinstance(value, _CODE_TYPES)
        }
        return unpickling.identity, (self.uses.copy_of(name),), self._take(name, early)


class _DataPickler(Pickler):
    """Pickles a value without the user's code that it refers to."""

    @functools.cached_property
    def code(self) -> list[Any]:
        """The classes, functions and modules that were left out."""
        return []

    def persistent_id(self, value: Any) -> int | None:
        if not isinstance(value, _CODE_TYPES):
            return None
        self.code.append(value)
        return len(self.code) - 1


class _DataUnpickler(pickle.Unpickler):
    """Loads what a `_DataPickler` of this process has written."""

    def __init__(self, pickler: _DataPickler) -> None:
        super().__init__(io.BytesIO(pickler._file.getvalue()))
        self._code = pickler.code

    def persistent_load(self, index: int) -> Any:
        return self._code[index]


def problem(value: Any, *, with_code: bool = False) -> str:
    """Say why a value cannot be pickled; return "" if it can."""
    pickler = Pickler if with_code else _DataPickler
    try:
        pickler(Purpose.SETUP).dump(value)
    except Exception as error:  # noqa: BLE001  # pickling may raise anything
        return str(error) or type(error).__name__
    return ""


def loading_problem(value: Any) -> str:
    """Say why the pickle of a value cannot be loaded; "" if it can, or has none."""
    if problem(value):
        return ""
    pickler = _DataPickler(Purpose.SETUP)
    try:
        pickler.dump(value)
        _DataUnpickler(pickler).load()
    except Exception as error:  # noqa: BLE001  # loading may raise anything
        return f"{type(error).__name__}: {error}"
    return ""


def describe(name: str, value: Any, cause: str) -> str:
    """Say that a variable cannot be pickled."""
    return f"{name}, a {type(value).__name__} that cannot be pickled ({cause})"


@contextmanager
def _readable_annotations(function: FunctionType) -> Iterator[None]:
    """Replace the annotations that cannot be evaluated by their text, for a while."""
    annotate = function.__annotate__
    function.__annotations__ = get_annotations(function)
    try:
        yield
    finally:
        function.__annotate__ = annotate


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
