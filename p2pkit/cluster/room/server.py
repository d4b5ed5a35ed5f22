"""A room's server, in the cluster's host process: it admits guests and drops them.

It changes no node. It tells the lecturer's process what has happened, as *news*, and
that process starts and ends the seats.
"""

from __future__ import annotations

import asyncio
import hmac
import os
import socket
import time
from collections import Counter, deque
from collections.abc import Coroutine
from contextlib import suppress
from functools import partial
from itertools import count
from typing import Any, NamedTuple

from p2pkit.cluster.backends.carrier import HONEST_KIND
from p2pkit.cluster.backends.population import Population
from p2pkit.cluster.room import admission, frames, tls
from p2pkit.cluster.room.connection import Connection, LimitExceeded
from p2pkit.cluster.room.seat import Student, seat_class
from p2pkit.cluster.room.values import Classes, dump_value, load_value
from p2pkit.core import (
    Address,
    ClusterError,
    Contact,
    Operation,
    P2PError,
    format_address,
)

MAX_STUDENTS = 150
MAX_UNSEATED = 128
"""Maximum connections without a seat. With the nodes' sockets and the students', these
stay below the 512 that an event loop can watch on Windows."""

ACCEPT_HZ = 100
"""Maximum new connections per second, since each costs a handshake."""

HELLO_TIMEOUT_S = 10.0
FAREWELL_S = 2.0
"""How long a dismissed guest has to read the reason."""

REJOIN_S = 1.0
"""Minimum time between two arrivals of one student."""

MAX_GUESSES = 10
GUESS_PERIOD_S = 60.0
"""Maximum wrong codes from one address in a period. A laptop detects a mistyped code
itself, so only a program that guesses can reach this limit."""


class Arrived(NamedTuple):
    """A student needs a node on her new connection."""

    name: str
    connection: int


class Left(NamedTuple):
    """A student's connection has ended."""

    name: str
    connection: int


class Requested(NamedTuple):
    """A student wants to call her node."""

    name: str
    connection: int
    request: int
    verb: str
    args: tuple[Any, ...]


News = Arrived | Left | Requested


