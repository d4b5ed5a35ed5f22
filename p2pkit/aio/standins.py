"""Stand-ins for clocks, randomness, name lookups, sockets and blocking calls.

They are installed for as long as a process has a live `AsyncioNode`. Each calls the
original, except while a node's code is running in the calling thread.

Out of their reach are C libraries (so the bytes of TLS vary), a clock that a compiled
library has stored (msgspec's ``default_factory=time.time``), process ids, the times of
files, and the order of a set of arbitrary objects that hash by address.
"""

import asyncio
import datetime
import gc
import logging
import os
import random
import select
import selectors
import signal
import socket
import sys
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial, wraps
from pkgutil import resolve_name
from types import BuiltinFunctionType, MethodType, ModuleType
from typing import TYPE_CHECKING, Any
from weakref import WeakSet

from p2pkit.aio import patches
from p2pkit.aio.escapes import (
    SIGNAL_REFUSAL,
    THREAD_REFUSAL,
    audit,
    audited,
    escape_error,
    program_loop,
    refuse,
    running,
)
from p2pkit.aio.polling import Poll, select_now
from p2pkit.aio.sockets import UdpSocket
from p2pkit.aio.tcp import TcpSocket

if TYPE_CHECKING:
    from p2pkit.aio.loop import NodeLoop

MAX_EOF_READS = 1000
"""Maximum reads of a stream at EOF while the clock does not advance."""

Fake = Callable[..., Any]
"""A fake function: takes the running node's loop, then the original's arguments."""


class StandIn:
    """Replaces a function. Like a built-in one, it does not bind as a method."""

    __slots__ = ("__dict__", "__wrapped__", "_fake")

    def __init__(self, real: Callable[..., Any], fake: Fake) -> None:
        self.__wrapped__ = real
        self._fake = fake
        self.__name__ = self.__qualname__ = getattr(real, "__name__", "mock")
        self.__module__ = real.__module__ or "random"  # random's methods have none
        self.__doc__ = real.__doc__

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        """Call the fake inside a node, and the original elsewhere."""
        loop = running.loop
        if loop is None:
            return self.__wrapped__(*args, **kwargs)
        return self._fake(loop, *args, **kwargs)

    def __reduce__(self) -> tuple[Any, ...]:  # by name, as the original
        return resolve_name, (f"{self.__module__}:{self.__name__}",)

    def __repr__(self) -> str:
        return f"<stand-in for {self.__wrapped__!r}>"


class ProgramStandIn(StandIn):
    """A stand-in that uses the original for imports, logging and debuggers."""

    __slots__ = ()

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        """Call the fake for a node's program, and the original elsewhere."""
        loop = running.loop and program_loop()
        if loop is None:
            return self.__wrapped__(*args, **kwargs)
        return self._fake(loop, *args, **kwargs)


_OTHER_LOOP = "another event loop", "use asyncio.get_running_loop() in start()"
_SELECTOR = "a selector", "use asyncio.get_running_loop().add_reader"
_THREAD_WAIT = "waiting for a thread", "use asyncio's Event, Queue or Future"


