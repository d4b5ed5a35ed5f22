"""The source of a protocol class as rows, function by function, and what an edit did.

It reads functions and not classes, since Python cannot find the source of a class from
a notebook's cell.
"""

import ast
import inspect
import linecache
import sys
import tokenize
import warnings
from collections.abc import Iterable, Iterator
from contextlib import suppress
from difflib import SequenceMatcher
from functools import lru_cache
from importlib.machinery import SourceFileLoader
from types import CodeType, FunctionType
from typing import Any, Literal, NamedTuple

from p2pkit.core import LocalProtocolError
from p2pkit.introspection.functions import nested_code
from p2pkit.view.text import escape_controls

Line = tuple[str, int]
"""The name of a file or a cell, and a line number in it."""

MAX_FOLDED_GAP = 2
"""So many lines between two that ran are shown; more are folded."""


class Row(NamedTuple):
    """A line of the listing; `function` is the index of its function."""

    number: int
    text: str
    function: int


class Function(NamedTuple):
    """A function of the listing, with the indexes of its rows."""

    title: str  # such as ``Flooding.receive``
    code: CodeType
    rows: range


def methods_of(kind: type[Any]) -> list[FunctionType]:
    """Return the methods of a protocol's classes, those of the base class first."""
    methods = []
    left_out = ("p2pkit.core.", *getattr(kind, "_given_packages", ()))  # a lab's bases
    for base in reversed(kind.__mro__):
        package = base.__module__.partition(".")[0]
        if base.__module__.startswith(left_out) or (package in sys.stdlib_module_names):
            continue
        for member in vars(base).values():
            if isinstance(member, property):
                member = member.fget
            function = getattr(member, "__func__", member)
            # A class also has a function for its annotations.
            if (
                isinstance(function, FunctionType)
                and function.__name__ != "__annotate__"
            ):
                methods.append(inspect.unwrap(function))
    return [method for method in methods if isinstance(method, FunctionType)]


def require_source(kind: type[Any]) -> None:
    """Raise `LocalProtocolError` unless the source of a class's methods can be read."""
    methods = [
        method
        for method in methods_of(kind)
        if method.__name__ != "<lambda>" and method.__code__.co_filename != "<string>"
    ]
    for method in methods:
        if _is_outdated(method):
            reason = (
                f"{method.__code__.co_filename} has changed since {kind.__name__} was "
                "imported: import it again, and keep an original in a file of its own"
            )
            raise LocalProtocolError(reason)
    missing = [method for method in methods if _read(method.__code__) is None]
    if missing or not methods:
        name = missing[0].__qualname__ if missing else kind.__name__
        reason = (
            f"cannot find the source of {name}: define the class in a notebook's cell "
            "or in a file"
        )
        raise LocalProtocolError(reason)


def require_own_messages(kind: type[Any]) -> None:
    """Raise `LocalProtocolError` if a later cell has replaced a class's messages."""
    messages = {
        message.__name__: message for message in getattr(kind.codec, "types", ())
    }
    for method in {method.__name__: method for method in methods_of(kind)}.values():
        for name in sorted(messages.keys() & method.__code__.co_names):
            current = method.__globals__.get(name)
            if isinstance(current, type) and not issubclass(current, messages[name]):
                reason = (
                    f"cannot run this {kind.__name__}, as a later cell has defined its "
                    f"message {name} again: run the cells of the class again, and take "
                    "an original from a module such as p2pkit.textbook"
                )
                raise LocalProtocolError(reason)


def _is_outdated(function: FunctionType) -> bool:
    """Return whether a user's file no longer holds the code that was imported."""
    module = function.__globals__
    is_imported = type(module.get("__loader__")) is SourceFileLoader
    code = function.__code__
    if not is_imported or module.get("__file__") != code.co_filename:
        return False
    if module["__name__"].startswith("p2pkit."):
        return False
    linecache.checkcache(code.co_filename)
    return code not in _compiled("".join(linecache.getlines(code.co_filename)))


