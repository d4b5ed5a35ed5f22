"""Process isolation: an irreversible seccomp filter, resource limits, and accounting.

The filter is an allowlist: any other system call fails with "operation not permitted",
which Python raises as an error that a student can read. No allowed call opens a file or
a socket, starts a process or a thread, or touches another process.

The BPF program is built by hand because the libseccomp bindings on PyPI are untyped or
unmaintained, and each needs a shared library that a laptop may lack. They would load an
equivalent program.

References
----------
Linux, ``Documentation/userspace-api/seccomp_filter.rst`` and ``bpf_common.h``.
"""

import ctypes
import mmap
import os
import platform
import signal
import struct
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import NamedTuple

import msgspec

from p2pkit.harness.scenarios.student_errors import StudentError

with suppress(ModuleNotFoundError):  # Windows: see `why_no_seccomp`
    import resource

# <sys/prctl.h>
PR_SET_NO_NEW_PRIVS = 38
PR_SET_SECCOMP = 22
PR_GET_SECCOMP = 21
SECCOMP_MODE_FILTER = 2
PROT_EXEC = 4

# Instructions of classic BPF (<linux/bpf_common.h>): class, size or jump, mode.
LOAD_WORD = 0x20
JUMP_IF_EQUAL = 0x15
JUMP_IF_NOT_LESS = 0x35
JUMP_IF_ANY_BIT = 0x45
RETURN = 0x06

# Return values of a filter (<linux/seccomp.h>).
ALLOW = 0x7FFF0000
REFUSE = 0x00050000 | 1  # EPERM is 1
KILL = 0x80000000

# Field offsets in `struct seccomp_data`.
SYSCALL_OFFSET = 0
ARCH_OFFSET = 4
ARGS_OFFSET = 16

X32_BIT = 0x40000000
"""Marks x32 ABI calls on an x86-64 kernel, which would bypass the allowlist."""


class Architecture(NamedTuple):
    """An architecture's code in <linux/audit.h>; its column in `ALLOWED_SYSCALLS`."""

    audit: int
    column: int


ARCHITECTURES = {
    "x86_64": Architecture(0xC000003E, 0),
    "aarch64": Architecture(0xC00000B7, 1),
}

ALLOWED_SYSCALLS: dict[str, tuple[int, int]] = {
    # name: its number on x86-64 and on aarch64
    "read": (0, 63),
    "write": (1, 64),
    "close": (3, 57),
    "munmap": (11, 215),
    "brk": (12, 214),
    "rt_sigprocmask": (14, 135),
    "rt_sigreturn": (15, 139),
    "sched_yield": (24, 124),
    "mremap": (25, 216),
    "madvise": (28, 233),
    "getpid": (39, 172),
    "exit": (60, 93),
    "gettimeofday": (96, 169),
    "getuid": (102, 174),
    "sigaltstack": (131, 132),
    "gettid": (186, 178),
    "restart_syscall": (219, 128),
    "exit_group": (231, 94),
}
"""Allowed system calls: they act only on the process itself and its resources."""

FUTEX_PRIVATE = 128  # <linux/futex.h>

FIRST_FOREIGN_CLOCK = 16
"""Clock ids from here on, read as unsigned, refer to other processes."""


class ArgumentRule(NamedTuple):
    """A system call that is allowed or refused depending on one argument."""

    numbers: tuple[int, int]  # as in `ALLOWED_SYSCALLS`
    argument: int  # index of the argument to test, from 0
    test: int  # a BPF jump instruction
    value: int  # the operand of the test
    allowed: bool  # whether the call is allowed if the test is true


