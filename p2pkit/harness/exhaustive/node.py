"""One node of a search: the user's protocol object, run one input at a time."""

import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import count
from types import CoroutineType
from typing import Any, NamedTuple, NoReturn

from p2pkit.core import (
    Address,
    Contact,
    Crashed,
    Event,
    LocalProtocolError,
    Operation,
    P2PError,
    RemoteProtocolError,
)
from p2pkit.core.driver import MAX_DATAGRAM_BYTES, require_ran
from p2pkit.core.events import detached
from p2pkit.core.iterators import collect
from p2pkit.harness.exhaustive import deadlines
from p2pkit.harness.exhaustive.fingerprint import Fingerprinter, Value, global_ids
from p2pkit.harness.exhaustive.randomness import ModelRandom
from p2pkit.harness.exhaustive.timers import ModelTimer, Timers
from p2pkit.introspection.attributes import note_initial_attributes
from p2pkit.introspection.own_settings import OwnSettings
from p2pkit.observe.values import copied

Input = tuple[Any, ...]
"""The name of an ``on_...`` method of `ModelNode`, followed by its arguments."""

Message = tuple[int, int, bytes]
"""The indices of the sender and the receiver, and the payload."""

Output = tuple[Any, ...]
"""What properties can see of a step: ``("event", event)``, ``("begin", slot, method,
arguments)`` or ``("end", slot, outcome, result)``. A slot numbers a pending call."""

NEW = "new"
ALIVE = "alive"
DEAD = "dead"


class Unsupported(BaseException):  # which neither a protocol nor a property catches
    """A protocol or a property needs something that a search does not model."""


class NodeSpec(NamedTuple):
    """What it takes to build a node; `indices` maps each address to its node.

    A node that `shares_timers` keeps one timer for all its requests, as in a driver.
    """

    protocol: Any
    settings: OwnSettings
    me: Contact
    indices: Mapping[Address, int]
    seed: int
    shares_timers: bool = False


class ModelContext:
    """The `Context` of a searched node; it collects what the node does in one step."""

    epoch_s = 1_735_689_600.0  # as in a simulation

    def __init__(self, spec: NodeSpec) -> None:
        self.me = spec.me
        self._spec = spec
        self.rng = ModelRandom(f"{spec.seed}/{spec.me.address}")
        self.timers = Timers()
        self.sent: list[Message] = []
        self.outputs: list[Output] = []
        self.reached: set[tuple[str, str]] = set()

    def now(self) -> float:
        """Return the time on the node's clock."""
        reader = sys._getframe(1).f_globals.get("__name__", "")
        if not reader.startswith("p2pkit.core."):  # whose timeouts are timers
            self.reached.add(("clock", "read"))
        return self.timers.now_s

    monotonic = now

    def send(self, to: Address | Contact, message: Any) -> None:
        """Send a message; one to an unknown address is lost."""
        if isinstance(to, Contact):
            to = to.address
        data = self._spec.protocol.codec.encode(message)
        indices = self._spec.indices
        self.reached.add(("messages", type(message).__name__))
        if to in indices and len(data) <= MAX_DATAGRAM_BYTES:
            self.sent.append((indices[self.me.address], indices[to], bytes(data)))

    def after(self, delay_s: float, call: Callable[[], None]) -> ModelTimer:
        """Set a timer."""
        return self.timers.add(delay_s, call)

    def emit(self, event: Event) -> None:
        """Record an event."""
        self.reached.add(("events", type(event).__name__))
        self.outputs.append(("event", detached(event)))

    def bind(self, *_: Any) -> NoReturn:
        """Refuse to open another socket."""
        reason = "it opens a second socket"
        raise Unsupported(reason)


