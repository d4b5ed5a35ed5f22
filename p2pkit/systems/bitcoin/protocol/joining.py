"""Joining: connect to the contacts, synchronize with each, and reconnect if needed.

What it shows: no message says "you are up to date". A node has caught up with a peer
when a ping is answered and none of its requests is outstanding.

Simplified: a node knows only its contacts and inbound peers; no ``addr`` gossip.
Read next: ``node.py``.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from p2pkit import core
from p2pkit.core import Address, Operation, Timer, format_address
from p2pkit.systems.bitcoin.protocol import messages as m
from p2pkit.systems.bitcoin.protocol.config import CORE_MAGIC, SV_MAGIC
from p2pkit.systems.bitcoin.protocol.peers import Peer

if TYPE_CHECKING:
    from p2pkit.systems.bitcoin.protocol.node import Bitcoin

POLL_S = 0.1
"""Interval between pings to a peer whose blocks are still arriving."""


class Joiner:
    def __init__(self, node: Bitcoin) -> None:
        self.node = node
        self.ctx = node.ctx
        self.peers = node.peers
        self.dialing: set[Address] = set()
        self.syncing: set[Peer] = set()  # peers that we have not caught up with yet
        self._joined: Operation[None] | None = None
        self._timer: Timer | None = None

    def join(self, contacts: Sequence[Address]) -> Operation[None]:
        known = dict.fromkeys([*self.node.contacts, *contacts])
        self.node.contacts = [
            address for address in known if address != self.ctx.me.address
        ]
        joined = self._joined = self._joined or Operation("bootstrap")
        self.dial()
        self._finish_if_done()
        return joined

    def dial(self) -> None:
        linked = {peer.address for peer in self.peers.ready.values()}
        for address in self.node.contacts:
            if address not in linked and address not in self.dialing:
                self.dialing.add(address)
                self.ctx.connect(address)

    def on_closed(self, stream: Address) -> None:
        self.dialing.discard(stream)
        self._finish_if_done()
        if self._timer is None:
            self._timer = self.ctx.after(self.node.config.redial_s, self._on_redial)

    def _on_redial(self) -> None:
        self._timer = None
        self.dial()

    def start_sync(self, peer: Peer) -> None:
        """Start synchronizing with a peer that has completed the handshake."""
        self.dialing.discard(peer.stream)
        self.syncing.add(peer)
        if self.node.config.sync == "headers":
            self.ctx.send(peer.stream, m.SendHeaders())
        self.node.compact.offer(peer)
        self.node.download.request_chain(peer)
        self._await_blocks(peer)

    def _await_blocks(self, peer: Peer) -> None:
        if peer in self.syncing:
            asked = peer.questions
            self.peers.ping(peer, lambda: self._on_answered(peer, asked))

    def _on_answered(self, peer: Peer, asked: int) -> None:
        if peer.in_flight or peer.wanted or peer.questions > asked:
            self.ctx.after(POLL_S, lambda: self._await_blocks(peer))
            return
        tip = self.node.chain.tip
        ping = self.peers.ping
        if peer.said.height < tip.height:  # a new bitcoind asks only one peer
            self.ctx.send(peer.stream, m.Inv(((m.BLOCK, tip.hash),)))
        if peer.said.agent == m.AGENT:
            self.ctx.send(peer.stream, m.GetMempool())  # a bitcoind may disconnect
        # The first round trip brings its inventory, the second the transactions.
        ping(peer, lambda: ping(peer, lambda: self.forget(peer)))

    def forget(self, peer: Peer) -> None:
        self.syncing.discard(peer)
        self._finish_if_done()

    def _finish_if_done(self) -> None:
        """Complete the join once every contact is synchronized or has failed."""
        joined = self._joined
        contacts = self.node.contacts
        ready = self.peers.ready
        is_syncing = any(peer.address in contacts for peer in self.syncing)
        if not joined or self.dialing or is_syncing:
            return
        if ready or not contacts:
            self._joined = None
            self.ctx.emit(core.Joined(len(ready)))
            joined.finish(None)
        elif not self.peers.handshaking:
            self._joined = None
            reason = (
                f"no Bitcoin node answers at {', '.join(map(format_address, contacts))}"
                f": check that one listens there, and the setting magic ({CORE_MAGIC} "
                f"for Bitcoin Core, {SV_MAGIC} for Bitcoin SV)"
            )
            joined.fail(core.PeerUnreachable(reason))
