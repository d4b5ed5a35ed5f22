"""The commands of docs/grading.md lead from a clone to three students' grades."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.classroom.own_lab import rows
from tests.docs.blocks import BLOCK, matches
from tests.repository import tree
from tests.support.sandbox import needs_sandbox

BLOCKS = BLOCK.findall((tree.ROOT / "docs/grading.md").read_text("utf-8"))
FILES = {title: text for _, title, text in BLOCKS}


def run(folder: Path, script: str) -> str:
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    done = subprocess.run(
        ["sh", "-ec", script],
        cwd=folder,
        env=os.environ | {"PATH": path},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    assert done.returncode == 0, done.stdout
    return done.stdout


def points_in(course: Path) -> dict[str, str]:
    return {row["student"]: row["points"] for row in rows(course / "grades/grades.csv")}


@pytest.mark.thorough
@needs_sandbox
@pytest.mark.timeout(600)  # it grades a whole lab
def test_three_notebooks_are_graded_and_one_grade_is_overridden(tmp_path: Path) -> None:
    scripts = [text for kind, _, text in BLOCKS if kind == "sh"]
    set_up, release, collect, grade, explain, apply = scripts
    clone = tmp_path / "p2pkit"
    clone.mkdir()
    (clone / "labs").symlink_to(tree.ROOT / "labs")
    course = tmp_path / "my-course"
    run(clone, set_up.removeprefix(". .venv/bin/activate\n"))
    (course / "course.toml").write_text(FILES["course.toml"])
    run(course, release + collect)

    printed = run(course, grade)

    # The students finish in any order.
    expected = "\n".join(sorted(FILES["output"].splitlines()))
    assert matches(expected, "\n".join(sorted(printed.splitlines()))), printed
    assert points_in(course) == {"ada": "100", "ben": "0", "zoe": "0"}
    assert (course / "grades/feedback/ada/lab1_gossip.html").is_file()
    assert "100" in run(course, explain)

    settings = 'overrides = "overrides.csv"\n' + FILES["course.toml"]
    (course / "course.toml").write_text(settings)
    (course / "overrides.csv").write_text(FILES["overrides.csv"])
    run(course, apply)

    assert points_in(course) == {"ada": "100", "ben": "4", "zoe": "0"}