class RoomServer:
    """Listens at an address; its public methods are commands from the lecturer."""

    def __init__(self, population: Population, listen: Address, classes: Classes):
        self._population = population
        self._protocol_class = population.kinds[HONEST_KIND].protocol_class
        self._classes = classes
        self._context, self._code = tls.server_context()
        self._listener = _listen(listen)
        self._is_locked = False
        self._students: dict[str, Student] = {}  # by name in lower case
        self._arrived_s: dict[str, float] = {}  # by the same key
        self._unseated: dict[asyncio.Task[None], str] = {}  # with the peer's host
        self._tasks: set[asyncio.Task[None]] = set()
        self._readers: dict[Connection, asyncio.Timeout] = {}
        self._guesses = Counter[str]()
        self._numbers = count(1)
        self._roster: dict[int, tuple[str, Contact]] = {}
        self._requests = Counter[int]()  # that have not ended, by connection
        self._news: deque[News] = deque()
        self._waiting: Operation[list[News]] | None = None
        self._start(self._accept_forever())
        self._start(self._beat_forever())

    # Commands.

    def describe(self) -> tuple[Address, str]:
        """Return the address and the code."""
        return self._listener.getsockname()[:2], tls.format_code(self._code)

    def take_news(self) -> Operation[list[News]]:
        """Return the news, as soon as there are any."""
        waiting = self._waiting = Operation("news")
        self._deliver_news()
        return waiting

    def prepare(self, name: str, connection: int) -> bool:
        """Have the next node of this name be a seat; False if she is gone again."""
        student = self._connected(name, connection)
        if student is not None and name not in self._population.proxies:
            self._population.forget(name)
            kind = seat_class(
                self._protocol_class, student, self._classes, self._contacts
            )
            self._population.proxies[name] = kind
        return student is not None

    def release(self, name: str, reason: str, former_name: str = "") -> None:
        """Dismiss a student and forget her; her node may get its former name back."""
        self._population.proxies.pop(name, None)
        self._population.forget(former_name)
        self._arrived_s.pop(name.casefold(), None)
        if (student := self._students.pop(name.casefold(), None)) is not None:
            self._dismiss(student.connection, reason)

    def is_connected(self, name: str) -> bool:
        """Return whether a student's laptop is connected."""
        return self._students[name.casefold()].connection.is_open

    def is_vacant(self, name: str) -> bool:
        """Return whether a student's node runs without a laptop behind it."""
        seat = self._students[name.casefold()].seat
        return seat is not None and seat._is_vacant

    def abandon(self, news: Left) -> None:
        """Forget a student who has left before she got a seat, unless she is back."""
        if self._is_latest(*news):
            self.release(news.name, "")

    def end_request(self, news: Requested, refusal: str = "") -> None:
        """Note that a requested call has ended, or tell her why it cannot be made."""
        if (student := self._connected(news.name, news.connection)) is not None:
            self._requests[news.connection] -= 1
            if refusal:
                student.connection.send(
                    frames.Input(frames.Declined(news.request, refusal))
                )

    def announce(self, roster: dict[int, tuple[str, Contact]]) -> None:
        """Let the guests know each node's name and contact, by its index."""
        changes = dict(roster.items() - self._roster.items())
        self._roster = roster
        if changes:
            changed = _roster_input(changes)
            for student in self._students.values():
                student.connection.send(changed)

    def lock(self, is_locked: bool) -> None:
        """Refuse newcomers, or admit them again."""
        self._is_locked = is_locked

    def dismiss_all(self) -> None:
        """Tell every guest that the room closes."""
        self._is_locked = True
        for student in self._students.values():
            self._dismiss(student.connection, frames.CLOSED)

    def _is_latest(self, name: str, connection: int) -> bool:
        student = self._students.get(name.casefold())
        return student is not None and student.connection.number == connection

    def _connected(self, name: str, connection: int) -> Student | None:
        if not self._is_latest(name, connection):
            return None
        student = self._students[name.casefold()]
        return student if student.connection.is_open else None

    def _contacts(self) -> list[Contact]:
        return [node.me for node in self._population.nodes.values()]

    def _post(self, news: News) -> None:
        self._news.append(news)
        self._deliver_news()

    def _deliver_news(self) -> None:
        if self._news and (waiting := self._waiting) is not None:
            news = list(self._news)
            self._news.clear()
            self._waiting = None
            waiting.finish(news)

    # Connections.

    def _start(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _accept_forever(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            with suppress(OSError):  # the peer is gone, or no descriptor is free
                sock, (host, *_) = await loop.sock_accept(self._listener)
                task = self._start(self._serve(sock, host))
                task.add_done_callback(lambda task: self._unseated.pop(task, None))
                self._add_unseated(task, host)
            await asyncio.sleep(1 / ACCEPT_HZ)

    def _add_unseated(self, task: asyncio.Task[None], host: str) -> None:
        """Note a connection; make room at the cost of the host that has the most."""
        if len(self._unseated) >= MAX_UNSEATED:
            [(busiest, _)] = Counter(self._unseated.values()).most_common(1)
            oldest = next(
                key for key, source in self._unseated.items() if source == busiest
            )
            del self._unseated[oldest]
            oldest.cancel()
        self._unseated[task] = host

    async def _serve(self, sock: socket.socket, host: str) -> None:
        """Run one connection, from its handshake until it is closed."""
        task = asyncio.current_task()
        assert task is not None
        loop = asyncio.get_running_loop()
        reader = asyncio.StreamReader()
        try:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            transport, protocol = await loop.connect_accepted_socket(
                lambda: asyncio.StreamReaderProtocol(reader),
                sock,
                ssl=self._context,
                ssl_handshake_timeout=HELLO_TIMEOUT_S,
            )
        except OSError:  # not a guest, so it could read no reason
            return
        writer = asyncio.StreamWriter(transport, protocol, reader, loop)
        connection = Connection(writer, next(self._numbers))
        try:
            await self._converse(reader, connection, task, host)
            self._add_unseated(task, host)
            # To close with unread data would reset the connection, and lose the reason.
            with suppress(OSError):
                async with asyncio.timeout(FAREWELL_S):
                    while not reader.at_eof():
                        await reader.read(1 << 16)
                        await asyncio.sleep(1 / ACCEPT_HZ)
        finally:
            transport.abort()

    async def _converse(
        self,
        reader: asyncio.StreamReader,
        connection: Connection,
        task: asyncio.Task[None],
        host: str,
    ) -> None:
        """Admit a guest and serve her, until she leaves or is dismissed."""
        student = None
        try:
            async with asyncio.timeout(HELLO_TIMEOUT_S) as limit:
                self._readers[connection] = limit
                decode = frames.decode_hello
                hello, _ = await frames.read_frame(
                    reader, decode, frames.MAX_HELLO_BYTES
                )
                student = await self._admit(hello, connection, host)
                self._unseated.pop(task, None)
                limit.reschedule(None)
                on_report = partial(_on_report, student)
                on_request = partial(self._on_request, student)
                await connection.serve(reader, on_report, on_request)
        except (OSError, EOFError):
            connection.dismiss("the connection has timed out")
        except P2PError as error:
            connection.dismiss(str(error))
        except Exception as error:  # noqa: BLE001  # a guest's data ends only her seat
            connection.dismiss(f"the room cannot read your laptop's data: {error}")
        finally:
            del self._readers[connection]
            self._requests.pop(connection.number, None)
        if student is not None and self._is_latest(student.name, connection.number):
            self._post(Left(student.name, connection.number))

    def _dismiss(
        self, connection: Connection, reason: str, *, is_expected: bool = False
    ) -> None:
        """Dismiss a guest from outside of the task that reads her connection."""
        if connection.is_open:
            connection.dismiss(reason, is_expected=is_expected)
            self._readers[connection].reschedule(0)

    async def _admit(
        self, hello: frames.Hello, connection: Connection, host: str
    ) -> Student:
        """Return the student who says hello; raise `ClusterError` with a refusal."""
        self._require_code(hello.code, host)
        admission.require_same_version(hello.version)
        admission.require_same_messages(self._protocol_class, hello.messages)
        name = admission.clean_name(hello.name)
        key = name.casefold()
        self._require_place(name, hello.token)
        while (wait_s := self._arrived_s.get(key, 0) + REJOIN_S - time.monotonic()) > 0:
            await asyncio.sleep(wait_s)
            self._require_place(name, hello.token)
        new = Student(name, hello.token, connection)
        student = self._students.setdefault(key, new)
        student.store_call(b"")
        if student is not new:
            reason = "you have joined again, so this is no longer your node"
            self._dismiss(student.connection, reason, is_expected=True)
            student.connection = connection
        self._arrived_s[key] = time.monotonic()
        self._post(Arrived(student.name, connection.number))
        connection.send(_roster_input(self._roster))
        return student

    def _require_code(self, code: str, host: str) -> None:
        if self._guesses[host] >= MAX_GUESSES:
            reason = "too many wrong codes came from your address: wait for a minute"
            raise ClusterError(reason)
        if not hmac.compare_digest(code.encode(), self._code.encode()):
            self._guesses[host] += 1
            reason = "that is not this room's code: copy it from the projector"
            raise ClusterError(reason)

    def _require_place(self, name: str, token: bytes) -> None:
        if (owner := self._students.get(name.casefold())) is not None:
            if hmac.compare_digest(owner.token, token):
                return
            reason = (
                f"the name {owner.name} is taken: choose another, or ask the lecturer "
                "to remove it if it was yours on another laptop"
            )
        elif self._is_locked:
            reason = "the room is closed to newcomers: ask the lecturer to unlock it"
        elif len(self._students) >= MAX_STUDENTS:
            reason = f"the room is full: it takes at most {MAX_STUDENTS} students"
        else:
            return
        raise ClusterError(reason)

    def _on_request(self, student: Student, request: frames.Request) -> None:
        number = student.connection.number
        self._requests[number] += 1
        if self._requests[number] > frames.MAX_CALLS:
            reason = f"more than {frames.MAX_CALLS} of your calls have not ended"
            raise LimitExceeded(reason)
        student.store_call(request.arguments)
        args = load_value(request.arguments, self._classes)
        args = args if isinstance(args, tuple) else (args,)
        self._post(Requested(student.name, number, request.request, request.verb, args))

    async def _beat_forever(self) -> None:
        beats_per_period = round(GUESS_PERIOD_S / frames.HEARTBEAT_S)
        for beat in count(1):
            await asyncio.sleep(frames.HEARTBEAT_S)
            if beat % beats_per_period == 0:
                self._guesses.clear()
            for student in self._students.values():
                if student.connection.is_open:
                    self._beat(student.connection)
                elif self.is_vacant(student.name):  # as after a restart by churn
                    self._post(Left(student.name, student.connection.number))

    def _beat(self, connection: Connection) -> None:
        try:
            connection.beat()
        except LimitExceeded as error:
            self._dismiss(connection, str(error))


def _roster_input(nodes: dict[int, tuple[str, Contact]]) -> frames.Input:
    return frames.Input(frames.Roster(dump_value(nodes, frames.MAX_FRAME_BYTES // 2)))


def _on_report(student: Student, report: frames.Report) -> None:
    if student.seat is not None and not student.seat._is_vacant:
        student.seat._on_report(report)


def _listen(address: Address) -> socket.socket:
    family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
    try:
        listener = socket.create_server(address, family=family, backlog=256)
    except OSError as error:
        cause = os.strerror(error.errno) if error.errno else error
        reason = (
            f"cannot open a room at {format_address(address)}: {cause}; give an "
            "address that this machine has, and close any earlier room at that port"
        )
        raise ClusterError(reason) from None
    listener.setblocking(False)
    return listener
