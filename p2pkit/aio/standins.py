"""Stand-ins for clocks, randomness, name lookups, sockets and blocking calls.

They are installed when a process creates its first `AsyncioNode`, for good. Each calls
the original, except while a node's code is running in the calling thread.
"""

from __future__ import annotations

import asyncio
import ctypes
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
from functools import cache, partial, wraps
from types import BuiltinFunctionType, CellType, FunctionType
from typing import TYPE_CHECKING, Any

from p2pkit.aio.escapes import (
    SIGNAL_REFUSAL,
    THREAD_REFUSAL,
    audit,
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
        self.__wrapped__, self._fake = real, fake
        self.__name__ = self.__qualname__ = real.__name__
        self.__module__ = real.__module__ or "random"  # random's methods have none
        self.__doc__ = real.__doc__

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        """Call the fake inside a node, and the original elsewhere."""
        loop = running.loop
        if loop is None:
            return self.__wrapped__(*args, **kwargs)
        return self._fake(loop, *args, **kwargs)

    def __reduce__(self) -> str:
        return self.__name__  # by name, as the original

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

_install_lock = threading.Lock()


def install() -> None:
    """Install the stand-ins, once per process."""
    with _install_lock:
        _install()


@cache
def _install() -> None:
    _patch_datetime()
    _rebind(
        [StandIn(*pair) for pair in _clock_fakes()]
        + [ProgramStandIn(*pair) for pair in (*_random_fakes(), *_system_fakes())]
    )
    _patch_classes()
    sys.addaudithook(audit)
    if logging.lastResort is not None:
        logging.lastResort.addFilter(partial(_is_new_line, set()))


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
    yield os.urandom, urandom  # also behind `secrets`, `SystemRandom` and `uuid4`
    if hasattr(os, "getrandom"):
        yield os.getrandom, urandom
    yield uuid.uuid1, uuid1


def _system_fakes() -> Iterator[tuple[Any, Fake]]:
    yield time.sleep, lambda loop, seconds: loop.simulate_sleep(seconds)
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
    yield os._exit, lambda loop, status: sys.exit(status)
    yield asyncio.new_event_loop, lambda _: refuse(*_OTHER_LOOP)
    yield asyncio.all_tasks, partial(_all_tasks, asyncio.all_tasks)
    yield asyncio.as_completed, partial(_as_completed, asyncio.as_completed)
    yield gc.collect, lambda *_, **__: 0  # it would finalize objects of other nodes


def _all_tasks(real: Fake, own: NodeLoop, loop: Any = None) -> set[Any]:
    direct = [one for one in real(own) if one not in own.tasks]  # by `asyncio.Task()`
    return {one for one in (*own.tasks, *direct) if not one.done()}


def _as_completed(real: Fake, loop: NodeLoop, fs: Any, **options: Any) -> Any:
    """Start the coroutines in the given order; asyncio's order is arbitrary."""
    if not (asyncio.isfuture(fs) or asyncio.iscoroutine(fs)):
        fs = [asyncio.ensure_future(one, loop=loop) for one in dict.fromkeys(fs)]
    return real(fs, **options)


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


def _rebind(stand_ins: list[StandIn]) -> None:
    """Replace the originals wherever they are stored.

    That covers ``from time import monotonic`` in a module that is already imported,
    attributes, default arguments, `partial`, and a dataclass's ``default_factory``.
    """
    new: dict[int, Any] = {id(one.__wrapped__): one for one in stand_ins}
    kept = {
        id(cell)
        for one in stand_ins
        for cell in getattr(one._fake, "__closure__", None) or ()
    }
    was_frozen = gc.get_freeze_count()  # frozen objects are hidden from the search
    gc.unfreeze()
    bound = [  # each `datetime.now` that a program has stored is a separate object
        one
        for one in gc.get_referrers(datetime.datetime)
        if type(one) is BuiltinFunctionType and one.__name__ in ("now", "utcnow")
    ]
    new |= {id(one): getattr(datetime.datetime, one.__name__) for one in bound}
    holders = gc.get_referrers(*bound, *(one.__wrapped__ for one in stand_ins))
    outer = gc.get_referrers(*(one for one in holders if type(one) in (dict, tuple)))
    if was_frozen:
        gc.freeze()
    for holder in outer:
        if isinstance(holder, type):  # use setattr: a type caches its attributes
            for name, value in list(vars(holder).items()):
                if id(value) in new:
                    binds = isinstance(value, FunctionType)
                    setattr(holder, name, value if binds else new[id(value)])
        elif type(holder) is FunctionType:
            defaults = holder.__defaults__ or ()
            if any(id(one) in new for one in defaults):
                holder.__defaults__ = tuple(new.get(id(one), one) for one in defaults)
    for holder in holders:
        if type(holder) is CellType and id(holder) not in kept:
            holder.cell_contents = new[id(holder.cell_contents)]
        elif type(holder) is staticmethod:
            holder.__init__(new[id(holder.__func__)])  # type: ignore[misc]
        elif type(holder) is partial:
            function = new.get(id(holder.func), holder.func)
            state = function, holder.args, holder.keywords, vars(holder)
            holder.__setstate__(state)  # type: ignore[attr-defined]
        elif type(names := getattr(holder, "__dict__", holder)) is dict:
            names.update({k: new[id(v)] for k, v in names.items() if id(v) in new})


# These three are global functions, so that they are pickled by name.
_NOW, _UTCNOW = (vars(datetime.datetime)[name] for name in ("now", "utcnow"))


def now(cls: Any, tz: Any = None) -> Any:
    """Return the current date and time, in the time zone `tz` or the local one."""
    return cls.fromtimestamp(time.time(), tz) if running.loop else _NOW(cls, tz)


def utcnow(cls: Any) -> Any:
    """Return the current date and time in UTC, without a time zone."""
    return now(cls, datetime.UTC).replace(tzinfo=None) if running.loop else _UTCNOW(cls)


def today(cls: Any) -> Any:
    """Return the current local date."""
    return cls.fromtimestamp(time.time())


def _patch_datetime() -> None:
    """Patch the classes in place: a subclass would break C extensions and `type(x)`."""
    kind = datetime.datetime
    for owner, method in ((kind, now), (kind, utcnow), (datetime.date, today)):
        [attributes] = gc.get_referents(vars(owner))
        attributes[method.__name__] = classmethod(method)
        ctypes.pythonapi.PyType_Modified(ctypes.py_object(owner))


def stable_hash(self: Any) -> int:
    """Hash by order of first use, not address, so set order is deterministic."""
    found: int
    try:  # bypass a subclass's `__getattr__` and `__setattr__`
        found = object.__getattribute__(self, "_stable_hash")
    except AttributeError:
        loop = running.loop
        found = next(loop.serials) if loop else object.__hash__(self)
        try:
            object.__setattr__(self, "_stable_hash", found)
        except AttributeError:  # it has only slots
            return object.__hash__(self)
    return found


def _limit_reads(reader: Any) -> None:
    """Refuse a loop that reads an ended stream forever; such a read never waits."""
    reads, since_s = 0, 0.0

    def read(real: Fake, *args: Any, **kwargs: Any) -> Any:
        nonlocal reads, since_s
        if (loop := running.loop) and (reader.at_eof() or reader.exception()):
            reads, since_s = reads + 1 if since_s == loop.now_s else 1, loop.now_s
            if reads > MAX_EOF_READS:
                remedy = "it blocks the event loop; leave it on b'' or on an error"
                loop.fail(escape_error("a loop that reads an ended stream", remedy))
                raise asyncio.CancelledError  # not caught by `except Exception`
        return real(reader, *args, **kwargs)

    for name in ("read", "readexactly", "readuntil"):
        setattr(reader, name, partial(read, getattr(type(reader), name)))


def _patch_classes() -> None:
    real_new, real_seed = socket.socket.__new__, random.Random.seed
    real_check = vars(asyncio.BaseEventLoop)["_check_closed"]
    real_lost = asyncio.StreamReaderProtocol.connection_lost
    real_eof = asyncio.StreamReaderProtocol.eof_received
    real_del = getattr(asyncio.StreamWriter, "__del__", None)

    def new_socket(
        cls: Any, family: int = -1, type: int = -1, *_: Any, **__: Any
    ) -> Any:
        if cls is socket.socket and program_loop() is not None:
            cls = (
                UdpSocket if type > 0 and type & 0xF == socket.SOCK_DGRAM else TcpSocket
            )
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
        if real_del and (loop is running.loop or not hasattr(loop, "serials")):
            real_del(self)

    def fail_gathering(self: Any, error: BaseException) -> None:
        asyncio.Future.set_exception(self, error)
        if running.loop is not None:
            running.loop.expect_retrieval(self)

    def ending(real: Fake) -> Fake:
        def end(self: Any, *args: Any) -> Any:
            if running.loop is not None and self._stream_reader is not None:
                _limit_reads(self._stream_reader)
            return real(self, *args)

        return end

    gathering = vars(asyncio.tasks)["_GatheringFuture"]
    patches: list[tuple[Any, str, Any]] = [
        (socket.socket, "__new__", staticmethod(new_socket)),
        (random.Random, "seed", seed),
        refusing(threading.Condition, "wait", *_THREAD_WAIT),
        refusing(threading.Thread, "start", *THREAD_REFUSAL),  # before it is registered
        # It may reuse a thread.
        refusing(ThreadPoolExecutor, "submit", *THREAD_REFUSAL),
        refusing(vars(selectors)["_BaseSelectorImpl"], "__init__", *_SELECTOR),
        (asyncio.BaseEventLoop, "_check_closed", check_loop),
        (asyncio.StreamWriter, "__del__", finalize),
        (asyncio.StreamReaderProtocol, "connection_lost", ending(real_lost)),
        (asyncio.StreamReaderProtocol, "eof_received", ending(real_eof)),
        (gathering, "set_exception", fail_gathering),
    ]
    in_sets = (
        asyncio.BaseProtocol, asyncio.BaseTransport, asyncio.StreamWriter,
        asyncio.StreamReader, asyncio.Queue, asyncio.Event, gathering,
    )  # fmt: skip
    patches += [(one, "__hash__", stable_hash) for one in in_sets]
    for owner, name, value in patches:
        setattr(owner, name, value)
