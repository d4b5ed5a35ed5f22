"""The base class of the labs' protocols, which run in checks and in a plain `Cluster`.

The core's `Rpc` serves `ask`. A lab's own messages are matched by a tag or a number of
theirs, and not by the transaction id of a `Request`: drawing one would change each
student's own run, and with it the answers that she has already handed in.

Notebooks that wait with callbacks run on the same classes. They may use any name that
their handout left free, so a base class never calls `ask`, `sleep` or `spawn` itself.
"""

import sys
from collections.abc import Callable, Hashable, Sequence
from functools import partial
from typing import Any, ClassVar, cast

from p2pkit.core import (
    Address,
    Contact,
    Context,
    LocalProtocolError,
    Message,
    Operation,
    Protocol,
    Reply,
    Request,
    RequestTimeout,
    format_address,
)
from p2pkit.core.hops import RequestLog
from p2pkit.core.rpc import Rpc
from p2pkit.core.tasks import AsyncCall
from p2pkit.harness.scenarios.student_protocol import ExaminedContext


class TracingContext:
    """A context that adds the events for pictures, which no exercise asks for."""

    sender: Address | None = None  # of the message that the node is handling

    def __init__(self, inner: Context) -> None:
        self.inner = inner

    def on_receipt(self, message: Any) -> None:
        """Observe a message before the node handles it."""

    def __getattr__(self, name: str) -> Any:
        if name == "inner":  # while a copy is being made
            raise AttributeError(name)
        return getattr(self.inner, name)


class LabProtocol(Protocol):
    """A `Protocol` whose requests and replies are the messages of a lab."""

    _requests: ClassVar[tuple[type[Message], ...]] = ()  # what `ask` can send
    _replies: ClassVar[tuple[type[Message], ...]] = ()  # and what ends it
    _tracing: ClassVar[type[TracingContext] | None] = None  # wraps a cluster's ctx
    _hooks: ClassVar[tuple[str, ...]] = ("ask",)  # not for a cluster's user

    # A code view leaves out the lines of these, and the node's private attributes.
    _given_packages = ("p2pkit.classroom.labs.",)

    contacts: Sequence[Address] = ()
    view: tuple[Address, ...] = ()  # the name of `contacts` in earlier handouts

    def __init__(self, ctx: Context, config: Any) -> None:
        # `Protocol.__init__` would hide a subclass's method with the name `contacts`.
        self.ctx = ctx
        self.config = config
        self._is_examined = isinstance(ctx, ExaminedContext)
        if (tracing := type(self)._tracing) and not self._is_examined:
            self.ctx = cast(Context, tracing(ctx))
        self._lab_rpc = _LabRpc(self, self.receive)
        self.receive = self._lab_rpc.receive  # type: ignore[method-assign]

    def bootstrap(self, contacts: Sequence[Address]) -> Any:
        """Store the addresses of the peers as `contacts`."""
        self.view = tuple(contacts)
        if self.contacts == ():  # or a subclass uses the name for something else
            self.contacts = self.view

    def ask(
        self, peer: Address | Contact, request: Message, timeout_s: float | None = None
    ) -> AsyncCall[Any]:
        """Send a request once; the result is its reply, or `RequestTimeout`."""
        call = self._new_call("ask")
        if timeout_s is None:
            timeout_s = self._default_timeout_s()
        self._lab_rpc.ask(call, peer, request, timeout_s)
        return call

    def _new_call(self, verb: str) -> AsyncCall[Any]:
        """Return the operation of the calling method; raise if it lacks its await."""
        tasks = self._async_tasks
        call: AsyncCall[Any] = AsyncCall(tasks, verb)
        call.site = tasks.check_site(sys._getframe(2), verb)
        return call

    def _trace_lookup(self, call: AsyncCall[Any], key: int) -> RequestLog | None:
        """Tell pictures the key of the user's call; return the log for its steps."""
        if self._is_examined:
            return None
        if (task := call.tasks.current) is not None:
            path = task.path if task.has_steps else None
            while task.parent is not None:
                task = task.parent
            task.target = task.target or key
            return path
        path = RequestLog()
        call.target = key
        call.began_s = self.ctx.now()

        def report(_: object) -> None:
            call.steps = tuple(path.steps)
            self.ctx.emit(call.event())

        call.add_done_callback(report)
        return path

    # What differs from lab to lab.

    def _key_of(self, peer: Address, message: Any) -> Hashable:
        """Return what a request and its reply have in common."""
        tag: int = message.tag
        return tag

    def _default_timeout_s(self) -> float:
        timeout_s: float = getattr(self.config, "answer_s", 2.0)
        return timeout_s

    def _as_request(self, request: Any) -> Any:
        """Return a request with the fields that `ask` fills in."""
        return request

    def _as_reply(self, reply: Any, request: Any) -> Any:
        """Return a reply with the fields that follow from its request."""
        return reply

    def _send_message(self, to: Address, message: Any) -> None:
        self.ctx.send(to, message)

    def _note_reply(self, sender: Address, reply: Any) -> None:
        """Do for a reply to `ask` what `receive` does for every other message."""


