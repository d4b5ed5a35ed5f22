"""Text is decoded without a guess, files are replaced whole, and locks exclude."""

import errno
import os
import stat
import struct
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from p2pkit.cluster.backup import BackupError, SavedState, read_backup, write_backup
from p2pkit.core import CaptureError
from p2pkit.observe.capture.packets import Packets, reserved
from p2pkit.runtime.files import decode_text, file_lock, replace_file, save_file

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
@pytest.mark.parametrize("write", [replace_file, save_file])
def test_a_pipe_is_written_to_and_not_replaced(tmp_path, write):
    os.mkfifo(tmp_path / "pipe")
    reader = os.open(tmp_path / "pipe", os.O_RDONLY | os.O_NONBLOCK)

    write(tmp_path / "pipe", b"data")

    with open(reader, "rb") as pipe:
        assert pipe.read() == b"data"


NOBODY = 65534


@pytest.fixture
def folder():
    """A folder of an account without root, which the test then runs as."""
    is_root = os.geteuid() == 0
    if is_root:
        try:
            os.seteuid(NOBODY)
        except OSError:
            pytest.skip("root is the only account")
    try:
        with tempfile.TemporaryDirectory(dir="/tmp") as name:
            yield Path(name)
    finally:
        if is_root:
            os.seteuid(0)


def describe(folder):
    """Return what a user can tell about each file, after opening it to its owner."""
    files = {}
    for path in folder.iterdir():
        status = path.lstat()
        path.chmod(0o600)
        files[path.name] = status.st_mode, status.st_nlink, path.read_bytes()
    return files


@posix
@pytest.mark.parametrize("data", [b"", b"longer than the old"])
@pytest.mark.parametrize(
    "prepare",
    [
        pytest.param(lambda path: path.unlink(), id="new"),
        pytest.param(lambda path: path.chmod(0o600), id="private"),
        pytest.param(lambda path: path.chmod(0o777), id="open to all"),
        pytest.param(lambda path: path.chmod(0o444), id="read-only"),
        pytest.param(lambda path: path.chmod(0o200), id="write-only"),
        pytest.param(lambda path: path.parent.chmod(0o555), id="read-only folder"),
        pytest.param(lambda path: os.link(path, f"{path}2"), id="hard link"),
        pytest.param(lambda path: path.symlink_to(path.rename(f"{path}2")), id="link"),
    ],
)
def test_saving_has_the_effect_of_an_ordinary_write(folder, prepare, data):
    def effect(write):
        path = folder / write.__name__ / "file"
        path.parent.mkdir()
        path.write_bytes(b"old")
        prepare(path)
        try:
            write(path, data)
        except PermissionError as error:
            return error.filename == str(path), describe(path.parent)
        modes = sorted(file.lstat().st_mode for file in path.parent.iterdir())
        files = describe(path.parent)
        return modes, {name: facts[1:] for name, facts in files.items()}

    assert effect(save_file) == effect(Path.write_bytes)


@posix
def test_a_read_only_backup_is_not_replaced(folder):
    disks = [SavedState("n0", ("127.0.0.1", 1), b"old")]
    write_backup(folder, dict, disks, overwrite=False)
    (folder / "backup.json").chmod(0o444)
    disks = [SavedState("n0", ("127.0.0.1", 1), b"new")]

    with pytest.raises(BackupError, match="Permission denied"):
        write_backup(folder, dict, disks, overwrite=True)

    assert [disk.data for disk in read_backup(folder, dict)] == [b"old"]


@posix
@pytest.mark.parametrize("name", ["a.pcapng", "a.json"])
def test_a_capture_does_not_start_over_a_read_only_file(folder, name):
    (folder / name).touch(0o444)

    with (
        pytest.raises(CaptureError, match=f"{name} cannot be written"),
        reserved(Packets(folder / "a.pcapng"), overwrite=True),
    ):
        pass

    assert os.listdir(folder) == [name]


@posix
def test_saving_keeps_the_owner(tmp_path):
    path = tmp_path / "file"
    path.write_bytes(b"old")
    try:
        os.chown(path, NOBODY, NOBODY)
    except OSError:
        pytest.skip("needs root and a second account")

    save_file(path, b"new")

    assert (path.stat().st_uid, path.stat().st_gid) == (NOBODY, NOBODY)
    assert path.read_bytes() == b"new"


def share_with_one_user(path, kind="access"):
    """Let the owner and one more user read and write, and the group do nothing."""
    no_id = 0xFFFFFFFF
    entries = (1, 6, no_id), (2, 6, os.getuid()), (4, 0, no_id), (16, 6, no_id)
    packed = (struct.pack("<HHI", *entry) for entry in (*entries, (32, 0, no_id)))
    try:
        os.setxattr(path, f"system.posix_acl_{kind}", b"\2\0\0\0" + b"".join(packed))
    except AttributeError, OSError:
        pytest.skip("needs Linux's access lists")


def access_to(path):
    attributes = {name: os.getxattr(path, name) for name in os.listxattr(path)}
    return path.stat().st_mode, attributes


