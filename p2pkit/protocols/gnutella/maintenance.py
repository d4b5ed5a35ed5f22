"""Maintenance: how a servent opens and keeps its links.

It tries known addresses, a few at a time, until it has enough links. No node controls
the topology; old servents end up with many links. An idle link is probed with a Ping
that is not forwarded, and closed if there is no response. A servent with no addresses
left asks its neighbors for more. If that brings no link for long, it slows down.

In version 0.4 every Ping was flooded and answered by every servent, which made half of
all traffic. Since then a servent answers from its host cache. Unsolicited Pongs are
rejected, because they could poison the cache.
Source: RFC-Gnutella 0.6, section 2.2.4; C. Rohrs and V. Falco, "Pong caching" (2001).
"""

from collections.abc import Callable, Sequence
from functools import lru_cache

from p2pkit.core import (
    Address,
    BothContext,
    Joined,
    LocalProtocolError,
    Operation,
    PeerUnreachable,
    RemoteProtocolError,
    RequestTimeout,
    Timer,
    format_address,
)
from p2pkit.protocols.gnutella.config import Connected, Disconnected, GnutellaConfig
from p2pkit.protocols.gnutella.host_cache import (
    MAX_TRY_HOSTS,
    HostCache,
    read_host,
    read_hosts,
)
from p2pkit.protocols.gnutella.library import Library
from p2pkit.protocols.gnutella.links import DUPLICATE, TRY_HEADERS, Link, Links, Stage
from p2pkit.protocols.gnutella.messages import Ping, Pong, new_guid
from p2pkit.protocols.rejoining import Rejoiner

DIAL_WAIT_S = 0.25
"""How long to wait for the other end of a fixed link to dial before we dial it."""

EAGER_ROUNDS = 8
"""Rounds without a new or lost link until the search for links counts as stalled: the
overlay may be too small for the target degree."""

SLOW_ROUNDS = 24
"""A stalled search tries again once in this many rounds: four minutes by default."""


