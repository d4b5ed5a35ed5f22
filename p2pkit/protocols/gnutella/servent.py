"""Gnutella: a servent is both server and client, and knows only its own files.

What it shows: search without an index. Neighbors are arbitrary; a query is forwarded
from neighbor to neighbor, and hits return along the reverse path.
Source: RFC-Gnutella 0.6 (Klingberg and Manfredi, 2002).
Read first: ``messages.py``. Read next: ``router.py``, ``rules.py``, ``flooding.py``.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Any, ClassVar, NamedTuple

import msgspec

from p2pkit.core import (
    Address,
    BothContext,
    Contact,
    Edge,
    LocalProtocolError,
    Operation,
    PeerUnreachable,
    Protocol,
    RemoteProtocolError,
    Rng,
    format_address,
)
from p2pkit.protocols._saved import load
from p2pkit.protocols.gnutella import links, wire
from p2pkit.protocols.gnutella import messages as m
from p2pkit.protocols.gnutella.config import GnutellaConfig, Role
from p2pkit.protocols.gnutella.files import Downloads, PushHandler, Uploads
from p2pkit.protocols.gnutella.flooding import Coin, Everybody
from p2pkit.protocols.gnutella.host_cache import HostCache, read_hosts
from p2pkit.protocols.gnutella.library import Library, NeighborExchange, Responder
from p2pkit.protocols.gnutella.maintenance import Connector, Maintenance, PingHandler
from p2pkit.protocols.gnutella.messages import Hit, clamp_ttl, servent_guid
from p2pkit.protocols.gnutella.random_walk import Walker
from p2pkit.protocols.gnutella.router import Router, Searches, rule_of
from p2pkit.protocols.gnutella.rules import Courses, Rule


class Gnutella(Protocol):
    """A Gnutella node (servent), which shares files and searches for them."""

    codec: ClassVar[wire.GnutellaCodec] = wire.GnutellaCodec()
    framing: ClassVar[wire.GnutellaFraming] = wire.GnutellaFraming()
    carrier: ClassVar[str] = "both"
    topology = None  # it discovers peers itself
    courses: ClassVar[Courses] = Courses(Everybody(), Coin, Walker)
    policy_class: ClassVar[type[links.HandshakePolicy]] = links.HandshakePolicy
    connector_class: ClassVar[type[Connector]] = Connector
    router_class: ClassVar[type[Router]] = Router
    Config: ClassVar[type[GnutellaConfig]] = GnutellaConfig
    id_bits: ClassVar[int] = 128

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[int]:
        """Connect to these peers; resolves to the number of links established."""
        self.maintenance.start()
        return self.connector.join(contacts)

    def connect(self, peer: Address) -> Operation[bool]:
        """Connect to a peer; resolves to whether that succeeded."""
        return self.connector.connect(peer)

    def disconnect(self, peer: Address) -> bool:
        """Close the link to a peer; return whether there was one."""
        return self.connector.disconnect(peer)

    def search(
        self,
        text: str,
        rule: Rule | str = "flood",
        ttl: int | None = None,
        want: float = 1,
    ) -> Operation[list[Hit]]:
        """Search for files whose names have all these words; resolves to the hits.

        Parameters
        ----------
        text : str
            The words.
        rule : Rule or str
            The search strategy: a name from `router.RULES`, or a rule with its own
            settings.
        ttl : int, optional
            The time to live, if the rule has one: at least 1. Above `max_ttl` it is
            lowered to that, with a warning.
        want : int
            Stop at this many hits; with fewer, the search runs until its timeout.
        """
        hits = int(min(max(want, 1), 0xFFFF))  # the range of a dynamic query's field
        return self.searches.begin(text, rule_of(rule, ttl), hits)

    def fetch(
        self, hit: Hit, start: int = 0, end: int | None = None
    ) -> Operation[bytes]:
        """Download the file of a hit, or its byte range ``[start, end)``."""
        return self.downloads.fetch(Hit(*hit), start, end)

    def share(self, name: str, data: bytes = b"") -> int:
        """Share a file; return its number."""
        number = self.library.add(name, data).number
        self.neighborhood.on_change()
        return number

    def unshare(self, number: int) -> None:
        """Stop sharing a file."""
        self.library.remove(number)
        self.neighborhood.on_change()

    def list_files(self) -> list[dict[str, Any]]:
        """Return the number, name, size and SHA-1 of each shared file."""
        return [
            {
                "number": file.number,
                "name": file.name,
                "size_bytes": len(file.data),
                "sha1": file.sha1.hex(),
            }
            for file in self.library.files.values()
        ]

    def ping(self, peer: Address) -> Operation[float]:
        """Ping a connected peer; resolves to the round-trip time in seconds.

        Raises
        ------
        LocalProtocolError
            If there is no link to it.
        """
        for link in self.links.to(peer):
            if link.is_open:
                guid = m.new_guid(self.ctx.rng)
                return self.pongs.ping_any([link], guid, self.config.handshake_s)
        reason = f"there is no link to {format_address(peer)}: connect to it first"
        raise LocalProtocolError(reason)

    def crawl(self, peer: Address) -> Operation[CrawlResult]:
        """Ask a servent that is not our neighbor for its peers."""
        return self.crawler.crawl(peer)

    def maintain(self) -> Operation[int]:
        """Run link maintenance now; resolves to the number of links."""
        operation: Operation[int] = Operation("maintain", began_s=self.ctx.now())
        self.maintenance.run_round()
        operation.finish(len(self.links.open()))
        return operation

    def neighbors(self) -> Iterator[Edge]:
        """Yield the peers of open links."""
        for link in self.links.open():
            number = self.choose_id(self.ctx.rng, link.peer, self.config)
            yield Edge(link.role, Contact(number, link.peer))

    def inspect(self) -> dict[str, Any]:
        """Return the shared files, known peers and number of duplicate queries."""
        return {
            "role": "peer",
            "files": [file.name for file in self.library.files.values()],
            "links": [format_address(link.peer) for link in self.links.open()],
            "hosts": [format_address(address) for address in self.hosts.known()],
            "duplicates": self.router.duplicates,
        }

    def save(self) -> bytes:
        """Return the host cache, the neighbors and the shared files, for a restart."""
        peers = [*self.connector.linked(), *self.connector.rejoiner.lost]
        files = [(x.number, x.name, x.data) for x in self.library.files.values()]
        hosts = self.connector.save()
        unused = self.library.next_number
        return msgspec.msgpack.encode(SavedState(hosts, peers, files, None, unused))

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned; plain text is a host cache alone."""
        is_plain = saved.isascii()
        state = SavedState(saved, [], []) if is_plain else load(saved, SavedState)
        self.connector.restore(state.hosts)
        self.connector.saved_peers = state.peers
        self.library.restore(state.files)
        self.library.next_number = max(self.library.next_number, state.next_number)

    # --- The servent's components, and the dispatch of messages to them.

    def __init__(self, ctx: BothContext, config: GnutellaConfig | None = None) -> None:
        self.ctx = ctx
        self.config = self.Config.of(config)
        config = self.config
        self.library = library = Library()
        self.hosts = hosts = HostCache(ctx.me.address, config.max_per_host)
        self.streams = streams = links.Streams(ctx, config.max_per_host)
        self.policy = self.policy_class(ctx, config, hosts, lambda: self.links.open())
        self.links = links.Links(streams, self.policy)
        self.connector = self.connector_class(ctx, config, hosts, self.links)
        self.pongs = pongs = PingHandler(ctx, hosts, library)
        self.maintenance = Maintenance(self.connector, pongs)
        self.neighborhood = NeighborExchange(self.links, library)
        self.answers = Responder(self.neighborhood)
        self.router = self.router_class(
            ctx, config, self.links.open, self.answers.hits_for, self.courses
        )
        self.searches = Searches(self.router, pongs)
        self.uploads = Uploads(self.links, library)
        self.pushes = PushHandler(self.links, self.router, self.uploads)
        self.downloads = Downloads(self.links, self.pushes.push)
        self.crawler = Crawler(config, streams)
        streams.acceptor = self.links
        self.links.on_up, self.links.on_down = self.on_up, self.on_down
        self.links.on_http = self.on_http
        self.handlers: dict[type, Callable[[links.Link, Any], None]] = {
            m.Ping: self.pongs.on_ping,
            m.Pong: self.pongs.on_pong,
            m.Bye: lambda link, bye: self.links.close_declined(link),
            m.Push: self.pushes.on_push,
            m.Query: self.router.on_query,
            m.QueryHit: self.router.on_hit,
            m.Vendor: self.neighborhood.on_vendor,
        }

    @staticmethod
    def choose_id(rng: Rng, address: Address, config: GnutellaConfig) -> int:
        """Return the servent's id, derived from its address."""
        return int.from_bytes(servent_guid(address), "big")

    def on_connected(self, stream: Address) -> None:
        """Handle a stream that has opened."""
        self.streams.on_connected(stream)

    def on_closed(self, stream: Address) -> None:
        """Handle a stream that has closed or could not be opened."""
        self.streams.on_closed(stream)

    def receive(self, sender: Address, message: Any) -> None:
        """Handle a datagram: a walker asking whether to continue, or the reply."""
        if isinstance(message, m.Vendor):
            self.router.checks.on_vendor(sender, message)

    def receive_stream(self, stream: Address, message: Any) -> None:
        """Handle one message of a stream; calls never overlap."""
        link = self.links.in_use.get(stream)
        if link is None:
            if isinstance(message, wire.Text):
                self.streams.on_text(stream, message)
            return  # otherwise it was in flight when we closed
        link.idle_rounds = 0
        handler = self.handlers.get(type(message))
        if handler is None:
            return
        try:
            handler(link, clamp_ttl(message, self.config.max_ttl))
        except RemoteProtocolError:
            link.offenses += 1
            if link.offenses >= self.config.max_offenses:
                self.links.close(link, 400, "Too many offenses")
            raise

    def on_up(self, link: links.Link) -> None:
        self.neighborhood.on_up(link)
        self.connector.on_up(link)

    def on_down(self, link: links.Link) -> None:
        self.neighborhood.on_down(link)
        self.connector.on_down(link)

    def on_http(self, stream: Address, text: wire.Text) -> None:
        """Handle the first line of a connection that is not an overlay link."""
        if not text.line.startswith("GIV "):
            self.uploads.adopt(stream)
            self.uploads.on_text(stream, text)
        elif not self.downloads.on_giv(stream, text):
            self.streams.close(stream)
            raise RemoteProtocolError("unsolicited GIV")

    def stop(self) -> None:
        """Send Bye on every link, close every stream, and cancel the timers."""
        parts = (self.maintenance, self.neighborhood, self.router.checks, self.searches)
        for part in (*parts, self.uploads, self.downloads, self.links, self.streams):
            part.stop()


