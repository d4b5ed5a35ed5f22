"""A simulated TCP socket: a reliable byte stream over a node's datagrams.

Faults act on its segments, so a program sees the same effects as with real TCP: loss
and partitions stall a stream, which resumes or times out. It follows RFC 9293 without
congestion control. A receiver acknowledges only what its program has read, so a
retransmission doubles as the probe of a closed window.
"""

import errno
import socket
import struct
import sys
from collections import deque
from math import inf
from typing import Any

from p2pkit.aio.sockets import WINDOW_BYTES, SimSocket, os_error
from p2pkit.aio.wire import Ack, Data, Fin, Reset, Segment, Syn, SynAck
from p2pkit.core import Address

MAX_BACKLOG = 4096
"""Maximum connections of a listener that are not accepted yet, as Linux's default."""

# The defaults of Linux, see tcp(7).
FIRST_TIMEOUT_S = 1.0
MIN_TIMEOUT_S = 0.2
MAX_TIMEOUT_S = 120.0
MAX_SYN_RETRIES = 6
MAX_RETRIES = 15
ACK_DELAY_S = 0.04
FIN_TIMEOUT_S = 60.0
KEEPALIVE_DEFAULTS = {"TCP_KEEPIDLE": 7200, "TCP_KEEPINTVL": 75, "TCP_KEEPCNT": 9}

NEW, LISTENING, SYN_SENT, SYN_RECEIVED, ESTABLISHED, ENDED = range(6)


