"""`get` says "complete" only over the torrent's content, and changes no other file."""

import errno
import json
import subprocess
from pathlib import Path

import pytest

from p2pkit.core import LocalProtocolError
from p2pkit.systems.bittorrent.cli import _files_to_share
from p2pkit.systems.bittorrent.protocol import File, Magnet
from p2pkit.systems.bittorrent.service.destination import locked
from p2pkit.systems.bittorrent.service.torrents import FileStore, describe_path
from tests.support.command_line import COMMAND

pytestmark = [pytest.mark.sockets, pytest.mark.slow]

PART = "notes.INFOHASH.p2pkit-part"
OLD_PART = "notes.p2pkit-part"

# A tree maps paths to content, to a `Path` for a link, or to None for a folder.
FILE = {"notes": b"text"}
FOLDER = {
    "notes": None,
    "notes/a": b"text",
    "notes/latest": Path("a"),
    "notes/sub": None,
    "notes/sub/empty": b"",
}


def write(folder, tree):
    for name, entry in tree.items():
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        if entry is None:
            path.mkdir()
        elif isinstance(entry, Path):
            path.symlink_to(entry)
        else:
            path.write_bytes(entry)


def read(folder):
    tree = {}
    for path in folder.rglob("*"):
        name = path.relative_to(folder).as_posix()
        if path.is_symlink():
            tree[name] = path.readlink()
        else:
            tree[name] = None if path.is_dir() else path.read_bytes()
    return tree


def as_partial(tree, part=PART):
    return {name.replace("notes", part): entry for name, entry in tree.items()}


def for_torrent(magnet, tree):
    infohash = Magnet.read(magnet).infohash.hex()
    return {name.replace("INFOHASH", infohash): entry for name, entry in tree.items()}


@pytest.fixture
def into(tmp_path):
    return tmp_path / "into"


@pytest.fixture
def share(start_node, tmp_path_factory):
    def share(tree, *options):
        folder = tmp_path_factory.mktemp("shared")
        write(folder, tree)
        path = str(folder / "notes")
        node = start_node("--share", path, *options, protocol="bittorrent")
        return node.wait_for("sharing")["magnet"]

    return share


CONFLICTS = {
    "longer file": (FILE, {"notes": b"text, and more"}),
    "folder for the file": (FILE, {"notes": None}),
    "broken link": (FILE, {"notes": Path("missing")}),
    "longer partial": (FILE, {PART: b"an older version"}),
    "linked partial": (FILE, {"own": b"my", PART: Path("own")}),
    "partial that is a broken link": (FILE, {PART: Path("missing")}),
    "longer file inside": (FOLDER, FOLDER | {"notes/a": b"text, and more"}),
    "empty file with content": (FOLDER, FOLDER | {"notes/sub/empty": b"x"}),
    "folder for an empty file": (FOLDER, FOLDER | {"notes/sub/empty": None}),
    "file for a folder": (FOLDER, {"notes/a": b"text", "notes/sub": b""}),
    "wrong link": (FOLDER, FOLDER | {"notes/latest": Path("sub")}),
    "file for a link": (FOLDER, FOLDER | {"notes/latest": b"mine"}),
    "longer file in a partial": (FOLDER, {f"{PART}/a": b"an older version"}),
    "linked partial folder": (FOLDER, {"own/a": b"my", PART: Path("own")}),
    "link in a partial": (FOLDER, {"own": None, f"{PART}/sub": Path("../own")}),
}


@pytest.mark.parametrize(("shared", "present"), CONFLICTS.values(), ids=CONFLICTS)
def test_refuses_other_content_and_leaves_it(p2pkit, share, into, shared, present):
    magnet = share(shared)
    write(into, for_torrent(magnet, present))
    before = read(into)

    done = p2pkit("get", magnet, "--into", str(into))

    assert (done.returncode, done.stdout) == (1, "")
    assert "already exists with different content: move it" in done.stderr
    assert read(into) == before


def test_refusal_names_the_file_at_fault(p2pkit, share, into):
    write(into, FOLDER | {"notes/sub/empty": b"mine"})

    done = p2pkit("get", share(FOLDER), "--into", str(into))

    assert f"{into / 'notes/sub/empty'} already exists" in done.stderr


def test_play_serves_no_file_that_is_too_long(p2pkit, share, into):
    write(into, {"notes": b"text, and more"})

    done = p2pkit("play", share(FILE), "--into", str(into))

    assert (done.returncode, done.stdout) == (1, "")
    assert "already exists with different content" in done.stderr


STARTS = {
    "whole copy": (FOLDER, False),
    "copy without the empty file and the link": ({"notes/a": b"text"}, False),
    "shorter partial": ({f"{PART}/a": b"te"}, True),
    "partial with other bytes": ({f"{PART}/a": b"next"}, True),
    "whole partial": (as_partial(FOLDER), False),
    "partial of 1.2.4": (as_partial(FOLDER, OLD_PART), False),
    "partial with an older link": ({f"{PART}/latest": Path("old")}, True),
    "lock of a killed process": ({"notes.p2pkit-lock": b""}, True),
}


