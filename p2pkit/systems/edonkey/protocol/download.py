"""One download: it queues at every source, and fetches a different part from each.

A part comes from one source at a time and is hashed as it arrives. So no part is held
in memory, and a corrupt part usually identifies the source that sent it.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, Literal

from p2pkit import core
from p2pkit.core import Address, Event, Operation, PeerUnreachable, RemoteProtocolError
from p2pkit.core.causes import current_cause, working_for
from p2pkit.systems.edonkey.protocol import messages as m
from p2pkit.systems.edonkey.protocol.connections import (
    Connection,
    Connections,
    identity,
)
from p2pkit.systems.edonkey.protocol.files import File, md4, root_hash

MAX_SOURCES = 200
MAX_CORRUPT_PARTS = 3  # per source, after which it is no longer used

REASK_S = 600.0
"""Interval between slot requests; aMule bans peers that ask more often than 590 s."""


class PartVerified(Event, frozen=True):
    """A part matches its hash; `source` is None if it was in the store already."""

    name: str
    part: int
    size_bytes: int
    source: Address | None


class PartCorrupt(Event, frozen=True):
    """A part does not match its hash, and will be fetched again."""

    name: str
    part: int
    source: Address


class Queued(Event, frozen=True):
    """No source is sending, and the download waits in their upload queues."""

    name: str
    sources: int


@dataclass(eq=False)
class Source:
    """A peer that reportedly has the file.

    Its state is ``asked`` while we await its part list, ``idle`` while it has no part
    we need, ``queued`` while we wait for a slot, and ``sending`` once we have one.
    """

    endpoint: m.Endpoint
    peer: Connection | None = None
    state: Literal["unconnected", "asked", "idle", "queued", "sending"] = "unconnected"
    due_s: float = 0.0  # of the next retry, or the timeout of its state
    has: int = 0  # a bit for each part
    has_slot: bool = False
    part: int | None = None  # the part that it is sending
    requested: tuple[tuple[int, int], ...] = ()
    attempts: int = 0  # connection attempts since it last sent data
    corrupt: list[int] = field(default_factory=list)  # bad parts that it alone sent


@dataclass
class PartialPart:
    """A partly downloaded part, received up to `offset`."""

    offset: int
    digest: Any = field(default_factory=md4)
    senders: set[m.Endpoint] = field(default_factory=set)


class Download:
    """The download of one file; `operation` ends when every part is verified."""

    def __init__(self, file: File, connections: Connections) -> None:
        self.file = file
        self.connections = connections
        self.session = connections.session
        self.ctx = connections.ctx
        self.config = self.session.config
        self.hash = file.link.hash
        self.name = file.link.name
        self.operation: Operation[None] = Operation("download", began_s=self.ctx.now())
        self.sources: dict[m.Endpoint, Source] = {}
        self.partials: dict[int, PartialPart] = {}
        self.received_bytes = 0
        # Downloads share connections and a timer, so each says what it sends for.
        self._cause = current_cause(self.ctx)
        self._last_data_s = self._queued_s = self.ctx.now()
        self._reported_s: float | None = None  # `_last_data_s` at the last `Queued`
        self.ask_server()
        if file.parts == 1:
            self._set_hashes([self.hash])

    def ask_server(self, pause_s: float = 0.0) -> None:
        """Ask for sources now, and again at growing intervals."""
        self._pause_s = min(pause_s or self.config.retry_s, self.config.sources_s)
        self._next_query_s = self.ctx.now() + self._pause_s
        with working_for(self.ctx, self._cause):
            self.session.send(m.GetSources(self.hash, self.file.link.size_bytes))

    def add_sources(self, endpoints: Iterable[m.Endpoint]) -> None:
        sources = self.sources.values()
        for endpoint in map(identity, endpoints):
            if len(sources) >= MAX_SOURCES:
                dead = (x for x in sources if x.attempts > 2 and not x.peer)
                if evicted := next(dead, None):
                    del self.sources[evicted.endpoint]
            if endpoint.id and len(self.sources) < MAX_SOURCES:
                self.sources.setdefault(endpoint, Source(endpoint))

    def source_for(self, peer: Connection) -> Source | None:
        source = self.sources.get(peer.endpoint)
        return source if source and source.peer is peer else None

    def attach(self, peer: Connection) -> bool:
        """Assign a connection to its unconnected source; return True on success."""
        source = self.sources.get(peer.endpoint)
        if not source or source.peer or len(source.corrupt) >= MAX_CORRUPT_PARTS:
            return False
        source.peer = peer
        self._set_state(source, "asked", self.config.timeout_s)
        self._send(source, m.FileRequest(self.hash))
        self._send(source, m.StatusRequest(self.hash))
        return True

    def detach(self, source: Source, *, forget: bool = False) -> None:
        """Stop using a source's connection; it is retried later unless forgotten."""
        if source.state == "sending" or source.has_slot or forget:
            self._release(source)
        was_queued = source.state == "queued"
        source.peer = None
        source.part = None
        source.has_slot = False
        # A source that closes an idle connection keeps our place and calls back.
        calls_back = was_queued and source.attempts > 2
        pause_s = REASK_S if calls_back else self._backoff(source)
        self._set_state(source, "queued" if was_queued else "unconnected", pause_s)
        if forget:
            del self.sources[source.endpoint]
        self._wake_idle()

    def _backoff(self, source: Source) -> float:
        return min(self.config.retry_s * 2.0 ** min(source.attempts, 16), REASK_S)

    def receive(self, source: Source, message: Any) -> None:
        assert source.peer is not None
        match message:
            case m.SlotGiven():
                source.has_slot = True
                if source.state in ("queued", "idle"):
                    self._advance(source)
            case m.SlotTaken() if source.has_slot:
                source.has_slot = False
                source.part = None
                if source.state == "sending":
                    self._set_state(source, "queued", REASK_S)
                    self._wake_idle()
            case m.SlotTaken() | m.FileName():
                pass
            case _ if message.hash != self.hash:
                pass  # a late reply about the previous file on this connection
            case m.NoFile():
                self.detach(source, forget=True)
            case m.FileStatus():
                if message.parts not in (0, self.file.parts):
                    raise RemoteProtocolError("wrong number of parts")
                bits = int.from_bytes(message.bits, "little") if message.parts else -1
                source.has = bits & self.file.all_parts
                if not self.file.hashes:
                    self._send(source, m.HashSetRequest(self.hash))
                elif source.state in ("asked", "idle"):
                    self._advance(source)
            case m.HashSet() if source.state == "asked":
                hashes = message.hashes
                if len(hashes) != self.file.parts or root_hash(hashes) != self.hash:
                    raise RemoteProtocolError("wrong part hashes")
                if not self.file.hashes:
                    self._set_hashes(hashes)
                self._advance(source)
            case m.SendingPart():
                self._on_data(source, message)

    def _set_hashes(self, hashes: Any) -> None:
        """Store the verified part hashes, and check the parts already in the store."""
        self.file.hashes = hashes
        for part, expected in enumerate(hashes):
            if self.file.hash_of(part) == expected:
                self._on_verified(part, None)
        self._last_data_s = self._queued_s = self.ctx.now()

    def _pick_part(self, source: Source) -> int | None:
        """Pick an unassigned file part: a partly received one, else the rarest."""
        others = [
            other
            for other in self.sources.values()
            if other.peer and other is not source
        ]
        busy = {other.part for other in others}
        wanted = source.has & ~self.file.have
        choices = []
        for part in range(wanted.bit_length()):
            if wanted >> part & 1 and part not in busy and self.file.span(part):
                holders = [other for other in others if other.has >> part & 1]
                spoiled = source.corrupt.count(part)
                if not any(holder.corrupt.count(part) < spoiled for holder in holders):
                    is_new = part not in self.partials
                    draw = self.ctx.rng.random()
                    choices.append(((spoiled, is_new, len(holders), draw), part))
        return min(choices)[1] if choices else None

    def _advance(self, source: Source) -> None:
        """Request the next part or an upload slot from a source, or mark it idle."""
        if self.operation.done:
            return
        if (part := self._pick_part(source)) is None:
            self._release(source)
            self._set_state(source, "idle", self.config.retry_s)
        elif source.has_slot:
            source.part = part
            source.requested = ()
            self.partials.setdefault(part, PartialPart(self.file.span(part).start))
            self._request(source, part)
        else:
            self._set_state(source, "queued", REASK_S)
            self._send(source, m.SlotRequest(self.hash))

    def _request(self, source: Source, part: int) -> None:
        """Keep up to three blocks of the part requested."""
        self._set_state(source, "sending", self.config.timeout_s)
        offset = self.partials[part].offset
        stop = self.file.span(part).stop
        ranges = [span for span in source.requested if span[1] > offset]
        start = ranges[-1][1] if ranges else offset
        still_open = len(ranges)
        if starts := range(start, stop, m.BLOCK_BYTES)[: 3 - still_open]:
            ranges += [(begin, min(begin + m.BLOCK_BYTES, stop)) for begin in starts]
            source.requested = tuple(ranges)
            self._send(source, m.RequestParts(self.hash, source.requested))

    def _on_data(self, source: Source, packet: m.SendingPart) -> None:
        if packet.end - packet.start != len(packet.data):
            raise RemoteProtocolError("wrong data length")
        if (part := source.part) is None:
            return  # sent before our SlotRelease arrived
        partial = self.partials[part]
        stop = self.file.span(part).stop
        if not packet.start <= partial.offset < packet.end <= stop:
            return
        data = packet.data[partial.offset - packet.start :]
        self.file.store.write(partial.offset, data)
        partial.digest.update(data)
        partial.offset = packet.end
        partial.senders.add(source.endpoint)
        self.received_bytes += len(data)
        source.attempts = 0
        self._last_data_s = self.ctx.now()
        if partial.offset < stop:
            self._request(source, part)
            return
        del self.partials[part]
        source.part = None
        assert source.peer is not None
        address = source.peer.stream[0], source.peer.port
        if partial.digest.digest() == self.file.hashes[part]:
            self._on_verified(part, address)
            self._advance(source)
            return
        self.ctx.emit(PartCorrupt(self.name, part, address))
        if len(partial.senders) == 1:
            source.corrupt.append(part)
        self._release(source)  # within one slot, an uploader sends no range twice
        self._set_state(source, "idle", self.config.retry_s)
        if len(source.corrupt) >= MAX_CORRUPT_PARTS:
            self.detach(source)
        self._wake_idle()

    def _on_verified(self, part: int, sender: Address | None) -> None:
        is_first = not self.file.have
        self.file.have |= 1 << part
        self.ctx.emit(PartVerified(self.name, part, len(self.file.span(part)), sender))
        if is_first:
            self.session.offer([self.file])
        if self.file.is_complete:
            self.end()

    def end(self, error: core.P2PError | None = None) -> None:
        """Leave every source's upload queue, and finish or fail the download."""
        for source in self.sources.values():
            self._release(source)
        self.sources.clear()
        if error:
            self.operation.fail(error)
        self.operation.finish(None)

    def tick(self) -> None:
        """Retry and time out sources; fail if the download has stalled too long."""
        now_s = self.ctx.now()
        if now_s >= self._next_query_s:
            self.ask_server(2 * self._pause_s)
        for source in list(self.sources.values()):
            if now_s >= source.due_s and len(source.corrupt) < MAX_CORRUPT_PARTS:
                with working_for(self.ctx, self._cause):
                    self._on_due(source)
        states = [source.state for source in self.sources.values()]
        is_sending = "sending" in states
        idle_s = now_s - self._last_data_s
        if "queued" in states:
            self._queued_s = now_s
            is_waiting = not is_sending and idle_s > self.config.retry_s
            if is_waiting and self._reported_s != self._last_data_s:
                self._reported_s = self._last_data_s
                self.ctx.emit(Queued(self.name, states.count("queued")))
        waited_s = now_s - max(self._last_data_s, self._queued_s)
        is_stuck = waited_s > self.config.give_up_s and not is_sending
        if is_stuck or idle_s > self.config.queue_s:
            reason = f"cannot download {self.name!r}: {self._why_failed()}"
            self.end(PeerUnreachable(reason))

    def _on_due(self, source: Source) -> None:
        if source.peer is None:
            if not any(
                connection.endpoint == source.endpoint
                for connection in self.connections
            ):
                self._set_state(source, "unconnected", self._backoff(source))
                source.attempts += 1
                self.connections.reach(source.endpoint)
            else:  # the connection is busy with another of our downloads
                self._queued_s = self.ctx.now()
        elif source.state == "idle":
            source.due_s = self.ctx.now() + self.config.retry_s
            self._send(source, m.StatusRequest(self.hash))
        elif source.state == "queued":
            self._advance(source)
        else:
            self.ctx.close(source.peer.stream)
            self.detach(source)

    def _why_failed(self) -> str:
        sources = self.sources.values()
        if any(source.corrupt for source in sources):
            return "its sources send data that does not match the link; find another"
        if any(source.state == "queued" for source in sources):
            return f"no upload slot within {self.config.queue_s:g} s; try again later"
        if not sources and not self.session.id:
            return "no source is known, and this peer is not logged in to a server"
        if not sources:
            return (
                "the server knows no source that has it; check the link, or try later"
            )
        if self.session.endpoint.is_low and all(x.endpoint.is_low for x in sources):
            return (
                "its sources have low ids, and a callback needs a high id at this peer"
            )
        return (
            f"none of its {len(sources)} sources sends the missing parts; check the "
            "link's size, or try again later"
        )

    def _wake_idle(self) -> None:
        for source in self.sources.values():
            if source.state == "idle" and self._pick_part(source) is not None:
                self._advance(source)

    def _release(self, source: Source) -> None:
        if source.has_slot or source.state == "queued":
            self._send(source, m.SlotRelease())
        source.has_slot = False
        source.part = None

    def _set_state(self, source: Source, state: Any, timeout_s: float) -> None:
        source.state = state
        source.due_s = self.ctx.now() + timeout_s

    def _send(self, source: Source, message: Any) -> None:
        if source.peer is not None:
            with working_for(self.ctx, self._cause):
                self.ctx.send(source.peer.stream, message)