class Connector:
    """Opens links until the servent has its target degree."""

    def __init__(
        self, ctx: BothContext, config: GnutellaConfig, hosts: HostCache, links: Links
    ) -> None:
        self.ctx = ctx
        self.config = config
        self.hosts = hosts
        self.links = links
        self.fixed_peers: dict[Address, None] = {}  # peers of the fixed topology
        self._contacts: tuple[Address, ...] = ()  # the bootstrap contacts
        self._awaited: dict[Address, None] = {}  # peers expected to dial us
        # Pending joins: the peers still connecting, and the completion callback.
        self._joining: list[tuple[list[Address], Callable[[], None]]] = []
        self.saved_peers: list[Address] = []  # neighbors from before a restart
        self.fruitless_rounds = 0  # rounds of searching since a link came or went
        is_on = config.rejoin and config.grow  # fixed peers are redialed in each round
        self.rejoiner = Rejoiner(ctx, self._redial, self.linked, is_on=is_on)

    def join(self, contacts: Sequence[Address]) -> Operation[int]:
        """Connect to these peers; the operation ends when every attempt has ended."""
        operation: Operation[int] = Operation("bootstrap", began_s=self.ctx.now())
        _require_ipv4(contacts)
        self._contacts = tuple(contacts)
        self.rejoiner.start(contacts, self.saved_peers)
        if not self.config.grow:
            self._await_dials(contacts)

        def ended() -> None:
            linked = len(self.links.open())
            if linked or not contacts or self._is_first():
                self.ctx.emit(Joined(linked))
                operation.finish(linked)
            else:
                for peer in contacts:
                    self.rejoiner.on_lost(peer)
                reason = "its first contacts are down or full: wait, or give others"
                operation.fail(PeerUnreachable(reason))

        self._dial(contacts, ended)
        return operation

    def connect(self, peer: Address) -> Operation[bool]:
        """Connect to a peer; resolves to whether that succeeded."""
        operation: Operation[bool] = Operation("connect", began_s=self.ctx.now())
        _require_ipv4([peer])
        self._dial([peer], lambda: operation.finish(self.is_linked(peer)))
        return operation

    def disconnect(self, peer: Address) -> bool:
        """Close the link to a peer permanently; return whether there was one."""
        self.fixed_peers.pop(peer, None)
        self.hosts.forget(peer)
        self.rejoiner.forget(peer)
        self.rejoiner.contacts = [x for x in self.rejoiner.contacts if x != peer]
        links = self.links.to(peer)
        for link in links:
            self.links.close(link, 200, "Not needed")
        return bool(links)

    def grow(self) -> None:
        """Dial addresses from the host cache if links are missing."""
        self._retry_known()
        self._dial_candidates()

    def grow_slowly(self) -> None:
        """Replace `grow` while the search is stalled."""
        if self.is_retry_due:
            self.grow()

    def asks_for_addresses(self) -> bool:
        """Return whether a stalled search asks a neighbor in this round."""
        return self.is_retry_due

    def count_round(self) -> None:
        """Count a round in which links are missing; an isolated node never stalls."""
        # Once begun, the count goes on: a pending dial hides a missing link.
        if self.fruitless_rounds or (self.links.open() and self.missing_links()):
            self.fruitless_rounds += 1

    @property
    def is_stalled(self) -> bool:
        return self.fruitless_rounds > EAGER_ROUNDS

    @property
    def is_retry_due(self) -> bool:
        return self.fruitless_rounds % SLOW_ROUNDS == 0

    def missing_links(self) -> int:
        """Return how many links we are short of the target degree; 0 without `grow`."""
        wanted = self.config.degree if self.config.grow else 0
        return max(0, wanted - len(self.links.peers()))

    def is_linked(self, peer: Address) -> bool:
        return any(link.is_open for link in self.links.to(peer))

    def linked(self) -> list[Address]:
        """Return the listening addresses of the peers with an open link."""
        return [link.peer for link in self.links.open() if link.is_listening]

    def on_up(self, link: Link) -> None:
        self.fruitless_rounds = 0
        self.rejoiner.forget(link.peer)
        self._awaited.pop(link.peer, None)
        self.ctx.emit(Connected(link.peer, link.role))
        self._finish_joins()

    def on_down(self, link: Link) -> None:
        if link.is_open and link.is_broken and link.is_listening:
            self.rejoiner.on_lost(link.peer)
        elif link.stage is Stage.OFFERED and link.peer in self.rejoiner.lost:
            self._follow_referral(link)
        if link.is_open:
            self.fruitless_rounds = 0
            self.ctx.emit(Disconnected(link.peer))
        elif link.outbound and link.stage is Stage.OPENED:
            self._dial_candidates()  # the dial failed, so try another address
        elif link.outbound and link.greeting.line == DUPLICATE:
            self._awaited[link.peer] = None  # it is dialing us at the same time
            self.ctx.after(
                self.config.handshake_s, lambda: self._stop_waiting(link.peer)
            )
        self._finish_joins()

    def save(self) -> bytes:
        """Return the host cache, one address per line."""
        return "\n".join(map(format_address, self.hosts.known())).encode()

    def restore(self, saved: bytes) -> None:
        for line in reversed(saved.decode().split("\n")):
            if (address := read_host(line)) is not None:
                self.hosts.add(address)

    def _redial(self, peer: Address) -> None:
        """Dial a lost peer even with enough links, which may all be on our side."""
        if self._has_room() and peer not in self.links.backed_off:
            self.links.dial(peer)

    def _is_first(self) -> bool:
        """Return whether we have joined without a link, since nobody else is there."""
        return False

    def _has_room(self) -> bool:
        """Return whether to add a link; unlimited, restarts would fill every slot."""
        limit = min(2 * self.config.degree, self.config.max_links)
        return len(self.links.peers()) < limit

    def _follow_referral(self, link: Link) -> None:
        """Retry, in place of a lost peer that refuses us, one that it refers us to."""
        headers = map(link.greeting.header, TRY_HEADERS)
        if named := [address for header in headers for address in read_hosts(header)]:
            self.rejoiner.forget(link.peer)
            self.rejoiner.on_lost(self.ctx.rng.choice(named))

    def _dial(self, peers: Sequence[Address], ended: Callable[[], None]) -> None:
        for peer in peers:
            self.hosts.add(peer)
            if not self.config.grow:
                self.fixed_peers[peer] = None
            if peer not in self._awaited:
                self.links.dial(peer)
        self._joining.append((list(peers), ended))
        self._finish_joins()

    def _await_dials(self, peers: Sequence[Address]) -> None:
        """Wait briefly for peers earlier in `dial_order` to dial us, then dial them."""
        me = dial_order(self.ctx.me.address)
        late = [
            peer for peer in peers if dial_order(peer) < me and not self.links.to(peer)
        ]
        self._awaited.update(dict.fromkeys(late))

        def dial() -> None:
            for peer in late:
                if self._awaited.pop(peer, self) is None:
                    self.links.dial(peer)
            self._finish_joins()

        if late:
            self.ctx.after(DIAL_WAIT_S, dial)

    def _retry_known(self) -> None:
        """Redial the fixed peers, and fall back to the bootstrap contacts if alone."""
        if not self.config.rejoin:
            return
        for peer in self.fixed_peers:
            self.links.dial(peer)
        if not self.hosts and not self.links.peers():
            for peer in self._contacts:
                if peer not in self.links.backed_off:
                    self.hosts.add(peer)

    def _dial_candidates(self) -> None:
        linked = self.links.peers()
        for peer in self.hosts.pick(self.ctx.rng, self.missing_links(), linked):
            self.links.dial(peer)

    def _finish_joins(self) -> None:
        for joining in list(self._joining):
            peers, ended = joining
            while peers and not self._is_pending(peers[-1]):
                peers.pop()
            if not peers:
                self._joining.remove(joining)
                ended()

    def _is_pending(self, peer: Address) -> bool:
        if peer in self.links.dialing or peer in self._awaited:
            return True
        return any(not link.is_open for link in self.links.to(peer))

    def _stop_waiting(self, peer: Address) -> None:
        if peer in self._awaited:
            del self._awaited[peer]
            self._finish_joins()


