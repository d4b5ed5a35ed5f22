"""Chooses the operations that a watched run follows, and collects their cause logs.

Logging must begin before a call, when nobody knows whether it will send anything. So a
call is only a candidate at first, and replaces the earlier operations once it has sent.

Logging also slows the nodes down. So only the first calls of a loop are followed,
and the log ends early if the later ones fill it with their messages.
"""

import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator, Sequence, Sized
from concurrent.futures import Future
from contextlib import contextmanager
from copy import copy
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain
from math import inf
from typing import Any

from p2pkit.cluster.control.hosts import Hosts
from p2pkit.cluster.telemetry.causes import SKIPPED, Due, LogEntry, LogPart, OpenStreams
from p2pkit.core import Address, CaptureError, Event
from p2pkit.core.driver import VIA_TIMER
from p2pkit.observe.epidemic import receipt_of
from p2pkit.runtime.notebooks import ipython_shell

TIME_LIMIT_S = 60.0
"""Seconds after its result within which a timer's work counts for an operation."""

REPLY_TIMEOUT_S = 2.0
"""Maximum seconds that a blocked host can delay a call or a picture."""

CALLS_PER_LOOP = 4
"""How many calls of one method are followed, until a pause or the next cell."""

PAUSE_S = 0.2
"""Wall-clock seconds without a call that end a loop."""

MAX_VIRTUAL_PAUSES = 16
"""Maximum further calls of a loop that are followed because virtual time has passed."""

MAX_CANDIDATES = 16
"""Maximum calls that are followed although they have sent nothing yet."""

MAX_CALLS_PER_LOG = 256
"""Maximum calls of an unwatched measurement for which the hosts keep one log."""

MAX_REPLACED = 100
"""Maximum earlier operations that are kept, so that a recording can show them."""

MAX_REPLACED_ENTRIES = 200_000
"""Maximum log entries of those that no view has read yet."""

MAX_NODES_WITH_LOOKS = 250
"""Above this size, reading every node's look would delay a call noticeably."""

CROWDED_ENTRIES = 20_000
"""Maximum further entries that a host logs amid a loop, while an operation goes on."""

TAIL_ENTRIES = 500
"""The same after its result."""


@dataclass(eq=False)
class FollowedOperation:
    """An action or a call, and what the hosts have logged since it began."""

    title: str
    origin: str  # empty for an action of the whole cluster
    cause: int
    began_s: float
    is_action: bool
    alive: set[str]  # the nodes that were not dead when it began
    ended_s: float | None = None
    result: Any = None  # an action's is its message
    error: str = ""
    texts: Sequence[str | bytes] = ()  # among the arguments of a call
    has_sent: bool = False
    is_silent: bool = False  # it returned, has sent nothing, and has left no timer
    is_broadcast: bool = False
    is_repeated: bool = False  # later calls of its method were not followed
    is_cut: bool = False  # a host's log has ended
    is_open: bool = True  # it still gets entries
    entries: list[LogEntry] = field(default_factory=list)  # not taken yet
    due: dict[str, list[Due]] = field(default_factory=dict)  # after those, by host
    streams: dict[str, OpenStreams] = field(default_factory=dict)  # open then, by host
    logged_until_s: float = -inf  # all hosts have reported up to this time
    time_limit_s: float = TIME_LIMIT_S
    # How many of its messages `measure_cost` has captured, and their `Account`
    captured: tuple[int, Any] | None = None
    alive_after: set[str] | None = None  # `alive` of the operation that replaced it

    def drain(self) -> FollowedOperation:
        """Return a copy that stays as it is, and takes the entries with it."""
        state = replace(self, due={**self.due}, streams={**self.streams})
        self.entries = []
        return state

    def open_streams(self) -> Iterator[tuple[str, Address, Address]]:
        """Yield the node, the peer and the client address of each open stream end."""
        for by_node in self.streams.values():
            for node, by_peer in by_node.items():
                for peer, client in by_peer.items():
                    yield node, peer, client

    @property
    def deadline_s(self) -> float:
        """The time after which nothing counts for it."""
        return inf if self.ended_s is None else self.ended_s + self.time_limit_s


