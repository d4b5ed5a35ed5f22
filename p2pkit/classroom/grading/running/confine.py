"""Isolation of a whole process tree, for a Jupyter kernel that needs files and sockets.

A notebook's kernel cannot run under the sandbox's seccomp filter: it opens files,
starts threads and listens. So it gets the weaker isolation that this machine supports:
a private network (loopback only), no access to other processes or to any folder but
Python's and its own, and resource limits. Its results never affect a grade; this
isolation is a second line of defense.
"""

import contextlib
import ctypes
import glob
import os
import signal
import struct
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path

from p2pkit.classroom.grading.running import _new_root
from p2pkit.classroom.sandbox.isolation import MIB, die_with_parent, set_rlimit
from p2pkit.cluster.processes.private import call_libc, enter_private_network
from p2pkit.core import P2PError

MEMORY_BYTES = 8192 * MIB
"""Address space limit per process: numpy and similar map a lot and use little."""

FILE_BYTES = 64 * MIB
CPU_S = 240
OPEN_FILES = 512

MAX_PROCESSES = 200
"""Maximum processes and threads in the namespace; a kernel uses about twenty."""

CLONE_NEWNS = 0x00020000
CLONE_NEWPID = 0x20000000
CLONE_NEWIPC = 0x08000000
# <linux/mount.h>
MS_NOSUID = 2
MS_NODEV = 4
MS_NOEXEC = 8
MS_REC = 0x4000
MS_PRIVATE = 0x40000
# <sys/prctl.h>
PR_SET_PDEATHSIG = 1
PR_SET_NO_NEW_PRIVS = 38
PR_CAP_AMBIENT = 47
PR_CAP_AMBIENT_CLEAR_ALL = 4
SYSTEM_DIRS = ("/usr", "/lib", "/lib64", "/bin", "/sbin", "/etc", "/opt", "/sys")
_PIP_FOLDERS = ("site-packages", "dist-packages")
DEVICES = ("/dev/null", "/dev/zero", "/dev/random", "/dev/urandom")
SHARED_MEMORY = Path("/dev/shm")
_SCRATCH = SHARED_MEMORY, Path("/tmp")  # empty and writable in the new root
_PACKAGE = Path(__file__).parents[3]
WALLS_FILE = "walls.txt"
LIMITS = "limits"
NETWORK = "a network of its own"
PROCESSES_APART = "no other process in sight"
FOLDERS = "no folder in sight but Python's and its own"

ISOLATION_LAYERS = (LIMITS, NETWORK, PROCESSES_APART, FOLDERS)
"""All isolation layers; a hostile notebook can escape if any is missing."""

TRUST_FLAG = "--trust"


def command_for(command: Sequence[str], *, trust: bool = False) -> list[str]:
    """Return a command that runs another one confined, in its current folder.

    The isolation layers that took effect are written to `WALLS_FILE` there. If one is
    unavailable, nothing is run unless `trust` is given.
    """
    flags = [TRUST_FLAG] if trust else []
    return [
        sys.executable,
        "-m",
        "p2pkit.classroom.grading.running.confine",
        *flags,
        *command,
    ]


