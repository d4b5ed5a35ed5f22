"""Files on disk: decoding text, saving a file, and locking."""

import errno
import json
import os
import platform
import re
import stat
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from zlib import crc32

LOCK_SUFFIX = ".p2pkit-lock"

_NO_LOCKS = (errno.ENOLCK, errno.ENOSYS, errno.ENOTSUP, errno.EOPNOTSUPP)
"""The errors of a file system that has no locks, such as some network shares."""

_NOT_REPLACEABLE = (errno.EACCES, errno.EPERM, errno.EROFS, errno.EBUSY, errno.EINVAL)
"""The errors of a read-only folder, another account's file, or a mounted file."""

_DACL = 4
"""Selects the access control list of a security descriptor on Windows."""

_DRAFT = re.compile(r"\.p2pkit-(?P<host>\w{8})-(?P<pid>\d{1,9})-\w{12}\.part")

MAX_DRAFT_AGE_S = 3600
"""When a draft is abandoned even if its process cannot be checked."""

_SAVING = ".p2pkit-saving"
"""Exists during a save, so that a folder is searched for drafts only after a kill."""


def decode_text(data: bytes, errors: str = "strict") -> str:
    """Decode UTF-8, UTF-16 or UTF-32, with or without a byte-order mark.

    Raises `UnicodeDecodeError` for any other text, which does not name its encoding.
    """
    return data.decode(json.detect_encoding(data), errors)


def normalize_newlines(text: str) -> str:
    """Convert all line endings to Unix style."""
    return text.replace("\r\n", "\n").replace("\r", "\n")


def user_path(path: str | os.PathLike[str]) -> Path:
    """Return a path that a user gave, with the home folder for a leading ``~``."""
    if os.fspath(path) == Path(path).name != "~":  # a file such as ~draft.svg
        return Path(path)
    expanded = Path(os.path.expanduser(path))
    # `Path` drops the dot of "./~", which a second call would then expand.
    return expanded.absolute() if expanded.parts[:1] == ("~",) else expanded


def require_writable(path: Path) -> None:
    """Raise `OSError` for a read-only file, which a rename would replace."""
    if path.is_file():
        os.close(os.open(path, os.O_WRONLY))


def save_file(path: Path, data: bytes) -> None:
    """Write a user's file as `Path.write_bytes` does, and create missing folders.

    A failure leaves the old file whole. So does a kill, unless the file must be written
    in place to keep its links, owner or access list, or since its folder is read-only.
    """
    if not path.is_file():
        replace_file(path, data)
        return
    with _errors_naming(path):
        require_writable(path)
        is_descriptor = path.parent in (Path("/dev"), Path("/dev/fd"))
        if path.stat().st_nlink == 1 and not is_descriptor:
            try:
                _replace(path, data, keeps_owner=True)
            except OSError as error:
                if error.errno not in _NOT_REPLACEABLE:
                    raise
            else:
                return
        _overwrite(path, data)


def replace_file(
    path: Path, data: bytes, *, private: bool = False, durable: bool = False
) -> None:
    """Write one of p2pkit's own files atomically, so that even a kill leaves it whole.

    It creates missing folders. Like an ordinary write, it follows a symbolic link and
    keeps the file's permissions. A `private` file is accessible only to its owner, and
    a `durable` one is on the disk before it replaces the old one.
    """
    with _errors_naming(path):
        if path.exists() and not path.is_file():  # a device or a pipe has to stay one
            path.write_bytes(data)
        else:
            _replace(path, data, private=private, durable=durable)


