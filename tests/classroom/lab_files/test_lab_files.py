"""Converting cells to stubs, code pieces and wrong answers; invalid input raises."""

from pathlib import Path
from typing import Any

import nbformat.v4
import pytest

from p2pkit.classroom.lab_files import export, hidden_cases, mark_of, module_text
from p2pkit.classroom.lab_files.release import (
    released,
    run_in_process,
    without_hidden,
    without_solutions,
)
from p2pkit.classroom.lab_files.verify import (
    CellEdit,
    WrongAnswer,
    apply_wrong_answer,
    read_wrong,
)
from p2pkit.core import LabError

METHOD = (
    "def f(x):\n    ### BEGIN SOLUTION\n    return x\n    ### END SOLUTION\n    # end"
)
CHECK = (
    'lab.check("1.2")\n### BEGIN HIDDEN TESTS\n'
    'lab.hidden("1.2", nodes=9, loss=0.5)\n### END HIDDEN TESTS'
)


def notebook(*sources: str) -> Any:
    cells = []
    for number, source in enumerate(sources):
        mark = {
            "grade": False, "grade_id": f"cell{number}", "locked": False,
            "schema_version": 3, "solution": True, "task": False,
        }  # fmt: skip
        cell = nbformat.v4.new_code_cell(source, metadata={"nbgrader": mark})
        cells.append(cell)
    return nbformat.v4.new_notebook(cells=cells)


def test_solution_of_a_function_becomes_a_stub_that_raises() -> None:
    assert without_solutions(METHOD) == (
        "def f(x):\n    # YOUR CODE HERE\n    raise NotImplementedError()\n    # end"
    )


@pytest.mark.parametrize(
    ("kind", "text", "left"),
    [
        ("code", "def f(x):\n    return x", "# YOUR CODE HERE"),
        ("code", "prediction_1 = 0.94", "# YOUR CODE HERE"),
        ("code", "prediction_1 = None\nx = 1", "# YOUR CODE HERE"),
        ("code", "prediction_1 = None  # a share", "prediction_1 = None  # a share"),
        ("markdown", "Because it wraps around.", "YOUR ANSWER HERE"),
    ],
)
def test_solution_cell_without_markers_is_cleared(
    kind: str, text: str, left: str
) -> None:
    source = notebook(text)
    source.cells[0].cell_type = kind

    assert released(source).cells[0].source == left


@pytest.mark.parametrize("header", ["", "# Hi\nfrom __future__ import annotations\n"])
@pytest.mark.parametrize(
    ("installed", "runs"),
    [("0.9.3", False), ("0.10.0", True), ("0.11.0.dev1", True), ("1.0.0", True)],
)
def test_handout_tells_a_student_with_an_older_p2pkit_to_upgrade(
    header: str, installed: str, runs: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    source = notebook(f"{header}import math")
    source.cells[0].metadata.tags = ["setup"]
    source.cells[0].metadata.nbgrader.update(locked=True, solution=False)
    monkeypatch.setattr("p2pkit.__version__", "0.10.2")
    handout = released(source)
    monkeypatch.setattr("p2pkit.__version__", installed)
    namespace: dict[str, Any] = {}

    problems = run_in_process(export(handout), namespace)

    advice = f"needs p2pkit 0.10 or later, and you have {installed}: upgrade"
    assert ("math" in namespace) == runs
    assert (advice in "".join(problems)) != runs


def test_hidden_cases_are_read_without_being_run() -> None:
    (case,) = hidden_cases(CHECK)

    assert (case.check_id, case.given) == ("1.2", {"nodes": 9, "loss": 0.5})
    assert without_hidden(CHECK) == 'lab.check("1.2")'


@pytest.mark.parametrize(
    "inside", ["import os", "lab.hidden(name)", "lab.check('1')", "x = lab.hidden('1')"]
)
def test_hidden_region_may_contain_only_hidden_cases(inside: str) -> None:
    source = f"### BEGIN HIDDEN TESTS\n{inside}\n### END HIDDEN TESTS"

    with pytest.raises(LabError, match=r"holds calls of lab\.hidden alone"):
        hidden_cases(source)


@pytest.mark.parametrize("what", ["SOLUTION", "HIDDEN TESTS"])
def test_rejects_unterminated_region(what: str) -> None:
    strip = without_solutions if what == "SOLUTION" else without_hidden

    with pytest.raises(LabError, match="never ends"):
        strip(f"### BEGIN {what}\npass")


@pytest.mark.parametrize(
    "metadata", [{}, {"nbgrader": 7}, {"nbgrader": {"grade_id": 1, "solution": []}}]
)
def test_malformed_nbgrader_metadata_is_ignored(metadata: dict[str, Any]) -> None:
    assert mark_of({"metadata": metadata}) is None


def test_magics_are_skipped_and_syntax_errors_are_reported() -> None:
    pieces = export(notebook("%matplotlib inline\nx = 1", "def f(:", "y = x + 1"))
    namespace: dict[str, Any] = {}

    problems = run_in_process(pieces, namespace)

    assert namespace["y"] == 2
    assert problems == ["cell cell1 is not Python in line 1: invalid syntax"]
    assert module_text(pieces).startswith("# %% cell0\nNone\nx = 1")


def test_failing_cell_does_not_stop_later_cells() -> None:
    namespace: dict[str, Any] = {}

    problems = run_in_process(export(notebook("1 / 0", "z = 3")), namespace)

    assert namespace["z"] == 3
    assert problems == ["cell cell0 raised ZeroDivisionError: division by zero"]


def test_first_cell_wins_when_grade_ids_are_duplicated() -> None:
    twice = notebook("x = 1", "x = 2")
    twice.cells[1].metadata.nbgrader.grade_id = "cell0"

    assert [piece.source for piece in export(twice)] == ["x = 1"]


def test_wrong_answer_patch_must_match_the_solution_exactly_once() -> None:
    source = notebook("a = 1\nb = 1")
    wrong = WrongAnswer("one less", {}, (CellEdit("cell0", new="= 0", old="= 1"),))

    with pytest.raises(LabError, match="is there 2 times instead of once"):
        apply_wrong_answer(source, wrong)


def test_rejects_a_malformed_wrong_answer_file(tmp_path: Path) -> None:
    path = tmp_path / "mistake.toml"
    path.write_text('says = "a mistake"\nlooses = {}\n')

    with pytest.raises(LabError, match=r"mistake\.toml is no wrong answer"):
        read_wrong(path)
