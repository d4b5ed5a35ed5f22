"""The grader's side of the sandbox: zygotes, child processes, and sandboxed nodes."""

import contextlib
import gc
import math
import os
import pickle
import platform
import signal
import socket
import subprocess
import sys
import time
import weakref
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack
from functools import partial
from typing import Any, ClassVar, NoReturn, Self

import msgspec

from p2pkit.classroom.labs.case_parameters import case_ticket
from p2pkit.classroom.sandbox import guards, isolation, wire, zygote
from p2pkit.classroom.sandbox.child import Cell
from p2pkit.classroom.sandbox.isolation import MIB, Allowance, Limits, UsageAccount
from p2pkit.classroom.sandbox.own_time import ChildSocket, family_cpu_s
from p2pkit.core import Address, LabError, Protocol, RemoteProtocolError, Timer
from p2pkit.core.context import StreamContext
from p2pkit.core.driver import signal_name
from p2pkit.harness.scenarios.base_class import spec_of
from p2pkit.harness.scenarios.plain_values import as_returned
from p2pkit.harness.scenarios.scenario import ProtocolSpec
from p2pkit.harness.scenarios.student_errors import NeverEnds, NotWritten, StudentError
from p2pkit.harness.scenarios.student_protocol import Examined, with_face
from p2pkit.net.node import NetContext
from p2pkit.runtime.debuggers import undebugged_children
from p2pkit.untrusted import effects, values

TOTAL_MEMORY_BYTES = 1024 * MIB
"""Memory budget of all children together; each still gets `MIN_MEMORY_BYTES`."""

MIN_MEMORY_BYTES = 16 * MIB
"""Minimum memory per child. A process needs 1 to 2 MiB, and so does each node in it."""

COLLECT_THRESHOLD = 128
"""Child count that triggers garbage collection, which frees nodes held in cycles."""

ENDLESS_HINT = "does a loop never stop?"

START_TIMEOUT_S = 60.0
"""Timeout for a zygote to finish its imports, even on a heavily loaded machine."""


class SandboxUnavailable(LabError):
    """Student code cannot be run safely on this machine."""


def require_isolation(trust: bool) -> None:
    """Raise `SandboxUnavailable` if student code would run without a seccomp filter.

    Windows is rejected even with `trust`, because it cannot fork.
    """
    is_windows = platform.system() == "Windows"
    if (is_windows or not trust) and (why := isolation.why_no_seccomp()):
        reason = (
            f"{why}: student code could read your files and talk to the network. Grade "
            "on Linux, or in a Linux container or virtual machine"
        )
        if not is_windows:
            reason += "; or, if you trust every submission as you trust your own code, "
            reason += "add --trust"
        raise SandboxUnavailable(reason)


def why_no_sandbox() -> str:
    """Return why the sandbox is unavailable, or an empty string if it works.

    It starts a real child, since a container may block any step of that.
    """
    if why := isolation.why_no_seccomp():
        return why
    try:
        with Sandbox(trust=False) as sandbox:
            sandbox.load([Cell(1, "a trial", "answer = 1")])
            answered = SandboxSubject(sandbox).value("answer") == 1
    except LabError as error:
        return f"cannot start the sandbox: {error}"
    return "" if answered else "the sandbox started but does not respond"


