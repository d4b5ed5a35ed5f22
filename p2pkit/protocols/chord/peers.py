"""Peers: sending requests and reporting peers that time out.

What it shows: only a response that echoes our secret request id proves a peer alive. A
peer that does not respond is removed from every table.
Read first: ``ring.py``. Read next: ``node.py``.
"""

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
    Recent,
    RemoteProtocolError,
    Requests,
    Rng,
)
from p2pkit.protocols.chord import messages as m
from p2pkit.protocols.chord.ring import ChordConfig, ContactCodec, Ring, virtual_ids_at

MakeRequest = Callable[..., m.Request]

OnReply = Callable[[Any], None]

Call = Callable[[], None]

_REQUEST_BYTES = 120  # three ids, with msgpack, IP and UDP headers
_OFFERED_BYTES = 32  # a key and its version
_SILENT_S = 20.0  # for this long a peer that timed out may be busy rather than gone
_MAX_SILENT = 64


def _size_of(request: m.Request) -> int:
    """Return a request's bytes; a fetch counts its reply, which loads the holder."""
    if isinstance(request, m.Fetch):
        return _REQUEST_BYTES + m.MAX_VALUE_BYTES
    if isinstance(request, m.Store):
        return _REQUEST_BYTES + len(request.value)
    if isinstance(request, m.Offer):
        return _REQUEST_BYTES + _OFFERED_BYTES * len(request.held)
    return _REQUEST_BYTES


class Peers:
    """A node's outgoing requests; `on_lost` is called for each unresponsive peer."""

    def __init__(
        self, ctx: Context, config: ChordConfig, on_lost: Callable[[Contact], None]
    ) -> None:
        self.ctx = ctx
        self.config = config
        self.on_lost = on_lost
        self.ring = Ring(config.id_bits)
        self.claims = ContactCodec(config)
        self.requests = Requests(
            ctx, resend_s=config.resend_s, timeout_s=config.timeout_s, size_of=_size_of
        )
        self.checking: set[int] = set()  # ids with a liveness check in flight
        self._timed_out_s: Recent[Contact, float] = Recent(_MAX_SILENT)

    def ask(
        self,
        me: int,
        to: Contact,
        make: MakeRequest,
        on_reply: OnReply,
        on_failure: Call,
        on_slow: Call | None = None,
    ) -> None:
        """Send a request; exactly one of `on_reply` and `on_failure` will be called."""
        if self.requests.full:  # a local limit, so do not blame the peer
            self.ctx.after(0.0, on_failure)
            return

        pack = self.ring.pack

        def answered(reply: m.Reply) -> None:
            if reply.sender_id != pack(to.id):
                failed()  # another node has this address now
            else:
                self._deliver(reply, on_reply, on_failure)

        def failed() -> None:
            self.on_lost(to)
            on_failure()

        def timed_out() -> None:
            self._timed_out_s.pop(to, None)
            self._timed_out_s.put(to, self.ctx.now())
            failed()

        query = partial(make, sender_id=pack(me), to=pack(to.id))
        self.requests.ask(to.address, query, answered, timed_out, on_slow)

    def may_have_bypassed_holders(self, key: int, owner: Contact) -> bool:
        """Return whether the holders of a key may all be silent peers before `owner`.

        Congestion makes other nodes drop live peers too, so during congestion a single
        silent peer is enough.
        """
        oldest_s = self.ctx.now() - _SILENT_S
        reach = self.ring.gap(key, owner.id)
        silent = {
            peer.address
            for peer, at_s in self._timed_out_s.items()
            if at_s > oldest_s and self.ring.gap(key, peer.id) < reach
        }
        enough = 1 if self.requests._is_congested() else self.config.replicas
        return len(silent) >= enough

    def ask_address(
        self,
        me: int,
        address: Address,
        make: MakeRequest,
        on_reply: Callable[[Contact, Any], None],
        on_failure: Call,
    ) -> None:
        """Send a request to an address whose id we do not know yet."""

        def answered(reply: m.Reply) -> None:
            try:
                contact = self.claims.contact(reply.sender_id, address)
            except RemoteProtocolError:
                on_failure()
                raise
            self._deliver(reply, partial(on_reply, contact), on_failure)

        query = partial(make, sender_id=self.ring.pack(me), to=b"")
        self.requests.ask(address, query, answered, on_failure)

    def check(
        self, me: int, contact: Contact, on_alive: Call, on_gone: Call | None = None
    ) -> None:
        """Ping a peer, unless it is already being checked or too many checks are open.

        The limit bounds the traffic that forged requests can trigger.
        """
        if len(self.checking) >= self.config.max_checks or contact.id in self.checking:
            return

        def end(call: Call | None, _: Any = None) -> None:
            self.checking.discard(contact.id)
            if call is not None:
                call()

        self.checking.add(contact.id)
        self.ask(me, contact, m.Ping, partial(end, on_alive), partial(end, on_gone))

    def on_reply(self, sender: Address, reply: m.Reply) -> None:
        """Dispatch a reply to its pending request."""
        pending = self.requests.settle(sender, reply.tid)
        if pending is None:
            raise RemoteProtocolError("response to no pending request")
        if not isinstance(reply, m.REPLY_TYPES[type(pending.message)] | m.Refused):
            pending.on_failure()
            raise RemoteProtocolError("response of the wrong type")
        pending.on_reply(reply)

    def _deliver(self, reply: m.Reply, on_reply: OnReply, on_failure: Call) -> None:
        if isinstance(reply, m.Refused):
            on_failure()  # the peer is alive but refused
            return
        try:
            on_reply(reply)
        except RemoteProtocolError:
            on_failure()
            raise