@pytest.mark.parametrize("write", [replace_file, save_file])
@pytest.mark.parametrize("kind", ["access", "default"])
def test_a_replaced_file_keeps_its_own_access_list(tmp_path, write, kind):
    path = tmp_path / "file"
    path.write_bytes(b"old")
    share_with_one_user(path if kind == "access" else tmp_path, kind)
    before = access_to(path)
    inode = path.stat().st_ino

    write(path, b"new")

    assert (access_to(path), path.read_bytes()) == (before, b"new")
    assert path.stat().st_ino != inode


def test_a_file_whose_access_list_cannot_be_copied_keeps_it(tmp_path, monkeypatch):
    def refuse(*_):
        raise PermissionError(errno.EPERM, "Operation not permitted")

    path = tmp_path / "file"
    path.write_bytes(b"old")
    share_with_one_user(path)
    before = access_to(path)
    monkeypatch.setattr(os, "setxattr", refuse)

    save_file(path, b"new")

    assert (access_to(path), path.read_bytes()) == (before, b"new")
    assert os.listdir(tmp_path) == ["file"]


@pytest.mark.parametrize("write", [replace_file, save_file])
def test_saving_works_where_chmod_is_refused(tmp_path, monkeypatch, write):
    def refuse(*_, **__):
        raise PermissionError(errno.EPERM, "Operation not permitted")

    monkeypatch.setattr(os, "chmod", refuse)
    path = tmp_path / "new" / "folders" / ("n" * 100)

    write(path, b"old")
    write(path, b"new")

    assert [file.read_bytes() for file in path.parent.iterdir()] == [b"new"]


@posix
def test_saves_at_the_same_time_do_not_mix(tmp_path):
    contents = [bytes([n]) * 100_000 for n in range(40)]

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(save_file, [tmp_path / "file"] * 40, contents))

    (file,) = tmp_path.iterdir()
    assert file.read_bytes() in contents


SAVER = """
import pathlib, resource, signal, sys
from p2pkit.runtime.files import save_file
signal.signal(signal.SIGXFSZ, getattr(signal, sys.argv[2]))
resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
resource.setrlimit(resource.RLIMIT_FSIZE, (100, 100))
save_file(pathlib.Path(sys.argv[1]), bytes(int(sys.argv[3])))
"""


def save_in_child(path, on_limit, size_bytes, **options):
    command = [sys.executable, "-B", "-c", SAVER, path, on_limit, str(size_bytes)]
    return subprocess.run(command, stderr=subprocess.PIPE, text=True, **options)


@posix
@pytest.mark.sockets
@pytest.mark.parametrize("old", [b"old", b"old" * 100], ids=["short", "long"])
def test_a_failed_write_in_place_restores_the_file(tmp_path, old):
    path = tmp_path / "file"
    path.write_bytes(old)
    os.link(path, tmp_path / "link")

    assert f"File too large: '{path}'" in save_in_child(path, "SIG_IGN", 200).stderr
    assert [file.read_bytes() for file in tmp_path.iterdir()] == [old, old]


@posix
@pytest.mark.sockets
def test_the_drafts_of_killed_saves_do_not_pile_up(tmp_path):
    for name in "ab":
        assert save_in_child(tmp_path / name, "SIG_DFL", 200).returncode < 0
        assert len(list(tmp_path.glob(".*.part"))) == 1

    save_file(tmp_path / "c", b"")

    assert os.listdir(tmp_path) == ["c"]


def test_saving_does_not_list_the_folder(tmp_path):
    listed = []

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "listdir", listed.append)
        patch.setattr(os, "scandir", listed.append)
        for name in "aab":
            save_file(tmp_path / name, b"")

    assert (listed, sorted(os.listdir(tmp_path))) == ([], ["a", "b"])


def test_the_draft_of_another_host_is_removed_once_it_is_old(tmp_path):
    draft = tmp_path / ".p2pkit-00000000-99999999-0123456789ab.part"
    download = tmp_path / ".video.part"
    draft.touch()
    download.touch()
    (tmp_path / ".p2pkit-saving").touch()
    save_file(tmp_path / "file", b"")
    assert draft.exists()

    for path in draft, download:
        os.utime(path, (1e9, 1e9))
    save_file(tmp_path / "file", b"")

    assert (draft.exists(), download.exists()) == (False, True)


@posix
@pytest.mark.sockets
def test_saving_to_stdout_reaches_the_file_that_it_is_redirected_to(tmp_path):
    with (tmp_path / "out").open("w+b") as out:
        save_in_child("/dev/stdout", "SIG_IGN", 5, stdout=out, check=True)
        out.seek(0)
        assert out.read() == bytes(5)


@posix
def test_the_lock_of_another_host_names_its_holder_and_its_file(tmp_path, monkeypatch):
    def no_locks(*_):
        raise OSError(errno.ENOLCK, "No locks available")

    monkeypatch.setattr("fcntl.flock", no_locks)
    (tmp_path / "lock.pid").write_text("77\nelsewhere\n")

    with (
        pytest.raises(ValueError, match=r"busy; .* 77 on elsewhere.*lock\.pid"),
        file_lock(tmp_path / "lock", ValueError("busy")),
    ):
        pass


HOLDER = """
import errno, pathlib, sys
from p2pkit.runtime.files import file_lock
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
