"""An eDonkey node: a peer or, for the first node of a cluster, the server."""

from collections.abc import Iterator, Sequence
from typing import Any, ClassVar

from p2pkit import core
from p2pkit.core import Address, LocalProtocolError, Operation, P2PError, StreamContext
from p2pkit.core.context import done
from p2pkit.systems.edonkey.protocol import messages as m
from p2pkit.systems.edonkey.protocol.config import EdonkeyConfig
from p2pkit.systems.edonkey.protocol.connections import Connection, Connections
from p2pkit.systems.edonkey.protocol.download import Download
from p2pkit.systems.edonkey.protocol.files import Ed2kLink, File, MemoryStore
from p2pkit.systems.edonkey.protocol.server import Ed2kServer, edge
from p2pkit.systems.edonkey.protocol.session import Hit, Session
from p2pkit.systems.edonkey.protocol.uploads import Uploads
from p2pkit.systems.edonkey.protocol.wire import EdonkeyCodec, EdonkeyFraming

TICK_S = 1.0
MAX_MEMORY_BYTES = 256 << 20

UPLOAD_MESSAGES = (
    m.FileRequest, m.StatusRequest, m.HashSetRequest, m.SlotRequest, m.SlotRelease,
    m.RequestParts,
)  # fmt: skip
DOWNLOAD_MESSAGES = (
    m.FileName, m.NoFile, m.FileStatus, m.HashSet, m.SlotGiven,
    m.SlotTaken, m.SendingPart,
)  # fmt: skip


