"""A servent's query routing tables: its own, and those of its peers.

A leaf sends its keywords to its ultrapeers. An ultrapeer sends other ultrapeers one
table with its own keywords and those of its leaves; tables travel no further, so they
filter only the last hop. Changes are batched into a patch, which is compressed and then
split into pieces. A received table is bounded by `MAX_BITS`, and the pieces of a patch
by the size of a whole patch.
Read first: ``query_table.py``.
"""

import zlib
from collections.abc import Collection, Iterator

from p2pkit.core import RemoteProtocolError, Timer
from p2pkit.protocols.gnutella.election import LEAF, ULTRAPEER, Election
from p2pkit.protocols.gnutella.library import Library
from p2pkit.protocols.gnutella.links import Link
from p2pkit.protocols.gnutella.messages import (
    DEFLATED,
    PLAIN_PATCH,
    RoutePatch,
    RouteReset,
    new_guid,
)
from p2pkit.protocols.gnutella.query_table import MAX_BITS, MIN_BITS, QueryTable


class QueryTables:
    """The QRP tables received from peers, and the table last sent to each."""

    def __init__(self, library: Library, election: Election) -> None:
        self.ctx = election.ctx
        self.table_s = election.config.table_s
        self.library = library
        self.election = election
        self._received: dict[Link, IncomingTable] = {}
        self._sent: dict[Link, QueryTable] = {}
        self._timer: Timer | None = None

    def on_up(self, link: Link) -> None:
        """Send our table to an ultrapeer that can read it."""
        if link.role == ULTRAPEER and link.has_table:
            self.ctx.send_stream(link.stream, RouteReset(guid=new_guid(self.ctx.rng)))
            self._sent[link] = QueryTable()
            self._update(link, self._build_table())

    def on_down(self, link: Link) -> None:
        """Forget a disconnected peer's QRP table, and schedule an update of our own."""
        self._sent.pop(link, None)
        if self._received.pop(link, None) is not None:
            self.on_change()

    def on_reset(self, link: Link, message: RouteReset) -> None:
        self._received.setdefault(link, IncomingTable()).on_reset(message)

    def on_patch(self, link: Link, message: RoutePatch) -> None:
        incoming = self._received.setdefault(link, IncomingTable())
        if incoming.on_patch(message) and link.role == LEAF:
            self.on_change()

    def on_change(self) -> None:
        """Schedule a batched update, because our table may have changed."""
        if self._timer is None:
            self._timer = self.ctx.after(self.table_s, self._send_updates)

    def may_have(self, link: Link, words: Collection[str]) -> bool:
        """Whether a peer, or a leaf of it, may have a file with these words."""
        incoming = self._received.get(link)
        if incoming is None or incoming.table is None:
            # A peer that supports QRP matches nothing until its table arrives.
            return not link.has_table
        return incoming.table.may_have(words)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _build_table(self) -> QueryTable:
        table = QueryTable()
        table.fill(self.library.words)
        if self.election.is_ultrapeer:
            for link, incoming in self._received.items():
                if link.role == LEAF and incoming.table is not None:
                    table.merge(incoming.table)
        return table

    def _send_updates(self) -> None:
        self._timer = None
        own = self._build_table()
        for link in list(self._sent):
            self._update(link, own)

    def _update(self, link: Link, own: QueryTable) -> None:
        if patch := own.patch_from(self._sent[link]):
            self._sent[link] = own
            for message in patches(new_guid(self.ctx.rng), patch):
                self.ctx.send_stream(link.stream, message)


class IncomingTable:
    """A peer's QRP table, assembled from its reset and patch messages."""

    def __init__(self) -> None:
        self.table: QueryTable | None = None  # None until the first reset
        self._pieces: list[bytes] = []
        self._shape: tuple[int, int, int] | None = None

    def on_reset(self, message: RouteReset) -> None:
        """Start a new, empty table.

        Raises `RemoteProtocolError` if its size is not a power of two or out of range.
        """
        self._pieces.clear()
        bits = message.entries.bit_length() - 1
        if not MIN_BITS <= bits <= MAX_BITS or message.entries != 1 << bits:
            raise RemoteProtocolError("unsupported table size")
        self.table = QueryTable(bits)

    def on_patch(self, message: RoutePatch) -> bool:
        """Buffer a piece; after the last one, apply the patch and return True.

        Raises `RemoteProtocolError` if a piece is missing or the patch is invalid.
        """
        table = self.table
        shape = (message.pieces, message.packing, message.entry_bits)
        if message.number == 1:
            self._pieces = []
            self._shape = shape
        if table is None or message.number != len(self._pieces) + 1:
            raise RemoteProtocolError("patch out of order")
        max_bytes = 1 << table.bits  # 8 bits for each slot, and deflate adds little
        if shape != self._shape or sum(map(len, self._pieces)) > max_bytes:
            self._reject("inconsistent or oversized patch sequence")
        self._pieces.append(message.data)
        if message.number < message.pieces:
            return False
        patch = b"".join(self._pieces)
        self._pieces = []
        if message.packing == DEFLATED:
            patch = _inflate(patch, max_bytes)
        elif message.packing != PLAIN_PATCH:
            self._reject("unknown patch compression")
        table.apply(patch, message.entry_bits)
        return True

    def _reject(self, reason: str) -> None:
        self._pieces = []
        raise RemoteProtocolError(reason)


def _inflate(data: bytes, max_bytes: int) -> bytes:
    inflater = zlib.decompressobj()
    try:
        inflated = inflater.decompress(data, max_bytes + 1)
    except zlib.error as error:
        raise RemoteProtocolError("unreadable patch") from error
    if len(inflated) > max_bytes or not inflater.eof:
        raise RemoteProtocolError("patch larger than its table")
    return inflated


PIECE_BYTES = 4096
"""Maximum data per patch message that we send; 255 messages suffice for any table."""


def patches(guid: bytes, patch: bytes) -> Iterator[RoutePatch]:
    """Compress a patch of 4 bits per slot and yield it as `RoutePatch` messages."""
    packed = zlib.compress(patch, 9)
    pieces = [packed[i : i + PIECE_BYTES] for i in range(0, len(packed), PIECE_BYTES)]
    for number, data in enumerate(pieces, 1):
        yield RoutePatch(guid=guid, number=number, pieces=len(pieces), data=data)
