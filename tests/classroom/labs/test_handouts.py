"""What a handout shows beside its exercises, and what its closing cells leave alone."""

import ast
import re
import symtable
from importlib import import_module

import pytest

from p2pkit.classroom.lab_files import marked, released
from p2pkit.core import Message
from tests.classroom.labs.solutions import COURSE


@pytest.mark.parametrize("slug", COURSE.slugs)
def test_each_message_that_a_solution_builds_is_listed(slug: str) -> None:
    notebook = COURSE.source(slug)
    wire = vars(import_module(f"p2pkit.classroom.labs.{slug}.wire"))
    exercises = [cell.source for cell, mark in marked(notebook) if mark.solution]
    nodes = (node for source in exercises for node in ast.walk(ast.parse(source)))
    called = {ast.unparse(node.func) for node in nodes if isinstance(node, ast.Call)}
    classes = {name for name in called if isinstance(wire.get(name), type)}

    text = "\n".join(cell.source for cell in notebook.cells)

    listed = re.findall(r'listing\("[\w.]+\.wire", "(\w+)"\)', text)
    assert {name for name in classes if issubclass(wire[name], Message)} <= set(listed)


@pytest.mark.slow
@pytest.mark.parametrize("slug", COURSE.slugs)
def test_handout_names_its_answers_and_runs_all_checks(slug: str) -> None:
    cells = [cell.source for cell in released(COURSE.source(slug)).cells]
    answers = {name for check in COURSE.lab(slug) for name in check.answers}

    assert answers <= set(re.findall(r"answer\w*", "\n".join(cells)))
    assert "lab.grade()" in cells


def closing_cells(slug: str) -> list[str]:
    cells = [
        cell.source for cell in COURSE.source(slug).cells if cell.cell_type == "code"
    ]
    return cells[cells.index("lab.grade()") + 1 :]


@pytest.mark.parametrize("slug", [*COURSE.slugs[:6], "lab8_swarm"])
def test_closing_cells_define_only_names_of_their_own(slug: str) -> None:
    table = symtable.symtable("\n".join(closing_cells(slug)), slug, "exec")

    names = {
        x.get_name() for x in table.get_symbols() if x.is_assigned() or x.is_imported()
    }

    assert names
    assert {name for name in names if not name.startswith("demo_")} <= {"Challenger"}


@pytest.mark.parametrize("slug", COURSE.slugs[:6])
def test_the_cell_that_crashes_a_node_first_opens_a_view(slug: str) -> None:
    [cell] = [source for source in closing_cells(slug) if ".kill(" in source]

    assert "watch(" in cell.partition(".kill(")[0]
