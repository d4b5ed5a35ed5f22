"""`p2pkit labs new` writes a working lab; mistakes in it give clear errors."""

from __future__ import annotations

from pathlib import Path

import pytest

from p2pkit.classroom.lab_files import Course
from p2pkit.classroom.lab_files.new import new_lab
from p2pkit.core import LabError
from tests.classroom.own_lab import CHECKS, NOTEBOOK, SLUG, run_p2pkit
from tests.support.sandbox import needs_sandbox
from tests.support.sizes import large

pytestmark = [
    pytest.mark.usefixtures("one_processor"),
    pytest.mark.timeout(180),  # commands that start worker processes
]


@pytest.mark.slow
@needs_sandbox
def test_a_new_lab_is_verified_and_graded(tmp_path: Path) -> None:
    run_p2pkit(tmp_path, "labs", "new", SLUG)
    (tmp_path / "in" / "ada").mkdir(parents=True)
    (tmp_path / "in/ada" / NOTEBOOK).hardlink_to(
        tmp_path / "labs/source" / SLUG / NOTEBOOK
    )

    verified, graded = (
        run_p2pkit(tmp_path, "labs", "verify"),
        run_p2pkit(tmp_path, "grade", "in"),
    )

    assert verified.returncode == 0, verified.stdout + verified.stderr
    assert f"ada.{SLUG}: 100 of 100 points" in graded.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    ("file", "old", "new", "message"),
    [
        (CHECKS, "def wraps(", "def wraps((", "checks.py, line 10: SyntaxError"),
        (CHECKS, 'case["size"]', 'case["sise"]', "checks.py, line 11: AttributeError"),
        large(CHECKS, "return Verdict((finding,), case.seed)", "", "return a Verdict"),
        large(f"{SLUG}/wire.py", "rng.randint", "rng.rand", "cannot draw the param"),
        large(f"{SLUG}/__init__.py", "LAB = ", "lab = ", "must define LAB"),
        large(NOTEBOOK, '"cells"', "cells", "is not a valid notebook"),
        large(NOTEBOOK, "size=1000", "size=big", "with literal values"),
        large(CHECKS, '"1.1"', '"1.9"', "has no check '1.1'"),
        large(CHECKS, 'size = case["size"]', '__import__("os")._exit(3)', "abruptly"),
    ],
)
def test_authoring_mistake_gives_an_error_without_traceback(
    tmp_path: Path, file: str, old: str, new: str, message: str
) -> None:
    path = new_lab(Course(tmp_path / "labs"), SLUG) / file
    path.write_text(path.read_text("utf-8").replace(old, new), "utf-8")

    run = run_p2pkit(tmp_path, "labs", "verify")

    assert run.returncode == 1
    assert message in run.stdout + run.stderr
    assert "Traceback" not in run.stdout + run.stderr


@pytest.mark.parametrize("name", ["lab1_gossip", "My Lab", "../up"])
def test_new_lab_rejects_a_duplicate_or_invalid_name(tmp_path: Path, name: str) -> None:
    with pytest.raises(LabError, match=name):
        new_lab(Course(tmp_path), name)

    assert list(tmp_path.iterdir()) == []
