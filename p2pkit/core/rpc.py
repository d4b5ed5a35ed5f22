"""Remote procedure calls: `Protocol.ask` sends a `Request`, and awaits its `Reply`.

A request is sent once, so a handler never runs twice for one call. A protocol that
wants retransmission asks again, or uses `Requests`. There are no error replies: if
a handler fails with a `P2PError`, its node goes on and the caller times out.
"""

from collections.abc import Callable
from functools import partial
from math import inf
from typing import TYPE_CHECKING, Any

from msgspec.structs import astuple, replace

from p2pkit.core.addresses import Address, Contact, format_address
from p2pkit.core.causes import node_of
from p2pkit.core.driver import LazyRng
from p2pkit.core.errors import (
    LocalProtocolError,
    P2PError,
    PeerUnreachable,
    RemoteProtocolError,
    RequestTimeout,
    brief,
    validate,
)
from p2pkit.core.events import AnsweredLater, Dropped, Step
from p2pkit.core.field_errors import WrongFieldType
from p2pkit.core.hops import RequestLog, Trigger
from p2pkit.core.message import Reply, Request
from p2pkit.core.operations import Operation
from p2pkit.core.requests import Requests
from p2pkit.core.tasks import AsyncCall, Canceled

if TYPE_CHECKING:
    from p2pkit.core.context import Protocol

MAX_STEPS = 1000
"""Maximum requests that the `Finished` event of one call lists."""

MAX_KNOWN_IDS = 256
"""Maximum peers whose ids a node remembers for the steps that it records."""

LOST_ANSWER = "its answer to "
"""How a `Dropped` event begins for a request that a failure has left unanswered."""

_ANY_TID = bytes(4)


