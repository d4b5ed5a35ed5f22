"""A peer of a central index: it logs in, lists its files, searches and downloads.

A peer starts with some addresses. A node that is not the index redirects it, as
Napster's entry server did; an unreachable one is retried until login succeeds. Queries
have no id, because the index answers them in order. Files come directly from the peers
that the index named, without the index.
Read first: ``index.py``. Read next: ``node.py``.
"""

from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from p2pkit.core import (
    Address,
    Joined,
    LocalProtocolError,
    Operation,
    PeerUnreachable,
    RemoteProtocolError,
    RequestTimeout,
    Step,
    StreamContext,
    brief,
    format_address,
)
from p2pkit.protocols.central_index import messages as m
from p2pkit.protocols.central_index.index import MAX_NAME_BYTES, words
from p2pkit.protocols.central_index.messages import CentralIndexConfig, IndexGone
from p2pkit.protocols.rejoining import SPEEDUP, Rejoiner

MAX_KNOWN_INDEXES = 16  # maximum addresses to try when looking for the index


class Membership:
    """A peer's registration with its index: login, redirects and reconnection.

    `ctx` and `config` are the node's driver and settings, `files` maps each shared name
    to its content, and `on_gone` is called when the index is lost.
    """

    def __init__(
        self,
        ctx: StreamContext,
        config: CentralIndexConfig,
        files: dict[str, bytes],
        on_gone: Callable[[], None],
    ) -> None:
        self.ctx = ctx
        self.config = config
        self.files = files
        self.on_gone = on_gone
        self.index: Address | None = None  # set once Welcome arrives
        self.candidate: Address | None = None
        self.known: dict[Address, None] = {}  # nodes that may be or know an index
        self._untried: list[Address] = []
        self._tried: set[Address] = set()  # in this round
        self._joining: Operation[int] | None = None
        self.rejoiner = Rejoiner(
            ctx,
            lambda _: self._retry(),  # any address may redirect us to the index
            lambda: self.known if self.index else (),
            is_on=config.rejoin,
            interval_s=SPEEDUP * config.retry_s,  # without an index it is isolated
        )

    def join(self, contacts: Sequence[Address]) -> Operation[int]:
        """Log in to an index; resolves to 1 on success, or if already logged in."""
        operation = self._joining or Operation("bootstrap", began_s=self.ctx.now())
        self._joining = operation
        self.known |= dict.fromkeys(contacts[:MAX_KNOWN_INDEXES])
        if self.index is not None:
            self._finish_join(None)
        self._retry()
        return operation

    def list_file(self, name: str) -> None:
        if self.index is not None:
            self.ctx.send(self.index, m.Offer(name, len(self.files[name])))

    def drop_file(self, name: str) -> None:
        if self.index is not None:
            self.ctx.send(self.index, m.Withdraw(name))

    def stop(self) -> None:
        self.rejoiner.stop()

    def on_connected(self, stream: Address) -> None:
        me = self.ctx.me
        nick = format_address(me.address)
        self.ctx.send(stream, m.Login(nick, me.address[1], self.config.link_kbit))

    def on_welcome(self) -> None:
        self.index = self.candidate
        self.candidate = None
        for name in self.files:
            self.list_file(name)
        self._finish_join(None)

    def on_redirect(self, redirect: m.Redirect) -> None:
        """Try the address in a redirect before all others."""
        address = redirect.address
        if address not in self._tried and len(self._tried) < 2 * MAX_KNOWN_INDEXES:
            self._untried.insert(0, address)
            if len(self.known) < MAX_KNOWN_INDEXES:
                self.known[address] = None
        self._drop_candidate()

    def on_refusal(self, refusal: m.Refusal) -> None:
        self._drop_candidate()

    def on_closed(self) -> None:
        """Handle the closing of the stream to the index or to a candidate."""
        was = self.index
        self.index = None
        self.candidate = None
        if was is not None:
            self.ctx.emit(IndexGone(was))
            self.on_gone()
            self._retry_later()
        else:
            self._try_next()

    def _drop_candidate(self) -> None:
        if self.candidate is not None:
            self.ctx.close(self.candidate)
            self.on_closed()

    def _retry(self) -> None:
        if self.index is None and self.candidate is None:
            self._untried = list(self.known)
            self._tried.clear()
            self._try_next()

    def _try_next(self) -> None:
        """Try the next address; if none is left, start over after a delay."""
        while self._untried:
            self.candidate = self._untried.pop(0)
            if self.candidate not in {*self._tried, self.ctx.me.address}:
                self._tried.add(self.candidate)
                self.ctx.connect(self.candidate)
                return
        self.candidate = None
        reason = "no index answers: give the address of another"
        self._finish_join(PeerUnreachable(reason))
        self._retry_later()

    def _retry_later(self) -> None:
        for address in self.known:
            self.rejoiner.on_lost(address)

    def _finish_join(self, error: PeerUnreachable | None) -> None:
        operation, self._joining = self._joining, None
        if operation is not None and error is None:
            self.ctx.emit(Joined(1))
            operation.finish(1)
        elif operation is not None and error is not None:
            operation.fail(error)


class Source(NamedTuple):
    """A search hit: a file's name and size, and the peer that has it."""

    name: str
    size_bytes: int
    nick: str
    address: Address


MAX_PENDING = 256
"""Maximum number of searches awaiting an answer."""


class PendingSearch(Operation[list[Source]]):
    """A pending search and the results received so far."""

    def __init__(self, number: int, began_s: float) -> None:
        super().__init__("search", number=number, began_s=began_s)
        self.sources: list[Source] = []


