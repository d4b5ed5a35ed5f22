"""Cyclon: each node keeps a small random sample of all nodes, by swapping entries.

What it shows: a node asks the peer of its oldest entry to swap a few entries. Entries
are moved and not copied, so each node stays known to about as many others as it knows,
and the overlay is nearly a random graph that never stops changing.
Source: S. Voulgaris, D. Gavidia, M. van Steen, "CYCLON: inexpensive membership
management for unstructured P2P overlays", J. Network and Systems Management 13 (2005).
Differs: a node with an empty slot sends a joining node its own entry, and keeps a peer
that returns too few; peers that did not answer are retried, see ``../rejoining.py``.
Read next: ``random_walk.py``.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Any, ClassVar

import msgspec

from p2pkit.core import (
    NO_TIMER,
    Address,
    Contact,
    Context,
    Edge,
    Joined,
    MsgpackCodec,
    Operation,
    PeerUnreachable,
    Protocol,
    RemoteProtocolError,
    Requests,
    Rng,
    format_address,
)
from p2pkit.protocols._saved import load
from p2pkit.protocols.peer_sampling import messages as m
from p2pkit.protocols.peer_sampling.messages import CyclonConfig, Entry
from p2pkit.protocols.peer_sampling.random_walk import RandomWalks
from p2pkit.protocols.rejoining import Rejoiner


class Cyclon(Protocol):
    """A Cyclon node: peer sampling by shuffling a partial view."""

    codec: ClassVar[MsgpackCodec] = MsgpackCodec(*m.MESSAGES, max_bytes=m.MAX_BYTES)
    topology = None  # nodes discover their peers themselves
    Config = CyclonConfig

    def __init__(self, ctx: Context, config: CyclonConfig | None = None) -> None:
        self.ctx = ctx
        self.config = CyclonConfig.of(config)
        self.view = AgingView(ctx.me.address, self.config.view, ctx.rng)
        resend_s = self.config.resend_s
        timeout_s = self.config.timeout_s
        self.requests = Requests(ctx, resend_s=resend_s, timeout_s=timeout_s)
        self.joiner = Joiner(self)
        self.walks = RandomWalks(self)
        self.rejoiner = Rejoiner(
            ctx, self._exchange, lambda: self.view.ages, is_on=self.config.rejoin
        )
        self.saved_peers: list[Address] = []  # from before a restart
        self.partner: Address | None = None  # the peer that the last shuffle removed
        self._timer = NO_TIMER
        self._handlers: dict[type, Callable[[Address, Any], None]] = {
            m.Exchange: self._on_exchange,
            **dict.fromkeys((m.ExchangeReply, m.Introduced), self._on_reply),
            m.Introduce: self.joiner.on_introduce,
            m.Newcomer: self.joiner.on_newcomer,
            m.Welcome: self.joiner.on_welcome,
            m.Sample: self.walks.on_sample,
            m.Sampled: self.walks.on_sampled,
        }

    def receive(self, sender: Address, message: Any) -> None:
        """Handle one message; calls never overlap."""
        self._handlers[type(message)](sender, message)

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[int]:
        """Join through one of `contacts`; resolves to the size of the view."""
        self._schedule_shuffle()
        self.rejoiner.start(contacts, self.saved_peers)
        return self.joiner.start([*contacts, *self.saved_peers])

    def maintain(self) -> Operation[int]:
        """Shuffle once; resolves to the size of the view."""
        operation: Operation[int] = Operation("maintain")
        self.rejoiner.retry()
        self.shuffle(lambda: operation.finish(len(self.view)))
        return operation

    def sample(self, count: int = 1) -> Operation[list[Address]]:
        """Find random nodes by `count` random walks; a walk that is lost gives none."""
        return self.walks.sample(count)

    def shuffle(self, on_end: Callable[[], None] = lambda: None) -> None:
        """Swap entries with the peer of the oldest entry, which is removed."""
        self.joiner.joins = 0
        self.view.increase_ages()
        peer = self.view.pop_oldest()
        if peer is None:
            self.joiner.retry()
            on_end()
            return
        self.partner = peer
        self._exchange(peer, on_end)

    def _exchange(
        self, peer: Address, on_end: Callable[[], None] = lambda: None
    ) -> None:
        sent = self.view.sample(self.config.shuffle - 1)
        offer = ((self.ctx.me.address, 0), *sent)

        def answered(reply: m.ExchangeReply) -> None:
            self.rejoiner.forget(peer)
            self.view.merge(reply.entries, sent)
            if len(reply.entries) < len(offer):  # it had no entry to replace its own
                self.view.merge([(peer, 0)], ())
            on_end()

        def failed() -> None:
            self.rejoiner.on_lost(peer)
            on_end()

        self.requests.ask(peer, partial(m.Exchange, entries=offer), answered, failed)

    def neighbors(self) -> Iterator[Edge]:
        """Yield the peers in the view."""
        return (Edge("view", Contact(0, peer)) for peer in self.view.ages)

    def inspect(self) -> dict[str, Any]:
        """Return the view with the ages of its entries, youngest first."""
        return {"view": sorted(self.view.ages.items(), key=lambda entry: entry[1])}

    def save(self) -> bytes:
        """Return the peers in the view and the lost ones, for a restart."""
        return msgspec.json.encode([*self.view.ages, *self.rejoiner.lost])

    def restore(self, saved: bytes) -> None:
        """Load the peers saved by `save`, to use as introducers."""
        self.saved_peers = load(saved, list[m.PeerAddress], msgspec.json.decode)

    def stop(self) -> None:
        """Cancel the timers; our entries age out of other nodes' views."""
        self.requests.stop()
        self.walks.stop()
        self.rejoiner.stop()
        self._timer.cancel()

    def _on_exchange(self, sender: Address, message: m.Exchange) -> None:
        self._check_size(message.entries)
        sent = self.view.sample(len(message.entries), without=sender)
        self.ctx.send(sender, m.ExchangeReply(message.tid, tuple(sent)))
        self.view.merge(message.entries, sent)

    def _on_reply(self, sender: Address, reply: m.ExchangeReply | m.Introduced) -> None:
        if isinstance(reply, m.ExchangeReply):
            self._check_size(reply.entries)
        pending = self.requests.settle(sender, reply.tid)
        if pending is None:
            raise RemoteProtocolError("unsolicited response")
        pending.on_reply(reply)

    def _check_size(self, entries: Sequence[m.Entry]) -> None:
        if len(entries) > self.config.shuffle:
            raise RemoteProtocolError("oversized shuffle")

    def _schedule_shuffle(self) -> None:  # up to 10% early, so nodes do not synchronize
        delay_s = self.config.period_s * (1.0 - 0.1 * self.ctx.rng.random())
        self._timer = self.ctx.after(delay_s, self._on_period)

    def _on_period(self) -> None:
        self._schedule_shuffle()
        self.shuffle()


