"""Top-level statements of the user's modules, which run again in a module's copy."""

import __future__

import ast
from collections.abc import Iterator, Sequence
from functools import lru_cache
from types import CodeType, ModuleType
from typing import Any, NamedTuple

from p2pkit.introspection import sources
from p2pkit.introspection.user_code import variables_of


class Statements(NamedTuple):
    """Some top-level statements of a module."""

    module: str
    body: Sequence[ast.stmt]

    def compile(self) -> CodeType:
        """Return their code, with the module's file name and line numbers."""
        scope = variables_of(self.module)
        is_lazy = scope.get("annotations") is __future__.annotations
        flags = __future__.annotations.compiler_flag if is_lazy else 0
        tree = ast.Module(list(self.body), [])
        file = scope["__file__"]
        code: CodeType = compile(tree, file, "exec", flags, dont_inherit=True)
        return code

    def inputs(self) -> dict[str, Any]:
        """Return the module's variables that they read and do not bind."""
        names = set[str]().union(*map(read_by, self.body))
        names = names.difference(*map(bound_by, self.body))
        scope = variables_of(self.module)
        return {name: scope[name] for name in sorted(names & scope.keys())}

    def read_later(self) -> set[str]:
        """Return the names that the functions which they define read when called."""
        nodes = (node for statement in self.body for node in ast.walk(statement))
        kinds = ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda
        functions = (node for node in nodes if isinstance(node, kinds))
        parts = (part for function in functions for part in ast.walk(function))
        return {part.id for part in parts if isinstance(part, ast.Name)}


def top_level(module: str) -> list[ast.stmt]:
    """Return the statements that a module has run; none if its source is lost."""
    return parse(sources.source_of(module) or b"")


@lru_cache(maxsize=64)
def parse(source: bytes) -> list[ast.stmt]:
    """Return the statements of a file; none if a reload has failed on its syntax."""
    try:
        return ast.parse(source).body
    except SyntaxError, ValueError:
        return []


def walk(node: ast.AST) -> Iterator[ast.AST]:
    """Yield the nodes that run with a statement, so not the bodies of functions."""
    yield node
    is_function = isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
    for child in ast.iter_child_nodes(node):
        if not (is_function and isinstance(child, ast.stmt)):
            yield from walk(child)


def read_by(statement: ast.stmt) -> set[str]:
    """Return the names that a statement reads."""
    names = (node for node in walk(statement) if isinstance(node, ast.Name))
    return {name.id for name in names if isinstance(name.ctx, ast.Load)}


def bound_by(node: ast.AST) -> set[str]:
    """Return the module's variables that a statement binds, other than by import."""
    match node:
        case ast.ClassDef(name) | ast.FunctionDef(name) | ast.AsyncFunctionDef(name):
            return {name}
        case ast.Name(name, ast.Store()):
            return {name}
        case ast.comprehension() | ast.Lambda():
            return set()
    return set[str]().union(*map(bound_by, ast.iter_child_nodes(node)))


def root_of(expression: ast.expr) -> str:
    """Return ``a`` for ``a.b[0].c``, or "" if the expression begins with no name."""
    while isinstance(expression, ast.Attribute | ast.Subscript):
        expression = expression.value
    return expression.id if isinstance(expression, ast.Name) else ""


# The receiving side.


def run(
    module: ModuleType, source: bytes, code: CodeType, inputs: dict[str, Any]
) -> dict[str, Any]:
    """Run statements in a module's copy; return its variables as they leave them.

    Variables that the copy had before keep their values, which are the sender's.
    """
    scope = vars(module)
    sources.remember(module.__name__, code.co_filename, source)  # to pass it on
    scope.update(inputs)
    before = dict(scope)
    exec(code, scope)
    after = dict(scope)
    scope.update(before)
    return after