class LoopDetector:
    """Counts the calls of each method since the caller last paused."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._calls = Counter[str]()
        self._pauses = 0  # in the run's time alone
        self._returned_s = inf
        self._busy_s = -inf
        self._shell = ipython_shell()
        self._cell = 0

    def count(self, verb: str) -> int:
        """Count a call; return its number in its loop, from 1."""
        cell = getattr(self._shell, "execution_count", 0)
        if cell != self._cell or time.monotonic() > self._busy_s + PAUSE_S:
            self._cell = cell
            self.reset()
        elif self._now() > self._returned_s + PAUSE_S:
            self._pauses += 1
            if self._pauses <= MAX_VIRTUAL_PAUSES:
                self.follow_next_call()
        self.note_busy()
        self._returned_s = inf
        self._calls[verb] += 1
        return self._calls[verb]

    def note_busy(self) -> None:
        """Note that the time until now was no pause."""
        self._busy_s = time.monotonic()

    def note_return(self, _: object = None) -> None:
        """Note that a call has returned."""
        self.note_busy()
        self._returned_s = self._now()

    def follow_next_call(self) -> None:
        """Have one more call of each method followed, as to show a fault's effect."""
        for verb, count in list(self._calls.items()):
            self._calls[verb] = min(count, CALLS_PER_LOOP - 1)

    def reset(self) -> None:
        """Take the next call for the first of its loop."""
        self._calls.clear()
        self._pauses = 0