class AgingView:
    """A partial view: each peer's age in shuffles, without duplicates or this node.

    An entry does not prove that its peer is alive. Entries that are not refreshed age
    out, so dead nodes vanish from all views without a failure detector.
    """

    def __init__(self, own: Address, limit: int, rng: Rng) -> None:
        self.own = own
        self.limit = limit
        self.rng = rng
        self.ages: dict[Address, int] = {}

    def __len__(self) -> int:
        return len(self.ages)

    @property
    def full(self) -> bool:
        """Whether the view has no empty slot."""
        return len(self.ages) >= self.limit

    def pop_oldest(self) -> Address | None:
        """Remove the oldest entry and return its peer; None if the view is empty."""
        peer = max(self.ages, key=self.ages.__getitem__, default=None)
        if peer is not None:
            del self.ages[peer]
        return peer

    def increase_ages(self) -> None:
        """Increase the age of every entry by one."""
        for peer in self.ages:
            self.ages[peer] += 1

    def random(self, without: Iterable[Address] = ()) -> Address | None:
        """Return a random peer; None if there is none."""
        peers = [peer for peer in self.ages if peer not in without]
        return self.rng.choice(peers) if peers else None

    def sample(self, count: int, without: Address | None = None) -> list[Entry]:
        """Return up to `count` random entries."""
        entries = [entry for entry in self.ages.items() if entry[0] != without]
        return self.rng.sample(entries, min(count, len(entries)))

    def swap(self, peer: Address) -> Entry | None:
        """Add `peer`; if the view is full, evict a random entry and return it."""
        if peer in self.ages or peer == self.own:
            return None
        chosen = self.random() if self.full else None
        replaced = None if chosen is None else (chosen, self.ages.pop(chosen))
        self.ages[peer] = 0
        return replaced

    def merge(self, entries: Iterable[Entry], sent: Iterable[Entry]) -> None:
        """Merge new entries: fill empty slots first, then replace those in `sent`."""
        gone = [peer for peer, _ in sent]
        for peer, age in entries:
            if peer == self.own or peer in self.ages:
                continue
            while self.full and gone:
                self.ages.pop(gone.pop(0), None)
            if not self.full:
                self.ages[peer] = age