# The base class of `Chord` and `NaiveChord`, which exposes their tables.
#
# Both use the same messages and have a predecessor, successors and fingers. So one
# visualization, oracle and model check serve both, and their rings can be compared.


class RingNode(Protocol):
    """A node with one or more positions on the ring."""

    codec: ClassVar[MsgpackCodec] = m.CODEC
    topology = None  # it discovers peers itself
    Config = ChordConfig
    positions: Any  # each has `me`, `predecessor`, `successors` and `fingers`

    def __init__(self, ctx: Context, config: ChordConfig | None = None) -> None:
        self.ctx = ctx
        self.config = ChordConfig.of(config)
        self.peers = Peers(ctx, self.config, self._on_lost)
        self.ring = self.peers.ring
        self.claims = self.peers.claims
        self.positions = (self,)  # overridden for virtual nodes

    @staticmethod
    def choose_id(rng: Rng, address: Address, config: ChordConfig | None = None) -> int:
        """Return the hash of `address`, or a random id if ids are not hashed."""
        config = ChordConfig.of(config)
        if config.hashed_ids:
            return virtual_ids_at(address, 1, config.id_bits)[0]
        return rng.getrandbits(config.id_bits)

    def neighbors(self) -> Iterator[Edge]:
        """Yield edges to our extra virtual nodes, and each virtual node's links."""
        for number, position in enumerate(self.positions):
            if number:
                yield Edge("position", position.me)
            yield from (Edge("successor", contact) for contact in position.successors)
            if position.predecessor is not None:
                yield Edge("predecessor", position.predecessor)
            yield from (Edge("finger", to) for to in position.fingers.distinct())

    def inspect(self) -> dict[str, Any]:
        """Return every position's tables and keys, as plain data."""
        return {
            "positions": [self._describe(position) for position in self.positions],
            "id_bits": self.config.id_bits,
            "successors": self.config.successors,
            "replicas": self.config.replicas,
        }

    def stop(self) -> None:
        """Cancel pending requests; a subclass may notify its neighbors first."""
        self.peers.requests.stop()

    def _describe(self, position: Any) -> dict[str, Any]:
        before = position.predecessor
        fingers = position.fingers.entries
        return {
            "id": position.me.id,
            "predecessor": None if before is None else before.id,
            "successors": [successor.id for successor in position.successors],
            "fingers": [None if finger is None else finger.id for finger in fingers],
            "items": {},
        }

    def _on_lost(self, contact: Contact) -> None:
        """Handle an unresponsive peer; does nothing by default."""
