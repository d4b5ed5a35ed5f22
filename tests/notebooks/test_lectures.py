"""Structural checks for every lecture; `run_lectures.py` executes them."""

import ast
import dis
import json
import re
from itertools import pairwise
from pathlib import Path
from types import CodeType

import pytest
from IPython.core.inputtransformer2 import TransformerManager

from p2pkit.classroom import listing
from tests.notebooks.lectures import (
    LECTURES,
    ROOT,
    answer_checks,
    cells,
    is_check,
    is_textbook,
    read,
    solutions,
)

FOLD = "When does this fail?"
ENDING = [
    "Summary",
    FOLD,
    "What this leaves out",
    "Exercises",
    "Where to go next",
    "Sources",
]
TEXTBOOK = {
    "05_kademlia": "kademlia",
    "07_chord": "chord",
    "09_gossip": "rumor",
    "12_flooding": "flooding",
    "13_random_walks": "random_walk",
}
PREDICT_LINE = "# Predict: run this cell, then enter your guess."
COLLAPSED = re.compile(r"# (Setup|Predict|Diagram|Plot|Check): ")
MAX_BYTES = 1_000_000
MAX_CELL_LINES = 45
MAX_CORE_MINUTES = 35
MAX_MINUTES_WITH_A_LISTING = 60
MAX_MINUTES_WITHOUT_SLIDERS = 10
MAX_CONCLUSION_WORDS = 30

pytestmark = pytest.mark.parametrize("lecture", LECTURES, ids=lambda one: one.stem)


def prose(lecture: Path) -> str:
    return "\n".join(one.source for one in cells(lecture, "markdown"))


def minutes(lecture: Path) -> int:
    (found,) = re.findall(r"\*\*Time:\*\* about (\d+)", prose(lecture))
    return int(found)


def outputs(lecture: Path) -> list:
    return [output for one in cells(lecture, "code") for output in one.outputs]


def calling(lecture: Path, name: str) -> list:
    return [one for one in cells(lecture, "code") if f"{name}(" in one.source]


def syntax(cell) -> ast.Module:
    return ast.parse(TransformerManager().transform_cell(cell.source))


def definitions(source: str) -> tuple[list[str], str, dict[str, str]]:
    """Return a listing's preamble, its class's name, and that class's members.

    The members are source text by name, and include those inherited from stages.
    """
    lines = source.splitlines()
    preamble, members, name = [], {}, "Protocol"

    def text(node):
        first = min(one.lineno for one in (node, *getattr(node, "decorator_list", ())))
        return "\n".join(lines[first - 1 : node.end_lineno])

    for node in ast.parse(source).body:
        if [ast.unparse(base) for base in getattr(node, "bases", ())] != [name]:
            preamble.append(text(node))
            continue
        name = node.name
        for one in node.body:
            if not isinstance(one, ast.Expr):  # each stage has its own docstring
                members[getattr(one, "name", text(one))] = text(one)
    return preamble, name, members


def operands(code: CodeType, *operations: str, nested: bool = False) -> set[str]:
    """Return the names on which compiled code performs these bytecode operations."""
    found = {one.argval for one in dis.Bytecode(code) if one.opname in operations}
    for one in code.co_consts:
        if nested and isinstance(one, CodeType):
            found |= operands(one, *operations, nested=True)
    return found


def test_lecture_opens_with_subject_question_goals_prerequisites_and_time(lecture):
    opening = read(lecture).cells[0].source

    assert re.match(r"# [^:\n]+: .+\?\n", opening)
    assert re.search(r"(?m)^- \*\*Goals:\*\* \S", opening)
    assert re.search(r"(?m)^- \*\*Prerequisites:\*\* \S", opening)
    assert re.search(r"(?m)^- \*\*Time:\*\* about \d+ minutes", opening)


def test_lecture_closing_sections_are_in_order(lecture):
    headings = re.findall(r"(?m)^## (.+)$", prose(lecture))

    assert headings[-len(ENDING) :] == ENDING


def test_a_core_lecture_fits_into_one_sitting(lecture):
    limit = MAX_MINUTES_WITH_A_LISTING if lecture.stem in TEXTBOOK else MAX_CORE_MINUTES

    assert lecture.stem.startswith("case") or minutes(lecture) <= limit


def test_the_summary_has_three_to_five_short_sentences(lecture):
    summary = re.search(r"(?s)## Summary\n(.*?)\n## ", prose(lecture))[1]
    conclusions = re.findall(r"(?m)^- (.+)", summary)

    assert 3 <= len(conclusions) <= 5
    for sentence in conclusions:
        assert len(sentence.split()) <= MAX_CONCLUSION_WORDS, sentence
        assert not re.search(r"[.?]\s+[A-Z]|; ", sentence), sentence


