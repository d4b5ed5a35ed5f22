"""Finds the statements that rebuild a value that cannot be pickled, and runs them."""

import ast
import pickle
import re
import sys
from collections.abc import Callable, Iterator
from types import CodeType, FunctionType, ModuleType
from typing import Any, NamedTuple

from p2pkit.core import ClusterError
from p2pkit.introspection.user_code import is_user_module, variables_of
from p2pkit.pickling import statements
from p2pkit.pickling.comparison import comparable_state
from p2pkit.pickling.statements import Statements

_WRITING_MODE = re.compile(r"[wax][bt+]*")


class Rebuild(NamedTuple):
    """How to rebuild a module's variable."""

    value: Any
    name: str
    statements: Statements
    state: list[Any] | None  # None if the sender has compared the result itself
    copied: dict[str, Any]  # the attributes of a class that can be pickled


def find(value: Any, can_copy: Callable[[Any], bool]) -> Rebuild | None:
    """Return how to rebuild a value, if a module's top level has made it.

    Raises `pickle.PicklingError` if the statements now make something else.
    """
    copied = {}
    if isinstance(value, type):
        copied = {k: v for k, v in own_attributes(value).items() if can_copy(v)}
        copied.pop("_fields_", None)  # ctypes takes them only once
    try:
        expected = _state_without(value, copied)
    except pickle.PicklingError:
        return None
    for module, name in _variables_holding(value):
        top = statements.top_level(module)
        binding = [x for x in top if name in statements.bound_by(x)]
        whole = Statements(
            module, [x for x in top if x in binding or _changes(x, name)]
        )
        if not binding or any(map(_writes_file, whole.body)):
            continue
        if isinstance(value, type) or _runs_user_code(whole):
            return Rebuild(value, name, whole, expected, copied)
        # A library's object may depend on its process, as on whether it has a terminal.
        verified = _verified_here(whole, binding, name, expected)
        return Rebuild(value, name, verified, None, {})
    return None


def own_attributes(kind: type) -> dict[str, Any]:
    """Return the attributes of a class, other than those that Python maintains."""
    fields = getattr(kind, "__struct_fields__", ())
    return {
        name: value
        for name, value in vars(kind).items()
        if isinstance(value, FunctionType) or not name.startswith(("__", "_abc_"))
        if name not in fields
    }


def _state_without(value: Any, copied: dict[str, Any]) -> list[Any]:
    if not isinstance(value, type):
        return comparable_state(value)
    attributes = own_attributes(value)
    return comparable_state(
        [attributes[name] for name in sorted(attributes.keys() - copied)]
    )


def _variables_holding(value: Any) -> Iterator[tuple[str, str]]:
    for module in filter(is_user_module, list(sys.modules)):
        for name, held in list(variables_of(module).items()):
            if held is value:
                yield module, name


def _changes(statement: ast.stmt, name: str) -> bool:
    """Return whether a statement sets a part of a variable, or calls a method of it."""
    if name not in statements.read_by(statement):
        return False
    aliases = {name}
    if isinstance(statement, ast.For):
        aliases |= statements.bound_by(statement.target)
    for node in statements.walk(statement):
        match node:
            case ast.Expr(ast.Call(part)) | ast.Assign([part, *_]):
                is_part = isinstance(part, ast.Attribute | ast.Subscript)
                if is_part and statements.root_of(part) in aliases:
                    return True
    return False


def _writes_file(statement: ast.stmt) -> bool:
    """Return whether a statement opens something with a mode such as ``"w"``."""
    for node in statements.walk(statement):
        if isinstance(node, ast.Call) and "open" in ast.unparse(node.func):
            arguments = [*node.args, *(keyword.value for keyword in node.keywords)]
            texts = [str(x.value) for x in arguments if isinstance(x, ast.Constant)]
            if any(map(_WRITING_MODE.fullmatch, texts)):
                return True
    return False


def _runs_user_code(chosen: Statements) -> bool:
    """Return whether statements may change the user's data, so must not run here."""
    for value in chosen.inputs().values():
        attribute = "__name__" if isinstance(value, ModuleType) else "__module__"
        module = str(getattr(value, attribute, ""))
        if module == "__main__" or is_user_module(module):
            return True
    return False


def _verified_here(
    whole: Statements, binding: list[ast.stmt], name: str, expected: list[Any]
) -> Statements:
    """Run statements on a copy of their globals; return the fewest that suffice."""
    reason = _differs(whole.module, name)
    for chosen in Statements(whole.module, binding), whole:
        scope = dict(variables_of(chosen.module))
        try:
            exec(chosen.compile(), scope)
            if comparable_state(scope[name]) == expected:
                return chosen
        except Exception as error:  # the user's statements may raise anything
            reason = _fails(whole.module, name, error)
            raise pickle.PicklingError(reason) from error
    raise pickle.PicklingError(reason)


def _fails(module: str, name: str, error: Exception) -> str:
    return (
        f"{module}.{name} cannot be pickled, and the statements that define it in "
        f"{module} now raise {type(error).__name__}: {error}. Make them work in any "
        "process, as with an absolute path, and reload the module"
    )


def _differs(module: str, name: str) -> str:
    return (
        f"{module}.{name} cannot be pickled, and the statements that define it in "
        f"{module} now make another value. If you have changed it, make that change in "
        "the file, and reload the module. Otherwise create it in the function that "
        "uses it, or in __init__"
    )


# The receiving side.

_made: dict[tuple[ModuleType, str], Any] = {}


def run(
    name: str,
    expected: list[Any] | None,
    copied: list[str],
    module: ModuleType,
    source: bytes,
    code: CodeType,
    inputs: dict[str, Any],
) -> Any:
    """Return the value that statements make; raise `ClusterError` if it is another."""
    if (module, name) not in _made:
        try:
            value = statements.run(module, source, code, inputs)[name]
            made = expected and _state_without(value, dict.fromkeys(copied))
        except Exception as error:  # the user's statements may raise anything
            raise ClusterError(_fails(module.__name__, name, error)) from error
        if made != expected:  # the user may have changed the value since its import
            raise ClusterError(_differs(module.__name__, name))
        _made[module, name] = value
    return _made[module, name]


def set_attributes(kind: type, attributes: dict[str, Any]) -> None:
    """Give a class that was rebuilt the sender's methods and constants."""
    for name, value in attributes.items():
        setattr(kind, name, value)
