"""A private network: a new network namespace, which needs no privileges.

On Linux a single-threaded process can move into new user and network namespaces, in
about a millisecond. Inside, the only interface is a loopback with no route out, and the
process can do what otherwise needs root: sniff, spoof a source address, set an MTU,
filter. Its children are inside too. The move cannot be undone.

The user id stays the same, because programs that run as root try to switch to another
user. Ambient capabilities provide the privileges.
"""

import array
import ctypes
import errno
import json
import os
import socket
import struct
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from p2pkit.core import TransportError
from p2pkit.core.driver import command
from p2pkit.net.node import open_socket, require_enabled
from p2pkit.runtime.debuggers import undebugged_children

UNSHARE = "new namespaces"
STEP_ID_MAPS = "user map"
STEP_CAPABILITIES = "rights inside"

# The steps of entering a private network, in order; each may be denied.
STEP_UP = "loopback up"
STEP_MTU = "MTU"
STEP_OFFLOAD = "offload off"

# <linux/sched.h>
CLONE_NEWUSER = 0x10000000
CLONE_NEWNET = 0x40000000
# <linux/prctl.h>
_PR_CAP_AMBIENT = 47
_PR_CAP_AMBIENT_RAISE = 2
CAPABILITY_VERSION_3 = 0x20080522  # <linux/capability.h>
_SETTINGS = Path("/proc/sys")
_APPARMOR_SETTING = "kernel/apparmor_restrict_unprivileged_userns"

CONTAINER_REMEDY = (
    "In Docker, pass --security-opt apparmor=unconfined and "
    "--security-opt systempaths=unconfined"
)
"""Lifts what Docker denies even in new namespaces: mount, and writes to /proc/sys."""


class NetworkRefused(TransportError):
    """The system denied a private network, or one of its features.

    `step` is the step that failed, and `number` its errno. `remedy` says how to allow
    that step, and `advice` adds how to do without it.
    """

    def __init__(self, step: str, number: int) -> None:
        self.step = step
        self.number = number
        self.remedy = _failure_hint(step, number)
        self.advice = f'{self.remedy}. Or use network="host", the default'
        why = os.strerror(number)
        super().__init__(
            f"this machine refuses a private network, at the step {step!r} ({why}). "
            f"{self.advice}"
        )

    def __reduce__(self) -> tuple[type[NetworkRefused], tuple[str, int]]:
        return type(self), (self.step, self.number)


def enter_private_network() -> None:
    """Move this single-threaded process into a new network namespace, permanently.

    Raises `NetworkRefused` if the system denies a step. Earlier steps may have taken
    effect, so the process should then only report the error and exit.
    """
    user = os.geteuid()
    group = os.getegid()
    with _step(UNSHARE):
        require_enabled("namespaces")
        if sys.platform != "linux":
            raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))
        call_libc("unshare", CLONE_NEWUSER | CLONE_NEWNET)
    with _step(STEP_ID_MAPS):
        # Map the ids to themselves, not to root: programs that run as root try to
        # switch to another user, and there is none. This also keeps file ownership and
        # the output of `id` unchanged.
        _write("setgroups", "deny")  # required before writing gid_map
        _write("uid_map", f"{user} {user} 1")
        _write("gid_map", f"{group} {group} 1")
    with _step(STEP_CAPABILITIES):
        _raise_ambient_capabilities()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        with _step(STEP_UP):
            (flags,) = struct.unpack_from("H", _ioctl(probe, _SIOCGIFFLAGS), 16)
            _ioctl(probe, _SIOCSIFFLAGS, struct.pack("H", flags | _IFF_UP))
        with _step(STEP_MTU):
            _ioctl(probe, _SIOCSIFMTU, struct.pack("i", MTU))
        with _step(STEP_OFFLOAD):
            switch_offload_off(probe)


@contextmanager
def _step(name: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise NetworkRefused(name, error.errno or errno.EPERM) from error


def _write(name: str, text: str) -> None:
    Path("/proc/self", name).write_text(text)


def _raise_ambient_capabilities() -> None:
    """Let child programs keep our capabilities in this namespace.

    We have all of them, but a non-root process loses on exec those that are not
    *ambient*, and only inheritable capabilities can be made ambient.
    """
    header = (ctypes.c_uint32 * 2)(CAPABILITY_VERSION_3, 0)
    sets = (ctypes.c_uint32 * 6)()  # twice: effective, permitted, inheritable
    call_libc("capget", header, sets)
    sets[2], sets[5] = sets[1], sets[4]
    call_libc("capset", header, sets)
    permitted = sets[1] | sets[4] << 32
    for capability in range(permitted.bit_length()):
        call_libc("prctl", _PR_CAP_AMBIENT, _PR_CAP_AMBIENT_RAISE, capability, 0, 0)


def call_libc(name: str, *arguments: object) -> None:
    """Call a libc function; raise `OSError` unless it returns 0."""
    if getattr(ctypes.CDLL(None, use_errno=True), name)(*arguments) != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))


