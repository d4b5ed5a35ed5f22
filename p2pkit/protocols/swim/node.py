"""A SWIM member: it tracks which members are alive and spreads the changes.

What it shows: membership has three nearly independent parts. A failure detector probes
one member per period. Updates are piggybacked on its probes until all members have
them. A periodic exchange of full tables covers members that missed one.
Source: A. Das, I. Gupta, A. Motivala, "SWIM: Scalable Weakly-consistent Infection-style
Process Group Membership Protocol", DSN 2002; Lifeguard, DSN-W 2018. On the wire it is
memberlist, so programs built on that are members like any other.
Simplified: no encryption, so spoofing a member's address is enough to impersonate it.
Read first: ``messages.py``. Read next: ``detector.py``, ``dissemination.py``,
``sync.py``; then ``serf.py`` for a layer on top.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

from p2pkit.core import (
    Address,
    Edge,
    Message,
    Operation,
    PeerUnreachable,
    Protocol,
    RemoteProtocolError,
    Rng,
    format_address,
)
from p2pkit.core.context import BothContext
from p2pkit.protocols.swim import messages as m
from p2pkit.protocols.swim.bodies import id_of
from p2pkit.protocols.swim.detector import Detector
from p2pkit.protocols.swim.dissemination import Gossip
from p2pkit.protocols.swim.health import Health
from p2pkit.protocols.swim.members import Members, State
from p2pkit.protocols.swim.messages import Ack, IndirectPing, Nack, Ping
from p2pkit.protocols.swim.refutation import LocalMember
from p2pkit.protocols.swim.sync import Joiner, Sync, load_table
from p2pkit.protocols.swim.updates import UpdateHandler
from p2pkit.protocols.swim.wire import MemberlistCodec, MemberlistFraming

# Pending pings: our own, and those sent on behalf of other members.
#
# What it shows: an ack counts only from a probed address, with a random sequence
# number, so no peer can answer for another. A helper pings only members it knows, and a
# bounded number at a time, so it cannot be abused to attack other hosts.
# Source: SWIM, section 3.1; nacks are Lifeguard's, section IV.A.
# Read next: ``detector.py``.

NACK_FRACTION: Final = 0.8
"""Fraction of the probe timeout after which a helper sends a nack, which must arrive
before the requester's protocol period ends."""


@dataclass(slots=True)
class PendingPing:
    """A ping in flight: the addresses that may answer it, and its callbacks."""

    sources: set[Address]
    on_ack: Callable[[], None]
    on_nack: Callable[[], None] | None


class Pings:
    """One node's pings in flight, by sequence number."""

    def __init__(self, node: Swim) -> None:
        self.node = node
        self.waiting: dict[int, PendingPing] = {}
        self.relayed = 0  # indirect probes in progress

    def expect(
        self,
        sources: Iterable[Address],
        on_ack: Callable[[], None],
        on_nack: Callable[[], None] | None = None,
    ) -> int:
        """Register a ping that `sources` may answer; return its sequence number."""
        seq = self.node.ctx.rng.getrandbits(32)
        while seq in self.waiting:
            seq = self.node.ctx.rng.getrandbits(32)
        self.waiting[seq] = PendingPing(set(sources), on_ack, on_nack)
        return seq

    def ping(self, seq: int, name: str) -> Ping:
        return Ping(seq, name, self.node.ctx.me.address, self.node.name)

    def forget(self, seq: int) -> None:
        self.waiting.pop(seq, None)

    def on_ping(self, sender: Address, ping: Ping, *, is_member: bool) -> None:
        """Acknowledge a ping addressed to us; piggyback updates for members only."""
        if ping.node and ping.node != self.node.name:
            raise RemoteProtocolError("ping for another node")
        if is_member:
            self.node.gossip.send(sender, Ack(ping.seq))
        else:
            self.node.ctx.send(sender, Ack(ping.seq))
            if ping.node:
                self.node.sync.sync_unknown(sender)

    def on_ack(self, sender: Address, ack: Ack) -> None:
        self._pending(sender, ack.seq)
        self.waiting.pop(ack.seq).on_ack()

    def on_nack(self, sender: Address, nack: Nack) -> None:
        """Record a helper's nack: it is reachable, but the target did not respond."""
        pending = self._pending(sender, nack.seq)
        if pending.on_nack is not None:
            pending.sources.discard(sender)  # count each helper once
            pending.on_nack()

    def on_indirect(self, sender: Address, asked: IndirectPing) -> None:
        """Probe a member on behalf of `sender` (ping-req)."""
        node = self.node
        config = self.node.config
        member = node.members.by_name.get(asked.node)
        if member is None or member.address != asked.target:
            raise RemoteProtocolError("indirect ping for a non-member")
        if self.relayed >= config.max_relays:
            raise RemoteProtocolError("too many indirect pings")
        self.relayed += 1
        answer = Ack(asked.seq)
        seq = self.expect([asked.target], lambda: node.gossip.send(sender, answer))

        def on_timeout() -> None:
            if seq in self.waiting and asked.nack:
                node.gossip.send(sender, Nack(asked.seq))

        def on_end() -> None:
            self.relayed -= 1
            self.forget(seq)

        node.gossip.send(asked.target, self.ping(seq, asked.node))
        timeout_s = m.probe_timeout_s(config)
        node.ctx.after(timeout_s * NACK_FRACTION, on_timeout)
        node.ctx.after(timeout_s, on_end)

    def _pending(self, sender: Address, seq: int) -> PendingPing:
        pending = self.waiting.get(seq)
        if pending is None:
            raise RemoteProtocolError("response to no pending request")
        if sender not in pending.sources:
            raise RemoteProtocolError("response from the wrong peer")
        return pending


