"""Top-level calls that make a class or function of the user's known to a library.

Examples are ``bind_layers(UDP, Probe)`` and ``Sequence.register(Log)``. Their effect is
inside the library, which is not copied, so another process repeats them.
"""

import ast
import pickle
import sys
import traceback
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from types import CodeType, FunctionType, ModuleType
from typing import Any, NamedTuple

from p2pkit.core import ClusterError
from p2pkit.introspection.sources import source_of
from p2pkit.introspection.user_code import is_user_module, variables_of
from p2pkit.pickling import statements
from p2pkit.pickling.statements import Statements

_REGISTERING_VERBS = "register", "add_", "bind", "pickle"


class Registration(NamedTuple):
    """One such call, or a loop of them."""

    module: str
    body: list[ast.stmt]  # it is the last; the others compute its arguments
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
                f"{ast.unparse(self.body[-1])} must run there too, but the file of "
                f"{self.module} has changed since it was imported. Call "
                f"importlib.reload({self.module}), or restart the kernel"
            )
            raise pickle.PicklingError(reason)
        return Statements(self.module, self.body)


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
    for index, statement in enumerate(body):
        calls = _calls_in(statement)
        values = [_value_of(x, scope) for call in calls for x in call.args]
        classes = [x for x in values if _is_users(x, type)]
        if not _registers(calls, values):
            continue
        libraries = [_library_of(statements.root_of(x.func), body) for x in calls]
        if all(libraries):
            chosen = [*_computing(statement, body[:index]), statement]
            yield Registration(module, chosen, libraries[0], classes)


def _calls_in(statement: ast.stmt) -> list[ast.Call]:
    """Return the calls of a statement that is only a call, or a loop of calls."""
    match statement:
        case ast.Expr(ast.Call() as call):
            return [call]
        case ast.For(body=body, orelse=[]):
            parts = list(map(_calls_in, body))
            return [call for part in parts for call in part] if all(parts) else []
    return []


def _registers(calls: list[ast.Call], values: list[Any]) -> bool:
    """Return whether calls, with these arguments, give a library code to keep.

    Most calls that take a function compute something with it, and must not run again.
    """
    has_lambda = any(isinstance(x, ast.Lambda) for call in calls for x in call.args)
    if has_lambda or any(_is_users(value, FunctionType) for value in values):
        names = (ast.unparse(call.func).rpartition(".")[2] for call in calls)
        return all(name.startswith(_REGISTERING_VERBS) for name in names)
    return any(_is_users(value, type) for value in values)


def _computing(statement: ast.stmt, earlier: list[ast.stmt]) -> list[ast.stmt]:
    """Return the assignments of a statement's constants, which may have changed since.

    A variable that a call has computed is sent with its present value instead.
    """
    names = statements.read_by(statement)
    chosen = []
    for other in reversed(earlier):
        if bound := names & statements.bound_by(other):
            is_assignment = isinstance(
                other, ast.Assign | ast.AnnAssign | ast.AugAssign
            )
            has_call = any(isinstance(node, ast.Call) for node in ast.walk(other))
            if is_assignment and not has_call:
                chosen.append(other)
                names |= statements.read_by(other)
            if other not in chosen or not _reads_itself(other):
                names -= bound
    return chosen[::-1]


def _reads_itself(assignment: ast.stmt) -> bool:
    names = statements.read_by(assignment) & statements.bound_by(assignment)
    return bool(names) or isinstance(assignment, ast.AugAssign)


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


def _is_users(value: Any, kind: type) -> bool:
    return issubclass(type(value), kind) and is_user_module(value.__module__)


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
    classes: list[type],
    module: ModuleType,
    source: bytes,
    code: CodeType,
    inputs: dict[str, Any],
) -> None:
    """Run a registration, unless this process has done so.

    The copies of `classes` already have what it stores in them, and any later change.
    """
    if (module, code) in _done:
        return
    _done.add((module, code))
    copied = {kind: dict(vars(kind)) for kind in classes}
    try:
        statements.run(module, source, code, inputs)
    except Exception as error:  # the user's statement may raise anything
        frames = traceback.extract_tb(error.__traceback__)
        line = next(x for x in frames if x.filename == code.co_filename)
        reason = (
            f"other processes repeat line {line.lineno} of {module.__name__}, since it "
            f"passes your code to a library, and it raises {error!r} there. If they do "
            "not need it, put it in a function, and call that"
        )
        raise ClusterError(reason) from error
    for kind, attributes in copied.items():
        for name, value in attributes.items():
            if vars(kind).get(name) is not value:
                setattr(kind, name, value)
