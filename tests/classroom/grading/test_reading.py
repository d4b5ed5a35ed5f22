"""A submission must be a regular file; otherwise the error says what it is."""

import json
import os
import socket
from pathlib import Path

import pytest
from nbformat.v4 import new_code_cell, new_notebook, new_output

from p2pkit.classroom.grading.notebooks import (
    MAX_CONTAINERS,
    Submission,
    Unreadable,
    content,
    notebook,
)
from p2pkit.classroom.grading.submissions.finding import found
from tests.support.ordinary_user import OrdinaryUser

SLUG = "lab1_gossip"
NAME = f"{SLUG}.ipynb"


def link(path: Path) -> None:
    path.symlink_to(path.parent.parent / "bob" / NAME)


def dangling(path: Path) -> None:
    path.symlink_to("nowhere")


def bind(path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as sock:
        sock.bind(str(path))


def device(path: Path) -> None:
    try:
        os.mknod(path, 0o600 | 0o020000, os.makedev(1, 5))  # like /dev/zero
    except PermissionError as error:
        pytest.skip(f"needs the right to make devices: {error}")


KINDS = pytest.mark.parametrize(
    ("make", "kind"),
    [
        (link, "a symbolic link, which could lead to another's work"),
        (dangling, "a symbolic link, which could lead to another's work"),
        (Path.mkdir, "a folder"),
        (os.mkfifo, "a named pipe"),
        (bind, "a socket"),
        (device, "a device"),
    ],
)


@pytest.fixture
def ada(tmp_path: Path) -> Path:
    """Ada's empty submission folder; Bob's already holds a notebook."""
    for student in ("ada", "bob"):
        (tmp_path / student).mkdir()
    (tmp_path / "bob" / NAME).write_bytes(b"{}")
    return tmp_path / "ada"


@KINDS
def test_error_names_the_type_of_a_non_regular_file(ada, make, kind):
    make(ada / NAME)

    with pytest.raises(Unreadable) as caught:
        content(ada / NAME)

    assert str(caught.value) == f"it is {kind}: submit the notebook itself"


@KINDS
def test_non_regular_file_is_attributed_without_affecting_others(ada, make, kind):
    make(ada / NAME)

    works, remarks = found([ada.parent], [SLUG])

    assert works == [
        Submission(ada / NAME, "ada", SLUG),
        Submission(ada.parent / "bob" / NAME, "bob", SLUG),
    ]
    assert remarks == []


def test_symlinked_folder_is_reported_and_not_followed(ada):
    (ada.parent / "eve").symlink_to(ada.parent / "bob")

    paths = dict(found([ada.parent], [SLUG])[1])

    assert list(paths) == [ada.parent / "eve"]
    assert paths[ada.parent / "eve"].startswith("it is a symbolic link, which could")


def test_symlink_passed_explicitly_is_not_followed(ada):
    (ada.parent / "all").symlink_to(ada.parent / "bob")

    _, ((path, why),) = found([ada.parent / "all"], [SLUG])

    assert path == ada.parent / "all"
    assert why.startswith("it is a symbolic link, which could lead to another's work")


@pytest.mark.slow
def test_unreadable_folder_is_reported(
    ordinary_user: OrdinaryUser,
):
    said = ordinary_user.python(
        f"""
from pathlib import Path
from p2pkit.classroom.grading.submissions.finding import found

closed = Path({str(ordinary_user.home)!r}) / "in" / "ada"
closed.mkdir(parents=True)
closed.chmod(0)
print(*found([closed.parent], ["lab1_gossip"])[1])
"""
    )

    assert "ada'), sentence='it cannot be read: Permission denied')" in said


def test_brackets_in_output_do_not_count_toward_the_complexity_limit():
    printed = "[" * (MAX_CONTAINERS + 1)
    cell = new_code_cell("x = 1", outputs=[new_output("stream", text=printed)])

    (left,) = notebook(json.dumps(new_notebook(cells=[cell])).encode()).cells

    assert (left.source, left.outputs) == ("x = 1", [])
