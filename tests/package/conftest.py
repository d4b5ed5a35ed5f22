"""The wheel and the sdist, built once from this checkout."""

import subprocess
import sys

import pytest

from tests.repository import tree


@pytest.fixture(scope="session")
def dist(tmp_path_factory):
    folder = tmp_path_factory.mktemp("dist")
    build = [sys.executable, "-m", "hatchling", "build", "-d", folder]
    subprocess.run(build, cwd=tree.ROOT, check=True, capture_output=True)
    return folder


@pytest.fixture(scope="session")
def wheel(dist):
    (path,) = dist.glob("*.whl")
    return path
