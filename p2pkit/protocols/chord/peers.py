"""Peers: sending requests and reporting peers that time out.

What it shows: only a response that echoes our secret request id proves a peer alive. A
peer that does not respond is removed from every table.
Read first: ``ring.py``. Read next: ``node.py``.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, ClassVar

from p2pkit.core import (
    Address,
    Contact,
    Context,
    Edge,
    MsgpackCodec,
    Protocol,
    RemoteProtocolError,
    Requests,
    Rng,
)
from p2pkit.protocols.chord.messages import (
    ANSWERS,
    CODEC,
    Ping,
    Refused,
    Reply,
    Request,
)
from p2pkit.protocols.chord.ring import ChordConfig, Claims, Ring, positions_at

Make = Callable[..., Request]

OnReply = Callable[[Any], None]

Call = Callable[[], None]


class Peers:
    """Our side of every exchange; `on_lost` hears of each peer that does not answer."""

    def __init__(
        self, ctx: Context, config: ChordConfig, on_lost: Callable[[Contact], None]
    ) -> None:
        self.ctx, self.config, self.on_lost = ctx, config, on_lost
        self.ring, self.claims = Ring(config.id_bits), Claims(config)
        self.requests = Requests(
            ctx, resend_s=config.resend_s, timeout_s=config.timeout_s
        )
        self.checking: set[int] = set()  # who is being asked whether it is there

    def ask(
        self,
        me: int,
        to: Contact,
        make: Make,
        on_reply: OnReply,
        on_failure: Call,
        on_slow: Call | None = None,
    ) -> None:
        """Send a request; exactly one of `on_reply` and `on_failure` will be called."""
        if self.requests.full:  # that is our trouble, not the peer's
            self.ctx.after(0.0, on_failure)
            return

        pack = self.ring.pack

        def answered(reply: Reply) -> None:
            if reply.sender_id != pack(to.id):
                failed()  # another node lives there now
            else:
                self._hand(reply, on_reply, on_failure)

        def failed() -> None:
            self.on_lost(to)
            on_failure()

        query = partial(make, sender_id=pack(me), to=pack(to.id))
        self.requests.ask(to.address, query, answered, failed, on_slow)

    def greet(
        self,
        me: int,
        address: Address,
        make: Make,
        on_reply: Callable[[Contact, Any], None],
        on_failure: Call,
    ) -> None:
        """Send a request to an address whose id we do not know yet."""

        def answered(reply: Reply) -> None:
            try:
                contact = self.claims.contact(reply.sender_id, address)
            except RemoteProtocolError:
                on_failure()
                raise
            self._hand(reply, partial(on_reply, contact), on_failure)

        query = partial(make, sender_id=self.ring.pack(me), to=b"")
        self.requests.ask(address, query, answered, on_failure)

    def check(
        self, me: int, contact: Contact, on_alive: Call, on_gone: Call | None = None
    ) -> None:
        """Ask a peer if it is a member, unless we are asking it, or too many, already.

        So whoever makes us ask, by a forged request, cannot make us ask much.
        """
        if len(self.checking) >= self.config.max_checks or contact.id in self.checking:
            return

        def end(call: Call | None, _: Any = None) -> None:
            self.checking.discard(contact.id)
            if call is not None:
                call()

        self.checking.add(contact.id)
        self.ask(me, contact, Ping, partial(end, on_alive), partial(end, on_gone))

    def on_reply(self, sender: Address, reply: Reply) -> None:
        """Hand an answer to whoever waits for it."""
        pending = self.requests.settle(sender, reply.tid)
        if pending is None:
            reason = "answer nobody waits for"
            raise RemoteProtocolError(reason)
        if not isinstance(reply, ANSWERS[type(pending.message)] | Refused):
            pending.on_failure()
            reason = "answer of another kind than asked for"
            raise RemoteProtocolError(reason)
        pending.on_reply(reply)

    def _hand(self, reply: Reply, on_reply: OnReply, on_failure: Call) -> None:
        if isinstance(reply, Refused):
            on_failure()  # it is there, and will not
            return
        try:
            on_reply(reply)
        except RemoteProtocolError:
            on_failure()
            raise


# Tables: what any node of a ring shows of itself, be it `Chord` or its naive twin.
#
# Both speak the same messages, and know predecessor, successors and fingers. So one
# picture, one oracle and one model check serve both, and their rings can be compared.


class RingNode(Protocol):
    """A node with one position on the ring, or several."""

    codec: ClassVar[MsgpackCodec] = CODEC
    topology = None  # it finds the others by itself
    Config = ChordConfig
    positions: Any  # each has `me`, `predecessor`, `successors` and `fingers`

    def __init__(self, ctx: Context, config: ChordConfig | None = None) -> None:
        self.ctx, self.config = ctx, ChordConfig.of(config)
        self.peers = Peers(ctx, self.config, self._on_lost)
        self.ring, self.claims = self.peers.ring, self.peers.claims
        self.positions = (self,)  # whoever has several says so

    @staticmethod
    def choose_id(rng: Rng, address: Address, config: ChordConfig | None = None) -> int:
        """Return the hash of `address`, or a random id if ids are not hashed."""
        config = ChordConfig.of(config)
        if config.hashed_ids:
            return positions_at(address, 1, config.id_bits)[0]
        return rng.getrandbits(config.id_bits)

    def neighbors(self) -> Iterator[Edge]:
        """Yield each position after the first, and after each those it is linked to."""
        for number, one in enumerate(self.positions):
            if number:
                yield Edge("position", one.me)
            yield from (Edge("successor", contact) for contact in one.successors)
            if one.predecessor is not None:
                yield Edge("predecessor", one.predecessor)
            yield from (Edge("finger", to) for to in one.fingers.distinct())

    def inspect(self) -> dict[str, Any]:
        """Return every position's tables and keys, as plain data."""
        config = self.config
        return {
            "positions": [self._show(one) for one in self.positions],
            "id_bits": config.id_bits,
            "successors": config.successors,
            "replicas": config.replicas,
        }

    def stop(self) -> None:
        """Forget what was asked; whoever has the words says goodbye first."""
        self.peers.requests.stop()

    def _show(self, position: Any) -> dict[str, Any]:
        before, fingers = position.predecessor, position.fingers.entries
        return {
            "id": position.me.id,
            "predecessor": None if before is None else before.id,
            "successors": [one.id for one in position.successors],
            "fingers": [None if one is None else one.id for one in fingers],
            "items": {},
        }

    def _on_lost(self, contact: Contact) -> None:
        """Hear that a peer does not answer."""
