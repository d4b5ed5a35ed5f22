"""A private loopback interface, and a count of the datagrams sent over it.

In a network namespace that has only ``lo``, the kernel's counters include only the
benchmark's traffic, and no client can reach the Internet.
"""

import ctypes
import fcntl
import socket
import struct
from pathlib import Path

CLONE_NEWUSER, CLONE_NEWNET = 0x10000000, 0x40000000  # linux/sched.h
SIOCGIFFLAGS, SIOCSIFFLAGS, IFF_UP = 0x8913, 0x8914, 0x1  # linux/sockios.h, if.h


def enter_own_loopback() -> bool:
    """Move this process, which must be single-threaded, to a private loopback.

    Returns
    -------
    bool
        False if the system does not support it; then the machine's loopback is
        used, and datagrams of other processes are counted too.
    """
    try:
        unshare = ctypes.CDLL(None, use_errno=True).unshare
    except AttributeError, OSError:
        return False
    if unshare(CLONE_NEWNET) and unshare(CLONE_NEWUSER | CLONE_NEWNET):
        return False
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        name = struct.pack("16sH14x", b"lo", 0)
        answer = fcntl.ioctl(any_socket, SIOCGIFFLAGS, name)
        flags = struct.unpack("16sH14x", answer)[1] | IFF_UP
        fcntl.ioctl(any_socket, SIOCSIFFLAGS, struct.pack("16sH14x", b"lo", flags))
    return True


def datagrams_sent() -> int:
    """Return how many UDP datagrams were sent on this network so far, each once."""
    rows = [
        line.split()
        for line in Path("/proc/self/net/snmp").read_text().splitlines()
        if line.startswith("Udp:")
    ]
    return int(rows[1][rows[0].index("OutDatagrams")])
