"""Poisoning a DHT: false values, outdated values, and false entries in an index.

What it shows: a value under its own hash is self-certifying, and a signed one names its
author, so a reader can refuse a forgery from any node. Neither proves that a value is
the newest. A torrent's list of peers has no such proof at all: any node may add to it.
Source: BEP 44; J. Liang, N. Naoumov, K. Ross, "The Index Poisoning Attack in P2P File
Sharing Systems", INFOCOM 2006.
Defense: `check_values` and `max_peers_per_net` in ``kademlia/values.py``.
Read first: ``sybil.py``.
"""

from msgspec.structs import replace

from p2pkit.attacks.sybil import Sybil, SybilConfig
from p2pkit.core import Address, Context, Id, Operation
from p2pkit.protocols.kademlia import messages as m
from p2pkit.protocols.kademlia.responder import AnyQuery

POISON = b"poison"

FALSE_PEERS = 50
"""The number of false peers: as many as fit in one response."""


def tampered_item(item: m.Item) -> m.Item:
    """Return an item with another value, and the next sequence number if it has one."""
    seq = item.seq + 1 if item.public else 0
    return replace(item, encoded=m.encode_value(POISON), seq=seq)


class ValuePoisoner(Sybil):
    """Stores the value of the target key, and returns a false one to readers."""

    def _on_query(self, sender: Address, message: AnyQuery) -> None:
        answer = self.responder.answer(sender, message)
        is_target = isinstance(message, m.Get) and message.target == self.plan.target
        if is_target and isinstance(answer, m.Reply) and answer.item:
            self.ctx.send(sender, replace(answer, item=tampered_item(answer.item)))
        else:
            super()._on_query(sender, message)


class Replayer(Sybil):
    """Keeps the first signed value of the target key, and discards its updates."""

    def _on_query(self, sender: Address, message: AnyQuery) -> None:
        target = self.plan.target
        is_target = isinstance(message, m.Put) and message.item.target == target
        if is_target and target in self.storage.items:
            self.ctx.send(sender, m.Reply(message.tid, self.ctx.me.id))
        else:
            super()._on_query(sender, message)


class IndexPoisoner(ValuePoisoner):
    """Lists ports at which no peer listens as peers of a torrent.

    The address is its own, so its tokens are valid. If it is among the nodes that hold
    the index, it also ignores their limit per subnet.
    """

    def __init__(self, ctx: Context, config: SybilConfig | None = None) -> None:
        super().__init__(ctx, self.Config.of(config, max_peers_per_net=0))

    def attack(self, infohash: Id) -> Operation[None]:
        """Announce `FALSE_PEERS` unused ports as peers of the torrent, one by one."""
        operation: Operation[None] = Operation("attack", began_s=self.ctx.now())
        ports = list(range(1, FALSE_PEERS + 1))

        def announce_next() -> None:
            if not ports:
                operation.finish(None)
                return
            pause_s = 4 * self.config.k / self.plan.messages_hz  # stay within budget
            announced = self.announce(infohash, ports.pop())
            announced.then(lambda _: self.ctx.after(pause_s, announce_next))

        announce_next()
        return operation
