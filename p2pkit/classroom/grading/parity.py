"""Warn in the notebook when the grader would not run what the kernel ran.

`lab.check` applies the grader's own slicing to the kernel's history, and compares the
result with what each cell was observed to change.
"""

import ast
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from types import ModuleType
from typing import Any

from p2pkit.classroom.grading.slicing import ANY, IMPORTS, Program, Statement
from p2pkit.classroom.grading.syntax import python_of
from p2pkit.classroom.labs.check import Check
from p2pkit.classroom.sandbox.guards import is_allowed

MAX_CELL_S = 2.0
"""CPU time of a cell above which repeating it in every node may time out."""

MAX_ANSWER_S = 8.0
"""That limit for a cell that computes an answer; the grader allows 10 s in total."""

MAX_ITEMS = 1_000
"""Maximum size of a container whose items are compared to detect changes."""

UNAVAILABLE = {
    "open": "opens a file, and the grader has no files",
    "input": "reads input, and the grader has no keyboard",
    "__name__": "depends on __name__, which is not '__main__' in the grader",
}

USES_LAB = re.compile(r"\blab\.(check|grade|run|hidden)\b")


@dataclass(frozen=True)
class CellEffects:
    """What happened when one cell ran."""

    cell_id: str = ""  # empty if the front end sends none
    cpu_s: float = 0.0
    changed: frozenset[str] = frozenset()


Effects = Mapping[int, CellEffects]  # by the number of the cell in the history


@dataclass
class Observer:
    """Records what each cell of a kernel changes, by its number in the history."""

    names: Mapping[str, Any]
    cells: dict[int, CellEffects] = field(default_factory=dict)
    _before: tuple[float, dict[str, Any]] | None = None

    def before_cell(self, _info: Any = None) -> None:
        self._before = os.times().user, self._state()

    def after_cell(self, result: Any) -> None:
        if self._before is not None and result.execution_count is not None:
            (began_s, before), self._before = self._before, None
            cpu_s, after = os.times().user - began_s, self._state()
            changed = frozenset(one for one in after if after[one] != before.get(one))
            cell_id = getattr(result.info, "cell_id", None) or ""
            self.cells[result.execution_count] = CellEffects(cell_id, cpu_s, changed)

    def _state(self) -> dict[str, Any]:
        items = list(self.names.items())
        return {name: _fingerprint(one) for name, one in items if name[:1] != "_"}


def observer_of(shell: Any, names: Mapping[str, Any]) -> Observer:
    """Return the observer of a kernel; opening a lab again keeps its records."""
    for callback in shell.events.callbacks["post_run_cell"]:
        if isinstance(found := getattr(callback, "__self__", None), Observer):
            return found
    found = Observer(names)
    shell.events.register("pre_run_cell", found.before_cell)
    shell.events.register("post_run_cell", found.after_cell)
    return found


def warning(
    check: Check, history: Sequence[str], seen: Effects, libraries: Sequence[str] = ()
) -> str:
    """Return why the grader may give fewer points than a check just did, or "".

    `history` holds the cells in the order in which they ran, as IPython's ``In`` does.
    `libraries` are the lab's additions to the sandbox.
    """
    latest = {one.cell_id: number for number, one in seen.items() if one.cell_id}
    sources, broken = {}, {}
    for number, text in enumerate(history):
        if latest.get(seen.get(number, CellEffects()).cell_id, number) != number:
            continue  # the cell ran again since
        try:
            ast.parse(source := python_of(text))
        except (SyntaxError, ValueError) as error:
            broken[number] = text, error
        else:
            sources[number] = source
    program = Program(sources)
    names = check.answers or check.names
    kept = program.slice(names)
    found = (
        _not_python(names, broken, kept),
        _unavailable(names[0], kept, libraries) if names else iter(()),
        _missed_changes(check, kept, sources, seen),
        _changed_later(check, kept, sources, seen),
        _slow_warnings(check, program.cells_of(kept), sources, seen),
    )
    return next((one for each in found for one in each), "")


def _not_python(
    names: Sequence[str],
    broken: Mapping[int, tuple[str, Exception]],
    kept: Sequence[Statement],
) -> Iterator[str]:
    for name in names:
        form = re.compile(rf"^((class|def) +{name}\b|{name} *=(?!=))", re.MULTILINE)
        last = max((one.cell for one in kept if name in one.writes), default=0)
        for number, (text, error) in reversed(list(broken.items())):
            if number > last and form.search(text):
                where = f"line {getattr(error, 'lineno', 1)}: {error.args[0]}"
                yield (
                    f"your last cell with {name}, In [{number}], is not Python "
                    f"({where}), so this result is for the previous version"
                )


