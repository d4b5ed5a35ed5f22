"""BitTorrent: one peer of one torrent, and how it finds the others.

What it shows: one peer soon leads to all others, through peer exchange. From the
handshake on, all communication is pairwise.
Source: BEP 3; BEP 9 to 11 for the extensions, BEP 52 for the second infohash that a
torrent may have. Peers that refuse plaintext are retried with encryption.
Read first: ``exchange.py``.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Any, ClassVar

from msgspec.structs import replace

from p2pkit import core
from p2pkit.core import Address, Edge, LocalProtocolError, Operation, Recent, Rng
from p2pkit.core.causes import as_maintenance, current_cause, working_for
from p2pkit.systems.bittorrent.protocol import extensions
from p2pkit.systems.bittorrent.protocol import messages as m
from p2pkit.systems.bittorrent.protocol.encryption import MAX_PADDING, PeerStream
from p2pkit.systems.bittorrent.protocol.exchange import Exchange
from p2pkit.systems.bittorrent.protocol.extensions import Metadata
from p2pkit.systems.bittorrent.protocol.hash_trees import LayerFetcher
from p2pkit.systems.bittorrent.protocol.messages import BitTorrentConfig
from p2pkit.systems.bittorrent.protocol.metainfo import Magnet, Metainfo
from p2pkit.systems.bittorrent.protocol.neighbor import Neighbor
from p2pkit.systems.bittorrent.protocol.pieces import (
    Content,
    MemoryStore,
    Store,
    describe_bytes,
    piece_indices,
)
from p2pkit.systems.piece_map import piece_bar

CLIENT_PREFIX = b"-PK0001-"
"""The prefix of our peer ids: client and version, in the usual Azureus style."""

# Maximum known peer addresses; connections without a handshake; and messages buffered
# per peer before the metadata is known.
MAX_KNOWN_PEERS = 500
MAX_HANDSHAKES = 50
MAX_EARLY_MESSAGES = 10_000

PEX_ROUNDS = 6  # rounds between peer exchanges
KEEP_ALIVE_ROUNDS = 9  # rounds between keep-alives
MAX_SILENT_ROUNDS = 18  # rounds until a peer times out

ENCRYPTED_RETRY_S = 0.5
"""Delay before retrying with encryption a peer that disconnected. Most were only
closing a duplicate connection, which is apparent by then."""

MAX_IN_MEMORY_BYTES = 1 << 28


class BitTorrent(core.Protocol):
    """A BitTorrent peer: a seeder, or a leecher that becomes one.

    Attributes
    ----------
    peers : dict of Address to Neighbor
        The connected peers.
    known : dict of Address to None
        The listening addresses of known peers.
    exchange : Exchange or None
        The state of pieces, downloads and uploads, once the metadata is known.
    learned, complete : Operation
        Complete when the metadata is known, and when the download is finished.
    on_dht_node : callable
        Called with the address of a neighbor's DHT node.
    """

    codec: ClassVar[m.PeerCodec] = m.PeerCodec()
    framing: ClassVar[PeerStream] = PeerStream()
    carrier: ClassVar[str] = "stream"
    Config: ClassVar[type[BitTorrentConfig]] = BitTorrentConfig
    ctx: core.StreamContext
    config: BitTorrentConfig

    def __init__(
        self, ctx: core.StreamContext, config: BitTorrentConfig | None = None
    ) -> None:
        super().__init__(ctx, self.Config.of(config))
        self.peer_id = ctx.me.id.to_bytes(20, "big")
        self.peers: dict[Address, Neighbor] = {}
        self.known = Recent[Address, None](MAX_KNOWN_PEERS)
        self.metadata: Metadata | None = None
        self.hashes: LayerFetcher | None = None  # fetches version 2 hashes, if needed
        self.exchange: Exchange | None = None
        self.learned: Operation[Metainfo] = Operation("learn")
        self.complete: Operation[int] = Operation("complete")
        self.dht_port = 0  # our DHT node's port, if there is one (BEP 5)
        self.on_dht_node: Callable[[Address], object] = lambda address: None
        self._banned = Recent[Address | bytes, None](MAX_KNOWN_PEERS)
        self._dialing: set[Address] = set()  # outbound, handshake not complete
        self._refused: set[Address] = set()  # failed; retried in the next round
        # May require encryption
        self._needs_crypto = Recent[Address, None](MAX_KNOWN_PEERS)
        # Dialed once, even by a seeder
        self._dial_once = Recent[Address, None](MAX_KNOWN_PEERS)
        # Round in which each handshake began
        self._handshaking: dict[Address, int] = {}
        self.is_private = False  # if so, peers come only from its tracker (BEP 27)
        self._rounds = 0
        self._timer = core.NO_TIMER

    @staticmethod
    def choose_id(rng: Rng, address: Address, config: BitTorrentConfig) -> int:
        """Return a random id that begins with the client's name."""
        return int.from_bytes(
            CLIENT_PREFIX + rng.randbytes(20 - len(CLIENT_PREFIX)), "big"
        )

    # --- Public methods.

    def share(self, name: str, data: bytes) -> str:
        """Seed a file that is in memory; return its magnet link."""
        described = describe_bytes(name, data, version=self.config.version)
        metainfo = replace(described, announce=self.config.announce)
        self.take_part(metainfo, MemoryStore(data), (1 << metainfo.count) - 1)
        return metainfo.magnet([self.ctx.me.address])

    def fetch(self, magnet: str) -> Operation[bytes]:
        """Download content into memory by its magnet link, then seed it."""
        operation: Operation[bytes] = Operation("fetch", began_s=self.ctx.now())
        cause = current_cause(self.ctx)

        def on_learned(learned: Operation[Metainfo]) -> None:
            with working_for(self.ctx, cause):
                self._fetch(operation, learned)

        self.learn(Magnet.read(magnet)).then(on_learned)
        return operation

    def learn(self, magnet: Magnet) -> Operation[Metainfo]:
        """Connect to the peers of a torrent and fetch its metadata."""
        self._begin(magnet, b"")
        self.meet(magnet.peers)
        return self.learned

    def take_part(
        self, metainfo: Metainfo, store: Store, pieces: int = 0
    ) -> Operation[int]:
        """Download what a store lacks and upload what it has, until it is complete.

        Parameters
        ----------
        metainfo : Metainfo
            The torrent's metadata.
        store : Store
            Where the content is stored.
        pieces : int
            A bitmask of the verified pieces: bit i stands for piece i.

        Raises
        ------
        LocalProtocolError
            If this node takes part in a torrent already.
        """
        if self.exchange is not None:
            self._reject_second_torrent()
        if metainfo.unknown:
            reason = "the torrent has no piece layers: learn(metainfo.link()) gets them"
            raise LocalProtocolError(reason)
        self._begin(metainfo.link(), metainfo.info)
        self.is_private = metainfo.is_private
        content = Content(metainfo, store, pieces)
        self.exchange = Exchange(self.ctx, self.config, content, self.peers, self.ban)
        self._finish_if_complete()
        self.learned.finish(metainfo)
        for peer in list(self.peers.values()):
            self._catch_up(peer, self.exchange)
        self._dial_peers()
        return self.complete

    def seek(self, *places: int) -> None:
        """Prioritize data after these playback offsets; no offsets turns that off."""
        if self.exchange is None or any(offset < 0 for offset in places):
            reason = "seek takes bytes from 0 up, of a torrent that is being fetched"
            raise LocalProtocolError(reason)
        self.exchange.downloader.seek(places)

    def use(self, **changes: Any) -> None:
        """Change settings, such as ``choking="free-rider"`` or ``picking="random"``."""
        self.config = self.Config.of(self.config, **changes)
        if self.exchange is not None:
            self.exchange.reconfigure(self.config)

    def meet(self, peers: Sequence[Address]) -> None:
        """Connect to peers that a tracker, the DHT or the user names.

        A seeder connects too, once: a leecher may be unable to reach it.
        """
        if self.config.grow:
            if self.complete.done:
                for address in peers:
                    self._dial_once.put(address, None)
            self._remember_peers(peers)

    def leave_swarm(self) -> None:
        """Drop and forget all peers, as BEP 27 demands when the tracker changes."""
        self.known.clear()
        self._dial_once.clear()
        for peer in list(self.peers.values()):
            self.drop(peer)

    def is_banned(self, peer_id: bytes) -> bool:
        """Return whether a peer was banned for sending corrupt data."""
        return peer_id in self._banned

    def _remember_peers(self, peers: Sequence[Address]) -> None:
        me = self.ctx.me.address
        known = self.known
        for address in [peer for peer in peers if peer not in known and peer != me]:
            known.put(address, None)
        self._dial_peers()

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[Any]:
        """Add the contacts to the known peers, to be dialed once we have a torrent."""
        self._remember_peers(contacts)
        return super().bootstrap(contacts)

    def waits_for(self) -> str:
        """Return why the download is stalled; empty if it is not."""
        if self.complete.done:
            return ""
        if self.metadata is None:
            return "a torrent"
        if not (self.peers or self.known):
            return "a peer: no tracker or DHT node has named one"
        if not self.peers:
            return f"a peer: none answers at {len(self.known)} known addresses"
        if self.exchange is None:
            return "a peer that knows what the torrent is about"
        lacking = self.exchange.content.missing
        available = 0
        for peer in self.peers.values():
            available |= peer.pieces
        if not lacking & available:
            return f"a peer that has one of the {lacking.bit_count()} missing pieces"
        if all(peer.peer_choking for peer in self.peers.values() if peer.am_interested):
            return "a peer with a free slot: those that have more are busy"
        return ""

    # --- Connections: opening, accepting and closing.

    def on_connected(self, stream: Address) -> None:
        """Handle a new connection; its initiator sends the first handshake."""
        if self.metadata is None:
            self.ctx.close(stream)
            return
        self._handshaking[stream] = self._rounds
        if stream in self._dialing:
            if stream in self._needs_crypto:
                self._start_encryption(stream)
            names = self.metadata.magnet.names  # a peer may know only one of them
            self._send_handshake(stream, names[self._rounds % len(names)])
        if len(self._handshaking) > MAX_HANDSHAKES:
            self.ctx.close(next(iter(self._handshaking)))

    def on_closed(self, stream: Address) -> None:
        """Handle a connection that closed or failed to open."""
        was_there = self._handshaking.pop(stream, None) is not None
        if stream in self._dialing:
            self._dialing.discard(stream)
            # Retry in the next round, or soon if the peer may require encryption.
            self._refused.add(stream)
            if stream in self._needs_crypto:
                del self._needs_crypto[stream]  # encryption failed too
            elif was_there:
                self._needs_crypto.put(stream, None)
                self.ctx.after(ENCRYPTED_RETRY_S, lambda: self._retry_encrypted(stream))
        if stream in self.peers:
            self._forget(self.peers.pop(stream))

    def _retry_encrypted(self, stream: Address) -> None:
        """Reconnect with encryption, unless the peer is already connected to us."""
        if stream in {peer.address for peer in self.peers.values()}:
            self._needs_crypto.pop(stream, None)
        else:
            self._refused.discard(stream)
            self._dial_once.put(stream, None)
            self._dial_peers()

    def _start_encryption(self, stream: Address) -> None:
        """Give a stream's framing the infohashes and randomness for encryption."""
        if self.metadata is not None:
            rng = self.ctx.rng
            names = b"".join(self.metadata.magnet.names)
            noise = rng.randbytes(20 + rng.randrange(MAX_PADDING))
            self.ctx.send(stream, m.Secret(names, noise))

    def receive(self, stream: Address, message: Any) -> None:
        """Handle one message; calls never overlap."""
        if isinstance(message, m.Secret):
            self._start_encryption(stream)
            return
        if (peer := self.peers.get(stream)) is None:
            self._on_handshake(stream, message)
            return
        peer.silent_rounds = 0
        if isinstance(message, m.Extended):
            self._on_extended(peer, message.number, message.payload)
        elif isinstance(message, m.Port):
            self.on_dht_node((stream[0], message.port))
        elif isinstance(message, m.Hashes | m.HashReject):
            if self.hashes is not None:
                self.hashes.receive(peer, message)
        elif self.exchange is not None:
            self.exchange.receive(peer, message)
            if isinstance(message, m.Piece):
                self._finish_if_complete()
        elif len(peer.early_messages) < MAX_EARLY_MESSAGES:
            peer.early_messages.append(message)
        else:
            self.drop(peer)

    def _on_handshake(self, stream: Address, message: Any) -> None:
        """Accept a peer whose handshake names our torrent."""
        is_called = stream in self._dialing
        self._dialing.discard(stream)
        self._handshaking.pop(stream, None)
        refusal = self._rejection_reason(stream, message, is_called=is_called)
        if refusal or self.metadata is None:
            if is_called:
                self._refused.add(stream)
            self.ctx.close(stream)
            raise core.RemoteProtocolError(refusal)
        peer = Neighbor(stream, message.peer_id, is_called=is_called)
        peer.is_fast = bool(message.reserved[7] & 0x04)
        self.peers[stream] = peer
        if not is_called:
            self._send_handshake(stream, message.infohash)
        if self.exchange is not None:
            self.exchange.send_bitfield(peer)
        elif peer.is_fast:
            self.ctx.send(stream, m.HaveNone())
        if message.reserved[5] & 0x10:
            self._send_extension_handshake(peer)
        if message.has_dht and self.dht_port:
            self.ctx.send(stream, m.Port(self.dht_port))

    def _send_handshake(self, stream: Address, infohash: bytes) -> None:
        assert self.metadata is not None, "who is called has a torrent"
        has_hashes = bool(self.metadata.magnet.sha256)
        message = m.Handshake(infohash, self.peer_id)
        message = message.with_extensions(dht=bool(self.dht_port), hashes=has_hashes)
        self.ctx.send(stream, message)

    def _rejection_reason(
        self, stream: Address, message: Any, *, is_called: bool
    ) -> str:
        """Return the reason for rejecting a connection, or "" to accept it."""
        if not isinstance(message, m.Handshake):
            return "no handshake"
        if self.metadata is None or message.infohash not in self.metadata.magnet.names:
            return "unknown infohash"
        if message.peer_id == self.peer_id or message.peer_id in self._banned:
            return "own or banned peer id"
        same = (stream[0], message.peer_id)
        twins = [x for x in self.peers.values() if (x.stream[0], x.peer_id) == same]
        if twins:
            # Of two mutual connections, both keep the one opened by the lower id.
            is_kept = is_called == (self.peer_id < message.peer_id)
            if twins[0].is_outbound == is_called or not is_kept:
                return "duplicate connection"
            self.drop(twins[0])
        if len(self.peers) < self.config.max_peers:
            return ""
        for peer in self.peers.values():
            if not (peer.am_interested or peer.peer_interested):
                self.drop(peer)  # neither side needs anything from the other
                return ""
        return "too many peers"

    def _dial_peers(self) -> None:
        """Connect to known peers; a seeder only to those that `meet` has named."""
        if self.metadata is None or (self.complete.done and not self._dial_once):
            return
        taken = {peer.address for peer in self.peers.values()}
        taken |= self._dialing | self._refused
        for address in self.known:
            if len(self.peers) + len(self._dialing) >= self.config.max_peers:
                return
            is_wanted = address in self._dial_once or not self.complete.done
            self._dial_once.pop(address, None)
            if is_wanted and address not in taken and address not in self._banned:
                self._dialing.add(address)
                self.ctx.connect(address)

    def ban(self, peer: Neighbor) -> None:
        """Disconnect a peer that sent corrupt data, and never reconnect."""
        self._banned.put(peer.peer_id, None)
        if peer.address is not None:
            self._banned.put(peer.address, None)
        self.drop(peer)

    def drop(self, peer: Neighbor) -> None:
        """Disconnect a peer."""
        if self.peers.get(peer.stream) is peer:
            del self.peers[peer.stream]
            self._forget(peer)
            self.ctx.close(peer.stream)

    def _forget(self, peer: Neighbor) -> None:
        for part in self._parts():
            part.forget(peer)

    def _parts(self) -> list[Metadata | LayerFetcher | Exchange]:
        return [part for part in (self.metadata, self.hashes, self.exchange) if part]

    # --- Extension messages.

    def _send_extension_handshake(self, peer: Neighbor) -> None:
        known = len(self.metadata.info) if self.metadata is not None else 0
        message = extensions.extension_handshake(self.ctx.me.address[1], known)
        self.ctx.send(peer.stream, message)

    def _on_extended(self, peer: Neighbor, number: int, payload: bytes) -> None:
        assert self.metadata is not None, "who has neighbors has a torrent"
        if number == extensions.HANDSHAKE_ID:
            size = extensions.read_extension_handshake(peer, payload)
            self.metadata.add_source(peer, size)
            self._send_pex(peer)
        elif number == extensions.EXTENSION_IDS["ut_metadata"]:
            self.metadata.receive(peer, payload)
        elif number == extensions.EXTENSION_IDS["ut_pex"]:
            named = extensions.read_peers(payload)
            if self.config.grow:
                self._remember_peers([] if self.is_private else named)
        else:
            raise core.RemoteProtocolError("unknown extension")

    def _send_pex(self, peer: Neighbor) -> None:
        """Send a peer the addresses of neighbors that it has not been sent yet."""
        others = (
            other.address
            for other in self.peers.values()
            if other is not peer and other.address
        )
        news = [address for address in others if address not in peer.pex_sent]
        if news and "ut_pex" in peer.extension_ids and not self.is_private:
            del news[extensions.MAX_PEERS_PER_MESSAGE :]
            for address in news:
                peer.pex_sent.put(address, None)
            number = peer.extension_ids["ut_pex"]
            self.ctx.send(peer.stream, extensions.peers_message(number, news))

    # --- Periodic maintenance, and obtaining the metadata.

    def _on_round(self) -> None:
        self._timer = as_maintenance(
            self.ctx.after(self.config.round_s, self._on_round)
        )
        self._rounds += 1
        self._refused.clear()
        for stream, since in list(self._handshaking.items()):
            if self._rounds - since > 1:
                self.ctx.close(stream)
        for peer in list(self.peers.values()):
            peer.silent_rounds += 1
            if peer.silent_rounds > MAX_SILENT_ROUNDS:
                self.drop(peer)
            elif self._rounds % KEEP_ALIVE_ROUNDS == 0:
                self.ctx.send(peer.stream, m.KeepAlive())
            if self._rounds % PEX_ROUNDS == 0:
                self._send_pex(peer)
        for part in self._parts():
            part.on_round()
        self._dial_peers()

    def _begin(self, link: Magnet, info: bytes) -> None:
        if self.metadata is None:
            self.metadata = Metadata(self.ctx, link, info, self._on_metadata, self.ban)
            first_s = self.config.round_s * self.ctx.rng.random()
            self._timer = as_maintenance(self.ctx.after(first_s, self._on_round))
        elif set(self.metadata.magnet.names).isdisjoint(link.names):
            self._reject_second_torrent()
        else:
            self.metadata.magnet = link  # may add the second infohash

    def _reject_second_torrent(self) -> None:
        reason = "this node takes part in a torrent already: start another node"
        raise LocalProtocolError(reason)

    def _on_metadata(self, info: bytes) -> None:
        try:
            metainfo = Metainfo.of(info)
        except LocalProtocolError as error:
            self.learned.fail(error)
            return
        self.is_private = metainfo.is_private
        if not (trees := metainfo.unknown):
            self.learned.finish(metainfo)
            return

        def on_known(layers: dict[bytes, bytes]) -> None:
            self.hashes = None
            self.learned.finish(Metainfo.of(metainfo.info, layers))

        self.hashes = LayerFetcher(self.ctx, trees, self.peers, on_known, self.ban)
        self.hashes.request_next()

    def _fetch(self, operation: Operation[bytes], learned: Operation[Metainfo]) -> None:
        if learned.error is not None:
            operation.fail(learned.error)
            return
        metainfo = learned.result
        if metainfo.length > MAX_IN_MEMORY_BYTES:
            reason = f"{metainfo.length:,} bytes are too many to keep in memory"
            operation.fail(LocalProtocolError(f"{reason}: use p2pkit get"))
            return
        if self.exchange is None:
            self.take_part(metainfo, MemoryStore(metainfo.length))
        assert self.exchange is not None
        store = self.exchange.content.store
        self.complete.then(lambda _: operation.finish(store.read(0, metainfo.length)))

    def _catch_up(self, peer: Neighbor, exchange: Exchange) -> None:
        """Send and process the messages deferred until the metadata was known."""
        for index in piece_indices(exchange.content.pieces):
            self.ctx.send(peer.stream, m.Have(index))
        self._send_extension_handshake(peer)
        early, peer.early_messages = peer.early_messages, []
        try:
            for message in early:
                exchange.receive(peer, message)
        except core.RemoteProtocolError:
            self.drop(peer)

    def _finish_if_complete(self) -> None:
        if self.exchange is not None and not self.exchange.content.missing:
            self.complete.finish(self.exchange.content.metainfo.length)

    # --- The driver interface.

    def neighbors(self) -> Iterator[Edge]:
        """Yield the connected peers, and whether we upload to them."""
        for peer in self.peers.values():
            number = int.from_bytes(peer.peer_id, "big")
            kind = "choked" if peer.am_choking else "unchoked"
            yield Edge(kind, core.Contact(number, peer.address or peer.stream))
        if not self.peers:
            yield from super().neighbors()

    def inspect(self) -> dict[str, Any]:
        """Return our progress, and how many other leechers have pieces that we lack.

        The live view shows the role and the piece map.
        """
        if self.exchange is None:
            nothing = {"role": "leecher", "map": "", "pieces": 0, "count": 0}
            return nothing | {"waits_for": self.waits_for()}
        content = self.exchange.content
        others = [peer for peer in self.peers.values() if peer.pieces != content.all]
        return {
            "role": "leecher" if content.missing else "seeder",
            "map": piece_bar(content.pieces, content.metainfo.count),
            "pieces": content.pieces.bit_count(),
            "count": content.metainfo.count,
            "leechers": len(others),
            "interesting": sum(peer.am_interested for peer in others),
            "waits_for": self.waits_for(),
        }

    def stop(self) -> None:
        """Cancel the timer; peers notice when the connections close."""
        self._timer.cancel()
