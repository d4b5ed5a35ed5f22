"""Calls of a node's methods: finding the method, and making many at once."""

import sys
import threading
from collections import deque
from collections.abc import Callable, Iterable, Sized
from concurrent.futures import Future
from functools import lru_cache, partial
from typing import Any

from p2pkit.cluster.backends.arguments import Method
from p2pkit.cluster.backends.carrier import HostRunner
from p2pkit.cluster.control.hosts import timeout_error
from p2pkit.core import ClusterError, P2PError, brief
from p2pkit.core.context import is_public_method, public_methods
from p2pkit.runtime.notebook_errors import diagnosed

Call = tuple[int, str, tuple[Any, ...]]
"""Node index, method name and arguments."""

READ_ONLY_METHODS = frozenset({"inspect", "neighbors", "save"})
"""Methods that change and send nothing; histories leave them out."""

USE_INSPECT = "To read a node's attributes, call its inspect()"


class UnknownVerb(ClusterError, AttributeError):
    """The protocol has no public method of that name."""


def require_method(protocol_class: type[Any], verb: str, advice: str = "") -> None:
    """Raise `UnknownVerb` unless the protocol has this public method."""
    if not is_public_method(protocol_class, verb):
        name = protocol_class.__name__
        verbs = ", ".join(public_methods(protocol_class))
        reason = f"{name} has no method {brief(verb)}; it has {verbs}"
        if _is_in_newer_class(protocol_class, verb):
            advice = (
                f"{name} was defined again with that method, but a cluster or a Guest "
                "keeps the class with which it started: make a new one"
            )
        raise UnknownVerb(f"{reason}. {advice}" if advice else reason)


def _is_in_newer_class(protocol_class: type[Any], verb: str) -> bool:
    """Return whether the class's name now refers to a class that has the method."""
    module = sys.modules.get(protocol_class.__module__)
    newer = getattr(module, "__dict__", {}).get(protocol_class.__qualname__)
    return isinstance(newer, type) and is_public_method(newer, verb)


@lru_cache(maxsize=256)
def method_of(protocol_class: type[Any], verb: str) -> Method:
    """Return the parameters of a public method, or raise `UnknownVerb`."""
    require_method(protocol_class, verb)
    method = Method.of(protocol_class, verb)
    verbs = public_methods(protocol_class)
    method.keep_text_like(getattr(protocol_class, name) for name in verbs)
    return method


def _require_triple(call: Sized) -> None:
    if len(call) != 3:
        reason = f"a call is (node, method, arguments), not {brief(call)}"
        raise diagnosed(TypeError(reason))


class _RefusedCall(Future[Any]):
    """The failed future of a call in a batch that reached no node."""


def has_failed_at_node(call: Future[Any]) -> bool:
    """Return whether a finished call of a batch has reached its node and failed."""
    return not isinstance(call, _RefusedCall) and call.exception() is not None


class CallBatch:
    """Many calls with bounded concurrency: the next starts when one finishes."""

    def __init__(
        self, start: Callable[..., Future[Any]], calls: Iterable[Call]
    ) -> None:
        self._start = start
        self._pending = deque(enumerate(calls))
        for _, call in self._pending:
            _require_triple(call)
        self._remaining = len(self._pending)
        self._futures: list[Future[Any]] = [Future()] * self._remaining
        self._all_done: Future[None] = Future()
        # Calls finish in the control thread while the caller's still starts the first.
        self._lock = threading.Lock()

    def run(
        self, carrier: HostRunner, in_flight: int, timeout_s: float
    ) -> list[Future[Any]]:
        """Make the calls, `in_flight` at a time; return their finished futures."""
        if in_flight < 1:
            reason = f"at least 1 call must be in flight, not {in_flight}"
            raise ClusterError(reason)
        if not self._pending:
            self._all_done.set_result(None)
        try:
            has_ended = self._make_calls(carrier, in_flight, timeout_s)
        finally:
            self._pending.clear()  # after a timeout or an interrupt, start no more
        if not has_ended:
            reason = (
                f"{self._remaining} of {len(self._futures)} calls have not ended after "
                f"{timeout_s:g} s"
            )
            raise timeout_error(carrier, reason, "allow more with timeout_s")
        return self._futures

    def _make_calls(
        self, carrier: HostRunner, in_flight: int, timeout_s: float
    ) -> bool:
        """Return whether all calls have ended in time."""
        for _ in range(min(in_flight, len(self._pending))):
            self._start_next()
        return carrier.wait([self._all_done], timeout_s)

    def _start_next(self) -> None:
        while self._pending:
            try:
                position, call = self._pending.popleft()
            except IndexError:
                return
            future = self._try_start(*call)
            if not future.done():
                future.add_done_callback(partial(self._on_done, position))
                return
            self._store(position, future)

    def _try_start(self, index: int, verb: str, args: tuple[Any, ...]) -> Future[Any]:
        try:
            return self._start(index, verb, args, {})
        except (P2PError, IndexError, TypeError) as error:
            failed = _RefusedCall()
            failed.set_exception(error)
            return failed

    def _on_done(self, position: int, future: Future[Any]) -> None:
        self._store(position, future)
        self._start_next()

    def _store(self, position: int, future: Future[Any]) -> None:
        self._futures[position] = future
        with self._lock:
            self._remaining -= 1
            is_last = self._remaining == 0
        if is_last:
            self._all_done.set_result(None)


class MeasuredBatch(CallBatch):
    """Starts all calls in the caller's thread: slower, but they can be followed."""

    def _make_calls(
        self, carrier: HostRunner, in_flight: int, timeout_s: float
    ) -> bool:
        deadline_s = carrier.now() + timeout_s
        endings = [Future[None]() for _ in self._pending]  # in the order of time
        unused = deque(endings)

        def wait(future: Future[None]) -> bool:
            return carrier.wait([future], max(0.0, deadline_s - carrier.now()))

        for position, call in self._pending:
            if position >= in_flight and not wait(endings[position - in_flight]):
                return False
            reply = self._try_start(*call)
            reply.add_done_callback(partial(self._store, position))
            reply.add_done_callback(lambda _: unused.popleft().set_result(None))
        return wait(self._all_done)