def _unavailable(
    name: str, kept: Sequence[Statement], libraries: Sequence[str]
) -> Iterator[str]:
    """Yield what the needed statements use that the sandbox does not provide."""
    used = set[str]().union(*(one.reads | one.reads_later for one in kept)) | {name}
    defined = set[str]().union(*(one.writes for one in kept))
    for one in kept:
        for part in ast.walk(one.node):
            if isinstance(part, ast.Await) and not hasattr(one.node, "name"):  # no def
                yield f"{name} needs In [{one.cell}], whose await the grader cannot run"
            for alias in part.names if isinstance(part, IMPORTS) else ():
                module = getattr(part, "module", None) or alias.name
                bound = (alias.asname or alias.name).partition(".")[0]
                is_needed = bound in used or not isinstance(one.node, IMPORTS)
                if is_needed and not is_allowed(module) and module not in libraries:
                    yield (
                        f"{name} needs {module}, which the grader does not provide: "
                        "write your solution without it"
                    )
        for word in sorted((one.reads | one.reads_later) & {*UNAVAILABLE} - defined):
            yield f"{name} needs In [{one.cell}], which {UNAVAILABLE[word]}"


def _missed_changes(
    check: Check, kept: Sequence[Statement], sources: Mapping[int, str], seen: Effects
) -> Iterator[str]:
    """Yield the observed changes of needed names that the slice does not explain."""
    used = set(check.answers or check.names).union(*(one.reads_later for one in kept))
    for name in sorted(used):
        bound = max((one.cell for one in kept if name in one.binds), default=0)
        explained = {one.cell for one in kept if one.writes & {name, ANY}}
        for number, cell in seen.items():
            is_relevant = number > bound and number in sources
            if is_relevant and name in cell.changed and number not in explained:
                if USES_LAB.search(sources[number]):
                    continue  # the solution's own caches and counters
                yield (
                    f"In [{number}] changes {name} in a way that the grader does not "
                    f"repeat: if your solution relies on that, set {name} in the "
                    "exercise's own cell"
                )


def _changed_later(
    check: Check, kept: Sequence[Statement], sources: Mapping[int, str], seen: Effects
) -> Iterator[str]:
    """Yield the names that another cell redefined after the check's own cell ran."""
    call = re.compile(rf"""\blab\.check\(\s*["']{re.escape(check.id)}["']""")
    checked = max((n for n, text in sources.items() if call.search(text)), default=0)
    for one in kept if checked else ():
        cell_id = seen.get(one.cell, CellEffects()).cell_id
        earlier = {it.cell_id for number, it in seen.items() if number < checked}
        if one.cell > checked and not (cell_id and cell_id in earlier):
            for name in sorted(one.binds & {*check.names}):
                yield (
                    f"In [{one.cell}] redefines {name} after the cell of check "
                    f"{check.id} ran, so the grader may use the earlier version: write "
                    "it in the exercise's own cell, restart the kernel, run all cells"
                )


def _slow_warnings(
    check: Check, cells: Sequence[int], sources: Mapping[int, str], seen: Effects
) -> Iterator[str]:
    limit_s = MAX_ANSWER_S if check.answers else MAX_CELL_S
    for number in cells:
        cpu_s = seen.get(number, CellEffects()).cpu_s
        if cpu_s > limit_s and ".open(globals()" not in sources[number]:
            yield (
                f"the grader must repeat In [{number}], which took {cpu_s:.0f} s and "
                "may exceed its time limit: move experiments to cells of their own"
            )


def _fingerprint(value: Any) -> Any:
    """Return a value that differs once a name is rebound or its object is modified."""
    kind = type(value)
    if kind is dict and len(value) <= MAX_ITEMS:
        return id(value), [*map(id, value.values())]
    if kind in (list, set) and len(value) <= MAX_ITEMS:
        return id(value), [*map(id, value)]
    if kind in (dict, list, set, bytearray):
        return id(value), len(value)
    if issubclass(kind, type) and value.__module__ == "__main__":
        own = vars(value).items()
        return id(value), [id(one) for name, one in own if not name.startswith("__")]
    return value.__name__ if kind is ModuleType else id(value)
