"""Simulated sockets, which ``socket.socket()`` returns inside a node.

They behave as non-blocking IPv4 sockets do on Linux, so asyncio's own transports run on
them. ``tcp.py`` has the stream socket.

Unlike on Linux, a port has one socket, a datagram to a closed port of a live node
causes no error, and a system call on ``fileno()`` fails. A socket bound to 127.0.0.1 is
reachable from other nodes.
"""

import errno
import os
import socket
import sys
from collections import deque
from operator import index
from typing import Any, NoReturn

from p2pkit.aio.escapes import USE_ASYNCIO_HINT, calling_line, refuse, running
from p2pkit.aio.wire import Datagram
from p2pkit.core import Address
from p2pkit.core.driver import MAX_DATAGRAM_BYTES

LOCALHOST = "127.0.0.1"
ANY_HOST = "0.0.0.0"

MAX_UNREAD_DATAGRAMS = 1024
"""Maximum datagrams in the receive buffer of a socket; further ones are dropped."""

WINDOW_BYTES = 256 * 1024
"""Maximum unacknowledged bytes of a stream, and the size of its buffers."""

_BUFFER_SIZES = {socket.SO_SNDBUF: WINDOW_BYTES, socket.SO_RCVBUF: WINDOW_BYTES}


def os_error(number: int, detail: str = "") -> OSError:
    """Return the subclass of `OSError` that the system raises for an error number."""
    return OSError(number, os.strerror(number) + (detail and f": {detail}"))


def require_address(address: Any) -> tuple[Any, int]:
    """Return a host and a port number, or raise what a real socket raises."""
    is_pair = isinstance(address, tuple) and len(address) == 2
    if not is_pair or not isinstance(address[0], (str, bytes)):
        reason = f"AF_INET address must be a tuple (host, port), not {address!r}"
        raise TypeError(reason)
    if not 0 <= (port := index(address[1])) <= 0xFFFF:
        reason = f"port must be 0-65535, not {port}"
        raise OverflowError(reason)
    return address[0], port


class SimSocket(socket.socket):
    """Base class of the datagram and stream sockets; opens no real descriptor."""

    family: Any = socket.AF_INET
    type: Any
    proto: Any
    _closed = False  # read by the base class; closing twice does nothing

    def __init__(
        self, family: int = -1, type: int = -1, proto: int = -1, fileno: Any = None
    ) -> None:
        assert running.loop is not None
        flags = getattr(socket, "SOCK_NONBLOCK", 0), getattr(socket, "SOCK_CLOEXEC", 0)
        is_own_type = type == -1 or type & ~sum(flags) == self.type
        is_ip = family in (-1, socket.AF_INET, socket.AF_INET6)
        if fileno is not None or not (is_own_type and is_ip):
            refuse("a real socket", "a simulated node has only TCP and UDP")
        self.host = running.loop.host
        self.local: Address = ANY_HOST, 0
        self.peer: Address | None = None
        self.handles: list[Any] = [None, None]  # the loop's reader and writer
        self.error = 0
        self.options: dict[tuple[int, int], Any] = {}
        self._is_ipv6 = family == socket.AF_INET6
        self._timeout_s = 0.0 if type != -1 and type & flags[0] else None
        self._fd = next(self.host.descriptors)
        self.host.sockets[self._fd] = self
        caller = sys._getframe(2).f_globals.get("__name__", "")
        if self._timeout_s is None and not caller.startswith(("asyncio", "p2pkit.aio")):
            self.host.blocking[self] = calling_line()

    def __repr__(self) -> str:
        return f"<simulated {type(self).__name__} at {self.local}, peer {self.peer}>"

    def is_readable(self) -> bool:
        """Return whether a read, or an accept, would not block."""
        raise NotImplementedError

    def is_writable(self) -> bool:
        """Return whether a write would not block."""
        return True

    def is_down(self) -> bool:
        """Return whether it is a stream that can neither send nor receive any more."""
        return False

    def is_ready(self, way: int) -> bool:
        """Return whether a read (0) or a write (1) would succeed or fail at once."""
        return bool(self.error) or (self.is_writable() if way else self.is_readable())

    def poll(self, ready: deque[Any]) -> bool:
        """Queue the loop's callbacks whose condition holds; return whether any does."""
        (reader, writer) = self.handles
        before = len(ready)
        if reader is not None and (self.error or self.is_readable()):
            ready.append(reader)
        if writer is not None and (self.error or self.is_writable()):
            ready.append(writer)
        return len(ready) > before

    def set_error(self, number: int) -> None:
        """Make the next call fail with this error."""
        self.error = number
        if any(self.handles):
            self.host.loop.woken[self] = None

    def check(self, size: int = 0, *, keeps_error: bool = False) -> None:
        """Raise any error that prevents this socket from sending or receiving."""
        if size < 0:
            reason = "negative buffersize in recv"
            raise ValueError(reason)
        if self._timeout_s != 0:
            refuse("a blocking socket", USE_ASYNCIO_HINT)
        self.require_open()
        if self.error and not keeps_error:
            number, self.error = self.error, 0
            raise os_error(number)

    def require_open(self) -> None:
        """Raise the error of a closed socket."""
        if self._fd not in self.host.sockets:
            raise os_error(errno.EBADF)

    def address_of(self, address: Any) -> Address:
        """Return the address of a peer, and bind this socket if it has no port yet."""
        self._require_ipv4()
        destination = self.host.destination(address)
        if not self.local[1]:
            self.local = ANY_HOST, self.host.bind(self, 0)
        return destination

    def set_peer(self, peer: Address) -> None:
        """Connect to `peer`, from the interface that reaches it."""
        self.peer = peer
        self.local = LOCALHOST if peer[0] == LOCALHOST else self.host.ip, self.local[1]

    def _require_ipv4(self) -> None:
        self.require_open()
        if self._is_ipv6:
            raise os_error(errno.EAFNOSUPPORT, "a simulated node has only IPv4")

    # The interface of `socket.socket`

    def bind(self, address: Any, /) -> None:
        self._require_ipv4()
        name, port = require_address(address)
        host = self.host
        ip = self.host.resolve(name)
        if self.local[1]:
            raise os_error(errno.EINVAL, "the socket is already bound")
        if ip not in (ANY_HOST, LOCALHOST, host.ip):
            raise os_error(errno.EADDRNOTAVAIL, f"this node's address is {host.ip}")
        self.local = ip, host.bind(self, port)

    def close(self) -> None:
        host = self.host
        if host.sockets.pop(self._fd, None) is not None:
            host.blocking.pop(self, None)
            host.loop.release_transport(self._fd)
            if host.bound_ports.get((self.type, self.local[1])) is self:
                del host.bound_ports[self.type, self.local[1]]
            for handle in filter(None, self.handles):
                handle.cancel()
            self.handles = [None, None]

    def connect_ex(self, address: Any, /) -> int:
        try:
            self.connect(address)
        except OSError as error:
            return error.errno or errno.EINVAL
        return 0

    def fileno(self) -> int:
        return self._fd if self._fd in self.host.sockets else -1

    def getsockname(self) -> Address:
        self.require_open()
        return self.local

    def getpeername(self) -> Address:
        self.require_open()
        if self.peer is None:
            raise os_error(errno.ENOTCONN)
        return self.peer

    def settimeout(self, value: float | None, /) -> None:
        self._timeout_s = value
        if value == 0:
            self.host.blocking.pop(self, None)

    def gettimeout(self) -> float | None:
        return self._timeout_s

    def setblocking(self, flag: bool, /) -> None:
        self.settimeout(None if flag else 0.0)

    def getblocking(self) -> bool:
        return self._timeout_s != 0

    def setsockopt(self, level: int, option: int, value: Any, *_: Any) -> None:
        self.require_open()
        if (level, option) == (socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP):
            refuse("multicast", "send to each of the node's peers")
        self.options[level, option] = value

    def getsockopt(self, level: int, option: int, size: int = 0) -> Any:
        if (level, option) == (socket.SOL_SOCKET, socket.SO_ERROR):
            number, self.error = self.error, 0
            return number
        usual = {socket.SO_TYPE: self.type} | _BUFFER_SIZES
        value = usual.get(option, 0) if level == socket.SOL_SOCKET else 0
        return self.options.get((level, option), bytes(size) if size else value)

    def set_inheritable(self, inheritable: bool) -> None:
        """Do nothing: a node starts no process."""

    def recv_into(self, buffer: Any, nbytes: int = 0, flags: int = 0) -> int:
        with memoryview(buffer) as whole, whole.cast("B") as view:
            data = self.recv(nbytes or len(view), flags)
            view[: len(data)] = data
        return len(data)

    def sendmsg(
        self, buffers: Any, ancdata: Any = (), flags: int = 0, address: Any = None, /
    ) -> int:
        data = b"".join(buffers)
        return self.send(data) if address is None else self.sendto(data, address)

    def sendall(self, data: Any, flags: int = 0, /) -> None:
        if self.send(data) < len(data):
            raise os_error(errno.EAGAIN)

    def _unsupported(self, *_: Any, **__: Any) -> NoReturn:
        refuse("this method of a socket", USE_ASYNCIO_HINT)

    detach = dup = makefile = recvmsg = recvmsg_into = sendfile = _unsupported