class Edonkey(core.Protocol):
    """A peer that shares, searches and downloads files; see the setting `role`."""

    codec: ClassVar[EdonkeyCodec] = Ed2kServer.codec
    framing: ClassVar[EdonkeyFraming] = Ed2kServer.framing
    carrier: ClassVar[str] = "stream"
    topology = None
    Config: ClassVar[type[EdonkeyConfig]] = EdonkeyConfig
    ctx: StreamContext
    config: EdonkeyConfig

    def __init__(self, ctx: StreamContext, config: EdonkeyConfig | None = None) -> None:
        super().__init__(ctx, self.Config.of(config))
        m.high_id(ctx.me.address[0])  # refuses IPv6
        self.server: Ed2kServer | None = None
        self.files: dict[bytes, File] = {}
        self.downloads: dict[bytes, Download] = {}
        self.session = Session(ctx, self.config, self.files)
        self.connections = Connections(ctx, self.session)
        self.uploads = Uploads(self.files, self.connections)
        self._timer = ctx.after(TICK_S, self._tick)

    @staticmethod
    def choose_id(rng: core.Rng, address: Address, config: Any) -> int:
        """Derive the id from the address: aMule bans peers whose user hash changes."""
        if address[0] == "0.0.0.0":
            return rng.getrandbits(160)
        return core.Protocol.choose_id(rng, address, config)

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[Any]:
        """Log in to a server via the contacts; without any, become the server."""
        me = self.ctx.me.address
        others = [m.Endpoint.at(x).address for x in contacts if x != me]
        role = self.config.role
        is_alone = not (others or self.session.servers)
        if self.server or role == "server" or (role == "auto" and is_alone):
            self.server = self.server or Ed2kServer(self.ctx, self.config)
            return self.server.bootstrap([])
        return self.session.join(others)

    def share(self, name: str, data: bytes = b"") -> str:
        """Share a file from memory, and return its link."""
        store = MemoryStore(data)
        file = File.from_store(name, len(data), store, self.config.part_bytes)
        self.add_file(file)
        return str(file.link)

    def unshare(self, link: str) -> None:
        """Drop a file or cancel its download; the server lists it until we log out."""
        file_hash = Ed2kLink.parse(link).hash
        self.files.pop(file_hash, None)
        if download := self.downloads.get(file_hash):
            download.end(P2PError(f"the download of {download.name!r} was canceled"))

    def search(self, text: str) -> Operation[list[Hit]]:
        """Ask the server for the files whose names contain all of these words."""
        self._require_peer()
        return self.session.search(text)

    def download(self, link: str) -> Operation[bytes]:
        """Download a file into memory, and share its parts as they are verified."""
        parsed = Ed2kLink.parse(link)
        if (size := parsed.size_bytes) > MAX_MEMORY_BYTES:
            reason = f"{parsed.name!r} is too large for memory: use p2pkit get"
            raise LocalProtocolError(reason)
        known = self.files.get(parsed.hash)
        if known and known.link.size_bytes != size:
            reason = f"this peer has that hash with another size than {size}"
            raise LocalProtocolError(reason)
        file = known or File(parsed, MemoryStore(), self.config.part_bytes)
        result: Operation[bytes] = Operation("download", began_s=self.ctx.now())

        def on_done(fetched: Operation[None]) -> None:
            if fetched.error:
                result.fail(fetched.error)
            else:
                result.finish(file.store.read(0, size))

        self.add_file(file, parsed.sources).then(on_done)
        return result

    def add_file(self, file: File, sources: Sequence[Address] = ()) -> Operation[None]:
        """Share a `File` in any store; the operation ends when it is complete."""
        self._require_peer()
        key = file.link.hash
        endpoints = [m.Endpoint.at(source) for source in sources]
        if key not in self.files and len(self.files) >= self.config.max_files:
            reason = f"cannot share over {len(self.files)} files: raise max_files"
            raise LocalProtocolError(reason)
        running = self.downloads.get(key)
        if running and running.file is not file and not file.is_complete:
            reason = f"{file.link.name!r} is being downloaded already: wait for that"
            raise LocalProtocolError(reason)
        self.files[key] = file
        if file.is_complete:
            if running:
                running.file.store = file.store
                running.end()
            self.session.offer([file])
            return done("share")
        download = self.downloads[key] = running or Download(file, self.connections)
        download.add_sources(endpoints)
        download.operation.then(lambda _: self._on_download_ended(download))
        self._run_downloads()
        return download.operation

    def set_firewalled(self, firewalled: bool = True) -> Operation[int]:
        """Block or allow incoming connections; log in again, return the client id."""
        self._require_peer()
        self.connections.is_firewalled = firewalled
        return self.session.join([])

    def _require_peer(self) -> None:
        if self.server:
            reason = "this node is the server, which only indexes files: use a peer"
            raise LocalProtocolError(reason)

    def _on_download_ended(self, download: Download) -> None:
        self.downloads.pop(download.hash, None)
        if not download.file.have and self.files.get(download.hash) is download.file:
            del self.files[download.hash]

    def _run_downloads(self) -> None:
        if self.downloads:
            for peer in self.connections:
                self._assign(peer)
        for download in list(self.downloads.values()):
            download.tick()

    def _assign(self, peer: Connection) -> None:
        """Assign a peer to one download, since it gives us only one queue position."""
        downloads = list(self.downloads.values())
        for download in downloads:
            source = download.sources.get(peer.endpoint)
            if source and source.peer:
                others = [other for other in downloads if other is not download]
                if source.state == "idle" and any(
                    other.attach(peer) for other in others
                ):
                    download.detach(source)
                return
        any(download.attach(peer) for download in downloads)

    def _tick(self) -> None:
        self._timer = self.ctx.after(TICK_S, self._tick)
        self.session.tick()
        self.uploads.tick()
        self._run_downloads()
        waiters = [*self.uploads.queue.values(), *self.uploads.slots.values()]
        sources = [
            x for download in self.downloads.values() for x in download.sources.values()
        ]
        busy = [x.peer for x in sources] + [x.peer for x in waiters]
        self.connections.close_idle(set(busy))

    def on_connected(self, stream: Address) -> None:
        if self.server:
            self.server.on_connected(stream)
        elif stream == self.session.stream:
            self.session.on_connected(stream)
        else:
            self.connections.on_connected(stream)

    def on_closed(self, stream: Address) -> None:
        if self.server:
            self.server.on_closed(stream)
        elif peer := self.connections.by_stream.pop(stream, None):
            self.uploads.on_closed(peer)
            for download in self.downloads.values():
                if source := download.source_for(peer):
                    source.has_slot = False
                    download.detach(source)
        elif stream == self.session.stream:
            self.session.on_closed()

    def receive(self, stream: Address, message: Any) -> None:
        if self.server:
            self.server.receive(stream, message)
        elif peer := self.connections.by_stream.get(stream):
            self._from_peer(peer, message)
        elif stream == self.session.stream:
            self._from_server(stream, message)

    def _from_server(self, stream: Address, message: Any) -> None:
        if isinstance(message, m.FoundSources):
            if download := self.downloads.get(message.hash):
                download.add_sources(message.sources)
                self._run_downloads()
        elif isinstance(message, m.CallbackRequested) and not message.caller.is_low:
            self.connections.reach(message.caller)
        else:
            had_id = self.session.id
            self.session.receive(stream, message)
            if self.session.id and not had_id:
                for download in self.downloads.values():
                    download.ask_server()

    def _from_peer(self, peer: Connection, message: Any) -> None:
        if isinstance(message, m.Unsupported):
            return
        if isinstance(message, m.Hello | m.HelloAnswer):
            self.connections.on_hello(peer, message)
            self.uploads.on_hello(peer)
            self._assign(peer)
        elif isinstance(message, m.Login):
            servers = tuple(map(m.Endpoint.at, self.session.servers[:1]))
            self.ctx.send(peer.stream, m.ServerList(servers))
            self.ctx.close(peer.stream)
        elif peer.user and isinstance(message, UPLOAD_MESSAGES):
            self.uploads.receive(peer, message)
        elif peer.user and isinstance(message, DOWNLOAD_MESSAGES):
            self._to_download(peer, message)
        else:
            raise core.RemoteProtocolError("unexpected message")
        peer.active_s = self.ctx.now()

    def _to_download(self, peer: Connection, message: Any) -> None:
        for download in self.downloads.values():
            if source := download.source_for(peer):
                before = download.received_bytes
                try:
                    download.receive(source, message)
                except core.RemoteProtocolError:
                    raise
                except P2PError as error:  # the store failed
                    download.end(error)
                if gained := download.received_bytes - before:
                    self.uploads.account(peer.user).received += gained
                return
        if isinstance(message, m.SlotGiven):
            self.ctx.send(peer.stream, m.SlotRelease())

    def neighbors(self) -> Iterator[core.Edge]:
        """Yield the server's clients, or a peer's server and upload slots."""
        if self.server:
            yield from self.server.neighbors()
        elif self.session.id:
            yield edge(self.ctx, "server", self.session.servers[0])
        for slot in self.uploads.slots.values():
            yield edge(self.ctx, "upload", (slot.peer.stream[0], slot.peer.port))

    def inspect(self) -> dict[str, Any]:
        """Return the client id, each file's progress, and the upload queue length."""
        if self.server:
            return self.server.inspect()
        files = self.files.values()
        return {
            "role": "peer",
            "client_id": self.session.id,
            "is_low": self.session.endpoint.is_low,
            "files": {x.link.name: x.have.bit_count() / x.parts for x in files},
            "queue": len(self.uploads.queue),
            "uploaded_bytes": sum(
                account.sent for account in self.uploads.accounts.values()
            ),
        }

    def save(self) -> bytes:
        """Return the role and the known servers; files in memory are not saved."""
        known = map(core.format_address, self.session.servers)
        return b"server" if self.server else " ".join(known).encode()

    def restore(self, saved: bytes) -> None:
        if saved == b"server":
            self.server = Ed2kServer(self.ctx, self.config)
        else:
            self.session.servers = list(map(core.parse_address, saved.decode().split()))

    def stop(self) -> None:
        self._timer.cancel()
