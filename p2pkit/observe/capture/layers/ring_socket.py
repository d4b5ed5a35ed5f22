# SPDX-License-Identifier: GPL-2.0-only

"""A scapy socket backed by a packet ring, for `sniff` and `AsyncSniffer`.

Scapy's own sockets silently drop packets above about 2,000 per second. A ring buffers
them while scapy is busy, and counts those that it drops.
"""

import logging
import operator
import socket
import threading
import time
from collections import deque
from collections.abc import Iterable
from contextlib import ExitStack, suppress
from multiprocessing import connection
from typing import Any, Self

from scapy.error import Scapy_Exception
from scapy.layers.l2 import Ether
from scapy.packet import Packet
from scapy.plist import PacketList
from scapy.sendrecv import AsyncSniffer
from scapy.supersocket import SuperSocket
from scapy.utils import EDecimal

from p2pkit.core import CaptureError
from p2pkit.core.errors import close_on_error
from p2pkit.observe.capture import ring

RING_BLOCKS = 16
"""Ring size in MiB for live sniffing."""

BLOCKS_PER_MIB = 8
"""Even one packet uses up a block every 50 ms, so small blocks last longer: 128 of them
for 6.4 s. A block of 128 KiB still holds the largest packet."""

MAX_BACKLOG_BYTES = 64 << 20
"""Maximum ring contents that wait in memory for scapy: about 300,000 small packets."""

MAX_WAIT_S = 0.05
"""Maximum wait in `select`; scapy checks whether to stop only between calls."""


class RingSocket(SuperSocket):
    """A receive-only socket that returns each packet on an interface once.

    `sock`: a raw packet socket of protocol 0, possibly from another network namespace;
    it is closed with this one, or if construction fails. `interface`: where to capture.
    `blocks`: the ring size in MiB. Raises `CaptureError` if the kernel refuses the
    ring, or has no such interface.
    """

    desc = "packets of a ring that the kernel fills"
    nonblocking_socket = True

    def __init__(
        self, sock: socket.socket, interface: str = "lo", blocks: int = RING_BLOCKS
    ) -> None:
        self.ins = sock
        self.outs = None
        self.iface = interface
        self._seen = ring.KernelCounts()
        self.received = 0
        self._waiting: deque[ring.RingPacket] = deque()
        self._backlog: deque[bytes] = deque()  # blocks that were taken from the ring
        self._backlog_bytes = 0
        self._lock = threading.RLock()
        self.closed = True  # until the ring exists: scapy closes half-built sockets
        with close_on_error(sock):
            self._ring = _start_ring(sock, interface, blocks)
        self.closed = False

    def recv_raw(self, x: int = 0) -> tuple[type[Packet] | None, bytes | None, Any]:
        """Return the next packet: its first layer, its bytes, its time."""
        if not self.has_packet():
            return None, None, None
        packet = self._waiting.popleft()
        self.received += 1
        return Ether, packet.data, EDecimal(packet.at_ns) / 10**9

    def send(self, x: Packet) -> int:
        """Raise `OSError`: a ring socket can only receive."""
        reason = "a ring socket can only receive: use cluster.send_packet(...)"
        raise OSError(reason)

    def stats(self) -> ring.KernelCounts:
        """Return the kernel's counters so far, including dropped packets."""
        with self._lock:
            if not self.closed:
                more = ring.kernel_counts(self.ins)
                self._seen = ring.KernelCounts(*map(operator.add, self._seen, more))
            return self._seen

    def has_received(self, packets: int) -> bool:
        """Return whether at least this many packets were received or dropped."""
        return self.received + self.stats().dropped >= packets

    def close(self) -> None:
        with self._lock:
            if not self.closed:
                self.stats()
                self._ring.close()
            super().close()

    @staticmethod
    def select(sockets: Iterable[Any], remain: float | None = MAX_WAIT_S) -> list[Any]:
        """Return the sockets that have a packet, after a short wait if none has."""
        ready = [sock for sock in sockets if sock.has_packet()]
        if not ready:
            wait_s = MAX_WAIT_S if remain is None else min(max(remain, 0), MAX_WAIT_S)
            connection.wait(list(sockets), wait_s)
            ready = [sock for sock in sockets if sock.has_packet()]
        return ready

    def has_packet(self) -> bool:
        with self._lock:
            if not self._waiting:
                self._empty_ring()
            while self._backlog and not self._waiting:
                block = self._backlog.popleft()
                self._backlog_bytes -= len(block)
                self._waiting.extend(ring.packets_of(block))
            return bool(self._waiting)

    def _empty_ring(self) -> None:
        """Move the ring's blocks to the backlog, unless that is full."""
        with self._lock:
            if not self.closed and self._backlog_bytes < MAX_BACKLOG_BYTES:
                self._ring.drain(self._keep)

    def _keep(self, block: memoryview) -> None:
        self._backlog.append(bytes(block))
        self._backlog_bytes += len(block)

    def _stop_capturing(self) -> None:
        with self._lock:
            if not self.closed:
                ring.attach(self.ins, ring.REJECT_ALL)


