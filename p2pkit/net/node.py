"""Nodes on real sockets: what UDP and TCP share, timers, and wire counts."""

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
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, Literal, Protocol

import msgspec

from p2pkit.core import Address, Contact, Event, Node, TransportError, format_address
from p2pkit.core.driver import RECEIVE_BUFFER_BYTES, NodeTimer, Socket
from p2pkit.core.errors import close_on_error
from p2pkit.faults import Packet, Verdict

if TYPE_CHECKING:
    from p2pkit.net.network import Network


class NetNode(Node):
    """One node on real sockets; a subclass reads its socket."""

    __slots__ = ("_pump_task", "awake", "network", "sock")
    _crashes_on = BaseException  # such as `pytest.fail`, which asyncio would only log

    def __init__(
        self, network: "Network", name: str, me: Contact, sock: socket.socket
    ) -> None:
        super().__init__(network, name, me)
        self.network = network
        self.sock = sock
        self.awake = asyncio.Event()  # cleared while paused
        self._pump_task: asyncio.Task[None] | None = None

    def crash(self, error: BaseException) -> None:
        """Crash the node, unless the exception will end the whole process."""
        if isinstance(error, KeyboardInterrupt | SystemExit):
            raise error
        super().crash(error)

    def judge(self, source: Address, to: Address, size: int, stream: bool) -> Verdict:
        """Return the fault plan's verdict on a packet."""
        packet = Packet(source, to, size, self.network.now(), stream)
        return self.network.faults.judge(packet, self.fault_rng)

    def wire_count(self) -> WireCount:
        """Return counts of the node's traffic to and from the kernel."""
        raise NotImplementedError

    def apply_wire_tap(self) -> None:
        """Update the node after the network's wire tap was set or removed."""

    def open(self) -> None:
        """Start receiving; called once the protocol is attached."""
        self._on_resume()

    def on_readable(self) -> None:
        """Handle the socket becoming readable."""
        raise NotImplementedError

    async def pump(self) -> None:
        """Read the socket forever, on loops without `add_reader` (proactor)."""
        raise NotImplementedError

    def _release_address(self, *, abrupt: bool) -> None:
        self._stop_reading()
        if self._pump_task is not None:
            self._pump_task.cancel()
        self.held_timers.clear()
        self.network.faults._discard(self.me.address, self.network.now(), abrupt=abrupt)
        self._free_socket()

    def _free_socket(self) -> None:
        self.sock.close()

    def _on_pause(self) -> None:
        self._stop_reading()

    def _on_resume(self) -> None:
        self._start_reading()
        held, self.held_timers = self.held_timers, []
        for timer in held:
            self.network._fire_soon(timer)

    def _stop_reading(self) -> None:
        """Stop reading; incoming data stays in the kernel's buffer."""
        self.awake.clear()
        if self._pump_task is None:
            self.network.loop.remove_reader(self.sock)

    def _start_reading(self) -> None:
        self.awake.set()
        if self._pump_task is not None:
            return
        try:
            self.network.loop.add_reader(self.sock, self.on_readable)
        except NotImplementedError:
            self._pump_task = self.network.start(self.pump(), f"{self.name} reads")


class NetContext:
    """The part of `Context` that UDP and TCP share."""

    __slots__ = ("_encode", "_network", "_node", "_sent", "me", "rng")
    runs_on_asyncio = True

    def __init__(self, node: NetNode, encode: Callable[[Any], bytes]) -> None:
        self.me = node.me
        self.rng = node.rng
        self._encode = encode
        self._sent = node.sent
        self._network = node.network
        self._node = node

    @property
    def epoch_s(self) -> float:
        """The Unix time at which the run began."""
        return self._network._epoch.read_s()

    def now(self) -> float:
        """Return the seconds since the run began, according to the node's clock."""
        return self._network.now() * self._node.pace + self._node.ahead_s

    def monotonic(self) -> float:
        """Return seconds on a clock that never steps."""
        return self._network.now() * self._node.pace + self._node.drift_s

    def after(self, delay_s: float, call: Callable[[], None]) -> NodeTimer:
        """Schedule `call` in `delay_s` seconds; it never runs before this returns."""
        if not callable(call):
            self._node._report_uncallable(call)  # type: ignore[unreachable]
        timer = NodeTimer(call, self._node, self._node.cause)
        if delay_s <= 0:
            self._network._fire_soon(timer)
        else:
            self._network.wheel.add(delay_s / self._node.pace, timer.fire)
        return timer

    def emit(self, event: Event) -> None:
        # An ``async`` method hides the running loop, which `on_record` may need.
        running = asyncio._get_running_loop()
        asyncio._set_running_loop(self._network.loop)
        try:
            self._node.emit(event)
        finally:
            asyncio._set_running_loop(running)

    def bind(self, listen: Address, hear: Callable[[Address, bytes], None]) -> Socket:
        return self._node.bind(listen, hear)