class _Installation:
    """Installs the stand-ins for the first live node, and removes them with the last.

    The search for the originals reads the whole heap, and takes as long as many seeds.
    Its patches are thus reused, until something may have stored an original anew.
    """

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._users = WeakSet[Any]()
        self._patches: list[patches.Patch] = []
        self._watched: list[Any] = []  # a new holder raises one's reference count
        self._references: list[int] = []
        self._execs = self._modules = 0
        self._is_installed = False
        self._log_filter = partial(_is_new_line, set())

    def acquire(self, user: object) -> None:
        """Keep the stand-ins installed until `user` is released."""
        with self._lock:
            self._users.add(user)
            if self._is_installed:
                return
            if not self._patches:
                sys.addaudithook(audit)  # which Python cannot remove
            if self._is_outdated():
                self._search()
            self._references = list(map(sys.getrefcount, self._watched))
            self._is_installed = True
            self._modules = len(sys.modules)
            for patch in self._patches:
                patch.put(patch.new)
            if logging.lastResort is not None:
                logging.lastResort.addFilter(self._log_filter)

    def release(self, user: object) -> None:
        """Restore the originals, unless another user needs the stand-ins."""
        with self._lock:
            self._users.discard(user)
            if self._users or not self._is_installed:
                return
            self._is_installed = False
            self._execs = audited["exec"]
            for patch in self._patches:
                if patch.get() is patch.new:
                    patch.put(patch.old)
            if logging.lastResort is not None:
                logging.lastResort.removeFilter(self._log_filter)
            if len(sys.modules) != self._modules:  # they may have imported stand-ins
                self._execs = -1
                _restore_globals()

    def _is_outdated(self) -> bool:
        references = map(sys.getrefcount, self._watched)
        return (
            not self._patches
            or self._execs != audited["exec"]
            or any(map(int.__gt__, references, self._references))
            or any(patch.get() is not patch.old for patch in self._patches)
        )

    def _search(self) -> None:
        self._patches = []
        stand_ins = [StandIn(*pair) for pair in _clock_fakes()]
        stand_ins += [
            ProgramStandIn(*pair) for pair in (*_random_fakes(), *_system_fakes())
        ]
        originals = [stand_in.__wrapped__ for stand_in in stand_ins]
        new: dict[int, Any] = {
            id(stand_in.__wrapped__): stand_in for stand_in in stand_ins
        }
        closures = (
            getattr(stand_in._fake, "__closure__", None) or () for stand_in in stand_ins
        )
        kept = {id(cell) for closure in closures for cell in closure}
        kind = datetime.datetime
        methods = {"now": now, "utcnow": utcnow}
        was_frozen = gc.get_freeze_count()  # frozen objects are hidden from the search
        gc.unfreeze()
        bound = [  # each `datetime.now` that a program has stored is a separate object
            referrer
            for referrer in gc.get_referrers(kind)
            if type(referrer) is BuiltinFunctionType and referrer.__name__ in methods
        ]
        new |= {
            id(method): MethodType(methods[method.__name__], kind) for method in bound
        }
        holder_patches = list(patches.of_holders([*bound, *originals], new, kept))
        if was_frozen:
            gc.freeze()
        self._patches = [*holder_patches, *_datetime_patches(), *_class_patches()]
        self._watched = [kind, *originals]


def _restore_globals() -> None:
    for module in list(sys.modules.values()):
        if issubclass(type(module), ModuleType):
            names = object.__getattribute__(module, "__dict__")  # loads no lazy module
            for name, value in list(names.items()):
                if type(value) in (StandIn, ProgramStandIn):
                    names[name] = value.__wrapped__


def _clock_fakes() -> Iterator[tuple[Any, Fake]]:
    def monotonic(loop: NodeLoop) -> float:
        return loop.time()

    def wall(loop: NodeLoop) -> float:
        return loop.time() + loop.boot_s

    def by_id(loop: NodeLoop, clock: int) -> float:
        return wall(loop) if clock == time.CLOCK_REALTIME else loop.time()

    def in_ns(clock: Fake) -> Fake:
        return lambda *args: round(clock(*args) * 1e9)

    def of_now(real: Fake) -> Fake:
        return lambda loop, at_s=None: real(wall(loop) if at_s is None else at_s)

    steady = ("monotonic", "perf_counter", "process_time", "thread_time")
    clocks: dict[str, Fake] = {"time": wall, "clock_gettime": by_id}
    for name, clock in (clocks | dict.fromkeys(steady, monotonic)).items():
        if hasattr(time, name):
            yield getattr(time, name), clock
            yield getattr(time, f"{name}_ns"), in_ns(clock)
    for real in (time.gmtime, time.localtime, time.ctime):
        yield real, of_now(real)
    for text in (time.strftime, time.asctime):
        yield text, partial(_format_time, text, int(text is time.strftime))


