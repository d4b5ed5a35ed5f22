"""A name that a peer chooses becomes an ordinary file inside the target folder."""

import os
from pathlib import PureWindowsPath

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from p2pkit.systems._downloads import local_names, safe_name
from p2pkit.systems.edonkey.protocol.files import link_of
from p2pkit.systems.edonkey.service import open_part_file
from p2pkit.systems.ipfs.protocol import Blocks
from p2pkit.systems.ipfs.service import add_path, write_path

DEVICES = {"CON", "NUL", "COM1", "LPT²", "CONIN$", "CONOUT$"}
PARTS = [
    *sorted(DEVICES),
    "nul",
    "C:",
    "..",
    ".",
    " ",
    "\\",
    "/",
    "\0",
    "txt",
    "\udcff",
    "é" * 99,
]


@given(st.lists(st.sampled_from(PARTS), max_size=5).map("".join))
@example("LPT² ")
@example("COM1." + "é" * 200)
def test_a_safe_name_is_a_plain_file_on_windows(name):
    safe = safe_name(name)

    assert PureWindowsPath("D:/got", safe).parts == ("D:\\", "got", safe)
    assert safe.partition(".")[0].rstrip().upper() not in DEVICES
    assert ":" not in safe
    assert safe[-1] not in ". "
    assert len(safe.encode()) <= 255


@pytest.mark.parametrize("name", ["notes (1).txt", ".env", "été", "CONTENT", "null.c"])
def test_an_ordinary_name_is_kept(name):
    assert safe_name(name) == name


@pytest.mark.parametrize(
    ("first", "second", "numbered"),
    [("Notes.txt", "notes.txt", "notes.1.txt"), ("e\u0301", "\u00e9", "\u00e9.1")],
)
def test_names_that_the_disk_confuses_are_kept_apart(
    tmp_path, monkeypatch, first, second, numbered
):
    monkeypatch.setattr(os.path, "lexists", lambda _: False)
    assert local_names([second, first], tmp_path) == {first: first, second: second}

    monkeypatch.setattr(os.path, "lexists", lambda _: True)
    assert local_names([second, first], tmp_path) == {first: first, second: numbered}
    assert not list(tmp_path.iterdir())


def test_edonkey_saves_a_device_name_as_a_file(tmp_path):
    with open_part_file(link_of("NUL", b""), tmp_path) as file:
        file.have = file.all_parts

    assert os.listdir(tmp_path) == ["NUL_"]


@pytest.mark.skipif(os.name == "nt", reason="it cannot create the source")
def test_ipfs_keeps_both_files_whose_safe_names_are_equal(tmp_path):
    (source := tmp_path / "source").mkdir()
    (source / "a:b").write_text("colon")
    (source / "a_b").write_text("plain")
    blocks = Blocks()

    write_path(add_path(source, blocks), blocks, tmp_path / "got")

    got = {path.name: path.read_text() for path in (tmp_path / "got").iterdir()}
    assert got == {"a_b": "plain", "a_b.1": "colon"}
