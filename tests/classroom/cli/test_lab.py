"""`p2pkit lab` opens the student's copy of the course and preserves edits."""

import json
import os
import sys

import pytest
from nbformat import v4

from p2pkit.classroom.cli.lab import FIRST_LECTURE, find_first_lecture, root_of, run_lab
from p2pkit.classroom.lectures.course import rewrite_links

FIRST = "lectures/1_introduction/00_start_here.ipynb"
CHORD = "lectures/3_distributed_hash_tables/07_chord.ipynb"


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(v4.writes(v4.new_notebook(cells=[v4.new_markdown_cell(text)])))


def text_of(path):
    return "".join(json.loads(path.read_text())["cells"][0]["source"])


@pytest.fixture
def here(tmp_path, monkeypatch):
    place = tmp_path / "here"
    place.mkdir()
    monkeypatch.chdir(place)
    return place


@pytest.fixture
def checkout(tmp_path):
    clone = tmp_path / "clone"
    write(clone / "notebooks" / FIRST_LECTURE, "[Chord](07_chord.ipynb)")
    write(clone / "notebooks/07_chord.ipynb", "[lab](../labs/lab3.ipynb#part)")
    write(clone / "labs/lab3.ipynb", "[lecture](../notebooks/07_chord.ipynb)")
    write(clone / "labs/source/lab3/lab3.ipynb", "a solution")
    return clone


def test_git_clone_opens_numbered_notebook_copies_with_working_links(here, checkout):
    assert root_of(None, checkout) == checkout

    assert find_first_lecture(checkout) == FIRST
    assert text_of(checkout / FIRST) == f"[Chord](..{CHORD.removeprefix('lectures')})"
    assert text_of(checkout / CHORD) == "[lab](../../labs/lab3.ipynb#part)"


def test_notebook_copies_are_updated_unless_edited(here, checkout, capsys):
    root_of(None, checkout)
    write(checkout / FIRST, "mine")
    for lecture in (checkout / "notebooks").iterdir():
        write(lecture, "new")

    root_of(None, checkout)

    assert text_of(checkout / FIRST) == "mine"
    assert text_of(checkout / CHORD) == "new"
    assert "kept your edited" in capsys.readouterr().err


def copied_earlier(checkout, name, text):
    for folder, content in (("lectures/.copied", "as copied"), ("lectures", text)):
        (checkout / folder / name).parent.mkdir(parents=True, exist_ok=True)
        (checkout / folder / name).write_text(content)


def test_copies_of_dropped_lectures_are_removed_unless_edited(here, checkout, capsys):
    copied_earlier(checkout, "pastry.ipynb", "mine")
    copied_earlier(checkout, "tapestry.ipynb", "as copied")

    root_of(None, checkout)

    assert [one.read_text() for one in checkout.glob("lectures/*.ipynb")] == ["mine"]
    assert "pastry.ipynb; it is obsolete" in capsys.readouterr().err


@pytest.mark.parametrize("old", ["chord.ipynb", "2_tables/06_chord.ipynb"])
def test_an_edited_copy_moves_with_its_renumbered_lecture(here, checkout, old, capsys):
    copied_earlier(checkout, old, "mine")
    copied_earlier(checkout, "1_introduction/01_start_here.ipynb", "as copied")

    for _ in range(2):
        root_of(None, checkout)

    found = {*checkout.glob("lectures/[!.]*/*"), *checkout.glob("lectures/*.ipynb")}
    assert found == {checkout / FIRST, checkout / CHORD}
    assert (checkout / CHORD).read_text() == "mine"
    assert text_of(checkout / FIRST).startswith("[Chord]")
    assert "kept your edited" in capsys.readouterr().err


def test_a_renumbered_lecture_does_not_replace_a_file_at_its_new_name(here, checkout):
    copied_earlier(checkout, "chord.ipynb", "mine")
    write(checkout / CHORD, "also mine")

    root_of(None, checkout)

    assert (checkout / "lectures/chord.ipynb").read_text() == "mine"
    assert text_of(checkout / CHORD) == "also mine"


def test_corrupt_lecture_is_named_in_the_error(here, checkout, capsys):
    (checkout / "notebooks/07_chord.ipynb").write_text("<<<<<<< HEAD")

    with pytest.raises(SystemExit):
        root_of(None, checkout)

    assert "07_chord.ipynb is not a notebook" in capsys.readouterr().err


def test_local_notebooks_folder_takes_precedence(here, checkout):
    (here / "notebooks").mkdir()

    assert root_of(None, checkout) == here / "notebooks"
    assert find_first_lecture(here / "notebooks") == ""


def test_falls_back_to_the_current_directory(here, tmp_path):
    assert root_of(None, tmp_path) == here


