"""The responder: the server side of a node, which answers queries.

It sends no queries, so it needs only the routing table, storage and a token secret.

Source: BEP 5 "DHT Queries", BEP 44 "get" and "put", BEP 51; BEP 32 for IPv6.
Read next: ``values.py``, for storage and replication.
"""

from functools import lru_cache
from hashlib import sha1
from typing import TYPE_CHECKING, Any, assert_never

import msgspec

from p2pkit.core import Address, Contact, Rng
from p2pkit.protocols.kademlia import messages as m
from p2pkit.protocols.kademlia.krpc import NODE6_BYTES, write
from p2pkit.protocols.kademlia.peers import Peers

if TYPE_CHECKING:
    from p2pkit.protocols.kademlia.values import Storage

LookupQuery = m.FindNode | m.GetPeers | m.Get | m.SampleInfohashes
AnyQuery = LookupQuery | m.Ping | m.AnnouncePeer | m.Put | m.Unanswerable

MAX_NODES_WITH_ITEM = 8
"""Maximum contacts sent with an item, so a 1000-byte value fits an Ethernet frame."""


class Responder:
    """Answers queries from one node's routing table and storage."""

    def __init__(self, peers: Peers, storage: Storage) -> None:
        self.ctx = peers.ctx
        self.config = peers.config
        self.table = peers.table
        self.storage = storage
        self.tokens = Tokens(self.ctx.rng, self.config.token_s)
        self.family = b"n6" if ":" in self.ctx.me.address[0] else b"n4"

    def answer(self, sender: Address, query: AnyQuery) -> m.Reply | m.Error:
        """Return the response to a query, or an error if it is invalid."""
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
        # 50 peers of 8 bytes plus 8 nodes keep a reply within 1200 bytes.
        peers = tuple(self.storage.peers_of(query.infohash, now)[:50])
        token = self.tokens.issue(sender[0], now)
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
        token = self.tokens.issue(sender[0], now)
        nodes = self._nearest(query.target, query)
        held = self.storage.item(query.target, now)
        if held is None:
            return self._reply(sender, query, nodes, token=token)
        item = held.item
        nodes = nodes and nodes[:MAX_NODES_WITH_ITEM]
        is_known = item.public and query.seq is not None and item.seq <= query.seq
        if is_known or query.omit_value:
            return self._reply(sender, query, nodes, token=token, seq=item.seq)
        return self._reply(sender, query, nodes, token=token, item=item)

    def _on_put(self, sender: Address, query: m.Put) -> m.Reply | m.Error:
        now = self.ctx.now()
        if not self._may_store(query, sender):
            return m.Error(query.tid, m.PROTOCOL, "bad token")
        code = self.storage.error_for(query.item, query.cas, now)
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
        good = self.tokens.is_valid(query.token, sender[0], self.ctx.now())
        return good or not self.config.check_tokens

    def _reply(
        self,
        sender: Address,
        query: AnyQuery,
        nearest: tuple[Contact, ...] | None = None,
        **fields: Any,
    ) -> m.Reply:
        """Build a reply, with the contacts in the field for our address family."""
        if self.config.bep42:
            fields["observed"] = sender
        if self.family == b"n4":
            return m.Reply(query.tid, self.ctx.me.id, nearest, **fields)
        return trim_for_ipv6(
            m.Reply(query.tid, self.ctx.me.id, nodes6=nearest, **fields)
        )

    def _nearest(self, target: int, query: LookupQuery) -> tuple[Contact, ...] | None:
        """Return our k contacts closest to the target, excluding the sender.

        None if only contacts of the other address family are wanted.
        """
        if query.want and self.family not in query.want:
            return None
        return tuple(self.table.closest(target, self.config.k, query.sender_id))


MAX_IPV6_BYTES = 1024
"""Maximum datagram size over IPv6, where routers do not fragment (BEP 32)."""

PEER6_BYTES = 21  # 18 bytes plus the bencoding prefix


def trim_for_ipv6(reply: m.Reply) -> m.Reply:
    """Trim a reply so that it fits one IPv6 datagram.

    Contacts beyond BEP 32's 8 are dropped first, then peers, then the other contacts. A
    1000-byte value (BEP 44) exceeds the limit but is kept: it fits IPv6's MTU of 1280.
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


# Write tokens prove that a storing node can receive at its address, so spoofed sources
# cannot store. A token is a hash of the host and our secret, so it needs no state.


class Tokens:
    """Issues and validates write tokens; the secret rotates every `rotate_s`."""

    def __init__(self, rng: Rng, rotate_s: float) -> None:
        self.rng = rng
        self.rotate_s = rotate_s
        self.secret = self.previous = rng.randbytes(16)
        self.rotated_s = 0.0

    def issue(self, host: str, now: float) -> bytes:
        """Return the write token for `host`."""
        self._rotate(now)
        return _token(self.secret, host)

    def is_valid(self, token: bytes, host: str, now: float) -> bool:
        """Return whether `token` matches `host` under this or the previous secret."""
        self._rotate(now)
        return token in (_token(self.secret, host), _token(self.previous, host))

    def _rotate(self, now: float) -> None:
        if now - self.rotated_s < self.rotate_s:
            return
        turns = int((now - self.rotated_s) // self.rotate_s)
        for _ in range(min(turns, 2)):
            self.previous = self.secret
            self.secret = self.rng.randbytes(16)
        self.rotated_s += turns * self.rotate_s


@lru_cache(1 << 14)  # the same hosts query repeatedly
def _token(secret: bytes, host: str) -> bytes:
    return sha1(secret + host.encode(), usedforsecurity=False).digest()[:8]
