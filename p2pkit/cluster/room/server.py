"""A room's server, in the cluster's host process: it admits guests and drops them.

It changes no node. It tells the lecturer's process what has happened, as *news*, and
that process starts and ends the seats.
"""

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
from typing import Any

from p2pkit.cluster.backends.carrier import HONEST_KIND
from p2pkit.cluster.backends.population import Population
from p2pkit.cluster.control.calls import READ_ONLY_METHODS
from p2pkit.cluster.room import admission, frames, tls
from p2pkit.cluster.room.connection import Connection, GuestSilent, LimitExceeded
from p2pkit.cluster.room.handover import Handover, handover_of
from p2pkit.cluster.room.news import Arrived, Back, Left, News, Requested, Resigned
from p2pkit.cluster.room.seat import seat_class
from p2pkit.cluster.room.student import Student
from p2pkit.cluster.room.values import Classes, dump_value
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

LOCKED = "the room is closed to newcomers: ask the lecturer to unlock it"

REFRESH_S = 1.0
"""How long a snapshot waits for current reports, so that no laptop can hold it up."""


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

    def read_handover(self, name: str, saved: bytes | None) -> Handover | None:
        """Return what a free seat had stored when it ended."""
        return handover_of(self._population.nodes[name].protocol, saved)

    def hand_over(self, name: str, data: bytes) -> None:
        """Have a student's next node begin with this serialized `Handover`."""
        self._students[name.casefold()].handover = data

    def release(
        self, name: str, reason: str, former_name: str = "", is_expected: bool = False
    ) -> None:
        """Dismiss a student and forget her; her node may get its former name back."""
        self._population.proxies.pop(name, None)
        self._population.forget(former_name)
        self._arrived_s.pop(name.casefold(), None)
        if (student := self._students.pop(name.casefold(), None)) is not None:
            self._dismiss(student.connection, reason, is_expected=is_expected)

    def is_latest(self, name: str, connection: int) -> bool:
        """Return whether a student has had no connection after this one."""
        student = self._students.get(name.casefold())
        return student is not None and student.connection.number == connection

    def needs_seat(self, news: Back) -> bool:
        """Return whether a student is still back, and has no seat on her connection."""
        student = self._connected(*news)
        if student is None or student.seat is None:
            return False
        return student.seat._connection is not student.connection

    def prepare_resume(self, name: str) -> None:
        """Have a student's next seat go on with the node that her laptop has."""
        self._students[name.casefold()].is_resuming = True

    def halt(self, name: str) -> None:
        """Tell a student that her node has ended while she was away."""
        self._students[name.casefold()].connection.send(frames.Input(frames.Halt()))

    def refresh(self, name: str | None) -> Operation[None]:
        """Have one student's laptop, or every one, report all that has changed."""
        refreshed: Operation[None] = Operation("refresh")
        pending = {
            student.seat._refresh()
            for student in self._students.values()
            if name in (None, student.name)
            and student.seat is not None
            and student.seat._connection.is_open
        }

        def on_answer(operation: Operation[None]) -> None:
            pending.discard(operation)
            if not pending:
                refreshed.finish(None)

        for operation in list(pending):
            operation.then(on_answer)
        wait_s = REFRESH_S if pending else 0
        asyncio.get_running_loop().call_later(wait_s, refreshed.finish, None)
        return refreshed

    def absence(self, name: str) -> str:
        """Return why a student's laptop is not connected; empty if it is."""
        connection = self._students[name.casefold()].connection
        return "" if connection.is_open else connection.absence

    def why_vacant(self, name: str) -> str:
        """Return why a student's node runs without a laptop behind it, if it does."""
        seat = self._students[name.casefold()].seat
        is_vacant = seat is not None and seat._is_vacant
        return str(seat._connection.absence) if is_vacant else ""

    def abandon(self, news: Left) -> None:
        """Forget a student who has left before she got a seat, unless she is back."""
        if self.is_latest(*news):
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

    def _connected(self, name: str, connection: int) -> Student | None:
        if not self.is_latest(name, connection):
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
            if connection.is_open:
                self._post(Resigned(student.name, connection.number))
                connection.dismiss("you have given up your seat", is_expected=True)
        except OSError, EOFError:
            if student is None:
                connection.dismiss("the connection has timed out")
            else:
                connection.suspend("the connection has timed out")
        except P2PError as error:
            connection.dismiss(str(error), absence="dropped")
        except Exception as error:  # noqa: BLE001  # a guest's data ends only her seat
            reason = f"the room cannot read your laptop's data: {error}"
            connection.dismiss(reason, absence="dropped")
        finally:
            del self._readers[connection]
            self._requests.pop(connection.number, None)
        if student is not None and self.is_latest(student.name, connection.number):
            self._post(Left(student.name, connection.number))

    def _dismiss(
        self,
        connection: Connection,
        reason: str,
        *,
        is_expected: bool = False,
        absence: str = "away",
    ) -> None:
        """Dismiss a guest from outside of the task that reads her connection."""
        if connection.is_open:
            connection.dismiss(reason, is_expected=is_expected, absence=absence)
            self._readers[connection].reschedule(0)

    def _suspend(self, connection: Connection, reason: str) -> None:
        """End a connection as `_dismiss` does, but not its session."""
        if connection.is_open:
            connection.suspend(reason)
            self._readers[connection].reschedule(0)

    async def _admit(
        self, hello: frames.Hello, connection: Connection, host: str
    ) -> Student:
        """Return the student who says hello; raise `ClusterError` with a refusal."""
        self._require_code(hello, host)
        admission.require_same_version(hello.version)
        admission.require_same_messages(self._protocol_class, hello.messages)
        name = admission.clean_name(hello.name)
        self._require_place(name, hello)
        while (wait_s := self._time_to_turn(name, hello)) > 0:
            await asyncio.sleep(wait_s)
            self._require_place(name, hello)
        if hello.is_back:
            student = self._readmit(name, connection)
        else:
            student = self._begin_session(name, hello, connection)
        self._arrived_s[name.casefold()] = time.monotonic()
        connection.send(_roster_input(self._roster))
        return student

    def _readmit(self, name: str, connection: Connection) -> Student:
        student = self._students[name.casefold()]
        self._suspend(student.connection, "you have connected again")
        student.connection = connection
        self._post(Back(student.name, connection.number))
        return student

    def _begin_session(
        self, name: str, hello: frames.Hello, connection: Connection
    ) -> Student:
        replaced = self._owner_of(hello.replaces, hello.token)
        student = self._students.get(name.casefold())
        if student is None:
            student = self._students[name.casefold()] = Student(name, hello, connection)
            if replaced is not None:
                student.usage = replaced.usage
        else:
            student.count_call(b"")
            self._evict(student, hello, connection)
            student.hello = hello
            student.connection = connection
        old_name = "" if replaced is None or replaced is student else replaced.name
        self._post(Arrived(student.name, connection.number, old_name))
        return student

    def _evict(self, student: Student, hello: frames.Hello, new: Connection) -> None:
        """End a student's earlier session; warn both if they may be two people."""
        earlier = student.hello
        is_rerun = bool(hello.replaces) and hello.replaces == earlier.session
        is_elsewhere = student.connection.is_open and hello.process != earlier.process
        if is_rerun or (hello.name == earlier.name and not is_elsewhere):
            reason = "you have joined again, so this is no longer your node"
            self._dismiss(student.connection, reason, is_expected=True)
            return
        name = admission.clean_name(hello.name)
        reason = (
            f"this account has joined again as {name}, and that guest has your seat: "
            "if it was not you, join under another name"
        )
        self._dismiss(student.connection, reason)
        new.notify(
            f"you have taken the seat of {student.name}, another guest of this "
            "account: if that was not you, one of you must choose another name"
        )

    def _owner_of(self, session: bytes, token: bytes) -> Student | None:
        """Return the student who has this session on the laptop with this token."""
        for student in self._students.values() if session else ():
            is_hers = hmac.compare_digest(student.hello.session, session)
            if is_hers and hmac.compare_digest(student.hello.token, token):
                return student
        return None

    def _require_code(self, hello: frames.Hello, host: str) -> None:
        if self._guesses[host] >= MAX_GUESSES and not self._is_known(hello.token):
            reason = "too many wrong codes came from your address: wait for a minute"
            raise ClusterError(reason)
        if not hmac.compare_digest(hello.code.encode(), self._code.encode()):
            self._guesses[host] += 1
            reason = "that is not this room's code: copy it from the projector"
            raise ClusterError(reason)

    def _is_known(self, token: bytes) -> bool:
        tokens = (student.hello.token for student in self._students.values())
        return any(hmac.compare_digest(known, token) for known in tokens)

    def _require_place(self, name: str, hello: frames.Hello) -> None:
        owner = self._students.get(name.casefold())
        if hello.is_back:
            self._require_session(owner, hello)
        elif owner is None:
            self._require_new_place(name, self._owner_of(hello.replaces, hello.token))
        elif not hmac.compare_digest(owner.hello.token, hello.token):
            reason = (
                f"the name {owner.name} is taken: choose another, or ask the lecturer "
                "to remove it if it was yours on another laptop"
            )
            raise ClusterError(reason)

    def _time_to_turn(self, name: str, hello: frames.Hello) -> float:
        """Return how long a student must wait to arrive again, under any name."""
        latest_s = self._arrived_s.get(name.casefold(), 0.0)
        if (replaced := self._owner_of(hello.replaces, hello.token)) is not None:
            latest_s = max(latest_s, self._arrived_s[replaced.name.casefold()])
        return latest_s + REJOIN_S - time.monotonic()

    def _require_session(self, owner: Student | None, hello: frames.Hello) -> None:
        if owner is None:
            reason = "the lecturer has removed you from the room while you were away"
        elif owner is not self._owner_of(hello.session, hello.token):
            reason = f"another guest has joined as {owner.name} while you were away"
        elif owner.connection.dismissal:
            reason = owner.connection.dismissal
        else:
            return
        raise ClusterError(reason)

    def _require_new_place(self, name: str, replaced: Student | None) -> None:
        others = [other for other in self._students.values() if other is not replaced]
        alike = [other for other in others if admission.look_alike(name, other.name)]
        if alike:
            reason = f"the name {name} looks like {alike[0].name}: choose another"
        elif self._is_locked and replaced is None:
            reason = LOCKED
        elif len(others) >= MAX_STUDENTS:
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
        student.count_call(request.arguments)
        args: tuple[Any, ...] = ()
        if request.verb not in READ_ONLY_METHODS:
            shown = student.load_shown(request.arguments, self._classes)
            args = shown if isinstance(shown, tuple) else (shown,)
        call = request.request, request.verb, args, student.usage.has_omissions
        self._post(Requested(student.name, number, *call))

    async def _beat_forever(self) -> None:
        beats_per_period = round(GUESS_PERIOD_S / frames.HEARTBEAT_S)
        for beat in count(1):
            await asyncio.sleep(frames.HEARTBEAT_S)
            if beat % beats_per_period == 0:
                self._guesses.clear()
            for student in self._students.values():
                if student.connection.is_open:
                    self._beat(student)
                elif self.why_vacant(student.name):  # as after a restart by churn
                    self._post(Left(student.name, student.connection.number))

    def _beat(self, student: Student) -> None:
        connection = student.connection
        try:
            connection.beat()
        except GuestSilent as error:
            if connection.is_busy:
                self._dismiss(connection, str(error), absence="stuck")
            elif student.hello.session:
                self._suspend(connection, str(error))
            else:
                self._dismiss(connection, str(error))
        except LimitExceeded as error:
            self._dismiss(connection, str(error), absence="dropped")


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
