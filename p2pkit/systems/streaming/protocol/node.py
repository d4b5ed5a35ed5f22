"""A source or viewer: the logic shared by mesh and trees, on a HyParView overlay.

The overlay provides neighbors and replaces failed ones. Headers are flooded over it;
chunks travel as ``mesh.py`` or ``trees.py`` decides, limited by the upload rate.
"""

from collections import deque
from collections.abc import Iterator
from functools import partial
from hashlib import sha256
from math import inf
from typing import Any

from p2pkit import core
from p2pkit.core import Address, Context, Edge, Event, LocalProtocolError, Recent, Timer
from p2pkit.core.causes import (
    as_maintenance,
    as_queue_worker,
    current_cause,
    working_for,
)
from p2pkit.core.libraries import public_key
from p2pkit.protocols.hyparview import HyParView
from p2pkit.systems.streaming.protocol import messages as m
from p2pkit.systems.streaming.protocol.buffer import (
    Buffer,
    Segment,
    digest,
    is_authentic,
    signed,
    split_chunks,
)
from p2pkit.systems.streaming.protocol.endgame import request_late_chunks
from p2pkit.systems.streaming.protocol.mesh import Mesh
from p2pkit.systems.streaming.protocol.messages import StreamConfig
from p2pkit.systems.streaming.protocol.playback import Playback
from p2pkit.systems.streaming.protocol.source import MeshSource, TreeSource
from p2pkit.systems.streaming.protocol.trees import Trees

DEFAULT_UPLOAD = 12_500_000
"""Upload rate in bytes per second of a node with no `upload` setting."""

DEFAULT_CAPACITY = 1.5
"""Copies of the stream that a node with no `upload` setting forwards in trees."""

BURST_S = 0.005
"""How far ahead of its rate limit the uplink sends, since timers are inexact."""

EVICTION_FACTOR = 8
"""A neighbor that is silent for this many times `patience_s` is evicted."""

NO_BRANCHES = m.Branches((), 0, 0, 0)


class Published(Event, frozen=True):
    """The source published a segment; `sent_bytes` is its upload up to then."""

    number: int
    size_bytes: int
    sent_bytes: int


class ChunkRefused(Event, frozen=True):
    """A neighbor sent data that the source did not sign, and is now banned."""

    sender: Address
    number: int


class Peer:
    """A neighbor in the stream, with its latest buffer map."""

    def __init__(self, ctx: Context, address: Address, theirs: m.BufferMap) -> None:
        self.ctx = ctx
        self.address = address
        self.map = theirs
        self.added_s = ctx.now()
        self._backoff_end_s = -inf
        self.sent_s = self.received_s = -inf  # last chunk sent to it; received from it
        self.credit = 0  # outstanding requests allowed beyond the initial depth
        self.pushed = Recent[int, int](m.WINDOW)  # masks, by segment
        self.pulled = Recent[m.Pull, None](m.WINDOW * m.CHUNKS)  # and not rejected

    @property
    def branches(self) -> m.Branches:
        return self.map.branches or NO_BRANCHES

    @property
    def is_root(self) -> bool:
        return 1 in map(len, self.branches.routes)

    def has(self, number: int, index: int) -> bool:
        return bool(self.map.mask(number) >> index & 1)

    def route(self, stripe: int) -> m.Route:
        routes = self.branches.routes
        return routes[stripe] if stripe < len(routes) else ()

    def back_off(self, seconds: float) -> None:
        """Back off: request nothing from this peer for `seconds`."""
        self._backoff_end_s = self.ctx.now() + seconds

    @property
    def backoff_s(self) -> float:
        return self._backoff_end_s - self.ctx.now()

    @property
    def in_backoff(self) -> bool:
        return self.backoff_s > 0


