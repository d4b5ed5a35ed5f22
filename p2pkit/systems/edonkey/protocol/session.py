"""A peer's session with its server: login, offers and searches."""

from collections import deque
from collections.abc import Iterable, Sequence
from typing import Any

import msgspec

from p2pkit import core
from p2pkit.core import Address, Event, Operation, PeerUnreachable, StreamContext, brief
from p2pkit.protocols.keywords import words
from p2pkit.systems.edonkey.protocol import messages as m
from p2pkit.systems.edonkey.protocol.config import EdonkeyConfig
from p2pkit.systems.edonkey.protocol.files import Ed2kLink, File
from p2pkit.systems.edonkey.protocol.wire import MAX_QUERY_BYTES

FILES_PER_OFFER = 200
MAX_SERVERS = 16
MAX_RETRY_S = 60.0


class Hit(msgspec.Struct, frozen=True):
    """A file that a search found, and the number of peers that offer it."""

    name: str
    size_bytes: int
    sources: int
    link: str


class ServerNotice(Event, frozen=True):
    """A text from the server, such as a greeting or the reason for a refusal."""

    text: str


class Session:
    """Keeps a peer logged in to one of the servers that it knows."""

    def __init__(
        self, ctx: StreamContext, config: EdonkeyConfig, files: dict[bytes, File]
    ) -> None:
        self.ctx = ctx
        self.config = config
        self.files = files
        self.user = m.user_hash(ctx.me.id)
        self.servers: list[Address] = []  # the last one that worked comes first
        self.stream: Address | None = None
        self.id = 0  # 0 unless logged in
        self.joined: Operation[int] = Operation("bootstrap")
        self.due_s = 0.0  # of the awaited reply, or of the next attempt
        self._tried: list[Address] = []
        self._backoff_s = config.retry_s
        self._searches: deque[Operation[list[Hit]]] = deque()  # answered in order

    @property
    def endpoint(self) -> m.Endpoint:
        return m.Endpoint(self.id, self.ctx.me.address[1])

    def join(self, servers: Sequence[Address]) -> Operation[int]:
        """Log in again and return the client id; a failed login is retried later."""
        self.servers = list(dict.fromkeys([*self.servers, *servers]))[:MAX_SERVERS]
        if self.joined.done:
            self.joined = Operation("bootstrap", began_s=self.ctx.now())
        self._tried = []
        self.id = 0
        if self.stream:
            self.ctx.close(self.stream)
        elif self.servers:
            self._try_next()
        else:
            self.joined.finish(0)
        return self.joined

    def _try_next(self) -> None:
        self.stream = next((x for x in self.servers if x not in self._tried), None)
        if self.stream and len(self._tried) < MAX_SERVERS:
            self._tried.append(self.stream)
            self.due_s = self.ctx.now() + self.config.timeout_s
            self.ctx.connect(self.stream)
            return
        tried = ", ".join(map(core.format_address, self._tried))
        self.stream = None
        self._tried = []
        self.due_s = self.ctx.now() + self._backoff_s
        self._backoff_s = min(2 * self._backoff_s, MAX_RETRY_S)
        reason = f"cannot log in at {tried}: check that an eDonkey server runs there"
        self.joined.fail(PeerUnreachable(reason))

    def tick(self) -> None:
        if self.ctx.now() < self.due_s or not self.servers:
            return
        if self.stream is None:
            self._try_next()
        elif self._searches or not self.id:
            self.ctx.close(self.stream)

    def on_connected(self, stream: Address) -> None:
        self.due_s = self.ctx.now() + self.config.timeout_s
        self.ctx.send(stream, m.Login(self.user, self.endpoint))

    def on_closed(self) -> None:
        was_logged_in = self.id
        self.id = 0
        self.stream = None
        searches, self._searches = self._searches, deque()
        for search in searches:
            reason = "the server disconnected or did not answer: search again later"
            search.fail(PeerUnreachable(reason))
        if was_logged_in:
            self.due_s = self.ctx.now() + self.config.retry_s
        else:
            self._try_next()

    def receive(self, stream: Address, message: Any) -> None:
        match message:
            case m.IdChange() if message.id:
                self.id = message.id
                self._tried = []
                self._backoff_s = self.config.retry_s
                self.servers.sort(key=lambda address: address != stream)
                self.offer(self.files.values())
                self.ctx.emit(core.Joined(1))
                self.joined.finish(self.id)
            case m.ServerList() if message.servers and not self.id:
                # The contact is a peer, and names its server.
                server = message.servers[0].address
                others = [
                    address
                    for address in self.servers
                    if address not in (stream, server)
                ]
                self.servers = [server, *others]
                self.ctx.close(stream)
            case m.SearchResult() if self._searches:
                self.due_s = self.ctx.now() + self.config.timeout_s
                self._searches.popleft().finish(list(map(_make_hit, message.files)))
            case m.ServerMessage():
                self.ctx.emit(ServerNotice(message.text[:500]))
            case m.ServerStatus() | m.ServerList() | m.CallbackFailed():
                pass
            case _ if not isinstance(message, m.Unsupported):
                raise core.RemoteProtocolError("unexpected message")

    def send(self, message: Any) -> None:
        """Send a message to the server, if logged in."""
        if self.stream and self.id:
            self.ctx.send(self.stream, message)

    def offer(self, files: Iterable[File]) -> None:
        """Publish the files of which we have at least one part."""
        links = [file.link for file in files if file.have]
        infos = [m.FileInfo(x.hash, self.endpoint, x.name, x.size_bytes) for x in links]
        for start in range(0, len(infos), FILES_PER_OFFER):
            self.send(m.OfferFiles(tuple(infos[start : start + FILES_PER_OFFER])))

    def search(self, text: str) -> Operation[list[Hit]]:
        if not words(text) or len(text.encode()) > MAX_QUERY_BYTES - 3:
            reason = f"{brief(text)} is no valid query: give a few words of a file name"
            raise core.LocalProtocolError(reason)
        search: Operation[list[Hit]] = Operation("search", began_s=self.ctx.now())
        if not self.id:
            reason = "this peer is not logged in to a server: search again once it is"
            search.fail(PeerUnreachable(reason))
            return search
        if not self._searches:
            self.due_s = self.ctx.now() + self.config.timeout_s
        self._searches.append(search)
        self.send(m.Search(text))
        return search


def _make_hit(file: m.FileInfo) -> Hit:
    link = Ed2kLink(file.name, file.size_bytes, file.hash)
    return Hit(file.name, file.size_bytes, file.sources, str(link))
