"""`p2pkit node edonkey`, `p2pkit node ed2k-server` and `p2pkit get`, on sockets."""

import json
import os
import random
import subprocess
import tracemalloc
from contextlib import ExitStack

import pytest

from p2pkit.core import LocalProtocolError, P2PError
from p2pkit.systems.edonkey.cli import run_get
from p2pkit.systems.edonkey.protocol import link_of
from p2pkit.systems.edonkey.protocol.config import PART_BYTES
from p2pkit.systems.edonkey.service import files_in, hash_file, open_part_file
from tests.support.leaks import until
from tests.systems.edonkey.helpers import P2PKIT, next_event, started

pytestmark = [pytest.mark.sockets, pytest.mark.timeout(240)]
ANY = ("--listen", "127.0.0.1:0")
LINK = link_of("a.txt", b"abc")


@pytest.mark.slow
def test_a_killed_download_resumes_and_holds_no_part_in_memory(tmp_path, capsys):
    data = random.Random(1).randbytes(2 * PART_BYTES + 5)
    shared, got = tmp_path / "Übung 1.bin", tmp_path / "got"
    shared.write_bytes(data)
    with ExitStack() as stack:
        server = stack.enter_context(started("node", "ed2k-server", *ANY))
        at = next_event(server, "ready")["listen"]
        share = ("node", "edonkey", *ANY, "--share", shared, "--bootstrap", at)
        # The first source can deliver only part 0, so the download cannot finish.
        first = stack.enter_context(started(*share))
        link = next_event(first, "sharing")["link"]
        corrupt_after_first_part(shared)
        with started("get", link, "--into", got, "--bootstrap", at) as get:
            until(lambda: has_part_with_prefix(got, data[:PART_BYTES]), 120)
            assert get.poll() is None
        first.kill()
        shared.write_bytes(data)
        next_event(stack.enter_context(started(*share)), "sharing")
        tracemalloc.start()
        stack.callback(tracemalloc.stop)
        run_get(link, got, [], [at], outside=False)
        peak_bytes = tracemalloc.get_traced_memory()[1]

    assert json.loads(capsys.readouterr().out)["fetched"] == PART_BYTES + 5
    assert [one.name for one in got.iterdir()] == [shared.name]
    assert (got / shared.name).read_bytes() == data
    assert peak_bytes < PART_BYTES


def has_part_with_prefix(folder, data):
    parts = [one for one in folder.glob("*.part") if one.stat().st_size >= len(data)]
    return any(one.read_bytes().startswith(data) for one in parts)


def corrupt_after_first_part(path):
    """Corrupt parts 1 and 2 without changing the file's size or mtime."""
    before = path.stat()
    with path.open("r+b") as file:
        for offset in (PART_BYTES, 2 * PART_BYTES):
            file.seek(offset)
            file.write(b"wrong")
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


@pytest.mark.slow
def test_get_rejects_a_link_with_path_traversal(tmp_path):
    link = f"ed2k://|file|..%2Fa|3|{LINK.hash.hex()}|/"
    command = [*P2PKIT, "get", link, "--into", tmp_path / "got"]

    done = subprocess.run(command, capture_output=True, text=True, check=False)

    assert done.returncode == 1
    assert "inside a folder" in done.stderr
    assert list(tmp_path.iterdir()) == []


def test_an_existing_file_is_recognized_or_left_alone(tmp_path, capsys):
    (tmp_path / "a.txt").write_bytes(b"abc")
    run_get(str(LINK), tmp_path, [], [], outside=False)
    (tmp_path / "a.txt").write_bytes(b"abd")

    with pytest.raises(LocalProtocolError, match="other content"):
        open_part_file(LINK, tmp_path).__enter__()
    assert json.loads(capsys.readouterr().out)["fetched"] == 0
    assert (tmp_path / "a.txt").read_bytes() == b"abd"


def test_two_downloads_cannot_share_a_part_file(tmp_path):
    with (
        open_part_file(LINK, tmp_path),
        pytest.raises(P2PError, match="another process"),
    ):
        open_part_file(LINK, tmp_path).__enter__()


def test_a_shared_file_that_changes_is_not_served(tmp_path):
    (tmp_path / "a").write_bytes(b"abc")
    file = hash_file(tmp_path / "a")
    (tmp_path / "a").write_bytes(b"abcd")

    with pytest.raises(P2PError, match="has changed"):
        file.store.read(0, 3)


def test_a_folder_is_shared_without_dot_files_and_symlinks(tmp_path):
    (tmp_path / "in").mkdir()
    for name in ("in/a", ".hidden"):
        (tmp_path / name).touch()
    (tmp_path / "link").symlink_to(tmp_path / ".hidden")

    assert list(files_in([tmp_path])) == [tmp_path / "in/a"]