class UdpSocket(SimSocket):
    """A datagram socket."""

    type = socket.SOCK_DGRAM
    proto = socket.IPPROTO_UDP

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._inbox: deque[tuple[bytes, Address]] = deque()

    def receive(self, sender: Address, data: bytes) -> None:
        """Queue a datagram that has arrived."""
        if self.peer in (None, sender) and len(self._inbox) < MAX_UNREAD_DATAGRAMS:
            self._inbox.append((data, sender))
            self.host.loop.woken[self] = None

    def is_readable(self) -> bool:
        return bool(self._inbox)

    def connect(self, address: Any, /) -> None:
        self.set_peer(self.address_of(address))

    def sendto(self, data: Any, *rest: Any) -> int:
        self.check()
        host = self.host
        (ip, port) = self.address_of(rest[-1])
        data = data if type(data) is bytes else bytes(memoryview(data))
        if len(data) > MAX_DATAGRAM_BYTES:
            raise os_error(errno.EMSGSIZE)
        if not port:
            raise os_error(errno.EINVAL)
        own = host.port
        source = self.local[1]
        ports = 0 if source == own else source, 0 if port == own else port
        host.send(ip, host.codec.kind(Datagram, data)(*ports, data))
        return len(data)

    def send(self, data: Any, flags: int = 0, /) -> int:
        self.check()
        if self.peer is None:
            raise os_error(errno.EDESTADDRREQ)
        return self.sendto(data, self.peer)

    def recvfrom(self, size: int, flags: int = 0, /) -> tuple[bytes, Address]:
        self.check(size)
        if not self._inbox:
            raise os_error(errno.EAGAIN)
        is_peek = flags and flags & socket.MSG_PEEK
        data, sender = self._inbox[0] if is_peek else self._inbox.popleft()
        return data[:size], sender

    def recv(self, size: int, flags: int = 0, /) -> bytes:
        return self.recvfrom(size, flags)[0]

    def recvfrom_into(self, buffer: Any, nbytes: int = 0, flags: int = 0) -> Any:
        sender = self._inbox[0][1] if self._inbox else None
        return self.recv_into(buffer, nbytes, flags), sender