class Uplink:
    """A rate-limited chunk send queue, so that chunks do not delay buffer maps."""

    def __init__(self, relay: Relay) -> None:
        self.relay = relay
        self.ctx = relay.ctx
        self.rate = relay.config.upload or DEFAULT_UPLOAD
        # Each chunk with its receiver, and the cause for which it is sent
        self.queue = deque[tuple[Peer, m.Chunk, int]](maxlen=4 * m.WINDOW * m.CHUNKS)
        self.sent_bytes = 0
        self._idle_at_s = 0.0

    @property
    def is_idle(self) -> bool:
        return not self.queue

    @property
    def wait_s(self) -> float:
        return sum(len(chunk.data) for _, chunk, _ in self.queue) / self.rate

    def send(self, peer: Peer, chunk: m.Chunk) -> None:
        self.queue.append((peer, chunk, current_cause(self.ctx)))
        if len(self.queue) == 1:
            self._drain()

    def charge(self, size: int) -> None:
        self._idle_at_s = max(self._idle_at_s, self.ctx.now()) + size / self.rate

    def _drain(self) -> None:
        now_s = self.ctx.now()
        while self.queue and self._idle_at_s <= now_s + BURST_S:
            peer, chunk, cause = self.queue.popleft()
            is_up = peer.address in self.relay.peers
            if is_up and peer.map.lacking(chunk.number) >> chunk.index & 1:
                self.charge(len(chunk.data))
                self.sent_bytes = self.sent_bytes + len(chunk.data)
                peer.sent_s = now_s
                with working_for(self.ctx, cause):
                    self.relay.send(peer.address, chunk)
        if self.queue:
            timer = self.ctx.after(self._idle_at_s - now_s, self._drain)
            as_queue_worker(timer, lambda: [cause for _, _, cause in self.queue])


