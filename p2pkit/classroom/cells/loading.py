"""Choose the code that a check loads, from a submitted notebook or a kernel's history.

The lab's own cells run in full. Of the cells that a student added, only the statements
that an exercise depends on are kept, and future imports. A process then runs the cells
that it needs.
"""

import ast
import re
from collections.abc import Collection, Mapping, Sequence
from functools import cache
from itertools import chain, groupby
from operator import attrgetter

import msgspec

from p2pkit.classroom._compiling import future_features
from p2pkit.classroom.cells.slicing import Program, Statement
from p2pkit.classroom.cells.syntax import code_cell_of
from p2pkit.classroom.labs.check import Check
from p2pkit.classroom.sandbox.child import Cell

Within = frozenset[int] | None
"""The numbers of the cells that have run; None for all."""

MAX_NAMED_STATEMENTS = 5

DEFINITION = re.compile(
    r"^(?:async +def|def|class) +(\w+)|^(\w+) *=(?!=)", re.MULTILINE
)
"""A top-level definition, in a cell that cannot be parsed."""


class Code(msgspec.Struct, frozen=True):
    """The code of a notebook that checks may load."""

    cells: Sequence[Cell]  # in the order in which they run
    before: Mapping[str, frozenset[int]] = {}  # by check, the cells above its own
    added: frozenset[int] = frozenset()  # the cells that the student added
    unwritten: frozenset[str] = frozenset()  # names left as stubs in exercise cells
    outdated: Mapping[str, str] = {}  # in a kernel: see `Program.outdated_classes`
    skipped: Mapping[str, Sequence[str]] = {}  # by name, what may have changed it


def without_experiments(code: Code, checks: Collection[Check]) -> Code:
    """Reduce the added cells to the statements that the lab's exercises depend on."""
    program = _program(code.cells)
    examined = _examined(checks)
    own = {cell.number for cell in code.cells} - code.added
    kept = set(program.slice(examined, whole=own))
    for within in set(code.before.values()):
        kept.update(program.slice(examined, within))
    in_order = [
        statement
        for statement in program.statements
        if statement in kept or future_features(statement.node)
    ]
    cells = [
        Cell(cell.number, cell.title, program.text(cell.number, in_order))
        if cell.number in code.added
        else cell
        for cell in code.cells
    ]
    titles = {cell.number: cell.title for cell in code.cells}
    skipped = {
        name: [
            f"`{_first_line(statement)}` ({titles[statement.cell]})"
            for statement in program.skipped_uses(set(program.slice([name])), kept)
        ]
        for name in examined
    }
    cells = [cell for cell in cells if cell.source.strip()]
    return msgspec.structs.replace(code, cells=cells, skipped=skipped)


def skipped_note(code: Code, check: Check) -> str:
    """Return a note on the statements that a check left out, and may have needed."""
    texts = [text for name in check.names for text in code.skipped.get(name, ())]
    if not texts:
        return ""
    latest = ", ".join(list(dict.fromkeys(texts))[-MAX_NAMED_STATEMENTS:])
    return (
        f"check {check.id} did not run {latest}: if your solution needs that, move it "
        "into the exercise's cell"
    )


def _first_line(statement: Statement) -> str:
    return ast.unparse(statement.node).partition("\n")[0][:80]


def code_of_history(
    history: Sequence[str], checks: Collection[Check]
) -> tuple[Code, list[str]]:
    """Return the code of the cells that a kernel ran, and its syntax errors.

    A kernel knows no cell's metadata. So the last cell that defines a name of the lab
    counts as its exercise cell, and all others as added. A cell with a syntax error
    replaces earlier definitions too, since the saved notebook no longer has them.
    """
    pieces = {n: code_cell_of(f"In [{n}]", text) for n, text in enumerate(history)}
    cells = [Cell(n, piece.grade_id, piece.source) for n, piece in pieces.items()]
    program = _program(cells)
    last = {
        name: statement.cell
        for statement in program.statements
        for name in statement.binds
    }
    broken = {
        name: number
        for number, piece in pieces.items()
        if piece.problem
        for name in map("".join, DEFINITION.findall(history[number]))
        if last.get(name, number) < number
    }
    cells = _without_definitions(cells, broken)
    exercises = {last[name] for name in _examined(checks) if name in last}
    added = frozenset(pieces) - exercises
    whole = Code(cells, added=added, outdated=program.outdated_classes())
    code = without_experiments(whole, checks)
    return code, [pieces[number].problem for number in sorted({*broken.values()})]


def _without_definitions(cells: list[Cell], names: Collection[str]) -> list[Cell]:
    if not names:
        return cells
    program = _program(cells)
    kept = [
        statement
        for statement in program.statements
        if statement.binds.isdisjoint(names)
    ]
    return [
        Cell(cell.number, cell.title, program.text(cell.number, kept)) for cell in cells
    ]


class CellChooser:
    """Finds the cells of some code that a process must run for a check."""

    def __init__(self, code: Code) -> None:
        self._code = code
        self._program = _program(code.cells)
        self.for_name = cache(self._for_name)

    def _for_name(self, name: str, within: Within) -> list[int]:
        """Return the cells that a node must run to define a name."""
        kept = self._slice(name, within)
        return self._program.cells_of(kept) or [
            cell.number for cell in self._code.cells
        ]

    def _slice(self, name: str, within: Within) -> list[Statement]:
        """Return the statements that define a name.

        With all cells, a written exercise overrides older copies in added cells.
        """
        is_final = within is None and name not in self._code.unwritten
        overriding = self._code.added if is_final else frozenset()
        return self._program.slice([name], within, overriding=overriding)

    def statements_for(self, check: Check) -> set[tuple[int, int]]:
        """Return the statements that a check depends on, by cell and index in it.

        The other statements of their cells run too, but without what they need.
        """
        slices = [self._slice(name, None) for name in check.names]
        is_whole = bool(check.answers) or not slices or not all(slices)
        kept = set(self._program.statements if is_whole else chain(*slices))
        return {
            (cell, index)
            for cell, statements in groupby(
                self._program.statements, attrgetter("cell")
            )
            for index, statement in enumerate(statements)
            if statement in kept
        }

    def for_answers(self, check: Check) -> list[int]:
        """Return the cells that compute a question's answers.

        There is no second try: two values would be two guesses.
        """
        numbers = [cell.number for cell in self._code.cells]
        above = self._code.before.get(check.id, frozenset())
        if above and all(
            self._program.assigns(answer, above) for answer in check.answers
        ):
            return [number for number in numbers if number in above]
        return numbers

    def for_check(self, check: Check, within: Within) -> Collection[int]:
        """Return the cells of a process in which a whole check runs."""
        if check.answers or not check.names:  # `lab.run()` finds classes by name
            return self.for_answers(check)
        return {cell for name in check.names for cell in self.for_name(name, within)}


def _program(cells: Sequence[Cell]) -> Program:
    return Program({cell.number: cell.source for cell in cells})


def _examined(checks: Collection[Check]) -> set[str]:
    return {name for check in checks for name in check.names}
