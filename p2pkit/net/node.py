"""Nodes on real sockets: what both carriers share, and the timers."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import heapq
import ipaddress
import math
import operator
import os
import socket
import struct
import sys
import time
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, Literal, Protocol

import msgspec

from p2pkit.core import Address, Contact, Event, Node, TransportError, format_address
from p2pkit.core.driver import RECEIVE_BUFFER_BYTES, NodeTimer, Socket
from p2pkit.faults import Packet, Verdict

if TYPE_CHECKING:
    from p2pkit.net.network import Network


class NetNode(Node):
    """One node on real sockets; a subclass reads its socket."""

    __slots__ = ("_pump_task", "awake", "network", "sock")

    def __init__(
        self, network: Network, name: str, me: Contact, sock: socket.socket
    ) -> None:
        super().__init__(network, name, me)
        self.network, self.sock = network, sock
        self.awake = asyncio.Event()  # not set while paused
        self._pump_task: asyncio.Task[None] | None = None

    def judge(self, source: Address, to: Address, size: int, stream: bool) -> Verdict:
        """Ask the fault plan about a packet."""
        packet = Packet(source, to, size, self.network.now(), stream)
        return self.network.faults.judge(packet, self.fault_rng)

    def wire_count(self) -> WireCount:
        """Return what the node gave to the kernel, and took from it, so far."""
        raise NotImplementedError

    def heed_wire_tap(self) -> None:
        """Take notice that the network has a wire tap now, or none any more."""

    def open(self) -> None:
        """Begin to hear; called once the protocol is there."""
        self._go_on()

    def on_readable(self) -> None:
        """Take what the socket has."""
        raise NotImplementedError

    async def pump(self) -> None:
        """Do the same for ever, where the loop has no `add_reader` (proactor)."""
        raise NotImplementedError

    def _leave(self, *, abrupt: bool) -> None:
        self._turn_away()
        if self._pump_task is not None:
            self._pump_task.cancel()
        self.held_timers.clear()
        self._free_socket()

    def _free_socket(self) -> None:
        self.sock.close()

    def _hold(self) -> None:
        self._turn_away()

    def _go_on(self) -> None:
        self._listen()
        held, self.held_timers = self.held_timers, []
        for timer in held:
            self.network.soon(timer.ring)

    def _turn_away(self) -> None:
        """Leave what comes in the kernel."""
        self.awake.clear()
        if self._pump_task is None:
            self.network.loop.remove_reader(self.sock)

    def _listen(self) -> None:
        self.awake.set()
        if self._pump_task is not None:
            return
        try:
            self.network.loop.add_reader(self.sock, self.on_readable)
        except NotImplementedError:
            self._pump_task = self.network.start(self.pump(), f"{self.name} reads")


class NetContext:
    """The part of the port that both carriers share."""

    __slots__ = ("_network", "_node", "me", "rng")

    def __init__(self, node: NetNode) -> None:
        self.me = node.me
        self.rng = node.rng
        self._network = node.network
        self._node = node

    @property
    def epoch_s(self) -> float:
        """When the run began, in seconds since 1970."""
        return time.time() - self._network.now()

    def now(self) -> float:
        """Return the seconds since the run began, as the node's clock has them."""
        return self._network.now() * self._node.pace + self._node.ahead_s

    def after(self, delay_s: float, call: Callable[[], None]) -> NodeTimer:
        """Call `call` once, `delay_s` seconds from now, never before this returns."""
        timer = NodeTimer(call, self._node)
        if delay_s <= 0:
            self._network.soon(timer.ring)
        else:
            self._network.wheel.add(delay_s / self._node.pace, timer.ring)
        return timer

    def emit(self, event: Event) -> None:
        self._node.emit(event)

    def bind(self, listen: Address, hear: Callable[[Address, bytes], None]) -> Socket:
        return self._node.bind(listen, hear)


# A timer wheel: timers and delayed packets in buckets of one millisecond.
#
# One event loop timer serves them all. Against a loop timer for each delayed datagram
# this saves a third of its cost, and a late packet is at most a millisecond late.

TICKS_PER_S = 1000
"""Buckets a second."""


