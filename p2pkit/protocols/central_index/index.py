"""The index server: it lists peers and their files, and answers searches.

What it shows: every query takes two messages and finds every match; but the index bears
the whole load, sees everything, and is a single point of failure. Words map to files,
and files to the connections of their peers, so no entry outlives its peer.
Read next: ``peer.py``.
"""

from collections.abc import Iterator
from typing import Any

from p2pkit.core import Address, Dropped, RemoteProtocolError, StreamContext, Timer
from p2pkit.protocols.central_index import messages as m
from p2pkit.protocols.keywords import words as words

SILENT = "silent"
LEFT = "left"


class Index:
    """The server role: registers peers and their files, and answers searches."""

    def __init__(self, ctx: StreamContext, config: m.CentralIndexConfig) -> None:
        self.ctx = ctx
        self.config = config
        self.catalog = Catalog(config.max_peers, config.max_files)
        self.expired = 0
        self._last_seen_s: dict[Address, float] = {}  # last activity per stream
        self._timer: Timer | None = None

    def start(self) -> None:
        if self._timer is None:
            self._timer = self.ctx.after(self.config.keep_alive_s, self._check_idle)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def on_connected(self, stream: Address) -> None:
        """Track a new stream, so that it times out even if it never logs in."""
        self._last_seen_s[stream] = self.ctx.now()

    def on_closed(self, stream: Address) -> None:
        self._drop(stream, LEFT)

    def mark_active(self, stream: Address) -> None:
        if stream in self._last_seen_s:
            self._last_seen_s[stream] = self.ctx.now()

    def receive(self, stream: Address, message: Any) -> None:
        """Handle one message from a peer.

        Raises `RemoteProtocolError` if a peer may not send this message.
        """
        match message:
            case m.Login():
                self.on_login(stream, message)
            case m.Offer():
                if self.catalog.lacks_room(stream, message.name):
                    self.ctx.emit(Dropped("a peer's file", "raise max_files"))
                self.catalog.list_file(stream, message.name, message.size_bytes)
            case m.Withdraw():
                self.catalog.drop_file(stream, message.name)
            case m.Find():
                self.on_find(stream, message)
            case m.Ping():
                pass  # its arrival has already reset the idle time
            case _:
                raise RemoteProtocolError("message in the wrong state")

    def on_login(self, stream: Address, login: m.Login) -> None:
        """Register a peer under its stream's host and the port that it gives."""
        address = stream[0], login.port
        for other, entry in list(self.catalog.peers.items()):
            if entry.address == address and other != stream:
                self._close(other, LEFT)  # the peer has restarted
        if self.catalog.is_full and stream not in self.catalog.peers:
            self.ctx.emit(Dropped("a peer: the index is full", "raise max_peers"))
            self.ctx.send(stream, m.Refusal("The index is full: try another."))
            self._close(stream, LEFT)
            return
        self.catalog.drop_peer(stream)
        entry = Entry(login.nick[:64], address, login.link_kbit)
        self.catalog.peers[stream] = entry
        self.ctx.emit(m.Registered(address, len(self.catalog.peers)))
        self.ctx.send(stream, m.Welcome())

    def on_find(self, stream: Address, find: m.Find) -> None:
        """Answer a search request.

        Raises `RemoteProtocolError` if the peer is not logged in.
        """
        if stream not in self.catalog.peers:
            raise RemoteProtocolError("not logged in")
        for hit in self.find(find.text, find.most):
            self.ctx.send(stream, hit)
        self.ctx.send(stream, m.FoundAll())

    def find(self, text: str, want: int) -> list[m.Found]:
        """Return up to `want` matches, and report those that `max_hits` cuts off."""
        limit = self.config.max_hits
        hits = list(self.catalog.find(text, want if want < limit else limit + 1))
        if len(hits) > limit:
            what = "matching files from its answer to a search"
            self.ctx.emit(Dropped(what, "add words, or raise max_hits"))
        return hits[:limit]

    def _check_idle(self) -> None:
        """Ping idle peers and disconnect those that have timed out."""
        wait_s = self.config.keep_alive_s
        self._timer = self.ctx.after(wait_s, self._check_idle)
        for stream, seen_s in list(self._last_seen_s.items()):
            silent_s = self.ctx.now() - seen_s
            if silent_s > 2 * wait_s:
                self.expired += 1
                self._close(stream, SILENT)
            elif silent_s > wait_s / 2:
                self.ctx.send(stream, m.Ping())

    def _close(self, stream: Address, reason: str) -> None:
        self._drop(stream, reason)
        self.ctx.close(stream)

    def _drop(self, stream: Address, reason: str) -> None:
        self._last_seen_s.pop(stream, None)
        if (entry := self.catalog.drop_peer(stream)) is not None:
            self.ctx.emit(m.Expired(entry.address, len(entry.files), reason))


