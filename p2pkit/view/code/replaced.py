"""Restores a class whose cell has since been edited and run again.

All cells share one namespace. So the methods of the older class would use the newer
cell's messages, helpers and constants, and an edit to those would be in both classes.
"""

from __future__ import annotations

import ast
import linecache
from contextlib import suppress
from typing import Any

from p2pkit.view.code.source import methods_of

_DEFINITIONS = ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef


def as_defined(kind: type[Any]) -> type[Any]:
    """Return a replaced class, defined again in a namespace of its own.

    Any other class is returned as it is; so is one that its cells do not reproduce.
    """
    cells = _replaced_cells(kind)
    if not cells:
        return kind
    notebook = next(iter(cells.values()))
    namespace = notebook | {x.__name__: x for x in (kind.Config, *kind.__mro__[1:])}
    with suppress(Exception):  # the cells may need names that are gone
        for cell in cells:
            exec(compile(_definitions(cell), cell, "exec"), namespace)
        twin: type[Any] = namespace[kind.__name__]
        # A message from yet another cell that ran again may have come with more edits.
        uses_newer_cell = any(
            namespace.get(one.__name__) is notebook.get(one.__name__, one) is not one
            for one in getattr(kind.codec, "types", ())
        )
        if _places(twin) == _places(kind) and not uses_newer_cell:
            return twin
    return kind


def _replaced_cells(kind: type[Any]) -> dict[str, dict[str, Any]]:
    """Return the namespace of each cell with methods, if a class was replaced."""
    classes = {one.__name__: one for one in reversed(kind.__mro__)}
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


def _definitions(cell: str) -> ast.Module:
    """Return a cell's imports and definitions, and the constants that these read."""
    body = ast.parse("".join(linecache.getlines(cell))).body
    read = _names([one for one in body if isinstance(one, _DEFINITIONS)])
    constants = {name for name in read if name.lstrip("_")[:1].isupper()}

    def is_kept(statement: ast.stmt) -> bool:
        match statement:
            case ast.Assign(targets=[target]) | ast.AnnAssign(target=target):
                return bool(_names([target]) & constants)
        return isinstance(statement, (ast.Import, ast.ImportFrom, *_DEFINITIONS))

    return ast.Module(list(filter(is_kept, body)), [])


def _names(trees: list[Any]) -> set[str]:
    nodes = (node for tree in trees for node in ast.walk(tree))
    return {node.id for node in nodes if isinstance(node, ast.Name)}


def _places(kind: type[Any]) -> list[tuple[str, int]]:
    codes = (one.__code__ for one in methods_of(kind))
    return [(one.co_filename, one.co_firstlineno) for one in codes]