class Wheel:
    """Calls that are to come, in buckets.

    `loop`: where the one timer runs.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._buckets: dict[int, list[tuple[Callable[..., None], tuple[Any, ...]]]] = {}
        self._ticks: list[int] = []  # the keys of `_buckets` as a heap
        self._turned_to = -1  # the tick that was served last
        self._handle: asyncio.TimerHandle | None = None
        self._armed_for = 0
        self._size = 0

    def __len__(self) -> int:
        return self._size

    def add(self, delay_s: float, call: Callable[..., None], *arguments: Any) -> None:
        """Call `call` after `delay_s` seconds, rounded up to the next tick."""
        due = math.ceil((time.monotonic() + delay_s) * TICKS_PER_S)
        tick = max(due, self._turned_to + 1)
        bucket = self._buckets.get(tick)
        if bucket is None:
            bucket = self._buckets[tick] = []
            heapq.heappush(self._ticks, tick)
            self._arm()
        bucket.append((call, arguments))
        self._size += 1

    def sweep(self) -> None:
        """Forget the timers that can never ring: each holds all of its node."""

        def is_void(call: Callable[..., None]) -> bool:
            timer = getattr(call, "__self__", None)
            return isinstance(timer, NodeTimer) and timer.is_void

        self._buckets = {
            tick: kept
            for tick, bucket in self._buckets.items()
            if (kept := [one for one in bucket if not is_void(one[0])])
        }
        self._ticks = sorted(self._buckets)
        self._size = sum(map(len, self._buckets.values()))

    def close(self) -> None:
        """Forget everything that was to come."""
        self._buckets.clear()
        self._ticks.clear()
        self._size = 0
        if self._handle is not None:
            self._handle.cancel()
            self._handle = None

    def _arm(self) -> None:
        tick = self._ticks[0]
        if self._handle is not None:
            if self._armed_for <= tick:
                return
            self._handle.cancel()
        self._armed_for = tick
        delay_s = max(0.0, tick / TICKS_PER_S - time.monotonic())
        self._handle = self._loop.call_later(delay_s, self._turn)

    def _turn(self) -> None:
        self._handle = None
        # The loop may call a little early; what is due then waits for the next turn.
        now = math.floor(time.monotonic() * TICKS_PER_S)
        self._turned_to = max(self._turned_to, now)
        while self._ticks and self._ticks[0] <= now:
            bucket = self._buckets.pop(heapq.heappop(self._ticks))
            self._size -= len(bucket)
            for call, arguments in bucket:
                call(*arguments)
        if self._ticks:
            self._arm()


# Sockets: bound where they were asked to be, or a sentence that says why not.

BACKLOG = 128
"""Connections that may wait to be accepted."""

SO_MEMINFO = 55
"""Linux: nine counters of a socket, the last of them the datagrams dropped."""


def is_numeric(host: str, *, outside: bool) -> bool:
    """Tell whether `host` is an address, and on this machine's loopback.

    `host`: what may be an IPv4 or IPv6 address. `outside`: whether addresses beyond the
    loopback are fine as well.
    """
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return False
    return outside or address.is_loopback


def datagram_socket(listen: Address) -> socket.socket:
    """Return a non-blocking UDP socket bound to `listen`.

    Raises `TransportError` if the address is taken, is not this machine's, or is
    forbidden.
    """
    sock = _bound(listen, socket.SOCK_DGRAM)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)
    return sock


def stream_socket(listen: Address) -> socket.socket:
    """Return a non-blocking TCP socket that listens at `listen`.

    Raises `TransportError` if the address is taken, is not this machine's, or is
    forbidden.
    """
    sock = _bound(listen, socket.SOCK_STREAM)
    try:
        sock.listen(BACKLOG)
    except OSError as error:
        sock.close()
        raise TransportError(_sentence(listen, error)) from error
    return sock


def address_of(sock: socket.socket) -> Address:
    """Return where a socket is bound, as host and port."""
    host, port = sock.getsockname()[:2]
    return host, port


def family_of(host: str) -> socket.AddressFamily:
    """Return the address family of a numeric host."""
    return socket.AF_INET6 if ":" in host else socket.AF_INET


def kernel_drops(sock: socket.socket) -> int:
    """Return how many datagrams the kernel dropped because the buffer was full.

    Only Linux tells; elsewhere it is 0.
    """
    if sys.platform != "linux" or sock.fileno() < 0:
        return 0
    try:
        counters = sock.getsockopt(socket.SOL_SOCKET, SO_MEMINFO, 36)
    except OSError:
        return 0
    return int(struct.unpack("9I", counters)[8])


def _bound(listen: Address, kind: socket.SocketKind) -> socket.socket:
    family = family_of(listen[0])
    try:
        sock = socket.socket(family, kind)
    except OSError as error:
        raise TransportError(_sentence(listen, error)) from error
    try:
        if kind is socket.SOCK_STREAM and sys.platform != "win32":
            # A node that restarts takes its port back at once.
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family is socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        sock.setblocking(False)
        sock.bind(listen)
    except (OSError, OverflowError) as error:
        sock.close()
        raise TransportError(_sentence(listen, error)) from error
    return sock


def _sentence(listen: Address, error: Exception) -> str:
    where = format_address(listen)
    match getattr(error, "errno", None):
        case errno.EADDRINUSE:
            return f"{where} is taken: choose another port, or 0 for one that is free"
        case errno.EADDRNOTAVAIL | errno.EAFNOSUPPORT:
            return (
                f"{where} is not an address of this machine: use 127.0.0.1, or add "
                "the address to an interface first"
            )
        case errno.EACCES:
            return f"{where} requires root: choose a port from 1024 upward"
        case errno.EMFILE | errno.ENFILE:
            return (
                f"no socket is left for {where}: raise the limit of open files "
                "(ulimit -n), or run fewer nodes in one process"
            )
        case _:
            return f"{where} cannot be listened at: {error}"


# What a machine may refuse, played on one that does not: for tests and teachers.
#
# ``P2PKIT_WITHOUT=namespaces,packet-sockets,dumpcap`` has everything here behave as
# where user namespaces, packet sockets or dumpcap are refused: any of these words, in
# any order. This is the one place that reads it.

SWITCH = "P2PKIT_WITHOUT"
"""The environment variable; words separated by commas."""

Refusable = Literal["namespaces", "packet-sockets", "dumpcap"]


def refuse_if_switched_off(what: Refusable) -> None:
    """Raise the `PermissionError` of a machine that refuses `what`, if so asked."""
    if what in os.environ.get(SWITCH, "").split(","):
        raise PermissionError(errno.EPERM, os.strerror(errno.EPERM))


def open_socket(family: int, kind: int, proto: int = 0) -> socket.socket:
    """Open a socket in the network of this process.

    Raises `OSError` if the system refuses it, or is to be taken for one that does.
    """
    if family == getattr(socket, "AF_PACKET", None):
        refuse_if_switched_off("packet-sockets")
    return socket.socket(family, kind, proto)


# Wire counts: what one node gave to the kernel, and took from it.
#
# `Counters` tells what a protocol said; these tell what went over the wire: with what
# faults doubled, and without what they swallowed. They are made from the counters and
# from counts on the rare ways around them, so the usual way pays nothing.

SO_PEEK_OFF = 42
SIOCINQ, SIOCOUTQNSD = 0x541B, 0x894B  # <linux/sockios.h>

MAX_WAITING = 100_000
"""Datagrams of one socket that are counted; a megabyte holds some thousand."""


class WireCount(msgspec.Struct):
    """What one node, or several, exchanged with the kernel so far."""

    # Datagrams handed to the kernel, and their payload
    sent: int = 0
    sent_bytes: int = 0
    received: int = 0  # datagrams taken from it
    socket_drops: int = 0  # datagrams that found the socket's buffer full
    waiting: int = 0  # datagrams that lie in the socket
    # Bytes of streams that left for the wire, and that arrived from it, read or not
    stream_sent: int = 0
    stream_received: int = 0
    # Streams that were broken off: what then was under way is not known
    broken: int = 0
    lives: int = 1  # how often the node was started
    is_there: bool = True  # whether it holds its socket now

    def __add__(self, other: WireCount) -> WireCount:
        """Return both together; of a node's lives, that of the later one."""
        return self._with(other, operator.add, other.is_there)

    def __sub__(self, earlier: WireCount) -> WireCount:
        """Return what came since then."""
        return self._with(earlier, operator.sub, self.is_there)

    def _with(
        self, other: WireCount, do: Callable[[int, int], int], is_there: bool
    ) -> WireCount:
        found = WireCount(is_there=is_there)
        for name in self.__struct_fields__[:-1]:  # all but the last are numbers
            setattr(found, name, do(getattr(self, name), getattr(other, name)))
        return found


