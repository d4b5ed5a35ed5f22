"""A student's class, wrapped in the interface that drivers need.

The `ProtocolSpec` supplies everything that a driver requires of a protocol. The
wrapped class receives messages and method calls, and acts through a `Context` that
validates its actions. Its errors become a `StudentError` with the student's lines.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial, partialmethod
from typing import Any, ClassVar

from msgspec.structs import astuple

from p2pkit.core import (
    Address,
    Contact,
    Context,
    Event,
    Finished,
    Joined,
    LabError,
    LocalProtocolError,
    Operation,
    Protocol,
    RemoteProtocolError,
    Timer,
)
from p2pkit.core.async_methods import AsyncMethods
from p2pkit.core.causes import node_of
from p2pkit.core.context import done
from p2pkit.core.driver import require_ran
from p2pkit.core.tasks import AsyncCall, Canceled, end_step
from p2pkit.harness.scenarios.plain_values import as_returned
from p2pkit.harness.scenarios.scenario import ProtocolSpec
from p2pkit.harness.scenarios.student_calls import CALL_MONITOR, Endless, student_error
from p2pkit.harness.scenarios.student_errors import StudentError

REQUIRED_METHODS = ("bootstrap", "receive")
STREAM_METHODS = ("on_connected", "on_closed")


class _Returned(Event, frozen=True):
    """A method that had to wait has returned; an event also leaves the sandbox."""

    method: str
    value: Any


class ExaminedContext:
    """A context that validates each action and forwards it to the driver's context.

    `me`, `rng`: as in `core.Context`.
    """

    def __init__(
        self, inner: Any, spec: ProtocolSpec, guard: Callable[..., Any]
    ) -> None:
        self._inner = inner
        self._node = node_of(inner)
        self._spec = spec
        self._guard = guard
        self.me = inner.me
        self.rng = inner.rng
        self.sends = self.timers = 0
        self._emitted: list[Event] = []

    def now(self) -> float:
        """Return the seconds since the run began."""
        now_s: float = self._inner.now()
        return now_s

    def monotonic(self) -> float:
        """Return seconds on a clock that never steps."""
        now_s: float = self._inner.monotonic()
        return now_s

    def send(self, to: Address | Contact, message: Any) -> None:
        """Send one message."""
        if isinstance(to, Contact):
            to = to.address
        self.sends += 1
        if self.sends > self._spec.most_sends:
            reason = (
                f"one call sent more than {self._spec.most_sends:,} messages: does a "
                "loop never end?"
            )
            raise StudentError(reason)
        self._inner.send(address_of(to), self._validate(message))

    def after(self, delay_s: float, call: Callable[[], None]) -> Timer:
        """Call `call` once, `delay_s` seconds from now."""
        self.timers += 1
        if self.timers > self._spec.most_timers:
            reason = f"one call set more than {self._spec.most_timers:,} timers"
            raise StudentError(reason)
        what: Any = call
        if not callable(what):
            reason = "ctx.after takes a function, such as self.on_round without ()"
            raise StudentError(reason)
        name = getattr(call, "__name__", "a timer")
        guarded = partial(self._guard, name, lambda: require_ran(what()))
        timer: Timer = self._inner.after(float(delay_s), guarded)
        return timer

    def emit(self, event: Event) -> None:
        """Report an event."""
        if type(event) in (Finished, Joined) and type(event) not in self._spec.events:
            return  # a base class emits these; checks read only the lab's own events
        if type(event) not in self._spec.events:
            reason = f"ctx.emit takes {_format_types(self._spec.events)}, not {event!r}"
            raise StudentError(reason)
        for value in astuple(event):
            if isinstance(value, AsyncCall):
                reason = f"{type(event).__name__} cannot be reported: {value.advice()}"
                raise StudentError(reason)
        self._emitted.append(event)
        self._inner.emit(event)

    def connect(self, to: Address) -> None:
        """Open a stream."""
        self._inner.connect(address_of(to))

    def close(self, to: Address) -> None:
        """Close the stream to a peer."""
        self._inner.close(address_of(to))

    def _validate(self, message: Any) -> Any:
        """Validate a message's type and fields, and return it."""
        codec = self._spec.codec
        kinds = self._spec.messages
        if type(message) not in kinds:
            reason = f"ctx.send takes {_format_types(kinds)}, not {message!r}"
            raise StudentError(reason)
        try:
            codec.decode(codec.encode(message))
        except LocalProtocolError as error:
            raise StudentError(str(error)) from error
        except Exception as error:
            reason = f"{message!r} cannot be sent: {error.__cause__ or error}"
            raise StudentError(reason) from error
        return message


