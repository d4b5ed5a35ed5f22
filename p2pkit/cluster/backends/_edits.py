"""Finds where a subclass or a pasted copy differs from the class that it came from."""

import ast
import inspect
import sys
from collections.abc import Iterator
from tokenize import TokenError
from types import CodeType, FunctionType
from typing import Any

import msgspec

from p2pkit.core import MsgpackCodec

_IGNORED = ("description", "_abc_impl", "Config")  # the tables follow the settings


def edited_names(kind: type, original: type) -> Iterator[str]:
    """Yield the members and globals that a class has changed or removed.

    An added member is no edit, since only changed code would use it.
    """
    members = _members(kind)
    expected = _members(original)
    for name in expected:
        if not _is_same(members.get(name), expected.get(name)):
            yield name
    if issubclass(kind, original):
        return
    pasted = getattr(members.get("receive"), "__globals__", {})
    for name, value in vars(sys.modules[original.__module__]).items():
        is_code = isinstance(value, FunctionType) or name.isupper()
        if is_code and not _is_same(pasted.get(name, value), value):
            yield name


def _members(kind: type) -> dict[str, Any]:
    return {
        name: member
        for base in reversed(kind.__mro__)
        for name, member in vars(base).items()
        if name == "__init__" or not (name.startswith("__") or name in _IGNORED)
    }


def _is_same(value: Any, expected: Any) -> bool:
    if value is expected:
        return True
    if type(value) is not type(expected):
        return False
    if getattr(value, "is_task", False) and getattr(expected, "is_task", False):
        return _is_same(value.__wrapped__, expected.__wrapped__)
    if isinstance(value, FunctionType):
        return _is_same_function(value, expected)
    return (_declared(value) == _declared(expected)) is True


def _declared(value: Any) -> Any:
    """Return what the definition of a codec, a message or a class of settings says."""
    if isinstance(value, type) and issubclass(value, msgspec.Struct):
        return value.__struct_fields__, value.__struct_defaults__
    if isinstance(value, MsgpackCodec):
        return value.max_bytes, list(map(_declared, value.types))
    return value


def _is_same_function(function: FunctionType, expected: FunctionType) -> bool:
    """Compare the sources, or the compiled functions if one has no source."""
    try:
        return _syntax(function.__code__) == _syntax(expected.__code__)
    except OSError, SyntaxError, TokenError:
        is_same_code = _unplaced(function.__code__) == _unplaced(expected.__code__)
        return is_same_code and function.__defaults__ == expected.__defaults__


def _syntax(code: CodeType) -> str:
    """Return a function's syntax tree, which has no comments, without docstrings."""
    source = inspect.getsource(code)
    tree = ast.parse(f"if True:\n{source}" if source[0].isspace() else source)
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            if ast.get_docstring(node) is not None:
                del node.body[0]
            return ast.dump(node)
    return ast.dump(tree)


def _unplaced(code: Any) -> Any:
    """Return compiled code without its line numbers."""
    if not isinstance(code, CodeType):
        return code
    constants = tuple(map(_unplaced, code.co_consts))
    return code.replace(co_firstlineno=1, co_linetable=b"", co_consts=constants)