class Entry:
    """A registered peer and its files, as a map from name to size in bytes."""

    def __init__(self, nick: str, address: Address, link_kbit: int) -> None:
        self.nick = nick
        self.address = address
        self.link_kbit = link_kbit
        self.files: dict[str, int] = {}


class Catalog:
    """The registered peers of an index, keyed by stream, and their files.

    It holds at most `max_peers` peers and `max_files` files per peer.
    """

    def __init__(self, max_peers: int, max_files: int) -> None:
        self.max_peers = max_peers
        self.max_files = max_files
        self.peers: dict[Address, Entry] = {}
        self._owners: dict[str, dict[Address, None]] = {}  # streams by file name
        self._names: dict[str, dict[str, None]] = {}  # by word

    @property
    def is_full(self) -> bool:
        return len(self.peers) >= self.max_peers

    @property
    def files(self) -> int:
        """The number of listed files, counting each peer's copy."""
        return sum(len(entry.files) for entry in self.peers.values())

    def lacks_room(self, stream: Address, name: str) -> bool:
        """Return whether listing a file would exceed its peer's limit."""
        files = self._entry(stream).files
        return name not in files and len(files) >= self.max_files

    def list_file(self, stream: Address, name: str, size_bytes: int) -> None:
        """Add a peer's file to the catalog.

        Raises `RemoteProtocolError` if the peer is not logged in or has too many files,
        or the name contains no word.
        """
        entry = self._entry(stream)
        keywords = words(name)
        if not keywords or len(name.encode()) > MAX_NAME_BYTES:
            raise RemoteProtocolError("invalid file name")
        if self.lacks_room(stream, name):
            raise RemoteProtocolError("too many files")
        entry.files[name] = size_bytes
        self._owners.setdefault(name, {})[stream] = None
        for word in keywords:
            self._names.setdefault(word, {})[name] = None

    def drop_file(self, stream: Address, name: str) -> None:
        """Remove a peer's file from the catalog.

        Raises `RemoteProtocolError` if the peer is not logged in.
        """
        if self._entry(stream).files.pop(name, None) is None:
            return
        del self._owners[name][stream]
        if self._owners[name]:
            return
        del self._owners[name]
        for word in words(name):
            del self._names[word][name]
            if not self._names[word]:
                del self._names[word]

    def drop_peer(self, stream: Address) -> Entry | None:
        """Remove a peer and its files; return its former entry, if any."""
        if (entry := self.peers.get(stream)) is not None:
            files = dict(entry.files)
            for name in files:
                self.drop_file(stream, name)
            self.peers.pop(stream).files = files  # the caller reports them
        return entry

    def find(self, text: str, most: int) -> Iterator[m.Found]:
        """Yield up to `most` files whose names contain all words of `text`."""
        sets = [self._names.get(word, {}) for word in sorted(words(text))]
        if not sets:
            return
        rarest = min(sets, key=len)
        for name in rarest:
            if all(name in other for other in sets):
                for stream in self._owners[name]:
                    if most <= 0:
                        return
                    most -= 1
                    owner = self.peers[stream]
                    size = owner.files[name]
                    yield m.Found(
                        name, size, owner.nick, owner.address, owner.link_kbit
                    )

    def _entry(self, stream: Address) -> Entry:
        entry = self.peers.get(stream)
        if entry is None:
            raise RemoteProtocolError("not logged in")
        return entry


MAX_NAME_BYTES = 255
