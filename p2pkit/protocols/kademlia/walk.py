"""Running a lookup: sending its queries and feeding it the responses.

find_node, get_peers and get differ only in the query and in what is read from replies.
Read next: ``maintenance.py``, ``values.py``.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from p2pkit.core import Contact, Id, PeerUnreachable, RemoteProtocolError
from p2pkit.protocols.kademlia.hardened import make_lookup
from p2pkit.protocols.kademlia.lookup import Candidate
from p2pkit.protocols.kademlia.messages import Query, Reply

if TYPE_CHECKING:
    from p2pkit.protocols.kademlia.node import Kademlia


class Walk:
    """A running lookup of `target` by `node`, optionally followed by a store.

    `query` builds the query for a transaction id, and `on_end` is called once with this
    object. `take` sees each reply first: it returns whether to stop early, or raises
    `RemoteProtocolError` to reject the reply. `alpha` overrides the concurrency.
    """

    def __init__(
        self,
        node: Kademlia,
        target: int,
        query: Callable[[bytes], Query],
        on_end: Callable[[Walk], None],
        take: Callable[[Reply], bool] | None = None,
        alpha: int | None = None,
    ) -> None:
        self.node, self.query, self.on_end, self.on_reply = node, query, on_end, take
        self.ended = False
        self.tokens: dict[int, bytes] = {}  # write tokens, by node id
        self.lookup = make_lookup(target, node.ctx.me, node.config, alpha)

    def start(self) -> None:
        """Query the closest contacts in the routing table."""
        self.lookup.add(self._initial_contacts())
        self._step()

    def _initial_contacts(self) -> list[Contact]:
        lookup = self.lookup
        return self.node.peers.table.closest(lookup.target, lookup.k)

    def _end(self) -> None:
        self.ended = True
        self.on_end(self)

    def _step(self) -> None:
        if self.ended:
            return
        for peer in self.lookup.step(self.node.ctx.now()):
            self.node.peers.ask(
                peer.contact,
                self.query,
                partial(self._on_reply, peer),
                partial(self._on_failure, peer),
                partial(self._on_slow, peer),
            )
        if self.lookup.done:
            self._end()

    def _on_reply(self, peer: Candidate, reply: Reply) -> None:
        if self.ended:
            return
        try:
            found = self.on_reply is not None and self.on_reply(reply)
        except RemoteProtocolError:
            self._on_failure(peer)
            raise
        if reply.token:
            self.tokens[reply.sender_id] = reply.token
        named = self.node.peers.valid_contacts(reply.contacts)
        self.lookup.on_reply(peer, named, self.node.ctx.now())
        if found:
            self._end()
        else:
            self._step()

    def _on_slow(self, peer: Candidate) -> None:
        if not self.ended:
            self.lookup.on_slow(peer)
            self._step()

    def _on_failure(self, peer: Candidate) -> None:
        if not self.ended:
            self.lookup.on_failure(peer, self.node.ctx.now())
            self.lookup.add(
                self._initial_contacts()
            )  # other contacts replace the failed one
            self._step()

    def holders(self) -> tuple[list[Candidate], bool]:
        """Return the peers that should store the key, and whether we should.

        They are the k closest among ourselves and the peers that gave a write token.
        """
        lookup, k = self.lookup, self.node.config.k
        near = [c for c in lookup.closest() if c.contact.id in self.tokens]
        own = self.node.ctx.me.id ^ lookup.target
        closer = [c for c in near if c.contact.id ^ lookup.target < own]
        we_hold = len(closer) < k and not self.node.config.read_only
        return near[: k - we_hold], we_hold

    def store(
        self,
        peers: list[Candidate],
        query: Callable[..., Query],
        on_end: Callable[[int], None],
    ) -> None:
        """Send each peer a store query with its token; report how many accepted."""
        left, taken = len(peers), 0

        def count(took: bool) -> None:
            nonlocal left, taken
            left, taken = left - 1, taken + took
            if not left:
                on_end(taken)

        for peer in peers:
            ask = partial(query, token=self.tokens[peer.contact.id])
            took, refused = (lambda _: count(True)), (lambda: count(False))
            self.node.peers.ask(peer.contact, ask, took, refused)
        if not peers:
            on_end(0)


class NotStored(PeerUnreachable):
    """No node accepted a put or an announcement."""

    definite = False

    def __init__(self, target: int) -> None:
        super().__init__(
            f"no node near {Id(target)!r} took it: see the trace for who was asked, "
            "and whether the node has joined"
        )