# A timer wheel: timers and delayed packets in buckets of one millisecond.
#
# One event loop timer serves them all. Compared with a loop timer per delayed datagram,
# this saves a third of the cost and adds about a millisecond of delay.

TICKS_PER_S = 1000
"""Buckets per second."""


class TimerWheel:
    """A timer wheel: scheduled callbacks in buckets, driven by one timer on `loop`."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self.clock: Callable[[], float] = time.perf_counter  # the network's as well
        self._buckets: dict[int, list[tuple[Callable[..., None], tuple[Any, ...]]]] = {}
        self._ticks: list[int] = []  # the keys of `_buckets` as a heap
        self._last_tick = -1  # the last tick processed
        self._handle: asyncio.TimerHandle | None = None
        self._armed_for = 0
        self._size = 0

    def __len__(self) -> int:
        return self._size

    def add(self, delay_s: float, call: Callable[..., None], *arguments: Any) -> None:
        """Call `call` after `delay_s` seconds, rounded up to the next tick."""
        due = math.ceil((self.clock() + delay_s) * TICKS_PER_S)
        tick = max(due, self._last_tick + 1)
        bucket = self._buckets.get(tick)
        if bucket is None:
            bucket = self._buckets[tick] = []
            heapq.heappush(self._ticks, tick)
            self._arm()
        bucket.append((call, arguments))
        self._size += 1

    def _timers(self) -> Iterator[tuple[float, NodeTimer]]:
        """Yield each timer of a node, with the seconds until it is due."""
        now_s = self.clock()
        for tick, bucket in self._buckets.items():
            for call, _ in bucket:
                if type(timer := getattr(call, "__self__", None)) is NodeTimer:
                    yield tick / TICKS_PER_S - now_s, timer

    def sweep(self) -> None:
        """Remove timers that can never fire: each keeps its whole node in memory."""

        def is_canceled(call: Callable[..., None]) -> bool:
            timer = getattr(call, "__self__", None)
            return isinstance(timer, NodeTimer) and timer.is_canceled

        self._buckets = {
            tick: kept
            for tick, bucket in self._buckets.items()
            if (
                kept := [
                    scheduled for scheduled in bucket if not is_canceled(scheduled[0])
                ]
            )
        }
        self._ticks = sorted(self._buckets)
        self._size = sum(map(len, self._buckets.values()))

    def close(self) -> None:
        """Discard all scheduled callbacks."""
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
        left_s = tick / TICKS_PER_S - self.clock()
        # uvloop rounds to milliseconds, so it would spin through a shorter wait.
        delay_s = max(left_s, 1 / TICKS_PER_S) if left_s > 0 else 0.0
        self._handle = self._loop.call_later(delay_s, self._on_tick)

    def _on_tick(self) -> None:
        self._handle = None
        # The loop may fire slightly early; buckets not yet due wait for the next call.
        now = math.floor(self.clock() * TICKS_PER_S)
        self._last_tick = max(self._last_tick, now)
        while self._ticks and self._ticks[0] <= now:
            bucket = self._buckets.pop(heapq.heappop(self._ticks))
            self._size -= len(bucket)
            for call, arguments in bucket:
                call(*arguments)
        if self._ticks:
            self._arm()


# Sockets: binding, with a helpful error message on failure.

SEND_BUFFER_BYTES = 1 << 18
"""The send buffer that a UDP socket requests: about Linux's default."""

BACKLOG = 128
"""Maximum connections waiting to be accepted."""

SO_MEMINFO = 55
"""Linux socket option: nine counters, the last being the datagrams dropped."""


def is_allowed_ip(host: str, *, outside: bool) -> bool:
    """Return whether `host` is a numeric IPv4 or IPv6 loopback address.

    With `outside`, any numeric address is accepted.
    """
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return False
    return outside or address.is_loopback


def datagram_socket(listen: Address) -> socket.socket:
    """Return a non-blocking UDP socket bound to `listen`.

    Raises `TransportError` if the address is in use, is not local, or is
    forbidden.
    """
    sock = _bound_socket(listen, socket.SOCK_DGRAM)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)
    allow_long_datagrams(sock)
    return sock