class SavedState(msgspec.Struct, frozen=True):
    """A servent's disk: its host cache, its neighbors, and its numbered files."""

    hosts: bytes
    peers: list[Address]
    files: list[tuple[int, str, bytes]]
    role: Role | None = None  # what `Supernodes.take_role` chose
    next_number: int = 1  # above the numbers of unshared files too


# Crawling: connect to a servent, get its peer list, and disconnect.
#
# This is how the network was mapped: a crawler sends a ``Crawler`` handshake header.
# Source: M. Ripeanu, A. Iamnitchi and I. Foster, "Mapping the Gnutella Network", IEEE
# Internet Computing 6 (2002), which used Pings; the header dates from the same year.

MAX_PEERS = 1024
"""Maximum peers read from one servent's response."""


class CrawlResult(NamedTuple):
    """A servent's response to a crawler."""

    peers: tuple[Address, ...]
    leaves: tuple[Address, ...]
    agent: str
    is_ultrapeer: bool


class Crawler:
    """The pending crawl requests of one servent."""

    def __init__(self, config: GnutellaConfig, streams: links.Streams) -> None:
        self.ctx = streams.ctx
        self.config = config
        self.streams = streams
        self._pending: dict[Address, Operation[CrawlResult]] = {}

    def crawl(self, peer: Address) -> Operation[CrawlResult]:
        """Ask a servent for its peers.

        Raises `LocalProtocolError` if we already have a stream to it.
        """
        if not self.streams.dial(peer, self):
            reason = (
                f"{format_address(peer)} has a stream of ours already: crawl with a "
                "servent that has no links, or disconnect first"
            )
            raise LocalProtocolError(reason)
        operation: Operation[CrawlResult] = Operation("crawl", began_s=self.ctx.now())
        self._pending[peer] = operation
        timer = self.ctx.after(self.config.handshake_s, lambda: self.on_close(peer))
        operation.then(lambda _: timer.cancel())
        return operation

    def on_open(self, stream: Address, ours: bool) -> None:
        if stream in self._pending:
            headers = ("user-agent", links.AGENT), ("crawler", "0.1")
            self.ctx.send_stream(stream, wire.Greeting(links.CONNECT, headers))
        else:
            self.streams.close(stream)

    def on_text(self, stream: Address, text: wire.Text) -> None:
        operation = self._pending.pop(stream)
        self.streams.close(stream)
        peers = tuple(read_hosts(text.header("peers"), MAX_PEERS))
        leaves = tuple(read_hosts(text.header("leaves"), MAX_PEERS))
        is_ultrapeer = text.header("x-ultrapeer").lower() == "true"
        agent = text.header("user-agent")
        operation.finish(CrawlResult(peers, leaves, agent, is_ultrapeer))

    def on_close(self, stream: Address) -> None:
        if (operation := self._pending.pop(stream, None)) is not None:
            self.streams.close(stream)
            reason = f"{format_address(stream)} does not answer a crawler: it may be "
            operation.fail(PeerUnreachable(reason + "gone, or may not know the header"))