EDGE_KINDS = {State.ALIVE: "member", State.SUSPECT: "suspect"}
"""The edge kind for each member state; dead and departed members have no edge."""

MAX_LEAVE_TARGETS = 32
"""Maximum members notified directly of our leave; gossip and probes reach the rest."""


class Delegate:
    """Hooks for the layer above membership (memberlist's term); no-ops here."""

    def on_message(self, payload: bytes) -> None:
        """Handle a user message from another member."""

    def state(self) -> bytes:
        """Return the user state to send with a push/pull."""
        return b""

    def merge(self, state: bytes, *, joining: bool) -> None:
        """Merge the user state of a push/pull; `joining` means it was our join."""

    def leave_messages(self) -> tuple[Message, ...]:
        """Return the messages to send ahead of our leave message."""
        return ()


class Swim(Protocol):
    """A SWIM member: group membership and failure detection by random probes."""

    codec = MemberlistCodec()
    framing = MemberlistFraming()
    carrier = "both"
    topology = None  # nodes discover their peers themselves
    id_bits = 160
    Config = m.SwimConfig
    ctx: BothContext
    config: m.SwimConfig

    def __init__(self, ctx: BothContext, config: m.SwimConfig | None = None) -> None:
        super().__init__(ctx, m.SwimConfig.of(config))
        self.name = self.config.name or f"{ctx.me.id:040x}"
        self.is_leaving = False
        self.members = Members(ctx.rng, self.config.max_members)
        self.health = Health(self.config.health_max, is_on=self.config.local_health)
        self.own = LocalMember(self)
        self.gossip = Gossip(self)
        self.pings = Pings(self)
        self.beliefs = UpdateHandler(self)
        self.detector = Detector(self)
        self.sync = Sync(self)
        self.joining = Joiner(self)
        self.rejoiner = self.joining.rejoiner
        self.delegate = Delegate()

    @staticmethod
    def choose_id(
        rng: Rng, address: Address, config: m.SwimConfig | None = None
    ) -> int:
        """Return a random node id, or the id derived from `config.name` if set."""
        if config is not None and config.name:
            return id_of(config.name)
        return rng.getrandbits(Swim.id_bits)

    @property
    def size(self) -> int:
        """The number of members believed to be up, including this one."""
        return self.members.up + 1

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[int]:
        """Join through any of these addresses; none for the first node.

        Resolves to the number of members that are up, including this one.
        """
        operation: Operation[int] = Operation("bootstrap", began_s=self.ctx.now())
        operation.then(lambda ended: self.ctx.emit(ended.event()))
        for part in (self.detector, self.gossip, self.sync):
            part.start()
        self.rejoiner.start(contacts)
        self.joining.join(contacts, operation)
        return operation

    def on_connected(self, stream: Address) -> None:
        """Handle a stream that has opened."""
        self.sync.on_connected(stream)

    def on_closed(self, stream: Address) -> None:
        """Handle a stream that has closed or could not be opened."""
        self.sync.on_closed(stream)

    def receive(self, sender: Address, message: Message) -> None:
        """Handle one datagram, checking its sender's membership first."""
        parts = message.parts if isinstance(message, m.Compound) else (message,)
        is_member = sender in self.members.per_address
        refused = None
        for part in parts:
            try:
                self._dispatch(sender, part, is_member)
            except RemoteProtocolError as error:
                refused = error
        if refused is not None:
            raise refused

    def _dispatch(self, sender: Address, part: Message, is_member: bool) -> None:
        match part:
            case m.Ping():
                self.pings.on_ping(sender, part, is_member=is_member)
            case m.Ack():
                self.pings.on_ack(sender, part)
            case m.Nack():
                self.pings.on_nack(sender, part)
            case m.Unreadable():
                raise RemoteProtocolError(part.reason)
            case m.PushPull() | m.Failure():
                raise RemoteProtocolError("stream message in a datagram")
            case _ if not is_member:
                # It may be a member that we do not know yet.
                self.sync.sync_unknown(sender)
                raise RemoteProtocolError("update from a non-member")
            case m.IndirectPing():
                self.pings.on_indirect(sender, part)
            case m.Alive() | m.Suspect() | m.Dead():
                self.beliefs.apply(part)
            case m.User():
                self.delegate.on_message(part.payload)

    def receive_stream(self, peer: Address, message: Any) -> None:
        """Handle a message received on a stream."""
        self.sync.receive(peer, message)

    def stop(self) -> None:
        """Announce our departure to some members, and cancel the timers."""
        self.is_leaving = True
        dead = m.Dead(self.own.incarnation, self.name, self.name)
        messages = (*self.delegate.leave_messages(), dead)
        leave = m.Compound(messages) if len(messages) > 1 else dead
        for member in self.members.sample(
            MAX_LEAVE_TARGETS, lambda member: member.is_up
        ):
            self.ctx.send(member.address, leave)
        for part in (self.detector, self.gossip, self.sync, self.joining, self.beliefs):
            part.stop()

    # Methods for users and drivers.

    def ping(self, address: Address) -> Operation[float]:
        """Ping `address`; the result is the round-trip time in seconds."""
        began_s = self.ctx.now()
        operation: Operation[float] = Operation("ping", began_s=began_s)
        seq = self.pings.expect(
            [address], lambda: operation.finish(self.ctx.now() - began_s)
        )
        where = format_address(address)
        error = PeerUnreachable(f"{where} does not answer: check that a node is there")

        def on_timeout() -> None:
            self.pings.forget(seq)
            operation.fail(error)

        self.ctx.send(address, self.pings.ping(seq, ""))
        self.ctx.after(self.config.answer_s, on_timeout)
        return operation

    def maintain(self) -> Operation[int]:
        """Synchronize with a random member; resolves to the number that are up."""
        operation: Operation[int] = Operation("maintain")
        self.rejoiner.retry()
        some = self.members.sample(1, lambda member: member.is_up)
        for member in some:
            self.sync.exchange(member.address, lambda _: operation.finish(self.size))
        if not some:
            operation.finish(self.size)
        return operation

    def adopt(self, table: m.PushPull) -> None:
        """Adopt a member list that all members share, without gossiping it.

        This lets a large cluster start already joined; otherwise announcing every
        member to every other takes n * n * log n updates.
        """
        self.sync.merge(table, asked=True)
        self.gossip.queue.drop([entry.node for entry in table.entries])

    def list_members(self) -> list[dict[str, Any]]:
        """Return this node's view of every member, itself first."""
        me = self.ctx.me.address
        own = {"name": self.name, "address": me, "state": "alive"}
        rows = [own | {"incarnation": self.own.incarnation}]
        for member in sorted(self.members, key=lambda member: member.name):
            row = {
                "name": member.name,
                "address": member.address,
                "state": str(member.state),
            }
            rows.append(row | {"incarnation": member.incarnation})
        return rows

    def neighbors(self) -> Iterator[Edge]:
        """Yield the members that are up."""
        for member in self.members:
            if member.is_up:
                yield Edge(EDGE_KINDS[member.state], member.contact)

    def inspect(self) -> dict[str, Any]:
        """Return the member states and local health, as plain data."""
        waiting = {"claims": len(self.gossip.queue), "pings": len(self.pings.waiting)}
        health = {"health": self.health.score, "id_bits": self.id_bits}
        return {"members": self.list_members(), **waiting, **health}

    def save(self) -> bytes:
        """Return the membership list in wire format, for a restart."""
        return self.codec.encode(self.sync.table())

    def restore(self, saved: bytes) -> None:
        """Load the incarnation number and the addresses to rejoin through."""
        self.joining.restore(load_table(saved))
