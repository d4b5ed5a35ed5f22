"""Recording: a dedicated process drains a packet ring into a file.

`Recording` is the parent's handle, and `Recorder` runs in the child: a single thread
with no other work, so that a busy notebook or host cannot delay it. It receives
commands as JSON lines on its stdin socket, and replies to each. If the parent exits for
any reason, it stops the capture, finishes the file and exits.

The file is a valid capture at all times; see `Spool`. Read first: ``ring.py``.
"""

import contextlib
import json
import os
import select
import signal
import socket
import struct
import subprocess
import sys
import time
import warnings
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

import msgspec

from p2pkit.core import Address, CaptureError
from p2pkit.core.driver import command, signal_name
from p2pkit.core.errors import close_on_error, os_errors_as
from p2pkit.observe.capture import pcapng, ring
from p2pkit.observe.capture.census import FlowTable, Names, PacketCounts
from p2pkit.runtime.debuggers import undebugged_children

START_TIMEOUT_S = 30.0
"""Timeout for the recorder to start; it usually takes a quarter of a second."""

FINISH_TIMEOUT_S = 600.0
"""Timeout for finishing a file; a million packets take two seconds."""

CLOSE_TIMEOUT_S = 60.0
"""Timeout for the recorder to finish its file and exit when closed without a report."""