@pytest.mark.parametrize("version", ["v1", "hybrid"])
@pytest.mark.parametrize(("present", "fetches"), STARTS.values(), ids=STARTS)
def test_completes_what_is_there(p2pkit, share, into, present, fetches, version):
    magnet = share(FOLDER, "--set", f"version={version}")
    write(into, for_torrent(magnet, present))

    done = p2pkit("get", magnet, "--into", str(into))

    assert done.returncode == 0, done.stderr
    assert bool(json.loads(done.stdout)["fetched"]) == fetches
    assert read(into) == FOLDER


def test_accepts_a_link_to_a_right_copy(p2pkit, share, into):
    present = {"own": b"text", "notes": Path("own")}
    write(into, present)

    done = p2pkit("get", share(FILE), "--into", str(into))

    assert done.returncode == 0, done.stderr
    assert read(into) == present


def test_leaves_the_partial_download_of_another_torrent(p2pkit, share, into):
    other = {"notes/a": b"next", "notes/old": b"old"}
    write(into, for_torrent(share(other), as_partial(other)))
    write(into, as_partial(other, OLD_PART))
    before = read(into)

    done = p2pkit("get", share(FOLDER), "--into", str(into))

    assert done.returncode == 0, done.stderr
    assert read(into) == before | FOLDER


def test_renames_what_is_no_file_name_on_windows(p2pkit, share, into):
    tree = {"notes/C:x": b"1", "notes/C_x": b"2", "notes/NUL/a": b"3"}
    tree["notes/link"] = Path("NUL/a")
    write(into, as_partial(tree, OLD_PART))

    done = p2pkit("get", share(tree), "--into", str(into))

    assert json.loads(done.stdout)["fetched"] == 0
    assert "'C:x' is saved as 'C_x.1'" in done.stderr
    assert read(into / "notes") == {
        "C_x.1": b"1",
        "C_x": b"2",
        "NUL_": None,
        "NUL_/a": b"3",
        "link": Path("NUL_/a"),
    }


def test_hidden_files_are_shared_only_if_a_torrent_lists_them(tmp_path, capsys):
    write(tmp_path, {"notes/a": b"1", "notes/.env": b"2", "notes/.git/HEAD": b"3"})
    folder = tmp_path / "notes"

    assert [file.path for file in _files_to_share(folder)] == [("a",)]
    assert "are not shared: 2" in capsys.readouterr().err

    listed = [File((".env",), 1), File(("a",), 1)]
    metainfo, _ = describe_path(folder, lambda _: None, files=listed)
    (tmp_path / "notes.torrent").write_bytes(metainfo.torrent())

    assert _files_to_share(folder) == listed
    warnings = capsys.readouterr().err
    assert "are not shared: 1" in warnings
    assert "notes.torrent lists them: 1" in warnings


def test_accepts_a_copy_under_the_published_names(p2pkit, share, into):
    tree = {"notes": None, "notes/10:00.log": b"text"}
    write(into, tree)

    done = p2pkit("get", share(tree), "--into", str(into))

    assert json.loads(done.stdout)["fetched"] == 0
    assert read(into) == tree


def test_refuses_a_second_download_to_one_name(p2pkit, share, into):
    slow = share({"notes": b"1" * 5_000_000}, "--set", "max_upload=20000")
    other = share({"notes": b"2" * 5_000_000})
    command = [*COMMAND, "play", slow, "--into", str(into)]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as first:
        try:
            assert json.loads(first.stdout.readline())["event"] == "playing"
            done = p2pkit("get", other, "--into", str(into))
        finally:
            first.terminate()

    assert (done.returncode, done.stdout) == (1, "")
    assert "another process is downloading to" in done.stderr
    assert read(into).keys() <= for_torrent(slow, {PART: b""}).keys()
    assert not any(b"2" in content for content in read(into).values())


def test_a_refused_download_leaves_the_lock_in_force(tmp_path):
    store = FileStore([File((), 4)], tmp_path / PART, is_part=True)

    with locked("notes", store):
        for _ in range(2):
            with pytest.raises(LocalProtocolError, match="another process"):
                locked("notes", store).__enter__()


def test_a_file_of_the_user_with_the_name_of_the_lock_is_kept(tmp_path):
    write(tmp_path, {"notes.p2pkit-lock": b"mine"})

    with locked("notes", FileStore([File((), 4)], tmp_path / PART, is_part=True)):
        pass

    assert read(tmp_path) == {"notes.p2pkit-lock": b"mine"}


def test_a_file_system_without_locks_allows_one_download(tmp_path, monkeypatch):
    def flock(*_):
        raise OSError(errno.ENOLCK, "No locks available")

    monkeypatch.setattr(pytest.importorskip("fcntl"), "flock", flock)
    store = FileStore([File((), 4)], tmp_path / PART, is_part=True)

    with store, locked("notes", store):
        store.write(0, b"text")
        with (
            pytest.raises(LocalProtocolError, match="another process"),
            locked("notes", store),
        ):
            pass

    assert read(tmp_path) == {PART: b"text"}
