"""The upload queue: a free slot goes to the highest score, waiting time times credit.

Every peer is served in the end, because waiting alone raises its score. A peer that has
uploaded to us, for any file and at any time, advances up to ten times as fast.
"""

from collections import deque
from dataclasses import dataclass, field
from functools import partial
from math import inf, sqrt
from typing import Any

from p2pkit.core import Event, P2PError, Recent, RemoteProtocolError
from p2pkit.core.causes import as_queue_worker, current_cause, working_for
from p2pkit.systems.edonkey.protocol import messages as m
from p2pkit.systems.edonkey.protocol.connections import Connection, Connections
from p2pkit.systems.edonkey.protocol.files import File

PACKET_BYTES = 10_240
MAX_QUEUE = 2_000
MAX_CREDITS = 10_000
MAX_PENDING_RANGES = 12


class ShareFailed(Event, frozen=True):
    """A file could not be read, and is not shared any more."""

    name: str
    reason: str


def credit(received: float, sent: float) -> float:
    """Return eMule's queue score multiplier (1 to 10) for the megabytes exchanged."""
    if received < 1:
        return 1.0
    ratio = 2 * received / sent if sent else inf
    return max(1.0, min(ratio, sqrt(received + 2), 10.0))


@dataclass
class Account:
    """Bytes exchanged with one peer."""

    received: int = 0
    sent: int = 0


@dataclass
class QueuedPeer:
    """A peer in the queue or in a slot; it keeps its position if it disconnects."""

    peer: Connection
    since_s: float
    active_s: float  # of its last request, or of the last data for it
    cause: int  # of its last request: what we send it counts for that call
    is_connected: bool = True
    sent_bytes: int = 0  # in this slot
    requested: tuple[Any, ...] = ()  # the ranges of its last request
    pending: deque[tuple[File, int, int]] = field(default_factory=deque)