def _start_ring(sock: socket.socket, interface: str, blocks: int) -> ring.Ring:
    try:
        started = ring.Ring(sock, blocks * BLOCKS_PER_MIB, (1 << 20) // BLOCKS_PER_MIB)
        with close_on_error(started):
            started.begin(interface)
    except OSError as error:
        reason = (
            f"the kernel gives no ring of {blocks} MiB for packets of {interface}: "
            f"{error.strerror}. Nodes can note their packets themselves: capture with "
            'cluster.capture(source="tap")'
        )
        raise CaptureError(reason) from error
    return started


# A sniffer that loses no packets at its start or stop.
#
# Scapy's `AsyncSniffer` opens its socket in its thread, so it may miss the first
# packets, and it discards those still queued in the kernel when it is stopped. Ours
# also empties the ring in a second thread, so that a slow callback does not fill it.

START_TIMEOUT_S = 10.0
"""Timeout for the sniffer thread to start, allowing for a busy machine."""

DRAIN_TIMEOUT_S = 5.0
"""Timeout for each remaining packet while draining the ring at the end."""


class Sniffer(AsyncSniffer):
    """Captures packets from `start` to `stop`, or inside a ``with`` block.

    `sock`: the socket to read; it is closed at the end. `**options`: as for scapy's
    `AsyncSniffer`: ``count``, ``prn``, ``lfilter``, ``store``, ``stop_filter``,
    ``session``. `results`: the packets, once it has stopped. `dropped`: how many are
    missing from them because scapy fell behind; any loss is also logged as a warning.
    """

    def __init__(self, sock: RingSocket, **options: Any) -> None:
        self._sock = sock
        self._began = threading.Event()
        self.dropped = 0
        self._kernel_drops = 0  # while sniffing; those after its end are no loss
        self._started_callback = options.pop("started_callback", None)
        super().__init__(
            opened_socket=sock, started_callback=self._began.set, **options
        )

    def start(self) -> None:
        """Start sniffing, and return once the thread is receiving.

        Raises `CaptureError` if the thread does not start.
        """
        super().start()
        if not self._began.wait(START_TIMEOUT_S):
            reason = f"the sniffer did not begin within {START_TIMEOUT_S:.0f} s"
            raise CaptureError(reason) from self.exception
        threading.Thread(target=self._keep_ring_empty, daemon=True).start()
        if self._started_callback is not None:
            with ExitStack() as on_error:
                on_error.callback(self.stop)
                self._started_callback()
                on_error.pop_all()

    def _keep_ring_empty(self) -> None:
        while self.thread is not None and self.thread.is_alive():
            self._sock._empty_ring()
            self._kernel_drops = self._sock.stats().dropped
            self.thread.join(MAX_WAIT_S)

    def stop(self, join: bool = True) -> PacketList | None:
        """Drain the ring, stop, and return the packets captured so far."""
        was_open = not self._sock.closed
        self._sock._stop_capturing()
        try:
            self._wait_for_backlog()
        finally:
            self._end_thread()
        if was_open and self.dropped:
            logging.getLogger("p2pkit").warning(
                "the sniffer lost %s of %s packets because scapy fell behind: do less "
                "in its callbacks, or use cluster.capture()",
                f"{self.dropped:,}",
                f"{self.dropped + self._sock.received:,}",
            )
        return self.results

    def _wait_for_backlog(self) -> None:
        passed = self._sock.stats().packets
        deadline = time.monotonic() + DRAIN_TIMEOUT_S
        while self.running and not self._sock.has_received(passed):
            if self.thread is None or time.monotonic() > deadline:
                break
            before = self._sock.received
            self.thread.join(MAX_WAIT_S)
            if self._sock.received > before:
                deadline = time.monotonic() + DRAIN_TIMEOUT_S

    def _end_thread(self) -> None:
        """End sniffing, close the socket, and count the packets that were lost."""
        is_interrupted = self.running  # else ``count`` or ``stop_filter`` has ended it
        try:
            if is_interrupted:
                with suppress(Scapy_Exception):  # it has just ended by itself
                    super().stop(join=False)
            self.join()
        finally:
            self._sock.close()
        if is_interrupted:
            self.dropped = self._sock.stats().packets - self._sock.received
        else:
            self.dropped = max(self.dropped, self._kernel_drops)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
