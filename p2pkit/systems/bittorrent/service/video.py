"""Video on demand: serve a torrent's files over HTTP while they are downloading.

Each player's read position is a playhead. Only hash-verified pieces are sent.
"""

import asyncio
import mimetypes
from collections.abc import AsyncGenerator
from contextlib import suppress
from functools import partial
from html import escape
from urllib.parse import quote

from p2pkit.core import RequestTimeout, TransportError
from p2pkit.protocols.http import Request, Response
from p2pkit.systems.bittorrent.protocol import BitTorrent
from p2pkit.systems.web import StreamedResponse, text

PIECE_TIMEOUT_S = 120.0
"""Maximum time that a player's connection waits for its next piece."""

PART_BYTES = 1 << 18


class VideoServer:
    """Serves a node's torrent to media players over HTTP."""

    def __init__(self, node: BitTorrent) -> None:
        assert node.exchange is not None
        self.node = node
        self.content = node.exchange.content
        self.files: dict[str, tuple[int, int]] = {}  # start and length, by path
        metainfo = self.content.metainfo
        offset = 0
        for file in metainfo.files:
            if not file.is_padding:
                self.files["/".join(("", metainfo.name, *file.path))] = (
                    offset,
                    file.length,
                )
            offset += file.length
        self._playheads: dict[object, int] = {}  # by reader
        self._on_piece = asyncio.Event()

    def on_piece(self) -> None:
        """Wake the readers that are waiting for a piece."""
        self._on_piece.set()
        self._on_piece = asyncio.Event()

    async def answer(self, request: Request) -> Response | StreamedResponse:
        """Respond with a file, or with the list of files."""
        if request.path == "/":
            links = (f'<p><a href="{quote(x)}">{escape(x[1:])}</a>' for x in self.files)
            page = f"<!doctype html><title>p2pkit</title>{''.join(links)}".encode()
            return Response(200, page, (("Content-Type", "text/html; charset=utf-8"),))
        if request.path not in self.files:
            return text(404, "the torrent has no such file: / lists those it has")
        offset, length = self.files[request.path]
        kind = mimetypes.guess_type(request.path)[0] or ""
        if not kind.startswith(("video/", "audio/", "image/")) or "xml" in kind:
            kind = "application/octet-stream"  # never render an untrusted page
        read = partial(self._read, offset)
        return StreamedResponse(read, length, (("Content-Type", kind),))

    async def _read(self, offset: int, start: int, end: int) -> AsyncGenerator[bytes]:
        reader = object()
        position = offset + start
        size = self.content.metainfo.piece_length
        try:
            while position < offset + end:
                self._playheads[reader] = position
                await self._wait_for(position // size)
                length = min(
                    offset + end - position, size - position % size, PART_BYTES
                )
                if len(data := self.content.store.read(position, length)) < length:
                    reason = "the file was cut or moved while it played: get it again"
                    raise TransportError(reason)
                yield data
                position += length
        finally:
            self._playheads.pop(reader, None)
            self._seek()

    def _seek(self) -> None:
        # Newest first: after a seek, the old reader may not have disconnected yet.
        self.node.seek(*reversed(self._playheads.values()))

    async def _wait_for(self, index: int) -> None:
        until_s = self.node.ctx.now() + PIECE_TIMEOUT_S
        self._seek()
        while not self.content.pieces >> index & 1:
            if self.node.ctx.now() > until_s:
                reason = f"no peer has sent piece {index} in {PIECE_TIMEOUT_S:g} s"
                raise RequestTimeout(reason)
            with suppress(TimeoutError):
                await asyncio.wait_for(self._on_piece.wait(), self.node.config.queue_s)
            self._seek()