class Uploads:
    """Answers requests for files, and shares the upload slots among the peers."""

    def __init__(self, files: dict[bytes, File], connections: Connections) -> None:
        self.ctx = connections.ctx
        self.config = connections.session.config
        self.files = files
        self.connections = connections
        self.queue: dict[bytes, QueuedPeer] = {}  # this and the next two: by user hash
        self.slots: dict[bytes, QueuedPeer] = {}
        self.accounts: Recent[bytes, Account] = Recent(MAX_CREDITS)
        self._is_throttled = False

    def account(self, user: bytes) -> Account:
        if user not in self.accounts:
            self.accounts.put(user, Account())
        return self.accounts[user]

    def credit_of(self, user: bytes) -> float:
        account = self.accounts.get(user)
        unit = self.config.credit_bytes
        if account is None or not self.config.credits:
            return 1.0
        return credit(account.received / unit, account.sent / unit)

    def score(self, waiter: QueuedPeer) -> float:
        return (self.ctx.now() - waiter.since_s) * self.credit_of(waiter.peer.user)

    def _fill_slots(self) -> None:
        while len(self.slots) < self.config.slots:
            if not (ready := self._reachable_peers()):
                return
            best = max(ready, key=self.score)
            self.slots[best.peer.user] = self.queue.pop(best.peer.user)
            best.active_s = self.ctx.now()
            with working_for(self.ctx, best.cause):
                if best.is_connected:
                    self.ctx.send(best.peer.stream, m.SlotGiven())
                else:
                    self.connections.reach(best.peer.endpoint)

    def _reachable_peers(self) -> list[QueuedPeer]:
        """Return the queued peers, except disconnected low-id (firewalled) ones."""
        waiters = self.queue.values()
        return [x for x in waiters if x.is_connected or not x.peer.endpoint.is_low]

    def receive(self, peer: Connection, message: Any) -> None:
        if isinstance(message, m.SlotRelease):
            for place in (self.queue, self.slots):
                if peer.user in place and place[peer.user].peer is peer:
                    del place[peer.user]
            self._fill_slots()
            return
        file = self.files.get(message.hash)
        reply = partial(self.ctx.send, peer.stream)
        if file is None or not file.have:
            reply(m.NoFile(message.hash))
        elif isinstance(message, m.FileRequest):
            reply(m.FileName(message.hash, file.link.name))
        elif isinstance(message, m.StatusRequest):
            parts = 0 if file.is_complete else file.parts
            bits = file.have.to_bytes((parts + 7) // 8, "little") if parts else b""
            reply(m.FileStatus(message.hash, parts, bits))
        elif isinstance(message, m.HashSetRequest):
            reply(m.HashSet(message.hash, tuple(file.hashes)))
        elif isinstance(message, m.SlotRequest):
            self._enqueue(peer)
        else:
            self._on_request(peer, file, message.ranges)

    def _enqueue(self, peer: Connection) -> None:
        now_s = self.ctx.now()
        cause = current_cause(self.ctx)
        if slot := self.slots.get(peer.user):
            slot.peer = peer
            slot.cause = cause
            slot.is_connected = True
            slot.requested = ()
            slot.pending.clear()
            self.ctx.send(peer.stream, m.SlotGiven())
            return
        if peer.user not in self.queue and len(self.queue) >= MAX_QUEUE:
            raise RemoteProtocolError("queue full")
        waiter = self.queue.setdefault(peer.user, QueuedPeer(peer, now_s, now_s, cause))
        waiter.peer = peer
        waiter.cause = cause
        waiter.is_connected = True
        waiter.active_s = now_s
        self._fill_slots()

    def _on_request(self, peer: Connection, file: File, ranges: Any) -> None:
        slot = self.slots.get(peer.user)
        if slot is None or slot.peer is not peer:
            return  # it was sent before our SlotTaken arrived
        if not all(b - a <= m.BLOCK_BYTES and file.has_range(a, b) for a, b in ranges):
            raise RemoteProtocolError("invalid range")
        wanted = tuple(dict.fromkeys((file.link.hash, a, b) for a, b in ranges))
        new = [
            (file, *request[1:]) for request in wanted if request not in slot.requested
        ]
        if len(slot.pending) + len(new) > MAX_PENDING_RANGES:
            raise RemoteProtocolError("too many ranges")
        slot.cause = current_cause(self.ctx)
        slot.requested = wanted
        slot.pending.extend(new)
        self._send_data()

    def _send_data(self) -> None:
        """Send packets to the slots round-robin, at the configured rate."""
        while not self._is_throttled:
            slot = next((slot for slot in self.slots.values() if slot.pending), None)
            if slot is None:
                return
            with working_for(self.ctx, slot.cause):
                sent_bytes = self._send_packet(slot)
            user = slot.peer.user
            self.slots[user] = self.slots.pop(user)
            if slot.sent_bytes >= self.config.part_bytes and self._reachable_peers():
                self._requeue(slot)
            if self.config.max_upload:
                self._is_throttled = True
                pause_s = sent_bytes / self.config.max_upload
                as_queue_worker(self.ctx.after(pause_s, self._resume), self._causes)

    def _causes(self) -> list[int]:
        return [slot.cause for slot in self.slots.values() if slot.pending]

    def _resume(self) -> None:
        self._is_throttled = False
        self._send_data()

    def _send_packet(self, slot: QueuedPeer) -> int:
        file, start, end = slot.pending.popleft()
        stop = min(end, start + PACKET_BYTES)
        try:
            data = file.store.read(start, stop - start)
        except P2PError as error:
            self.files.pop(file.link.hash, None)
            slot.pending.clear()
            self.ctx.emit(ShareFailed(file.link.name, str(error)))
            self.ctx.send(slot.peer.stream, m.NoFile(file.link.hash))
            return 0
        if stop < end:
            slot.pending.appendleft((file, stop, end))
        packet = m.SendingPart(file.link.hash, start, stop, data)
        self.ctx.send(slot.peer.stream, packet)
        slot.sent_bytes += len(data)
        slot.active_s = self.ctx.now()
        self.account(slot.peer.user).sent += len(data)
        return len(data)

    def _requeue(self, slot: QueuedPeer) -> None:
        peer = slot.peer
        now_s = self.ctx.now()
        del self.slots[peer.user]
        with working_for(self.ctx, slot.cause):
            self.ctx.send(peer.stream, m.SlotTaken())
        self._fill_slots()
        self.queue[peer.user] = QueuedPeer(peer, now_s, now_s, slot.cause)

    def on_hello(self, peer: Connection) -> None:
        waiter = self.slots.get(peer.user) or self.queue.get(peer.user)
        if waiter and not waiter.is_connected:
            waiter.peer = peer
            waiter.is_connected = True
            if peer.user in self.slots:
                with working_for(self.ctx, waiter.cause):
                    self.ctx.send(peer.stream, m.SlotGiven())
            self._fill_slots()

    def on_closed(self, peer: Connection) -> None:
        if (waiter := self.queue.get(peer.user)) and waiter.peer is peer:
            waiter.is_connected = False
        for user, slot in list(self.slots.items()):
            is_at_address = slot.peer.endpoint.address == peer.stream
            if slot.peer is peer or (is_at_address and not slot.is_connected):
                del self.slots[user]
        self._fill_slots()

    def tick(self) -> None:
        now_s = self.ctx.now()
        for user, slot in list(self.slots.items()):
            if not slot.pending and now_s - slot.active_s > self.config.timeout_s:
                del self.slots[user]
                if slot.is_connected:
                    self.ctx.close(slot.peer.stream)
        for user, waiter in list(self.queue.items()):
            if now_s - waiter.active_s > self.config.queue_s:
                del self.queue[user]
        self._fill_slots()
