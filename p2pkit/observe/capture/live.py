"""Capture programs already running on the loopback interface, selected by port.

There are no node counters, so the balance has only the kernel's counts.
"""

import os
import socket
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager

from p2pkit.core import CaptureError
from p2pkit.core.errors import os_errors_as
from p2pkit.net.node import open_socket
from p2pkit.observe.capture import pcapng, ring
from p2pkit.observe.capture.balance import compute_balance
from p2pkit.observe.capture.census import Names
from p2pkit.observe.capture.packets import (
    Note,
    Packets,
    reserved,
    save_and_report,
    spare_old_file,
)
from p2pkit.observe.capture.recording import Recording

LOOPBACK = "lo"


@contextmanager
def capture_ports(
    path: str | os.PathLike[str],
    ports: Iterable[int],
    *,
    limit_bytes: int,
    overwrite: bool = False,
) -> Iterator[Packets]:
    """Capture loopback traffic to and from the given ports while the block runs.

    `path`: the pcapng file; a note with the same stem is written next to it. `ports`:
    UDP and TCP ports, at least one. `limit_bytes`: the maximum file size while
    recording. `overwrite`: whether to replace an existing file and its note. Raises
    `CaptureError` if this user lacks capture privileges, or the file cannot be written
    or already exists.
    """
    packets = Packets(path)
    taken = sorted(set(ports))
    filter_text = " or ".join(f"port {port}" for port in taken)
    with reserved(packets, overwrite=overwrite), ExitStack() as undone:
        sock = undone.enter_context(_packet_socket())
        link = ring.interface_at(sock, LOOPBACK)
        ring.attach(sock, ring.port_filter(taken))
        head = pcapng.section() + pcapng.interface(LOOPBACK, taken=filter_text)
        with os_errors_as(CaptureError, f"{packets.path} cannot be written"):
            spare_old_file(packets).write_bytes(head)
        recording = Recording(sock, packets.path, LOOPBACK, {}, limit_bytes)
        undone.callback(recording.close)
        recording.begin()
        undone.pop_all()
    try:
        yield packets
        recording.stop()
        report = recording.finish(Names())
    finally:
        recording.close()
    note = Note(
        source="ring",
        why="this user may capture the host's loopback",
        balance=compute_balance(report, {}, {}, set()),
        interface=LOOPBACK,
        filter=filter_text,
        mtu=link.mtu,
        offload=link.offload,
    )
    save_and_report(packets, note)


def _packet_socket() -> socket.socket:
    family = getattr(socket, "AF_PACKET", None)
    if family is None:
        reason = "this system has no packet sockets: they are Linux's"
        raise CaptureError(reason)
    try:
        return open_socket(family, socket.SOCK_RAW)
    except OSError as error:
        reason = (
            f"packet socket refused: {error.strerror}. Capturing a running "
            "program requires root or CAP_NET_RAW; a new cluster does not, as "
            "in p2pkit capture kademlia"
        )
        raise CaptureError(reason) from error
