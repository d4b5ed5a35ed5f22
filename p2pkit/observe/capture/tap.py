"""The in-process tap: a host process logs its nodes' socket I/O.

This yields the same packets without capture privileges. Each log entry, or note, adds
only a few bytes to the payload, to keep the cost per datagram low; `tap_merge` turns
the notes of all hosts into packets after the capture. Bytes that were written to a
stream after its reset are logged too, although they never left.
Read next: ``tap_merge.py``.
"""

import os
import socket
import struct
import time
from collections.abc import Callable
from typing import Any

import msgspec

from p2pkit.core import Address
from p2pkit.net.node import OnDatagram, SendTo

FLOW, SENT, RECEIVED, OPENED, ACCEPTED, WROTE, READ, ENDED, BROKEN = range(9)
"""Kinds of log entries: a flow's endpoints; a datagram sent or received; a stream
opened, accepted, written, read, closed or aborted."""

ENDPOINTS = struct.Struct("<4sH4sH")

HEAD = struct.Struct("<I")
"""The length prefix of a batch of log entries, which is one msgpack list."""

FLUSH_RECORDS = 64
"""Log entries per write: few enough to stay in the CPU's L1 cache, and enough to
amortize the system call."""

MAX_TAPPED_SENDERS = 65_536
"""Maximum sender addresses that a node caches as belonging to tapped nodes."""

FLUSH_BYTES = 1 << 16
"""Payload size from which a log entry is flushed immediately."""

Note = tuple[int, int, int, bytes]
"""A log entry: timestamp, flow number, kind and payload."""


class TapReport(msgspec.Struct, frozen=True):
    """The outcome of logging the socket I/O of one host process."""

    unsaved: int  # notes of datagrams and stream data that could not be saved
    trouble: str  # the error that prevented saving; empty if there was none


class HostTap:
    """Logs the socket I/O of one host process; a `net.node.WireTap`.

    `keep`: stores each batch of entries. `limit_bytes`: the maximum total size of the
    batches. `inside`: the address prefix of senders that log their own datagrams, such
    as ``127.5.``; empty if there is none. `ahead_ns`: how far `time.perf_counter_ns`
    is ahead of the capture's clock.
    """

    def __init__(
        self,
        keep: Callable[[bytes], None],
        limit_bytes: int,
        inside: str | tuple[str, ...],
        ahead_ns: int = 0,
    ) -> None:
        self._sink = keep
        self._offset_ns = ahead_ns
        self._limit_bytes = limit_bytes
        self._tapped_prefix = inside or " "
        self._flows: dict[tuple[Address, Address], int] = {}
        self._notes: list[Note] = []
        self._encode = msgspec.msgpack.Encoder().encode
        self._bytes = self._unsaved = self._new_flows = 0
        self._error = ""

    def sending(self, source: Address, sendto: SendTo) -> SendTo:
        """Wrap `sendto` so that it logs each datagram that the kernel accepts."""
        flows: dict[Address, int] = {}
        notes = self._notes
        clock = time.perf_counter_ns
        flush = self.flush
        flow = self._flow

        def sent(data: bytes, to: Address) -> int:
            at_ns = clock()
            count = sendto(data, to)
            number = flows.get(to)
            if number is None:
                number = flows[to] = flow(source, to)
            notes.append((at_ns, number, SENT, data))
            if len(notes) >= FLUSH_RECORDS:
                flush()
            return count

        return sent

    def arriving(self, target: Address, take: OnDatagram) -> OnDatagram:
        """Wrap `take` so that it logs datagrams from untapped senders."""
        inside = self._tapped_prefix
        note = self._log
        tapped_senders: set[Any] = set()

        def taken(data: bytes, sender: Any) -> None:
            if sender not in tapped_senders:
                if not sender[0].startswith(inside):
                    note(RECEIVED, sender[:2], target, data)
                elif len(tapped_senders) < MAX_TAPPED_SENDERS:
                    tapped_senders.add(sender)
            take(data, sender)

        return taken

    def opened(
        self, source: Address, target: Address, at_ns: int, *, is_ours: bool
    ) -> None:
        self._log(OPENED if is_ours else ACCEPTED, source, target, b"", at_ns)

    def wrote(self, source: Address, target: Address, data: bytes) -> None:
        self._log(WROTE, source, target, data)

    def read(self, source: Address, target: Address, data: bytes) -> None:
        """Log bytes read from a stream, unless a tapped node wrote them."""
        if not source[0].startswith(self._tapped_prefix):
            self._log(READ, source, target, data)

    def ended(self, source: Address, target: Address, *, broken: bool) -> None:
        self._log(BROKEN if broken else ENDED, source, target, b"")

    def close(self) -> TapReport:
        """Flush the remaining log entries, and return the tap's report."""
        self.flush()
        return TapReport(self._unsaved, self._error)

    def flush(self) -> None:
        """Write the buffered log entries, or count them as unsaved after an error."""
        notes = len(self._notes) - self._new_flows
        if self._notes and not self._error:
            if self._offset_ns:
                self._notes[:] = [
                    (at_ns and at_ns - self._offset_ns, flow, kind, data)
                    for at_ns, flow, kind, data in self._notes
                ]
            batch = self._encode(self._notes)
            self._write(HEAD.pack(len(batch)) + batch)
        if self._error:
            self._unsaved += notes
        self._notes.clear()
        self._new_flows = 0

    def _write(self, data: bytes) -> None:
        if self._bytes + len(data) > self._limit_bytes:
            self._error = (
                f"the limit of {self._limit_bytes:,} bytes for each host process was "
                "reached: allow more with limit_bytes"
            )
            return
        try:
            self._sink(data)
        except OSError as error:
            self._error = f"the tap's file could not be written: {error.strerror}"
        else:
            self._bytes += len(data)

    def _log(
        self, kind: int, source: Address, target: Address, data: bytes, at_ns: int = 0
    ) -> None:
        number = self._flow(source, target)
        self._notes.append((at_ns or time.perf_counter_ns(), number, kind, data))
        if len(self._notes) >= FLUSH_RECORDS or len(data) >= FLUSH_BYTES:
            self.flush()

    def _flow(self, source: Address, target: Address) -> int:
        """Return a flow's number, logging its endpoints on first use."""
        ends = source, target
        if ends not in self._flows:
            self._flows[ends] = len(self._flows)
            body = ENDPOINTS.pack(
                socket.inet_aton(source[0]),
                source[1],
                socket.inet_aton(target[0]),
                target[1],
            )
            self._notes.append((0, self._flows[ends], FLOW, body))
            self._new_flows += 1
        return self._flows[ends]


class TapFile(HostTap):
    """A tap that writes its log of socket I/O to a file.

    The event loop writes each batch itself: a write to the page cache takes about 20
    us, less than handing the batch to a thread.
    """

    def __init__(
        self,
        path: str | os.PathLike[str],
        limit_bytes: int,
        inside: str | tuple[str, ...],
        ahead_ns: int = 0,
    ) -> None:
        binary = getattr(os, "O_BINARY", 0)  # or Windows translates line ends
        flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | binary
        self._file = os.open(path, flags, 0o600)
        super().__init__(self._append, limit_bytes, inside, ahead_ns)

    def close(self) -> TapReport:
        report = super().close()
        os.close(self._file)
        return report

    def _append(self, data: bytes) -> None:
        try:
            written = 0
            while written < len(data):
                written += os.write(self._file, data[written:])
        except OSError:
            os.ftruncate(self._file, self._bytes)
            raise
