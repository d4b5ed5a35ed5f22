"""Text is decoded without a guess, files are replaced whole, and locks exclude."""

import errno
import os
import stat
import subprocess
import sys

import pytest

from p2pkit.core._files import decode_text, file_lock, replace_file

posix = pytest.mark.skipif(os.name == "nt", reason="needs POSIX files")

TEXT = "name\r\nAyşe Doğan, 王伟\n"


@pytest.mark.parametrize("mark", ["", "\ufeff"])
@pytest.mark.parametrize(
    "encoding", ["utf-8", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"]
)
def test_decodes_unicode_with_or_without_a_byte_order_mark(encoding, mark):
    assert decode_text((mark + TEXT).encode(encoding)) == TEXT


def test_refuses_a_code_page():
    with pytest.raises(UnicodeDecodeError):
        decode_text("Ayşe Doğan".encode("cp1254"))


def test_a_failed_write_leaves_the_old_file_and_no_draft(tmp_path, monkeypatch):
    def full_disk(_):
        raise OSError(errno.ENOSPC, "No space left on device")

    path = tmp_path / "new folder" / "grades.csv"
    replace_file(path, b"old")
    monkeypatch.setattr(os, "fsync", full_disk)

    with pytest.raises(OSError, match=r"No space left on device: .*grades\.csv"):
        replace_file(path, b"new", durable=True)

    assert [file.read_bytes() for file in path.parent.iterdir()] == [b"old"]


@posix
@pytest.mark.parametrize(("private", "mode"), [(False, 0o666), (True, 0o600)])
def test_replacing_keeps_a_link_and_the_mode_unless_private(tmp_path, private, mode):
    target, link = tmp_path / "target", tmp_path / "link"
    target.write_bytes(b"old")
    target.chmod(0o666)
    link.symlink_to(target)

    replace_file(link, b"new", private=private)

    assert link.is_symlink()
    assert (target.read_bytes(), stat.S_IMODE(target.stat().st_mode)) == (b"new", mode)


@posix
def test_a_pipe_is_written_to_and_not_replaced(tmp_path):
    os.mkfifo(tmp_path / "pipe")
    reader = os.open(tmp_path / "pipe", os.O_RDONLY | os.O_NONBLOCK)

    replace_file(tmp_path / "pipe", b"data")

    with open(reader, "rb") as pipe:
        assert pipe.read() == b"data"


HOLDER = """
import errno, pathlib, sys
from p2pkit.core._files import file_lock
{prepare}
with file_lock(pathlib.Path(sys.argv[1]), SystemExit("refused")):
    print("held", flush=True)
    sys.stdin.read()
"""
NO_LOCKS = """
import fcntl
def flock(*_):
    raise OSError(errno.ENOLCK, "No locks available")
fcntl.flock = flock
"""


@pytest.mark.sockets
@pytest.mark.parametrize(
    "prepare", ["", pytest.param(NO_LOCKS, marks=posix)], ids=["locks", "no locks"]
)
def test_a_lock_excludes_other_processes_until_its_holder_is_killed(tmp_path, prepare):
    command = [sys.executable, "-c", HOLDER.format(prepare=prepare), tmp_path / "lock"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}

    def attempt():
        done = subprocess.run(command, input="", capture_output=True, text=True)
        return (done.stdout + done.stderr).strip()

    with subprocess.Popen(command, **pipes) as holder:
        assert holder.stdout.readline() == "held\n"
        assert attempt() == "refused"
        holder.kill()

    assert attempt() == "held"
    assert list(tmp_path.iterdir()) == []


def test_an_error_inside_the_block_passes_and_frees_the_lock(tmp_path):
    with pytest.raises(TimeoutError), file_lock(tmp_path / "lock", KeyError()):
        raise TimeoutError

    assert list(tmp_path.iterdir()) == []
