"""Restores a class whose cell has since been edited and run again.

All cells share one namespace. So the methods of the older class would use the newer
cell's messages, helpers and constants, and an edit to those would be in both classes.

The older cell's definitions are run again in a copy of the namespace. A statement that
may have a side effect is not, so its name keeps the notebook's current value.
"""

import ast
import builtins
import dis
import linecache
from collections.abc import Iterable, Iterator
from contextlib import suppress
from types import ModuleType
from typing import Any

from msgspec import Struct

from p2pkit.introspection.functions import nested_code
from p2pkit.view.code.source import methods_of

_DEFINITIONS = ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef
_RESTORED = "__restored__"  # in the copy: the names that were defined again

_PURE_MODULES = (
    "p2pkit.core.",
    "p2pkit.introspection.",
    "msgspec.",
    "collections.",
    "dataclasses.",
    "enum.",
    "functools.",
    "math.",
    "re.",
    "_struct.",
    "typing.",
)
_PURE_BUILTINS = (
    bytes, classmethod, dict, float, frozenset, int, len, list, max, min, property,
    range, round, set, sorted, staticmethod, str, sum, tuple,
)  # fmt: skip


def as_defined(kind: type[Any]) -> type[Any]:
    """Return a replaced class, defined again in a namespace of its own.

    Any other class is returned as it is; so is one that its cells do not reproduce.
    """
    cells = _replaced_cells(kind)
    if not cells:
        return kind
    notebook = next(iter(cells.values()))
    namespace: dict[str, Any] = notebook | {
        base.__name__: base for base in (kind.Config, *kind.__mro__[1:])
    }
    namespace[_RESTORED] = set()
    with suppress(Exception):  # the cells may need names that are gone
        for cell in cells:
            _run_definitions(cell, namespace)
        twin: type[Any] = namespace[kind.__name__]
        # If a message's own cell has run again, that cell may contain further edits.
        uses_newer_cell = any(
            namespace.get(message.__name__)
            is notebook.get(message.__name__, message)
            is not message
            for message in getattr(kind.codec, "types", ())
        )
        is_new = kind.__name__ in namespace[_RESTORED]
        if is_new and _places(twin) == _places(kind) and not uses_newer_cell:
            for name, value in vars(kind).items():  # some were set after the definition
                if name not in vars(twin) or isinstance(value, (int, float, str)):
                    setattr(twin, name, value)
            return twin
    return kind


def shared_names(original: type[Any], edited: type[Any]) -> list[str]:
    """Return the notebook's helpers and values that both classes read as they are."""
    old = dict(_notebook_values(original))
    return [k for k, x in dict(_notebook_values(edited)).items() if old.get(k) is x]


def _notebook_values(kind: type[Any]) -> Iterator[tuple[str, Any]]:
    """Yield globals that methods read, except imports, classes and restored ones."""
    for method in methods_of(kind):
        namespace = method.__globals__
        if method.__code__.co_filename == namespace.get("__file__"):
            continue
        steps = (
            step
            for code in nested_code(method.__code__)
            for step in dis.get_instructions(code)
        )
        for name in (step.argval for step in steps if step.opname == "LOAD_GLOBAL"):
            value = namespace.get(name)
            is_imported = callable(value) and _module_of(value) != method.__module__
            if is_imported or isinstance(value, (type, ModuleType)) or value is None:
                continue
            if name not in namespace.get(_RESTORED, ()):
                yield name, value


def _replaced_cells(kind: type[Any]) -> dict[str, dict[str, Any]]:
    """Return the namespace of each cell with methods, if a class was replaced."""
    classes = {base.__name__: base for base in reversed(kind.__mro__)}
    cells = {}
    is_replaced = False
    for method in methods_of(kind):
        namespace = method.__globals__
        owner = method.__qualname__.partition(".")[0]
        cell = method.__code__.co_filename
        if cell != namespace.get("__file__") and owner in classes:
            cells[cell] = namespace
            is_replaced |= namespace.get(owner) is not classes[owner]
    return cells if is_replaced else {}