class Sandbox:
    """A set of isolated processes that run the cells of one submission.

    `preload` lists the modules that the cells and the lab import; the cells may not use
    those in `closed`. With `trust`, the system call filter is not installed, so it also
    runs where there is none.
    """

    def __init__(
        self,
        preload: Sequence[str] = (),
        limits: Limits | None = None,
        *,
        closed: Sequence[str] = (),
        trust: bool = False,
    ) -> None:
        require_isolation(trust)
        self.preload = tuple(preload)
        self.closed = tuple(closed)
        self.trust = trust
        self.limits = limits or Limits()
        self.notices: dict[str, int] = {}  # remarks about the code, with counts
        self.open_account()
        self.run: object = None  # identifies the current run in virtual time
        self.hosts = HostPool(lambda cells: self._spawn(self._node_zygote, cells))
        self._parameters_ticket = ""  # decides `lab.parameters` in new children
        self._process: subprocess.Popen[bytes] | None = None
        self._last_child = 0
        self._numbers: list[int] = []  # of the loaded cells
        self._memory_of: dict[int, int] = {}  # bytes of memory, by child number
        self._zygote_of: dict[int, ZygoteClient] = {}
        self._collect_at = COLLECT_THRESHOLD

    @undebugged_children()
    def __enter__(self) -> Self:
        environment = zygote.ENVIRONMENT | {"LANG": "C.UTF-8", "PATH": ""}
        # A Python from `module load` may not start without it.
        environment["LD_LIBRARY_PATH"] = os.environ.get("LD_LIBRARY_PATH", "")
        with ExitStack() as theirs:
            ends = []
            for _ in range(2):
                ours, end = socket.socketpair()
                ours.settimeout(START_TIMEOUT_S)
                ends.append((ours, theirs.enter_context(end)))
            (bare, stdin), (knowing, second) = ends
            self._node_zygote = ZygoteClient(bare)
            self._check_zygote = ZygoteClient(knowing)
            code = zygote.start_script(
                zygote.__name__,
                self.preload,
                self.closed,
                self.trust,
                second.fileno(),
                os.getpid(),
            )
            with isolation.without_aslr():
                self._process = subprocess.Popen(
                    [sys.executable, "-S", "-s", "-P", "-B", "-c", code],
                    stdin=stdin.fileno(),
                    stdout=subprocess.DEVNULL,
                    pass_fds=[second.fileno()],
                    env=environment,
                    cwd="/",
                    start_new_session=True,
                )
        return self

    def __exit__(self, *_error: object) -> None:
        self._node_zygote.close()
        self._check_zygote.close()
        if self._process is not None:
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(5.0)  # it reaps its children, and exits
            self._process.kill()  # if not; its children die too, see `die_with_parent`
            self._process.wait()
        # A check or a driver may have taken this for a fault of the student's code.
        if failure := self._node_zygote._failure or self._check_zygote._failure:
            raise failure

    def open_account(self, allowance: Allowance | None = None) -> UsageAccount:
        """Start and return a new resource account for the next check."""
        self.account = UsageAccount(allowance or Allowance(), self._cpu_s)
        return self.account

    def _cpu_s(self) -> float:
        """Return the processor time so far, with ours: decoding a reply can be slow."""
        theirs_s = family_cpu_s(self._process.pid) if self._process else 0.0
        return theirs_s + time.process_time()

    def load(self, cells: Sequence[Cell]) -> None:
        """Set the notebook cells that new child processes run; they must compile."""
        for client in (self._node_zygote, self._check_zygote):
            client.order(zygote.ZygoteCommand(do="load", cells=list(cells)))
        self._numbers = [cell.number for cell in cells]

    def child(
        self,
        only: Sequence[int] | None = None,
        limits: Limits | None = None,
        *,
        knows_checks: bool = False,
    ) -> ChildConnection:
        """Fork a process that runs some cells, or all, and then waits for requests.

        Without its own `limits` it gets a share of the common memory budget. With
        `knows_checks`, the lab's checks can run inside it.
        """
        self.account.on_child()
        client = self._check_zygote if knows_checks else self._node_zygote
        return self._spawn(client, only, limits)

    def _spawn(
        self,
        client: ZygoteClient,
        only: Sequence[int] | None,
        limits: Limits | None = None,
    ) -> ChildConnection:
        """Fork a process that runs some cells, after collecting unused children."""
        if len(self._zygote_of) >= self._collect_at:
            gc.collect()
            self._collect_at = max(COLLECT_THRESHOLD, 2 * len(self._zygote_of))
        if limits is None:
            left = TOTAL_MEMORY_BYTES - sum(self._memory_of.values())
            share = max(MIN_MEMORY_BYTES, min(self.limits.memory_bytes, left // 8))
            limits = msgspec.structs.replace(self.limits, memory_bytes=share)
        return self._fork(client, limits, self._numbers if only is None else only)

    def trial(self, cells: Sequence[Cell], limits: Limits) -> ChildConnection:
        """Fork a process that test-runs notebook cells and reports on each."""
        return self._fork(self._check_zygote, limits, (), cells)

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Mark the nodes created in this block as part of one run, see `hosts`."""
        self.run = object()
        try:
            yield
        finally:
            self.run = None

    def add_notice(self, message: str) -> None:
        """Record a remark for the grader, and count how often it occurred."""
        if message in self.notices or len(self.notices) < 50:
            self.notices[message] = self.notices.get(message, 0) + 1

    def end(self, number: int) -> zygote.ExitStatus:
        """Terminate a child if it is still running; return how it exited."""
        self._memory_of.pop(number, None)
        return self._zygote_of.pop(number).end(number)

    def release(self, number: int) -> None:
        """Schedule a child for termination with the next command to its fork server."""
        if (client := self._zygote_of.pop(number, None)) is not None:
            del self._memory_of[number]
            client.release(number)

    def register(self, thing: object) -> int:
        """Share an object with children forked from now on; return its index."""
        return self._node_zygote.register(thing)

    def _fork(
        self,
        client: ZygoteClient,
        limits: Limits,
        only: Sequence[int],
        trial: Sequence[Cell] = (),
    ) -> ChildConnection:
        self._last_child += 1
        number = self._last_child
        self._memory_of[number] = limits.memory_bytes
        self._zygote_of[number] = client
        order = zygote.ZygoteCommand(
            do="fork",
            cells=list(trial),
            only=list(only),
            child=number,
            cpu_s=limits.cpu_s,
            memory_bytes=limits.memory_bytes,
            is_trial=bool(trial),
            parameters_ticket=case_ticket() or self._parameters_ticket,
        )
        sock = ChildSocket(
            client.fork(order),
            limits.reply_s,
            find_pid=partial(client.pid_of, number),
            on_sleep=lambda seconds: self.account.on_sleep(seconds),
        )
        return ChildConnection(self, number, sock, limits)


# The grader's handles for a child process and for a zygote.


class ChildConnection:
    """The grader's connection to one sandboxed process: one reply per request.

    The socket identifies the process, so no reply can impersonate another one.
    """

    def __init__(
        self, sandbox: Sandbox, number: int, sock: ChildSocket, limits: Limits
    ) -> None:
        self.sandbox = sandbox
        self.number = number
        self.limits = limits
        self.channel = wire.Channel(sock, limits.reply_bytes)
        # totals over the process's lifetime
        self.calls = 0
        self.waited_s = 0.0
        self.dead = ""
        self.was_fatal = False
        self.has_exited = False

    def ask(self, now_s: float, task: str, *args: Any) -> wire.Answer:
        """Send a request and return the reply, or raise `StudentError` with the cause.

        It raises if the process has exited, is killed for breaking a limit or a rule,
        or the check's account is exhausted.
        """
        if self.dead:
            raise StudentError(self.dead)
        account = self.sandbox.account
        account.on_call()
        began_s = time.monotonic()
        self.calls += 1
        request = pickle.dumps((self.calls, now_s, task, *args))
        try:
            self.channel.send(request)
            frame = self.channel.receive()
            account.on_bytes(len(frame))
            answer = wire.decode_answer(frame)
        except TimeoutError:
            self._fail(f"gave no answer in {self.limits.reply_s:g} s", True)
        except wire.FrameTooLong as error:
            self._fail(f"gave {error}")
        except OSError, wire.ChannelClosed:
            self._fail()
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
            self._fail(f"sent what is no answer: {error}")
        finally:
            self.waited_s += time.monotonic() - began_s
            account.measure()
        self._validate(answer)
        if answer.raised is not None and answer.raised.kind == NeverEnds.__name__:
            account.on_death(answer.raised.text, is_grave=True)
        return answer

    def reports(self, count: int) -> list[wire.CellReport]:
        """Return up to `count` cell reports, fewer if the process stopped early."""
        reports: list[wire.CellReport] = []
        try:
            while len(reports) < count:
                reports.append(wire.decode_report(self.channel.receive()))
        except wire.ChannelClosed, ConnectionError:
            self.has_exited = True
        except OSError, wire.FrameTooLong, msgspec.MsgspecError, ValueError:
            pass  # still running, but silent or sending garbage
        return reports

    def close(self) -> None:
        """Release this process; it is terminated before the next one is forked."""
        if not self.dead:
            self.refuse("this node's process was closed")

    def refuse(self, why: str) -> None:
        """Stop accepting replies from this process, and schedule its termination."""
        self.dead = why
        self.sandbox.release(self.number)

    def end(self, why: str = "") -> str:
        """Terminate the process now; return how it died, or else the given reason."""
        death = self.sandbox.end(self.number)
        limit_s = self.limits.cpu_s
        # The kernel accounts CPU time differently for the limit and for the report.
        if death.signal == signal.SIGXCPU or death.cpu_s > limit_s - 0.5:
            self.was_fatal = True
            return f"used more than {limit_s} s of processor time: {ENDLESS_HINT}"
        if death.signal and not death.was_ours:
            why = f"was ended by {signal_name(death.signal)}"
            if death.signal in (signal.SIGKILL, signal.SIGTERM):  # no child sends these
                failure = SandboxUnavailable(f"a node {why} from outside")
                self.sandbox._node_zygote._failure = failure  # raised when it closes
        return why or f"ended itself with status {death.status}"

    def _validate(self, answer: wire.Answer) -> None:
        """Validate a reply, and record notices about the code that sent it."""
        if answer.number != self.calls or self.channel.has_more:
            self._fail("answered what it was not asked")
        if len(answer.effects) > self.limits.effects:
            self._fail("did more in one call than it may")
        if answer.printed_chars:
            self.sandbox.add_notice("it prints while it runs")
        for name in sorted(guards.REPORTABLE_NAMES.intersection(answer.strange)):
            self.sandbox.add_notice(f"it uses {name}, which is not the context's")

    def _fail(self, why: str = "", is_grave: bool = False) -> NoReturn:
        """Terminate the process, and raise `StudentError` with the reason."""
        self.was_fatal = is_grave
        self.dead = f"the process your code runs in {self.end(why)}"
        self.sandbox.add_notice(self.dead)
        self.sandbox.account.on_death(self.dead, self.was_fatal)
        raise StudentError(self.dead)


class ZygoteClient:
    """The grader's client for one fork server (zygote), over a control socket."""

    def __init__(self, control: socket.socket) -> None:
        self._control = control
        self._socks: dict[int, socket.socket] = {}  # of running children
        self._released: dict[int, socket.socket] = {}  # of children to terminate
        self._index_of: dict[bytes, int] = {}
        self._failure: SandboxUnavailable | None = None

    def close(self) -> None:
        """Close all sockets, which makes the zygote and its children exit."""
        for sock in [self._control, *self._socks.values(), *self._released.values()]:
            sock.close()

    def order(
        self, order: zygote.ZygoteCommand, handed: socket.socket | None = None
    ) -> None:
        """Send the fork server a command, listing the children to terminate first."""
        done, self._released = self._released, {}
        order.done = list(done)
        text = zygote.encode_order(order)
        frame = wire.LENGTH_PREFIX.pack(len(text)) + text
        try:
            sent = 0
            if handed is not None:
                sent = socket.send_fds(self._control, [frame], [handed.fileno()])
            self._control.sendall(frame[sent:])
        except OSError as error:
            raise self._exit_error() from error
        for sock in done.values():
            sock.close()

    def fork(self, order: zygote.ZygoteCommand) -> socket.socket:
        """Fork a child; return the socket connected to it."""
        try:
            ours, theirs = socket.socketpair()
        except OSError as error:
            self._failure = SandboxUnavailable(f"cannot start a node: {error}")
            raise self._failure from error
        self._socks[order.child] = ours
        with theirs:
            self.order(order, theirs)
        return ours

    def register(self, thing: object) -> int:
        """Share an object with children forked from now on; return its index."""
        key = pickle.dumps(thing)
        if key not in self._index_of:
            self._index_of[key] = len(self._index_of)
            self.order(zygote.ZygoteCommand(do="register", known=key))
        return self._index_of[key]

    def end(self, child: int) -> zygote.ExitStatus:
        """Terminate a child if it is still running; return how it exited."""
        self._socks.pop(child).close()
        return self._ask("end", child, zygote.decode_exit_status)

    def pid_of(self, child: int) -> int:
        """Return a running child's process id."""
        return self._ask("find", child, int)

    def _ask[T](self, do: str, child: int, decode: Callable[[bytes], T]) -> T:
        self.order(zygote.ZygoteCommand(do=do, child=child))
        try:
            return decode(wire.Channel(self._control, MIB).receive())
        except (OSError, wire.ChannelClosed, ValueError) as error:
            raise self._exit_error() from error

    def release(self, child: int) -> None:
        """Terminate a child with the next command; its socket stays open until then."""
        self._released[child] = self._socks.pop(child)

    def _exit_error(self) -> SandboxUnavailable:
        output = b""
        with contextlib.suppress(OSError):
            self._control.settimeout(1.0)
            while part := self._control.recv(1 << 16):
                output += part
        text = output.removeprefix(zygote.CRASH_MARKER).decode("utf-8", "replace")
        reason = ": ".join(["the sandbox's fork server ended", *text.splitlines()[-1:]])
        self._failure = self._failure or SandboxUnavailable(reason)
        return self._failure


class SandboxSubject:
    """A `harness.Subject` whose classes, functions and answers run in the sandbox.

    Each check gets its own. Functions and answers from the same cells share one
    process, with `limits`; nodes run in others, see `HostPool`. `structs` are the lab's
    classes that returned values may contain. `behind` maps a name to the numbers of the
    cells that it depends on: only those are run.
    """

    def __init__(
        self,
        sandbox: Sandbox,
        structs: Sequence[type] = (),
        behind: Callable[[str], Sequence[int] | None] = lambda _: None,
        limits: Limits | None = None,
        answering: Sequence[int] | None = None,
    ) -> None:
        self.sandbox = sandbox
        self.structs = tuple(structs)
        self.cells_for = behind
        self.limits = limits
        self.answer_cells = answering  # the cells that compute answers; None for all
        self.has_returned_none = False  # as a function's result, or as an answer
        self._callers: dict[tuple[int, ...] | None, ChildConnection] = {}

    def protocol(
        self, name: str, spec: ProtocolSpec | type[Protocol]
    ) -> type[Sandboxed]:
        spec = spec_of(spec)
        self._ask("check_class", name, spec)
        return sandboxed_class(self.sandbox, name, spec, self.cells_for(name))

    def call(self, name: str, *args: Any) -> Any:
        return self._ask("call", name, *args)

    def value(self, name: str) -> Any:
        return self._ask("value", name)

    def require_own(self, names: Sequence[str]) -> None:
        self._ask("check_origin", names[0], names)

    def close(self) -> None:
        """Release the processes that ran function calls."""
        for caller in self._callers.values():
            caller.close()
        self._callers.clear()

    def _ask(self, task: str, name: str, *args: Any) -> Any:
        # Answers may come from `lab.run()`, which finds classes by their names.
        cells = None if task == "value" else self.cells_for(name)
        answer = self._caller(cells).ask(0.0, task, name, *args)
        if answer.raised is not None:
            raise to_local_error(answer.raised)
        value = as_returned(decode_value(answer.value, self.structs))
        self.has_returned_none |= value is None and task in ("call", "value")
        return value

    def _caller(self, cells: Sequence[int] | None) -> ChildConnection:
        key = None if cells is None else tuple(cells)
        caller = self._callers.get(key)
        if caller is None or caller.dead:
            only = self.answer_cells if cells is None else cells
            caller = self.sandbox.child(only, self.limits, knows_checks=cells is None)
            self._callers[key] = caller
        return caller


# A protocol whose nodes run in sandboxed processes, separate for each node of a run.
#
# Drivers run it like any other: inputs are forwarded to the node's process, and its
# effects come back as data and are applied here, in order. So the grader keeps control
# of the journal, the clock, randomness and the network.

MAX_TIMERS = 10_000
"""Maximum pending timers per node."""


class Sandboxed(Examined):
    """A proxy for a student's class; each instance is backed by a sandboxed node."""

    sandbox: ClassVar[Sandbox]
    name: ClassVar[str]
    known: ClassVar[int]
    cells: ClassVar[Sequence[int] | None]
    places: ClassVar[set[Address]]
    ctx: StreamContext

    def __init__(self, ctx: Any, config: Any) -> None:
        Protocol.__init__(self, ctx, config)
        self._timers: dict[int, Timer] = {}
        self._is_on_sockets = isinstance(ctx, NetContext)
        self.places.add(ctx.me.address)
        self.sandbox.account.on_child()
        run = self.sandbox.run
        ticket = case_ticket() or self.sandbox._parameters_ticket
        self._slot = self.sandbox.hosts.allocate(
            self.cells, ctx.me.address, run, ticket
        )
        weakref.finalize(self, self._slot.release)
        self._request("make", self.name, self.known, ctx.me, ctx.rng, config)

    @classmethod
    def _register_peer(cls, address: Address) -> None:
        cls.places.add(address)

    @classmethod
    def _running(cls) -> AbstractContextManager[None]:
        return cls.sandbox.running()

    def receive(self, sender: Address, message: Any) -> None:
        self._request("receive", sender, self.codec.encode(message))

    def _call_plain(self, verb: str, *args: Any) -> Any:
        value = self._request("ask", verb, *args)
        return as_returned(decode_value(value, self.spec.messages))

    def stop(self) -> None:
        """Call the sandboxed node's `stop` method, if it has one."""
        self._call_wrapped("stop")

    def _call_wrapped(self, method: str, *args: Any) -> bytes:
        return self._request("notify", method, *args)

    def _request(self, task: str, *args: Any) -> bytes:
        try:
            slot = self._slot
            answer = slot.host.remote.ask(self.ctx.now(), task, slot.number, *args)
            for effect in answer.effects:
                self._apply(effect)
            if answer.raised is not None:
                raise to_local_error(answer.raised)
        except StudentError as error:
            self.failure = error
            raise
        return answer.value

    def _apply(self, effect: effects.Effect) -> None:
        """Validate one effect of the node and apply it."""
        match effect:
            case effects.Sent(to) | effects.Opened(to) if self._is_outside(to):
                self.sandbox.add_notice("it sends to addresses that are not its peers'")
            case effects.Sent(to, data):
                self.ctx.send(to, self._message(data))
            case effects.TimerSet(number, delay_s):
                self._set_timer(number, delay_s)
            case effects.TimerCanceled(number):
                if (timer := self._timers.pop(number, None)) is not None:
                    timer.cancel()
            case effects.Emitted(data):
                self.ctx.emit(self._event(data))
            case effects.Opened(to) if self.carrier == "stream":
                self.ctx.connect(to)
            case effects.Closed(to) if self.carrier == "stream":
                self.ctx.close(to)
            case _:
                self._refuse("used an operation that its transport lacks")

    def _is_outside(self, to: Address) -> bool:
        """Return whether a real address does not belong to a node of this run.

        Loopback is not safe either: the machine's own services listen there.
        """
        return self._is_on_sockets and to not in self.places

    def _message(self, data: bytes) -> Any:
        try:
            message = self.codec.decode(data)
        except RemoteProtocolError:
            self._refuse("sent data that is not a message")
        if type(message) not in self.spec.messages:
            self._refuse("sent a message type that is not in this protocol")
        return message

    def _event(self, data: bytes) -> Any:
        try:
            event = values.load(data, (*self.spec.messages, *self.spec.events))
        except values.NotSerializable:
            event = None
        if type(event) not in self.spec.events:
            self._refuse("emitted an event type that is not in this lab")
        return event

    def _set_timer(self, number: int, delay_s: float) -> None:
        if number in self._timers or not math.isfinite(delay_s):
            self._refuse("set an invalid timer")
        if len(self._timers) >= MAX_TIMERS:
            reason = f"more than {MAX_TIMERS:,} timers are set: does a round set two?"
            raise StudentError(reason)
        self._timers[number] = self.ctx.after(delay_s, lambda: self._fire_timer(number))

    def _fire_timer(self, number: int) -> None:
        del self._timers[number]
        self._request("fire_timer", number)

    def _refuse(self, what: str) -> NoReturn:
        """Reject a reply that no honest child would send, and all later ones."""
        reason = f"the process your code runs in {what}"
        self.sandbox.add_notice(reason)
        self._slot.host.remote.refuse(reason)
        raise StudentError(reason)


def sandboxed_class(
    sandbox: Sandbox, name: str, spec: ProtocolSpec, cells: Sequence[int] | None = None
) -> type[Sandboxed]:
    """Return a class for drivers that runs the student's class `name` sandboxed.

    Its nodes first run the given cells, by default all.
    """
    known = sandbox.register(spec)
    places = set[Address]()
    face = {"sandbox": sandbox, "known": known, "cells": cells, "places": places}
    return with_face(Sandboxed, name, spec, {"name": name, **face})


def decode_value(data: bytes, known: Sequence[type]) -> Any:
    """Decode a value from the sandbox; raise `StudentError` if it is not plain."""
    try:
        return values.load(data, known)
    except values.NotSerializable as error:
        reason = f"what came back is no plain value: {error}"
        raise StudentError(reason) from None


def to_local_error(raised: wire.Raised) -> LabError | RemoteProtocolError:
    """Return the local exception for an error raised in the sandbox."""
    match raised.kind:
        case "RemoteProtocolError":
            return RemoteProtocolError(raised.text)
        case "LabError":
            return LabError(raised.text)
    kinds = {"NotWritten": NotWritten, "NeverEnds": NeverEnds}
    kind: type[StudentError] = kinds.get(raised.kind, StudentError)
    return kind(raised.text, raised.lines, raised=raised.classes)


# Hosts: processes that hold nodes, at most one from each run.
#
# Two nodes of one run never share a process, so they can communicate only by messages.
# Nodes of different runs may, because one run's state is of no use in another. So a
# process is forked for the first run with a node at some address, and is reused for
# that address in later runs: a fork costs as much as fifty messages.

MAX_NODES = 8
"""Maximum nodes that one process holds over its lifetime; they share its limits."""

CPU_REUSE_DIVISOR = 4
"""A process that may have used 1/4 of its CPU limit accepts no new node."""

MAX_IDLE_HOSTS = 256
"""Maximum idle processes kept for later runs."""


class Host:
    """A sandboxed process that runs several of the student's nodes."""

    def __init__(self, remote: ChildConnection) -> None:
        self.remote = remote
        self.run: object = None
        self.nodes = self._released = 0
        self._is_pooled = True

    def can_serve(self, run: object) -> bool:
        """Return whether this process can accept a node of the given run."""
        remote = self.remote
        is_fresh = remote.waited_s < remote.limits.cpu_s / CPU_REUSE_DIVISOR
        is_free = self.nodes < MAX_NODES and run is not self.run
        return is_free and is_fresh and not remote.dead

    def on_release(self) -> None:
        """Record that one of the nodes is no longer needed."""
        self._released += 1
        self._close_if_empty()

    def retire(self) -> None:
        """Accept no more nodes; the process is closed when the last is released."""
        self._is_pooled = False
        self._close_if_empty()

    def _close_if_empty(self) -> None:
        if not self._is_pooled and self._released == self.nodes:
            self.remote.close()


class NodeSlot:
    """A slot in a process, reserved for one node of a simulation run."""

    def __init__(self, host: Host, run: object) -> None:
        host.run = run
        host.nodes += 1
        self.host = host
        self.number = host.nodes

    def release(self) -> None:
        """Free the node's slot in its sandboxed process."""
        self.host.on_release()


class HostPool:
    """The pool of host processes; `make` forks one that has run the given cells."""

    def __init__(self, make: Callable[[Sequence[int] | None], ChildConnection]) -> None:
        self._make = make
        self._hosts: dict[tuple[tuple[int, ...] | None, Address, str], Host] = {}

    def retire_all(self) -> None:
        """Give later nodes new processes, which know nothing of the runs so far."""
        while self._hosts:
            self._hosts.popitem()[1].retire()

    def allocate(
        self,
        cells: Sequence[int] | None,
        address: Address,
        run: object,
        ticket: str = "",
    ) -> NodeSlot:
        """Allocate a slot for a node; one outside any run gets a dedicated process.

        A process serves only the `ticket` with whose parameters it has run its cells.
        """
        if run is None:
            host = Host(self._make(cells))
            slot = NodeSlot(host, run)
            host.retire()
            return slot
        key = (None if cells is None else tuple(cells), address, ticket)
        kept = self._hosts.get(key)
        if kept is None or not kept.can_serve(run):
            if kept is not None:
                self._hosts.pop(key).retire()
            elif len(self._hosts) >= MAX_IDLE_HOSTS:
                self._hosts.pop(next(iter(self._hosts))).retire()
            kept = self._hosts[key] = Host(self._make(cells))
        return NodeSlot(kept, run)