def test_the_other_conditions_are_folded_with_a_cell_to_run(lecture):
    book = [one for one in read(lecture).cells if not is_check(one)]
    start, end = (
        next(at for at, one in enumerate(book) if one.source.startswith(f"## {title}"))
        for title in ENDING[1:3]
    )
    heading, *folded = book[start:end]

    assert heading.source == f"## {FOLD}"
    assert heading.metadata["jp-MarkdownHeadingCollapsed"]
    assert any(one.get("outputs") for one in folded)


def test_a_core_protocol_opens_with_its_guide_and_shows_its_listing_whole(lecture):
    """A listing may come in stages: subclasses, of which the last is its class."""
    code = cells(lecture, "code")
    shown = "\n".join(one.source for one in code if is_textbook(one))

    if module := TEXTBOOK.get(lecture.stem):
        assert "guided=True" in code[1].source
        assert definitions(shown) == definitions(listing(f"textbook.{module}").source)
    else:
        assert not shown


def test_the_edited_class_differs_from_the_listing_in_one_line(lecture):
    if not (module := TEXTBOOK.get(lecture.stem)):
        pytest.skip("no listing")
    source = listing(f"textbook.{module}").source
    (cell,) = calling(lecture, "class Edited")
    *_, original = definitions(source)
    *_, changed = definitions(f"{source}\n{cell.source}")
    ((method, edited),) = changed.items() - original.items()
    pairs = zip(original[method].splitlines(), edited.splitlines(), strict=True)

    assert sum(old != new for old, new in pairs) == 1
    views = [view.source for view in calling(lecture, "watch")]
    assert any("watch(Edited, original=" in view for view in views)


def test_prose_says_probability_instead_of_odds(lecture):
    assert not re.findall(r"(?i)\bodds\b", prose(lecture))


def test_first_code_cell_has_all_imports_and_the_seed(lecture):
    first, *others = cells(lecture, "code")

    if lecture == LECTURES[0]:
        assert "watch(" in first.source, "the tour's first cell shows a network"
    else:
        assert first.source.startswith("# Setup: ")
    assert re.search(r"(?m)^SEED = 7\b", first.source)
    for cell in others:
        may_import = is_check(cell) or is_textbook(cell)
        assert may_import or not re.search(r"(?m)^(import|from) ", cell.source)
        assert not re.search(r"(?i)\bseed[ =]7\b", cell.source), "use SEED"


def test_cells_fit_on_a_screen(lecture):
    own = [one for one in cells(lecture, "code") if not is_textbook(one)]
    sizes = [len(one.source.splitlines()) for one in own]

    assert max(sizes) <= MAX_CELL_LINES


def test_predictions_are_widgets_with_collapsed_source(lecture):
    predictions = calling(lecture, "Predict")
    hidden = [
        one
        for one in cells(lecture, "code")
        if one.metadata.get("jupyter", {}).get("source_hidden") and not is_check(one)
    ]

    assert 2 <= len(predictions) <= 5
    assert "**Predict.**" not in prose(lecture)
    for cell in predictions:
        assert cell in hidden
        assert cell.source.splitlines()[0] == PREDICT_LINE
        assert len(cell.outputs) == 1, "other output gives the answer away: use show="
        assert "<details>" in cell.outputs[0].data["text/html"]


def test_an_experiment_has_sliders(lecture):
    if minutes(lecture) <= MAX_MINUTES_WITHOUT_SLIDERS:
        pytest.skip("a short lesson")
    shown = [one.get("data", {}).get("text/html", "") for one in outputs(lecture)]

    assert any('class="p2pkit-explore"' in one and "<img" in one for one in shown)


def test_exercises_have_folded_solutions_with_checked_code(lecture):
    exercises = re.findall(r"(?m)^\*\*Exercise \d\.\*\*", prose(lecture))
    found = solutions(lecture)

    assert 3 <= len(exercises) <= 6
    assert len(found) == len(exercises)
    asserted = {at for at, one in enumerate(found, start=1) if "assert " in one}
    assert len(asserted | set(answer_checks(lecture))) >= 2


def test_a_collapsed_cell_says_what_it_holds(lecture):
    for cell in cells(lecture, "code"):
        is_collapsed = cell.metadata.get("jupyter", {}).get("source_hidden", False)
        if not is_check(cell):
            assert is_collapsed == bool(COLLAPSED.match(cell.source)), cell.source