def allow_long_datagrams(sock: socket.socket) -> None:
    """Let a socket send datagrams of any length.

    macOS refuses one that exceeds the send buffer, which by default has 9,216 bytes.
    """
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_BYTES)


def stream_socket(listen: Address) -> socket.socket:
    """Return a non-blocking TCP socket that listens at `listen`.

    Raises `TransportError` if the address is in use, is not local, or is
    forbidden.
    """
    return _bound_socket(listen, socket.SOCK_STREAM)


def address_of(sock: socket.socket) -> Address:
    """Return a socket's local host and port."""
    host, port = sock.getsockname()[:2]
    return host, port


def family_of(host: str) -> socket.AddressFamily:
    """Return the address family of a numeric host."""
    return socket.AF_INET6 if ":" in host else socket.AF_INET


def kernel_drops(sock: socket.socket) -> int:
    """Return how many datagrams the kernel dropped because the buffer was full.

    Only Linux reports this; elsewhere it is 0.
    """
    if sys.platform != "linux" or sock.fileno() < 0:
        return 0
    try:
        counters = sock.getsockopt(socket.SOL_SOCKET, SO_MEMINFO, 36)
    except OSError:
        return 0
    return int(struct.unpack("9I", counters)[8])


def _bound_socket(listen: Address, kind: socket.SocketKind) -> socket.socket:
    family = family_of(listen[0])
    try:
        sock = socket.socket(family, kind)
        with close_on_error(sock):
            if kind is socket.SOCK_STREAM and sys.platform != "win32":
                # Let a restarted node rebind its port immediately.
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if family is socket.AF_INET6:
                sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            sock.setblocking(False)
            sock.bind(listen)
            if kind is socket.SOCK_STREAM:
                sock.listen(BACKLOG)
    except (OSError, OverflowError) as error:
        raise TransportError(_bind_error_message(listen, error)) from error
    return sock


def _bind_error_message(listen: Address, error: Exception) -> str:
    where = format_address(listen)
    match getattr(error, "errno", None):
        case errno.EADDRINUSE:
            return f"{where} is taken: choose another port, or 0 for one that is free"
        case errno.EADDRNOTAVAIL | errno.EAFNOSUPPORT:
            return (
                f"{where} is not an address of this machine: use 127.0.0.1, or, to "
                "reach other machines, its own address in their network"
            )
        case errno.EACCES:
            return f"{where} requires root: choose a port from 1024 upward"
        case errno.EMFILE | errno.ENFILE:
            return (
                f"no socket is left for {where}: raise the limit of open files "
                "(ulimit -n), or run fewer nodes in one process"
            )
    return f"{where} cannot be listened at: {error}"


# Simulating a restricted machine, for tests and teachers.
#
# With ``P2PKIT_WITHOUT=namespaces,packet-sockets,dumpcap``, p2pkit behaves as if user
# namespaces, packet sockets or dumpcap were denied. Any subset in any order works. This
# is the only place that reads the variable.

DISABLE_VARIABLE = "P2PKIT_WITHOUT"
"""The environment variable: a comma-separated list of features to deny."""

OptionalFeature = Literal["namespaces", "packet-sockets", "dumpcap"]


def require_enabled(what: OptionalFeature) -> None:
    """Raise `PermissionError` if ``P2PKIT_WITHOUT`` lists the feature `what`."""
    if what in os.environ.get(DISABLE_VARIABLE, "").split(","):
        raise PermissionError(errno.EPERM, os.strerror(errno.EPERM))


def open_socket(family: int, kind: int, proto: int = 0) -> socket.socket:
    """Open a socket in this process's network namespace.

    Raises `OSError` if the system or ``P2PKIT_WITHOUT`` denies it.
    """
    if family == getattr(socket, "AF_PACKET", None):
        require_enabled("packet-sockets")
    return socket.socket(family, kind, proto)


# Wire counts: the traffic that one node passed to and read from the kernel.
#
# `Counters` counts what a protocol sent; these count what reached the wire, including
# injected duplicates and excluding injected drops. They are derived from the counters
# plus corrections on the rare paths, so the common path pays nothing.

SO_PEEK_OFF = 42
# <linux/sockios.h>
SIOCINQ = 0x541B
SIOCOUTQNSD = 0x894B

MAX_UNREAD = 100_000
"""Maximum datagrams counted in one socket; a megabyte holds a few thousand."""