@lru_cache(maxsize=4)
def _compiled(text: str) -> list[CodeType]:
    with warnings.catch_warnings(), suppress(SyntaxError):
        warnings.simplefilter("ignore")  # the import has issued them
        return list(nested_code(compile(text, "", "exec", dont_inherit=True)))
    return []


def _read(code: CodeType) -> list[str] | None:
    """Return the lines of a function; None if they are gone, or no longer its own."""
    first = code.co_firstlineno
    linecache.checkcache(code.co_filename)
    try:
        # `inspect` finds more sources, but first resolves the path of every module.
        source = linecache.getlines(code.co_filename) or inspect.findsource(code)[0]
        lines = inspect.getblock(source[first - 1 :])
    except OSError, SyntaxError, tokenize.TokenError:
        return None
    last = max(number or 0 for *_, number in code.co_lines())
    has_its_place = last < first + len(lines)
    head = "lambda" if code.co_name == "<lambda>" else f"def {code.co_name}"
    return lines if has_its_place and any(head in line for line in lines) else None


class Listing:
    """The methods that a class resolves to, and whichever other functions have run."""

    def __init__(self, kind: type[Any]) -> None:
        self.rows: list[Row] = []
        self.functions: list[Function] = []
        self._index: dict[Line, int] = {}
        methods = methods_of(kind)
        latest = {method.__name__: method for method in methods}
        self.methods = {name: method.__code__ for name, method in latest.items()}
        self.add(
            method.__code__ for method in methods if method is latest[method.__name__]
        )

    def add(self, functions: Iterable[CodeType]) -> None:
        """Append those functions that are not yet listed, nor inside a listed one."""
        for code in functions:
            if (code.co_filename, code.co_firstlineno) in self._index:
                continue
            if (lines := _read(code)) is None:
                continue
            first = len(self.rows)
            margin = len(lines[0]) - len(lines[0].lstrip())
            for number, line in enumerate(lines, code.co_firstlineno):
                text = line[margin:] if line[:margin].isspace() else line
                text = escape_controls(text.rstrip().expandtabs(4))
                self._index[code.co_filename, number] = len(self.rows)
                self.rows.append(Row(number, text, len(self.functions)))
            rows = range(first, len(self.rows))
            self.functions.append(Function(code.co_qualname, code, rows))

    def rows_of(self, lines: Iterable[Line]) -> list[int]:
        """Return the indexes of the rows of those lines that have a source."""
        return [self._index[line] for line in lines if line in self._index]

    def excerpt(self, ran: list[int], wanted: Iterable[int] = ()) -> list[int]:
        """Return the rows to show for those that ran, by function in order of entry.

        `wanted` rows are shown too, if their function ran.
        """
        shown = list[int]()
        marked = {*ran, *wanted}
        for index in dict.fromkeys(self.rows[row].function for row in ran):
            rows = self.functions[index].rows
            head = next((x for x in rows if "def " in self.rows[x].text), rows[0])
            kept = sorted({head, *marked.intersection(rows)})
            for row, following in zip(kept, [*kept[1:], rows.stop], strict=True):
                is_near = row != head and following - row - 1 <= MAX_FOLDED_GAP
                shown += range(row, following) if is_near else [row]
        return shown

    def statements(self, rows: Iterable[int]) -> set[int]:
        """Return those of the rows at which Python reports that a line runs."""
        lines = {
            (code.co_filename, number)
            for function in self.functions
            for code in nested_code(function.code)
            for *_, number in code.co_lines()
            if number and number != function.code.co_firstlineno
        }
        return set(rows).intersection(self.rows_of(lines))

    def text_of(self, rows: Iterable[int]) -> list[str]:
        """Return the text of some rows."""
        return [self.rows[row].text for row in rows]