class Recording:
    """A recording of one interface's packets to a file.

    The kernel captures between `begin` and `stop`; a child process drains the ring
    meanwhile, and then finishes the file.

    `sock`: a raw packet socket of protocol 0, optionally with a filter; closed with the
    recording. `path`: a file that already has its section and interface blocks.
    `interface`: such as ``lo``. `nodes`: the names of the nodes known so far, by listen
    address. `limit_bytes`: the maximum file size while recording. `blocks`,
    `block_bytes`: the ring's size; see `Ring`. Raises `CaptureError`, with the kernel's
    reason, if the ring cannot be created.
    """

    @undebugged_children()
    def __init__(
        self,
        sock: socket.socket,
        path: Path,
        interface: str,
        nodes: Mapping[Address, str],
        limit_bytes: int,
        blocks: int = ring.BLOCKS,
        block_bytes: int = ring.BLOCK_BYTES,
    ) -> None:
        self._sock = sock
        self._path = path
        self._interface = interface
        self._names = Names(nodes)
        self._control, theirs = socket.socketpair()
        with theirs:
            self._process = subprocess.Popen(
                command("p2pkit.observe.capture.recording"),
                stdin=theirs.fileno(),
                pass_fds=[sock.fileno()],
                start_new_session=True,
            )
        self._replies = self._control.makefile("rb")
        order = RecorderConfig(
            sock.fileno(),
            str(path),
            interface,
            list(nodes.items()),
            blocks,
            block_bytes,
            limit_bytes,
        )
        with close_on_error(self):
            self._send(msgspec.to_builtins(order))
            self._receive(START_TIMEOUT_S)

    def begin(self) -> None:
        """Start capturing packets.

        Raises `CaptureError` if there is no such interface.
        """
        with os_errors_as(CaptureError, f"{self._interface} cannot be captured"):
            self._sock.bind((self._interface, ring.ETH_P_ALL))

    def stop(self) -> None:
        """Stop capturing; packets already in the ring will still be written."""
        ring.attach(self._sock, ring.REJECT_ALL)

    def finish(self, names: Names) -> Report:
        """Finish the file, labeling packets with `names`, and return the report.

        If the recorder has died, this process finishes the part that it had written.
        """
        self._names = names
        try:
            self._send({"nodes": [*names.nodes.items()], "ends": [*names.ends.items()]})
            return msgspec.convert(self._receive(FINISH_TIMEOUT_S), Report)
        except _RecorderDied as gone:
            counts = ring.kernel_counts(self._sock)  # shared with the dead recorder
            census = finish(self._path, names)
            unsaved = counts.packets - counts.dropped - census.packets
            trouble = f"{gone}: what it had written is kept"
            return Report(*counts, unsaved=unsaved, trouble=trouble, census=census)
        finally:
            self.close()

    def close(self) -> None:
        """Stop the recorder, which first finishes the file; safe to call twice.

        If it does not exit within `CLOSE_TIMEOUT_S` it is killed, this process finishes
        the file, and a warning is issued.
        """
        self._replies.close()
        self._control.close()
        try:
            self._process.wait(CLOSE_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
            warnings.warn(
                f"the recorder process did not end within {CLOSE_TIMEOUT_S:g} s and "
                f"was killed: {self._path} keeps {self._recover_file()} that it had "
                "written",
                stacklevel=2,
            )
        finally:
            self._sock.close()

    def _recover_file(self) -> str:
        """Finish the capture file after its recorder died; describe what is kept."""
        try:
            return f"the {finish(self._path, self._names).packets:,} packets"
        except OSError as error:
            return f"what can be read ({error.strerror})"

    def _send(self, message: dict[str, Any]) -> None:
        try:
            self._control.sendall(json.dumps(message).encode() + b"\n")
        except ConnectionError:
            raise self._exit_error() from None

    def _receive(self, limit_s: float) -> dict[str, Any]:
        self._control.settimeout(limit_s)
        try:
            line = self._replies.readline()
        except TimeoutError:
            self._process.kill()
            self._process.wait()
            reason = f"the recorder process said nothing for {limit_s:g} s"
            raise _RecorderDied(reason) from None
        except ConnectionError:
            line = b""
        if not line.endswith(b"\n"):
            raise self._exit_error()
        message: dict[str, Any] = json.loads(line)
        if "failed" in message:
            reason = f"packets cannot be captured here: {message['failed']}"
            raise CaptureError(reason)
        return message

    def _exit_error(self) -> _RecorderDied:
        code = self._process.wait()
        how = f"was ended by {signal_name(-code)}" if code < 0 else "has ended"
        return _RecorderDied(f"the recorder process {how}")


class _RecorderDied(CaptureError):
    """The recorder process has exited or stopped responding."""


# --- the process ---------------------------------------------------------------------

DRAIN_TIMEOUT_S = 1.0
"""Timeout for the last packets; the kernel normally delivers them within 50 ms."""


NamedAddresses = list[tuple[Address, str]]  # JSON has only strings as keys


class RecorderConfig(msgspec.Struct, frozen=True):
    """The configuration that a recorder is started with."""

    sock: int  # descriptor of a raw packet socket that is not yet bound
    path: str  # the file, which already has its section and interface blocks
    interface: str  # the interface to capture on
    # Nodes known so far, with their addresses; used if the parent sends no final names
    nodes: NamedAddresses
    # Size of the ring
    blocks: int
    block_bytes: int
    limit_bytes: int  # maximum file size while recording


class Report(msgspec.Struct, frozen=True):
    """The outcome of a recording."""

    # The kernel's counters; `seen` includes `dropped`
    seen: int
    dropped: int
    freezes: int = 0
    unsaved: int = 0  # packets captured but not saved
    # Why packets were not saved or the recording ended early; empty on success
    trouble: str = ""
    # Counts of the packets in the file
    census: PacketCounts = msgspec.field(default_factory=PacketCounts)


class Recorder:
    """One recording, from the first packet to the finished file."""

    def __init__(self, control: socket.socket, order: RecorderConfig) -> None:
        self._control = control
        self._config = order
        self._sock = socket.socket(fileno=order.sock)
        self._ring = ring.Ring(self._sock, order.blocks, order.block_bytes)
        self._file = os.open(order.path, os.O_WRONLY | os.O_APPEND)
        self._spool = Spool(self._file, order.limit_bytes)
        self._drained = 0
        self._began_ns = time.time_ns()
        self._error = ""

    def run(self) -> None:
        """Record until the parent sends the finish command or exits."""
        _reply(self._control, {})
        self._record()
        line = _read_line(self._control)
        ring.attach(self._sock, ring.REJECT_ALL)
        counts = ring.kernel_counts(self._sock)
        self._drain_remaining(counts)
        request = json.loads(line) if line else {"nodes": self._config.nodes}
        pairs = msgspec.convert(request, dict[str, NamedAddresses])
        names = Names(dict(pairs["nodes"]), dict(pairs.get("ends", ())))
        _reply(self._control, msgspec.to_builtins(self._finish(names, counts)))

    def _record(self) -> None:
        """Drain the ring until the parent sends a command or exits."""
        poll = select.poll()
        poll.register(self._control, select.POLLIN)
        poll.register(self._ring, select.POLLIN | select.POLLERR)
        while not self._error:
            ready = dict(poll.poll())
            self._drain()
            number = 0
            if ready.get(self._ring.fileno(), 0) & select.POLLERR:
                number = self._sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
            if number:  # the interface was removed, which ends the capture
                self._error = (
                    f"the interface {self._config.interface} went away "
                    f"({os.strerror(number)}): what came before is kept"
                )
            if self._control.fileno() in ready:
                return

    def _drain_remaining(self, counts: ring.KernelCounts) -> None:
        """Drain the ring until every packet that the kernel counted is read."""
        deadline_s = time.monotonic() + DRAIN_TIMEOUT_S
        while (missing := counts.packets - counts.dropped - self._drained) > 0:
            if time.monotonic() > deadline_s:
                self._error = f"{missing} packets did not come out of the ring"
                return
            self._ring.wait(ring.BLOCK_TIMEOUT_MS / 1000)
            self._drain()

    def _drain(self) -> None:
        self._drained += self._ring.drain(self._spool.append)

    def _finish(self, names: Names, counts: ring.KernelCounts) -> Report:
        self._ring.close()
        census = finish(Path(self._config.path), names)
        ending = pcapng.statistics(
            time.time_ns(),
            self._began_ns,
            counts.packets,
            counts.dropped,
            census.packets,
        )
        with contextlib.suppress(OSError):  # the disk may be full
            os.write(self._file, ending)
        trouble = self._error or self._spool.error
        return Report(*counts, self._spool.unsaved, trouble, census)


def _read_line(control: socket.socket) -> bytes:
    """Return the parent's only pending command; empty if the parent has exited."""
    with control.makefile("rb") as commands:
        return line if (line := commands.readline()).endswith(b"\n") else b""


def _reply(control: socket.socket, message: dict[str, Any]) -> None:
    with contextlib.suppress(OSError):  # the parent has exited
        control.sendall(json.dumps(message).encode() + b"\n")


def main() -> None:
    """Run as the recorder; stdin is the control socket."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the parent handles Ctrl-C
    control = socket.socket(fileno=os.dup(0))
    line = _read_line(control) or sys.exit(0)
    try:
        # msgspec's parser rejects the surrogates in a path that is not UTF-8.
        Recorder(control, msgspec.convert(json.loads(line), RecorderConfig)).run()
    except OSError as error:
        _reply(control, {"failed": f"{error.strerror or error}"})


# --- the file ------------------------------------------------------------------------

_HEAD = struct.Struct("<III")  # block type, total length, ring block length
_TAIL = struct.Struct("<I")
_OVERHEAD_BYTES = 16


class Spool:
    """Appends raw ring blocks to a file, up to a size limit.

    During a capture, blocks are written unparsed: that costs 0.33 microseconds per
    packet, against 2 for converting each packet. They are stored as pcapng blocks of a
    type that other programs skip. Afterwards `finish` converts them to packets in
    place, front to back: a packet is smaller in pcapng than in the ring, so the write
    position never overtakes the read position. So a full disk or a killed recorder
    loses nothing already on disk: any process may call `finish` later.

    `file`: a descriptor open for writing, positioned at the end. `limit_bytes`: the
    maximum file size. `error`: the error that stopped the writing; empty if there is
    none. `unsaved`: the number of packets received since that error.
    """

    def __init__(self, file: int, limit_bytes: int) -> None:
        self._file = file
        self._limit_bytes = limit_bytes
        self._bytes = os.fstat(file).st_size
        self.error = ""
        self.unsaved = 0

    def append(self, block: memoryview) -> None:
        """Write a block; after a failure, only count the discarded packets."""
        self.error = self.error or self._try_write(block)
        if self.error:
            self.unsaved += ring.BLOCK_HEAD.unpack_from(block, ring.BLOCK_HEAD_AT)[0]

    def _try_write(self, block: memoryview) -> str:
        """Write a block; return the error message, empty on success."""
        padding = -len(block) % 4
        length = len(block) + padding + _OVERHEAD_BYTES
        if self._bytes + length > self._limit_bytes:
            return (
                f"the limit of {self._limit_bytes:,} bytes was reached: allow more "
                "with limit_bytes"
            )
        head = _HEAD.pack(pcapng.RING_BLOCK, length, len(block))
        tail = bytes(padding) + _TAIL.pack(length)
        try:
            written = os.writev(self._file, [head, block, tail])
            while written < length:  # short: write the rest to get the disk's error
                written += os.write(self._file, (head + block + tail)[written:])
        except OSError as error:
            os.ftruncate(self._file, self._bytes)
            return f"the file could not be written: {error.strerror}"
        self._bytes += length
        return ""


def finish(path: Path, names: Names) -> PacketCounts:
    """Convert spooled blocks to labeled packets in place, and count all packets.

    `path`: a file that a `Spool` wrote; it may be truncated or already finished. Raises
    `OSError` if the file cannot be read or written.
    """
    flows = FlowTable(names)
    read_to = 0
    written_to = 0
    with path.open("r+b", buffering=0) as opened:
        file = opened.fileno()
        size = os.fstat(file).st_size
        while read_to + 12 <= size:
            kind, length = struct.unpack("<II", _read_at(file, 8, read_to))
            if length < 12 or read_to + length > size:
                break  # the file was truncated within this block
            data = _read_at(file, length, read_to)
            read_to += length
            if kind != pcapng.GAP_BLOCK:
                data = _convert_block(kind, data, flows)
                _write_in_place(file, data, written_to, read_to)
                written_to += len(data)
        os.ftruncate(file, written_to)
    return flows.census()


def append_packets(
    path: Path, packets: Iterable[tuple[int, int, bytes]], names: Names
) -> tuple[PacketCounts, str]:
    """Label packets, given as time, wire length and bytes, and append them to a file.

    Returns the counts of the packets in the file, and the error message if not all of
    them could be written.
    """
    flows = FlowTable(names)
    try:
        with path.open("ab") as file:
            for at_ns, wire_bytes, data in packets:
                ending = flows.label_packet(data)
                file.write(pcapng.packet(at_ns, wire_bytes, data, ending))
    except OSError as error:
        return finish(path, names), f"the file could not be written: {error.strerror}"
    return flows.census(), ""


def _read_at(file: int, size: int, start: int) -> bytes:
    """Like ``os.pread``, which Windows lacks."""
    os.lseek(file, start, os.SEEK_SET)
    return os.read(file, size)


def _convert_block(kind: int, block: bytes, flows: FlowTable) -> bytes:
    """Count a block's packets; return it as standard pcapng blocks."""
    if kind == pcapng.RING_BLOCK:
        (ring_bytes,) = struct.unpack_from("<I", block, 8)
        return b"".join(
            pcapng.packet(at_ns, wire_bytes, data, flows.label_packet(data))
            for at_ns, wire_bytes, data in ring.packets_of(block[12 : 12 + ring_bytes])
        )
    if kind == pcapng.PACKET:
        *_, packet = pcapng.packet_at(block, 0)
        flows.label_packet(packet)
    return block


def _write_in_place(file: int, data: bytes, start: int, end: int) -> None:
    """Write converted blocks at `start`, and mark the gap up to `end` as filler."""
    gap_bytes = end - start - len(data)
    if not gap_bytes:
        return  # nothing converted yet, so the block is already in place
    assert gap_bytes >= 12, "packets take less room in pcapng than in the ring"
    os.pwrite(file, data + struct.pack("<II", pcapng.GAP_BLOCK, gap_bytes), start)
    os.pwrite(file, _TAIL.pack(gap_bytes), end - 4)