class Joiner:
    """The join procedure, for both the joining node and the introducer.

    A joining node replaces entries in the views of random nodes, and receives the
    replaced entries. So every node's in-degree is unchanged, and the new node's
    in-degree equals its out-degree (section 3.2 of the paper).
    """

    def __init__(self, node: Cyclon) -> None:
        self.node = node
        self.ctx = node.ctx
        self.config = node.config
        self.joins = 0  # joins accepted since our last shuffle
        self.contacts: list[Address] = []  # bootstrap contacts, kept for rejoining
        self.operation: Operation[int] | None = None
        self._untried: list[Address] = []
        self._expected = 0  # entries still expected from our join walks

    def start(self, contacts: Sequence[Address]) -> Operation[int]:
        """Ask the contacts in turn to introduce this node."""
        operation: Operation[int] = Operation("bootstrap", began_s=self.ctx.now())
        known = dict.fromkeys(contacts)
        known.pop(self.ctx.me.address, None)
        self.contacts = list(known)
        self.operation = operation
        if self.contacts:
            self.retry()
        else:
            self._finish()
        return operation

    def retry(self) -> None:
        """Restart the join with all contacts, unless some are still untried."""
        if not self._untried:
            self._untried = list(self.contacts)
            self._try_next()

    def on_introduce(self, newcomer: Address, message: m.Introduce) -> None:
        """Handle a join request by starting one random walk per slot of the view."""
        self.joins += 1
        if self.joins > self.config.max_joins:
            raise RemoteProtocolError("too many joins")
        self.ctx.send(newcomer, m.Introduced(message.tid))
        for _ in range(self.config.view):
            self._forward(m.Newcomer(newcomer, self.config.walk_hops))

    def on_newcomer(self, _: Address, message: m.Newcomer) -> None:
        """Forward a join walk; at its end, add the new node to the view."""
        if message.ttl > self.config.walk_hops:
            raise RemoteProtocolError("walk ttl above the limit")
        self._forward(message)

    def on_welcome(self, _: Address, message: m.Welcome) -> None:
        """Add the entry that this node replaced in another node's view."""
        if self._expected <= 0:
            raise RemoteProtocolError("unsolicited response")
        self._expected -= 1
        self.node.view.merge([message.entry], ())
        if self.node.view.ages:
            self._finish()

    def _forward(self, message: m.Newcomer) -> None:
        view = self.node.view
        newcomer = message.newcomer
        peer = view.random(without=(newcomer,)) if message.ttl else None
        if peer is not None:
            self.ctx.send(peer, m.Newcomer(newcomer, message.ttl - 1))
        elif newcomer != self.ctx.me.address and newcomer not in view.ages:
            entry = view.swap(newcomer) or (self.ctx.me.address, 0)
            self.ctx.send(newcomer, m.Welcome(entry))

    def _try_next(self) -> None:
        if self._untried:
            contact = self._untried.pop(0)
            self._expected = self.config.view
            answered = partial(self._on_introduced, contact)
            failed = partial(self._on_failure, contact)
            self.node.requests.ask(contact, m.Introduce, answered, failed)
        elif self.operation is not None:
            where = ", ".join(map(format_address, self.contacts))
            reason = f"no node answers at {where}: check that it runs there"
            operation, self.operation = self.operation, None
            operation.fail(PeerUnreachable(reason))

    def _on_failure(self, contact: Address) -> None:
        self.node.rejoiner.on_lost(contact)
        self._try_next()

    def _on_introduced(self, contact: Address, _: m.Introduced) -> None:
        """Wait for our join's random walks."""
        self.ctx.after(self.config.timeout_s, partial(self._on_timeout, contact))

    def _on_timeout(self, contact: Address) -> None:
        """End the join; if no walk brought an entry, start with the introducer's.

        A walk brings none if it is lost, or ends at a node that already knows us.
        """
        self._untried.clear()
        if not self.node.view.ages:
            self.node.view.swap(contact)
        self._finish()

    def _finish(self) -> None:
        if self.operation is not None:
            operation, self.operation = self.operation, None
            self.ctx.emit(Joined(len(self.node.view)))
            operation.finish(len(self.node.view))