class Searches:
    """The pending searches of one peer."""

    def __init__(self, ctx: StreamContext, config: CentralIndexConfig) -> None:
        self.ctx = ctx
        self.config = config
        self._pending: deque[PendingSearch] = deque()
        self._started = 0

    def ask(
        self, index: Address | None, index_id: int, text: str, most: int
    ) -> PendingSearch:
        """Send a search to the index; fails immediately if there is no index."""
        self._started += 1
        search = PendingSearch(self._started, self.ctx.now())
        if index is None:
            search.fail(PeerUnreachable("the index is gone: wait until it is back"))
            return search
        if len(self._pending) >= MAX_PENDING:
            reason = f"{MAX_PENDING} questions wait already: ask when some are answered"
            raise LocalProtocolError(reason)
        self._pending.append(search)
        set_timeout(self.ctx, search, self.config.search_s)

        def ended(_: Operation[list[Source]]) -> None:
            outcome = "failed" if search.error else "answered"
            search.steps = (
                Step(index_id, 1, search.began_s, self.ctx.now(), outcome, parent=0),
            )
            self.ctx.emit(search.event())

        search.then(ended)
        self.ctx.send(index, m.Find(text, most))
        return search

    def on_found(self, hit: m.Found) -> None:
        source = Source(hit.name, hit.size_bytes, hit.nick, hit.address)
        search = self._oldest()
        if len(search.sources) >= self.config.max_hits:
            raise RemoteProtocolError("more results than requested")
        search.sources.append(source)

    def on_found_all(self) -> None:
        search = self._oldest()
        self._pending.popleft()
        search.finish(search.sources)

    def on_index_gone(self) -> None:
        while self._pending:
            reason = "the index has died with the question: ask again when it is back"
            self._pending.popleft().fail(PeerUnreachable(reason))

    def _oldest(self) -> PendingSearch:
        if not self._pending:
            raise RemoteProtocolError("unsolicited response")
        return self._pending[0]


class Download(Operation[bytes]):
    """A download in progress."""

    def __init__(self, source: Source, number: int, began_s: float) -> None:
        super().__init__("fetch", number=number, began_s=began_s)
        self.source = source
        self.data = bytearray()


class Downloads:
    """A peer's active downloads, at most one per source peer."""

    def __init__(self, ctx: StreamContext, config: CentralIndexConfig) -> None:
        self.ctx = ctx
        self.config = config
        self.by_peer: dict[Address, Download] = {}
        self._started = 0

    def fetch(self, source: Source) -> Download:
        """Download a file from the peer that has it.

        Raises `LocalProtocolError` if the source is this node or is already in use.
        """
        if source.address in self.by_peer or source.address == self.ctx.me.address:
            reason = (
                f"a file is coming from {format_address(source.address)} already, or "
                "that is this node itself: wait, or ask another source"
            )
            raise LocalProtocolError(reason)
        self._started += 1
        download = Download(source, self._started, self.ctx.now())
        self.by_peer[source.address] = download
        set_timeout(self.ctx, download, self.config.search_s)
        download.then(lambda _: self._on_end(download))
        self.ctx.connect(source.address)
        return download

    def on_connected(self, download: Download) -> None:
        self.ctx.send(download.source.address, m.Get(download.source.name))

    def on_piece(self, download: Download, piece: m.Piece) -> None:
        """Append a received piece to a download.

        Raises `RemoteProtocolError` if the data exceeds the size that the index listed.
        """
        download.data += piece.data
        if len(download.data) > download.source.size_bytes:
            self.on_lost(download)
            raise RemoteProtocolError("data beyond the file size")
        if len(piece.data) < m.PIECE_BYTES:
            download.finish(bytes(download.data))

    def on_lost(self, download: Download) -> None:
        """Fail a download whose source disconnected or no longer has the file."""
        where = format_address(download.source.address)
        download.fail(PeerUnreachable(f"{where} does not send the file: ask another"))

    def _on_end(self, download: Download) -> None:
        del self.by_peer[download.source.address]
        self.ctx.close(download.source.address)
        self.ctx.emit(download.event())


def set_timeout(ctx: StreamContext, operation: Operation[Any], limit_s: float) -> None:
    """Fail an operation with `RequestTimeout` unless it ends within `limit_s`."""
    late = RequestTimeout(f"no answer within {limit_s:g} s: try again")
    timer = ctx.after(limit_s, lambda: operation.fail(late))
    operation.then(lambda _: timer.cancel())


MAX_FILE_BYTES = 1 << 20


class SharedFiles:
    """The files that a peer shares, by name."""

    def __init__(self) -> None:
        self.files: dict[str, bytes] = {}

    def add(self, name: str, data: bytes, max_files: int) -> None:
        """Add a file.

        Raises `LocalProtocolError` if the name is invalid, the name or file is too
        long, or there are too many files.
        """
        if not words(name) or len(name.encode()) > MAX_NAME_BYTES or '"' in name:
            reason = (
                f"{brief(name)} is no name: give 1 to {MAX_NAME_BYTES} bytes with a "
                "word in them, and without quotes"
            )
            raise LocalProtocolError(reason)
        is_new = name not in self.files
        if len(data) > MAX_FILE_BYTES or (is_new and len(self.files) >= max_files):
            reason = (
                f"a peer shares up to {max_files:,} files of up to "
                f"{MAX_FILE_BYTES:,} bytes: {brief(name)} exceeds that limit"
            )
            raise LocalProtocolError(reason)
        self.files[name] = bytes(data)

    def on_get(self, ctx: StreamContext, stream: Address, get: m.Get) -> None:
        """Send the requested file, or close the stream if we do not have it."""
        data = self.files.get(get.name)
        if data is None:
            ctx.close(stream)
            return
        for offset in range(0, len(data) + 1, m.PIECE_BYTES):
            ctx.send(stream, m.Piece(data[offset : offset + m.PIECE_BYTES]))
