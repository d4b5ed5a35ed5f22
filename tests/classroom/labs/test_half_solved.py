"""A handout works after each exercise: a cell runs, or names an exercise that it lacks.

A kernel runs the handout as a student does. After each exercise that she solves, she
runs the other cells again from the top.
"""

import re
from collections.abc import Iterator

import pytest
from nbclient import NotebookClient
from nbformat.v4 import new_code_cell

from p2pkit.classroom.cells.slicing import Program
from p2pkit.classroom.cells.syntax import python_of
from p2pkit.classroom.lab_files import released
from tests.classroom.labs.solutions import COURSE
from tests.support.kernel_transport import use_unix_sockets
from tests.support.sizes import large

pytestmark = [pytest.mark.sockets, pytest.mark.timeout(1800)]

NOT_READY = re.compile(r"Not yet|not examined|not written yet|No score|cannot replay")


class Student:
    """The handout of a lab in a running kernel, with some exercises solved."""

    def __init__(self, slug, client):
        self.lab = COURSE.lab(slug)
        self.client = client
        self.cells = {
            number: cell.source
            for number, cell in enumerate(client.nb.cells)
            if cell.cell_type == "code"
        }
        self.unsolved = {
            number: cell.source
            for number, cell in enumerate(COURSE.source(slug).cells)
            if number in self.cells
            and cell.metadata.get("nbgrader", {}).get("solution")
        }
        solved = self.cells | self.unsolved
        self.program = Program({n: python_of(text) for n, text in solved.items()})

    def solve_next(self):
        number = next(iter(self.unsolved))
        self.cells[number] = self.unsolved.pop(number)
        return number

    def names_in(self, cells):
        statements = self.program.statements
        return {name for x in statements if x.cell in cells for name in x.binds}

    def run(self, number):
        """Run a cell; return its errors, and the rest of its output, as text."""
        cell = self.client.nb.cells[number] = new_code_cell(self.cells[number])
        self.client.execute_cell(cell, number)
        errors = [f"{x.ename}: {x.evalue}" for x in cell.outputs if "ename" in x]
        texts = [
            output.get("text") or output.get("data", {}).get("text/plain", "")
            for output in cell.outputs
        ]
        return "".join(errors), "\n".join(texts)

    def problems(self, latest) -> Iterator[str]:
        """Run the handout, with the checks of the latest exercise and of the next."""
        nearby = self.names_in({latest, *list(self.unsolved)[:1]})
        for number, source in self.cells.items():
            if source == "lab.grade()":
                continue
            if match := re.fullmatch(r'lab\.check\("(.+)"\)', source):
                check = self.lab[match[1]]
                problem = nearby & {*check.names} and self.check_problem(number, check)
            else:
                problem = self.cell_problem(number)
            if problem:
                yield f"cell {number}, {source.splitlines()[0]!r}: {problem}"

    def check_problem(self, number, check):
        error, text = self.run(number)
        missing = self.names_in(self.unsolved)
        if error or "Note:" in text:
            return error or text
        if f": {check.points:g} of {check.points:g} points" in text:
            return ""
        if missing.isdisjoint(check.names):
            return f"its exercises are solved, but: {text}"
        return "" if self.names_one_of(text, missing) else f"names no exercise: {text}"

    def cell_problem(self, number):
        error, text = self.run(number)
        notices = [line for line in text.splitlines() if NOT_READY.search(line)]
        if error or not notices:
            return error
        used = self.program.cells_of(self.program.slice([], whole=[number]))
        if re.search(r"lab\.(run|replay)\(", self.cells[number]):
            used = self.unsolved  # these find classes by name, and stop at a stub
        missing = self.names_in(self.unsolved.keys() & used)
        wrong = [line for line in notices if not self.names_one_of(line, missing)]
        return wrong and f"it lacks {sorted(missing) or 'nothing'}, but says: {wrong}"

    def names_one_of(self, text, missing):
        """Return whether a text has a missing name, or a check that examines one."""
        names = set(re.findall(r"\w+", text))
        for check_id in re.findall(r"check (\d+\.\d+) comes first", text):
            names.update(self.lab[check_id].names)
        return not names.isdisjoint(missing)


@pytest.mark.parametrize("slug", [large(slug) for slug in COURSE.slugs])
def test_each_cell_runs_or_names_the_exercise_that_it_lacks(slug, tmp_path):
    use_unix_sockets()
    handout = released(COURSE.source(slug))
    client = NotebookClient(handout, allow_errors=True, timeout=300)
    with client.setup_kernel(cwd=tmp_path):
        student = Student(slug, client)
        problems = [f"unsolved: {problem}" for problem in student.problems(None)]
        while student.unsolved:
            latest = student.solve_next()
            prefix = f"solved up to {sorted(student.names_in({latest}))}"
            problems += [f"{prefix}: {x}" for x in student.problems(latest)]

    assert not problems, "\n".join(problems)
