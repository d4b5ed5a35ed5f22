"""Push/pull: two nodes exchange their full member tables over a stream.

What it shows: gossip reaches almost all members. An occasional full exchange reaches
the rest, heals partitions, and admits a new node in one step: the table gives it all
members, and gossip announces it to them.
Source: memberlist's push/pull and join; the idea is anti-entropy, Demers et al., PODC
1987.
Read next: ``../rejoining.py``.
"""

import math
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from p2pkit.core import (
    NO_TIMER,
    Address,
    Joined,
    Operation,
    PeerUnreachable,
    RemoteProtocolError,
    Timer,
    format_address,
)
from p2pkit.protocols._saved import load
from p2pkit.protocols.rejoining import Rejoiner
from p2pkit.protocols.swim import messages
from p2pkit.protocols.swim.memberlist import read_push_pull
from p2pkit.protocols.swim.members import STATES, State

if TYPE_CHECKING:
    from p2pkit.protocols.swim.node import Swim

SCALE_THRESHOLD = 32
"""Cluster size above which the push/pull interval grows."""

MAX_SAVED_PEERS = 8
"""Maximum members saved before a restart that are tried along with the contacts."""

OnEnd = Callable[[bool], None]


class Sync:
    """One node's push/pull state syncs, over outbound and inbound streams."""

    def __init__(self, node: Swim) -> None:
        self.node = node
        self.ctx = node.ctx
        self.outbound: dict[Address, Exchange] = {}
        self.inbound: dict[Address, Timer] = {}
        self.timer = NO_TIMER
        self.next_unknown_s = 0.0

    def start(self) -> None:
        """Start the periodic push/pull after a random delay."""
        base_s = self.node.config.push_pull_s
        self.timer = self.ctx.after(self.ctx.rng.uniform(0, base_s), self._on_period)

    def stop(self) -> None:
        ours = (exchange.timer for exchange in self.outbound.values())
        for timer in (self.timer, *self.inbound.values(), *ours):
            timer.cancel()

    def exchange(self, to: Address, on_end: OnEnd, *, join: bool = False) -> None:
        """Run a push/pull with `to`; `on_end` is called with whether it succeeded."""
        exchange = self.outbound.get(to)
        if exchange is None:
            stream_s = self.node.config.stream_s
            timer = self.ctx.after(stream_s, lambda: self._on_timeout(to))
            exchange = self.outbound[to] = Exchange(join, timer)
            self.ctx.connect(to)
        if exchange.is_over:
            on_end(exchange.was_ok)  # just finished; its stream is still closing
        else:
            exchange.waiting.append(on_end)

    def sync_unknown(self, stranger: Address) -> None:
        """Start a push/pull with an unknown sender that knows this node.

        At most one per protocol period, since its address may be spoofed.
        """
        now = self.ctx.now()
        if now >= self.next_unknown_s:
            self.next_unknown_s = now + self.node.config.probe_s
            self.exchange(stranger, lambda _: None)

    def on_connected(self, peer: Address) -> None:
        """Send our member list if we dialed the stream; otherwise start a timeout."""
        if (exchange := self.outbound.get(peer)) is not None:
            self.ctx.send_stream(peer, self.table(join=exchange.join))
        else:
            stream_s = self.node.config.stream_s
            self.inbound[peer] = self.ctx.after(stream_s, lambda: self.ctx.close(peer))

    def on_closed(self, peer: Address) -> None:
        exchange = self.outbound.pop(peer, None)
        timer = self.inbound.pop(peer, None)
        if exchange is not None:
            exchange.end(False)
        if timer is not None:
            timer.cancel()

    def receive(self, peer: Address, message: Any) -> None:
        """Handle a stream message; each stream carries one request and its reply."""
        exchange = self.outbound.get(peer)
        match message:
            case messages.Ping() if exchange is None:
                if message.node in ("", self.node.name):
                    self.ctx.send_stream(peer, messages.Ack(message.seq))
            case messages.User() if exchange is None:  # one too long for a datagram
                self.ctx.close(peer)
                self.node.delegate.on_message(message.payload)
            case messages.PushPull() if exchange is None:
                self.ctx.send_stream(peer, self.table())
                self.ctx.close(peer)
                self.merge(message)
            case messages.PushPull() if exchange is not None and not exchange.is_over:
                self.ctx.close(peer)
                try:
                    self.merge(message, asked=True, joining=exchange.join)
                finally:
                    if exchange.join:
                        self.node.joining.count(message.entries)
                    exchange.end(True)
            case _:
                self.ctx.close(peer)
                raise RemoteProtocolError("unexpected message on a stream")

    def table(self, *, join: bool = False) -> messages.PushPull:
        """Return the full membership list, including this node."""
        own = self.node.own.alive()
        name = own.node
        number = own.incarnation
        me = messages.Entry(name, own.address, own.meta, number, 0, own.vsn)
        others = (member.entry() for member in self.node.members)
        return messages.PushPull(join, (me, *others), self.node.delegate.state())

    def merge(
        self, table: messages.PushPull, *, asked: bool = False, joining: bool = False
    ) -> None:
        """Apply each entry as an update; a rejected one does not affect the rest."""
        refused = None
        for entry in table.entries:
            try:
                self.node.beliefs.apply(update_of(entry, self.node.name), asked=asked)
            except RemoteProtocolError as error:
                refused = error
        self.node.delegate.merge(table.user_state, joining=joining)
        if refused is not None:
            raise refused

    def _on_timeout(self, to: Address) -> None:
        self.ctx.close(to)
        self.outbound[to].end(False)

    def _on_period(self) -> None:
        node = self.node
        node.members.forget_before(self.ctx.now() - node.config.forget_s)
        for member in node.members.sample(
            1, lambda member: member.state is State.ALIVE
        ):
            self.exchange(member.address, lambda _: None)
        wait_s = period_s(node.config.push_pull_s, node.size)
        self.timer = self.ctx.after(wait_s, self._on_period)


