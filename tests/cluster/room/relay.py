"""A link between a laptop and a room on loopback, which a test can break."""

import socket
import threading
from contextlib import suppress

from p2pkit.core import format_address, parse_address


class Relay:
    """Forwards connections from its `address` to a room."""

    def __init__(self, room):
        self.target = room.address
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = format_address(self._listener.getsockname())
        self._lock = threading.Lock()
        self._is_up = True
        self._is_closed = False
        self._sockets = []
        self._threads = []
        self._accepting = self._start(self._accept)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._is_closed = True
        socket.create_connection(parse_address(self.address)).close()
        self._accepting.join()
        self.cut()
        for thread in self._threads:
            thread.join()
        for sock in self._listener, *self._sockets:
            sock.close()

    def cut(self):
        """End all connections, and close new ones until `mend`."""
        with self._lock:
            self._is_up = False
            for sock in self._sockets:
                with suppress(OSError):
                    sock.shutdown(socket.SHUT_RDWR)

    def mend(self):
        self._is_up = True

    def _start(self, work, *args):
        thread = threading.Thread(target=work, args=args, daemon=True)
        self._threads.append(thread)
        thread.start()
        return thread

    def _accept(self):
        while not self._is_closed:
            near, _ = self._listener.accept()
            with self._lock:
                far = None
                if self._is_up and not self._is_closed:
                    with suppress(OSError):
                        far = socket.create_connection(parse_address(self.target))
                if far is None:
                    near.close()
                    continue
                self._sockets += near, far
                self._start(_pump, near, far)
                self._start(_pump, far, near)


def _pump(source, target):
    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    with suppress(OSError):
        while data := source.recv(1 << 16):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)