ARGUMENT_RULES: dict[str, ArgumentRule] = {
    # Memory mappings, but no executable ones.
    "mmap": ArgumentRule((9, 222), 2, JUMP_IF_ANY_BIT, PROT_EXEC, False),
    "mprotect": ArgumentRule((10, 226), 2, JUMP_IF_ANY_BIT, PROT_EXEC, False),
    # Private futexes only: nodes map the same libraries, and a shared futex is
    # identified by its file, so nodes could use one to signal each other.
    "futex": ArgumentRule((202, 98), 1, JUMP_IF_ANY_BIT, FUTEX_PRIVATE, True),
    # Clocks, except another process's, which would leak its CPU time.
    "clock_gettime": ArgumentRule(
        (228, 113), 0, JUMP_IF_NOT_LESS, FIRST_FOREIGN_CLOCK, False
    ),
    "clock_getres": ArgumentRule(
        (229, 114), 0, JUMP_IF_NOT_LESS, FIRST_FOREIGN_CLOCK, False
    ),
}
"""Calls filtered by argument. None supplies randomness: see `guards.FakeSources`."""


def why_no_seccomp() -> str:
    """Return why seccomp is unavailable here, or an empty string if it works."""
    if platform.system() != "Linux":
        return f"the sandbox needs Linux, and this is {platform.system()}"
    if platform.machine() not in ARCHITECTURES:
        return f"the sandbox has no list of system calls for {platform.machine()}"
    if ctypes.CDLL(None).prctl(PR_GET_SECCOMP, 0, 0, 0, 0) < 0:
        return "this kernel was built without seccomp filters"
    return ""


class SeccompFilter:
    """The seccomp filter for this machine, built once and installed by each child."""

    def __init__(self) -> None:
        self.program = filter_program(platform.machine())
        self._buffer = ctypes.create_string_buffer(self.program)
        # struct sock_fprog: the number of instructions and their address.
        where = ctypes.addressof(self._buffer)
        self._fprog = struct.pack("HxxxxxxP", len(self.program) // 8, where)
        self._libc = ctypes.CDLL(None, use_errno=True)

    def install(self) -> None:
        """Install the filter irreversibly; raise OSError if the kernel refuses."""
        prctl = self._libc.prctl
        if prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0):
            raise OSError(ctypes.get_errno(), "no new privileges")
        if prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, self._fprog, 0, 0):
            raise OSError(ctypes.get_errno(), "seccomp")


def filter_program(machine: str) -> bytes:
    """Return the filter as a BPF program of eight-byte instructions."""
    audit, column = ARCHITECTURES[machine]
    allow = _instruction(RETURN, ALLOW)
    refuse = _instruction(RETURN, REFUSE)
    program = [
        _instruction(LOAD_WORD, ARCH_OFFSET),
        _instruction(JUMP_IF_EQUAL, audit, yes=1),
        _instruction(RETURN, KILL),
        _instruction(LOAD_WORD, SYSCALL_OFFSET),
        _instruction(JUMP_IF_NOT_LESS, X32_BIT, no=1),
        _instruction(RETURN, KILL),
    ]
    for numbers in ALLOWED_SYSCALLS.values():
        program += [_instruction(JUMP_IF_EQUAL, numbers[column], no=1), allow]
    for guard in ARGUMENT_RULES.values():
        program += [
            _instruction(JUMP_IF_EQUAL, guard.numbers[column], no=4),
            _instruction(LOAD_WORD, ARGS_OFFSET + guard.argument * 8),
            _instruction(guard.test, guard.value, no=1),
            *((allow, refuse) if guard.allowed else (refuse, allow)),
        ]
    return b"".join([*program, refuse])


def _instruction(code: int, value: int, yes: int = 0, no: int = 0) -> bytes:
    """Return one BPF instruction; `yes` and `no` are its jump offsets."""
    return struct.pack("HBBI", code, yes, no, value)


# Resource limits of a sandboxed process, and the privileges that it drops.

MIB = 1 << 20

NOBODY_UID = 65_534
"""The uid and gid of the unprivileged user ``nobody``."""

PR_SET_PDEATHSIG = 1  # <sys/prctl.h>


