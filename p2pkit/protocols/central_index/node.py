"""Central index: one node lists all files, and every search goes to it.

What it shows: the fastest possible search, and its cost. Two messages find any file in
the network, but one node does all the work, and if it fails every search fails,
although the files are still available.

A node has three kinds of stream: the one to its index, those to peers it downloads
from, and incoming ones, which an index treats as its clients.

Source: Napster, as the OpenNap project describes it (drscholl, 2000); ``messages.py``
lists what is omitted. Read next: ``index.py``, ``peer.py``.
"""

from collections.abc import Iterator, Sequence
from functools import partial
from hashlib import sha1
from typing import Any, ClassVar

import msgspec

from p2pkit.core import (
    Address,
    Contact,
    Edge,
    Joined,
    LocalProtocolError,
    Operation,
    Protocol,
    RemoteProtocolError,
    Rng,
    StreamContext,
    Timer,
    format_address,
    parse_address,
)
from p2pkit.protocols._saved import load
from p2pkit.protocols.central_index import messages as m
from p2pkit.protocols.central_index import peer
from p2pkit.protocols.central_index.index import Index
from p2pkit.protocols.central_index.messages import CentralIndexConfig

ID_BYTES = 8

MAX_SEARCH_BYTES = 65_000  # a message has a 16-bit length


