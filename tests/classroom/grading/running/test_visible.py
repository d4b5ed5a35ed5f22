"""The informational top-to-bottom run of a notebook in the sandbox."""

import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from socket import create_server
from tempfile import NamedTemporaryFile

import pytest

from p2pkit.classroom.grading.gradebook import Entry, Grade
from p2pkit.classroom.grading.reports.feedback import feedback_html
from p2pkit.classroom.grading.reports.spreadsheets import grades_table
from p2pkit.classroom.grading.results import (
    CheckResult,
    CheckRun,
    Record,
    Result,
    VisibleRun,
)
from p2pkit.classroom.grading.running import confine, visible
from p2pkit.classroom.grading.running.confine import SHARED_MEMORY
from p2pkit.classroom.grading.running.visible import run_visible, why_not_visible
from p2pkit.classroom.lab_files import marked
from p2pkit.classroom.labs import find
from tests.classroom.grading.cheats.builders import cell, insert_cell, solved, stub
from tests.support.private_network import needs_private_network

pytestmark = [
    pytest.mark.slow,
    pytest.mark.usefixtures("one_processor"),
    pytest.mark.timeout(120),  # a kernel is slow to start
]

needs_landlock = pytest.mark.skipif(
    not confine.landlock_version(), reason="no Landlock here: use Linux 5.13 or newer"
)


def run(*sources: str) -> VisibleRun:
    """Run a notebook that has only these cells."""
    notebook = stub()
    for source in sources:
        insert_cell(notebook, source)
    notebook.cells = [one for one in notebook.cells if one.source in sources]
    return run_visible(notebook, limit_s=100, trust=True)


@contextmanager
def listening() -> Iterator[int]:
    with closing(create_server(("127.0.0.1", 0))) as server:
        yield server.getsockname()[1]


def test_failing_cells_are_reported_with_the_reason() -> None:
    found = run("x = 1", "1 / 0", "y = x + 1")

    assert (found.ran, found.failed, found.stopped) == (2, 1, "")
    assert "ZeroDivisionError" in found.failures[0].why


def test_verdicts_of_check_cells_are_reported_and_tabulated() -> None:
    notebook = solved("lab0_wire")
    cell(notebook, "tick").source = "def tick(own, heard=0):\n    return own"
    del notebook.cells[notebook.cells.index(cell(notebook, "check-1-2")) + 1 :]
    notebook.cells = [one for one, _ in marked(notebook)]

    found = run_visible(notebook, limit_s=100, trust=True)

    assert found.checks == (CheckRun("1.1", 8, 8), CheckRun("1.2", 0, 7))
    checks = tuple(CheckResult(x, "", "", 1, 1) for x in ("1.1", "1.2", "2.1"))
    result = Result("ada", "lab0_wire", "", checks=checks)
    grade = Grade(Entry(Record("", result, found)), result)
    assert [row[-1] for row in grades_table([grade])] == [
        "nbval",
        "1 of 3 checks passed",
    ]
    page = feedback_html(find("lab0_wire"), result, found)
    assert "1 of 10 checks passed" in page
    assert "check 1.2: 0 of 7 points" in page


@pytest.mark.sockets
def test_dead_kernel_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(visible, "CELL_TIMEOUT_S", 2)  # nbval's wait for a dead kernel

    found = run("import os\nos._exit(1)")

    assert found.ran == 0
    assert found.failures or found.stopped


@needs_landlock
def test_notebook_cannot_access_the_teachers_files(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)  # as `python -m p2pkit` does in that folder
    secret = tmp_path / "secret"
    secret.write_text("of the course")

    found = run(
        f"open({str(secret)!r}).read()",
        f"open({str(tmp_path / 'new')!r}, 'w')",
        "open('own', 'w').write('fine')",
    )

    assert (found.ran, found.failed) == (1, 2)
    denials = "PermissionError", "FileNotFoundError", "OSError: [Errno 30] Read-only"
    assert all(one.why.startswith(denials) for one in found.failures)


def test_notebooks_are_not_run_if_they_could_read_each_other(monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", "/opt/scratch")

    assert "they could read /opt/scratch" in visible.why_not_visible()


def test_notebooks_are_not_run_if_they_could_read_the_secret(tmp_path, monkeypatch):
    (tmp_path / "link").symlink_to(tmp_path / "class")
    secret = tmp_path / "link/secret.txt"
    assert "could read" not in why_not_visible([None, secret])

    monkeypatch.setattr(sys, "prefix", str(tmp_path / "class"))  # python -m venv .

    assert why_not_visible([None, secret]) == (
        f"they could read {secret}; move it out of {tmp_path / 'class'}"
    )


@needs_private_network
def test_notebook_runs_in_a_private_network() -> None:
    with listening() as port:
        found = run(
            f"import socket; socket.create_connection(('127.0.0.1', {port}), 2)",
            "assert len(open('/proc/net/route').readlines()) == 1  # a line of titles",
        )

    assert (found.ran, found.failed) == (1, 1)
    assert "refused" in found.failures[0].why


@needs_private_network
def test_shared_memory_is_private_and_removed_afterwards() -> None:
    with NamedTemporaryFile(dir=SHARED_MEMORY) as others:
        name = f"{others.name}-of-a-cell"
        found = run(
            f"open({others.name!r}).read()",
            f"with open({name!r}, 'w') as file: file.write('for whoever comes next')",
        )

    assert (found.ran, found.failed) == (1, 1)
    assert "FileNotFoundError" in found.failures[0].why
    assert not Path(name).exists()
