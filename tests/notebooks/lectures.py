"""Read a lecture's source, and make the copy of it that tests run."""

import re
from copy import deepcopy
from functools import cache
from pathlib import Path
from textwrap import dedent

import nbformat

ROOT = Path(__file__).parents[2]
LECTURES = sorted((ROOT / "notebooks").glob("*.ipynb"))
STORED_SEED = 7
OTHER_SEEDS = (1, 2, 3, 4)

SOLUTION = re.compile(r"<details>\s*<summary>Solution</summary>(.*?)</details>", re.S)
CODE = re.compile(r"^ *```python\n(.*?)^ *```|<!-- check\n(.*?)-->", re.S | re.M)

RUN_CHECK = """
import contextlib as _contextlib, io as _io
with _contextlib.redirect_stdout(_io.StringIO()) as _said:
    exec({!r})
assert _said.getvalue().endswith(" is right.\\n"), _said.getvalue()
"""
"""Code that runs an exercise's check cell, and fails unless the answer is right."""


@cache
def read(lecture: Path) -> nbformat.NotebookNode:
    """Return a lecture, which all callers share: copy it before changing it."""
    return nbformat.read(lecture, as_version=4)


def cells(lecture: Path, kind: str) -> list[nbformat.NotebookNode]:
    return [one for one in read(lecture).cells if one.cell_type == kind]


def is_check(cell: nbformat.NotebookNode) -> bool:
    return "check" in cell.metadata.get("tags", ())


def is_textbook(cell: nbformat.NotebookNode) -> bool:
    """Return whether a cell holds a file of `p2pkit.textbook`, or a part of one."""
    return "textbook" in cell.metadata.get("tags", ())


def solutions(lecture: Path) -> list[str]:
    """Return the code of each folded solution with its checks; empty if it has none."""
    prose = "\n".join(one.source for one in cells(lecture, "markdown"))
    return [
        "\n".join(dedent(code or check) for code, check in CODE.findall(folded))
        for folded in SOLUTION.findall(prose)
    ]


def answer_checks(lecture: Path) -> dict[int, str]:
    """Return the code of the cells that check the reader's answer, by exercise."""
    return {
        int(found[1]): one.source
        for one in cells(lecture, "code")
        if (found := re.search(r"check_answer\(\s*answer_(\d)", one.source))
    }


def under_test(lecture: Path, seed: int) -> nbformat.NotebookNode:
    """Return a lecture with this seed, followed by the code of its solutions."""
    book = deepcopy(read(lecture))
    code = [one for one in book.cells if one.cell_type == "code"]
    code[0].source, count = re.subn(
        rf"(?m)^SEED = {STORED_SEED}\b", f"SEED = {seed}", code[0].source
    )
    assert count == 1, f"{lecture.name} does not set SEED in its first code cell"
    if seed != STORED_SEED:
        for cell in code:
            cell.source = cell.source.replace("# NBVAL_CHECK_OUTPUT\n", "")
    checks = answer_checks(lecture)
    for number, solution in enumerate(solutions(lecture), start=1):
        if number in checks:
            solution += RUN_CHECK.format(checks[number])
        book.cells += [nbformat.v4.new_code_cell(solution)] if solution else []
    return book
