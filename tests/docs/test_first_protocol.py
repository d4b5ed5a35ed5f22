"""Run the page "Your first protocol" in a kernel and check its documented output.

Each Python block is a cell. A text block below it is the cell's expected output.
"""

from __future__ import annotations

import re
from doctest import ELLIPSIS, NORMALIZE_WHITESPACE, OutputChecker
from pathlib import Path
from typing import Any

import nbformat
import pytest
from nbclient import NotebookClient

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

    assert len(checked) > 5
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