def test_the_reader_has_work_cells_answers_and_a_score(lecture):
    book = [one for one in read(lecture).cells if not is_check(one)]
    checks = answer_checks(lecture)

    assert cells(lecture, "code")[-1].source == "Score()"
    for cell, following in pairwise(book):
        if found := re.search(r"(?m)^\*\*Exercise (\d)\.", cell.source):
            number = int(found[1])
            assert following.source.startswith(f"# Exercise {number}: your work.")
            assert (f"answer_{number} = ..." in following.source) == (number in checks)
        if cell.cell_type == "code" and "Explore(" in cell.source:
            assert re.match(r"<details>\s*<summary>Answer<", following.source)
        if cell.cell_type == "code" and "check_answer(" in cell.source:
            assert cell.source.startswith("# Check:")
        if cell.source.startswith("diagrams."):
            pytest.fail(f"collapse this cell, under '# Diagram: ...':\n{cell.source}")


def test_lecture_cells_do_not_depend_on_names_defined_in_check_cells(lecture):
    """No cell of the student's copy reads a name that only a check defines."""
    of_checks, of_student = set(), set()
    for cell in cells(lecture, "code"):
        nodes = list(ast.walk(syntax(cell)))
        names = [one for one in nodes if isinstance(one, ast.Name)]
        bound = {one.id for one in names if isinstance(one.ctx, ast.Store)}
        bound |= {one.arg for one in nodes if isinstance(one, ast.arg)}
        bound |= {one.asname or one.name for one in nodes if isinstance(one, ast.alias)}
        bound |= {
            one.name for one in nodes if isinstance(one, ast.FunctionDef | ast.ClassDef)
        }
        if is_check(cell):
            of_checks |= bound
            assert not cell.outputs
            continue
        of_student |= bound
        assert not {one.id for one in names} & (of_checks - of_student)
        assert not any(isinstance(one, ast.Assert) for one in nodes), cell.source

    assert any(map(is_check, cells(lecture, "code")))


def test_no_cell_reassigns_a_name_that_an_earlier_cell_needs(lecture):
    """A reader who goes back to a cell finds its inputs under the same names."""
    needed = set()
    for cell in (one for one in cells(lecture, "code") if not is_check(one)):
        code = compile(syntax(cell), lecture.name, "exec")
        bound = operands(code, "STORE_NAME", "STORE_GLOBAL")
        assert not bound & needed, cell.source
        needed |= operands(code, "LOAD_NAME", "LOAD_GLOBAL", nested=True) - bound


def test_predictions_read_only_the_trace_of_a_cluster_that_gets_closed(lecture):
    """After *Start over*, a reader runs these cells again."""
    code = "\n".join(one.source for one in cells(lecture, "code") if not is_check(one))
    closed = set(re.findall(r"(\w+)\.close\(\)", code))

    for cell in calling(lecture, "Predict"):
        nodes = ast.walk(ast.parse(re.sub(r"\w+\.trace\b", "trace", cell.source)))
        assert not closed & {one.id for one in nodes if isinstance(one, ast.Name)}


def test_no_lecture_cell_outputs_a_bare_tuple(lecture):
    for cell in cells(lecture, "code"):
        for last in syntax(cell).body[-1:]:
            is_tuple = isinstance(last, ast.Expr) and isinstance(last.value, ast.Tuple)
            assert not is_tuple, cell.source


def test_outputs_come_from_a_single_top_to_bottom_run(lecture):
    counts = [one.execution_count for one in cells(lecture, "code")]

    assert counts == list(range(1, len(counts) + 1))


def test_outputs_hold_no_error_no_warning_and_no_live_widget(lecture):
    for output in outputs(lecture):
        assert output.output_type != "error"
        assert output.get("name") != "stderr"
        assert not any("widget" in kind for kind in output.get("data", ()))


def test_outputs_have_no_remote_resources_scripts_or_local_paths(lecture):
    shown = json.dumps(outputs(lecture))

    assert not re.search(r"(?:src|href)=\\?[\"']?https?:", shown)
    assert "<script" not in shown
    assert not re.search(r"(?<![\w+/])/(?:home|root|Users|tmp)/", shown)
    assert str(ROOT) not in lecture.read_text("utf-8")


def test_stored_listings_match_the_current_source(lecture):
    for cell in cells(lecture, "code"):
        if cell.source.startswith("listing("):
            shown = cell.outputs[0].data["text/plain"]
            now = repr(listing(*re.findall(r'"([^"]+)"', cell.source)))
            assert shown.strip() == now.strip(), f"{cell.source}: run make notebooks"


def test_file_is_small_and_has_no_machine_specific_metadata(lecture):
    metadata = read(lecture).metadata

    assert lecture.stat().st_size < MAX_BYTES
    assert metadata.kernelspec.name == "python3"
    assert "version" not in metadata.language_info
