"""p2pkit works from the folder that ``pip install --target`` makes."""

import sys

import pytest

from tests.package.environments import CONSTRAINTS, run, write_readme_examples

pytestmark = [pytest.mark.installs, pytest.mark.timeout(900)]


def test_a_target_install_runs_the_readmes_examples(wheel, tmp_path):
    target = tmp_path / "libraries"
    wanted = "-c", CONSTRAINTS, f"{wheel}[capture,view]"
    run(sys.executable, "-m", "pip", "install", "--target", target, *wanted)
    write_readme_examples(tmp_path, 2)
    run(sys.executable, "-m", "venv", "--without-pip", tmp_path / "empty")
    python = tmp_path / "empty/bin/python"

    output = run(
        python, "example.py", cwd=tmp_path, PYTHONPATH=str(target), BROWSER="true"
    )

    assert "hello" in output
    assert "The calls cost" in output