class FollowedOperations:
    """The operation that a run's views show, and the calls that may replace it.

    `viewers` holds the views that have no feed, but want calls to be followed.
    `unmeasured` counts the calls that were not followed since a measurement began.
    """

    def __init__(self, hosts: Hosts) -> None:
        self.viewers: set[object] = set()
        self.unmeasured = 0
        self.loops = LoopDetector(hosts.carrier.now)
        self.replaced = deque[FollowedOperation](maxlen=MAX_REPLACED)
        self.silent = deque[FollowedOperation](maxlen=MAX_REPLACED)
        self._hosts = hosts
        self._shown: FollowedOperation | None = None
        self._newest: FollowedOperation | None = None  # unless later ones were skipped
        self._candidates: list[FollowedOperation] = []
        self._measured: list[FollowedOperation] | None = None
        self._block: FollowedOperation | None = None  # gets the entries of them all
        self._feeds: Sized = ()  # of the measured run
        self._room = 0  # for how many more measured calls the hosts' log is meant
        self._alive: set[str] = set()
        self._cause = SKIPPED  # of the latest operation
        self._log = SKIPPED  # the hosts' log is named by the cause that began it
        self._skipped = 0  # calls since that log began
        self._is_crowded = False  # they have sent messages
        self._silent_methods: set[str] = set()  # their last call sent nothing
        self._overdue: list[Future[Any]] = []  # replies of hosts that are blocked
        self._lock = threading.Lock()  # never held during a command

    def latest(self) -> FollowedOperation | None:
        """Return the latest action, or call that has sent a message."""
        if self._candidates:
            self.collect()
        return self._shown

    def latest_silent(self) -> FollowedOperation | None:
        """Return the latest call if it has ended, and `latest` has found no message."""
        call = self._newest
        if call is None or call.is_action or call.has_sent or call.ended_s is None:
            return None
        return call if call.is_silent or call.logged_until_s >= call.ended_s else None

    @property
    def is_measuring(self) -> bool:
        """Whether a block of `measure` is open."""
        return self._measured is not None

    @property
    def is_blocked(self) -> bool:
        """Whether a host has not answered in time, as when a node loops forever."""
        return not all(reply.done() for reply in self._overdue)

    @contextmanager
    def measure(self, feeds: Sized) -> Iterator[list[FollowedOperation]]:
        """Yield the operations that begin in a block; none is skipped or replaced.

        The log ends with the block, unless there are `viewers` or `feeds` to read it.
        """
        if self._measured is not None:
            reason = "this cluster's calls are already measured: end that block first"
            raise CaptureError(reason)
        self._measured = []
        self._feeds = feeds
        self.unmeasured = 0
        self.viewers.add(self)
        try:
            yield self._measured
        finally:
            self.viewers.discard(self)
            with self._lock:
                if not (self.viewers or feeds):
                    self._close_all()
                self._measured = self._block = None
                self._room = 0
            self._limit_log()

    def begin(
        self, title: str, origin: str, *, is_action: bool, has_looks: bool = True
    ) -> FollowedOperation:
        """Have all hosts log for a new operation, whose calls must carry its cause."""
        operation = self._new(title, origin, is_action=is_action)
        with self._lock:
            self._newest = operation
            self._candidates.append(operation)
            del self._candidates[:-MAX_CANDIDATES]
        self._begin_log(operation, has_looks=has_looks)
        with self._lock:  # only now, so that the one before has all its entries
            if is_action and operation in self._candidates:
                self._show(operation)
        return operation

    def _new(self, title: str, origin: str, *, is_action: bool) -> FollowedOperation:
        alive = {node.name for node in self._hosts.records if node.state != "dead"}
        now_s = self._hosts.carrier.now()
        with self._lock:
            if alive != self._alive:
                self._alive = alive
                self._room = 0  # a new host has no log
            self._cause -= 2
            operation = FollowedOperation(
                title, origin, self._cause, now_s, is_action, self._alive
            )
            if self._measured is not None:
                self._measured.append(operation)
                if self._block is None:
                    self._block = replace(operation, entries=[], due={}, streams={})
        return operation

    def _begin_log(
        self, operation: FollowedOperation, *, has_looks: bool, calls: int = 1
    ) -> None:
        """Replace the hosts' log with one for an operation and the next `calls`."""
        with self._lock:
            self._log = min(self._log, operation.cause)
            self._skipped = 0
            self._is_crowded = False
            self._room = calls - 1
        self._fetch("follow", operation.cause, has_looks, calls)
        operation.began_s = self._hosts.carrier.now()

    def _begin_undrawn(self, verb: str, node: str) -> FollowedOperation:
        """Begin a call that is only measured; most share the log of earlier ones."""
        operation = self._new(verb, node, is_action=False)
        operation.is_open = False
        self._newest = None
        if self._room:
            self._room -= 1
            return operation
        for drawn in self._open():
            drawn.is_repeated |= drawn.title == verb
        # A small block gets little room, so that a storm soon fills its log.
        calls = min(len(self._measured or ()), MAX_CALLS_PER_LOG)
        self._begin_log(operation, has_looks=False, calls=calls)
        return operation

    def end(self, operation: FollowedOperation, result: Any, error: str = "") -> None:
        """Record the outcome of an operation, whose messages may go on."""
        is_mutable = type(result) in (list, dict, set)  # the caller gets it too
        operation.result = copy(result) if is_mutable else result
        operation.error = error
        operation.ended_s = self._hosts.carrier.now()
        if operation.has_sent or operation.is_action or not operation.is_open:
            if not self.is_measuring:  # else the log has no end yet
                self._limit_log()
            return

        def on_stored(_: object) -> None:
            if all(reply.done() for reply in stored):
                with self._lock:
                    is_active = operation.has_sent or _has_timer(operation)
                    operation.is_silent = not is_active
                    if operation.is_silent:
                        self._silent_methods.add(operation.title)
                        self.silent.append(replace(operation, entries=[]))
                self._limit_log()

        stored = self._request("causes", False)
        for reply in stored:
            reply.add_done_callback(on_stored)

    def call(
        self,
        start: Callable[[int], Future[Any]],
        node: str,
        verb: str,
        is_batch: bool,
        arguments: Iterable[Any] = (),
    ) -> Future[Any]:
        """Return ``start(cause)``. Follow that call, unless it is late in a loop."""
        number = self.loops.count(verb)
        is_late = number > CALLS_PER_LOOP
        if (is_late and not self.is_measuring) or self._is_in_callback():
            reply = start(SKIPPED)
            reply.add_done_callback(self.loops.note_return)
            self._newest = None
            self._skipped += 1
            self.unmeasured += 1
            if number == CALLS_PER_LOOP + 1:
                for operation in self._open():
                    operation.is_repeated |= operation.title == verb
            # Looking at every power of two keeps a long loop cheap.
            if self._skipped.bit_count() == 1 and not self._is_crowded and self._open():
                self._request("causes", False)
            return reply
        is_small = len(self._hosts.records) <= MAX_NODES_WITH_LOOKS
        is_single = number == 1 and not is_batch
        has_looks = is_small and is_single and verb not in self._silent_methods
        if is_late and not self._feeds and self.viewers <= {self}:
            operation = self._begin_undrawn(verb, node)
        else:
            operation = self.begin(verb, node, is_action=False, has_looks=has_looks)
        operation.texts = [text for text in arguments if isinstance(text, str | bytes)]
        try:
            reply = start(operation.cause)
        except BaseException as error:
            self.end(operation, None, str(error))
            raise
        reply.add_done_callback(partial(self._on_reply, operation))
        self.loops.note_busy()
        return reply

    def collect(self) -> None:
        """Bring the entries of the open operations up to date."""
        if self._open():
            self._fetch("causes", True)

    def take(self, operation: FollowedOperation) -> FollowedOperation:
        """Return an operation as it is now, with the entries since the last time."""
        if operation.is_open:
            self.collect()
        with self._lock:
            return operation.drain()

    def take_measured(
        self, calls: Iterable[FollowedOperation]
    ) -> tuple[FollowedOperation, list[FollowedOperation]]:
        """Return what `take` does for the whole block, and some calls as of then."""
        assert self._block is not None
        block = self.take(self._block)
        return block, [
            replace(call, is_open=block.is_open, logged_until_s=block.logged_until_s)
            for call in calls
        ]

    def renew_log(self, host: int) -> None:
        """Have a restarted host log for the measurement that is under way."""
        if self._block is not None:
            self._hosts.carrier.begin(host, "follow", self._log, False, self._room + 1)

    def release(self, operation: FollowedOperation) -> None:
        """Log no more for an operation, which a reader has seen to its end."""
        operation.is_open = False
        if not self._skipped:
            self.loops.reset()
        self._limit_log()

    def forget(self) -> None:
        """Drop all operations, because a later call is not followed."""
        self._newest = None
        if self._shown or self._candidates:
            with self._lock:
                self._close_all()
                self._shown = None
            self._limit_log()

    def close(self) -> None:
        """Fetch the last entries, while the hosts still run."""
        self.collect()
        with self._lock:
            self._close_all()
            self._log = 0

    def _is_in_callback(self) -> bool:
        """Return whether the caller is one that must not wait for the hosts."""
        is_controller = threading.current_thread().name == "p2pkit-controller"
        return is_controller or getattr(self._hosts.carrier, "is_in_event", False)

    def _close_all(self) -> None:
        for operation in self._open():
            operation.is_open = False
        self._candidates = []

    def _open(self) -> list[FollowedOperation]:
        known = dict.fromkeys((self._shown, *self._candidates, self._block))
        return [operation for operation in known if operation and operation.is_open]

    def _show(self, operation: FollowedOperation) -> None:
        later = self._candidates[self._candidates.index(operation) + 1 :]
        if self._shown is not None:
            self._shown.is_open = False
            self._shown.alive_after = operation.alive
            self.replaced.append(self._shown)
            while sum(len(x.entries) for x in self.replaced) > MAX_REPLACED_ENTRIES:
                self.replaced.popleft()
        self._shown = operation
        self._silent_methods.discard(operation.title)
        self._candidates = later

    def _on_reply(self, operation: FollowedOperation, reply: Future[Any]) -> None:
        if (error := reply.exception()) is not None:
            self.end(operation, None, str(error) or type(error).__name__)
        else:
            self.end(operation, reply.result())
        self.loops.note_return()

    def _request(self, command: str, *args: Any) -> list[Future[Any]]:
        """Send a command that returns entries; return futures of their storing."""
        replies = self._hosts.broadcast(command, *args)
        stored = [Future[None]() for _ in replies]
        for reply, storing in zip(replies, stored, strict=True):
            reply.add_done_callback(partial(self._on_entries, storing))
        return stored

    def _fetch(self, command: str, *args: Any) -> None:
        """Wait for the entries that a command returns, and close what is over."""
        carrier = self._hosts.carrier
        now_s = carrier.now()
        stored = self._request(command, *args)
        pending = [reply for reply in stored if not reply.done()]
        if pending and (self.is_blocked or not carrier.wait(pending, REPLY_TIMEOUT_S)):
            if not self.is_blocked:
                self._overdue = pending
            return
        with self._lock:
            for operation in self._open():
                operation.logged_until_s = max(operation.logged_until_s, now_s)
                operation.is_open = now_s <= self._logs_until_s(operation)
            self._candidates = [call for call in self._candidates if call.is_open]
        if not self._open():
            self._limit_log()

    def _logs_until_s(self, operation: FollowedOperation) -> float:
        return -inf if operation.is_silent else operation.deadline_s

    def _on_entries(self, storing: Future[None], reply: Future[LogPart]) -> None:
        try:
            if not reply.exception():  # else its host is lost, and the nodes are dead
                self.store(reply.result())
        finally:
            storing.set_result(None)

    def store(self, part: LogPart) -> None:
        """Give a log's new entries to the operations that they may concern."""
        log, host, entries, due, streams = part
        senders, broadcasters = _active_causes(entries)
        is_cut = any(entry.way == "ended" for entry in entries)
        with self._lock:
            for operation in self._open():
                if log <= operation.cause:  # that log began with it, or later
                    operation.entries += entries
                    operation.due[host] = due
                    operation.streams[host] = streams
                    operation.has_sent |= operation.cause in senders
                    operation.is_silent &= not operation.has_sent
                    operation.is_cut |= is_cut
                    operation.is_broadcast |= operation.cause in broadcasters
            if sent := [call for call in self._candidates if call.has_sent]:
                self._show(sent[-1])
            is_crowded = log == self._log and SKIPPED in senders
            self._is_crowded |= is_crowded
        if is_crowded or sent:
            self._limit_log()

    def _limit_log(self) -> None:
        """Tell the hosts when to stop, which they then do without being polled."""
        with self._lock:
            log = self._log
            operations = [call for call in self._open() if not call.is_cut]
            until_s = max(map(self._logs_until_s, operations), default=-inf)
        entries = None
        if self._is_crowded:
            goes_on = until_s == inf or any(call.is_broadcast for call in operations)
            entries = CROWDED_ENTRIES if goes_on else TAIL_ENTRIES
        if log:  # else the run is closed
            self._hosts.broadcast("limit_log", log, until_s, entries)