class Edit(NamedTuple):
    """The rows that only the original has, and those that only the edited class has."""

    removed: list[int]
    added: list[int]
    kind: Literal["none", "cosmetic", "code"]  # cosmetic: comments, docstrings, layout


def edit_between(original: Listing, edited: Listing) -> Edit:
    """Compare the functions of the same name in two listings."""
    edit = Edit([], [], "none")
    for old, new in _pairs(original, edited):
        before = original.text_of(old.rows) if old else []
        after = edited.text_of(new.rows) if new else []
        if before == after:
            continue
        is_cosmetic = edit.kind != "code" and _syntax(before) == _syntax(after)
        edit = edit._replace(kind="cosmetic" if is_cosmetic else "code")
        # An override often leaves out the annotations, which are not the edit.
        has_same_head = _head(before) == _head(after)
        old_rows = _code_rows(original, old, has_same_head)
        new_rows = _code_rows(edited, new, has_same_head)
        texts = original.text_of(old_rows), edited.text_of(new_rows)
        matcher = SequenceMatcher(None, *texts, autojunk=False)
        for tag, old_from, old_to, new_from, new_to in matcher.get_opcodes():
            if tag != "equal":
                edit.removed.extend(old_rows[old_from:old_to])
                edit.added.extend(new_rows[new_from:new_to])
    return edit


def _code_rows(
    listing: Listing, function: Function | None, skips_head: bool
) -> list[int]:
    """Return the rows of a function but its empty lines and its docstring."""
    if function is None:
        return []
    rows = list(function.rows)
    if (tree := _parse(listing.text_of(rows))) is not None:
        first = tree.body[0]
        has_docstring = ast.get_docstring(tree) is not None
        head = rows[: first.lineno - 1]
        body = rows[first.end_lineno if has_docstring else first.lineno - 1 :]
        is_one_line = first.lineno == tree.lineno
        rows = body if skips_head and not is_one_line else head + body
    return [row for row in rows if listing.rows[row].text]


def _pairs(
    original: Listing, edited: Listing
) -> Iterator[tuple[Function | None, Function | None]]:
    """Yield the two versions of each method and of each helper that ran in both."""
    olds = _by_name(original)
    news = _by_name(edited)
    for name in olds | news:
        old = olds.get(name)
        new = news.get(name)
        if (old and new) or name.startswith("."):
            # An override that calls the inherited method has removed nothing of it.
            is_extended = old and any(
                x.code is old.code and x is not new for x in edited.functions
            )
            yield (None if is_extended else old), new


def _by_name(listing: Listing) -> dict[str, Function]:
    """Return the class's methods by ``.name``, and the other functions by title."""
    functions = {}
    for function in listing.functions:
        is_method = listing.methods.get(function.code.co_name) is function.code
        functions[f".{function.code.co_name}" if is_method else function.title] = (
            function
        )
    return functions


def _parse(lines: list[str]) -> ast.FunctionDef | ast.AsyncFunctionDef | None:
    """Return the syntax tree of a function; None for a lambda or for no lines."""
    with suppress(SyntaxError):
        match ast.parse("\n".join(lines)).body:
            case [ast.FunctionDef() | ast.AsyncFunctionDef() as function]:
                return function
    return None


def _head(lines: list[str]) -> tuple[Any, ...] | None:
    """Return the decorators and the signature of a function, without annotations."""
    if (tree := _parse(lines)) is None:
        return None
    for node in ast.walk(tree.args):
        if isinstance(node, ast.arg):
            node.annotation = None
    return type(tree), *map(ast.dump, (tree.args, *tree.decorator_list))


def _syntax(lines: list[str]) -> object:
    """Return a form of a function that ignores comments, docstrings and layout."""
    if (tree := _parse(lines)) is None:
        return lines
    has_docstring = ast.get_docstring(tree) is not None
    return _head(lines), [
        ast.dump(statement) for statement in tree.body[has_docstring:]
    ]
