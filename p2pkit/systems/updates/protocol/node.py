"""A node that shares, fetches and re-serves packages, on a HyParView overlay.

Releases and the addresses of sharers are flooded. Catalogs are fetched directly from
sharers, so no peer can vote for another. Blocks come from neighbors and sharers.
"""

import re
from collections.abc import Callable, Iterable
from functools import partial
from hashlib import sha256
from math import inf
from typing import Any

import msgspec
from msgspec.msgpack import decode, encode

from p2pkit import core
from p2pkit.core import Address, LocalProtocolError, Operation, Recent, Timer, brief
from p2pkit.core.libraries import public_key
from p2pkit.protocols.hyparview import HyParView
from p2pkit.systems.piece_map import piece_bar
from p2pkit.systems.updates.protocol import messages as m
from p2pkit.systems.updates.protocol.fetching import MAX_IDLE_ROUNDS, Download
from p2pkit.systems.updates.protocol.messages import Entry, UpdatesConfig
from p2pkit.systems.updates.protocol.trust import Released, Trust, signed

EXPIRY_SHUFFLES = 12
"""Shuffle periods without an announcement after which a sharer is forgotten."""

MAX_DOWNLOADS = 4
"""Maximum files of a release that a follower fetches concurrently."""

FORMAT_VERSION = 1
"""Version of the format that `Updates.save` writes."""


class BlockStore:
    """An in-memory block store; ``systems/updates/service.py`` has one on disk."""

    def __init__(self) -> None:
        self._blocks: dict[bytes, dict[int, bytes]] = {}

    def read(self, entry: Entry, index: int) -> bytes:
        return self._blocks.get(entry.id, {}).get(index, b"")

    def write(self, entry: Entry, index: int, data: bytes) -> None:
        self._blocks.setdefault(entry.id, {})[index] = data

    def remove(self, entry: Entry) -> None:
        self._blocks.pop(entry.id, None)


class Directory:
    """The known sharers and their catalogs."""

    def __init__(self, depot: Repository) -> None:
        self.repo = depot
        self.ctx = depot.ctx
        self.config = depot.config
        self.shared: tuple[Entry, ...] = ()
        self.seen_s: dict[Address, float] = {}
        self.catalogs = Recent[Address, m.Catalog](2 * m.MAX_SHARERS)
        self.absent: set[Address] = set()  # sharers that did not answer last time
        self._awaited: set[Address] = set()
        self._refresh: Operation[list[str]] | None = None

    def send_sharers(self, peers: Iterable[Address]) -> None:
        """Expire old sharers, and send the remaining ones to `peers`."""
        now_s = self.ctx.now()
        ttl_s = EXPIRY_SHUFFLES * self.config.shuffle_s
        self.seen_s = {
            sharer: at_s for sharer, at_s in self.seen_s.items() if now_s - at_s < ttl_s
        }
        self.absent &= self.seen_s.keys()
        ages = tuple((sharer, now_s - at_s) for sharer, at_s in self.seen_s.items())
        if ages or self.shared:
            for peer in peers:
                self.repo.send(peer, m.Sharers(ages, bool(self.shared)))

    def on_sharers(self, peer: Address, message: m.Sharers) -> None:
        known = len(self.seen_s)
        ttl_s = EXPIRY_SHUFFLES * self.config.shuffle_s
        for sharer, age_s in (*message.ages, *[(peer, 0.0)] * message.me_too):
            # Ignore stale entries for unknown sharers, or they would circulate again.
            may_enter = len(self.seen_s) < m.MAX_SHARERS and age_s < ttl_s / 2
            if sharer != self.ctx.me.address and (sharer in self.seen_s or may_enter):
                if self._refresh and sharer not in self.seen_s:
                    self._request_catalog(sharer)
                at_s = self.ctx.now() - age_s
                self.seen_s[sharer] = max(at_s, self.seen_s.get(sharer, -inf))
        if len(self.seen_s) > known:
            self.send_sharers(
                neighbor for neighbor in self.repo.node.views.active if neighbor != peer
            )

    def refresh(self) -> Operation[list[str]]:
        """Fetch peers' catalogs, then resolve each file name by majority vote."""
        if self._refresh is not None:
            return self._refresh
        operation = self._refresh = Operation[list[str]]("refresh")
        for peer in self.repo.known_peers():
            self._request_catalog(peer)
        timer = self.ctx.after(self.config.patience_s, self._count_votes)
        operation.then(lambda _: timer.cancel())
        self._mark_done(self.ctx.me.address)
        return operation

    def on_get_catalog(self, peer: Address, known: bytes) -> None:
        release = self.repo.trust.release
        tag = sha256(encode((self.shared, release))).digest()
        self.send_sharers([peer])  # before the reply, which may end the peer's refresh
        news = () if tag == known else (self.shared, release)
        self.repo.send(peer, m.Catalog(tag, *news))

    def on_catalog(self, peer: Address, catalog: m.Catalog) -> None:
        if peer in self._awaited:
            self.absent.discard(peer)
            if catalog.entries is not None:
                self.catalogs.put(peer, catalog)
            try:
                if catalog.release:
                    self.repo.on_release(peer, catalog.release)
            finally:
                self._mark_done(peer)

    def on_lost(self, peer: Address) -> None:
        if peer in self._awaited:
            self.absent.add(peer)
            self._mark_done(peer)

    def _request_catalog(self, peer: Address) -> None:
        if peer not in self._awaited:
            self._awaited.add(peer)
            known = self.catalogs.get(peer)
            self.repo.send(peer, m.GetCatalog(known.tag if known else b""))

    def _mark_done(self, peer: Address) -> None:
        self._awaited.discard(peer)
        if not self._awaited:
            self._count_votes()

    def _count_votes(self) -> None:
        operation, self._refresh = self._refresh, None
        self.absent |= self._awaited
        self._awaited.clear()
        me = self.ctx.me.address
        trust = self.repo.trust
        listed = {
            peer: catalog.entries or () for peer, catalog in self.catalogs.items()
        }
        trust.count_votes(listed | {me: self.shared}, {me, *self.seen_s} - self.absent)
        if operation is not None:
            operation.finish(sorted(trust.files))