def _has_timer(operation: FollowedOperation) -> bool:
    """Return whether a call has left a timer or a task, which may send later."""
    pending = chain(*operation.due.values())
    own_s = (due.at_s for due in pending if due.cause == operation.cause)
    return min(own_s, default=inf) <= operation.deadline_s


def _active_causes(entries: list[LogEntry]) -> tuple[set[int], set[int]]:
    """Return the causes of the calls that have sent, and of those that broadcast.

    A broadcast counts as sent when it begins, though it may wait for the next round.
    So does a call that wakes another task, or whose own task other work wakes.
    """
    senders = set[int]()
    broadcasters = set[int]()
    for entry in entries:
        if entry.way == "woken":
            senders.update(cause & ~VIA_TIMER for cause in entry.what if cause < 0)
        cause = entry.cause
        if cause >= 0:
            continue
        if entry.way in ("sent", "unfollowed", "dial"):
            senders.add(cause & ~VIA_TIMER)
        elif entry.way == "event" and begins_broadcast(entry.what):
            broadcasters.add(cause & ~VIA_TIMER)
    return senders | broadcasters, broadcasters


def begins_broadcast(event: Event) -> bool:
    """Return whether an event reports an item that came from no peer."""
    heard = receipt_of(event)
    return heard is not None and heard.sender is None