class Relay:
    """One node's streaming state: peers, buffer, uplink and playback."""

    def __init__(self, node: Stream) -> None:
        self.node = node
        self.ctx = node.ctx
        self.config = node.config
        self.key = self.secret = b""
        self.peers: dict[Address, Peer] = {}  # the neighbors that are not silent
        self.buffer = Buffer()
        self.uplink = Uplink(self)
        self.playback = Playback(self.ctx, self.config, self.buffer)
        self.strategy: Mesh | Trees = Mesh(self)
        self.banned = Recent[Address, None](64)
        self._past_keys = deque[bytes](maxlen=8)
        self._last_seen_s: dict[Address, float] = {}  # of all neighbors
        self._silent: dict[Address, m.BufferMap] = {}  # their last buffer maps
        # Last map sent, and when
        self._sent_maps: dict[Address, tuple[object, float]] = {}
        self._timer: Timer | None = None

    def publish(
        self,
        data: bytes,
        duration_s: float = 1.0,
        init_bytes: int = 0,
        follows_gap: bool = False,
        target_s: int = 0,
    ) -> bytes:
        """Sign a segment and distribute it; return the signature."""
        if len(data) > m.MAX_SEGMENT_BYTES or not 0 < duration_s <= m.MAX_SEGMENT_S:
            reason = (
                f"a segment has at most {m.MAX_SEGMENT_BYTES:,} bytes and lasts from "
                f"0 to {m.MAX_SEGMENT_S:g} s, not {len(data):,} and {duration_s:g}"
            )
            raise LocalProtocolError(reason)
        if not self.secret:  # add the time: a restarted node draws the same numbers
            drawn = f"{self.ctx.rng.getrandbits(256)}/{self.ctx.now()}"
            self.go_live(sha256(drawn.encode()).digest())
        chunks = split_chunks(data)
        number = self.buffer.newest + 1
        stripes = self.strategy.stripes if isinstance(self.strategy, Trees) else 0
        header = m.Header(
            self.key,
            number,
            float(duration_s),
            len(data),
            b"".join(map(digest, chunks)),
            stripes,
            init_bytes,
            follows_gap,
            target_s,
        )
        segment = self._add_segment(signed(header, self.secret), None)
        segment.chunks = chunks
        segment.mask = m.FULL_MASK
        self.ctx.emit(Published(number, len(data), self.uplink.sent_bytes))
        self.playback.playhead = number + 1
        self.playback.on_segment(segment)
        self._on_round()
        return segment.signature

    def go_live(self, secret: bytes) -> None:
        if len(secret) != 32:
            raise LocalProtocolError("a source's secret is 32 bytes: draw so many")
        if secret == self.secret:
            return  # renumbered segments would look forged
        self.secret = secret
        is_mesh = self.config.way == "mesh"
        way = MeshSource(self) if is_mesh else TreeSource(self, self.config.stripes)
        self._start_stream(public_key(secret), 0, way)

    def copies(self, index: int) -> int:
        """Return how many neighbors get a chunk or stripe from the source."""
        return int((index + 1) * self.config.copies) - int(index * self.config.copies)

    def capacity(self) -> float:
        """Return how many copies of the stream our upload can carry."""
        if self.config.upload is None:
            return DEFAULT_CAPACITY
        headers = [segment.header for segment in self.buffer.values()]
        seconds = sum(header.duration_s for header in headers)
        return (
            self.uplink.rate * seconds / max(1, sum(header.size for header in headers))
        )

    def send(self, peer: Address, message: Any) -> None:
        """Send immediately; control messages also count against an upload limit."""
        if self.config.upload and not isinstance(message, m.Chunk):
            self.uplink.charge(len(m.CODEC.encode(message)))
        self.node.links.send(peer, message)

    def pull(self, peer: Peer, pull: m.Pull) -> None:
        peer.pulled.put(pull, None)
        self.send(peer.address, pull)

    def silent_s(self, peer: Address) -> float:
        return self.ctx.now() - self._last_seen_s.get(peer, -inf)

    def receive(self, sender: Address, message: Any) -> None:
        self._last_seen_s[sender] = self.ctx.now()
        if sender in self._silent:  # it was only delayed
            self._add_peer(sender, self._silent.pop(sender))
        match message, self.peers.get(sender):
            case m.BufferMap(), peer:
                peer = peer or self._add_peer(sender, message)
                peer.map = message
                self.strategy.on_map(peer)
            case m.Announce(), _:
                self._on_announce(sender, message)
            case m.Chunk(), Peer() as giver:
                self._on_chunk(giver, message)
            case m.Pull(number, index), asker:
                segment = self.buffer.get(number)
                has_time = self.uplink.wait_s < self.config.round_s
                if asker and segment and segment.mask >> index & 1 and has_time:
                    self.uplink.send(asker, segment.chunk(index))
                else:
                    self.send(sender, m.Busy(number, index))
            case m.Busy(number, index), Peer() as busy:
                busy.pulled.pop(pull := m.Pull(number, index), None)
                if isinstance(self.strategy, Mesh):
                    self.strategy.on_busy(busy, pull)

    def on_up(self, peer: Address) -> None:
        self._last_seen_s[peer] = self.ctx.now()
        if self._timer is None:
            delay_s = self.config.round_s * self.ctx.rng.random()
            self._timer = as_maintenance(self.ctx.after(delay_s, self._on_round))

    def on_down(self, peer: Address) -> None:
        for table in (self.peers, self._silent, self._last_seen_s, self._sent_maps):
            table.pop(peer, None)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _add_peer(self, address: Address, theirs: m.BufferMap) -> Peer:
        """Add a peer, and announce the segments that it can still use."""
        self.peers[address] = Peer(self.ctx, address, theirs)
        first = theirs.needed if theirs.masks else self.buffer.newest + 1 - m.BACKLOG
        for segment in self.buffer.since(first):
            self.send(address, segment.announce(self.ctx.now()))
        return self.peers[address]

    def _on_announce(self, sender: Address, news: m.Announce) -> None:
        header = news.header
        buffer = self.buffer
        if header.key != self.key:
            if not self._may_follow(header.key):
                raise core.RemoteProtocolError("header of another stream")
        elif header.number in buffer or header.number < buffer.window.start:
            return
        if not is_authentic(news):
            self._ban(sender, header.number)
            return
        if header.key != self.key:
            way = Trees(self, header.stripes) if header.stripes else Mesh(self)
            self._start_stream(header.key, header.number, way)
        self._add_segment(news, sender)

    def _may_follow(self, key: bytes) -> bool:
        if self.secret or key in self._past_keys:
            return False
        if self.config.key:
            return key == bytes.fromhex(self.config.key)
        last = self.buffer.get(self.buffer.newest)
        if last is None or not last.header.size:
            return True
        return self.ctx.now() > last.announced_s + m.BACKLOG * last.header.duration_s

    def _start_stream(self, key: bytes, number: int, way: Mesh | Trees) -> None:
        self._past_keys.append(self.key)
        self.key = key
        self.strategy = way
        self.buffer.clear()
        self.buffer.newest = -1
        self.playback.playhead = number
        self.playback.underrun_s = None
        for peer in self.peers.values():
            peer.pushed.clear()
            peer.pulled.clear()

    def _add_segment(self, news: m.Announce, sender: Address | None) -> Segment:
        segment = Segment(news, self.ctx.now())
        self.buffer.add(segment)
        for peer in self.peers:
            if peer != sender:
                self.send(peer, news)
        return segment

    def _on_chunk(self, peer: Peer, chunk: m.Chunk) -> None:
        segment = self.buffer.get(chunk.number)
        if segment is None or segment.stream_id != chunk.show:
            return
        if not self.buffer.is_valid(chunk):
            self._ban(peer.address, chunk.number)
        elif not segment.mask >> chunk.index & 1:
            peer.received_s = self.ctx.now()
            segment.put(chunk.index, chunk.data)
            if segment.mask == m.FULL_MASK:
                self.playback.advance()
            self.strategy.on_chunk(peer, segment, chunk.index)

    def _ban(self, sender: Address, number: int) -> None:
        self.ctx.emit(ChunkRefused(sender, number))
        self.banned.put(sender, None)
        self.node.repair.on_failure(sender)
        self.node.healing.rejoiner.forget(sender)

    def _on_round(self) -> None:
        self.stop()
        self._timer = as_maintenance(
            self.ctx.after(self.config.round_s, self._on_round)
        )
        self._drop_silent()
        self.playback.advance()
        request_late_chunks(self)
        self.strategy.on_round()
        self._send_maps()

    def _drop_silent(self) -> None:
        for peer in list(self._last_seen_s):
            silent_s = self.silent_s(peer)
            if silent_s > EVICTION_FACTOR * self.config.patience_s:
                self.node.repair.on_failure(peer)
            elif silent_s > self.config.patience_s and peer in self.peers:
                self._silent[peer] = self.peers.pop(peer).map

    def _buffer_map(self) -> m.BufferMap:
        first = self.buffer.window.start
        return m.BufferMap(first, self.buffer.masks(), self.playback.playhead)

    def _send_maps(self) -> None:
        """Send each neighbor our buffer map if it changed, or as a keepalive."""
        own = self._buffer_map()
        now_s = self.ctx.now()
        for peer in self._last_seen_s:
            shown = self.strategy.map_for(peer, own)
            state = shown.branches or shown
            last, at_s = self._sent_maps.get(peer, (0, 0))
            if state != last or now_s > at_s + self.config.patience_s / 3:
                self._sent_maps[peer] = state, now_s
                self.send(peer, shown)


