"""The wheel works in an empty environment, away from the checkout."""

import json
import re
import subprocess
import sys
from contextlib import suppress
from urllib.request import urlopen

import pytest

from p2pkit import __version__
from p2pkit.runtime.origin import commit
from tests.package.environments import (
    CONSTRAINTS,
    ENVIRONMENT,
    check_demo,
    git,
    pip_install,
    run,
    run_readme_example,
    write_readme_examples,
)
from tests.support.jupyterlab import is_listening
from tests.support.solutions import files_in, leaks

pytestmark = [pytest.mark.installs, pytest.mark.timeout(900)]


def uv_install(uv, requirement, folder):
    """Like `pip_install`, in a fraction of its time."""
    uv("venv", "--python", sys.executable, folder)
    wanted = "-c", CONSTRAINTS, requirement
    uv("pip", "install", "--python", folder / "bin/python", *wanted)
    return folder / "bin"


@pytest.fixture(scope="module")
def installed(uv, wheel, tmp_path_factory):
    """The `bin` folder of a new environment with the wheel and its student extra."""
    return uv_install(uv, f"{wheel}[student]", tmp_path_factory.mktemp("student"))


@pytest.fixture(scope="module", params=["wheel", "git URL"])
def source(request, wheel, repository):
    return str(wheel) if request.param == "wheel" else f"git+{repository.as_uri()}"


@pytest.fixture(scope="module")
def plain(uv, source, tmp_path_factory):
    """The `bin` folder of a new environment with p2pkit and no extra."""
    folder = tmp_path_factory.mktemp("plain")
    if source.startswith("git+"):  # pip builds a wheel, and then installs that
        return pip_install(source, folder)
    return uv_install(uv, source, folder)


def test_a_plain_install_runs_the_readmes_example(plain, tmp_path):
    assert "hello" in run_readme_example(plain, tmp_path)


def test_one_error_names_all_extras_for_the_readmes_capture(plain, tmp_path):
    write_readme_examples(tmp_path, 2)
    environment = ENVIRONMENT | {"BROWSER": "true"}
    command = [plain / "python", "example.py"]

    done = subprocess.run(
        command, cwd=tmp_path, env=environment, capture_output=True, text=True
    )

    assert done.stderr.endswith(" 'p2pkit[capture,view]'\n")


def test_the_students_install_runs_the_readmes_capture(installed, tmp_path):
    assert "The calls cost" in run_readme_example(installed, tmp_path, 2)


def test_a_plain_install_serves_the_demo(plain, tmp_path):
    check_demo(plain, tmp_path)


def test_a_plain_install_names_its_commit(plain, source, repository):
    is_url = source.startswith("git+")
    built_from = git(repository, "rev-parse", "HEAD") if is_url else commit()

    said = run(plain / "p2pkit", "--version", cwd=repository.parent)

    assert said == f"p2pkit {__version__} (commit {built_from})\n"


def test_lab_serves_the_students_copy_of_the_course(installed, tmp_path):
    options = ["--no-browser", "--ip=127.0.0.1", "--IdentityProvider.token=secret"]
    with subprocess.Popen(
        [installed / "p2pkit", "lab", *options],
        cwd=tmp_path,
        env=ENVIRONMENT,
        stderr=subprocess.PIPE,
        text=True,
    ) as server:
        try:
            found = (re.search(r"http://127.0.0.1:\d+", one) for one in server.stderr)
            address = next(filter(None, found))[0]
            while not is_listening(address) and server.poll() is None:
                with suppress(subprocess.TimeoutExpired):
                    server.wait(0.1)
            with urlopen(f"{address}/api/contents/?token=secret") as reply:
                shown = {one["name"] for one in json.load(reply)["content"]}
            with urlopen(f"{address}/api/contents/labs?token=secret") as reply:
                labs = {one["name"] for one in json.load(reply)["content"]}
        finally:
            server.terminate()
            server.communicate()

    assert {"lectures", "labs"} <= shown
    assert "lab1_gossip.ipynb" in labs
    assert list(tmp_path.glob("p2pkit-course/lectures/*/*start_here.ipynb"))
    assert leaks(files_in(tmp_path)) == []


def test_labs_list_needs_no_lab_sources(installed, tmp_path):
    listed = run(installed / "p2pkit", "labs", "list", cwd=tmp_path)

    assert "lab1_gossip" in listed
    assert "clone" not in listed
