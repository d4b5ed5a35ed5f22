"""The UDP transport: a plain non-blocking socket, read in batches.

Per datagram, this costs a third as much as asyncio's datagram transport and the same as
uvloop's, so it is used on both loops.
"""

import asyncio
import errno
import socket
from collections.abc import Callable
from time import monotonic
from typing import TYPE_CHECKING, Any

from p2pkit.core import (
    Address,
    Codec,
    Contact,
    Counters,
    NodeState,
    RemoteProtocolError,
)
from p2pkit.core.driver import MAX_DATAGRAM_BYTES
from p2pkit.faults import flip_one_bit
from p2pkit.faults.model import DISCARDED
from p2pkit.net.node import (
    NetContext,
    NetNode,
    OnDatagram,
    SendTo,
    WireCount,
    count_unread,
    kernel_drops,
)

if TYPE_CHECKING:
    from p2pkit.net.network import Network

READ_BATCH = 32
"""Maximum datagrams that one node reads per event loop iteration."""

SAFE_BACKLOG_BYTES = 65_536
"""A backlog that no receive buffer is too small for."""

SINGLE_READ_S = 0.05
"""How long a lightly loaded node reads only one datagram per loop iteration. Shorter
than any timeout: after a stall, all replies must be read before the timers fire."""

MAX_DELAYED = 262_144
"""Maximum datagrams per network that a fault plan may delay at one time."""

ALIVE = NodeState.ALIVE

WSAEMSGSIZE = 10_040
"""The Windows error for a datagram that is longer than the read buffer."""

_SEND_ERRORS = {
    errno.EAGAIN: "send buffer full",
    errno.ENOBUFS: "send buffer full",
    errno.EMSGSIZE: "too long for a datagram",
}


