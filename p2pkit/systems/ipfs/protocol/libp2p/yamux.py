"""Yamux: many streams in one connection, each with its own window.

What it shows: flow control. A stream sends as many bytes as its reader has granted, so
a slow reader holds up no other stream. A peer may grant more than our socket's queue
holds; so pings also count the bytes sent, and their echoes say how many have arrived.
Source: the yamux specification of HashiCorp, as libp2p uses it.
Read next: ``connection.py``.
"""

import struct
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from p2pkit.core import RemoteProtocolError
from p2pkit.systems.ipfs.protocol.libp2p.noise import MAX_PLAIN_BYTES

HEADER = struct.Struct("!BBHII")  # version, type, flags, stream, length
DATA, WINDOW_UPDATE, PING, GO_AWAY = range(4)
SYN = 1
ACK = 2
FIN = 4
RST = 8

INITIAL_WINDOW_BYTES = 256 << 10  # fixed by the specification
WINDOW_BYTES = 4 << 20  # the window granted to an active stream
FRAME_BYTES = MAX_PLAIN_BYTES - HEADER.size
# below the drivers' write queue of 4 MiB
PING_EVERY_BYTES = 1 << 20
MAX_PINGS = 3
MAX_STREAMS = 256


@dataclass(eq=False)
class Stream:
    number: int
    inbox: bytearray = field(default_factory=bytearray)
    outbox: bytearray = field(default_factory=bytearray)
    send_window: int = INITIAL_WINDOW_BYTES
    receive_window: int = INITIAL_WINDOW_BYTES
    is_closing: bool = False  # send FIN once the outbox is empty
    sent_fin: bool = False
    got_fin: bool = False


class Yamux:
    """One end of a session; callers fill outboxes, drain inboxes and call `flush`."""

    def __init__(self, write: Callable[[bytes], None], *, is_dialer: bool) -> None:
        self.streams: dict[int, Stream] = {}
        self._write = write
        self._next_id = 1 if is_dialer else 2  # odd and even numbers never collide
        self._sent_bytes = self._last_ping = self._last_pong = 0

    def open(self) -> Stream:
        stream = self.streams[self._next_id] = Stream(self._next_id)
        self._next_id += 2
        self._send(WINDOW_UPDATE, SYN, stream.number)
        return stream

    def read(self, buffer: bytearray) -> Iterator[Stream]:
        """Consume complete frames from `buffer`; yield the streams they update."""
        while len(buffer) >= HEADER.size:
            version, kind, flags, number, length = HEADER.unpack_from(buffer)
            end = HEADER.size + (length if kind == DATA else 0)
            if version or kind > GO_AWAY or end > HEADER.size + WINDOW_BYTES:
                raise RemoteProtocolError("not yamux")
            if len(buffer) < end:
                return
            data = buffer[HEADER.size : end]
            del buffer[:end]
            if kind == PING and flags & SYN:
                self._send(PING, ACK, 0, length)
            elif kind == PING:
                self._last_pong = min(length, self._last_ping)
            elif kind != GO_AWAY and (stream := self._stream(number, flags)):
                stream.send_window += length if kind == WINDOW_UPDATE else 0
                stream.got_fin |= bool(flags & FIN)
                self._on_data(stream, data)
                yield stream

    def flush(self) -> None:
        """Send what the windows allow, and remove streams closed by both sides."""
        for stream in list(self.streams.values()):
            while stream.outbox and stream.send_window and self._can_send():
                self._send_data(stream)
            if stream.is_closing and not stream.outbox and not stream.sent_fin:
                stream.sent_fin = True
                self._send(WINDOW_UPDATE, FIN, stream.number)
            if stream.sent_fin and stream.got_fin:
                del self.streams[stream.number]

    def _stream(self, number: int, flags: int) -> Stream | None:
        if flags & RST:
            self.streams.pop(number, None)
        elif flags & SYN:
            if number in self.streams or number % 2 == self._next_id % 2:
                raise RemoteProtocolError("stream id already in use")
            if len(self.streams) < MAX_STREAMS:
                self.streams[number] = Stream(number)
            self._send(WINDOW_UPDATE, ACK if number in self.streams else RST, number)
        return self.streams.get(number)

    def _on_data(self, stream: Stream, data: bytearray) -> None:
        stream.receive_window -= len(data)
        if stream.receive_window < 0:
            raise RemoteProtocolError("window exceeded")
        stream.inbox += data
        if data and stream.receive_window < WINDOW_BYTES // 2:
            more = WINDOW_BYTES - stream.receive_window
            stream.receive_window = WINDOW_BYTES
            self._send(WINDOW_UPDATE, 0, stream.number, more)

    def _can_send(self) -> bool:
        return self._last_ping - self._last_pong < MAX_PINGS

    def _send_data(self, stream: Stream) -> None:
        data = stream.outbox[: min(stream.send_window, FRAME_BYTES)]
        del stream.outbox[: len(data)]
        stream.send_window -= len(data)
        self._write(HEADER.pack(0, DATA, 0, stream.number, len(data)) + data)
        self._sent_bytes += len(data)
        if self._sent_bytes // PING_EVERY_BYTES > self._last_ping:
            self._last_ping += 1
            self._send(PING, SYN, 0, self._last_ping)

    def _send(self, kind: int, flags: int, number: int, length: int = 0) -> None:
        self._write(HEADER.pack(0, kind, flags, number, length))
