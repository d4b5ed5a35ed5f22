"""Every kind of install names its own commit, and never another repository's."""

import json
import shutil
import sys
import tarfile
import zipfile

import pytest

from p2pkit import Cluster, __version__
from p2pkit.classroom.lab_files import Course, release
from p2pkit.protocols import Kademlia
from p2pkit.runtime.origin import commit
from tests.package.environments import commit_all, git, run
from tests.repository import tree

ORIGIN = {"p2pkit": __version__, "commit": commit()}
ask = commit.__wrapped__  # without the cache


@pytest.fixture
def sources(tmp_path):
    """The files that `commit` reads, in a folder that is no repository yet."""
    folder = tmp_path / "sources"
    (folder / "p2pkit/runtime").mkdir(parents=True)
    for name in ("pyproject.toml", ".gitattributes", "p2pkit/runtime/origin.py"):
        shutil.copy(tree.ROOT / name, folder / name)
    (folder / "p2pkit/_commit.txt").write_text("$Format:%H$\n")
    return folder


@pytest.fixture
def head(sources):
    commit_all(sources)
    return git(sources, "rev-parse", "HEAD")


@pytest.mark.parametrize(
    ("written", "suffix"),
    [
        ("class.csv", ""),
        ("p2pkit/runtime/origin.py", ", modified"),
        (".gitattributes", ", modified"),
        ("p2pkit/n\N{LATIN SMALL LETTER E WITH ACUTE}w.py", ", modified"),
    ],
)
def test_a_checkout_is_modified_by_edits_and_new_code(sources, head, written, suffix):
    assert ask(sources) == head

    (sources / written).write_text("# more")

    assert ask(sources) == head + suffix


def test_an_enclosing_repository_is_ignored(sources, monkeypatch):
    commit_all(sources.parent)
    assert ask(sources) == "unknown"

    (sources / ".git").mkdir()  # git's own search passes over an invalid one
    monkeypatch.setenv("GIT_DIR", str(sources.parent / ".git"))
    assert ask(sources) == "unknown"


def test_a_project_that_holds_a_copy_of_the_package_is_ignored(sources):
    (sources / "pyproject.toml").write_text('[project]\nname = "thesis"\n')
    commit_all(sources)

    assert ask(sources) == "unknown"


def test_the_commit_is_unknown_before_the_first_one(sources):
    git(sources, "init")

    assert ask(sources) == "unknown"


def test_the_commit_is_unknown_without_git(sources, head, monkeypatch):
    monkeypatch.setenv("PATH", str(sources))

    assert ask(sources) == "unknown"


def test_an_archive_keeps_its_commit_in_a_students_repository(sources, head, tmp_path):
    git(sources, "archive", "-o", tmp_path / "archive.zip", "HEAD")
    shutil.unpack_archive(tmp_path / "archive.zip", tmp_path / "mine")
    commit_all(tmp_path / "mine")

    assert ask(tmp_path / "mine") == head


@pytest.mark.slow
def test_a_wheel_built_from_the_sdist_names_the_commit(repository, tmp_path):
    build = [sys.executable, "-m", "hatchling", "build", "-d", tmp_path, "-t"]
    run(*build, "sdist", cwd=repository)
    with tarfile.open(*tmp_path.glob("*.tar.gz")) as sdist:
        sdist.extractall(tmp_path / "unpacked", filter="data")
    (unpacked,) = (tmp_path / "unpacked").iterdir()
    commit_all(unpacked)
    run(*build, "wheel", cwd=unpacked)
    with zipfile.ZipFile(*tmp_path.glob("*.whl")) as wheel:
        wheel.extractall(tmp_path / "site")

    said = run(sys.executable, "-m", "p2pkit", "--version", cwd=tmp_path / "site")

    head = git(repository, "rev-parse", "HEAD")
    assert said == f"p2pkit {__version__} (commit {head})\n"
    assert git(repository, "status", "--porcelain") == ""


def test_a_run_folder_names_the_version_and_the_commit(tmp_path):
    with Cluster(Kademlia, nodes=2, carrier="virtual", run_folder=tmp_path):
        pass

    versions = json.loads((tmp_path / "run.json").read_text())["versions"]
    assert ORIGIN.items() <= versions.items()


@pytest.mark.parametrize("student", ["", "ada"])
def test_a_released_lab_names_the_version_and_the_commit(student, tmp_path):
    course = Course(tree.ROOT / "labs")

    (path,) = release(course, tmp_path, student, "words", ["lab0_wire"])

    assert json.loads(path.read_bytes())["metadata"]["released_with"] == ORIGIN


def test_the_citation_and_the_changelog_have_the_version():
    citation = (tree.ROOT / "CITATION.cff").read_text("utf-8")
    changelog = (tree.ROOT / "CHANGELOG.md").read_text("utf-8")

    assert f"\nversion: {__version__}\n" in citation
    assert f"\n## {__version__}\n" in changelog
