"""The thread on a student's laptop that runs her node, one input after the other."""

import copy
import ctypes
import logging
import queue
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from functools import partial
from math import inf
from typing import Any, NamedTuple

import msgspec

from p2pkit.cluster.backends.population import Population, crash_error
from p2pkit.cluster.control.calls import method_of
from p2pkit.cluster.room import frames
from p2pkit.cluster.room.activity import MessageLog, NodeReading
from p2pkit.cluster.room.client import printable
from p2pkit.cluster.room.driver import GuestDriver
from p2pkit.cluster.room.handover import MAX_HANDOVER_BYTES, Handover, take_over
from p2pkit.cluster.room.reporter import Reporter
from p2pkit.cluster.room.values import (
    classes_of,
    convert,
    dump_exactly,
    dump_or_describe,
    load_exactly,
    load_value,
)
from p2pkit.core import ClusterError, Contact, Crashed, Operation, P2PError, Record
from p2pkit.core.driver import DropWarnings, NodeTimer
from p2pkit.core.error_reports import running_line
from p2pkit.faults import Plan
from p2pkit.untrusted.values import NotSerializable, truncate

GRACE_S = 3.0
"""How long a node's timers and calls wait after a gap. If the gap was the lecturer's,
the classmates are back by then, and the node does not take them for dead."""

STUCK_S = 3.0
"""If one input has taken this long, her class caused the silence, not the network."""

OVERDUE_HEARTBEATS = 2
"""After so many periods without an input, the heartbeat after her answer is overdue."""

_log = logging.getLogger("p2pkit")


class OwnCall(NamedTuple):
    """A call that the student has made, and that waits for the room's consent."""

    verb: str
    args: tuple[Any, ...]
    kwargs: dict[str, Any]
    mismatches: tuple[Any, ...]
    future: Future[Any]
    request: frames.Request


class _Gap:
    """Stands between the inputs of two connections."""


class _Interrupted(BaseException):
    """Ends code that is still running when its node has lost its seat."""


