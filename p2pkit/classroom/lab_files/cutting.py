"""A lab that its teacher has cut: the source notebook decides its checks and points.

`Course.lab` is the lab with those checks, and `Course.source` passes them on to the
released notebook. This module says what was cut, and rejects a cut that leaves a check
or a cell without the code that it needs.
"""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from importlib import import_module
from symtable import SymbolTable, symtable
from typing import Any

from p2pkit.classroom.cells.syntax import code_cell_of
from p2pkit.classroom.lab_files.release import GIVEN_TAG, Course, check_ids
from p2pkit.classroom.labs.lab import find
from p2pkit.core import LabError

ADVICE = f'or restore that cell with the tag "{GIVEN_TAG}", which releases it solved'

STAR_IMPORT = re.compile(r"^from (\w[\w.]*) import \*", re.MULTILINE)


def changes(course: Course, slug: str) -> list[str]:
    """Describe how a source differs from its lab's package; empty if it does not."""
    points = {check.id: check.points for check in course.lab(slug)}
    whole = find(slug)
    differences = [
        f"check {check.id} is worth {points[check.id]:g}, not {check.points:g}"
        for check in whole
        if points.get(check.id, check.points) != check.points
    ]
    if dropped := [check.id for check in whole if check.id not in points]:
        differences.append(f"it has no check {', '.join(dropped)}")
    return differences


def stale_texts(course: Course, slug: str) -> Iterator[str]:
    """Yield a message for each text cell that names the code of a deleted exercise."""
    source = course.source(slug)
    deleted = sorted(_deleted_names(source, slug))
    for number, cell in enumerate(source.cells, 1):
        quoted = [
            name
            for name in deleted
            if f"`{name}`" in cell.source or f"`{name}(" in cell.source
        ]
        if quoted and cell.cell_type == "markdown":
            yield f"the text of cell {number} still mentions {', '.join(quoted)}"


def require_complete(course: Course, slug: str) -> None:
    """Raise `LabError` if a check or a cell needs something that was deleted."""
    source = course.source(slug)
    lab = course.lab(slug)
    deleted = _deleted_names(source, slug)
    dropped = {check.id for check in find(slug)} - {check.id for check in lab}
    users = [f"check {check.id}" for check in lab if deleted.intersection(check.names)]
    needed = deleted & {name for check in lab for name in check.names}
    for number, cell in enumerate(source.cells, 1):
        if used := deleted & _global_names(_scope(_code(cell))):
            users.append(f"cell {number}")
            needed |= used
        if dropped.intersection(check_ids(_code(cell))):
            reason = (
                f"cell {number} of {slug} runs a check, but its metadata gives it no "
                "points: correct it, or delete the cell"
            )
            raise LabError(reason)
    if users:
        reason = (
            f"no cell of {slug} defines {', '.join(sorted(needed))}, which is needed "
            f"by {', '.join(users)}: delete these too, {ADVICE}"
        )
        raise LabError(reason)


def _deleted_names(source: Any, slug: str) -> set[str]:
    """Return the names that the package's checks examine, and no cell defines."""
    codes = [_code(cell) for cell in source.cells]
    defined = {
        symbol.get_name()
        for code in codes
        for symbol in _scope(code).get_symbols()
        if symbol.is_assigned() or symbol.is_imported()
    }
    for code in codes:
        defined.update(*map(_exported_names, STAR_IMPORT.findall(code)))
    return {name for check in find(slug) for name in check.names} - defined


def _exported_names(module: str) -> Iterable[str]:
    """Return the names that a star import defines; none if it fails."""
    try:
        names = vars(import_module(module))
    except ImportError:
        return ()
    exported: Iterable[str] = names.get("__all__", names)
    return exported


def _global_names(scope: SymbolTable) -> set[str]:
    """Return the global names that a scope uses, or one inside it."""
    names = {symbol.get_name() for symbol in scope.get_symbols() if symbol.is_global()}
    return names.union(*map(_global_names, scope.get_children()))


def _code(cell: Any) -> str:
    return code_cell_of("", cell.source).source if cell.cell_type == "code" else ""


def _scope(code: str) -> SymbolTable:
    with suppress(SyntaxError):  # such as a star import in a function
        return symtable(code, "cell", "exec")
    return symtable("", "cell", "exec")
