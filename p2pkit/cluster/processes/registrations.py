"""Top-level calls that make a class of the user's known to a library.

Examples are ``bind_layers(UDP, Probe)`` and ``Sequence.register(Log)``. Their effect is
inside the library, which is not copied, so another process repeats them.
"""

import ast
import pickle
import sys
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from types import CodeType, ModuleType
from typing import Any, NamedTuple

from p2pkit.cluster.processes import statements
from p2pkit.cluster.processes.statements import Statements
from p2pkit.core._sources import source_of
from p2pkit.core._user_code import is_user_module, variables_of


class Registration(NamedTuple):
    """One such call."""

    module: str
    statement: ast.stmt
    library: str  # the package that is called
    classes: list[type]  # the user's, among the arguments

    def is_needed(self, classes: Collection[type], libraries: Collection[str]) -> bool:
        """Return whether code that has these classes and libraries may notice it."""
        is_standard = self.library in sys.stdlib_module_names
        is_used = self.library in libraries and not is_standard
        return is_used or any(kind in classes for kind in self.classes)

    def to_run(self) -> Statements:
        """Return the call; raises `pickle.PicklingError` if another may have run."""
        if source_of(self.module) is None:
            reason = (
                f"{ast.unparse(self.statement)} must run there too, but the file of "
                f"{self.module} has changed since it was imported. Call "
                f"importlib.reload({self.module}), or restart the kernel"
            )
            raise pickle.PicklingError(reason)
        return Statements(self.module, [self.statement])


def find_all() -> Iterator[Registration]:
    """Yield the registrations of the user's modules, in the order of their imports."""
    for module in filter(is_user_module, list(sys.modules)):
        yield from _find(module)


def _find(module: str) -> Iterator[Registration]:
    scope = variables_of(module)
    body = statements.top_level(module)
    if source_of(module) is None:  # then the present file shows what to refuse
        with suppress(OSError):
            body = statements.parse(Path(scope["__file__"]).read_bytes())
    for statement in body:
        match statement:
            case ast.Expr(ast.Call(function, arguments)):
                values = (_value_of(argument, scope) for argument in arguments)
                classes = list(filter(_is_user_class, values))
                library = _library_of(statements.root_of(function), body)
                if classes and library:
                    yield Registration(module, statement, library, classes)


def _value_of(expression: ast.expr, scope: dict[str, Any]) -> Any:
    """Return the value of a name such as ``Probe`` or ``layers.Probe``, else None."""
    match expression:
        case ast.Name(name):
            return scope.get(name)
        case ast.Attribute(outer, name):
            owner = _value_of(outer, scope)
            if isinstance(owner, ModuleType | type):
                return vars(owner).get(name)
    return None


def _is_user_class(value: Any) -> bool:
    return issubclass(type(value), type) and is_user_module(value.__module__)


def _library_of(name: str, body: list[ast.stmt]) -> str:
    """Return the library, other than p2pkit, from which a module imports a name."""
    origin = ""
    for node in (node for statement in body for node in statements.walk(statement)):
        match node:
            case ast.Import(aliases):
                for alias in aliases:
                    if name == (alias.asname or alias.name.partition(".")[0]):
                        origin = alias.name
            case ast.ImportFrom(str(module), aliases, 0):
                names = {alias.asname or alias.name for alias in aliases}
                if name in (variables_of(module) if "*" in names else names):
                    origin = module
    package = origin.partition(".")[0]
    return "" if package == "p2pkit" or is_user_module(origin) else package


# The receiving side.

_done: set[tuple[ModuleType, CodeType]] = set()


def repeat(
    module: ModuleType, source: bytes, code: CodeType, inputs: dict[str, Any]
) -> None:
    """Run a registration, unless this process has done so."""
    if (module, code) not in _done:
        _done.add((module, code))
        statements.run(module, source, code, inputs)