class Limits(msgspec.Struct, frozen=True):
    """The resource limits of one sandboxed process."""

    cpu_s: int = 4  # over its lifetime; it is then killed
    memory_bytes: int = 64 * MIB  # beyond its size at fork; then allocation fails
    # How long it may compute or sleep before a reply; see `own_time`
    reply_s: float = 30.0
    reply_bytes: int = MIB  # per reply
    effects: int = 4096  # total messages, timers and events per call


SHARED_LIMITS = Limits(cpu_s=60, memory_bytes=512 * MIB, reply_s=240.0)
"""The limits of a process that holds all nodes of a visible case."""

TRIAL_LIMITS = Limits(cpu_s=10, memory_bytes=256 * MIB, reply_s=60.0)
"""The limits of the process that runs all cells once, to find those that fail."""


class Isolation:
    """The restrictions on a zygote and on the children that it forks.

    The constructor applies the inherited ones: it drops root and limits open files and
    core dumps. `confine_child` applies the rest in each child.

    With `trust` only resource limits apply, which do not protect against malicious
    code.
    """

    def __init__(self, trust: bool) -> None:
        self._filter = None if trust else SeccompFilter()
        self._mapped_bytes = _mapped_bytes()
        if not trust:
            _drop_root()
        self._zygote_pid = os.getpid()
        die_with_parent(os.getppid())
        set_rlimit("RLIMIT_CORE", 0)
        set_rlimit("RLIMIT_FSIZE", 0)
        set_rlimit("RLIMIT_NOFILE", 16)

    def confine_child(self, cpu_s: int, memory_bytes: int) -> None:
        """Apply this child's resource limits and the seccomp filter, irreversibly.

        The child is then killed when its zygote exits, and can make only the allowed
        system calls.
        """
        set_rlimit("RLIMIT_CPU", cpu_s, 1)  # SIGXCPU, unlike SIGKILL, names the cause
        if self._mapped_bytes:
            set_rlimit("RLIMIT_AS", self._mapped_bytes + memory_bytes)
        die_with_parent(self._zygote_pid)
        if self._filter is not None:
            self._filter.install()


def die_with_parent(parent: int) -> None:
    """Have the kernel kill this process when its parent ends.

    Call it after any change of user, which would reset it.
    """
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    if os.getppid() != parent:
        os._exit(0)


# <sys/personality.h>
ADDR_NO_RANDOMIZE = 0x0040000
QUERY_PERSONALITY = 0xFFFFFFFF


@contextmanager
def without_aslr() -> Iterator[None]:
    """Disable address space randomization for programs started in this block.

    A set of objects such as timers is ordered by address, and the same submission
    should get the same grade. Containers forbid the call: there, a class whose output
    depends on such an order may get a different grade each time.
    """
    if sys.platform != "linux":
        yield
        return
    personality = ctypes.CDLL(None).personality
    usual = personality(QUERY_PERSONALITY)
    if usual != -1:
        personality(usual | ADDR_NO_RANDOMIZE)
    try:
        yield
    finally:
        if usual != -1:
            personality(usual)


def _drop_root() -> None:
    """Drop root privileges, if the process has them and is permitted to."""
    if os.geteuid() != 0:
        return
    with suppress(OSError):  # container root without the capability, or that user
        os.setgroups([])
        os.setresgid(NOBODY_UID, NOBODY_UID, NOBODY_UID)
        os.setresuid(NOBODY_UID, NOBODY_UID, NOBODY_UID)


def set_rlimit(name: str, value: int, _margin: int = 0) -> None:
    """Set a soft limit, and the hard one `_margin` above; neither exceeds the old one.

    Raises `ValueError` if the system rejects it, as macOS does for ``RLIMIT_AS``.
    """
    which = getattr(resource, name)
    _, hard = resource.getrlimit(which)
    most = sys.maxsize if hard == resource.RLIM_INFINITY else hard
    resource.setrlimit(which, (min(value, most), min(value + _margin, most)))


