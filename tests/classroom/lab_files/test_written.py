"""Written answers: what students receive of them, and their points."""

from pathlib import Path
from typing import Any

import nbformat
import pytest
from typer.testing import CliRunner

from p2pkit.classroom.lab_files import released
from p2pkit.cli.app import app
from p2pkit.core import LabError

SCHEME = "=== BEGIN MARK SCHEME ===\n![](attachment:key.png)\n=== END MARK SCHEME ==="
WRITTEN = {"grade": True, "solution": True, "grade_id": "why", "points": 10}


def notebook(text: str, mark: dict[str, Any] | None) -> Any:
    metadata = {"nbgrader": mark} if mark else {}
    cell = nbformat.v4.new_markdown_cell(text, metadata=metadata)
    cell.attachments = {"key.png": {"image/png": "AAAA"}}
    return nbformat.v4.new_notebook(cells=[cell])


@pytest.mark.parametrize("mark", [WRITTEN, {"locked": True, "grade_id": "task"}])
def test_mark_scheme_is_removed_from_the_released_notebook(
    mark: dict[str, Any],
) -> None:
    answer = "\n### BEGIN SOLUTION\nx\n### END SOLUTION" * (mark is WRITTEN)

    (cell,) = released(notebook(f"## Mark scheme\n{SCHEME}{answer}", mark)).cells

    assert (cell.source, cell.attachments) == ("## Mark scheme", {})


@pytest.mark.parametrize(
    ("text", "mark"),
    [(SCHEME, None), (SCHEME.lower(), WRITTEN), (SCHEME.split("!")[0], WRITTEN)],
)
def test_release_rejects_a_mark_scheme_that_it_cannot_remove(
    text: str, mark: Any
) -> None:
    with pytest.raises(LabError, match="MARK SCHEME"):
        released(notebook(text, mark))


def test_labs_list_command_shows_points_for_written_answers(tmp_path: Path) -> None:
    path = tmp_path / "source/lab0_wire/lab0_wire.ipynb"
    path.parent.mkdir(parents=True)
    nbformat.write(notebook("", WRITTEN), path)

    said = CliRunner().invoke(app, ["labs", "list", "--course", str(tmp_path)]).output

    assert " 110 points" in said
    assert "10 points for written answers" in said
