"""Tell the errors that a newer Python could explain from a student's own mistakes."""

import ast
import builtins
import difflib
import re
import sys
from collections.abc import Callable, Container, Iterator, Sequence

from p2pkit.classroom.cells.syntax import python_of
from p2pkit.classroom.grading.result_facts import NewerPython
from p2pkit.classroom.grading.results import Result

NEWEST_MINOR = 15
"""The tables below have what Python added after 3.14, up to this version."""

MIN_SIMILARITY = 0.75
"""That of a name of four letters to the same with two neighbors swapped."""

NEW_NAMES = re.compile(r"ImportCycleError|frozendict|sentinel|profiling|__\w+__")
"""Built-in names, top-level modules, and any special name."""

UNCHANGED_MODULES = [
    "bisect", "collections", "copy", "functools", "hashlib", "heapq", "itertools",
    "json", "operator", "random", "statistics", "struct", "time",
]  # fmt: skip

NEW_MEMBERS = dict.fromkeys(UNCHANGED_MODULES, "") | {
    "bytearray": "take_bytes",
    "math": "fmax fmin integer isnormal issubnormal signbit",
    "re": "prefixmatch",
}
"""Those of all built-in types, and of common modules; other modules may have any."""

NEW_SYNTAX = re.compile(r"\blazy |unpacking cannot be used in")
"""Matches the line or the message of a syntax error."""

VERSION_ERROR = re.compile(
    r"\b(Attribute|Import|ModuleNotFound|Name|Syntax|Type|Value|Pattern)Error\b"
    r"(?!.*'NoneType')|\braised error\b"
)
"""The errors that an older Python raises for a newer name, argument or format."""

MISSING = re.compile(
    r"name '(?P<name>\w+)' is not defined|No module named '(?P<module>\w+)"
    r"|import name '(?P<imported>\w+)' from '(?P<source>[\w.]+)'"
    r"|module '(?P<package>[\w.]+)' has no attribute '(?P<member>\w+)'"
    r"|'(?P<type>\w+)' (?:object )?has no attribute '(?P<attribute>\w+)'"
    r"|TypeError: (?:\S+\.)?(?P<function>\w+)\(\) "
)

IN_EVERY_PYTHON = re.compile(
    r"can only concatenate|to unpack|is not callable|invalid literal"
    r"|not supported between|unsupported operand type\(s\) for [-+*/%]"
)


def lost_to_errors(
    result: Result, is_suspect: Callable[[str], object], unparsed: Sequence[str]
) -> Iterator[NewerPython]:
    """Yield the first suspect error of each check that has lost points."""
    problems = [cell.problem for cell in result.cells]
    for check in result.checks:
        verdicts = [case.verdict for case in check.cases]
        stops = [verdict.stopped for verdict in verdicts if verdict.stopped]
        findings = [finding for verdict in verdicts for finding in verdict.findings]
        failures = [finding.measured for finding in findings if not finding.holds]
        errors = [*filter(is_suspect, [*stops, *failures, *problems])]
        if stops:  # a cell that cannot be parsed defines nothing, so its checks stop
            errors += unparsed
        if errors and verdicts and check.earned < check.points:
            yield NewerPython(check.id, errors[0])


def newer_errors(
    result: Result, cells: list[str], minor: int, lab_names: Container[str] = ()
) -> list[NewerPython]:
    """Return the errors of some code cells that Python 3.`minor` may not raise."""
    code = "\n".join(cells)
    is_known = minor <= NEWEST_MINOR

    def is_suspect(error: str) -> bool:
        is_own = _is_in_every_python(error, code, lab_names, is_known=is_known)
        return bool(VERSION_ERROR.search(error)) and not is_own

    unparsed = [
        f"SyntaxError: {error.msg}"
        for error in filter(None, map(_syntax_error, cells))
        if not is_known or NEW_SYNTAX.search(f"{error.text}\n{error.msg}")
    ]
    return [*lost_to_errors(result, is_suspect, unparsed)]


def _is_in_every_python(
    error: str, code: str, lab_names: Container[str], *, is_known: bool
) -> bool:
    """Return whether an error also occurs on a Python, which the tables may know."""
    missing = MISSING.search(error)
    if missing is None:
        return bool(IN_EVERY_PYTHON.search(error))
    if name := missing["name"]:
        return not _may_exist(name, code) and (is_known or _is_misspelled(name, code))
    module = missing["module"] or missing["source"] or missing["package"]
    owner = module or missing["type"] or missing["function"]
    member = missing["imported"] or missing["member"] or missing["attribute"]
    if member and (owner in NEW_MEMBERS or hasattr(builtins, owner)):
        is_special = member.startswith("__")
        is_new = member in NEW_MEMBERS.get(owner, "").split()
        return is_known and not (is_special or is_new)
    if module:
        return _is_not_pythons(module, is_known=is_known)
    return owner in lab_names or bool(re.search(rf"\b(class|def) {owner}\b", code))


def _is_not_pythons(module: str, *, is_known: bool) -> bool:
    """Return whether a module is certainly outside a Python's standard library."""
    top = module.partition(".")[0]
    is_standard = top in sys.stdlib_module_names or NEW_NAMES.fullmatch(top)
    return top == "p2pkit" or (is_known and not is_standard)


def _may_exist(name: str, code: str) -> bool:
    """Return whether a name is new, or may be imported by a star."""
    has_star = re.search(r"from (?!p2pkit)\S+ import \*", code)
    return bool(NEW_NAMES.fullmatch(name) or has_star)


def _is_misspelled(name: str, code: str) -> bool:
    """Return whether a name resembles another, and is not used as a built-in would be.

    Every built-in name since Python 3.0 is a function or a class, which code calls.
    """
    is_called = re.search(rf"\b{name} *\(", code)
    others = set(re.findall(r"\w+", code)) - {name}
    is_similar = difflib.get_close_matches(name, others, cutoff=MIN_SIMILARITY)
    is_class = not (name.islower() or name.isupper())
    return bool(is_similar) and not (is_called or is_class)


def _syntax_error(cell: str) -> SyntaxError | None:
    try:
        ast.parse(python_of(cell))
    except SyntaxError as error:
        return error
    except ValueError, RecursionError, MemoryError:
        return None  # no Python parses it
    return None