class WireCount(msgspec.Struct):
    """The traffic of one or more nodes to and from the kernel."""

    # Datagrams handed to the kernel, and their payload
    sent: int = 0
    sent_bytes: int = 0
    received: int = 0  # datagrams read from it
    socket_drops: int = 0  # datagrams dropped by a full socket buffer
    waiting: int = 0  # unread datagrams in the socket
    # Stream bytes that were transmitted, and that arrived (read or not)
    stream_sent: int = 0
    stream_received: int = 0
    # Aborted streams, whose bytes in transit are unknown
    broken: int = 0
    lives: int = 1  # number of times the node was started
    is_there: bool = True  # whether its socket is open

    def __add__(self, other: WireCount) -> WireCount:
        """Return the sum; `is_there` comes from `other`, the later incarnation."""
        return self._combine(other, operator.add, other.is_there)

    def __sub__(self, earlier: WireCount) -> WireCount:
        """Return the traffic since `earlier`."""
        return self._combine(earlier, operator.sub, self.is_there)

    def _combine(
        self, other: WireCount, do: Callable[[int, int], int], is_there: bool
    ) -> WireCount:
        combined = WireCount(is_there=is_there)
        for name in self.__struct_fields__[:-1]:  # all but the last are numbers
            setattr(combined, name, do(getattr(self, name), getattr(other, name)))
        return combined


class StreamTotals(msgspec.Struct):
    """The traffic totals of one node's streams; its counters also include datagrams."""

    sent_messages: int = 0
    sent_bytes: int = 0
    received_messages: int = 0
    ended: WireCount = msgspec.field(default_factory=WireCount)  # of closed streams


def count_unread(sock: socket.socket) -> int:
    """Return the number of unread datagrams in a socket, without consuming them.

    Only Linux reports this; elsewhere, and for a closed socket, it is 0. Empty
    datagrams are counted only once.
    """
    if sys.platform != "linux" or sock.fileno() < 0:
        return 0
    memory = sock.getsockopt(socket.SOL_SOCKET, SO_MEMINFO, 36)
    if not struct.unpack_from("=I", memory)[0]:
        return 0  # the buffer is empty
    sock.setsockopt(socket.SOL_SOCKET, SO_PEEK_OFF, 0)  # each peek advances by one
    byte = bytearray(1)
    unread = 0
    try:
        with contextlib.suppress(BlockingIOError):
            while unread < MAX_UNREAD:
                sock.recv_into(byte, 1, socket.MSG_PEEK | socket.MSG_TRUNC)
                unread += 1
    finally:
        sock.setsockopt(socket.SOL_SOCKET, SO_PEEK_OFF, -1)
    return unread


def stream_bytes(sock: socket.socket, request: int) -> int:
    """Return the unread or unsent bytes of a TCP socket, as `request` selects."""
    if sys.platform != "linux" or sock.fileno() < 0:
        return 0
    import fcntl

    answer = fcntl.ioctl(sock.fileno(), request, bytes(4))
    return int(struct.unpack("=i", answer)[0])


# Wire taps: the bytes exchanged with the kernel, after fault injection.
#
# `core.Tap` observes messages; a wire tap sits at the socket, so it sees what a packet
# capture would see. Without one, a node calls its socket directly.

SendTo = Callable[[bytes, Address], int]
OnDatagram = Callable[[bytes, Any], None]


class WireTap(Protocol):
    """An observer of the bytes that nodes exchange with the kernel."""

    def sending(self, source: Address, sendto: SendTo) -> SendTo:
        """Return a wrapper of the socket's `sendto`."""
        ...

    def arriving(self, target: Address, take: OnDatagram) -> OnDatagram:
        """Return a wrapper of `take`, the handler of incoming datagrams."""
        ...

    def opened(
        self, source: Address, target: Address, at_ns: int, *, is_ours: bool
    ) -> None:
        """Observe a new stream from `source`, which was requested at `at_ns`.

        `is_ours` is true if the node at `source` reports it, not the one at `target`.
        """
        ...

    def wrote(self, source: Address, target: Address, data: bytes) -> None:
        """Observe bytes that a node wrote to a stream."""
        ...

    def read(self, source: Address, target: Address, data: bytes) -> None:
        """Observe bytes that the node at `target` read from a stream."""
        ...

    def ended(self, source: Address, target: Address, *, broken: bool) -> None:
        """Observe that the `source` end of a stream was closed or aborted."""
        ...