@contextmanager
def _errors_naming(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:  # it names the draft, or for a full disk no file
        raise OSError(error.errno, error.strerror, str(path)) from None


def _replace(
    path: Path,
    data: bytes,
    *,
    private: bool = False,
    durable: bool = False,
    keeps_owner: bool = False,
) -> None:
    target = Path(os.path.realpath(path))
    target.parent.mkdir(parents=True, exist_ok=True)
    old = target.stat() if target.exists() and not private else None
    mode = 0o600 if private else 0o666
    if old:
        mode = stat.S_IMODE(old.st_mode)
    with _draft_in(target.parent) as draft:
        with open(draft, "xb", opener=partial(os.open, mode=mode)) as file:
            if old:
                _copy_attributes(target, draft)
            if old and _access_list(draft) != _access_list(target):
                if keeps_owner:  # a copied list might forbid removing the draft
                    raise PermissionError(errno.EPERM, "its access list would change")
                _copy_access_list(target, draft)
            file.write(data)
            if durable:
                file.flush()
                os.fsync(file.fileno())
        new = draft.stat()
        if old and keeps_owner and (new.st_uid, new.st_gid) != (old.st_uid, old.st_gid):
            os.chown(draft, old.st_uid, old.st_gid)
        # The umask may have removed bits. Some file systems refuse every chmod.
        if old and stat.S_IMODE(new.st_mode) != mode:
            draft.chmod(mode)
        draft.replace(target)


def _copy_attributes(source: Path, draft: Path) -> None:
    """Copy as many of Linux's extended attributes as the file system allows."""
    if sys.platform == "linux":
        attributes = _attributes(source)
        for name in _attributes(draft).keys() - attributes.keys():
            with suppress(OSError):
                os.removexattr(draft, name)  # such as the folder's default access list
        for name, value in attributes.items():
            with suppress(OSError):
                os.setxattr(draft, name, value)


def _attributes(path: Path) -> dict[str, bytes]:
    attributes: dict[str, bytes] = {}
    if sys.platform == "linux":
        with suppress(OSError):  # a file system that has none
            for name in os.listxattr(path):
                with suppress(OSError):  # one that only a reader of the file may read
                    attributes[name] = os.getxattr(path, name)
    return attributes


def _access_list(path: Path) -> object:
    """Return a file's access control list in the platform's own form."""
    if sys.platform == "win32":
        from ctypes import WinDLL, byref, c_ulong, create_string_buffer

        read = WinDLL("advapi32").GetFileSecurityW
        size = c_ulong()
        read(str(path), _DACL, None, 0, byref(size))
        descriptor = create_string_buffer(size.value)
        read(str(path), _DACL, descriptor, size, byref(size))
        return descriptor.raw
    elif sys.platform == "darwin":  # noqa: RET505  # mypy skips only a branch
        from ctypes import CDLL, c_void_p, string_at

        libc = CDLL(None)
        libc.acl_get_file.restype = libc.acl_to_text.restype = c_void_p
        extended = 0x100  # ACL_TYPE_EXTENDED
        acl = c_void_p(libc.acl_get_file(os.fsencode(path), extended))
        if not acl.value:
            return None
        text = c_void_p(libc.acl_to_text(acl, None))
        entries = string_at(text) if text.value else object()
        libc.acl_free(text)
        libc.acl_free(acl)
        return entries
    else:
        return _attributes(path)


def _copy_access_list(source: Path, draft: Path) -> None:
    """Copy an access control list of Windows or macOS, if the file system allows it."""
    if sys.platform == "win32":
        from ctypes import WinDLL

        if descriptor := _access_list(source):
            WinDLL("advapi32").SetFileSecurityW(str(draft), _DACL, descriptor)
    elif sys.platform == "darwin":
        from ctypes import CDLL

        only_acl = 1  # COPYFILE_ACL
        CDLL(None).copyfile(os.fsencode(source), os.fsencode(draft), None, only_acl)


def _overwrite(path: Path, data: bytes) -> None:
    old = path.read_bytes() if os.access(path, os.R_OK) else None
    try:
        _write_in_place(path, data)
    except BaseException:
        if old is not None:
            _write_in_place(path, old)
        raise


def _write_in_place(path: Path, data: bytes) -> None:
    # Truncating first would give up the disk space that the old content needs.
    with open(os.open(path, os.O_WRONLY | getattr(os, "O_BINARY", 0)), "wb") as file:
        file.write(data)
        file.truncate()


@contextmanager
def _draft_in(folder: Path) -> Iterator[Path]:
    """Yield a name for a draft. Failing to remove older ones does not fail a save."""
    host = f"{crc32(platform.node().encode()):08x}"
    draft = folder / f".p2pkit-{host}-{os.getpid()}-{os.urandom(6).hex()}.part"
    is_only_draft = True
    with suppress(OSError):
        try:
            (folder / _SAVING).touch(exist_ok=False)
        except FileExistsError:
            is_only_draft = _remove_abandoned_drafts(folder, host)
    try:
        yield draft
    finally:
        draft.unlink(missing_ok=True)
        if is_only_draft:
            with suppress(OSError):
                (folder / _SAVING).unlink()


def _remove_abandoned_drafts(folder: Path, host: str) -> bool:
    """Remove what killed saves left, and return whether no draft remains."""
    drafts = list(filter(None, map(_DRAFT.fullmatch, os.listdir(folder))))
    for draft in drafts:
        path = folder / draft[0]
        with suppress(OSError):
            is_old = time.time() - path.stat().st_mtime > MAX_DRAFT_AGE_S
            if is_old or (draft["host"] == host and _has_ended(int(draft["pid"]))):
                path.unlink()
    return not any((folder / draft[0]).exists() for draft in drafts)


def _has_ended(pid: int) -> bool:
    try:
        if os.name != "nt":  # where signal 0 is Ctrl-C
            os.kill(pid, 0)
    except ProcessLookupError:
        return True
    return False


@contextmanager
def file_lock(path: Path, if_held: Exception) -> Iterator[None]:
    """Hold the lock file at `path` for a block; raise `if_held` if it has a holder.

    The file is removed afterwards. The lock of a killed process does not count.
    """
    from filelock import FileLock, Timeout  # slow to import

    marker = path.with_name(f"{path.name}.pid")
    with ExitStack() as stack:
        try:
            stack.enter_context(FileLock(path, blocking=False, fallback_to_soft=False))
        except Timeout:
            raise _with_holder(if_held, marker) from None
        except OSError as error:
            if error.errno not in _NO_LOCKS:
                raise
            _remove_lock_file(path)
            stack.enter_context(marker_lock(marker, if_held, timeout_s=0))
        # Removed while it is held, since filelock rejects a lock on a removed file.
        # Windows cannot remove an open file; there filelock does so on release.
        if os.name != "nt":
            stack.callback(_remove_lock_file, path)
        yield


@contextmanager
def marker_lock(marker: Path, if_held: Exception, timeout_s: float) -> Iterator[None]:
    """Like `file_lock`, for a file system without locks: a file names the holder."""
    from filelock import SoftFileLock, Timeout  # slow to import

    with ExitStack() as stack:
        try:
            stack.enter_context(SoftFileLock(marker, timeout=timeout_s))
        except Timeout:
            raise _with_holder(if_held, marker) from None
        yield


def _with_holder(refusal: Exception, marker: Path) -> Exception:
    """Add the way out of a lock whose holder this host cannot check."""
    try:
        lines = marker.read_text("utf-8", "replace").splitlines()
    except FileNotFoundError:
        return refusal
    except PermissionError:
        lines = []
    if lines[1:2] == [platform.node()]:
        return refusal
    holder = f"process {lines[0]} on {lines[1]}" if lines[1:] else "an unknown process"
    advice = f"the lock is held by {holder}: if that has ended, delete {marker}"
    return type(refusal)(f"{refusal}; {advice}")


def _remove_lock_file(path: Path) -> None:
    if path.exists() and not path.stat().st_size:  # one with content is a user's file
        path.unlink(missing_ok=True)
