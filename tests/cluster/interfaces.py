"""List the network interfaces visible to a socket, to check network isolation."""

import fcntl
import socket
import struct
import sys
from array import array

from tests.support.pinger import Pinger

KINDS = {
    "datagram": (socket.AF_INET, socket.SOCK_DGRAM, 0),
    "stream": (socket.AF_INET, socket.SOCK_STREAM, 0),
    "raw": (socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW),
}
SIOCGIFCONF = 0x8912
ENTRY_BYTES = 40  # a name of 16 bytes, and an address


def interfaces(opened: socket.socket) -> str:
    """Return the names of the interfaces with an address that a socket can use."""
    names = array("B", bytes(100 * ENTRY_BYTES))
    asked = struct.pack("@iP", len(names), names.buffer_info()[0])
    used, _ = struct.unpack("@iP", fcntl.ioctl(opened, SIOCGIFCONF, asked))
    starts = range(0, used, ENTRY_BYTES)
    return " ".join(
        names[at : at + 16].tobytes().partition(b"\0")[0].decode() for at in starts
    )


class InterfaceLister(Pinger):
    """A node that reports which interfaces it can see."""

    def interfaces(self, kind: str) -> str:
        with socket.socket(*KINDS[kind]) as opened:
            return interfaces(opened)


if __name__ == "__main__":
    with socket.socket(*KINDS[sys.argv[1]]) as one:
        sys.stdout.write(f"has {interfaces(one)}\n")
