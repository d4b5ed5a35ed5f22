"""Responder: the half of a node that answers queries.

It asks nothing, so it is its table, its storage and a secret for tokens.
Source: BEP 5 "DHT Queries", BEP 44 "get" and "put", BEP 51; BEP 32 for IPv6.
Read next: ``values.py``, what is kept for others, and what others keep for us.
"""

from __future__ import annotations

from functools import lru_cache
from hashlib import sha1
from typing import TYPE_CHECKING, Any, assert_never

import msgspec

from p2pkit.core import Address, Contact, Context, Rng
from p2pkit.protocols.kademlia import messages as m
from p2pkit.protocols.kademlia.krpc import NODE6_BYTES, write
from p2pkit.protocols.kademlia.messages import KademliaConfig
from p2pkit.protocols.kademlia.table import RoutingTable

if TYPE_CHECKING:
    from p2pkit.protocols.kademlia.values import Storage

Answerable = (
    m.Ping
    | m.FindNode
    | m.GetPeers
    | m.AnnouncePeer
    | m.Get
    | m.Put
    | m.SampleInfohashes
    | m.Unanswerable
)

NODES_BESIDE_ITEM = 8
"""Contacts named beside an item: with 1000 bytes of value still one Ethernet frame."""


class Responder:
    """Answers queries out of one node's table and storage."""

    def __init__(
        self,
        ctx: Context,
        config: KademliaConfig,
        table: RoutingTable,
        storage: Storage,
    ) -> None:
        self.ctx, self.config, self.table, self.storage = ctx, config, table, storage
        self.tokens = Tokens(ctx.rng, config.token_s)
        self.family = b"n6" if ":" in ctx.me.address[0] else b"n4"

    def answer(self, sender: Address, query: Answerable) -> m.Reply | m.Error:
        """Return the answer to one query; an error if it breaks a rule."""
        match query:
            case m.FindNode():
                return self._reply(sender, query, self._nearest(query.target, query))
            case m.Get():
                return self._on_get(sender, query)
            case m.Ping():
                return self._reply(sender, query)
            case m.GetPeers():
                return self._on_get_peers(sender, query)
            case m.AnnouncePeer():
                return self._on_announce_peer(sender, query)
            case m.Put():
                return self._on_put(sender, query)
            case m.SampleInfohashes():
                return self._on_sample(sender, query)
            case m.Unanswerable():
                return m.Error(query.tid, query.code, query.reason)
            case _:
                assert_never(query)

    def _on_get_peers(self, sender: Address, query: m.GetPeers) -> m.Reply:
        now = self.ctx.now()
        # 50 peers of 8 bytes beside 8 nodes keep a reply within 1200 bytes.
        peers = tuple(self.storage.peers_of(query.infohash, now)[:50])
        token = self.tokens.give(sender[0], now)
        nodes = self._nearest(query.infohash, query)
        return self._reply(sender, query, nodes, token=token, peers=peers)

    def _on_announce_peer(
        self, sender: Address, query: m.AnnouncePeer
    ) -> m.Reply | m.Error:
        if not self._may_store(query, sender):
            return m.Error(query.tid, m.PROTOCOL, "bad token")
        port = sender[1] if query.implied_port else query.port
        self.storage.add_peer(query.infohash, (sender[0], port), self.ctx.now())
        return self._reply(sender, query)

    def _on_get(self, sender: Address, query: m.Get) -> m.Reply:
        now = self.ctx.now()
        token = self.tokens.give(sender[0], now)
        nodes = self._nearest(query.target, query)
        held = self.storage.item(query.target, now)
        if held is None:
            return self._reply(sender, query, nodes, token=token)
        item, nodes = held.item, nodes and nodes[:NODES_BESIDE_ITEM]
        if item.public and query.seq is not None and item.seq <= query.seq:
            return self._reply(sender, query, nodes, token=token, seq=item.seq)
        return self._reply(sender, query, nodes, token=token, item=item)

    def _on_put(self, sender: Address, query: m.Put) -> m.Reply | m.Error:
        now = self.ctx.now()
        if not self._may_store(query, sender):
            return m.Error(query.tid, m.PROTOCOL, "bad token")
        code = self.storage.refusal(query.item, query.cas, now)
        if code is not None:
            return m.Error(query.tid, code, m.ERRORS[code])
        self.storage.add_item(query.item, query.age_s, now)
        return self._reply(sender, query)

    def _on_sample(self, sender: Address, query: m.SampleInfohashes) -> m.Reply:
        known = self.storage.infohashes(self.ctx.now())
        count = min(len(known), self.config.max_samples)
        chosen = tuple(self.ctx.rng.sample(known, count))
        sample = m.Sample(int(self.config.sample_s), len(known), chosen)
        nodes = self._nearest(query.target, query)
        return self._reply(sender, query, nodes, sample=sample)

    def _may_store(self, query: m.AnnouncePeer | m.Put, sender: Address) -> bool:
        good = self.tokens.is_good(query.token, sender[0], self.ctx.now())
        return good or not self.config.check_tokens

    def _reply(
        self,
        sender: Address,
        query: Answerable,
        nearest: tuple[Contact, ...] | None = None,
        **fields: Any,
    ) -> m.Reply:
        """Return a reply; contacts stand in the field of our own address family."""
        if self.config.bep42:
            fields["observed"] = sender
        if self.family == b"n4":
            return m.Reply(query.tid, self.ctx.me.id, nearest, **fields)
        return shortened(m.Reply(query.tid, self.ctx.me.id, nodes6=nearest, **fields))

    def _nearest(
        self, target: int, query: m.FindNode | m.GetPeers | m.Get | m.SampleInfohashes
    ) -> tuple[Contact, ...] | None:
        """Return our k contacts nearest to the target, the asker left out.

        None if only contacts of the other address family are wanted.
        """
        if query.want and self.family not in query.want:
            return None
        return tuple(self.table.closest(target, self.config.k, query.sender_id))