class CentralIndex(Protocol):
    """A node of a Napster-style network: the index server, or one of its peers."""

    codec: ClassVar[m.NapsterCodec] = m.NapsterCodec()
    framing: ClassVar[m.NapsterFraming] = m.NapsterFraming()
    carrier: ClassVar[str] = "stream"
    topology = None  # it discovers peers itself
    ctx: StreamContext
    Config: ClassVar[type[CentralIndexConfig]] = CentralIndexConfig
    id_bits: ClassVar[int] = 8 * ID_BYTES

    def __init__(
        self, ctx: StreamContext, config: CentralIndexConfig | None = None
    ) -> None:
        self.ctx = ctx
        self.config = self.Config.of(config)
        self.shelf = peer.SharedFiles()
        # Incoming streams at a peer, each with the timer that closes it.
        self.close_timers: dict[Address, Timer] = {}
        self.index: Index | None = None
        self.searching = peer.Searches(ctx, self.config)
        self.downloads = peer.Downloads(ctx, self.config)
        gone = self.searching.on_index_gone
        self.membership = peer.Membership(ctx, self.config, self.shelf.files, gone)

    @staticmethod
    def choose_id(rng: Rng, address: Address, config: CentralIndexConfig) -> int:
        """Return an id derived from the address."""
        digest = sha1(format_address(address).encode()).digest()
        return int.from_bytes(digest[:ID_BYTES], "big")

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[int]:
        """Become the index or log in to one, depending on the setting `role`."""
        others = [contact for contact in contacts if contact != self.ctx.me.address]
        knows_peers = others or self.membership.known  # the latter after a restart
        if self.config.role == "peer" or (self.config.role == "auto" and knows_peers):
            if self.index is None:
                return self.membership.join(others)
        elif self.index is None:
            self.index = Index(self.ctx, self.config)
        assert self.index is not None, "an index was restored or has just been made"
        self.index.start()
        self.ctx.emit(Joined(0))
        operation: Operation[int] = Operation("bootstrap", began_s=self.ctx.now())
        operation.finish(0)
        return operation

    def share(self, name: str, data: bytes = b"") -> None:
        """Share a file and register it with the index.

        Raises
        ------
        LocalProtocolError
            If this is the index, or the name or the file is too long.
        """
        if self.index is not None:
            reason = "an index lists files and has none: share at a peer"
            raise LocalProtocolError(reason)
        self.shelf.add(name, data, self.config.max_files)
        self.membership.list_file(name)

    def unshare(self, name: str) -> None:
        """Stop sharing a file."""
        if self.shelf.files.pop(name, None) is not None:
            self.membership.drop_file(name)

    def search(self, text: str, want: float = 100) -> Operation[list[peer.Source]]:
        """Search for files whose names have all these words; at most `want` hits.

        On the index itself, this sends no messages.
        """
        if want < 1 or len(text.encode()) > MAX_SEARCH_BYTES:
            reason = (
                f"a search has at most {MAX_SEARCH_BYTES:,} bytes of text and wants at "
                f"least 1 hit, not {len(text.encode()):,} and {want:g}"
            )
            raise LocalProtocolError(reason)
        want = int(min(want, self.config.max_hits))
        if self.index is not None:
            operation: Operation[list[peer.Source]] = Operation("search")
            matches = self.index.find(text, want)
            hits = [
                peer.Source(match.name, match.size_bytes, match.nick, match.address)
                for match in matches
            ]
            operation.finish(hits)
            return operation
        index = self.membership.index
        number = self.choose_id(self.ctx.rng, index, self.config) if index else 0
        return self.searching.ask(index, number, text, want)

    def fetch(self, source: peer.Source) -> Operation[bytes]:
        """Download a file directly from a peer that has it."""
        name, size_bytes, nick, (host, port) = source
        return self.downloads.fetch(peer.Source(name, size_bytes, nick, (host, port)))

    def neighbors(self) -> Iterator[Edge]:
        """Yield an edge to this peer's index server, or to each registered peer."""
        for kind, address in self._streams():
            number = self.choose_id(self.ctx.rng, address, self.config)
            yield Edge(kind, Contact(number, address))

    def inspect(self) -> dict[str, Any]:
        """Return the node's role, plus a peer's files or the index server's counts."""
        if self.index is None:
            index = self.membership.index
            where = format_address(index) if index else None
            return {"role": "peer", "files": list(self.shelf.files), "index": where}
        catalog = self.index.catalog
        listed = {"peers": len(catalog.peers), "copies": catalog.files}
        return {"role": "index", **listed, "expired": self.index.expired}

    # --- Driver callbacks, dispatched to the node's components.

    def on_connected(self, stream: Address) -> None:
        """Handle a new incoming or outgoing connection."""
        if stream in self.downloads.by_peer:
            self.downloads.on_connected(self.downloads.by_peer[stream])
        elif stream == self.membership.candidate:
            self.membership.on_connected(stream)
        elif self.index is not None:
            self.index.on_connected(stream)
        else:  # a download or a redirect is brief, so close the stream soon
            limit_s = 2 * self.config.search_s
            close = partial(self.ctx.close, stream)
            self.close_timers[stream] = self.ctx.after(limit_s, close)

    def on_closed(self, stream: Address) -> None:
        """Handle a connection that closed or failed to open."""
        if stream in self.close_timers:
            self.close_timers.pop(stream).cancel()
        elif stream in self.downloads.by_peer:
            self.downloads.on_lost(self.downloads.by_peer[stream])
        elif stream in (self.membership.candidate, self.membership.index):
            self.membership.on_closed()
        elif self.index is not None:
            self.index.on_closed(stream)

    def receive(self, stream: Address, message: Any) -> None:
        """Handle one message; calls never overlap.

        Raises
        ------
        RemoteProtocolError
            If the message is not allowed on this stream.
        """
        if self.index is not None:
            self.index.mark_active(stream)
        match message:
            case m.Piece() if stream in self.downloads.by_peer:
                self.downloads.on_piece(self.downloads.by_peer[stream], message)
            case m.Get():
                self.shelf.on_get(self.ctx, stream, message)
            case _ if stream in (self.membership.candidate, self.membership.index):
                self._on_index_message(stream, message)
            case _ if self.index is not None:
                self.index.receive(stream, message)
            case m.Login():
                self._redirect(stream)
            case _:
                raise RemoteProtocolError("message in the wrong state")

    def _streams(self) -> Iterator[tuple[str, Address]]:
        """Yield the role and address of the connected index or registered peers."""
        if self.membership.index is not None:
            yield "index", self.membership.index
        if self.index is not None:
            for entry in self.index.catalog.peers.values():
                yield "peer", entry.address

    def stop(self) -> None:
        """Cancel the timers; peers notice when the connections close."""
        self.membership.stop()
        for timer in self.close_timers.values():
            timer.cancel()
        if self.index is not None:
            self.index.stop()

    def save(self) -> bytes:
        """Return the role and known addresses as lines, a zero byte, and the files."""
        role = "peer" if self.index is None else "index"
        known = map(format_address, self.membership.known)
        files = msgspec.msgpack.encode(self.shelf.files)
        return "\n".join([role, *known]).encode() + b"\0" + files

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned; an index server restarts with no files listed."""
        lines, marker, files = saved.partition(b"\0")
        role, *known = load(lines, str, lambda data, **_: data.decode()).split("\n")
        self.shelf.files |= load(files, dict[str, bytes]) if marker else {}
        if role == "index":
            self.index = Index(self.ctx, self.config)
        self.membership.known |= dict.fromkeys(map(parse_address, known))

    def _on_index_message(self, stream: Address, message: Any) -> None:
        match message:
            case m.Ping():
                self.ctx.send(stream, message)
            case m.Welcome() if stream == self.membership.candidate:
                self.membership.on_welcome()
            case m.Redirect() if stream == self.membership.candidate:
                self.membership.on_redirect(message)
            case m.Refusal() if stream == self.membership.candidate:
                self.membership.on_refusal(message)
            case m.Found():
                self.searching.on_found(message)
            case m.FoundAll():
                self.searching.on_found_all()
            case _:
                raise RemoteProtocolError("message in the wrong state")

    def _redirect(self, stream: Address) -> None:
        """Redirect a peer that mistook this node for the index."""
        index = self.membership.index
        no = m.Refusal("This is a peer, and its index is gone.")
        self.ctx.send(stream, no if index is None else m.Redirect(index))