@lru_cache(1 << 14)
def dial_order(address: Address) -> tuple[int, ...]:
    """Return the sort key that decides which end of a fixed link dials first.

    Any order would do. With their octets reversed, addresses sort in the order in which
    clusters start their nodes, so no node waits for one that starts later.

    Examples
    --------
    >>> dial_order(("127.1.250.1", 6346)) < dial_order(("127.1.0.2", 6346))
    True
    """
    host, port = address
    return *map(int, reversed(host.split("."))), port


def _require_ipv4(peers: Sequence[Address]) -> None:
    for peer in peers:
        if ":" in peer[0]:
            reason = f"Gnutella needs an IPv4 address, not {format_address(peer)}"
            raise LocalProtocolError(reason)


class Maintenance:
    """Periodic link maintenance: keep-alive pings and replacing lost links."""

    def __init__(self, connector: Connector, pongs: PingHandler) -> None:
        self.ctx = connector.ctx
        self.config = connector.config
        self.links = connector.links
        self.connector = connector
        self.pongs = pongs
        self._timer: Timer | None = None

    def start(self) -> None:
        if self._timer is None:
            # Jitter, so that servents started together do not stay synchronized.
            wait_s = self.config.upkeep_s * (0.5 + self.ctx.rng.random())
            self._timer = self.ctx.after(wait_s, self._on_timer)

    def stop(self) -> None:
        self.connector.rejoiner.stop()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def run_round(self) -> None:
        self._check_idle()
        self._search()

    def _search(self) -> None:
        self.connector.grow()
        if self.connector.missing_links() > 0:
            for link in self.links.open():
                self.pongs.ping(link, ttl=2)

    def _search_slowly(self) -> None:
        self.connector.grow_slowly()
        if self.connector.asks_for_addresses():
            self.pongs.ping(self.ctx.rng.choice(list(self.links.open())), ttl=2)

    def _on_timer(self) -> None:
        self._timer = self.ctx.after(self.config.upkeep_s, self._on_timer)
        self._check_idle()
        self.connector.count_round()
        if self.connector.is_stalled:
            self._search_slowly()
        else:
            self._search()

    def _check_idle(self) -> None:
        max_rounds = max(2, round(self.config.silence_s / self.config.upkeep_s))
        for link in list(self.links.open()):
            link.idle_rounds += 1
            if link.idle_rounds > max_rounds:
                link.is_broken = True
                self.links.close(link, 408, "No sign of life")
            elif link.idle_rounds > max_rounds // 2:
                self.pongs.ping(link, ttl=1)