class Repository:
    """The files that one node stores, downloads and serves."""

    def __init__(self, node: Updates) -> None:
        self.node = node
        self.ctx = node.ctx
        self.config = node.config
        self.send: Callable[[Address, Any], None] = node.links.send
        self.trust = Trust(self.ctx, bytes.fromhex(self.config.key))
        self.directory = Directory(self)
        self.store = BlockStore()
        self.stored: dict[bytes, tuple[Entry, set[int]]] = {}  # blocks, by file
        self.downloads: dict[bytes, Download] = {}
        self.on_version: Callable[[], None] = lambda: None
        self._interested = Recent[bytes, dict[Address, None]](1024)  # interested peers
        self._timer: Timer | None = None

    def known_peers(self) -> list[Address]:
        return list(self.node.views.active | dict.fromkeys(self.directory.seen_s))

    def held(self, file: bytes) -> set[int]:
        return self.stored[file][1] if file in self.stored else set()

    def has(self, entry: Entry) -> bool:
        return entry.id in self.stored and len(self.held(entry.id)) == len(entry.blocks)

    def offer(self, entries: tuple[Entry, ...]) -> None:
        """Share these files from the store, replacing those shared before."""
        if len(encode(entries)) > m.MAX_CATALOG_BYTES:
            reason = f"{len(entries)} files are too many to list in 1 MiB: share fewer"
            raise LocalProtocolError(reason)
        for entry in self.directory.shared:
            self.stored.pop(entry.id, None)
        for entry in entries:
            self.stored[entry.id] = entry, set(range(len(entry.blocks)))
            if entry.id in self.downloads:
                self.downloads[entry.id].operation.finish(entry.size)
        self.directory.shared = entries
        self.directory.send_sharers(self.node.views.active)

    def fetch(self, entry: Entry, peers: list[Address]) -> Operation[int]:
        if self.has(entry):
            operation = Operation[int]("fetch")
            operation.finish(entry.size)
            return operation
        if entry.id not in self.downloads:
            self.stored.setdefault(entry.id, (entry, set()))
            download = self.downloads[entry.id] = Download(self, entry)
            download.operation.then(partial(self._on_end, entry))
            self._evict()
            download.send_wants(peers)
            if self._timer is None:
                self._timer = self.ctx.after(self.config.patience_s, self._on_round)
        return self.downloads[entry.id].operation

    def store_block(self, entry: Entry, block: m.Block) -> None:
        """Store a block, and announce it to the interested peers."""
        self.store.write(entry, block.index, block.data)
        self.stored[entry.id][1].add(block.index)
        offers = self.downloads[entry.id].offers
        for peer in self._interested.get(entry.id, ()):
            if peer in self.node.links and block.index not in offers.get(peer, ()):
                self.send(peer, m.Holds(entry.id, (block.index,)))

    def follow(self) -> None:
        """Fetch the release's missing files, from neighbors at first."""
        if self.config.follow and self.trust.release:
            missing = [x for x in self.trust.release.entries if not self.has(x)]
            for entry in missing[:MAX_DOWNLOADS]:
                self.fetch(entry, list(self.node.views.active))

    def receive(self, peer: Address, message: Any) -> None:
        match message:
            case m.Holds(file, blocks) if file in self.downloads:
                self.downloads[file].on_have(peer, blocks)
            case m.Block(file) if file in self.downloads:
                try:
                    self.downloads[file].on_block(peer, message)
                except core.TransportError as error:  # a full disk
                    self.downloads[file].operation.fail(error)
            case m.GetBlock(file, index):
                entry, held = self.stored.get(file, (None, ()))
                data = self.store.read(entry, index) if entry and index in held else b""
                self.send(peer, m.Block(file, index, data))
            case m.Want(file):
                links = self.node.links
                linked = [x for x in self._interested.get(file, ()) if x in links]
                self._interested.put(file, dict.fromkeys([*linked, peer]))
                if blocks_held := self.held(file):
                    self.send(peer, m.Holds(file, tuple(sorted(blocks_held))))
            case m.Release():
                self.on_release(peer, message)
            case m.Sharers():
                self.directory.on_sharers(peer, message)
            case m.GetCatalog(tag):
                self.directory.on_get_catalog(peer, tag)
            case m.Catalog():
                self.directory.on_catalog(peer, message)

    def on_release(self, peer: Address, release: m.Release) -> None:
        if self.trust.take(peer, release):
            self.on_version()
            self.ctx.emit(Released(release.version))
            for other in self.node.views.active:
                if other != peer:
                    self.send(other, release)
            self.follow()

    def on_up(self, peer: Address) -> None:
        self.directory.send_sharers([peer])
        if self.trust.release:
            self.send(peer, self.trust.release)

    def on_down(self, peer: Address) -> None:
        for download in self.downloads.values():
            download.forget(peer)

    def publish(self, _: bytes) -> bytes:
        raise LocalProtocolError("updates are not broadcast: share, then release them")

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _on_end(self, entry: Entry, operation: Operation[int]) -> None:
        del self.downloads[entry.id]
        if operation.error is None:
            self.follow()

    def _on_round(self) -> None:
        for download in list(self.downloads.values()):
            # Followers, of which there may be thousands, ask sharers only at the end.
            spares = self.config.follow and download.idle_rounds < MAX_IDLE_ROUNDS - 1
            peers = list(self.node.views.active) if spares else self.known_peers()
            download.send_wants(peers)
            download.on_round()
        wait_s = self.config.patience_s
        self._timer = self.ctx.after(wait_s, self._on_round) if self.downloads else None

    def _evict(self) -> None:
        followed = self.trust.files.values() if self.config.follow else ()
        pinned = {entry.id for entry in (*self.directory.shared, *followed)}
        cached = [entry for entry, _ in self.stored.values() if entry.id not in pinned]
        over = sum(entry.size for entry in cached) - self.config.cache_bytes
        for entry in cached:
            if over > 0 and entry.id not in self.downloads:
                over -= entry.size
                del self.stored[entry.id]
                self.store.remove(entry)


