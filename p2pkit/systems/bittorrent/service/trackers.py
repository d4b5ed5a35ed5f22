"""BitTorrent peer discovery on real sockets: trackers and the Mainline DHT.

Source: BEP 3 and 15 (announces over HTTP and UDP), BEP 27 (private torrents), BEP 5.
"""

import asyncio
import socket
import zlib
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, closing, nullcontext, suppress
from functools import partial
from typing import Any
from urllib.parse import urlencode

from p2pkit.core import Address, Id, Operation, P2PError, TransportError, format_address
from p2pkit.net.node import NetNode, datagram_socket, is_allowed_ip
from p2pkit.protocols import Kademlia
from p2pkit.systems.bittorrent.protocol import extensions
from p2pkit.systems.bittorrent.protocol import udp_tracker as udp
from p2pkit.systems.bittorrent.protocol.tracker import TrackerReply, read_reply
from p2pkit.systems.bittorrent.service import web_client

MAX_TRACKERS = 200
MAX_REPLY_BYTES = 1 << 20

MIN_INTERVAL_S, MAX_INTERVAL_S = 10.0, 3600.0
"""Minimum and maximum interval between announces."""

STOP_TIMEOUT_S = 3.0
"""Timeout for the final announces when a peer shuts down."""

UNKNOWN_LEFT_BYTES = 1 << 14
"""The ``left`` value announced until the size is known; 0 would mean a seeder."""

Report = Callable[[str, str, bool], object]
"""A callback taking a peer source, its error (or "") and whether it is permanent."""


@asynccontextmanager
async def run_announcers(
    node: NetNode, urls: Sequence[str], report: Report
) -> AsyncIterator[None]:
    """Announce a node to trackers inside the block, and ``stopped`` at its end.

    A private torrent uses one tracker at a time, and the next only if that one fails.
    """
    for url in urls[MAX_TRACKERS:]:
        report(f"tracker {url}", f"only the first {MAX_TRACKERS} are asked", True)
    turn = asyncio.Lock()
    trackers = [Announcer(url, node, report) for url in urls[:MAX_TRACKERS]]
    tasks = [node.network.start(x.run(turn), f"announces to {x.url}") for x in trackers]
    try:
        yield
    finally:
        await asyncio.gather(*map(Announcer.stop, trackers, tasks))