def _format_time(real: Fake, before: int, _loop: NodeLoop, *args: Any) -> Any:
    return real(*args) if len(args) > before else real(*args, time.localtime())


def _random_fakes() -> Iterator[tuple[Any, Fake]]:
    def method(name: str) -> Fake:
        return lambda loop, /, *args, **kwargs: getattr(loop.rng, name)(*args, **kwargs)

    def urandom(loop: NodeLoop, size: int, flags: int = 0) -> bytes:
        return loop.entropy.randbytes(size)

    def uuid1(loop: NodeLoop, node: int | None = None, clock_seq: Any = None) -> Any:
        ticks = time.time_ns() // 100 + 0x01B21DD213814000  # since 1582, RFC 9562
        stamp = (ticks & 0xFFFFFFFF) << 32 | (ticks >> 16 & 0xFFFF0000) | ticks >> 48
        rest = loop.entropy.getrandbits(64)
        rest = rest if node is None else rest >> 48 << 48 | node
        return uuid.UUID(int=stamp << 64 | rest, version=1)

    for name in random.__all__:
        real = getattr(random, name)
        if isinstance(getattr(real, "__self__", None), random.Random):
            yield real, method(name)
    yield os.urandom, urandom  # also behind `secrets`, ``SystemRandom`` and `uuid4`
    if hasattr(os, "getrandom"):
        yield os.getrandom, urandom
    yield uuid.uuid1, uuid1


def _system_fakes() -> Iterator[tuple[Any, Fake]]:
    yield time.sleep, lambda loop, seconds: loop.executors.sleep(seconds)
    yield select.select, select_now
    if hasattr(select, "poll"):
        yield select.poll, Poll
    yield socket.socketpair, lambda *_, **__: refuse("a real socket pair", "use TCP")
    yield socket.gethostname, lambda loop: loop.host.ip
    yield socket.getfqdn, lambda loop, name="": name or loop.host.ip
    yield socket.gethostbyname, lambda loop, name: loop.host.resolve(name)
    yield socket.getnameinfo, lambda loop, address, _: (address[0], str(address[1]))
    yield socket.getaddrinfo, lambda loop, *a, **k: loop.host.getaddrinfo(*a, **k)
    yield signal.signal, lambda loop, number, handler: signal.getsignal(number)
    for name in ("alarm", "pause", "raise_signal", "setitimer"):
        if hasattr(signal, name):
            yield getattr(signal, name), lambda *_: refuse(*SIGNAL_REFUSAL)
    for name in ("fsync", "fdatasync", "sync"):
        if real := getattr(os, name, None):
            yield real, _sync_fake(real)
    yield os._exit, lambda loop, status: sys.exit(status)
    yield asyncio.new_event_loop, lambda _: refuse(*_OTHER_LOOP)
    yield asyncio.all_tasks, partial(_all_tasks, asyncio.all_tasks)
    yield asyncio.as_completed, partial(_as_completed, asyncio.as_completed)
    submit = asyncio.run_coroutine_threadsafe
    yield submit, partial(_submit_coroutine, submit)
    yield gc.collect, lambda *_, **__: 0  # it would finalize objects of other nodes


def _sync_fake(real: Fake) -> Fake:
    return lambda loop, *a, **k: (loop.disk.fsync if loop.disk else real)(*a, **k)


def _all_tasks(real: Fake, own: NodeLoop, loop: Any = None) -> set[Any]:
    direct = [
        task for task in real(own) if task not in own.tasks
    ]  # by `asyncio.Task()`
    return {task for task in (*own.tasks, *direct) if not task.done()}


def _as_completed(real: Fake, loop: NodeLoop, fs: Any, **options: Any) -> Any:
    """Start the coroutines in the given order; asyncio's order is arbitrary."""
    if not (asyncio.isfuture(fs) or asyncio.iscoroutine(fs)):
        fs = [
            asyncio.ensure_future(awaitable, loop=loop)
            for awaitable in dict.fromkeys(fs)
        ]
    return real(fs, **options)


