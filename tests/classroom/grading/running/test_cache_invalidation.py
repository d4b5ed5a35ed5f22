"""Cached grades are invalidated when the grading code changes."""

import shutil
from pathlib import Path

import pytest

from p2pkit.classroom.grading.running import grader
from p2pkit.classroom.grading.running.grader import Policy, key_of
from p2pkit.classroom.lab_files import Course

COURSE = Course(Path(__file__).parents[4] / "labs")
SLUG = "lab0_wire"
LABS = "classroom/labs"


@pytest.fixture
def copy(tmp_path: Path) -> Path:
    """A copy of the package that the test can modify."""
    shutil.copytree(grader.ROOT, tmp_path / "p2pkit", ignore=_not_code)
    return tmp_path / "p2pkit"


def _not_code(folder: str, names: list[str]) -> list[str]:
    paths = [Path(folder, one) for one in names]
    return [one.name for one in paths if one.is_file() and one.suffix != ".py"]


def digests(root: Path) -> tuple[bytes, bytes]:
    return grader.shared_digest(root), grader.lab_digest(SLUG, root)


def change(copy: Path, name: str) -> None:
    assert (copy / name).exists()
    with (copy / name).open("a") as file:
        file.write("# another line\n")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "is_shared"),
    [
        ("harness/scenarios/findings.py", True),
        ("cluster/backends/real.py", True),
        ("untrusted/values.py", True),
        ("classroom/cells/slicing.py", True),
        ("classroom/lab_files/release.py", True),
        (f"{LABS}/check.py", True),
        ("sim/simulation.py", True),
        ("introspection/attributes.py", True),
        (f"{LABS}/{SLUG}/checks.py", False),
    ],
)
def test_code_that_decides_grades_changes_a_digest(copy, name, is_shared):
    shared, own = digests(grader.ROOT)

    change(copy, name)

    assert (grader.shared_digest(copy) != shared) == is_shared
    assert (grader.lab_digest(SLUG, copy) != own) == (not is_shared)


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", ["cli/demo.py", "view/live.py", f"{LABS}/lab1_gossip/wire.py"]
)
def test_unrelated_code_does_not_change_the_digests(copy, name):
    change(copy, name)

    assert digests(copy) == digests(grader.ROOT)


def test_a_file_that_is_moved_changes_the_digest(copy):
    (copy / "harness/scenarios/mock_neighbors.py").rename(copy / "harness/mocking.py")

    assert grader.shared_digest(copy) != grader.SHARED_DIGEST


def test_cache_key_depends_on_the_grading_code(copy, monkeypatch):
    key = key_of(b"{}", SLUG, COURSE, Policy("x"))
    change(copy, "harness/scenarios/findings.py")

    monkeypatch.setattr(grader, "SHARED_DIGEST", grader.shared_digest(copy))

    assert key_of(b"{}", SLUG, COURSE, Policy("x")) != key
