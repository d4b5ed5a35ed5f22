"""A root file system with only the paths that a notebook's kernel needs.

Landlock restricts opening files, but neither `chmod` nor connecting to a Unix socket.
Here the other paths do not exist, and the readable ones are mounted read-only.
"""

import ctypes
import os
import struct
from collections.abc import Sequence
from pathlib import Path

from p2pkit.cluster.processes.private import CAPABILITY_VERSION_3, call_libc

BIND_TREE = 0x5000  # MS_BIND | MS_REC in <sys/mount.h>
DETACH = 2  # MNT_DETACH
# the same on all architectures
MOUNT_SETATTR = 442
AT_RECURSIVE = 0x8000
READ_ONLY = struct.pack("QQQQ", 1, 0, 0, 0)  # struct mount_attr


def enter(reads: Sequence[Path], empty: Sequence[Path], size_bytes: int) -> None:
    """Switch to such a root, and give up the capabilities that could undo that.

    The current folder stays writable, and the `empty` folders share `size_bytes`.
    It needs a mount namespace with private mounts; raises `OSError` if a step fails.
    """
    place = Path.cwd()
    reads = [read.absolute() for read in reads if os.path.exists(read)]
    (root := place / ".root").mkdir()
    call_libc("mount", b"tmpfs", bytes(root), b"tmpfs", 0, b"size=%d" % size_bytes)
    for path in *reads, *filter(os.path.exists, empty), place:
        _mirror(path, root)
    for path in dict.fromkeys(read.resolve() for read in reads):
        target = _bind(path, root)
        call_libc("syscall", MOUNT_SETATTR, -1, target, AT_RECURSIVE, READ_ONLY, 32)
    _bind(place, root)
    os.chdir(root)
    call_libc("pivot_root", b".", b".")  # stacks the old root on top of the new one
    call_libc("umount2", b".", DETACH)
    os.chdir(place)
    header = (ctypes.c_uint32 * 2)(CAPABILITY_VERSION_3, 0)
    call_libc("capset", header, (ctypes.c_uint32 * 6)())


def _bind(path: Path, root: Path) -> bytes:
    target = bytes(root) + bytes(path)
    call_libc("mount", bytes(path), target, None, BIND_TREE, None)
    return target


def _mirror(path: Path, root: Path) -> None:
    """Create the folders and links that lead to a path, and its mount point."""
    for part in *reversed(path.parents), path:
        parent = part.parent.resolve()
        if os.path.lexists(copy := root / parent.relative_to("/") / part.name):
            continue
        if part.is_symlink():
            copy.symlink_to(part.readlink())
            _mirror(parent / part.readlink(), root)
        elif part.is_dir():
            copy.mkdir()
        else:
            copy.touch()