class PingHandler:
    """Sends and answers Pings, and fills the host cache from Pongs.

    `ctx`, `hosts` and `library` are the node's driver, host cache and shared files.
    """

    def __init__(self, ctx: BothContext, hosts: HostCache, library: Library) -> None:
        self.ctx = ctx
        self.hosts = hosts
        self.library = library
        self._pending: dict[bytes, Operation[float]] = {}

    def ping(self, link: Link, ttl: int, guid: bytes = b"") -> bytes:
        """Ping a peer; with a TTL of 2, it also returns Pongs from its host cache."""
        guid = guid or new_guid(self.ctx.rng)
        due = min(link.pongs_due, MAX_TRY_HOSTS + len(self._pending))
        link.pongs_due = due + 1 + MAX_TRY_HOSTS * (ttl > 1)
        self.ctx.send_stream(link.stream, Ping(guid=guid, ttl=ttl))
        return guid

    def ping_any(
        self, links: list[Link], guid: bytes, limit_s: float
    ) -> Operation[float]:
        """Ping these peers; resolves to the round-trip time of the first to answer."""
        operation: Operation[float] = Operation("ping", began_s=self.ctx.now())
        for link in links:
            self.ping(link, 1, guid)
        self._pending[guid] = operation
        error = RequestTimeout(f"no Pong in {limit_s:g} s: the peer may be gone")
        timer = self.ctx.after(limit_s, lambda: operation.fail(error))

        def ended(_: Operation[float]) -> None:
            timer.cancel()
            del self._pending[guid]

        operation.then(ended)
        return operation

    def on_ping(self, link: Link, ping: Ping) -> None:
        """Reply with our own Pong and, if the TTL exceeds 1, with cached ones."""
        files = len(self.library)
        kbytes = self.library.size_bytes // 1000
        me = self.ctx.me.address
        self.ctx.send_stream(link.stream, _pong(ping, me, 0, files, kbytes))
        if ping.ttl > 1:
            for address in self.hosts.newest():
                if address != link.peer:
                    self.ctx.send_stream(link.stream, _pong(ping, address, 1, 0, 0))

    def on_pong(self, link: Link, pong: Pong) -> None:
        """Add the address in a Pong to the host cache.

        Raises `RemoteProtocolError` if the Pong is unsolicited.
        """
        if not link.pongs_due:
            raise RemoteProtocolError("unsolicited pong")
        link.pongs_due -= 1
        if (operation := self._pending.get(pong.guid)) is not None:
            operation.finish(self.ctx.now() - operation.began_s)
        self.hosts.add(pong.address)


def _pong(ping: Ping, address: Address, hops: int, files: int, kbytes: int) -> Pong:
    return Pong(
        guid=ping.guid,
        ttl=ping.hops + 1,
        hops=hops,
        address=address,
        files=files,
        kbytes=kbytes,
    )
