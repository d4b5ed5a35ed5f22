"""Remote procedure calls: `Protocol.ask` sends a `Request`, and awaits its `Reply`.

A request is sent once, so a handler never runs twice for one call. A protocol that
wants retransmission asks again, or uses `Requests`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from math import inf
from typing import TYPE_CHECKING, Any

from msgspec.structs import astuple, replace

from p2pkit.core.addresses import Address, Contact, format_address
from p2pkit.core.driver import LazyRng
from p2pkit.core.errors import (
    LocalProtocolError,
    RemoteProtocolError,
    RequestTimeout,
    brief,
    validate,
)
from p2pkit.core.events import Step
from p2pkit.core.message import Reply, Request
from p2pkit.core.operations import Operation
from p2pkit.core.requests import Requests
from p2pkit.core.tasks import MAX_STEPS

if TYPE_CHECKING:
    from p2pkit.core.context import Protocol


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

    def receive(self, sender: Address, message: Any) -> None:
        """Complete the call that a reply belongs to, or run the handler."""
        if isinstance(message, Reply):
            self._on_reply(sender, message)
            return
        answer = self._answer(sender, message)
        _when_known(answer, partial(self._send_reply, sender, message))

    def _answer(self, sender: Address, message: Any) -> Any:
        answer = self._handler(sender, message)
        is_later = hasattr(answer, "__await__")
        return self._protocol._async_tasks.operation_of(answer) if is_later else answer

    def _on_reply(self, sender: Address, reply: Reply) -> None:
        if not reply.tid:
            reason = "reply that was sent, not returned by receive"
            raise RemoteProtocolError(reason)
        if pending := self._requests.settle(sender, reply.tid):  # or it came too late
            pending.on_reply(reply)

    def _send_reply(self, to: Address, request: Any, reply: Any) -> None:
        # A request that was sent with `ctx.send` has no caller who waits.
        if reply is not None and isinstance(request, Request) and request.tid:
            _require_reply(request, reply)
            self._protocol.ctx.send(to, replace(reply, tid=request.tid))

    async def ask(
        self, peer: Address | Contact, request: Request, timeout_s: float
    ) -> Any:
        """Return the peer's reply, or raise `RequestTimeout`."""
        wanted = "ask takes a message whose class derives from Request"
        validate(isinstance(request, Request), wanted, request, TypeError)
        validate(timeout_s > 0, "timeout_s must be above 0", timeout_s, ValueError)
        address = peer.address if isinstance(peer, Contact) else peer
        validate(_is_address(address), "ask takes a peer first", peer, TypeError)
        if address == self._protocol.ctx.me.address:
            reply = await self._ask_self(request, timeout_s)
        else:
            reply = await self._ask_peer(peer, address, request, timeout_s)
        if reply is None:
            reason = (
                f"{format_address(address)} did not reply to {type(request).__name__} "
                f"within {timeout_s:g} s: it is down, a message was lost, or its "
                "receive did not return a Reply"
            )
            raise RequestTimeout(reason)
        return reply

    async def _ask_self(self, request: Request, timeout_s: float) -> Reply | None:
        """Run the handler without a message, as a quorum includes its own node."""
        ctx = self._protocol.ctx
        outcome: Operation[Any] = Operation("ask")
        answer = self._protocol._async_tasks.outside(
            self._answer, ctx.me.address, request
        )

        def on_answer(reply: Reply | None) -> None:
            if reply is not None:
                outcome.finish(reply)

        _when_known(answer, on_answer)
        if not outcome.done:
            ctx.after(timeout_s, partial(outcome.finish, None))
        reply: Reply | None = await outcome
        if reply is not None:
            _require_reply(request, reply)
        return reply

    async def _ask_peer(
        self,
        peer: Address | Contact,
        address: Address,
        request: Request,
        timeout_s: float,
    ) -> Reply | None:
        if self._requests.full:
            reason = (
                f"{self._requests.limit:,} requests are waiting for their replies: "
                "await some before you send more"
            )
            raise LocalProtocolError(reason)
        outcome: Operation[Reply | None] = Operation("ask")
        self._record_step(peer, outcome)
        self._requests.ask(
            address,
            lambda tid: replace(request, tid=tid),
            on_reply=outcome.finish,
            on_failure=partial(outcome.finish, None),
            timeout_s=timeout_s,
        )
        return await outcome

    def _record_step(
        self, peer: Address | Contact, outcome: Operation[Reply | None]
    ) -> None:
        """Add the request to the path of the public call that makes it, if any."""
        task = self._protocol._async_tasks.current
        steps = task.steps if task else None
        if steps is None or len(steps) >= MAX_STEPS:
            return
        now = self._protocol.ctx.now
        peer_id = self._id_of(peer)
        index = len(steps)
        referrals = (one.hop + 1 for one in steps if peer_id in one.returned)
        earlier = (one.hop for one in steps if one.peer == peer_id)
        hop = next(earlier, None) or next(referrals, 1)
        steps.append(Step(peer_id, hop, now(), now(), "unanswered"))

        def on_end(_: object) -> None:
            reply = outcome.result
            peers = _addresses_in(astuple(reply)) if reply else ()
            steps[index] = replace(
                steps[index],
                ended_s=now(),
                outcome="answered" if reply else "failed",
                returned=tuple(dict.fromkeys(map(self._id_of, peers))),
            )

        outcome.then(on_end)

    def _id_of(self, peer: Address | Contact) -> int:
        if isinstance(peer, Contact):
            return int(peer.id)
        rng: Any = LazyRng(peer)  # not the node's: recording must not change the run
        return int(self._protocol.choose_id(rng, peer, self._protocol.config))


def _when_known(answer: Any, use: Callable[[Any], None]) -> None:
    """Pass a handler's answer to `use`: now, or when its operation has ended."""
    if isinstance(answer, Operation):
        answer.then(lambda ended: use(ended.result))
    else:
        use(answer)


def _require_reply(request: Request, reply: Any) -> None:
    if not isinstance(reply, Reply):
        reason = (
            f"receive answered {type(request).__name__} with {brief(reply)}: return a "
            "message whose class derives from Reply"
        )
        raise TypeError(reason)


def _is_address(value: Any) -> bool:
    return isinstance(value, tuple) and tuple(map(type, value)) == (str, int)


def _addresses_in(values: tuple[Any, ...] | list[Any]) -> Iterator[Address]:
    """Yield the peers that the fields of a reply name."""
    for value in values:
        if _is_address(value):
            yield value
        elif isinstance(value, tuple | list):
            yield from _addresses_in(value)
