"""Run the page "Your first protocol" in a kernel and check its documented output.

Each Python block is a cell. A text block below it is the cell's expected output.
Blocks with a title are the files of the section on testing.
"""

import re
import subprocess
import sys
from doctest import ELLIPSIS, NORMALIZE_WHITESPACE, OutputChecker
from pathlib import Path
from typing import Any

import nbformat
import pytest
from nbclient import NotebookClient

from tests.docs.blocks import BLOCK, matches

PAGE = Path(__file__).parents[2] / "docs" / "first_protocol.md"
BLOCKS = re.compile(r"^```python\n(.*?)^```\n(?:\n```text\n(.*?)^```$)?", re.M | re.S)

pytestmark = [
    pytest.mark.slow,
    pytest.mark.sockets,
    pytest.mark.timeout(120),  # a kernel, and a cluster of processes in it
]


@pytest.fixture(scope="module")
def page() -> list[tuple[Any, str]]:
    """Return each executed cell of the page with its expected output."""
    blocks = BLOCKS.findall(PAGE.read_text(encoding="utf-8"))
    cells = [nbformat.v4.new_code_cell(code) for code, _ in blocks]
    notebook = nbformat.v4.new_notebook(cells=cells)
    # The kernel may send one printed line in several pieces.
    NotebookClient(
        notebook, timeout=60, coalesce_streams=True, kernel_name="python3"
    ).execute()
    return [(cell, expected) for cell, (_, expected) in zip(cells, blocks, strict=True)]


def printed(cell: Any) -> str:
    """Return a cell's text output: stderr, then stdout, then its value."""
    streams = {one.name: one.text for one in cell.outputs if "text" in one}
    values = [o.data for o in cell.outputs if o.output_type == "execute_result"]
    texts = [streams.get("stderr", ""), streams.get("stdout", "")]
    return "".join(texts + [data["text/plain"] for data in values])


def test_each_cell_prints_its_documented_output(page: list[tuple[Any, str]]) -> None:
    options = ELLIPSIS | NORMALIZE_WHITESPACE
    checked = [(expected, printed(cell)) for cell, expected in page if expected]

    assert len(checked) >= 5
    for expected, output in checked:
        assert OutputChecker().check_output(expected, output, options), output


def test_no_cell_warns_unless_the_page_says_so(page: list[tuple[Any, str]]) -> None:
    for cell, expected in page:
        errors = [one.text for one in cell.outputs if one.get("name") == "stderr"]
        assert not errors or "Warning" in expected, errors


def test_watch_renders_the_protocol_as_an_image(page: list[tuple[Any, str]]) -> None:
    (watched,) = [cell for cell, _ in page if cell.source == "watch(cluster)\n"]
    (shown,) = [one.data for one in watched.outputs if "data" in one]

    assert "greet reached 5 of 5 others" in shown["text/html"]


def test_the_views_show_the_code_and_the_edit(
    page: list[tuple[Any, str]],
) -> None:
    shown = [
        "".join(one.data.get("text/html", "") for one in cell.outputs if "data" in one)
        for cell, _ in page
        if "watch(" in cell.source
    ]
    _, code, difference = shown

    assert "greet" in code
    assert "HELLO" in difference


def run_pytest(folder: Path) -> str:
    command = [sys.executable, "-m", "pytest", "-v"]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True)
    return done.stdout + done.stderr


def test_pytest_finds_the_bug_of_the_board_and_passes_its_fix(tmp_path: Path) -> None:
    blocks = BLOCK.findall(PAGE.read_text(encoding="utf-8"))
    files = {title: text for _, title, text in blocks}
    last_line = "        self.notes = set()\n"
    spawn = "        self.spawn(self._repeat())\n"
    fixed = files["board.py"].replace(last_line, last_line + spawn)
    fixed += files["the end of board.py"]
    with_kills = files["test_board.py"].replace("cut=1", "cut=1, kill=2")
    (tmp_path / "board.py").write_text(files["board.py"])
    (tmp_path / "test_board.py").write_text(files["test_board.py"])

    before = run_pytest(tmp_path)
    (tmp_path / "board.py").write_text(fixed)
    (tmp_path / "test_kills.py").write_text(with_kills)
    after = run_pytest(tmp_path)

    assert matches(files["output"], before), before
    assert "1 failed, 3 passed" in after, after
    assert "test_kills.py::test_no_note_is_lost_under_faults FAILED" in after
    assert "misses a note" in after