def _failure_hint(step: str, number: int) -> str:
    """Return advice for a failure; sysctls are read only for this, never to decide."""
    apparmor = "As root: sysctl -w kernel.apparmor_restrict_unprivileged_userns=0"
    # A seccomp filter answers unshare with EPERM. AppArmor answers with EACCES, or
    # allows it and denies the later steps. A container on Ubuntu can meet both.
    is_filtered = step == UNSHARE and number == errno.EPERM
    if number == errno.ENOSYS:
        what = "It takes Linux"
    elif number == errno.ECHILD:
        what = "The process that tries it gave no answer: try again"
    elif number == errno.ENOSPC:
        what = "As root: sysctl -w user.max_user_namespaces=15000"
    elif step == UNSHARE and number == errno.EINVAL:
        what = "This process has threads, or the kernel has no user namespaces"
    elif not is_filtered and _sysctl_equals(_APPARMOR_SETTING, "1"):
        what = f"AppArmor restricts user namespaces. {apparmor} (outside any container)"
    elif _sysctl_equals("kernel/unprivileged_userns_clone", "0"):
        what = "As root: sysctl -w kernel.unprivileged_userns_clone=1"
    elif step == STEP_ID_MAPS:
        what = (
            "A new user namespace gets no rights. In a container, run as a user other "
            f"than root. On Ubuntu, AppArmor restricts them. {apparmor}"
        )
    else:
        what = (
            "In Docker: docker run --security-opt seccomp=unconfined, or the narrower "
            "options in docker/README.md; elsewhere ask who runs this machine to allow "
            "unprivileged user namespaces"
        )
    return what


def _sysctl_equals(setting: str, value: str) -> bool:
    try:
        return (_SETTINGS / setting).read_text().strip() == value
    except OSError:
        return False


# Configuring the loopback interface: up, with Ethernet's MTU, without offload.
#
# The host's loopback carries 64 KiB packets in one piece, which hides the header
# overhead. With Ethernet's MTU and no segmentation offload, 20 MB over TCP take 16,389
# frames instead of 385.

MTU = 1500
"""Maximum bytes of an IP packet, as on Ethernet."""

_LOOPBACK = b"lo"
_IFREQ_BYTES = 40  # sizeof(struct ifreq), where pointers have 8 bytes
# <linux/sockios.h>
_SIOCGIFFLAGS = 0x8913
_SIOCSIFFLAGS = 0x8914
_SIOCSIFMTU = 0x8922
_SIOCETHTOOL = 0x8946
_IFF_UP = 1  # <linux/if.h>


# <linux/ethtool.h>: the commands that set TSO and GSO, which segment on sending, and
# GRO, which coalesces on receiving.
_SET_OFFLOAD = (0x1F, 0x24, 0x2C)
_SET_CHECKSUM_OFFLOAD = (0x15, 0x17)  # on receiving, and on sending


def switch_offload_off(
    probe: socket.socket, name: bytes = _LOOPBACK, *, checksums: bool = False
) -> None:
    """Turn off an interface's segmentation offload, and optionally checksum offload."""
    for switch in _SET_OFFLOAD + (_SET_CHECKSUM_OFFLOAD if checksums else ()):
        value = array.array("I", [switch, 0])  # struct ethtool_value; 0 is off
        _ioctl(probe, _SIOCETHTOOL, struct.pack("P", value.buffer_info()[0]), name)


def _ioctl(
    probe: socket.socket, request: int, value: bytes = b"", name: bytes = _LOOPBACK
) -> bytes:
    import fcntl  # not on Windows, which loads this module too

    data = (name.ljust(16, b"\0") + value).ljust(_IFREQ_BYTES, b"\0")
    return fcntl.ioctl(probe, request, data)


# Probing whether this machine allows a private network, and raw sockets inside it.

STEP_CHILD = "child process"
STEP_PACKET_SOCKET = "packet socket"
STEP_RAW_SOCKET = "raw socket"
"""Further steps of the probe: starting the child, and opening each socket type."""

PROBE_TIMEOUT_S = 20.0
"""Timeout of the probe, which takes about 0.2 s."""


@undebugged_children()
def why_no_private_network() -> NetworkRefused | None:
    """Try a private network in a child process; return the error, or None.

    This probes instead of reading sysctls, whose meaning differs between systems.
    """
    if sys.platform != "linux":
        return NetworkRefused(UNSHARE, errno.ENOSYS)
    try:
        done = subprocess.run(
            command("p2pkit.cluster.processes.private"),
            capture_output=True,
            timeout=PROBE_TIMEOUT_S,
            check=True,
        )
        failure = json.loads(done.stdout)
    except OSError, ValueError, subprocess.SubprocessError:
        return NetworkRefused(STEP_CHILD, errno.ECHILD)
    return NetworkRefused(failure["step"], failure["errno"]) if failure else None


def main() -> None:
    """Run the probe: enter a private network, open sockets, print failures as JSON."""
    failure = {}
    try:
        enter_private_network()
        with _step(STEP_PACKET_SOCKET):
            open_socket(socket.AF_PACKET, socket.SOCK_RAW, 0).close()
        with _step(STEP_RAW_SOCKET):
            open_socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW).close()
    except NetworkRefused as error:
        failure = {"step": error.step, "errno": error.number}
    sys.stdout.write(json.dumps(failure))


def socket_denied_error(family: int, error: OSError) -> TransportError:
    """Return the error for a socket that the system denied."""
    packets = family == getattr(socket, "AF_PACKET", None)
    what = "packet socket" if packets else "socket"
    reason = f"no {what} here: {error.strerror or error}"
    if error.errno in (errno.EPERM, errno.EACCES):
        reason += (
            ". This requires root or CAP_NET_RAW, except in a cluster with "
            'network="private": see p2pkit doctor'
        )
    return TransportError(reason)