def test_explicit_folder_becomes_the_root(here, checkout):
    assert root_of(str(checkout / "notebooks")) == checkout / "notebooks"
    assert find_first_lecture(checkout / "notebooks") == FIRST_LECTURE
    with pytest.raises(SystemExit):
        root_of("nowhere", checkout)


def test_an_installed_course_is_copied_once(here, checkout, tmp_path, monkeypatch):
    nowhere, copy = tmp_path / "nowhere", here / "p2pkit-course"

    assert root_of(None, nowhere, course=checkout) == copy
    write(copy / FIRST, "mine")
    monkeypatch.chdir(copy)

    assert root_of(None, nowhere, course=checkout) == copy
    assert text_of(copy / FIRST) == "mine"
    assert text_of(copy / "labs/lab3.ipynb") == f"[lecture](../{CHORD})"
    assert not (copy / "labs/source").exists()


@pytest.mark.slow
def test_on_jupyterhub_the_course_is_copied_and_no_server_starts(
    checkout, monkeypatch, capsys
):
    pytest.importorskip("jupyterlab")
    monkeypatch.chdir(checkout)
    monkeypatch.setenv("JUPYTERHUB_SERVICE_PREFIX", "/user/ada/")
    monkeypatch.setattr("os.execv", lambda *_: pytest.fail("a server was started"))

    run_lab(None, [])

    assert (checkout / FIRST).is_file()
    assert f"The course is in {checkout}" in capsys.readouterr().out


@pytest.mark.parametrize("choice", [{}, {"JUPYTER_PREFER_ENV_PATH": "0"}])
def test_a_shared_environment_precedes_the_users_kernels_by_default(
    checkout, monkeypatch, choice
):
    pytest.importorskip("jupyterlab")
    paths = pytest.importorskip("jupyter_core.paths")
    monkeypatch.chdir(checkout)
    monkeypatch.setattr(os, "environ", dict(choice))
    monkeypatch.setattr(sys, "base_prefix", "/another/python")
    monkeypatch.setattr(paths, "_do_i_own", lambda _: False)
    monkeypatch.setattr("os.execv", lambda *_: sys.exit())

    with pytest.raises(SystemExit):
        run_lab(None, [])

    first = paths.jupyter_data_dir() if choice else paths.ENV_JUPYTER_PATH[0]
    assert paths.jupyter_path()[0] == first


@pytest.mark.parametrize("own", [["notebooks"], ["notebooks", "labs"]])
def test_unrelated_folders_do_not_hide_an_installed_course(here, checkout, own):
    for name in own:
        write(here / name / "statistics.ipynb", "another course")

    assert root_of(None, here / "nowhere", checkout) == here / "p2pkit-course"
    assert (here / "p2pkit-course" / FIRST).is_file()


@pytest.mark.parametrize("below", ["labs", "lectures/1_introduction"])
def test_the_copy_is_found_from_its_subfolders(here, checkout, below, monkeypatch):
    copy = root_of(None, here / "nowhere", checkout)
    monkeypatch.chdir(copy / below)

    assert root_of(None, here / "nowhere", checkout) == copy
    assert not list(copy.rglob("p2pkit-course"))


@pytest.mark.parametrize("is_update", [False, True])
def test_a_copy_cut_short_by_a_full_disk_is_completed(here, checkout, is_update):
    resource = pytest.importorskip("resource")
    if is_update:
        root_of(None, checkout)
    write(checkout / "notebooks/07_chord.ipynb", text := "x" * 200_000)
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (100_000, limits[1]))
    try:
        with pytest.raises(SystemExit):
            root_of(None, checkout)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)

    root_of(None, checkout)

    assert text_of(checkout / CHORD) == text
    assert list((checkout / CHORD).parent.iterdir()) == [checkout / CHORD]


@pytest.mark.parametrize("option", ["--LabApp.news_url=", "--LabApp.default_url="])
def test_an_option_replaces_the_default_of_its_name(checkout, monkeypatch, option):
    pytest.importorskip("jupyterlab")
    monkeypatch.chdir(checkout)
    monkeypatch.setattr(os, "environ", {})
    monkeypatch.setattr("os.execv", lambda _, command: sys.exit(command))

    with pytest.raises(SystemExit) as started:
        run_lab(None, [f"{option}/mine"])

    command = started.value.code
    assert [one for one in command if one.startswith(option)] == [f"{option}/mine"]
    assert "--LabApp.extension_manager=readonly" in command


@pytest.mark.parametrize("code", ["`a[k](x)`", "````python\n# `b`\na[k](x)\n````"])
def test_moving_a_page_rewrites_its_links_but_not_its_code(code):
    moved = rewrite_links(f"{code}\n[`x`](x)", "page.md", "folder/page.md", {})

    assert moved == f"{code}\n[`x`](../x)"
