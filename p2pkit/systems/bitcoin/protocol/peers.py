"""Peers: the handshake, and a node's state for each connection.

What it shows: peers are not authenticated. A peer is judged by what it sends, and the
only penalty is disconnection.
Source: Bitcoin's peer-to-peer protocol: version, verack, ping.
Read next: ``download.py``.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from p2pkit.core import Address
from p2pkit.core.causes import as_maintenance
from p2pkit.systems.bitcoin.protocol import messages as m
from p2pkit.systems.bitcoin.protocol.config import Refused
from p2pkit.systems.bitcoin.protocol.encoding import require
from p2pkit.systems.bitcoin.protocol.tree import ROOT, Entry

if TYPE_CHECKING:
    from p2pkit.systems.bitcoin.protocol.node import Bitcoin

NO_VERSION = m.Version(b"", 0)


@dataclass(slots=True, eq=False)
class Peer:
    stream: Address
    address: Address  # its listening address, if it announced one
    is_outbound: bool  # we opened the connection
    said: m.Version = NO_VERSION
    witness: int = 0  # the witness flag for our requests to it
    wants_headers: bool = False
    compact: m.SendCompact | None = None
    pings: dict[int, Callable[[], None]] = field(default_factory=dict)
    # Download state, see download.py
    newest: bytes = b""  # the last block it announced
    last: Entry = ROOT  # the last header it sent whose block we want
    wanted: deque[bytes] = field(default_factory=deque)
    in_flight: int = 0
    questions: int = 0  # getheaders or getblocks requests sent to it
    due_s: float = 0.0  # deadline for the next block
    resume: tuple[bytes, ...] | None = None  # set if it has more; where to resume
    # Upload state, see upload.py
    send_queue: deque[m.Item] = field(default_factory=deque)
    unread: int = 0  # weight sent since the last flow-control ping
    batch_end: bytes = b""
    requests: int = 0  # request messages received from it
    fetched: set[bytes] = field(default_factory=set)  # our own items it fetched


Handlers = dict[type, Callable[[Peer, Any], None]]


class Peers:
    def __init__(self, node: Bitcoin) -> None:
        self.node = node
        self.ctx = node.ctx
        self.config = node.config
        self.handshaking: dict[Address, Peer] = {}
        self.ready: dict[Address, Peer] = {}
        self.nonce = (self.ctx.rng.getrandbits(64) ^ self.ctx.me.id) % (1 << 64)
        self.magic = bytes.fromhex(self.config.magic)
        self.handlers: Handlers = {
            m.Ping: lambda peer, ping: self.ctx.send(peer.stream, m.Pong(ping.nonce)),
            m.Pong: self.on_pong,
            m.SendHeaders: self.on_send_headers,
            m.Malformed: lambda _, message: require(False, message.rule),
        }

    def open(self, stream: Address, *, is_called: bool) -> None:
        peer = self.handshaking[stream] = Peer(stream, stream, is_called)
        as_maintenance(
            self.ctx.after(
                self.config.timeout_s, lambda: self._on_handshake_timeout(peer)
            )
        )
        if is_called:
            self._send_version(peer)
        elif len(self.handshaking) + len(self.ready) > self.config.max_peers:
            # Evict the oldest inbound handshake, so silent peers cannot hold slots.
            self.close(next(x for x in self.handshaking.values() if not x.is_outbound))

    def on_handshake(self, peer: Peer, message: Any) -> None:
        """Handle a handshake message; offers of newer features are ignored."""
        if peer.said is NO_VERSION:
            require(isinstance(message, m.Version), "missing-version")
            require(message.magic == self.magic, "wrong-magic")
            require(message.nonce != self.nonce, "connected-to-self")
            peer.said = message
            if message.services & m.WITNESS and not self.config.fork_id:
                peer.witness = m.WITH_WITNESS
            if not peer.is_outbound:
                peer.address = (peer.stream[0], message.port or peer.stream[1])
                self._send_version(peer)
            self.ctx.send(peer.stream, m.Verack())
        elif isinstance(message, m.Verack):
            self.ready[peer.stream] = self.handshaking.pop(peer.stream)
            self.node.joining.start_sync(peer)
            self._close_duplicate(peer)

    def _send_version(self, peer: Peer) -> None:
        ctx = self.ctx
        height = self.node.chain.tip.height
        now = int(ctx.epoch_s + ctx.now())
        port = ctx.me.address[1]
        ctx.send(peer.stream, m.Version(self.magic, self.nonce, now, port, height))

    def _close_duplicate(self, peer: Peer) -> None:
        """Of two mutual connections, keep the one opened by the lower nonce."""
        twin = (peer.address, peer.said.nonce, not peer.is_outbound)
        for other in list(self.ready.values()):
            if (other.address, other.said.nonce, other.is_outbound) == twin:
                is_kept = peer.is_outbound == (self.nonce < peer.said.nonce)
                self.close(other if is_kept else peer)

    def _on_handshake_timeout(self, peer: Peer) -> None:
        if self.handshaking.get(peer.stream) is peer:
            self.drop(peer, "handshake-timeout")

    def ping(self, peer: Peer, then: Callable[[], None]) -> None:
        """Call `then` when a peer has read all that we have sent so far."""
        nonce = self.ctx.rng.getrandbits(64)
        peer.pings[nonce] = then
        self.ctx.send(peer.stream, m.Ping(nonce))

    def on_pong(self, peer: Peer, message: m.Pong) -> None:
        if then := peer.pings.pop(message.nonce, None):
            then()

    def on_send_headers(self, peer: Peer, _: m.SendHeaders) -> None:
        peer.wants_headers = True

    def drop(self, peer: Peer, rule: str) -> None:
        self.ctx.emit(Refused(rule, peer.address, is_dropped=True))
        self.close(peer)

    def close(self, peer: Peer) -> None:
        self.ctx.close(peer.stream)
        self.forget(peer.stream)

    def forget(self, stream: Address) -> None:
        node = self.node
        self.handshaking.pop(stream, None)
        if peer := self.ready.pop(stream, None):
            for part in (node.download, node.delivery, node.compact, node.joining):
                part.forget(peer)
