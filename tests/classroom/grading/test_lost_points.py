"""Right answers keep their points in the sandbox, and doubted ones are withheld."""

import json
import sys
import textwrap
from pathlib import Path

import nbformat
import pytest

from p2pkit.classroom.cells.loading import code_of_history, skipped_note
from p2pkit.classroom.labs.lab import find
from tests.classroom.own_lab import rows, run_here
from tests.classroom.ring_lab import write_ring_lab
from tests.support.sandbox import needs_sandbox

LABS = Path(__file__).parents[3] / "labs"
LAB = "lab0_wire"
NEWER = f"3.{sys.version_info.minor + 1}.0"
GRAPH = "import networkx as nx\ngraph = nx.Graph()\nnx.add_path(graph, [0, 1])"


def submit(folder, student, one, added="", version=NEWER, shown="", *, whole=False):
    """Hand in a `tick` that adds `one`; without the slow exercises unless `whole`."""
    book = nbformat.read(LABS / f"source/{LAB}/{LAB}.ipynb", 4)
    book.metadata.language_info = {"name": "python"}
    if version:
        book.metadata.language_info["version"] = version
    for cell in book.cells:
        if cell.source.startswith("def tick"):
            cell.source = f"def tick(own, heard=0):\n    return max(own, heard) + {one}"
        elif cell.source.startswith("class Pinger"):
            cell.source, start, rest = cell.source.partition("    async def ping")
            later = textwrap.dedent(start + rest) + "\nPinger.ping = ping"
            cell.source = f"{cell.source}\n{later}" if whole else ""
    extra = nbformat.v4.new_code_cell(added)
    extra.outputs = [nbformat.v4.new_output("display_data", {"text/plain": shown})]
    book.cells.insert(3, extra)
    (folder / "in" / student).mkdir(parents=True)
    nbformat.write(book, folder / "in" / student / f"{LAB}.ipynb")


def grade(folder, *words):
    run_here(folder, "grade", "--course", str(LABS), *words)
    return {row["student"]: row for row in rows(folder / "grades/grades.csv")}


def tick_check():
    return next(check for check in find(LAB) if "tick" in check.names)


@pytest.mark.slow
@needs_sandbox
def test_lazy_imports_library_calls_and_assigned_methods_count(tmp_path):
    one = 'round(2 * nx.pagerank(graph)[0]) * len("a".encode("cp1252"))'
    submit(tmp_path, "ada", one, GRAPH, whole=True)

    assert grade(tmp_path, "in")["ada"]["points"] == "100"


@pytest.mark.slow
@needs_sandbox
def test_doubts_only_errors_that_another_python_could_cause(tmp_path):
    check = tick_check()
    passed = f"{check.id} {check.sentence}: {check.points:g} of {check.points:g} points"
    submit(tmp_path, "wrong", "2")
    submit(tmp_path, "divides", "1 // 0")
    submit(tmp_path, "newer", "os.newer()", "import os")
    submit(tmp_path, "invented", "math.newer()", "import math", version="3.15.0")
    submit(tmp_path, "syntax", 'len(f"{own $ 1}")')
    submit(tmp_path, "misspelled", "herd")
    submit(tmp_path, "shown", "os.newer()", "import os", version="", shown=passed)
    submit(tmp_path, "typo", "os.newer()", "import os", version="")

    table = grade(tmp_path, "in")

    withheld = {student for student, row in table.items() if not row["points"]}
    assert withheld == {"newer", "syntax", "shown"}
    assert not table["newer"][check.id]
    (tmp_path / "course.toml").write_text(f'labs.{LAB}.accept = ["python"]')
    assert grade(tmp_path)["newer"]["points"] == table["typo"]["points"]


@pytest.mark.slow
@needs_sandbox
def test_a_course_without_a_secret_keeps_its_own_random_seeds(tmp_path, monkeypatch):
    monkeypatch.delenv("P2PKIT_COURSE_SECRET", raising=False)
    submit(tmp_path, "ada", "1")

    def seeds(out):
        run_here(
            tmp_path, "grade", "in", "--course", str(LABS), "--fresh", "--out", out
        )
        (result,) = json.loads((tmp_path / out / "grades.json").read_text())
        return [case["seed"] for check in result["checks"] for case in check["cases"]]

    assert seeds("one") == seeds("one") != seeds("two")


@pytest.mark.slow
@needs_sandbox
def test_an_override_shows_in_its_section_and_in_those_that_build_on_it(tmp_path):
    submit(tmp_path, "ada", "1")
    first = next(check for check in find(LAB) if "Pinger" in check.names)
    lines = [f"ada,{LAB},{check.id},1" for check in (first, tick_check())]
    (tmp_path / "o.csv").write_text("\n".join(["student,lab,check,points", *lines]))

    grade(tmp_path, "in", "--overrides", "o.csv")

    page = (tmp_path / f"grades/feedback/ada/{LAB}.html").read_text("utf-8")
    section = page.partition(f'id="check-{tick_check().id}"')[2].partition("<h2")[0]
    assert f"set this check to <b>1 of {tick_check().points:g} points" in section
    assert "counts" not in section
    assert f"builds on check {first.id}, which failed; the teacher" in page
    assert f"check {first.id}, which earned nothing" not in page


def test_a_check_names_a_skipped_statement_that_uses_the_answers_data():
    history = [
        "import json; steps = []",
        "list(map(steps.append, [1]))",
        "json.dump(steps, f)",
    ]
    history.append("def tick(own, heard=0): return len(steps)")

    code, _ = code_of_history(history, find(LAB).checks)

    note = skipped_note(code, tick_check())
    assert "did not run `list(map(steps.append, [1]))` (In [1])" in note
    assert not any("dump" in cell.source for cell in code.cells)


@pytest.mark.parametrize(
    "reads",
    ["print(len(steps))", "for x in steps: print(x)", "n = len(steps)", "steps"],
)
def test_a_check_does_not_name_a_statement_that_only_reads(reads):
    history = ["steps = []", reads, "def tick(own, heard=0): return len(steps)"]

    code, _ = code_of_history(history, find(LAB).checks)

    assert not skipped_note(code, tick_check())


@pytest.mark.slow
@needs_sandbox
def test_a_blank_written_answer_earns_nothing_without_a_decision(tmp_path):
    slug = "lab91_ring"
    write_ring_lab(tmp_path / "labs", slug)
    path = tmp_path / f"labs/source/{slug}/{slug}.ipynb"
    book = nbformat.read(path, 4)
    mark = {"grade": True, "solution": True, "grade_id": "why", "points": 25}
    mark |= {"locked": False, "task": False, "schema_version": 3}
    answer = nbformat.v4.new_markdown_cell("It wraps.", metadata={"nbgrader": mark})
    book.cells += [nbformat.v4.new_markdown_cell("Why?"), answer]
    nbformat.write(book, path)
    texts = {"stub": "YOUR ANSWER HERE", "empty": " ", "text": "No", "elsewhere": ""}
    for student, text in texts.items():
        answer.source = text
        if student == "elsewhere":
            book.cells.insert(1, nbformat.v4.new_markdown_cell("My answer: it wraps."))
        (tmp_path / "in" / student).mkdir(parents=True)
        nbformat.write(book, tmp_path / "in" / student / path.name)

    run_here(tmp_path, "grade", "in")

    table = rows(tmp_path / "grades/grades.csv")
    points = {row["student"]: row["points"] for row in table}
    assert points == {"stub": "100", "empty": "100", "text": "", "elsewhere": ""}