def main(command: Sequence[str], *, trust: bool = False) -> None:
    """Apply all available isolation layers, then exec `command`."""
    place = Path.cwd()
    grader = os.getppid()
    layers = set[str]()
    reads = _readable_paths()
    writes = [place]
    if _can_unshare():
        _unshare()
        layers.add(NETWORK)
    die_with_parent(grader)
    if layers:
        _fork_as_init()
        # Only a new /proc hides outside processes; in it, this process is number 1.
        if _mount_proc() and os.readlink("/proc/self") == "1":
            reads.append(Path("/proc"))
            with contextlib.suppress(OSError):  # reported as a missing layer
                _new_root.enter([*reads, *map(Path, DEVICES)], _SCRATCH, FILE_BYTES)
                writes += _SCRATCH
                layers.add(PROCESSES_APART)
    if _set_limits():
        layers.add(LIMITS)
    if sys.platform == "linux":
        call_libc("prctl", PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
        call_libc("prctl", PR_CAP_AMBIENT, PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0)
    if landlock_version():
        with contextlib.suppress(OSError):  # reported as a missing layer
            restrict_paths(reads, [*writes, *map(Path, DEVICES)], [_PACKAGE.parent])
            layers.add(FOLDERS)
    active = [layer for layer in ISOLATION_LAYERS if layer in layers]
    (place / WALLS_FILE).write_text("\n".join(active), encoding="utf-8")
    if trust or tuple(active) == ISOLATION_LAYERS:
        os.execv(command[0], list(command))


def _can_unshare() -> bool:
    """Try unsharing in a child, since a partial failure leaves a process unusable."""
    pid = os.fork()
    if pid == 0:
        status = 1
        with contextlib.suppress(P2PError, OSError):
            _unshare()
            status = 0
        os._exit(status)
    return os.waitpid(pid, 0)[1] == 0


def _unshare() -> None:
    """Enter new network, PID, IPC and mount namespaces."""
    enter_private_network()
    call_libc("unshare", CLONE_NEWPID | CLONE_NEWIPC | CLONE_NEWNS)
    set_rlimit("RLIMIT_NPROC", MAX_PROCESSES)


def _set_limits() -> bool:
    """Set this process's resource limits; return whether a kernel can run in them."""
    import resource  # missing on Windows

    limits = {
        "RLIMIT_AS": MEMORY_BYTES, "RLIMIT_FSIZE": FILE_BYTES, "RLIMIT_CPU": CPU_S,
        "RLIMIT_NOFILE": OPEN_FILES, "RLIMIT_CORE": 0, "RLIMIT_STACK": 8 * MIB,
    }  # fmt: skip
    refused = 0
    for name, most in limits.items():
        try:
            set_rlimit(name, most)
        except ValueError, OSError:
            refused += 1
    return not refused and resource.getrlimit(resource.RLIMIT_AS)[0] >= 2048 * MIB


def _readable_paths() -> list[Path]:
    """Return the paths of the system, of Python and of its libraries.

    Of ``sys.path``, only the folders that pip manages count: any other may be the
    teacher's current folder, or a repository with the labs' sources.

    So p2pkit must be in a virtual environment or installed with ``--user``. A Unix
    socket under these paths can still be reached.
    """
    prefixes = sys.prefix, sys.base_prefix, sys.exec_prefix, sys.executable
    paths = [_PACKAGE, *map(Path, [*SYSTEM_DIRS, *prefixes])]
    paths += [path for path in map(Path, sys.path) if path.name in _PIP_FOLDERS]
    for folder in os.environ.get("LD_LIBRARY_PATH", "").split(os.pathsep):
        libraries = (
            Path(folder, name) for name in glob.glob("lib*.so*", root_dir=folder)
        )
        paths += filter(os.path.isfile, libraries)
    return paths


def _fork_as_init() -> None:
    """Continue in a child that is PID 1 of the namespace; the rest die with it."""
    pid = os.fork()
    if pid:
        _, status = os.waitpid(pid, 0)
        os._exit(max(0, os.waitstatus_to_exitcode(status)))
    call_libc("prctl", PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)


def _mount_proc() -> bool:
    """Mount a new /proc in this namespace alone; return whether that is permitted."""
    flags = MS_NOSUID | MS_NODEV | MS_NOEXEC
    try:
        call_libc("mount", b"none", b"/", None, MS_REC | MS_PRIVATE, None)
        call_libc("mount", b"proc", b"/proc", b"proc", flags, None)
    except OSError:
        return False
    return True


# Landlock: lets an unprivileged process tree restrict its own file access.
#
# Linux 5.13 and newer. Unlisted paths can never again be opened, by this process or by
# anything it starts.
#
# References
# ----------
# Linux, ``Documentation/userspace-api/landlock.rst``.

# Landlock system call numbers, which are the same on all architectures.
CREATE = 444
ADD = 445
RESTRICT = 446

QUERY_VERSION = 1
PATH_BENEATH = 1
EXECUTE = 1
WRITE_FILE = 2
READ_FILE = 4
READ_DIR = 8
READ = EXECUTE | READ_FILE | READ_DIR
IOCTL_DEV = 1 << 15
TRUNCATE = 1 << 14

FILE_ACCESS = EXECUTE | WRITE_FILE | READ_FILE | TRUNCATE | IOCTL_DEV
"""Access rights that apply to a single file rather than a folder."""

ALL_ACCESS = {1: (1 << 13) - 1, 2: (1 << 14) - 1, 3: (1 << 15) - 1, 5: (1 << 16) - 1}
"""The mask of all file access rights, for each ABI version that extended it."""

SCOPES = 3
"""From ABI version 6: block signals and abstract sockets to outside processes."""


def landlock_version() -> int:
    """Return the kernel's Landlock ABI version, or 0 if it is unsupported."""
    if sys.platform != "linux":
        return 0
    libc = ctypes.CDLL(None, use_errno=True)
    return max(0, int(libc.syscall(CREATE, None, 0, QUERY_VERSION)))


def restrict_paths(
    reads: Iterable[Path], writes: Iterable[Path], lists: Iterable[Path]
) -> None:
    """Permanently restrict file access to these paths and their contents.

    `reads` may be read and executed, `writes` also written, and `lists` only listed.
    Paths that do not exist are skipped. Raises `OSError` if the kernel refuses. Needs
    `PR_SET_NO_NEW_PRIVS`.
    """
    abi = landlock_version()
    every = ALL_ACCESS[max(version for version in ALL_ACCESS if version <= abi)]
    attribute = struct.pack("QQQ", every, 0, SCOPES)
    size = 8 if abi < 4 else 16 if abi < 6 else 24
    ruleset = _syscall(CREATE, attribute, size, 0)
    for paths, access in ((reads, READ), (writes, every), (lists, READ_DIR)):
        for path in paths:
            _allow(ruleset, path, access)
    _syscall(RESTRICT, ruleset, 0)
    os.close(ruleset)


def _allow(ruleset: int, path: Path, access: int) -> None:
    try:
        handle = os.open(path, os.O_PATH)
    except OSError:
        return
    rights = access if path.is_dir() else access & FILE_ACCESS
    if rights:
        _syscall(ADD, ruleset, PATH_BENEATH, struct.pack("=Qi", rights, handle), 0)
    os.close(handle)


def _syscall(*arguments: int | bytes) -> int:
    result = int(ctypes.CDLL(None, use_errno=True).syscall(*arguments))
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, f"landlock: {os.strerror(number)}")
    return result


if __name__ == "__main__":
    is_trusted = sys.argv[1:2] == [TRUST_FLAG]
    main(sys.argv[1 + is_trusted :], trust=is_trusted)