MAX_IPV6_BYTES = 1024
"""Longest datagram that a node sends over IPv6, where routers cut nothing (BEP 32)."""

PEER6_BYTES = 21  # 18, and what says so


def shortened(reply: m.Reply) -> m.Reply:
    """Return a reply without what is too much for one datagram over IPv6.

    Contacts beyond the 8 that BEP 32 wants go first, then peers, then the other
    contacts. A value is never cut: one of 1000 bytes (BEP 44) breaks the rule, but
    alone it still fits the 1280 bytes that every IPv6 path carries.
    """
    over = len(write(reply)) - MAX_IPV6_BYTES

    def fewer(items: tuple[Any, ...], size: int, least: int = 0) -> tuple[Any, ...]:
        nonlocal over
        spare = max(0, len(items) - least)
        gone = min(spare, max(0, -(-over // size)))
        over -= gone * size
        return items[: len(items) - gone]

    if over <= 0:
        return reply
    nodes = fewer(reply.nodes6 or (), NODE6_BYTES, least=8)
    peers = fewer(reply.peers, PEER6_BYTES)
    nodes = fewer(nodes, NODE6_BYTES)
    return msgspec.structs.replace(reply, nodes6=nodes, peers=peers)


# Write tokens prove that whoever stores can also receive at its address. Each is a hash
# of the asker's host and a secret that only we know, so we keep no list of whom we gave
# one, and a forged source address cannot store.


class Tokens:
    """Gives and checks tokens under a secret that changes every `rotate_s` seconds."""

    def __init__(self, rng: Rng, rotate_s: float) -> None:
        self.rng, self.rotate_s = rng, rotate_s
        self.secret = self.previous = rng.randbytes(16)
        self.rotated_s = 0.0

    def give(self, host: str, now: float) -> bytes:
        """Return the token for an asker at `host`."""
        self._rotate(now)
        return _token(self.secret, host)

    def is_good(self, token: bytes, host: str, now: float) -> bool:
        """Tell whether `host` was given `token` under this secret or the one before."""
        self._rotate(now)
        return token in (_token(self.secret, host), _token(self.previous, host))

    def _rotate(self, now: float) -> None:
        if now - self.rotated_s < self.rotate_s:
            return
        turns = int((now - self.rotated_s) // self.rotate_s)
        for _ in range(min(turns, 2)):
            self.previous, self.secret = self.secret, self.rng.randbytes(16)
        self.rotated_s += turns * self.rotate_s


@lru_cache(1 << 14)  # the same few ask again and again
def _token(secret: bytes, host: str) -> bytes:
    return sha1(secret + host.encode(), usedforsecurity=False).digest()[:8]
