"""Which variables of the user's modules the functions in a pickle may read."""

import sys
from collections import defaultdict
from types import FunctionType, ModuleType
from typing import Any

from p2pkit.introspection.user_code import is_user_module
from p2pkit.pickling import modules
from p2pkit.pickling.unpickling import Call

SKIPPED_GLOBALS = ("__builtins__", "__spec__", "__loader__", "__path__")

_LOOKUPS = frozenset({
    "getattr", "hasattr", "attrgetter", "methodcaller", "getmembers", "vars", "dir",
    "__dict__",
})  # fmt: skip
"""Code with one of these names may read any variable of a module that it refers to."""

SCOPE_LOOKUPS = frozenset({"globals", "eval", "exec", "get_type_hints", "modules"})
"""Code with one of these may read any variable of its own module, or of a class's."""

CLASS_LOOKUPS = frozenset({"pickle", "joblib", "read_pickle", "__subclasses__"})
"""Code with one of these may need a class that it does not name, as to unpickle it."""

IMPORTS = frozenset({"import_module", "__import__"})
"""Code with one of these imports modules by their names."""


class ModuleUses:
    """What the code of one pickle uses of each module.

    `globals_ref` is cloudpickle's table of the namespaces that functions get. Without
    `copies_modules`, as in a reply, only the code of cells goes by value.
    """

    def __init__(self, globals_ref: dict[int, Any], *, copies_modules: bool) -> None:
        self._globals_ref = globals_ref
        self._copies_modules = copies_modules
        self.names: set[str] = set()  # the globals and attributes that functions use
        self.libraries: set[str] = set()  # modules whose code goes by name
        # The user's modules, by name
        self.copies: dict[str, Call] = {}
        self.needed: defaultdict[str, set[str]] = defaultdict(set)  # their variables
        self.referred: set[str] = set()  # code has them as objects
        self._whole: set[str] = set()  # code may read any of their variables

    def is_copied(self, name: str) -> bool:
        """Return whether a module's code is pickled by value."""
        if name == "__main__" or name in self.copies:
            return True
        if not self._copies_modules or name in self.libraries:
            return False
        if not is_user_module(name):
            self.libraries.add(name)
        return name not in self.libraries

    def copy_of(self, name: str) -> Call:
        """Return the receiver's copy of a module, whose functions share its globals."""
        if name not in self.copies:
            scope = vars(sys.modules[name])
            header = {key: scope.get(key) for key in ("__package__", "__file__")}
            if "__path__" in scope:
                header["__path__"] = list(scope["__path__"])
            package = name.rpartition(".")[0]
            is_in_own = package and self.is_copied(package)
            parent = self.copy_of(package) if is_in_own else None
            copy = Call(modules.module_copy, modules.process_id(), name, header, parent)
            self.copies[name] = copy
            self._globals_ref[id(scope)] = Call(vars, copy)
        return self.copies[name]

    def scope_of(self, value: Any) -> str:
        """Return the user's module that holds a function's globals, if one does."""
        if not isinstance(value, FunctionType):
            return ""
        name = str(value.__globals__.get("__name__"))
        current = getattr(sys.modules.get(name), "__dict__", None)
        if name == "__main__" or current is not value.__globals__:
            return ""
        if not self.is_copied(name):
            return ""
        self.copy_of(name)
        return name

    def note(self, function: FunctionType, names: set[str]) -> None:
        """Note a function's `names`, and the modules that it has or imports."""
        self.names |= names
        if not self._copies_modules:
            return
        imported = modules.imported_by(function)
        scope = function.__globals__
        used = [scope[name] for name in sorted(names & scope.keys())]
        for value in *used, *map(sys.modules.get, imported):
            self._note_attributes(value, names)
        whole = modules.imported_by_files(imported) if imported else set()
        if names & IMPORTS:
            whole.update(modules.named_by(function))
        for name in sorted(whole - {"__main__"}):
            if name in sys.modules and self.is_copied(name):
                self.copy_of(name)
                self._whole.add(name)

    def _note_attributes(self, module: Any, names: set[str]) -> None:
        if type(module) is not ModuleType or module.__name__ == "__main__":
            return
        name = module.__name__
        if sys.modules.get(name) is module and self.is_copied(name):
            self.copy_of(name)
            self.referred.add(name)
            self.needed[name] |= names & vars(module).keys()
            for inner in sorted(names & vars(module).keys()):
                self._note_attributes(vars(module)[inner], names - {inner})

    def wanted(self, module: str, *, with_optional: bool) -> dict[str, Any]:
        """Return the variables of a module that code needs, or may need."""
        scope = vars(sys.modules[module])
        names = set(self.needed[module])
        if with_optional:
            if module in self.referred:  # code may pass it around
                names |= self.names & scope.keys() | {"__getattr__", "__doc__"}
            if self._may_read_all(module):
                names.update(scope)
            if self.names & CLASS_LOOKUPS:
                names.update(modules.classes_of(module))
        names.difference_update(SKIPPED_GLOBALS)
        return {name: value for name, value in scope.items() if name in names}

    def _may_read_all(self, module: str) -> bool:
        if self.needed[module] and self.names & SCOPE_LOOKUPS:
            return True
        if module in self.referred and self.names & _LOOKUPS:
            return True
        return module in self._whole

    def submodules(self, package: ModuleType) -> list[str]:
        """Return a library's submodules that code may reach as ``package.name``."""
        reached = []
        for name in sorted(self.names & vars(package).keys()):
            inner = sys.modules.get(f"{package.__name__}.{name}")
            if inner is not None and inner is vars(package)[name]:
                reached += [f"{package.__name__}.{name}", *self.submodules(inner)]
        return reached