class Updates(HyParView):
    """One machine of a fleet: it may share files, sign releases, and fetch by name."""

    codec = m.CODEC
    Config = UpdatesConfig
    Spreading = Repository

    config: UpdatesConfig
    spreading: Repository

    def share(self, name: str, data: bytes) -> None:
        """Share a file with all nodes."""
        if not data or not re.match(m.NAME_PATTERN, name):
            reason = f"{brief(name)} needs content, and a name like tool-1.0.tar.gz"
            raise LocalProtocolError(reason)
        depot = self.spreading
        size = m.block_bytes(len(data))
        blocks = [data[start : start + size] for start in range(0, len(data), size)]
        entry = Entry.of(name, blocks)
        before = depot.directory.shared
        depot.offer((*(shared for shared in before if shared.name != name), entry))
        for replaced in (shared for shared in before if shared.name == name):
            depot.store.remove(replaced)
        for index, block in enumerate(blocks):
            depot.store.write(entry, index, block)

    def release(self, secret: bytes) -> int:
        """Sign the shared files as the next release, and return its version."""
        depot = self.spreading
        if len(secret) != 32 or public_key(secret) != depot.trust.key:
            reason = "a release is signed with the 32 secret bytes of the setting `key`"
            raise LocalProtocolError(reason)
        release = signed(depot.trust.version + 1, depot.directory.shared, secret)
        depot.on_release(self.ctx.me.address, release)
        return release.version

    def refresh(self) -> Operation[list[str]]:
        """Refresh the index, as ``apt update`` does; resolves to the file names."""
        return self.spreading.directory.refresh()

    def fetch(self, name: str) -> Operation[int]:
        """Download a file from the index or a release; resolves to its size."""
        return self.spreading.fetch(self.entry(name), self.spreading.known_peers())

    def read(self, name: str) -> bytes | None:
        """Return a file's content; None unless it is complete."""
        depot = self.spreading
        entry = self.spreading.trust.files.get(name)
        if entry is None or not depot.has(entry):
            return None
        return b"".join(depot.store.read(entry, i) for i in range(len(entry.blocks)))

    def entry(self, name: str) -> Entry:
        """Return the trusted entry for a name, or raise `LocalProtocolError`."""
        trust = self.spreading.trust
        if name in trust.files:
            return trust.files[name]
        reason = f"no known peer offers {brief(name)}: refresh lists what is available"
        if name in trust.disputed:
            peers = ", ".join(map(core.format_address, trust.disputed[name]))
            reason = (
                f"{name} is not offered, for {peers} differ on it and no side has more "
                "votes: remove the wrong copy, or set the publisher's key"
            )
        raise LocalProtocolError(reason)

    def receive(self, stream: Address, message: Any) -> None:
        """Handle one message; a sharer also serves peers that are not neighbors."""
        if not isinstance(message, m.MESSAGES):
            super().receive(stream, message)
        elif peer := self.links.sender(stream, message):
            self.spreading.receive(peer, message)

    def look_after(self) -> None:
        """Run periodic maintenance."""
        linked = list(self.links)
        super().look_after()
        for closed in (peer for peer in linked if peer not in self.links):
            self.spreading.on_down(closed)
        self.spreading.directory.send_sharers(self.views.active)
        self.spreading.follow()

    def inspect(self) -> dict[str, Any]:
        """Return the peer views, the release version and a map of the blocks held."""
        depot = self.spreading
        pieces = 0
        count = 0
        for entry in depot.trust.files.values():
            pieces |= sum(1 << index for index in depot.held(entry.id)) << count
            count += len(entry.blocks)
        return super().inspect() | {
            "role": "sharer" if depot.directory.shared else "machine",
            "version": depot.trust.version,
            "map": piece_bar(pieces, count) if count else "",
            "pieces": pieces.bit_count(),
            "count": count,
        }

    def save(self) -> bytes:
        """Return the peers and the release, so that a restart allows no rollback."""
        return encode((FORMAT_VERSION, super().save(), self.spreading.trust.release))

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned."""
        kind = tuple[int, bytes, m.Release | None]
        try:
            number, peers, release = decode(saved, type=kind)
        except msgspec.MsgspecError, UnicodeDecodeError:
            number = 0
            peers = b""
            release = None
        trust = self.spreading.trust
        if number != FORMAT_VERSION or (release and not trust.is_signed(release)):
            reason = "the saved release is damaged or of another key: start without it"
            raise LocalProtocolError(reason)
        super().restore(peers)
        if release:
            trust.take(self.ctx.me.address, release)

    def _on_lost(self, peer: Address) -> None:
        super()._on_lost(peer)
        self.spreading.on_down(peer)
        self.spreading.directory.on_lost(peer)
