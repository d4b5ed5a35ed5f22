"""`p2pkit labs similar` flags a disguised copy, but not stubs or declared partners."""

from pathlib import Path

import pytest
from typer.testing import CliRunner

from p2pkit.cli.app import app
from tests.classroom.grading.cheats.builders import (
    COURSE,
    SLUG,
    bytes_of,
    cell,
    solved,
    stub,
)

pytestmark = pytest.mark.usefixtures("one_processor")


@pytest.mark.slow
def test_plagiarism_report_pairs_a_renamed_copy_with_its_original(
    tmp_path: Path,
) -> None:
    copy = solved()
    for one in (cell(copy, "push"), cell(copy, "monger")):
        one.source = "# <script>\n" + one.source.replace("sender", "source")
    books = {"ada": solved(), "ben": copy, "cy": solved()}
    books |= {f"stub{number}": stub() for number in range(4)}
    for student, notebook in books.items():
        (tmp_path / "in" / student).mkdir(parents=True)
        (tmp_path / "in" / student / f"{SLUG}.ipynb").write_bytes(bytes_of(notebook))
    (tmp_path / "course.toml").write_text('pairs = [["ada", "cy"]]')
    options = [
        "--course",
        str(COURSE.root),
        "--settings",
        str(tmp_path / "course.toml"),
    ]

    run = CliRunner().invoke(app, ["labs", "similar", str(tmp_path / "in"), *options])

    assert run.stdout.splitlines()[:-1] == [
        f"{SLUG}: ada and ben share 100%",
        f"{SLUG}: ben and cy share 100%",
    ]
    page = (tmp_path / "grades" / "similarity" / f"{SLUG}.html").read_text("utf-8")
    assert "<mark>" in page
    assert "<script>" not in page
    assert "<mark>from p2pkit" not in page