class Rpc:
    """A node's calls of its peers, and its replies to theirs.

    It stands between the driver and `handler`, the protocol's own ``receive``.
    """

    def __init__(
        self, protocol: Protocol, handler: Callable[[Address, Any], Any]
    ) -> None:
        self._protocol = protocol
        self._handler = handler
        self._requests = Requests(protocol.ctx, resend_s=inf, timeout_s=inf)
        self._known_ids: dict[Address, int] = {}
        self._has_answered_later = False
        self._depth = 0  # of the handler, which may itself call ``receive``

    def receive(self, sender: Address, message: Any) -> Any:
        """Complete the call that a reply belongs to, or return the handler's answer."""
        if isinstance(message, Reply):
            self._on_reply(sender, message)
            return None
        # Nothing waits for a request that was sent with `ctx.send`, or not at all.
        is_call = isinstance(message, Request) and message.tid
        if not is_call or sender == self._protocol.ctx.me.address:
            answer = self._answer(sender, message)
            if isinstance(answer, Operation):
                answer.then(partial(self._on_answered, None, message))
            if answer is not None and self._was_sent(sender, message):
                self._report_unsent(message, answer)
            return answer
        try:
            answer = self._answer(sender, message)
        except P2PError as error:
            self._abandon(message, error)
            return None
        if isinstance(answer, Operation):
            if not (answer.done or self._has_answered_later):
                self._report_later_answer()
            answer.then(partial(self._on_answered, sender, message))
        else:
            self._send_reply(sender, message, answer)
        return answer

    def _report_later_answer(self) -> None:
        if node := node_of(self._protocol.ctx):  # in a model, it would add states
            self._has_answered_later = True
            node.emit(AnsweredLater())

    def _answer(self, sender: Address, message: Any) -> Any:
        self._depth += 1
        try:
            answer = self._handler(sender, message)
        finally:
            self._depth -= 1
        is_later = hasattr(answer, "__await__")
        return self._protocol._async_tasks.operation_of(answer) if is_later else answer

    def _was_sent(self, sender: Address, message: Any) -> bool:
        """Return whether this is a peer's request, not a direct call of ``receive``."""
        protocol = self._protocol
        if self._depth or sender == protocol.ctx.me.address:
            return False
        return isinstance(message, Request) and protocol._async_tasks.current is None

    def _report_unsent(self, request: Request, answer: Any) -> None:
        if isinstance(answer, Operation):
            answer.then(lambda ended: self._report_unsent(request, ended._result))
        elif isinstance(answer, Reply):
            what = f"its reply to a {type(request).__name__} that came from ctx.send"
            remedy = "to get the reply, write await self.ask(peer, request)"
            self._protocol.ctx.emit(Dropped(what, remedy))

    def _on_answered(
        self, caller: Address | None, request: Any, answer: Operation[Any]
    ) -> None:
        if isinstance(answer.error, P2PError):
            self._abandon(request, answer.error)
        elif caller is not None:
            self._send_reply(caller, request, answer.result)

    def _send_reply(self, to: Address, request: Request, reply: Any) -> None:
        if reply is None:
            return
        _require_reply(request, reply)
        try:
            self._protocol.ctx.send(to, replace(reply, tid=request.tid))
        except WrongFieldType as error:
            handler = f"{type(self._protocol).__name__}.receive"
            reason = f"{handler} replied to {type(request).__name__}, and {error}"
            raise WrongFieldType(reason) from None
        except LocalProtocolError as error:
            if type(reply) not in getattr(self._protocol.codec, "types", ()):
                raise  # a bug in the class, unlike a reply that is too long
            self._report_lost(request, error, "return a reply that can be sent")

    def _abandon(self, request: Any, error: P2PError) -> None:
        """Leave a request unanswered; report why, unless it is an ordinary failure."""
        if isinstance(error, RemoteProtocolError):
            raise error  # the driver counts it
        if isinstance(error, WrongFieldType):
            raise error  # a bug in the class, which crashes its node
        if not isinstance(error, RequestTimeout | PeerUnreachable | Canceled):
            self._report_lost(request, error, "catch that error if it is expected")

    def _report_lost(self, request: Any, error: P2PError, remedy: str) -> None:
        what = LOST_ANSWER + type(request).__name__
        drop = self._protocol._async_tasks.note_failure(what, error, remedy)
        node = node_of(self._protocol.ctx)
        if node is not None and isinstance(request, Request) and request.tid:
            node._report_lost_answer(request.tid, drop)

    def _on_reply(self, sender: Address, reply: Reply) -> None:
        if not reply.tid:
            what = f"the {type(reply).__name__} that a peer passed to ctx.send"
            self._protocol.ctx.emit(Dropped(what, "let its receive return the reply"))
            reason = "reply that was sent, not returned by receive"
            raise RemoteProtocolError(reason)
        if pending := self._requests.settle(sender, reply.tid):  # or it came too late
            pending.on_reply(reply)

    def ask(
        self,
        call: AsyncCall[Any],
        peer: Address | Contact,
        request: Request,
        timeout_s: Any,
    ) -> None:
        """End `call` with the peer's reply, or with `RequestTimeout`."""
        address = peer.address if isinstance(peer, Contact) else peer
        is_peer = _is_address(address)
        is_request = isinstance(request, Request)
        is_positive = timeout_s is not None and timeout_s > 0
        if not (is_peer and is_request and is_positive):
            validate(is_peer, "ask takes a peer first", peer, TypeError)
            wanted = "ask takes a message whose class derives from Request"
            validate(is_request, wanted, request, TypeError)
            validate(is_positive, "timeout_s must be above 0", timeout_s, ValueError)
        time_out = partial(_time_out, call, address, type(request), timeout_s)
        if address == self._protocol.ctx.me.address:
            self._ask_self(call, request)
            if not call.done:
                timer = self._protocol.ctx.after(timeout_s, time_out)
                Operation.then(call, lambda _: timer.cancel())
            return
        if self._requests.full:
            reason = (
                f"{self._requests.limit:,} requests are waiting for their replies: "
                "await some before you send more"
            )
            raise LocalProtocolError(reason)
        task = call.tasks.current
        if task is not None and task.path is not None:
            self._record_step(task.path, peer, call, has_steps=task.has_steps)
        call.on_cancel = self._withdraw

        def make(tid: bytes) -> Request:
            if self._requests._node is not None:  # in a model, it would add states
                time_out.keywords["tid"] = tid
            return replace(request, tid=tid)

        self._requests.ask(address, make, call.finish, time_out, timeout_s=timeout_s)

    def _withdraw(self, call: AsyncCall[Any]) -> None:
        for pending in list(self._requests):
            if pending.on_reply == call.finish:
                self._requests.settle(pending.to, pending.message.tid)

    def _ask_self(self, call: AsyncCall[Any], request: Request) -> None:
        """Run the handler without a message, as a quorum includes its own node."""
        protocol = self._protocol
        protocol.codec.encode(replace(request, tid=_ANY_TID))  # the limits of any other
        call.parent = call.tasks.current

        def on_answer(reply: Any) -> None:
            if reply is not None:
                _require_reply(request, reply)
                call.finish(reply)

        def on_late_answer(ended: Operation[Any]) -> None:
            if ended.error is None:
                on_answer(ended.result)
            elif not isinstance(ended.error, Canceled):  # that times out, as for a peer
                call.fail(ended.error)

        try:
            answer = call.tasks.outside(self._answer, protocol.ctx.me.address, request)
        except P2PError as error:
            call.fail(error)
            return
        if isinstance(answer, Operation):
            call.tasks.outside(answer.then, on_late_answer)
        else:
            on_answer(answer)

    def _record_step(
        self,
        path: RequestLog,
        peer: Address | Contact,
        call: AsyncCall[Any],
        *,
        has_steps: bool = True,
    ) -> None:
        """Add the request to the path of the public call that makes it."""
        steps = path.steps
        trigger = path.trigger
        if not has_steps or len(steps) >= MAX_STEPS:
            Operation.then(call, partial(_count_hop, path, trigger))
            return
        now = self._protocol.ctx.now
        peer_id = int(peer.id) if isinstance(peer, Contact) else self._id_of(peer)
        asked_s = now()
        step = partial(Step, peer_id, trigger.next_hop, asked_s, parent=trigger.step)
        steps.append(step(asked_s, "unanswered"))
        number = len(steps)
        address = peer.address if isinstance(peer, Contact) else peer

        def on_end(_: object) -> None:
            reply: Any = call._result  # `result` would count as a read
            if call.error is None:
                fields = path.replies[number] = astuple(reply)
                returned = tuple(dict.fromkeys(self._ids_in(fields)))
                steps[number - 1] = step(now(), "answered", returned)
                path.responders.setdefault(peer_id, number)
                path.responders.setdefault(address, number)
                path.trigger = trigger.reply_to(number)
            elif not call.cancelled():
                steps[number - 1] = step(now(), "failed")
                path.trigger = trigger

        Operation.then(call, on_end)

    def _ids_in(self, values: tuple[Any, ...] | list[Any]) -> list[int]:
        """Return the ids of the peers that the fields of a reply name."""
        ids = []
        for value in values:
            if isinstance(value, tuple):
                # `_is_address`, inlined for speed.
                if len(value) == 2 and type(value[1]) is int and type(value[0]) is str:
                    ids.append(self._known_ids.get(value) or self._id_of(value))
                elif value:
                    ids += self._ids_in(value)
            elif isinstance(value, list):
                ids += self._ids_in(value)
            elif type(value) is Contact:
                ids.append(int(value.id))
        return ids

    def _id_of(self, peer: Address) -> int:
        known = self._known_ids
        if (peer_id := known.get(peer)) is not None:
            return peer_id
        if len(known) >= MAX_KNOWN_IDS:
            known.clear()
        rng: Any = LazyRng(peer)  # not the node's: recording must not change the run
        known[peer] = int(self._protocol.choose_id(rng, peer, self._protocol.config))
        return known[peer]


def _time_out(
    call: AsyncCall[Any],
    address: Address,
    request: type,
    timeout_s: float,
    tid: bytes = b"",
) -> None:
    reason = (
        f"{format_address(address)} did not reply to {request.__name__} within "
        f"{timeout_s:g} s: it is down, a message was lost, or its receive did not "
        "return a Reply"
    )
    error = RequestTimeout(reason)
    vars(error)["_unanswered"] = address, tid  # a cluster may know why
    call.fail(error)


def _count_hop(path: RequestLog, trigger: Trigger, ended: Operation[Any]) -> None:
    """Count the hop of a request that has no step of its own."""
    if ended.error is None:
        path.trigger = trigger.reply_to(trigger.step)
    elif not isinstance(ended.error, Canceled):
        path.trigger = trigger


def _require_reply(request: Request, reply: Any) -> None:
    if not isinstance(reply, Reply):
        reason = (
            f"receive answered {type(request).__name__} with {brief(reply)}: return a "
            "message whose class derives from Reply"
        )
        raise TypeError(reason)


def _is_address(value: Any) -> bool:
    is_pair = isinstance(value, tuple) and len(value) == 2
    return is_pair and type(value[0]) is str and type(value[1]) is int
