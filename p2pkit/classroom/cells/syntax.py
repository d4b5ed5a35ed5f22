"""Translate a notebook cell from IPython's syntax to plain Python, and parse it."""

import ast
import re
import textwrap
import warnings
from functools import lru_cache

import msgspec

from p2pkit.core.libraries import load

INLINE_MAGICS = frozenset({"time", "prun", "capture"})
"""Magics that run their code once in the notebook's namespace, so the code counts."""

MAX_MAGIC_LINES = 60
"""Maximum magic lines per cell; IPython retokenizes the cell for each one."""

MAX_NESTING = 1_000
"""Maximum depth of a cell's syntax tree. Python's limit is three times that, but
shrinks with the call stack, so code near it could parse in one place and fail in
another."""

MAGIC_LINE = re.compile(r"^\s*[%!?,;/]|=\s*[%!]|\?\s*$", re.MULTILINE)
OPTIONS = re.compile(r"^(\s*(-[lsTD] \S+|--?[a-z][\w-]*)\s)*\s*")


@lru_cache(maxsize=256)
def python_of(source: str) -> str:
    r"""Return a cell as plain Python; code that parses already is left alone.

    Timing and capturing magics are replaced by the code they run. Other magics, shell
    commands and help requests become ``None``. If the result is not Python either,
    parsing it reports the student's own syntax error.

    Examples
    --------
    >>> python_of("x = (7\n% 4)")
    'x = (7\n% 4)'
    >>> python_of("t = %time f()\nmax?")
    't = (f())\nNone'
    """
    tree = _parsed(source)
    if tree is None and len(MAGIC_LINE.findall(source)) <= MAX_MAGIC_LINES:
        translated = _transformed(source)
        if (tree := _parsed(translated)) is None:
            return translated
        source = translated
    if tree is None or "get_ipython" not in source:
        return source
    return _without_magics(source, tree)


def _parsed(source: str) -> ast.Module | None:
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # such as invalid escape sequences
            return ast.parse(source)
    except SyntaxError, ValueError, RecursionError, MemoryError:
        return None


def _transformed(source: str) -> str:
    manager = load("IPython.core.inputtransformer2", "notebook").TransformerManager()
    try:
        text: str = manager.transform_cell(source)
    except SyntaxError, ValueError, RuntimeError, IndexError:
        return source  # the tokenizer gave up; the caller's parser says where
    # IPython drops leading blank lines; tracebacks should keep their line numbers.
    blank = source[: len(source) - len(source.lstrip())].count("\n")
    return "\n" * blank + text.rstrip("\n")


def _without_magics(source: str, tree: ast.Module) -> str:
    """Replace the calls of ``get_ipython()`` methods that magics were turned into."""
    lines = [line.encode() for line in source.split("\n")]
    alone = {node.value for node in ast.walk(tree) if isinstance(node, ast.Expr)}
    calls = [node for node in ast.walk(tree) if isinstance(node, ast.Call)]
    for call in sorted(
        calls, key=lambda call: (call.lineno, call.col_offset), reverse=True
    ):
        if call.end_lineno == call.lineno and (code := _code_of(call)):
            line = lines[call.lineno - 1]
            before, after = line[: call.col_offset], line[call.end_col_offset :]
            text = code if call in alone or code == "None" else f"({code})"
            lines[call.lineno - 1] = before + text.encode() + after
    return b"\n".join(lines).decode()


def _code_of(node: ast.AST) -> str:
    """Return the Python that replaces a translated magic; empty for any other node."""
    match node:
        case ast.Call(
            func=ast.Attribute(value=ast.Call(func=ast.Name(id="get_ipython"))),
            args=args,
        ):
            words = [arg.value if isinstance(arg, ast.Constant) else 0 for arg in args]
        case _:
            return ""
    match words:
        case [str(name), str(line)] if name in INLINE_MAGICS:
            return python_of(OPTIONS.sub("", line)) or "None"
        case [str(name), str(), str(body)] if name in INLINE_MAGICS:
            return "\n" + python_of(textwrap.dedent(body).rstrip("\n"))
    return "None"


class Piece(msgspec.Struct, frozen=True):
    """One cell of a student's code."""

    grade_id: str  # the name of the cell
    source: str  # its code as plain Python; empty if it is not Python
    problem: str = ""  # the syntax error message; else empty


def code_cell_of(grade_id: str, source: str) -> Piece:
    """Return a cell's code as plain Python, or its syntax error."""
    text = python_of(source)
    try:
        _limit_nesting(ast.parse(text))
    except (SyntaxError, ValueError, RecursionError, MemoryError) as error:
        where = getattr(error, "lineno", None)
        line = f" in line {where}" if where else ""
        message = getattr(error, "msg", None) or str(error)
        whose = grade_id if grade_id.startswith("cell ") else f"cell {grade_id}"
        return Piece(grade_id, "", f"{whose} is not Python{line}: {message}")
    return Piece(grade_id, text)


def _limit_nesting(tree: ast.AST) -> None:
    """Raise `RecursionError` if code is nested too deeply."""
    level = [tree]
    for _ in range(MAX_NESTING):
        level = [part for node in level for part in ast.iter_child_nodes(node)]
        if not level:
            return
    reason = f"it is nested more than {MAX_NESTING:,} deep"
    raise RecursionError(reason)


def names_in(source: str) -> set[str]:
    r"""Return the names that a cell defines at top level.

    Examples
    --------
    >>> sorted(names_in("class Push: pass\na = b = 1"))
    ['Push', 'a', 'b']
    """
    defined: set[str] = set()
    for statement in ast.parse(source).body:
        match statement:
            case ast.ClassDef() | ast.FunctionDef() | ast.AsyncFunctionDef():
                defined.add(statement.name)
            case ast.Assign(targets=targets):
                names = (n for target in targets for n in ast.walk(target))
                defined |= {name.id for name in names if isinstance(name, ast.Name)}
    return defined