class Examined(Protocol):
    """A wrapper that lets any driver run a student's class; made by `examined`.

    It exposes the class's public methods, so it also works in a `Cluster`.
    """

    spec: ClassVar[ProtocolSpec]
    inside: ClassVar[type[Any]]
    failure: StudentError | None = None  # the wrapped class's latest error

    def __init__(self, ctx: Context, config: Any) -> None:
        super().__init__(ctx, config)
        self._checked_ctx = ExaminedContext(ctx, self.spec, self._guard)
        self._wrapped = self._guard("__init__", self.inside, self._checked_ctx, config)

    @classmethod
    def _register_peer(cls, address: Address) -> None:
        """Register a node of the same run that runs another class; a no-op here."""

    @classmethod
    def _running(cls) -> AbstractContextManager[None]:
        """Return a context in which all new nodes belong to one run."""
        return nullcontext()

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[None]:
        """Pass the initial contacts to the wrapped class's ``bootstrap``."""
        self.contacts = tuple(contacts)
        self._call_wrapped("bootstrap", self.contacts)
        return done("bootstrap")

    def receive(self, sender: Address, message: Any) -> None:
        """Handle one message."""
        self._guard(
            "receive", lambda: require_ran(self._wrapped.receive(sender, message))
        )

    def on_connected(self, peer: Address) -> None:
        """Handle a stream that opened."""
        self._call_wrapped("on_connected", peer)

    def on_closed(self, peer: Address) -> None:
        """Handle a stream that closed."""
        self._call_wrapped("on_closed", peer)

    def _call_plain(self, verb: str, *args: Any) -> Any:
        """Call a public method and return its result as a plain value."""
        earlier_events = len(self._checked_ctx._emitted)
        result = self._call_wrapped(verb, *args)
        if verb in getattr(self.inside, "_returning", ()):
            report = partial(self._report_result, args, earlier_events)
            if isinstance(result, Operation):
                self._guard(verb, result.then, lambda ended: report(ended.result))
            elif result is not None:
                self._guard(verb, report, result)
            return None
        if not isinstance(result, Operation):
            return as_returned(result)
        if result.done:
            return as_returned(self._guard(verb, lambda: result.result))
        result.then(partial(self._on_late_result, verb))
        return None

    def _on_late_result(self, verb: str, ended: Operation[Any]) -> None:
        if verb in getattr(self.inside, "_unread_results", ()) and ended.error is None:
            return
        if _Returned not in self.spec.events:
            _require_no_result(verb, ended)
        elif not isinstance(ended.error, Canceled):
            self.ctx.emit(_Returned(verb, as_returned(ended.result)))

    def _report_result(
        self, args: tuple[Any, ...], earlier_events: int, result: object
    ) -> None:
        """Emit a call's result, which may come late, as the event that checks read.

        A lab's base class names such methods in `_returning`, and makes the event.
        """
        emitted = self._checked_ctx._emitted[earlier_events:]
        if event := self._wrapped._event_of_result(result, emitted, *args):
            self.ctx.emit(event)

    def _take_replies(self) -> None:
        """Pass replies on like any message: the wrapped class has asked for them."""

    def _close_async_tasks(self) -> None:
        if isinstance(wrapped := getattr(self, "_wrapped", None), AsyncMethods):
            wrapped._close_async_tasks()

    def stop(self) -> None:
        """Call the wrapped class's ``stop`` method, if it has one."""
        if callable(getattr(self._wrapped, "stop", None)):
            self._call_wrapped("stop")

    def _call_wrapped(self, method: str, *args: Any) -> Any:
        return self._guard(method, getattr(self._wrapped, method), *args)

    def _guard(self, name: str, call: Callable[..., Any], *args: Any) -> Any:
        """Call the wrapped class with fresh send and timer counts; record errors."""
        self._checked_ctx.sends = self._checked_ctx.timers = 0
        try:
            with CALL_MONITOR:
                result = call(*args)
                end_step(getattr(self, "_wrapped", None))
                return result
        except RemoteProtocolError:
            raise  # the student's way to report an invalid message from a peer
        except (Exception, Endless) as error:
            self.failure = student_error(error, f"{self.inside.__name__}.{name}")
            raise self.failure from error


def one_run(protocol: type[Any]) -> AbstractContextManager[None]:
    """Return a context in which all new nodes of a wrapped class belong to one run."""
    return protocol._running() if issubclass(protocol, Examined) else nullcontext()


def register_peer(protocol: type[Any], address: Address) -> None:
    """Tell a wrapped class of a node in the same run that runs another class."""
    if issubclass(protocol, Examined):
        protocol._register_peer(address)


def _require_no_result(verb: str, ended: Operation[Any]) -> None:
    """Raise the error of a method that had to wait; reject a result, as it is late."""
    if ended.result is not None:
        reason = (
            f"{verb} returned a value after an await, when its caller had gone on: "
            "do not return the result, but report it as the exercise says"
        )
        raise StudentError(reason)


def examined(inside: type[Any], spec: ProtocolSpec) -> type[Examined]:
    """Wrap a student's class so that drivers can run it.

    Raises
    ------
    LabError
        If the class lacks a method of the protocol.
    """
    streams = STREAM_METHODS if spec.carrier == "stream" else ()
    for method in (*REQUIRED_METHODS, *streams, *spec.verbs):
        if not callable(getattr(inside, method, None)):
            reason = f"class {inside.__name__} has no method {method}: write it"
            raise LabError(reason)
    attributes = {"inside": inside, "__doc__": inside.__doc__}
    return with_face(Examined, inside.__name__, spec, attributes)


def with_face[E: "Examined"](
    kind: type[E], name: str, spec: ProtocolSpec, more: Mapping[str, Any]
) -> type[E]:
    """Subclass `kind` with the attributes and methods that `spec` describes."""
    verbs = {verb: partialmethod(kind._call_plain, verb) for verb in spec.verbs}
    attributes = {
        "codec": spec.codec,
        "carrier": spec.carrier,
        "Config": spec.config,
        "spec": spec,
        **verbs,
        **more,
    }
    return type(name, (kind,), attributes)


def address_of(value: Any) -> Address:
    """Validate an address and convert it to built-in types.

    Raises `StudentError` if it is not a (host, port) pair.
    """
    if isinstance(value, tuple) and len(value) == 2:
        host, port = value
        if isinstance(host, str) and isinstance(port, int):
            return str(host), int(port)
    reason = f"send takes the address of a peer first, as (host, port), not {value!r}"
    raise StudentError(reason)


def _format_types(kinds: Iterable[type]) -> str:
    return " or ".join(f"a {kind.__name__}" for kind in kinds) or "nothing here"