class Exchange:
    """An outbound push/pull; each waiting callback is called once."""

    def __init__(self, join: bool, timer: Timer) -> None:
        self.join = join
        self.timer = timer
        self.waiting: list[OnEnd] = []
        self.is_over = self.was_ok = False

    def end(self, ok: bool) -> None:
        self.is_over = True
        self.was_ok = ok
        self.timer.cancel()
        waiting, self.waiting = self.waiting, []
        for on_end in waiting:
            on_end(ok)


def update_of(entry: messages.Entry, by: str) -> messages.Claim:
    """Convert a push/pull entry to an update; a dead entry becomes a suspicion."""
    number = entry.incarnation
    name = entry.node
    match STATES[entry.state]:
        case State.ALIVE:
            return messages.Alive(number, name, entry.address, entry.meta, entry.vsn)
        case State.LEFT:
            return messages.Dead(number, name, name)
        case _:
            return messages.Suspect(number, name, by)


def load_table(saved: bytes) -> messages.PushPull:
    """Decode a saved member list."""
    table: messages.PushPull = load(saved, None, lambda x, **_: read_push_pull(x[1:]))
    return table


def period_s(base_s: float, size: int) -> float:
    """Return the push/pull interval for a cluster of `size` members, in seconds.

    Examples
    --------
    >>> [period_s(30.0, n) for n in (32, 33, 64, 65, 128)]
    [30.0, 60.0, 60.0, 90.0, 90.0]
    """
    if size <= SCALE_THRESHOLD:
        return base_s
    return base_s * (math.ceil(math.log2(size) - math.log2(SCALE_THRESHOLD)) + 1)


class Joiner:
    """The join procedure; it retries if no contact responds, as one may start later."""

    def __init__(self, node: Swim) -> None:
        self.node = node
        self.saved_peers: list[Address] = []
        self.timer = NO_TIMER
        self.tables = 0
        # Number of join tables that list each member
        self.mentions: Counter[str] = Counter()
        self.rejoiner = Rejoiner(
            node.ctx,
            self._probe,
            lambda: {member.address for member in node.members if member.is_up},
            is_on=node.config.rejoin,
            interval_s=node.config.dead_probe_s,
        )

    def restore(self, table: messages.PushPull) -> None:
        """Load live members and our next incarnation from a saved member list."""
        for entry in table.entries:
            if entry.node == self.node.name:
                self.node.own.incarnation = entry.incarnation + 1
            elif entry.state == 0:
                self.saved_peers.append(entry.address)
            elif STATES[entry.state] is not State.LEFT:
                self.rejoiner.on_lost(entry.address)
        del self.saved_peers[MAX_SAVED_PEERS:]

    def count(self, entries: Sequence[messages.Entry]) -> None:
        """Count each member's mentions in the member lists received while joining."""
        self.tables += 1
        self.mentions.update({entry.node for entry in entries})

    def join(self, contacts: Sequence[Address], operation: Operation[int]) -> None:
        """Run a push/pull with all contacts; one success is enough."""
        node = self.node
        addresses = list(dict.fromkeys([*contacts, *self.saved_peers]))
        addresses = [address for address in addresses if address != node.ctx.me.address]
        left = len(addresses)
        joined = not addresses

        def on_end(address: Address, ok: bool) -> None:
            nonlocal left, joined
            if not ok:
                self.rejoiner.on_lost(address)
            left = left - 1
            joined = joined or ok
            if not left:
                end()

        def end() -> None:
            # Do not gossip members that all contacts listed: they know them already.
            del self.mentions[node.name]  # but they may list us as dead
            known = (name for name, n in self.mentions.items() if n == self.tables)
            node.gossip.queue.drop(known)
            self.tables = 0
            self.mentions.clear()
            if joined:
                node.ctx.emit(Joined(node.members.up))
                operation.finish(node.size)
            else:
                operation.fail(_unreachable_error(addresses))
                self._try_again(contacts)

        for address in addresses:
            node.sync.exchange(address, partial(on_end, address), join=True)
        if not addresses:
            end()

    def stop(self) -> None:
        self.rejoiner.stop()
        self.timer.cancel()

    def _probe(self, address: Address) -> None:
        """Run a push/pull with a lost peer; a dead member must answer a ping first.

        The ping carries the claim that it is dead, which it refutes if it is alive.
        """
        node = self.node
        sync = partial(node.sync.exchange, address, lambda _: None)
        there = (member for member in node.members if member.address == address)
        member = max(there, key=lambda member: member.changed_s, default=None)
        if member is None:
            sync()
        elif member.state is State.LEFT:
            self.rejoiner.forget(address)
        else:
            seq = node.pings.expect([address], sync)
            dead = messages.Dead(member.incarnation, member.name, node.name)
            node.gossip.send(address, node.pings.ping(seq, member.name), dead)
            node.ctx.after(node.config.answer_s, partial(node.pings.forget, seq))

    def _try_again(self, contacts: Sequence[Address]) -> None:
        def again() -> None:
            if not self.node.members.up:  # no member has contacted us meanwhile
                self.join(contacts, Operation("bootstrap"))

        self.timer = self.node.ctx.after(self.node.config.probe_s, again)


def _unreachable_error(addresses: Sequence[Address]) -> PeerUnreachable:
    first = format_address(addresses[0])
    return PeerUnreachable(
        f"none of {len(addresses)} members answered, {first} first: check that one "
        "is there and listens on TCP as well"
    )