class TcpSocket(SimSocket):
    """A stream socket: a listener, or one end of a connection."""

    type = socket.SOCK_STREAM
    proto = socket.IPPROTO_TCP
    peer: Any

    _state = NEW
    _id = _peer_id = 0
    _listener: TcpSocket | None = None
    _is_closed = False  # by the program
    # Sending, in bytes of the stream: acknowledged <= next <= highest <= written (+ 1)
    _acked = _next = _max_sent = _written = 0
    _is_finishing = False
    _retries = 0
    _is_recovering = False
    _round_trip_s: float | None = None
    # RTT sample: the ack that ends it, and its start time
    _rtt_sample: tuple[int, float] | None = None
    _deadline_s = inf  # of the next retransmission
    # Receiving: reported in an ack <= read by the program <= received in order
    _last_ack = _read = _received = 0
    _peer_end: int | None = None
    _must_ack = _is_read_shut = False
    _ack_due_s = inf
    _heard_s = 0.0  # when the latest segment arrived
    _probes = 0  # keepalive probes sent since then
    _probe_due_s = inf
    _timer: Any = None
    _timer_s = inf

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._unacked = bytearray()
        self._inbox = bytearray()
        self._out_of_order: dict[int, bytes] = {}  # by sequence number

    # Opening

    @property
    def is_listening(self) -> bool:
        """Whether it accepts connections."""
        return self._state == LISTENING

    def listen(self, backlog: int = 0, /) -> None:
        if not self.local[1]:
            self.bind(("", 0))
        if self._state == NEW:
            self._state = LISTENING
            self._half_open: dict[tuple[str, int], TcpSocket] = {}
            self._accepted: deque[TcpSocket] = deque()

    def connect(self, address: Any, /) -> None:
        self.check()
        if self._state != NEW:
            raise os_error(errno.EALREADY if self._state == SYN_SENT else errno.EISCONN)
        self._open(self.address_of(address), SYN_SENT)
        raise os_error(errno.EINPROGRESS)

    def on_syn(self, ip: str, syn: Syn) -> None:
        """Handle a connection request to this listener."""
        if (known := self._half_open.get((ip, syn.source_id))) is not None:
            known._send(SynAck)
        elif len(self._half_open) + len(self._accepted) < MAX_BACKLOG:
            sock = self._half_open[ip, syn.source_id] = self.host.loop.enter(TcpSocket)
            sock.local = self.local
            sock.options = self.options.copy()
            sock._listener = self
            sock._peer_id = syn.source_id
            sock._open((ip, syn.source_port), SYN_RECEIVED)

    def accept(self) -> tuple[TcpSocket, Address]:
        self.check()
        if self._state != LISTENING or not self._accepted:
            raise os_error(errno.EAGAIN if self.is_listening else errno.EINVAL)
        sock = self._accepted.popleft()
        return sock, sock.peer

    def _open(self, peer: Address, state: int) -> None:
        self.set_peer(peer)
        self._state = state
        self._id = next(self.host.loop.serials)
        self.host.connections[self._id] = self
        self._rtt_sample = 0, self.host.loop.now_s
        self._send(Syn if state == SYN_SENT else SynAck)
        self._restart_timer()

    def _establish(self) -> None:
        self._state = ESTABLISHED
        self._heard_s = self.host.loop.now_s
        self._update_rtt()
        self._restart_timer()
        self._restart_keepalive()
        if (listener := self._listener) is not None:
            del listener._half_open[self.peer[0], self._peer_id]
            listener._accepted.append(self)
            self.host.loop.woken[listener] = None

    # Receiving

    def matches(self, ip: str, segment: Segment) -> bool:
        """Return whether a segment with this connection's id comes from its peer."""
        is_known = self._state == SYN_SENT or segment.source_id == self._peer_id
        return is_known and self.peer == (ip, segment.source_port)

    def receive(self, segment: Segment) -> None:
        """Process a segment of this connection."""
        kind = type(segment)
        host = self.host
        host.unflushed[self] = None
        if kind is Reset:
            if self._state == SYN_SENT:
                self._end(errno.ECONNREFUSED)
            elif self._received != self._peer_end:
                self._end(errno.ECONNRESET)
            else:  # after both FINs it answers a duplicate, and nothing was lost
                self._end(0 if self._is_finishing else errno.EPIPE)
            return
        self._retries = min(self._retries, MAX_RETRIES - 2)  # the peer is alive
        if self._state != ESTABLISHED:
            self._peer_id = segment.source_id
            self._establish()
        if kind is SynAck or (kind is Ack and segment.seq):  # or a keepalive probe
            self._must_ack = True
        self._heard_s = host.loop.now_s
        if self._probe_due_s != inf:
            self._restart_keepalive()
        if self._acked < segment.ack <= self._max_sent:
            del self._unacked[: segment.ack - self._acked]
            self._acked = segment.ack
            self._next = max(self._next, segment.ack)
            self._update_rtt()
            self._restart_timer()
        if segment.data or segment.fin:
            self._receive_data(segment)
        reader, writer = self.handles
        if writer is not None or (reader is not None and self.is_readable()):
            host.loop.woken[self] = None

    def _receive_data(self, segment: Segment) -> None:
        seq = segment.seq
        data = segment.data
        early = self._out_of_order
        if self._is_closed and seq + len(data) > self._received:
            self._abort()
            return
        if seq != self._received or (not data and self._peer_end is not None):
            self._must_ack = True
        if segment.fin:
            self._peer_end = seq + len(data)
        if seq == self._received and not early:
            self._inbox += data
            self._received += len(data)
            return
        if len(data) > len(early.get(seq, b"")) and seq < self._read + WINDOW_BYTES:
            early[seq] = data
        if seq <= self._received:
            for start in sorted(early):
                if start > self._received:
                    break
                self._inbox += early.pop(start)[self._received - start :]
                self._received = self._read + len(self._inbox)

    def is_readable(self) -> bool:
        if self._state == LISTENING:
            return bool(self._accepted)
        is_over = self._state == ENDED or self._received == self._peer_end
        return is_over or self._is_read_shut or bool(self._inbox)

    def is_down(self) -> bool:
        is_shut = self._is_finishing and self._received == self._peer_end
        return is_shut or self._state in (NEW, ENDED)

    def recv(self, size: int, flags: int = 0, /) -> bytes:
        # What arrived before a reset is read before the error.
        is_behind = bool(self._inbox) or self._received == self._peer_end
        self.check(size, keeps_error=is_behind)
        if self.peer is None:
            raise os_error(errno.ENOTCONN)
        if not self._inbox:
            if self.is_readable() or not size:
                return b""
            raise os_error(errno.EAGAIN)
        data = bytes(self._inbox[:size])
        if not (flags and flags & socket.MSG_PEEK):
            del self._inbox[:size]
            self._read += len(data)
            self.host.unflushed[self] = None
        return data

    # Sending

    def is_writable(self) -> bool:
        if self._state == ESTABLISHED:
            return len(self._unacked) < WINDOW_BYTES
        return self._state == ENDED

    def send(self, data: Any, flags: int = 0, /) -> int:
        self.check()
        if self._is_finishing or self._state not in (SYN_SENT, ESTABLISHED):
            raise os_error(errno.EPIPE)
        if not self.is_writable():
            raise os_error(errno.EAGAIN)
        before = len(self._unacked)
        self._unacked += memoryview(data).cast("B")[: WINDOW_BYTES - before]
        self._written += len(self._unacked) - before
        self.host.unflushed[self] = None
        return len(self._unacked) - before

    def flush(self) -> None:
        """Send newly written data, and acknowledge the data that the program read."""
        if self._state != ESTABLISHED:
            return
        loop = self.host.loop
        size = self.host.segment_bytes
        window = size if self._is_recovering else WINDOW_BYTES
        limit = min(self._written, self._acked + window)
        while self._next < limit or (
            self._is_finishing and self._next == self._written
        ):
            seq = self._next
            end = max(self._next, min(self._next + size, limit))
            data = bytes(self._unacked[seq - self._acked : end - self._acked])
            fin = self._is_finishing and end == self._written
            kind = self.host.codec.kind(Data, data) if data else Fin
            self._send(kind, seq, fin, data)
            self._next = end + fin
            if self._rtt_sample is None and seq >= self._max_sent:
                self._rtt_sample = self._next, loop.now_s
            self._max_sent = max(self._max_sent, self._next)
        if self._deadline_s == inf:
            self._restart_timer()
        unreported = self._ack() - self._last_ack
        is_over = self._acked > self._written and self._ack() > self._read
        if self._must_ack or is_over or unreported > min(2 * size, WINDOW_BYTES // 2):
            self._send(Ack)
        elif unreported and self._ack_due_s == inf:
            self._ack_due_s = loop.now_s + ACK_DELAY_S
            self._arm_timer(self._ack_due_s)
        if is_over:
            self._end(0)

    def _ack(self) -> int:
        return self._read + (self._read == self._peer_end)

    def _send(
        self, kind: Any, seq: int = 0, fin: bool = False, data: bytes = b""
    ) -> None:
        self._last_ack = self._ack()
        self._must_ack = False
        self._ack_due_s = inf
        ip, port = self.peer
        ends = self.local[1], port, self._id, self._peer_id
        self.host.send(ip, kind(*ends, seq, self._last_ack, fin, data))

    def _update_rtt(self) -> None:
        """Reset the retry count and update the round-trip time (RFC 6298)."""
        self._retries = 0
        self._is_recovering = False
        if self._rtt_sample is not None and self._acked >= self._rtt_sample[0]:
            sample_s = self.host.loop.now_s - self._rtt_sample[1]
            old_s = self._round_trip_s
            self._round_trip_s = (
                sample_s if old_s is None else (7 * old_s + sample_s) / 8
            )
            self._rtt_sample = None

    def _restart_timer(self) -> None:
        self._deadline_s = inf
        if self._state != ESTABLISHED or self._acked < self._max_sent:
            trip_s = self._round_trip_s
            base_s = FIRST_TIMEOUT_S if trip_s is None else MIN_TIMEOUT_S + 2 * trip_s
            delay_s = min(base_s * 2**self._retries, MAX_TIMEOUT_S)
        elif self._is_closed and self._acked > self._written:
            delay_s = FIN_TIMEOUT_S
        else:
            return
        self._deadline_s = self.host.loop.now_s + delay_s
        self._arm_timer(self._deadline_s)

    def _arm_timer(self, due_s: float) -> None:
        """Set the socket's timer unless it is due sooner; most deadlines move later."""
        if due_s < self._timer_s:
            if self._timer is not None:
                self._timer.cancel()
            self._timer_s = due_s
            self._timer = self.host.loop.call_at(due_s, self._on_timer)

    def _on_timer(self) -> None:
        due_s = self._timer_s
        self._timer = None
        self._timer_s = inf
        if self._ack_due_s <= due_s:
            self._send(Ack)
        if self._deadline_s <= due_s:
            self._time_out()
        if self._state != ENDED and self._probe_due_s <= due_s:
            self._probe()
        if self._state != ENDED:
            self._arm_timer(min(self._ack_due_s, self._deadline_s, self._probe_due_s))

    def _time_out(self) -> None:
        if self._acked > self._written:  # closed, and the peer never closes its end
            self._end(0)
            return
        self._retries = self._retries + 1
        self._rtt_sample = None
        is_open = self._state == ESTABLISHED
        if self._retries > (MAX_RETRIES if is_open else MAX_SYN_RETRIES):
            self._end(errno.ETIMEDOUT)
            return
        if is_open:
            self._next = self._acked
            self._is_recovering = True
            self.host.unflushed[self] = None
        else:
            self._send(Syn if self._state == SYN_SENT else SynAck)
        self._restart_timer()

    # Keepalive (RFC 9293, section 3.8.4)

    def setsockopt(self, level: int, option: int, value: Any, *_: Any) -> None:
        super().setsockopt(level, option, value)
        if self._state == ESTABLISHED and not self._probes:
            self._restart_keepalive()

    def _keepalive(self, name: str) -> int:
        """Return one of `KEEPALIVE_DEFAULTS`, as the program has set it."""
        # macOS calls the idle time TCP_KEEPALIVE.
        option = getattr(socket, name, getattr(socket, "TCP_KEEPALIVE", None))
        return self._integer(socket.IPPROTO_TCP, option) or KEEPALIVE_DEFAULTS[name]

    def _integer(self, level: int, option: Any) -> int:
        value = self.options.get((level, option), 0)
        return value if isinstance(value, int) else int.from_bytes(value, sys.byteorder)

    def _restart_keepalive(self) -> None:
        self._probes = 0
        self._probe_due_s = inf
        if self._integer(socket.SOL_SOCKET, socket.SO_KEEPALIVE):
            self._probe_due_s = self._heard_s + self._keepalive("TCP_KEEPIDLE")
            self._arm_timer(self._probe_due_s)

    def _probe(self) -> None:
        """Ask an idle peer for an acknowledgment, or give up on it."""
        self._probe_due_s = self.host.loop.now_s + self._keepalive("TCP_KEEPINTVL")
        is_enabled = self._integer(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        if not is_enabled or self._acked < self._max_sent:  # retransmissions decide
            return
        if self._probes >= self._keepalive("TCP_KEEPCNT"):
            self._end(errno.ETIMEDOUT)
        else:
            self._probes += 1
            self._send(Ack, seq=1)  # other acknowledgments have no sequence number

    # Closing

    def shutdown(self, how: int, /) -> None:
        self.require_open()
        if self._state != ESTABLISHED:
            raise os_error(errno.ENOTCONN)
        if how != socket.SHUT_WR:
            self._is_read_shut = True
            self.host.loop.woken[self] = None
        if how != socket.SHUT_RD:
            self._is_finishing = True
            self.host.unflushed[self] = None

    def close(self) -> None:
        super().close()
        self.hang_up()

    def hang_up(self) -> None:
        """Send a FIN after the remaining data, or a reset if data is left unread."""
        self._is_closed = True
        if self._state == LISTENING:
            self._state = ENDED
            for sock in (*self._half_open.values(), *self._accepted):
                sock._abort()
                sock.close()
        elif self._state == ESTABLISHED:
            linger = self.options.get((socket.SOL_SOCKET, socket.SO_LINGER))
            if self._inbox or linger == _ZERO_LINGER:
                self._abort()
            else:
                self._is_finishing = True
                self.host.unflushed[self] = None
        elif self._state in (SYN_SENT, SYN_RECEIVED):
            self._end(0)

    def _abort(self) -> None:
        self.flush()  # the kernel would have sent this data when it was written
        if self._state != ENDED:
            self._send(Reset)
            self._end(0)

    def _end(self, error: int) -> None:
        was_opening = self._state == SYN_RECEIVED
        self._state = ENDED
        del self.host.connections[self._id]
        if self._timer is not None:
            self._timer.cancel()
        self.set_error(error)
        if was_opening and self._listener is not None:
            del self._listener._half_open[self.peer[0], self._peer_id]
            self.close()


_ZERO_LINGER = struct.pack("ii", 1, 0)
