"""Rooms with guests in the test's own process, and a guest that writes raw frames."""

import socket
import sys
import time
from contextlib import ExitStack, contextmanager

import msgspec

from p2pkit import Guest, Room, __version__
from p2pkit.cluster.room import admission, frames, server, tls
from p2pkit.core import parse_address

NAMES = "Ada", "Ben", "Cleo", "Dev", "Eli", "Fay", "Gus", "Hana"
LIMIT_S = 30


class Hall:
    def __init__(self, room, stack):
        self.room = room
        self._stack = stack

    def join(self, name, kind=None):
        room = self.room
        guest = Guest(room.address, room.code, name, kind or room.protocol_class)
        return self._stack.enter_context(guest)

    def fill(self, *kinds):
        guests = list(map(self.join, NAMES, kinds))
        for guest in guests:
            guest.inspect()  # after this round trip, it knows the others' names
        return guests

    def raw(self, name="Raw", **changes):
        return self._stack.enter_context(RawGuest(self.room, name, **changes))

    def until(self, condition):
        self.room.wait_until(lambda _: condition(), timeout_s=LIMIT_S)

    def set_in_server(self, module, name, value):
        """Set a constant in the process that runs the room's server."""
        arguments = module.__name__, name, value
        node = self.room[-1].name
        self.room.run.hosts.request(0, "apply", node, _set_constant, arguments)

    def allow_quick_returns(self):
        """Shorten the time that must pass between two arrivals of one student."""
        self.set_in_server(server, "REJOIN_S", 0.1)


def _set_constant(_protocol, module, name, value):
    setattr(sys.modules[module], name, value)


@contextmanager
def hall_of(kind, nodes=None, **options):
    with ExitStack() as stack:
        room = Room(kind, nodes, seed=7, progress="none", **options)
        yield Hall(stack.enter_context(room), stack)


def connect(room):
    sock = socket.create_connection(parse_address(room.address), timeout=LIMIT_S)
    return tls.client_context().wrap_socket(sock)


class RawGuest:
    """A connection that has said hello, and otherwise does as the test says."""

    def __init__(self, room, name, **changes):
        self.sock = connect(room)
        self._file = self.sock.makefile("rb")
        messages = admission.messages_of(room.protocol_class)
        code = tls.parse_code(room.code)
        hello = frames.Hello(code, __version__, name, b"token", messages)
        self.send(msgspec.structs.replace(hello, **changes))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._file.close()
        self.sock.close()

    def send(self, frame):
        self.sock.sendall(frames.pack(frame))

    def read(self):
        size = int.from_bytes(self._file.read(4))
        return frames.decode_from_room(self._file.read(size))

    def take_seat(self):
        """Answer inputs until the node's bootstrap; return that call unanswered."""
        while not isinstance(task := self.read().task, frames.Call):
            self.send(frames.Answer())
        return task

    def reason(self):
        """Return why the room dismisses it, without answering any input."""
        deadline_s = time.monotonic() + LIMIT_S
        while not isinstance(frame := self.read(), frames.Dismissed):
            assert time.monotonic() < deadline_s
        return frame.reason
