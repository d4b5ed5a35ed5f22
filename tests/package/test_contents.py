"""Nothing that students receive holds a solution, a hidden case or a wrong answer."""

import re
import shlex
import subprocess

import pytest

from tests.repository import tree
from tests.support.solutions import SOURCE, WORKED_EXAMPLE, files_in, leaks


@pytest.mark.slow
def test_the_wheel_has_the_course_and_no_secret(wheel):
    files = dict(files_in(wheel))
    course = [*tree.ROOT.glob("notebooks/*.ipynb"), *tree.ROOT.glob("labs/lab*.ipynb")]

    assert {f"p2pkit/course/{tree.name_of(one)}" for one in course} <= files.keys()
    assert leaks(files.items()) == []


@pytest.mark.slow
def test_the_sdist_has_no_secret(dist):
    (sdist,) = dist.glob("*.tar.gz")

    assert leaks(files_in(sdist)) == []


@pytest.mark.slow
def test_the_documented_archive_for_students_has_no_secret(tmp_path):
    tree.repository_files()  # skips outside a git checkout
    page = (tree.ROOT / "docs/teachers.md").read_text("utf-8")
    (line,) = re.findall(r"^git archive .*$", page, re.M)
    command = shlex.split(line)
    command[command.index("-o") + 1] = archive = tmp_path / "p2pkit.tar.gz"

    subprocess.run(command, cwd=tree.ROOT, check=True)

    assert "p2pkit/labs/lab1_gossip.ipynb" in dict(files_in(archive))
    assert leaks(files_in(archive)) == []


@pytest.mark.parametrize(
    "folder",
    [one for one in sorted(SOURCE.glob("lab*")) if one.name != WORKED_EXAMPLE],
    ids=lambda folder: folder.name,
)
def test_each_kind_of_secret_is_recognized_under_any_name(folder):
    renamed = [(f"x{name[-6:]}", data) for name, data in files_in(folder)]

    found = "\n".join(leaks(renamed))

    assert f"a solution of {folder.name}" in found
    assert "the wrong answer" in found


def test_a_students_solved_notebook_and_a_hidden_case_are_recognized():
    assert leaks(files_in(SOURCE / "stored-0.1.0" / "submissions"))
    assert "hidden case" in "".join(leaks(files_in(SOURCE / "lab1_gossip")))