def _mapped_bytes() -> int:
    """Return this process's address space size; 0 where its limit is not enforced."""
    if sys.platform != "linux":
        return 0
    with open("/proc/self/statm", "rb") as file:
        return int(file.read().split()[0]) * mmap.PAGESIZE


# Per-check accounting: the total grader resources that student code may use.
#
# Each process has its own limits, but a check forks many of them. Once an account is
# exhausted, every node fails immediately, so the check ends and reports the reason.


MEASURE_EVERY_S = 2.0
"""Real time between two readings of a check's processor time, each about 20 ms."""


class Allowance(msgspec.Struct, frozen=True):
    """The resource budget of one check, over all its processes."""

    # Processor time and sleep, see `own_time`: far more than a correct solution needs
    time_s: float = 300.0
    calls: int = 2_000_000  # of handlers, timers, methods and functions
    children: int = 20_000  # nodes, and processes for functions and answers
    deaths: int = 20  # processes that exited unexpectedly
    answer_bytes: int = 256 << 20  # in total, since the journal keeps the messages


class UsageAccount:
    """A check's resource usage, enforced against an `Allowance`.

    `read_cpu_s` returns the processor time of all processes so far.
    """

    def __init__(self, allowance: Allowance, read_cpu_s: Callable[[], float]) -> None:
        self.allowance = allowance
        self._read_cpu_s = read_cpu_s
        self._first_cpu_s: float | None = None
        self._measured_at_s = time.monotonic()
        self._cpu_s = 0.0
        self._slept_s = 0.0
        self.calls = 0
        self.children = 0
        self.deaths = 0
        self.answer_bytes = 0
        self.closed = ""

    @property
    def time_s(self) -> float:
        """The processor time since the first reading, and the sleep that was seen."""
        return self._cpu_s + self._slept_s

    def require_open(self) -> None:
        """Raise `StudentError` with the reason if the check's budget is exhausted."""
        if self.closed:
            raise StudentError(self.closed)

    def on_call(self) -> None:
        """Count a call."""
        self.require_open()
        self.calls += 1
        if self.calls > self.allowance.calls:
            self.close(f"more than {self.allowance.calls:,} calls of your code")

    def on_sleep(self, seconds: float) -> None:
        """Charge the time for which a process slept instead of replying."""
        self._slept_s += seconds

    def measure(self) -> None:
        """Charge the processor time so far, if a reading is due."""
        if time.monotonic() - self._measured_at_s >= MEASURE_EVERY_S:
            cpu_s = self._read_cpu_s()
            if self._first_cpu_s is None:
                self._first_cpu_s = cpu_s
            self._cpu_s = cpu_s - self._first_cpu_s
            self._measured_at_s = time.monotonic()
        if self.time_s > self.allowance.time_s:
            self.close(f"your code took more than {self.allowance.time_s:g} s")

    def on_bytes(self, count: int) -> None:
        """Charge the size of a reply to the check's resource budget."""
        self.answer_bytes += count
        if self.answer_bytes > self.allowance.answer_bytes:
            most = self.allowance.answer_bytes >> 20
            self.close(f"what your code sent and said is longer than {most} MiB")

    def on_child(self) -> None:
        """Count a new node, or a process forked for another purpose."""
        self.require_open()
        self.children += 1
        if self.children > self.allowance.children:
            self.close(f"more than {self.allowance.children:,} nodes")

    def on_death(self, why: str, is_grave: bool) -> None:
        """Count a child's unexpected exit; end the check if fatal or too frequent."""
        self.deaths += 1
        if is_grave or self.deaths > self.allowance.deaths:
            self.close(why)

    def close(self, why: str) -> None:
        """Mark the check's budget as exhausted, so that all further calls fail."""
        self.closed = self.closed or f"this check was ended: {why}"