def _submit_coroutine(real: Fake, own: NodeLoop, coro: Any, loop: Any) -> Any:
    """Watch for an unretrieved error, which a concurrent future does not track."""
    future = real(coro, loop)
    watched = own.create_future()
    watched._aio_owner = asyncio.current_task(own)

    def on_done(done: Any) -> None:
        if not done.cancelled() and (error := done.exception()) is not None:
            watched.set_exception(error)
            done.result = lambda timeout=None: watched.result()
            done.exception = lambda timeout=None: watched.exception()
            done._get_snapshot = lambda: (True, False, None, done.exception())  # 3.15
            own.expect_retrieval(watched)

    future.add_done_callback(on_done)
    return future


def _is_new_line(seen: set[tuple[str, int]], record: logging.LogRecord) -> bool:
    """Print a node's warning once per source line, not in each of a thousand runs.

    This applies only while logging is not configured.
    """
    if running.loop is None:
        return True
    is_new = (record.pathname, record.lineno) not in seen
    seen.add((record.pathname, record.lineno))
    record.msg = f"[{record.name}, shown once] {record.getMessage()}"
    record.args = ()
    return is_new


# These three are global functions, so that they are pickled by name.
_REAL_METHODS: dict[str, Any] = {}


def now(cls: Any, tz: Any = None) -> Any:
    """Return the current date and time, in the time zone `tz` or the local one."""
    if running.loop is None:
        return _REAL_METHODS["now"].__get__(None, cls)(tz)
    return cls.fromtimestamp(time.time(), tz)


def utcnow(cls: Any) -> Any:
    """Return the current date and time in UTC, without a time zone."""
    if running.loop is None:
        return _REAL_METHODS["utcnow"].__get__(None, cls)()
    return now(cls, datetime.UTC).replace(tzinfo=None)


def today(cls: Any) -> Any:
    """Return the current local date."""
    return cls.fromtimestamp(time.time())


def _datetime_patches() -> Iterator[patches.Patch]:
    """Patch the classes in place: a subclass would break C extensions and `type(x)`."""
    kind = datetime.datetime
    for owner, method in ((kind, now), (kind, utcnow), (datetime.date, today)):
        if (name := method.__name__) in vars(owner):  # unless a mock is in its place
            _REAL_METHODS[name] = vars(owner)[name]
            yield patches.in_place(owner, name, classmethod(method))


def stable_hash(self: Any) -> int:
    """Hash by order of first use, not address, so set order is deterministic."""
    serial: int
    try:  # bypass a subclass's `__getattr__` and `__setattr__`
        serial = object.__getattribute__(self, "_stable_hash")
    except AttributeError:
        loop = running.loop
        serial = next(loop.serials) if loop else object.__hash__(self)
        try:
            object.__setattr__(self, "_stable_hash", serial)
        except AttributeError:  # it has only slots
            return object.__hash__(self)
    return serial


def _limit_reads(reader: Any) -> None:
    """Refuse a loop that reads an ended stream forever; such a read never waits."""
    reads = 0
    since_s = 0.0

    def read(real: Fake, *args: Any, **kwargs: Any) -> Any:
        nonlocal reads, since_s
        if (loop := running.loop) and (reader.at_eof() or reader.exception()):
            reads = reads + 1 if since_s == loop.driver_s else 1
            since_s = loop.driver_s
            if reads > MAX_EOF_READS:
                remedy = "it blocks the event loop; leave it on b'' or on an error"
                loop.fail(escape_error("a loop that reads an ended stream", remedy))
                raise asyncio.CancelledError  # not caught by `except Exception`
        return real(reader, *args, **kwargs)

    for name in ("read", "readexactly", "readuntil"):
        setattr(reader, name, partial(read, getattr(type(reader), name)))