class Worker:
    """Runs a student's class; `send` passes frames to the room from any thread.

    `on_crash` gets the error of her class. `seated` completes with her first node, and
    `joined` with its bootstrap. `me` and `roster` are the latest from the room.
    `own_calls` has her calls that have not ended, by the number of their request.
    `is_away` is true from a gap in the network until her node goes on.
    `is_halted` is true from when the lecturer ends her node until it restarts.
    `calls_in_gap` has the numbers of the calls that were under way when one began.
    """

    def __init__(
        self,
        name: str,
        protocol_class: type[Any],
        send: Callable[[frames.Frame], None],
        on_crash: Callable[[ClusterError], None],
    ) -> None:
        self.seated: Future[None] = Future()
        self.joined: Future[None] = Future()
        self.me = Contact(0, ("", 0))
        self.roster: dict[int, tuple[str, Contact]] = {}
        self.own_calls: dict[int, OwnCall] = {}
        self.messages = MessageLog()
        self.is_alive = False
        self.is_away = False
        self.is_halted = False
        self.calls_in_gap: set[int] = set()
        self._heard_s = time.monotonic()  # when the latest input came
        self._answered_s = self._heard_s  # infinite while her code handles an input
        self._life = 0  # see `frames.Start`
        self._handover = bytearray()  # for the next node
        self._begun: set[int] = set()  # of `own_calls`
        self._grace: NodeTimer | None = None
        self._name = name
        self._protocol_class: Any = protocol_class
        self._classes = classes_of(protocol_class)
        self._send = send
        self._on_crash = on_crash
        self._inputs: queue.SimpleQueue[frames.Input | _Gap | None] = (
            queue.SimpleQueue()
        )
        self._population: Population | None = None
        self._drop_warnings = DropWarnings()
        self._reporter: Reporter | None = None
        self._endings: list[Callable[[], object]] = []  # run once the answer is sent
        self._began_s: float | None = None  # of the input that is being handled
        self._is_stopped = False
        self._thread = threading.Thread(target=self._work, name="p2pkit-guest")
        self._thread.daemon = True
        self._thread.start()

    def put(self, frame: frames.Input) -> None:
        """Queue an input."""
        now_s = time.monotonic()
        is_late = now_s - self._heard_s > frames.SILENT_HEARTBEATS * frames.HEARTBEAT_S
        # The room sends no heartbeat while it waits for her code to answer.
        is_overdue = now_s - self._answered_s > OVERDUE_HEARTBEATS * frames.HEARTBEAT_S
        self._heard_s = now_s
        # Inputs that a gap has held up may end a call before the news of the gap comes.
        if is_late and is_overdue:
            self.calls_in_gap |= self._begun
        self._inputs.put(frame)

    def report(self) -> NodeReading | None:
        """Return the latest reading of her node, in any thread; None if it is dead."""
        reporter = self._reporter
        return reporter.latest() if reporter else None

    @property
    def is_stuck(self) -> bool:
        """Whether her class has been handling the present input for `STUCK_S`."""
        began_s = self._began_s
        return began_s is not None and time.monotonic() > began_s + STUCK_S

    def bridge_gap(self) -> bool:
        """Keep the node for the next connection; return False if it cannot go on."""
        if self.is_stuck or not self._life:
            return False
        self._inputs.put(_Gap())
        return True

    def waiting_line(self, verb: str) -> str:
        """Return where her code of a call waits, if it does."""
        return self._driver.waiting_line(verb) if self.is_alive else ""

    def withdraw(self, request: int) -> None:
        """Forget a call of hers, unless it has begun."""
        if request not in self._begun:
            self.own_calls.pop(request, None)

    def stop(self) -> str:
        """End the thread; return where her code was if it had to be interrupted."""
        self._is_stopped = True
        self.is_alive = False
        self._inputs.put(None)
        began_s = self._began_s
        frame = sys._current_frames().get(self._thread.ident or 0)
        if began_s is None or frame is None or time.monotonic() < began_s + 1:
            return ""
        if threading.current_thread() is not self._thread:
            ident = ctypes.c_ulong(self._thread.ident or 0)
            interrupt = ctypes.py_object(_Interrupted)
            ctypes.pythonapi.PyThreadState_SetAsyncExc(ident, interrupt)
        return running_line(frame)

    def _work(self) -> None:
        try:
            while not self._is_stopped:
                self._step()
        except _Interrupted:
            pass
        except ClusterError as error:
            self._on_crash(error)
        except Exception as error:  # noqa: BLE001  # the room's data is not trusted
            reason = f"cannot do what the room asks: {Crashed.of(error).error}"
            self._on_crash(ClusterError(reason))
        with suppress(_Interrupted):
            self._halt()

    def _step(self) -> None:
        reporter = self._reporter
        try:
            frame = self._inputs.get(timeout=reporter.wait_s() if reporter else None)
        except queue.Empty:
            frame = None
        if isinstance(frame, _Gap):
            self._on_gap()
            return
        self._began_s = time.monotonic()
        answer = None
        if frame is not None and not self._is_stopped:
            self._answered_s = inf
            answer = self._handle(frame)
            self._answered_s = time.monotonic()
        if self._reporter and (report := self._reporter.take()):
            self._send(report)
        self._began_s = None
        if answer is not None and not self._is_stopped:
            self._send(answer)
        while self._endings and not self._is_stopped:
            self._endings.pop(0)()

    def _handle(self, frame: frames.Input) -> frames.Answer:
        match task := frame.task:
            case frames.Start(life=life) if life and life == self._life:
                self._resume(frame, task.nodes)
            case frames.Start():
                self._start(frame, task)
            case frames.HandoverPart(data) if len(self._handover) < MAX_HANDOVER_BYTES:
                self._handover += data
            case frames.Roster(nodes):
                loaded = load_value(nodes, self._classes)
                changes = convert(loaded, dict[int, tuple[str, Contact]])
                self.roster = self.roster | changes  # a copy: her own thread reads it
            case frames.Notice(text):
                _log.warning("%s", printable(text))
            case frames.Declined(request, reason):
                self._fail(
                    request,
                    f"{printable(reason)}: wait for the lecturer, or join again",
                )
            case frames.Heartbeat(wants_report=True) if self._reporter is not None:
                self._reporter.hurry()
            case frames.Halt():
                self.is_halted = True
                self._halt()
                _log.warning("the lecturer has crashed or restarted your node")
            case frames.Deliver() | frames.Fire() | frames.Call() | frames.Granted():
                self._run(frame)
        answer = self._driver.finish() if self._population else frames.Answer()
        self.messages.note(task, answer)
        return answer

    def _on_gap(self) -> None:
        self.calls_in_gap |= self._begun
        if self._grace is not None:
            self._grace.cancel()
        if not self.is_away:
            self.is_away = True
            _log.warning(
                "the connection to the room is away; your node keeps its state, and "
                "reconnects by itself"
            )

    def _resume(self, frame: frames.Input, nodes: int) -> None:
        """Go on with the node at a new seat, which lacks its timers and reports."""
        assert self._population is not None
        self._driver.begin(frame)
        self._driver.set_timers_again(GRACE_S)
        self._grace = self._driver.after(GRACE_S, self._end_gap)
        self._reporter = Reporter(self._population.nodes[self._name].protocol, nodes)

    def _end_gap(self) -> None:
        self.is_away = False
        _log.warning("the connection to the room is back")
        for request, call in list(self.own_calls.items()):
            if request not in self._begun:
                self._send(call.request)

    def _start(self, frame: frames.Input, start: frames.Start) -> None:
        if self._population is not None:  # it was restarted during a gap
            self._halt()
        self.is_away = False
        kind = self._protocol_class
        self.me = convert(load_value(start.me, self._classes), Contact)
        config = _config_of(kind, load_value(start.settings, self._classes))
        self._driver = GuestDriver(start, self.me, self._on_event)
        self._driver.begin(frame)
        driver: Any = self._driver
        population = Population(driver, kind, config, Plan(), copy=_copy)
        population.do_add([(self._name, self.me.address, None)])
        self._population = population
        if self._handover:
            self._take_over(population)
        protocol = population.nodes[self._name].protocol
        self._reporter = Reporter(protocol, start.nodes)
        self._life = start.life
        self.is_alive = True
        self.is_halted = False
        with suppress(InvalidStateError):  # she has had an earlier node
            self.seated.set_result(None)

    def _take_over(self, population: Population) -> None:
        """Give the new node what its seat has stored; it also works without that."""
        data = bytes(self._handover)
        self._handover.clear()
        try:
            handover = Handover(*load_exactly(data, self._classes))
            population.do_apply(self._name, take_over, (handover,))
        except (NotSerializable, P2PError) as error:
            _log.warning("your node lacks what its seat has stored: %s", error)

    def _run(self, frame: frames.Input) -> None:
        """Pass a message, a timer or a call to the node."""
        driver = self._driver
        driver.begin(frame)
        if self._reporter is not None:
            self._reporter.on_reaction()
        match frame.task:
            case frames.Deliver(sender, data):
                driver.deliver(sender, data)
            case frames.Fire(timer):
                driver.fire(timer)
            case frames.Call(number, verb, arguments):
                operation = self._call_for_room(verb, arguments, frame.cause)
                operation.then(partial(self._on_end, number, dump_exactly))
                if verb == "bootstrap":
                    operation.then(self._on_joined)
            case frames.Granted(number, request):
                self._begin_own(number, request, frame.cause)

    def _begin_own(self, number: int, request: int, cause: int) -> None:
        call = self.own_calls.get(request)
        if call is None or request in self._begun:
            error = "ClusterError", "her laptop has given up this call"
            self._driver.record(frames.Returned(number, error=error))
            return
        self._begun.add(request)
        operation = self._call(*call[:4], cause)
        operation.then(partial(self._on_end, number, dump_or_describe))
        operation.then(partial(self._on_own_end, request))

    def _call_for_room(self, verb: str, arguments: bytes, cause: int) -> Any:
        try:
            args, kwargs = load_exactly(arguments, self._classes)
            method = method_of(self._protocol_class, verb)  # only a public one
            bound = method.bind(args, kwargs, self.find_node)
        except (P2PError, TypeError) as error:
            refused: Operation[None] = Operation(verb)
            refused.fail(P2PError(f"the class of {self._name} differs: {error}"))
            return refused
        return self._call(verb, *bound, cause)

    def _call(self, *command: Any) -> Operation[Any]:
        assert self._population is not None
        return self._population.do("call", self._name, *command)

    def find_node(self, peer: Any) -> Contact | None:
        """Return the node that a name, index, address or guest refers to, if any."""
        peer = getattr(peer, "address", peer)
        for index, (name, contact) in self.roster.items():
            is_index = type(peer) is int and peer in (index, index - len(self.roster))
            if is_index or peer in (name, contact.address):
                return contact
        return None

    def _on_end(
        self, number: int, dump: Callable[[Any, int], bytes], operation: Operation[Any]
    ) -> None:
        error = operation.error
        value = b""
        try:
            value = b"" if error else dump(operation.result, frames.MAX_VALUE_BYTES)
        except NotSerializable as cause:
            error = P2PError(f"the result cannot leave {self._name}'s laptop: {cause}")
        described = (
            (type(error).__name__[:100], truncate(error, 300)) if error else None
        )
        self._driver.record(frames.Returned(number, value, described))
        if self._reporter is not None:
            self._reporter.hurry()

    def _on_own_end(self, request: int, operation: Operation[Any]) -> None:
        def complete() -> None:
            call = self.own_calls.pop(request, None)
            self._begun.discard(request)
            if call is None:
                return
            if operation.error is None:
                call.future.set_result(operation.result)
            else:
                call.future.set_exception(operation.error)

        self._endings.append(complete)

    def _on_joined(self, operation: Operation[Any]) -> None:
        def complete() -> None:
            if operation.error is not None:
                _log.warning("your node may be cut off: %s", operation.error)
            with suppress(InvalidStateError):
                self.joined.set_result(None)

        self._endings.append(complete)

    def _on_event(self, record: Record) -> None:
        self._drop_warnings.on_record(record)
        if isinstance(record.event, Crashed) and not self._is_stopped:
            self._on_crash(crash_error(self._name, record.event))

    def _halt(self) -> None:
        self.is_alive = self.is_away = False
        self._reporter = None
        if (population := self._population) is not None:
            self._population = None
            population.nodes[self._name].kill()
        if not self._is_stopped:
            for request in list(self.own_calls):
                self._fail(request, "your node is dead: the lecturer has ended it")

    def _fail(self, request: int, reason: str) -> None:
        self._begun.discard(request)
        if (call := self.own_calls.pop(request, None)) is not None:
            call.future.set_exception(ClusterError(reason))


def _copy(value: Any) -> Any:
    """Copy an argument or a result, which two threads must not share."""
    try:
        return copy.deepcopy(value)
    except Exception as error:
        reason = f"cannot copy a {type(value).__name__} to or from a node: {error}"
        raise ClusterError(reason) from error


def _config_of(protocol_class: type[Any], settings: Any) -> Any:
    """Return the room's settings as the class's own; it may add some with defaults."""
    try:
        return convert(settings, protocol_class.Config)
    except msgspec.ValidationError as error:
        reason = (
            f"the room's settings do not fit {protocol_class.__name__}.Config: {error}"
            "; give each setting that you have added a default"
        )
        raise ClusterError(reason) from None
