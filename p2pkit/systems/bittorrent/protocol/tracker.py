"""Tracker: gives the peers of a torrent each other's addresses.

What it shows: a central server is simple and exact, and sees which peer wants what. It
never touches the content, so a small machine can serve a million peers.
Source: BEP 3 (trackers), BEP 23 and BEP 7 (compact lists of peers, of IPv4 and IPv6),
BEP 48 (scrape). Simplified: a peer is listed under its source IP address, whatever it
claims.
Read next: ``udp_tracker.py`` has the same requests over UDP; ``extensions.py``,
where peers find each other without it.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from hashlib import sha1
from ipaddress import ip_address
from typing import Annotated, Any, ClassVar, NamedTuple
from urllib.parse import parse_qs, urlsplit

from msgspec import Meta

from p2pkit import core
from p2pkit.core import Address, BothContext, Message, Recent, RemoteProtocolError
from p2pkit.core.libraries import Bencodable, bencode
from p2pkit.protocols.http import HttpFraming
from p2pkit.systems.bittorrent.protocol import extensions, lenient
from p2pkit.systems.bittorrent.protocol import udp_tracker as udp


class Ask(Message, frozen=True):
    """An HTTP request for ``/announce`` or ``/scrape``, with its query string."""

    target: str


class Answer(Message, frozen=True):
    """An HTTP response: a bencoded dictionary, or an error status."""

    status: int
    body: bytes


class Tracking(core.Event, frozen=True):
    """The tracker is listening; torrents must name one of these URLs."""

    announce: str
    udp: str


class TrackerConfig(core.Settings, frozen=True, kw_only=True):
    """Settings of a tracker."""

    # The announce interval; peers expire after twice this time
    interval_s: Annotated[int, Meta(ge=1)] = 60
    # Maximum torrents, and peers per torrent; the oldest are evicted
    max_torrents: Annotated[int, Meta(ge=1)] = 10_000
    max_peers: Annotated[int, Meta(ge=1)] = 1_000


class TrackerCodec:
    """A codec for the HTTP subset that trackers need, and for ``udp_tracker.py``."""

    max_bytes = 1 << 16

    def encode(self, message: Any) -> bytes:
        """Encode a request or a response."""
        if isinstance(message, Ask):
            return f"GET {message.target} HTTP/1.0\r\n\r\n".encode()
        if not isinstance(message, Answer):
            return udp.encode(message)
        reason = "OK" if message.status == 200 else "Not Found"
        head = f"HTTP/1.0 {message.status} {reason}\r\nContent-Type: text/plain\r\n"
        length = f"Content-Length: {len(message.body)}\r\n\r\n"
        return (head + length).encode() + message.body

    def decode(self, data: bytes) -> Any:
        """Decode the request or response in `data`."""
        if not data.startswith((b"GET ", b"HTTP/")):
            return udp.decode(data)
        head, _, body = data.partition(b"\r\n\r\n")
        words = head.split(b"\r\n")[0].decode("latin-1").split(" ")
        if len(words) == 3 and words[0] == "GET":
            return Ask(words[1])
        if len(words) > 1 and words[0].startswith("HTTP/1.") and words[1].isdecimal():
            return Answer(int(words[1][:3]), body)
        raise RemoteProtocolError("not HTTP")


class Tracker(core.Protocol):
    """A BitTorrent tracker, which introduces the peers of a torrent to each other.

    Attributes
    ----------
    torrents : dict
        By infohash, the peers with their last announce and what they lack.
    downloads : dict
        By infohash, the number of peers that reported completion.
    """

    codec: ClassVar[TrackerCodec] = TrackerCodec()
    framing: ClassVar[HttpFraming] = HttpFraming()
    carrier: ClassVar[str] = "both"
    Config: ClassVar[type[TrackerConfig]] = TrackerConfig
    ctx: BothContext
    config: TrackerConfig

    def __init__(self, ctx: BothContext, config: TrackerConfig | None = None) -> None:
        super().__init__(ctx, self.Config.of(config))
        limit = self.config.max_torrents
        self.torrents = Recent[bytes, Recent[Address, tuple[float, int]]](limit)
        self.downloads = Recent[bytes, int](limit)
        self._secret = ctx.rng.randbytes(16)

    def bootstrap(self, contacts: Sequence[Address]) -> core.Operation[Any]:
        """Report the tracker's address; a tracker needs no contacts."""
        where = core.format_address(self.ctx.me.address)
        self.ctx.emit(Tracking(f"http://{where}/announce", f"udp://{where}"))
        return super().bootstrap(contacts)

    # --- Over HTTP.

    def receive_stream(self, stream: Address, message: Any) -> None:
        """Answer a request and close the connection."""
        if not isinstance(message, Ask):
            raise RemoteProtocolError("not a tracker request")
        url = urlsplit(message.target)
        # An infohash is 20 arbitrary bytes; latin-1 maps each byte to one character.
        params = parse_qs(url.query, encoding="latin-1")
        infohashes = [
            infohash.encode("latin-1") for infohash in params.get("info_hash", [])
        ]
        answer = Answer(404, b"ask /announce or /scrape")
        if url.path == "/announce":
            first = {name: values[0] for name, values in params.items()}
            reply = self._announce(stream[0], b"".join(infohashes[:1]), first)
            answer = Answer(200, bencode(reply))
        elif url.path == "/scrape":
            names = b"complete", b"downloaded", b"incomplete"
            files: Bencodable = {
                infohash: dict(zip(names, self._counts(infohash), strict=True))
                for infohash in infohashes[: udp.MAX_SCRAPED]
            }
            answer = Answer(200, bencode({b"files": files}))
        self.ctx.send_stream(stream, answer)
        self.ctx.close(stream)

    def _announce(
        self, host: str, infohash: bytes, params: dict[str, str]
    ) -> dict[bytes, Bencodable]:
        port = _parse_int(params.get("port"))
        left = _parse_int(params.get("left"))
        if len(infohash) != 20 or not 0 < port < 65_536:
            return {b"failure reason": b"info_hash has 20 bytes, and port is a number"}
        want = _parse_int(params.get("numwant"), extensions.MAX_PEERS_PER_MESSAGE)
        event = params.get("event", "")
        peers = self._record_announce(infohash, (host, port), left, event, want)
        seeders, _, leechers = self._counts(infohash)
        answer: dict[bytes, Bencodable] = {
            b"interval": self.config.interval_s,
            b"complete": seeders,
            b"incomplete": leechers,
        }
        if params.get("compact") == "0":
            named: Bencodable = [
                {b"ip": ip.encode(), b"port": peer_port} for ip, peer_port in peers
            ]
            return {**answer, b"peers": named}
        four, six = extensions.pack_peers(peers)
        return {**answer, b"peers": four, **({b"peers6": six} if six else {})}

    # --- Over UDP.

    def receive(self, sender: Address, message: Any) -> None:
        """Answer a datagram, if its sender has proved that it owns its address."""
        now = int(self.ctx.now() // udp.CONNECTION_TTL_S)
        if isinstance(message, udp.Connect):
            connection = self._connection_id(sender, now)
            self.ctx.send(sender, udp.Connected(message.tid, connection))
            return
        if not isinstance(message, udp.Announce | udp.Scrape):
            raise RemoteProtocolError("not a tracker request")
        tid = message.tid
        known = [self._connection_id(sender, now - i) for i in range(3)]
        if message.connection not in known:
            self.ctx.send(sender, udp.Refused(tid, b"connect first"))
        elif isinstance(message, udp.Scrape):
            asked = message.infohashes[: 20 * udp.MAX_SCRAPED]
            places = range(0, len(asked), 20)
            counts = [self._counts(asked[start : start + 20]) for start in places]
            self.ctx.send(sender, udp.Scraped(tid, udp.pack_counts(counts)))
        else:
            peer = (sender[0], message.port or sender[1])
            event = message.event
            event_name = udp.EVENTS[event] if event < len(udp.EVENTS) else ""
            default = extensions.MAX_PEERS_PER_MESSAGE
            want = message.want if message.want >= 0 else default
            is_ipv6 = ":" in sender[0]  # reply with peers of the sender's IP version
            listed = self._record_announce(
                message.infohash, peer, message.left, event_name, want
            )
            compact_peers = extensions.pack_peers(listed)[is_ipv6]
            seeders, _, leechers = self._counts(message.infohash)
            every_s = self.config.interval_s
            self.ctx.send(
                sender, udp.Announced(tid, every_s, leechers, seeders, compact_peers)
            )

    def _connection_id(self, sender: Address, minute: int) -> bytes:
        """Return a host's connection id: a keyed hash, so no state is needed.

        The port is left out, because libtorrent uses one id from all its sockets.
        """
        data = f"{sender[0]} {minute}".encode()
        return b"\xff" + sha1(self._secret + data).digest()[:7]

    # --- The peer lists.

    def _record_announce(
        self, infohash: bytes, peer: Address, left: int, event: str, want: int
    ) -> list[Address]:
        """Record a peer's announce, and return a sample of the other peers."""
        peers = self._peers(infohash)
        peers.pop(peer, None)
        others = list(peers)
        if event != "stopped":
            peers.put(peer, (self.ctx.now(), left))
        if event == "completed":
            self.downloads.put(infohash, self.downloads.get(infohash, 0) + 1)
        count = min(extensions.MAX_PEERS_PER_MESSAGE, len(others), want)
        return self.ctx.rng.sample(others, count)

    def _peers(self, infohash: bytes) -> Recent[Address, tuple[float, int]]:
        """Return a torrent's peers, after removing those that have expired."""
        if infohash not in self.torrents:
            self.torrents.put(infohash, Recent(self.config.max_peers))
        peers = self.torrents[infohash]
        oldest_s = self.ctx.now() - 2 * self.config.interval_s
        for address in [
            address for address, (asked_s, _) in peers.items() if asked_s < oldest_s
        ]:
            del peers[address]
        return peers

    def _counts(self, infohash: bytes) -> tuple[int, int, int]:
        """Return the numbers of seeders, completed downloads and leechers."""
        left = [
            left_bytes for _, left_bytes in self.torrents.get(infohash, {}).values()
        ]
        seeders = left.count(0)
        return seeders, self.downloads.get(infohash, 0), len(left) - seeders


class TrackerReply(NamedTuple):
    """A tracker's response to an announce."""

    peers: list[Address]
    interval_s: float = 0.0
    min_interval_s: float = 0.0
    failure: str = ""
    warning: str = ""
    tracker_id: bytes = b""


def read_reply(body: bytes) -> TrackerReply:
    """Decode an HTTP tracker's reply; peers are compact (BEP 23, 7) or dictionaries."""
    reply = lenient.decode(body)
    known = {b"peers", b"peers6", b"interval", b"failure reason"}
    if not isinstance(reply, dict) or known.isdisjoint(reply):
        raise RemoteProtocolError("not a tracker's reply")

    def field(key: bytes, default: Any) -> Any:
        return reply[key] if type(reply.get(key)) is type(default) else default

    peers = extensions.unpack_peers(field(b"peers", b""))
    peers += _dict_peers(field(b"peers", []))
    peers += extensions.unpack_peers(field(b"peers6", b""), extensions.IPV6_BYTES)
    interval_s = min(field(b"interval", 0), 86_400)
    min_interval_s = min(field(b"min interval", 0), 86_400)
    failure = field(b"failure reason", b"")[:200].decode(errors="replace")
    warning = field(b"warning message", b"")[:200].decode(errors="replace")
    tracker_id = field(b"tracker id", b"")[:200]
    return TrackerReply(peers, interval_s, min_interval_s, failure, warning, tracker_id)


def _dict_peers(peers: list[Any]) -> Iterator[Address]:
    """Yield the peers of a non-compact list, skipping those with host names."""
    for peer in peers:
        fields = peer if isinstance(peer, dict) else {}
        host, port = fields.get(b"ip"), fields.get(b"port")
        if isinstance(host, bytes) and type(port) is int and 0 < port < 65_536:
            with suppress(ValueError):
                yield str(ip_address(host.decode("latin-1"))), port


def _parse_int(text: str | None, default: int = 0) -> int:
    """Parse a non-negative integer parameter, or return the default."""
    return int(text[:18]) if text and text.isascii() and text.isdigit() else default
