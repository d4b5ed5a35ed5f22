"""The wheel and the sdist, built once from this checkout."""

import shutil
import subprocess
import sys

import pytest

from tests.package.environments import commit_all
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


@pytest.fixture(scope="session")
def repository(tmp_path_factory):
    """A new git repository whose only commit holds the files of this checkout."""
    folder = tmp_path_factory.mktemp("repository")
    for path in tree.repository_files():
        copy = folder / tree.name_of(path)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, copy)
    commit_all(folder)
    return folder