class StreamSums:
    """What the streams of one node have carried.

    `sent_messages`, `sent_bytes`, `heard_messages`: messages on streams, which the
    node's counters hold with those in datagrams.
    """

    __slots__ = ("_ended", "heard_messages", "sent_bytes", "sent_messages")

    def __init__(self) -> None:
        self.sent_messages = self.sent_bytes = self.heard_messages = 0
        self._ended = WireCount(lives=0)

    def end(self, count: WireCount) -> None:
        """Keep what a stream has carried that is no more."""
        self._ended += count

    def total(self, streams: Iterable[WireCount], *, is_there: bool) -> WireCount:
        """Return what they all have carried, with those that still are."""
        found = sum(streams, self._ended + WireCount(lives=0))
        found.lives, found.is_there = 1, is_there
        return found


def waiting_datagrams(sock: socket.socket) -> int:
    """Return how many datagrams lie in a socket; they stay there.

    Only Linux tells; elsewhere, and of a closed socket, it is 0. Datagrams without
    any bytes are counted only once.
    """
    if sys.platform != "linux" or sock.fileno() < 0:
        return 0
    memory = sock.getsockopt(socket.SOL_SOCKET, SO_MEMINFO, 36)
    if not struct.unpack_from("=I", memory)[0]:
        return 0  # no byte of the buffer is in use
    sock.setsockopt(socket.SOL_SOCKET, SO_PEEK_OFF, 0)  # each look goes one further
    byte, found = bytearray(1), 0
    try:
        with contextlib.suppress(BlockingIOError):
            while found < MAX_WAITING:
                sock.recv_into(byte, 1, socket.MSG_PEEK | socket.MSG_TRUNC)
                found += 1
    finally:
        sock.setsockopt(socket.SOL_SOCKET, SO_PEEK_OFF, -1)
    return found