def _run_definitions(cell: str, namespace: dict[str, Any]) -> None:
    """Run a cell's imports and definitions, and the constants that these read."""
    body = ast.parse("".join(linecache.getlines(cell))).body
    constants = _constants(body)
    for statement in body:
        if isinstance(statement, _DEFINITIONS):
            names = {statement.name}
        elif statement in constants:
            names = _stored(statement)
        elif isinstance(statement, (ast.Import, ast.ImportFrom)):
            names = set()
        else:
            continue
        if all(_is_pure(callee, namespace) for callee in _called(statement)):
            # With postponed annotations, fields would get the newer cell's types.
            code = compile(ast.Module([statement], []), cell, "exec", dont_inherit=True)
            exec(code, namespace)
            namespace[_RESTORED] |= names


def _constants(body: list[ast.stmt]) -> list[ast.stmt]:
    """Return the assignments that definitions read, if nothing else changes them."""
    assignments = list(filter(_assigns_constant, body))
    definitions = [
        statement for statement in body if isinstance(statement, _DEFINITIONS)
    ]
    changed = {
        name
        for statement in body
        if statement not in assignments and statement not in definitions
        for name in _stored(statement) | _accessed(statement)
    }
    read = _names(definitions)
    constants = []
    for assignment in reversed(assignments):
        if _stored(assignment) & read and not _stored(assignment) & changed:
            constants.append(assignment)
            read |= _names([assignment])
    return constants


def _assigns_constant(statement: ast.stmt) -> bool:
    """Return whether it sets only names, and not to a collection that is yet empty."""
    match statement:
        case ast.Assign(targets=[target]) | ast.AnnAssign(target=target):
            match statement.value:
                case (
                    ast.List(elts=[])
                    | ast.Dict(keys=[])
                    | ast.Call(args=[], keywords=[])
                ):
                    return False
            return not _accessed(target)
    return False


def _called(node: ast.AST) -> Iterator[ast.expr]:
    """Yield the functions and decorators that running a statement calls."""
    if isinstance(node, ast.Call):
        yield node.func
    decorators = getattr(node, "decorator_list", [])
    yield from (
        decorator for decorator in decorators if not isinstance(decorator, ast.Call)
    )
    if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)):
        children = [node.args, *decorators]
    else:
        children = list(ast.iter_child_nodes(node))
    for child in children:
        yield from _called(child)


def _is_pure(function: ast.expr, namespace: dict[str, Any]) -> bool:
    """Return whether an expression names a function that only computes a value."""
    match function:
        case ast.Name(id=name):
            value = namespace.get(name, getattr(builtins, name, None))
        case ast.Attribute(attr="setter"):  # of a property
            return True
        case ast.Attribute(value=ast.Name(id=owner), attr=name) if isinstance(
            namespace.get(owner), ModuleType
        ):
            value = getattr(namespace[owner], name)
        case _:
            return False
    if isinstance(value, type) and issubclass(value, (Struct, tuple)):
        return True
    return value in _PURE_BUILTINS or f"{_module_of(value)}.".startswith(_PURE_MODULES)


def _module_of(value: Any) -> str | None:
    return getattr(value, "__module__", None)


def _names(trees: Iterable[ast.AST]) -> set[str]:
    nodes = (node for tree in trees for node in ast.walk(tree))
    return {node.id for node in nodes if isinstance(node, ast.Name)}


def _stored(tree: ast.AST) -> set[str]:
    names = (node for node in ast.walk(tree) if isinstance(node, ast.Name))
    return {name.id for name in names if isinstance(name.ctx, ast.Store)}


def _accessed(tree: ast.AST) -> set[str]:
    """Return the names whose attributes or items are used, as in ``table.add(1)``."""
    kinds = ast.Attribute, ast.Subscript
    return _names(node.value for node in ast.walk(tree) if isinstance(node, kinds))


def _places(kind: type[Any]) -> list[tuple[str, int]]:
    codes = (method.__code__ for method in methods_of(kind))
    return [(code.co_filename, code.co_firstlineno) for code in codes]