class Announcer:
    """Announces one node to one tracker."""

    def __init__(self, url: str, node: NetNode, report: Report) -> None:
        self.url = url
        self.node = node
        self.peer = node.protocol
        self._report = partial(report, f"tracker {url}")
        self._key = self.peer.ctx.rng.getrandbits(32)
        self._tracker_id = b""
        self._is_listed = False  # whether the tracker has accepted our "started"
        self._is_listed_as_leecher = False
        self._idle = asyncio.Event()  # set while no announce is under way
        self._idle.set()
        self._min_interval_s = 0.0

    async def run(self, turn: asyncio.Lock) -> None:
        """Announce until canceled, with exponential backoff after failures."""
        completed = asyncio.Event()
        retry_s = MIN_INTERVAL_S
        self.peer.complete.then(lambda _: completed.set())
        while True:
            is_private = self.peer.is_private
            was_used = False
            async with turn if is_private else nullcontext():
                while self.peer.is_private == is_private and (
                    wait_s := await self._announce(self._event())
                ):
                    retry_s = MIN_INTERVAL_S
                    was_used = True
                    wake = completed if self._is_listed_as_leecher else asyncio.Event()
                    with suppress(TimeoutError):
                        async with asyncio.timeout(wait_s):
                            await wake.wait()
                    if completed.is_set() and self._event() != "completed":
                        self._is_listed_as_leecher = False
                if is_private and was_used:  # BEP 27: swarms must not be bridged
                    self.peer.leave_swarm()
            if self.peer.is_private == is_private:
                await asyncio.sleep(max(retry_s, self._min_interval_s))
                retry_s = min(2 * retry_s, MAX_INTERVAL_S)

    async def stop(self, running: asyncio.Task[None]) -> None:
        """Cancel `run`; send ``completed`` if it is still due, then ``stopped``."""
        try:
            async with asyncio.timeout(STOP_TIMEOUT_S):
                while not self._idle.is_set():  # `run` may begin the next at once
                    await self._idle.wait()
                running.cancel()
                if self._event() == "completed":
                    await self._announce("completed")
                if self._is_listed:
                    await self._announce("stopped")
        except TimeoutError:
            running.cancel()
            self._report(
                f"no reply to the last announce in {STOP_TIMEOUT_S:g} s", False
            )

    def _event(self) -> str:
        if not self._is_listed:
            return "started"
        has_fetched = self.peer.complete.done and _progress(self.node)["downloaded"]
        return "completed" if self._is_listed_as_leecher and has_fetched else ""

    async def _announce(self, event: str) -> float:
        """Announce the torrent; return the delay until the next, or 0 on failure."""
        was_complete = self.peer.complete.done
        replies = []
        errors = []
        self._idle.clear()
        for name in self.peer.metadata.magnet.names:
            try:
                async with asyncio.timeout(web_client.TIMEOUT_S):
                    replies.append(await self._request(name, event))
            except web_client.REQUEST_ERRORS as error:
                errors.append(error)
        self._idle.set()
        if not replies:  # a tracker may know only one of a hybrid's two infohashes
            self._report(*web_client.describe_error(errors[0]))
            return 0.0
        self._is_listed = True
        self._is_listed_as_leecher = not was_complete
        if event != "stopped":
            self._add_peers([x for reply in replies for x in reply.peers], replies[0])
        is_satisfied = self.peer.complete.done or self.peer.peers
        wait_s = min(replies[0].interval_s, MAX_INTERVAL_S) if is_satisfied else 0
        return max(wait_s, MIN_INTERVAL_S, self._min_interval_s)

    def _add_peers(self, peers: list[Address], reply: TrackerReply) -> None:
        outside = self.node.network.outside
        near = [peer for peer in peers if is_allowed_ip(peer[0], outside=outside)]
        problem = reply.warning and f"warning: {reply.warning!r}"
        if len(near) < len(peers):
            problem = "it names peers outside this machine; pass --allow-outside"
        self._report(problem, False)
        self.peer.meet(near)

    async def _request(self, name: bytes, event: str) -> TrackerReply:
        schemes = ("http", "https", "udp")
        outside = self.node.network.outside
        scheme, address, _ = web_client.split_url(self.url, schemes, outside=outside)
        if scheme == "udp":
            reply = await self._request_udp(address, name, event)
        else:
            reply = await self._request_http(name, event)
        self._tracker_id = reply.tracker_id or self._tracker_id
        self._min_interval_s = reply.min_interval_s
        if reply.failure:
            reason = f"refused: {reply.failure!r}"
            raise web_client.PermanentError(reason)
        return reply

    async def _request_http(self, name: bytes, event: str) -> TrackerReply:
        fields = {
            "info_hash": name,
            "peer_id": self.peer.peer_id,
            "port": self.node.me.address[1],
            **_progress(self.node),
            "compact": 1,
            "key": f"{self._key:08x}",
            "event": event,
            "trackerid": self._tracker_id,
        }
        params = {key: value for key, value in fields.items() if value not in ("", b"")}
        query = urlencode(params).replace("+", "%20")
        url = f"{self.url}{'&' if '?' in self.url else '?'}{query}"
        reply = await web_client.get(url, self.node, "Accept-Encoding: gzip\r\n")
        length = reply.header("content-length")
        size = min(int(length[:18]) if length.isdecimal() else 1 << 60, MAX_REPLY_BYTES)
        body = b""
        with closing(reply.writer):
            while len(body) < size and (more := await reply.reader.read(1 << 16)):
                body += more
        try:
            if body.startswith(b"\x1f\x8b"):
                body = zlib.decompressobj(31).decompress(body, MAX_REPLY_BYTES)
            return read_reply(body)  # a failure reason may come with any status
        except (P2PError, zlib.error) as error:
            reply.require_ok()
            reason = f"the reply is not a tracker's: {body[:60]!r}"
            raise TransportError(reason) from error

    async def _request_udp(
        self, address: Address, name: bytes, event: str
    ) -> TrackerReply:
        """Announce over UDP with a new connection id, since the last has expired."""
        loop = asyncio.get_running_loop()
        host = self.node.me.address[0]
        with datagram_socket((host, 0)) as sock:
            await loop.sock_connect(sock, address)

            async def ask(kind: type[Any], connection: bytes, *fields: Any) -> Any:
                tid = self.peer.ctx.rng.randbytes(4)
                reply = None
                request = udp.encode(kind(connection, tid, *fields))
                await loop.sock_sendall(sock, request)
                while reply is None or reply.tid != tid:
                    reply = udp.decode(await loop.sock_recv(sock, 1 << 16))
                return reply

            reply = await ask(udp.Connect, udp.PROTOCOL_ID)
            if isinstance(reply, udp.Connected):
                reply = await ask(
                    udp.Announce,
                    reply.connection,
                    name,
                    self.peer.peer_id,
                    *_progress(self.node).values(),
                    udp.EVENTS.index(event),
                    0,
                    self._key,
                    -1,
                    self.node.me.address[1],
                )
            is_ipv6 = sock.family == socket.AF_INET6
        if isinstance(reply, udp.Announced):
            size = extensions.IPV6_BYTES if is_ipv6 else extensions.IPV4_BYTES
            peers = extensions.unpack_peers(reply.peers, size)
            return TrackerReply(peers, reply.interval_s)
        reason = getattr(reply, "reason", b"") or b"unexpected reply"
        return TrackerReply([], failure=reason[:200].decode(errors="replace"))


