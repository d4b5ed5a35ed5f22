"""Which files are the user's, and which are libraries'."""

import json

import pytest

from p2pkit.introspection.user_code import is_cloned_file, is_user_file


@pytest.fixture
def write(tmp_path, monkeypatch):
    """Return a function that writes a file, and returns its path."""
    monkeypatch.syspath_prepend(tmp_path / "libs")

    def write(name, text=""):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
        return str(tmp_path / name)

    return write


@pytest.fixture
def install_editable(write, tmp_path):
    def install_editable(name, metadata=""):
        origin = {"url": (tmp_path / name).as_uri(), "dir_info": {"editable": True}}
        write(f"libs/{name}-1.dist-info/direct_url.json", json.dumps(origin))
        write(f"libs/{name}-1.dist-info/METADATA", metadata)

    return install_editable


def test_only_the_recorded_files_of_a_target_folder_are_installed(write, tmp_path):
    write("libs/a-1.dist-info/RECORD", "single.py,sha256=x,0\nspace/a/__init__.py,,\n")

    assert not is_user_file(write("libs/single.py"))
    assert not is_user_file(write("libs/space/a/__init__.py"))
    assert not is_cloned_file(write("libs/single.py"))
    assert is_user_file(write("libs/mine.py"))
    assert is_user_file(write("libs/space/mine.py"))


def test_a_working_copy_that_shadows_its_installed_copy_is_the_users(write):
    write("libs/project-1.dist-info/RECORD", "project/__init__.py,,\n")

    assert not is_user_file(write("libs/project/__init__.py"))
    assert is_user_file(write("work/project/__init__.py"))


@pytest.mark.parametrize("package", ["networkx", "rich", "scapy"])
def test_a_clone_of_what_p2pkit_imports_is_a_library(write, package):
    write(f"clone/{package}/__init__.py")

    assert is_cloned_file(write(f"clone/{package}/inner.py"))
    assert is_user_file(write("clone/example.py"))


@pytest.mark.parametrize("package", ["kademlia", "comm", "distributed"])
def test_the_users_project_may_have_a_published_name(write, package):
    assert is_user_file(write(f"my-packages/{package}/__init__.py"))


def test_an_editable_kademlia_is_the_users(write, install_editable):
    install_editable("kademlia")

    assert is_user_file(write("kademlia/kademlia/__init__.py"))


@pytest.mark.parametrize("layout", ["", "src/"])
def test_an_editable_install_that_a_library_requires_is_a_library(
    write, install_editable, layout
):
    install_editable("tiny_lib")
    write("libs/other-1.dist-info/METADATA", "Requires-Dist: Tiny-Lib>=1\n")

    assert is_cloned_file(write(f"tiny_lib/{layout}tiny/__init__.py"))


def test_editable_projects_that_require_each_other_are_the_users(
    write, install_editable
):
    install_editable("helpers")
    install_editable("project", "Requires-Dist: helpers\n")

    assert is_user_file(write("helpers/helpers/__init__.py"))
    assert is_user_file(write("project/project/__init__.py"))


def test_damaged_metadata_proves_nothing(write):
    write("libs/project-1.dist-info/direct_url.json", "{")

    assert is_user_file(write("libs/project/__init__.py"))