class ModelNode:
    """A live node. The same inputs always bring it to the same state."""

    has_exact_fingerprint = True  # whether nodes with equal ones are interchangeable

    def __init__(self, spec: NodeSpec) -> None:
        self.spec = spec
        self.ctx = ModelContext(spec)
        self.protocol: Any = None
        self.status = NEW
        self.is_joining = False
        self.crash: Crashed | None = None
        self.calls: dict[int, str] = {}  # the methods of the pending calls, by slot

    def apply(self, stimulus: Input, choices: Sequence[int] = ()) -> None:
        """Handle one input; `ctx` then holds what the node did."""
        ctx = self.ctx
        kind = stimulus[0]
        ctx.sent = []
        ctx.outputs = []
        ctx.reached = set()
        ctx.rng.begin_step(choices, is_delivery=kind == "receive")
        try:
            getattr(self, f"on_{kind}")(*stimulus[1:])
            while call := ctx.timers.take_expedited():
                with suppress(RemoteProtocolError):
                    call()
        except Exception as error:  # noqa: BLE001  # a bug in the protocol's class
            self.crash = Crashed.of(error)
            self.on_crash()
        if self.spec.shares_timers:
            deadlines.keep_shared_timers(ctx.timers)
        else:
            deadlines.separate_deadlines(ctx.timers)
        ctx.timers.end_step()

    def on_start(self) -> None:
        """Construct the protocol object."""
        rng = self.ctx.rng
        before = rng.ids, rng.rounds
        # As in a driver, the constructor draws the same values after each restart.
        rng.ids = rng.rounds = 0
        rng.begin_step(None, is_delivery=False)
        config = self.spec.settings.for_node(str(self.spec.me.address))
        self.protocol = self.spec.protocol(self.ctx, config)
        note_initial_attributes(self.protocol)
        rng.ids = max(rng.ids, before[0])
        rng.rounds = max(rng.rounds, before[1])
        self.status = ALIVE

    def on_join(self, contacts: Sequence[Address]) -> None:
        """Start the node unless it runs, and call its ``bootstrap``."""
        if self.status == NEW:
            self.on_start()
        with suppress(P2PError):  # a node whose join fails keeps running
            joining = self._started(self.protocol.bootstrap(list(contacts)))
            if isinstance(joining, Operation):
                self.is_joining = True
                joining.then(self._on_joined)

    def on_restart(self, contacts: Sequence[Address]) -> None:
        """Crash, and start again with what ``save`` returns."""
        saved = self.protocol.save()
        self.on_crash()
        self.on_start()
        if saved is not None:
            self.protocol.restore(saved)
        self.on_join(contacts)

    def on_crash(self) -> None:
        """Stop at once; the outcomes of pending calls are unknown."""
        reason = "the node has crashed" if self.crash else "the node was killed"
        for slot in list(self.calls):
            self._end_call(slot, "unknown", reason)
        self.close()
        self.protocol = None
        self.status = DEAD
        self.is_joining = False
        self.ctx.timers = Timers(self.ctx.timers.now_s, self.ctx.timers.serial)

    def on_receive(self, sender: int, data: bytes) -> None:
        """Handle a message."""
        with suppress(RemoteProtocolError):  # a driver only counts these
            message = self.spec.protocol.codec.decode(data)
            self.protocol.receive(list(self.spec.indices)[sender], message)

    def on_timer(self, *indices: int) -> None:
        """Fire a timer, or several deadlines at one moment."""
        for call in [self.ctx.timers.take(index) for index in indices]:
            with suppress(RemoteProtocolError):
                require_ran(call())

    def on_clock(self, now_s: float) -> None:
        """Advance the clock."""
        self.ctx.timers.set_clock(now_s)

    def on_call(self, verb: str, args: Value) -> None:
        """Call a public method."""
        slot = next(slot for slot in count() if slot not in self.calls)
        self.calls[slot] = verb
        self.ctx.outputs.append(("begin", slot, verb, args.value))
        try:
            result = self.call(verb, args.value, {})
        except P2PError as error:
            self._fail_call(slot, error)
            return
        if isinstance(result, Operation):
            result.then(partial(self._on_result, slot))
        else:
            self._end_call(slot, "ok", result)

    def call(self, verb: str, args: Sequence[Any], kwargs: dict[str, Any]) -> Any:
        """Return the result of a method, or its operation."""
        method = getattr(self.protocol, verb)
        result = self._started(method(*copied(args), **copied(kwargs)))
        return collect(result, verb) if hasattr(type(result), "__next__") else result

    def _started(self, result: Any) -> Any:
        if type(result) is CoroutineType:  # of a mixin's method
            return self.protocol._async_tasks.start(result, 0)
        return result

    def _on_joined(self, _: Operation[Any]) -> None:
        self.is_joining = False

    def _on_result(self, slot: int, ended: Operation[Any]) -> None:
        if ended.error is None:
            self._end_call(slot, "ok", ended.result)
        else:
            self._fail_call(slot, ended.error)

    def _fail_call(self, slot: int, error: BaseException) -> None:
        is_refused = isinstance(error, LocalProtocolError)
        self._end_call(slot, "failed" if is_refused else "unknown", str(error))

    def _end_call(self, slot: int, outcome: str, result: Any) -> None:
        if slot in self.calls:  # a dying task may still finish its operation
            self.ctx.reached.add((outcome, self.calls.pop(slot)))
            self.ctx.outputs.append(("end", slot, outcome, copied(result)))

    def close(self) -> None:
        """End the protocol's tasks."""
        if hasattr(self.protocol, "_close_async_tasks"):
            self.protocol._close_async_tasks()

    def fingerprint(self) -> bytes:
        """Return a hash of all that the node's future depends on, or raise `Opaque`."""
        ctx = self.ctx
        named = global_ids(self.spec.protocol)
        own = self.status, self.is_joining, self.crash, self.calls
        state = self.protocol, ctx.timers, ctx.rng.ids, ctx.rng.rounds, own
        skipped = self, ctx, ctx.rng, self._constant_settings()
        return Fingerprinter(skipped, named).digest(state)

    def _constant_settings(self) -> Any:
        """Return the node's own settings while unchanged, else the original ones."""
        own = getattr(self.protocol, "config", None)
        original = self.spec.settings.config
        with suppress(ValueError):  # arrays do not compare
            if own is not original and own == original:
                return own
        return original
