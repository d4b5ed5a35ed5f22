"""Run the checks of a student's notebook on the code that the grader would load."""

from collections.abc import Collection, Iterator
from typing import Any, Protocol

from p2pkit.classroom._compiling import future_imports
from p2pkit.classroom.cells.loading import (
    CellChooser,
    Code,
    code_of_history,
    skipped_note,
)
from p2pkit.classroom.cells.slicing import imported
from p2pkit.classroom.cells.syntax import names_in
from p2pkit.classroom.labs.check import Case, Check, skip_verdict
from p2pkit.classroom.labs.modules import LABS_PACKAGE
from p2pkit.classroom.sandbox.child import Cell
from p2pkit.classroom.sandbox.portable import Reply, Request, run_check
from p2pkit.harness import Verdict


class CheckedLab(Protocol):
    """What a loader needs of a `Lab`, whose module imports this one."""

    @property
    def slug(self) -> str: ...
    @property
    def checks(self) -> tuple[Check, ...]: ...
    @property
    def all_closed(self) -> tuple[str, ...]: ...
    def case(self, check_id: str, ticket: str) -> Case: ...
    def __getitem__(self, check_id: str) -> Check: ...


class KernelLoader:
    """Examines the cells that a kernel has run; `history` is IPython's record of them.

    If the last check failed, `note` has the errors that the cells raised when it loaded
    them.
    """

    def __init__(self, lab: CheckedLab, history: Any) -> None:
        self.lab = lab
        self._history = history
        self.note = ""
        # By check, the cells of its last visible case, and the share that they earned
        self._last: dict[str, tuple[list[Cell], float]] = {}

    def examine(self, check: Check, case: Case) -> Verdict:
        """Run a case, and print what the student's code printed in it.

        As in the grader, the visible case of each prerequisite must earn points.
        Nothing runs while a class builds on an old version of an edited cell.
        """
        code, syntax_errors = code_of_history(
            self._history.input_hist_raw, self.lab.checks
        )
        cells = _cells_for(check, code) if code.outdated else []
        used = {name for cell in cells for name in names_in(cell.source)}
        if outdated := "; ".join(_outdated_notes(used, code)):
            self.note = ""
            return Verdict(seed=case.seed, stopped=outdated)
        if first := self._unmet_prerequisite(check, code, case._ticket):
            reply = Reply(skip_verdict(first, case.seed))
        else:
            reply = self._run(check, case, code)
        print(reply.printed, end="")  # noqa: T201
        errors = "; ".join([*syntax_errors, *reply.load_errors])
        notes = []
        if errors and reply.verdict.share < 1 and not first:
            notes.append(f"when the check loaded your cells, {errors}")
        if reply.verdict.share < 1 and not first:
            notes.append(skipped_note(code, check))
        self.note = "; ".join(filter(None, notes))
        return reply.verdict

    def is_edited(self, check: Check) -> bool:
        """Return whether the code of a check has changed since its visible case ran."""
        code, _ = code_of_history(self._history.input_hist_raw, self.lab.checks)
        cells, _ = self._last.get(check.id, (None, 0.0))
        return cells != _cells_for(check, code)

    def outdated_note(self, names: Collection[str]) -> str:
        """Return which of these classes must be defined again to see the last edit."""
        code, _ = code_of_history(self._history.input_hist_raw, self.lab.checks)
        return "; ".join(_outdated_notes(names, code))

    def _unmet_prerequisite(
        self, check: Check, code: Code, ticket: str
    ) -> Check | None:
        """Return a prerequisite that earns nothing; unchanged code runs once."""
        for first in (self.lab[need] for need in check.needs):
            if earlier := self._unmet_prerequisite(first, code, ticket):
                return earlier
            cells, share = self._last.get(first.id, (None, 0.0))
            if cells != _cells_for(first, code):
                case = self.lab.case(first.id, ticket)
                share = self._run(first, case, code).verdict.share
            if share == 0:
                return first
        return None

    def _run(self, check: Check, case: Case, code: Code) -> Reply:
        package = f"{LABS_PACKAGE}.{self.lab.slug}"
        cells = _cells_for(check, code)
        preload = [*imported(cell.source for cell in code.cells), package]
        needed = CellChooser(code).statements_for(check)
        request = Request(package, check.id, case, cells, needed)
        reply = run_check(request, preload, self.lab.all_closed)
        if not case.hidden:
            self._last[check.id] = cells, reply.verdict.share
        return reply


def _outdated_notes(used: Collection[str], code: Code) -> Iterator[str]:
    """Yield which cells to run again, so that some classes have the last edit."""
    for name, cause in code.outdated.items():
        if name in used:
            yield (
                f"`{name}` still uses an old version of `{cause}`: run the cell that "
                f"defines `{name}` again"
            )


def _cells_for(check: Check, code: Code) -> list[Cell]:
    """Return the cells that a check needs, and the future imports of the others."""
    numbers = CellChooser(code).for_check(check, None)
    cells = []
    for cell in code.cells:
        if cell.number in numbers:
            cells.append(cell)
        elif imports := future_imports(cell.source):
            cells.append(Cell(cell.number, cell.title, imports))
    return cells