class DatagramNode(NetNode):
    """A node on a UDP socket.

    A datagram that the fault plan delays counts as sent, and arrives even if its node
    dies meanwhile. The socket therefore stays open, unread, until the last such
    datagram is sent or a new node at the address takes them over. Killing the host
    process loses them.

    `sendto` passes a datagram to the kernel, directly or through the wire tap.
    """

    __slots__ = (
        "_decode", "_delayed", "_extra_bytes", "_extra_sent", "_harmless_backlog",
        "_kernel_drops", "_max_bytes", "_on_datagram", "_recvfrom",
        "_single_until_s", "_successor", "_undecoded", "sendto",
    )  # fmt: skip

    def __init__(
        self, network: "Network", name: str, me: Contact, sock: socket.socket,
        codec: Codec,
    ) -> None:  # fmt: skip
        super().__init__(network, name, me, sock)
        self._recvfrom = sock.recvfrom
        self.apply_wire_tap()
        self._decode = codec.decode
        # Reading one byte more than this detects an oversized datagram.
        self._max_bytes = min(codec.max_bytes, MAX_DATAGRAM_BYTES)
        # Asking the kernel for its drops is a system call, so only a backlog that may
        # have filled the receive buffer leads to one.
        fitting = SAFE_BACKLOG_BYTES // self._max_bytes
        self._harmless_backlog = min(fitting, READ_BATCH // 2)
        self._kernel_drops = 0
        self._delayed = 0
        self._successor: DatagramNode | None = None
        self._single_until_s = 0.0  # end of single reads, see `on_readable`
        # Correction from tallied messages to datagrams given to the kernel: minus each
        # one diverted from the direct path, plus each copy that was sent after all.
        self._extra_sent = self._extra_bytes = 0
        self._undecoded = 0

    @property
    def counters(self) -> Counters:
        """The node's counters, including datagrams dropped by the kernel."""
        self._count_kernel_drops()
        return self._counters

    def _count_kernel_drops(self) -> None:
        drops = kernel_drops(self.sock)
        if drops > self._kernel_drops:
            self.count_drop("receive buffer full")
            self._kernel_drops = self._counters.dropped["receive buffer full"] = drops

    def apply_wire_tap(self) -> None:
        """Route sends and receives through the wire tap, if there is one."""
        tap = self.network.wire_tap
        here = self.me.address
        self.sendto: SendTo = self.sock.sendto
        self._on_datagram: OnDatagram = self.arrive
        if tap is not None:
            self.sendto = tap.sending(here, self.sendto)
            self._on_datagram = tap.arriving(here, self._on_datagram)

    def wire_count(self) -> WireCount:
        """Return counts of the datagrams passed to and read from the kernel."""
        sent = self._counters.sent.values()
        received = self._counters.received.values()
        return WireCount(
            sent=sum(tally.messages for tally in sent) + self._extra_sent,
            sent_bytes=sum(tally.payload_bytes for tally in sent) + self._extra_bytes,
            received=sum(tally.messages for tally in received) + self._undecoded,
            socket_drops=self.counters.dropped.get("receive buffer full", 0),
            waiting=count_unread(self.sock),
            is_there=self.state is not NodeState.DEAD,
        )

    def count_diverted(self, data: bytes) -> None:
        """Record that a message counted as sent did not go directly to the kernel."""
        self._extra_sent -= 1
        self._extra_bytes -= len(data)

    def on_readable(self) -> None:
        """Read the datagrams that have arrived, up to a batch.

        A read that finds the socket empty costs as much as any other. So after sparse
        traffic, read only one per call for a while; the loop calls again for the rest.
        """
        recvfrom = self._recvfrom
        take = self._on_datagram
        max_bytes = self._max_bytes + 1
        now_s = monotonic()
        for taken in range(1 if now_s < self._single_until_s else READ_BATCH):
            try:
                data, sender = recvfrom(max_bytes)
            except BlockingIOError:
                self._single_until_s = now_s + SINGLE_READ_S if taken <= 1 else 0.0
                break
            except OSError as error:
                self.on_receive_error(error)
                return
            take(data, sender)
            if self.state is not ALIVE:
                return
        if taken > self._harmless_backlog:
            self._count_kernel_drops()

    def arrive(self, data: bytes, sender: Any) -> None:
        """Decode one datagram and hand it to the protocol."""
        if len(data) > self._max_bytes:
            self._undecoded += 1
            self.refuse(sender[:2], data, "message too long")
            return
        message = None
        try:
            message = self._decode(data)
            tally = self.received[type(message)]
            tally.messages += 1
            tally.payload_bytes += len(data)
            tap = self.network.tap
            if tap is not None and tap.hears:
                tap.heard(self, sender[:2], message, data)
            self.protocol.receive(sender if len(sender) == 2 else sender[:2], message)
        except RemoteProtocolError as error:
            self._undecoded += message is None
            self.refuse(sender[:2], data, error.reason)
        except self._crashes_on as error:  # a bug in one protocol's class
            self._undecoded += message is None
            self.crash(error)
        if self._expedited:
            self._run_expedited()

    def on_receive_error(self, error: OSError) -> None:
        """Count an error that a read returned instead of a datagram."""
        if WSAEMSGSIZE in (error.errno, getattr(error, "winerror", None)):
            self._counters.reject("message too long")
        # Windows reports a reset when an earlier datagram went to a closed port.
        elif not isinstance(error, ConnectionResetError):
            self._counters.drop("receive error")

    def send_with_faults(self, to: Address, data: bytes) -> None:
        """Send a datagram, subject to the fault plan."""
        self.count_diverted(data)
        verdict = self.judge(self.me.address, to, len(data), False)
        if (tap := self.network.tap) is not None:
            self._report_delays(tap, verdict.deliveries)
        if not verdict.deliveries:
            self.lose(to, data, verdict.reason or "fault")
        if verdict.corrupt:
            self.report_lost(to, data, "corrupted")
            data = flip_one_bit(data, self.fault_rng)
        wheel = self.network.wheel
        for delay_s in verdict.deliveries:
            if delay_s <= 0:
                self.send_now(to, data)
            elif len(wheel) < MAX_DELAYED:
                self._delayed += 1
                copies = [data]
                wheel.add(delay_s, self.send_delayed, to, copies)
                self.network.faults._on_discard(copies.clear)
                self.network.faults._on_discard(self.lose, to, data, DISCARDED)
            else:
                self.lose(to, data, "too many delayed")

    def send_delayed(self, to: Address, copies: list[bytes]) -> None:
        """Send a datagram whose delay has elapsed; none if it was discarded."""
        if self._successor is not None:
            self._successor.send_delayed(to, copies)
            return
        self._delayed -= 1
        for data in copies:
            if self.network.gate.is_blocked(to):
                self.lose(to, data, self.network.gate.drop_reason)
            else:
                self.send_now(to, data)
        if self.state is NodeState.DEAD and not self._delayed:
            self.close_socket()

    def close_socket(self) -> None:
        """Close a dead node's socket, even if delayed datagrams are pending."""
        lingering = self.network.lingering
        if lingering.get(self.me.address) is self:
            del lingering[self.me.address]
        self.sock.close()

    def send_now(self, to: Address, data: bytes) -> None:
        """Pass a datagram to the kernel, and count a failure."""
        try:
            self.sendto(data, to)
        except (OSError, OverflowError) as error:
            self.on_send_error(to, data, error)
        else:
            self._extra_sent += 1
            self._extra_bytes += len(data)

    def on_send_error(self, to: Address, data: bytes, error: Exception) -> None:
        """Count a datagram that could not be sent."""
        reason = _SEND_ERRORS.get(getattr(error, "errno", 0), "unreachable")
        if self.state is NodeState.DEAD:
            reason = "sender is dead"
        self.lose(to, data, reason)

    async def pump(self) -> None:
        """Read datagrams forever, on loops without `add_reader` (proactor)."""
        loop = asyncio.get_running_loop()
        while await self.awake.wait():
            try:
                data, sender = await loop.sock_recvfrom(self.sock, self._max_bytes + 1)
            except OSError as error:
                if self.state is NodeState.DEAD:
                    return
                self.on_receive_error(error)
            else:
                await self.awake.wait()
                self.arrive(data, sender)

    def _release_address(self, *, abrupt: bool) -> None:
        self._counters = self.counters
        super()._release_address(abrupt=abrupt)

    def _free_socket(self) -> None:
        if self._delayed:
            self.network.lingering[self.me.address] = self
        else:
            self.sock.close()


class DatagramContext(NetContext):
    """The `Context` of a datagram protocol on UDP."""

    __slots__ = ("_faults", "_gate")

    def __init__(self, node: DatagramNode, encode: Callable[[Any], bytes]) -> None:
        super().__init__(node, encode)
        self._faults = node.network.faults
        self._gate = node.network.gate

    def send(self, to: Address | Contact, message: Any) -> None:
        if isinstance(to, Contact):
            to = to.address
        data = self._encode(message)
        tally = self._sent[type(message)]
        tally.messages += 1
        tally.payload_bytes += len(data)
        node: Any = self._node
        tap = self._network.tap
        if tap is not None and tap.sends:
            tap.sent(node, to, message, data)
        if to not in self._gate.admitted:
            there = self._gate.admit(to)
            if there is None:
                node.count_diverted(data)
                node.lose(to, data, self._gate.drop_reason)
                return
            to = there
        if self._faults.fixed_delay_s != 0.0:
            node.send_with_faults(to, data)
        else:
            try:
                node.sendto(data, to)
            except (OSError, OverflowError) as error:
                node.count_diverted(data)
                node.on_send_error(to, data, error)
