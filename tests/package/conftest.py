"""The wheel and the sdist, built once from this checkout."""

import shutil
import subprocess
import sys

import pytest

from tests.package.environments import commit_all, pip_install, run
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


@pytest.fixture(scope="session")
def uv(tmp_path_factory):
    """A function that runs uv, from an environment of its own, on pip's index."""
    program = pip_install("uv", tmp_path_factory.mktemp("uv")) / "uv"
    listed = run(sys.executable, "-m", "pip", "config", "list").splitlines()
    settings = dict(line.split("=", 1) for line in listed)
    common = {"UV_HTTP_TIMEOUT": "180", "UV_PYTHON_DOWNLOADS": "never"}
    for section in ("global", "install", ":env:"):  # in rising precedence
        for key, name in ("index-url", "UV_DEFAULT_INDEX"), ("cert", "SSL_CERT_FILE"):
            if value := settings.get(f"{section}.{key}"):
                common[name] = value.strip("'")

    def run_uv(*words, **variables):
        return run(program, "--quiet", *words, cwd=tree.ROOT, **common, **variables)

    return run_uv