def _class_patches() -> list[patches.Patch]:
    real_new = socket.socket.__new__
    real_seed = random.Random.seed
    real_check = vars(asyncio.BaseEventLoop)["_check_closed"]
    gathering = vars(asyncio.tasks)["_GatheringFuture"]
    real_gather = gathering.__init__
    real_wait = vars(asyncio.tasks)["_wait"]
    real_del = vars(asyncio.StreamWriter)["__del__"]

    def new_socket(
        cls: Any, family: int = -1, type: int = -1, *_: Any, **__: Any
    ) -> Any:
        if cls is socket.socket and program_loop() is not None:
            is_udp = type > 0 and type & 0xF == socket.SOCK_DGRAM
            cls = UdpSocket if is_udp else TcpSocket
        return real_new(cls)

    def seed(self: Any, a: Any = None, version: int = 2) -> None:
        if a is None and (loop := program_loop()) is not None:
            a = loop.entropy.getrandbits(128)
        real_seed(self, a, version)

    def refusing(owner: Any, name: str, what: str, remedy: str) -> tuple[Any, ...]:
        real = getattr(owner, name)

        @wraps(real)
        def method(*args: Any, **kwargs: Any) -> Any:
            if program_loop() is not None:
                refuse(what, remedy)
            return real(*args, **kwargs)

        return owner, name, method

    def check_loop(self: Any) -> None:  # called whenever work is added to a loop
        if running.loop not in (None, self) and program_loop() is not None:
            refuse(*_OTHER_LOOP)
        real_check(self)

    def finalize(self: Any) -> None:
        # Collector timing depends on the process's history, not on the seed.
        loop = getattr(self, "_loop", None)
        if loop is running.loop or not hasattr(loop, "serials"):
            real_del(self)

    def start_gathering(self: Any, children: Any, **options: Any) -> None:
        real_gather(self, children, **options)
        if running.loop is not None:
            self._aio_owner = asyncio.current_task(running.loop)
            for child in children:
                child._aio_owner = self

    def wait(futures: Any, *args: Any) -> Any:
        if running.loop is not None:
            for future in futures:
                future._aio_owner = asyncio.current_task(running.loop)
        return real_wait(futures, *args)

    def fail_gathering(self: Any, error: BaseException) -> None:
        asyncio.Future.set_exception(self, error)
        if running.loop is not None:
            running.loop.expect_retrieval(self)

    def ending(name: str) -> tuple[Any, ...]:
        real = getattr(asyncio.StreamReaderProtocol, name)

        def end(self: Any, *args: Any) -> Any:
            if running.loop is not None and self._stream_reader is not None:
                _limit_reads(self._stream_reader)
            return real(self, *args)

        return asyncio.StreamReaderProtocol, name, end

    changes: list[tuple[Any, str, Any]] = [
        (socket.socket, "__new__", staticmethod(new_socket)),
        (random.Random, "seed", seed),
        refusing(threading.Condition, "wait", *_THREAD_WAIT),
        refusing(threading.Thread, "start", *THREAD_REFUSAL),  # before it is registered
        # It may reuse a thread.
        refusing(ThreadPoolExecutor, "submit", *THREAD_REFUSAL),
        refusing(vars(selectors)["_BaseSelectorImpl"], "__init__", *_SELECTOR),
        (asyncio.BaseEventLoop, "_check_closed", check_loop),
        (asyncio.StreamWriter, "__del__", finalize),
        *map(ending, ("connection_lost", "eof_received")),
        (gathering, "__init__", start_gathering),
        (gathering, "set_exception", fail_gathering),
        (asyncio.tasks, "_wait", wait),
    ]
    in_sets = (
        asyncio.BaseProtocol, asyncio.BaseTransport, asyncio.StreamWriter,
        asyncio.StreamReader, asyncio.Queue, asyncio.Event, gathering,
    )  # fmt: skip
    changes += [(kind, "__hash__", stable_hash) for kind in in_sets]
    return [patches.of_attribute(*change) for change in changes]


installation = _Installation()