class Stream(HyParView):
    """A node of a live stream: a viewer, or the source once it publishes."""

    codec = m.CODEC
    Config = StreamConfig
    Spreading = Relay

    config: StreamConfig
    spreading: Relay

    def _dispatch(self, sender: Address, message: Any) -> None:
        # Refuse membership messages too, or a banned peer regains a neighbor slot.
        if sender in self.spreading.banned:
            self.repair.on_failure(sender)
            raise core.RemoteProtocolError("peer sent invalid data earlier")
        super()._dispatch(sender, message)

    def go_live(self, secret: bytes) -> str:
        """Become a source that signs with 32 secret bytes; return its public key."""
        self.spreading.go_live(secret)
        return self.spreading.key.hex()

    def publish(self, data: bytes, duration_s: float = 1.0) -> int:
        """Publish a segment and return its number; empty bytes end the stream."""
        self.spreading.publish(data, duration_s)
        return self.spreading.buffer.newest

    def film(self, seconds: float = 60, rate: int = 16_000) -> None:
        """Publish a test stream: a segment of `rate` random bytes each second."""
        if not 0 <= rate <= m.MAX_SEGMENT_BYTES:
            reason = f"rate must be from 0 to {m.MAX_SEGMENT_BYTES:,} bytes, not {rate}"
            raise LocalProtocolError(reason)
        self.publish(self.ctx.rng.randbytes(rate if seconds > 0 else 0))
        if seconds > 0:
            self.ctx.after(1.0, partial(self.film, seconds - 1, rate))

    def neighbors(self) -> Iterator[Edge]:
        """Yield the neighbors; those recently sent a chunk have kind ``feeds``."""
        lately_s = self.ctx.now() - self.config.patience_s
        for address in self.views.active:
            peer = self.spreading.peers.get(address)
            if peer and peer.sent_s > lately_s:
                yield Edge("feeds", core.Contact(0, address))
            elif not peer or peer.received_s <= lately_s:  # else the edge is the peer's
                yield Edge("active", core.Contact(0, address))

    def inspect(self) -> dict[str, Any]:
        """Return the overlay's peer views, the bytes sent and the playback state."""
        relay = self.spreading
        playback = self.spreading.playback
        role = "stalled" if playback.is_stalled else "viewer"
        bars = {"buffer": playback.buffer_s, "delay": playback.delay_s}
        return super().inspect() | {
            "role": "source" if relay.secret else role,
            "bars": {name: round(seconds, 1) for name, seconds in bars.items()},
            "needed": playback.playhead,
            "stalls": playback.stalls,
            "sent_bytes": relay.uplink.sent_bytes,
        }