def stream_bytes(sock: socket.socket, request: int) -> int:
    """Return the bytes that a stream's socket holds: unread, or not sent yet."""
    if sys.platform != "linux" or sock.fileno() < 0:
        return 0
    import fcntl

    answer = fcntl.ioctl(sock.fileno(), request, bytes(4))
    return int(struct.unpack("=i", answer)[0])


# Wire taps: what goes to the kernel and comes from it, after all faults.
#
# `core.Tap` is for those who watch messages; this one stands where bytes leave, so it
# sees what a capture would see. While there is none, a node calls its socket directly.

SendTo = Callable[[bytes, Address], int]
Take = Callable[[bytes, Any], None]


class WireTap(Protocol):
    """What nodes tell of the bytes that they exchange with the kernel."""

    def sending(self, source: Address, sendto: SendTo) -> SendTo:
        """Return what a node calls instead of its socket's `sendto`."""
        ...

    def arriving(self, target: Address, take: Take) -> Take:
        """Return what a node calls instead of `take` with each datagram and sender."""
        ...

    def opened(
        self, source: Address, target: Address, at_ns: int, *, is_ours: bool
    ) -> None:
        """Hear that a stream from `source` is there, which was asked for at that time.

        It is ours if the node at `source` tells, and not the one at `target`.
        """
        ...

    def wrote(self, source: Address, target: Address, data: bytes) -> None:
        """Hear that a node wrote bytes to a stream."""
        ...

    def read(self, source: Address, target: Address, data: bytes) -> None:
        """Hear that bytes of a stream came to the node at `target`."""
        ...

    def ended(self, source: Address, target: Address, *, broken: bool) -> None:
        """Hear that the end of a stream at `source` is closed, or broken off."""
        ...
