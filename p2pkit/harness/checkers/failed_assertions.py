"""The source line of a failed assertion or an exception, and the values in it."""

import ast
import linecache
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from textwrap import dedent
from traceback import walk_tb
from types import FrameType, FunctionType
from typing import Any, NamedTuple

from p2pkit.core import Address, Record
from p2pkit.harness.support.node_state import stable_text, truncate
from p2pkit.introspection.user_code import is_user_file

MAX_VALUES = 12
"""Maximum number of values that are shown for one statement."""

MAX_VALUE_CHARS = 600
"""Maximum length of each value shown."""


class Failure(NamedTuple):
    """The statement that raised an exception."""

    place: str  # file, line and function
    source: str
    values: tuple[tuple[str, str], ...]  # expressions and local variables
    records: tuple[Record, ...]  # the emitted events that the statement is about

    def __str__(self) -> str:
        lines = [*self.source.splitlines(), *(f"  {a} = {b}" for a, b in self.values)]
        return "\n    ".join([f"{self.place}:", *lines])


def failure_of(error: BaseException, names: Mapping[Address, str]) -> Failure | None:
    """Describe the last statement of the user's own code in an error's traceback."""
    frames = walk_tb(error.__traceback__)
    own = [step for step in frames if is_user_file(step[0].f_code.co_filename)]
    if not own:
        return None
    frame, line = own[-1]
    file = frame.f_code.co_filename
    source, tree = _statement_at(tuple(linecache.getlines(file)), line)
    variables = dict(_variable_values(tree, frame))
    # locals, such as a loop variable, identify the case
    if isinstance(tree, ast.Assert):
        variables |= {
            name: value
            for name, value in frame.f_locals.items()
            if isinstance(value, (int, str, tuple)) and name.isidentifier()
        }
    records = tuple(value for value in variables.values() if isinstance(value, Record))
    texts = ((name, _text(value, names)) for name, value in variables.items())
    values = [named_text for named_text in texts if not named_text[1].startswith("<")][
        :MAX_VALUES
    ]
    place = f"{Path(file).name}, line {line}, in {frame.f_code.co_name}"
    return Failure(place, source, tuple(values), records)


def _text(value: Any, names: Mapping[Address, str]) -> str:
    # Its timestamp uses a different clock than the report
    if isinstance(value, Record):
        return f"{value.node} emitted {_text(value.event, names)}"
    return truncate(stable_text(value, names), MAX_VALUE_CHARS)


@lru_cache(maxsize=16)  # shrinking hits the same failure repeatedly
def _statement_at(lines: tuple[str, ...], line: int) -> tuple[str, ast.AST]:
    """Return the simple statement at a line, or the condition of a compound one."""
    statement: ast.AST = ast.Pass()
    source = "".join(lines[line - 1 : line])
    with suppress(SyntaxError, ValueError):  # a notebook cell, or an edited file
        for node in ast.walk(ast.parse("".join(lines))):
            part: Any = getattr(node, "test", None) if hasattr(node, "body") else node
            if isinstance(node, ast.stmt) and part is not None:
                first, last = part.lineno, part.end_lineno or part.lineno
                if first <= line <= last:
                    statement, source = part, "".join(lines[first - 1 : last])
    return dedent(source).rstrip(), statement


def _variable_values(node: ast.AST, frame: FrameType) -> Iterator[tuple[str, Any]]:
    """Yield a statement's variables, and its attribute and index lookups."""
    is_lookup = isinstance(node, (ast.Attribute, ast.Subscript))
    calls = (ast.Call, ast.NamedExpr, ast.Await, ast.Yield)
    if is_lookup and not any(
        isinstance(descendant, calls) for descendant in ast.walk(node)
    ):
        with suppress(Exception):  # it may be the very lookup that failed
            text = ast.unparse(node)
            # Not `eval`, after which `p2pkit.aio` would search the whole heap again.
            code = compile(text, "<lookup>", "eval")
            value = FunctionType(code, {**frame.f_globals, **frame.f_locals})()
            if not callable(value):
                yield text, value
                is_field = isinstance(node, ast.Attribute)
                while is_field and isinstance(node, ast.Attribute):
                    node = node.value
                if is_field and not isinstance(node, ast.Name):
                    return
    if isinstance(node, ast.Name) and node.id in frame.f_locals:
        yield node.id, frame.f_locals[node.id]
    for child in ast.iter_child_nodes(node):
        yield from _variable_values(child, frame)