def _progress(node: NetNode) -> dict[str, int]:
    """Return a node's downloaded, remaining and uploaded content bytes."""
    exchange = node.protocol.exchange
    left = UNKNOWN_LEFT_BYTES if exchange is None else exchange.content.missing_bytes
    received, sent = (  # a Piece message has 9 bytes before its block
        counts["Piece"].payload_bytes - 9 * counts["Piece"].messages
        if "Piece" in counts
        else 0
        for counts in (node.counters.received, node.counters.sent)
    )
    return {"downloaded": received, "left": left, "uploaded": sent}


# The Mainline DHT.

REANNOUNCE_S = 900.0
"""Interval between DHT announces; DHT nodes forget a peer after half an hour."""


def join_dht(node: NetNode, contacts: Sequence[Address], report: Report) -> Address:
    """Start a DHT node that announces a peer and finds others; return its address.

    It uses the peer's port if that is free, and ends with the peer's network. It joins
    through `contacts`, and through the DHT nodes that other peers name.
    """
    network = node.network
    (host, port) = node.me.address
    name = f"{node.name}-dht"
    try:
        dht = network.add(name, Kademlia, (host, port))
    except TransportError:
        dht = network.add(name, Kademlia, (host, 0))
    node.protocol.dht_port = dht.me.address[1]
    node.protocol.on_dht_node = dht.protocol.ping
    joined = dht.protocol.bootstrap(contacts)
    source = f"DHT at {', '.join(map(format_address, contacts))}"
    joined.then(lambda _: contacts and report(source, str(joined.error or ""), False))
    network.start(_keep_searching(node, dht.protocol, joined), f"{name} searches")
    return dht.me.address


async def _keep_searching(node: NetNode, dht: Kademlia, joined: Operation[int]) -> None:
    peer = node.protocol
    run = node.network.run
    with suppress(P2PError):  # reported by `join_dht`; peers may name other nodes
        await run(joined, web_client.TIMEOUT_S)
    while not peer.is_private:  # a magnet link's torrent may turn out to be private
        stored = 0
        for name in peer.metadata.magnet.names:
            infohash = Id(int.from_bytes(name, "big"))
            with suppress(P2PError):  # the routing table is still empty
                peer.meet(await run(dht.get_peers(infohash), web_client.TIMEOUT_S))
                announced = dht.announce(infohash, node.me.address[1])
                stored = await run(announced, web_client.TIMEOUT_S)
        # While the DHT is small, nodes that join later must get the announce too.
        is_known = stored >= dht.config.k and (peer.peers or peer.complete.done)
        await asyncio.sleep(REANNOUNCE_S if is_known else MIN_INTERVAL_S)
