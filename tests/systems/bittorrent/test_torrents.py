"""Torrent storage maps files to one byte range and never escapes its folder."""

import asyncio
import random
from pathlib import Path
from typing import Any

import pytest

from p2pkit.core import LocalProtocolError, TransportError
from p2pkit.systems.bittorrent.protocol import File, Metainfo
from p2pkit.systems.bittorrent.protocol.pieces import describe_bytes
from p2pkit.systems.bittorrent.service.torrents import (
    FileStore,
    describe_path,
    files_in,
    finalize,
    open_store,
    verify_pieces,
)


def ignore_progress(size: int) -> None:
    """Ignore a progress report."""


@pytest.fixture
def shared(tmp_path: Path) -> Path:
    """A folder with three files and an empty one; 5,300 bytes."""
    folder = tmp_path / "from" / "course"
    (folder / "week 1").mkdir(parents=True)
    (folder / "week 1" / "notes").write_bytes(b"n" * 5_000)
    (folder / "week 1" / "empty").touch()
    (folder / "a").write_bytes(b"a" * 100)
    (folder / "z").write_bytes(b"z" * 200)
    return folder


def test_folder_gets_its_final_name_after_verification(
    shared: Path, tmp_path: Path
) -> None:
    metainfo, source = describe_path(shared, ignore_progress)

    with source, open_store(metainfo, tmp_path) as store:
        for at in range(0, metainfo.length, 70):
            store.write(at, source.read(at, 70))
        assert not (tmp_path / "course").exists()
        assert asyncio.run(verify_pieces(metainfo, store, ignore_progress)) == 1
        root = finalize(metainfo, store)

    assert root == tmp_path / "course"
    found = {one.relative_to(root): one for one in root.rglob("*") if one.is_file()}
    assert len(found) == 4
    assert all((shared / k).read_bytes() == v.read_bytes() for k, v in found.items())
    assert not open_store(metainfo, tmp_path).is_part


def test_truncated_file_fails_verification(shared: Path) -> None:
    metainfo, store = describe_path(shared, ignore_progress)

    (shared / "z").write_bytes(b"z" * 199)

    with store:
        assert asyncio.run(verify_pieces(metainfo, store, ignore_progress)) == 0


def test_store_of_a_fully_shared_file_is_read_only(shared: Path) -> None:
    _, store = describe_path(shared, ignore_progress)

    with pytest.raises(LocalProtocolError, match="is not to be written to"):
        store.write(0, b"x")


def test_rejects_write_through_symlink_out_of_the_folder(tmp_path: Path) -> None:
    inside, outside = tmp_path / "in", tmp_path / "out"
    (inside / "x").mkdir(parents=True)
    outside.mkdir()
    (inside / "x" / "way").symlink_to(outside)
    store = FileStore([File(("way", "file"), 5)], inside / "x", is_part=True)

    with pytest.raises(LocalProtocolError, match="leads out of"):
        store.write(0, b"hello")

    assert list(outside.iterdir()) == []


def test_padding_is_read_as_zeros_and_not_written(tmp_path: Path) -> None:
    files = [File(("a",), 3), File((".pad", "5"), 5, True), File(("b",), 2)]
    store = FileStore(files, tmp_path / "x", is_part=True)

    with store:
        store.write(0, b"aaa\0\0\0\0\0bb")

        assert store.read(1, 9) == b"aa\0\0\0\0\0bb"
    assert sorted(one.name for one in (tmp_path / "x").iterdir()) == ["a", "b"]


def test_empty_file_cannot_be_shared(tmp_path: Path) -> None:
    (tmp_path / "empty").touch()

    with pytest.raises(LocalProtocolError, match="has no content to share"):
        describe_path(tmp_path / "empty", ignore_progress)


def test_undecodable_file_name_is_shared_under_a_substitute(tmp_path: Path) -> None:
    (tmp_path / "caf\udce9").write_bytes(b"hello")

    metainfo, store = describe_path(tmp_path, ignore_progress)

    assert metainfo.files[0].path == ("caf?",)
    assert Metainfo.read(metainfo.torrent()) == metainfo
    with store:
        assert store.read(0, 9) == b"hello"


@pytest.mark.parametrize("version", ["v1", "v2", "hybrid"])
def test_symlinks_and_executable_bits_are_preserved(
    shared: Path, tmp_path: Path, version: Any
) -> None:
    (shared / "a").chmod(0o755)
    (shared / "week 1" / "latest").symlink_to(shared / "z")
    (shared / "out").symlink_to(tmp_path)
    made, source = describe_path(shared, ignore_progress, version)
    metainfo = Metainfo.read(made.torrent())

    with source, open_store(metainfo, tmp_path) as store:
        store.write(0, source.read(0, metainfo.length))
        root = finalize(metainfo, store)

    assert (root / "week 1" / "latest").readlink() == Path("../z")
    assert [(root / x).stat().st_mode & 0o100 for x in "az"] == [0o100, 0]
    assert files_in(shared)[1] == [shared / "out"]


def test_longest_file_name_still_fits_with_its_suffix(tmp_path: Path) -> None:
    metainfo = describe_bytes("x" * 255, b"hello")

    with open_store(metainfo, tmp_path) as store:
        store.write(0, b"hello")

        assert finalize(metainfo, store).read_bytes() == b"hello"


def test_blocks_in_any_order_are_read_back_and_reach_the_files(tmp_path: Path) -> None:
    rng, size = random.Random(7), 1 << 14
    content = bytearray(200 * size)
    files = [File(("a",), 70 * size + 5), File(("b",), 130 * size - 5)]

    with FileStore(files, tmp_path / "x", is_part=True) as store:
        store.write(0, bytes(content))
        for _ in range(100):
            first = rng.randrange(180)
            for at in range(first * size, (first + rng.randrange(20)) * size, size):
                content[at : at + size] = block = rng.randbytes(size)
                store.write(at, block)
            at = rng.choice([first, rng.randrange(199)]) * size + 3
            assert store.read(at, size) == content[at : at + size]

    assert b"".join((tmp_path / "x" / x).read_bytes() for x in "ab") == content


def test_an_error_of_the_writing_thread_is_raised(tmp_path: Path) -> None:
    (tmp_path / "x").mkdir()  # a directory where the file should be
    store = FileStore([File((), 1 << 20)], tmp_path / "x", is_part=True)
    for block in (*range(16), 40):
        store.write(block << 14, bytes(1 << 14))

    with pytest.raises(TransportError, match="cannot be written"):
        store.close()