class _LabRpc(Rpc):
    """An `Rpc` that also matches a lab's messages, which have no transaction id."""

    _protocol: LabProtocol

    def __init__(
        self, protocol: LabProtocol, handler: Callable[[Address, Any], Any]
    ) -> None:
        super().__init__(protocol, handler)
        # The calls that wait, by key. A key stays, so that a late reply is dropped.
        self._asked: dict[Hashable, list[AsyncCall[Any]]] = {}

    def ask(
        self,
        call: AsyncCall[Any],
        peer: Address | Contact,
        request: Message,
        timeout_s: Any,
    ) -> None:
        """End `call` with the peer's reply, or with `RequestTimeout`."""
        if isinstance(request, Request):
            super().ask(call, peer, request, timeout_s)
            return
        node = self._protocol
        requests = type(node)._requests  # a student's attribute may have this name
        if not isinstance(request, requests):
            kinds = " or ".join(kind.__name__ for kind in requests)
            advice = f"it takes {kinds}" if kinds else "use self.ctx.send"
            if isinstance(cast("object", peer), Message):
                advice = "the peer comes first, as in ask(peer, request)"
            reason = f"ask cannot wait for a reply to {request!r} in this lab: {advice}"
            raise TypeError(reason)
        address = peer.address if isinstance(peer, Contact) else peer
        request = node._as_request(request)
        node._send_message(address, request)
        self._asked.setdefault(node._key_of(address, request), []).append(call)
        time_out = partial(_time_out, call, address, type(request), timeout_s)
        timer = node.ctx.after(timeout_s, time_out)
        call.add_done_callback(lambda _: timer.cancel())

    def receive(self, sender: Address, message: Any) -> Any:
        """Pass a reply to `ask`, or a message to the handler and its answer back."""
        if isinstance(message, (Request, Reply)):
            return super().receive(sender, message)
        node = self._protocol
        if self._asked and isinstance(message, type(node)._replies):
            key = node._key_of(sender, message)
            if (calls := self._asked.get(key)) is not None:
                self._asked[key] = []
                node._note_reply(sender, message)
                for call in calls:
                    call.finish(message)
                return None
        answer = self._answer(sender, message)
        if isinstance(answer, Operation):
            answer.then(partial(self._send_late_answer, sender, message))
            return None
        self._send_answer(sender, message, answer)
        return answer

    def _answer(self, sender: Address, message: Any) -> Any:
        ctx: object = self._protocol.ctx
        if not isinstance(ctx, TracingContext) or sender == ctx.me.address:
            return super()._answer(sender, message)
        ctx.sender = sender
        try:
            ctx.on_receipt(message)
            return super()._answer(sender, message)
        finally:
            ctx.sender = None

    def _send_late_answer(
        self, to: Address, request: Any, ended: Operation[Any]
    ) -> None:
        if not isinstance(ended.error, RequestTimeout):  # the requester times out too
            self._send_answer(to, request, ended.result)

    def _send_answer(self, to: Address, request: Any, answer: object) -> None:
        if isinstance(answer, Message):
            self._protocol._send_message(to, self._protocol._as_reply(answer, request))


def plain_key(key: object, bits: int) -> int:
    """Return a key as the `int` that a lab's messages take; it may be an `Id`."""
    if not isinstance(key, int) or not 0 <= key < 2**bits:
        reason = f"a key in this lab is an integer from 0 to 2**{bits} - 1, not {key!r}"
        raise LocalProtocolError(reason)
    return int(key)


def _time_out(
    call: AsyncCall[Any], peer: Address, request: type, timeout_s: float
) -> None:
    reason = (
        f"{format_address(peer)} did not reply to {request.__name__} within "
        f"{timeout_s:g} s: catch RequestTimeout where that may happen"
    )
    call.fail(RequestTimeout(reason))
