"""Web seeds: ordinary web servers that have a torrent's content (BEP 19)."""

import asyncio
from collections.abc import Iterator
from hashlib import sha256
from pathlib import Path
from typing import Any
from urllib.parse import quote

from p2pkit.core import TransportError
from p2pkit.core.libraries import bencode
from p2pkit.net.node import NetNode
from p2pkit.systems.bittorrent.protocol import Metainfo
from p2pkit.systems.bittorrent.protocol import messages as m
from p2pkit.systems.bittorrent.service import web_client
from p2pkit.systems.bittorrent.service.torrents import FileStore
from p2pkit.systems.bittorrent.service.trackers import MIN_INTERVAL_S, Report

# Maximum blocks requested and pieces suggested ahead; maximum bytes read and discarded
# to avoid a new request.
MAX_PIPELINED = 8
MAX_SKIPPED_BYTES = 1 << 18


class WebSeed:
    """A web server presented to our node as a peer that has everything.

    It suggests pieces in order, because a server sends those without a new request.
    `url`: of the file, or of the folder that contains it. `node`: the downloader.
    """

    def __init__(self, url: str, node: NetNode, metainfo: Metainfo) -> None:
        self.url = url
        self.node = node
        self.metainfo = metainfo
        self._peer_id = b"-PKWEB-" + sha256(url.encode()).digest()[:13]
        self._files = FileStore(metainfo.files, Path(metainfo.name))
        self._cursor = (-1, 0)  # the file being streamed, and the offset in it
        self._suggested = 0  # recent pieces before this index have been suggested
        self._reply: web_client.Response | None = None

    async def serve(self, report: Report) -> None:
        """Serve blocks until the download completes; report failures and retry."""
        source = f"web seed {self.url}"
        (host, port) = self.node.me.address
        near = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(host, host)
        while not self.node.protocol.complete.done:
            try:
                reader, writer = await asyncio.open_connection(near, port)
                try:
                    await self._act_as_peer(reader, writer)
                finally:
                    self._disconnect()
                    writer.close()
            except web_client.REQUEST_ERRORS as error:
                if not self.node.protocol.is_banned(self._peer_id):
                    report(source, *web_client.describe_error(error))
            if self.node.protocol.is_banned(self._peer_id):
                report(source, "its content does not match the torrent's hashes", True)
                return
            await asyncio.sleep(MIN_INTERVAL_S)

    async def _act_as_peer(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        codec = m.PeerCodec()
        framing = m.PeerFraming()
        buffer = bytearray()

        def send(*messages: Any) -> None:
            writer.write(
                b"".join(framing.wrap(codec.encode(message)) for message in messages)
            )

        is_fast = bytes.fromhex("0000000000000004")
        send(m.Handshake(self.metainfo.infohash, self._peer_id, is_fast), m.HaveAll())
        extensions = m.Extended(0, bencode({b"reqq": MAX_PIPELINED}))
        send(extensions, *self._suggestions(-1), m.Unchoke())
        while data := await reader.read(1 << 16):
            buffer += data
            received = [codec.decode(frame) for frame in framing.split(buffer)]
            for request in [
                message for message in received if isinstance(message, m.Request)
            ]:
                async with asyncio.timeout(web_client.TIMEOUT_S):
                    block = await self._fetch_block(request)
                ahead = () if request.begin else self._suggestions(request.index)
                send(*ahead, m.Piece(request.index, request.begin, block))
                await writer.drain()

    def _suggestions(self, index: int) -> Iterator[m.SuggestPiece]:
        """Yield suggestions for the pieces that follow a requested piece."""
        begin, end = self._suggested, index + 1 + MAX_PIPELINED
        if not begin - 2 * MAX_PIPELINED <= index < begin:  # the node jumped elsewhere
            begin = index + 1
        self._suggested = min(max(begin, end), self.metainfo.count)
        yield from map(m.SuggestPiece, range(begin, self._suggested))

    async def _fetch_block(self, request: m.Request) -> bytes:
        """Fetch a block, which may span several files."""
        offset = request.index * self.metainfo.piece_length + request.begin
        block = b""
        for index, start, length in self._files.spans(offset, request.length):
            if self.metainfo.files[index].is_padding:
                block += bytes(length)
                continue
            skipped = start - self._cursor[1]
            is_near = self._cursor[0] == index and 0 <= skipped <= MAX_SKIPPED_BYTES
            if self._reply is None or not is_near:
                skipped = await self._open(index, start)
            assert self._reply is not None
            read = self._reply.reader.readexactly
            while skipped:
                skipped -= len(await read(min(skipped, 1 << 16)))
            block += await read(length)
            self._cursor = index, start + length
        return block

    async def _open(self, index: int, start: int) -> int:
        """Request a file from an offset; return how many leading bytes to skip."""
        self._disconnect()
        path = self.metainfo.files[index].path
        url = self.url
        if path or url.endswith("/"):
            inside = "/".join(map(quote, (self.metainfo.name, *path)))
            url = f"{url.rstrip('/')}/{inside}"
        wanted = f"Range: bytes={start}-\r\n" if start else ""
        reply = self._reply = await web_client.get(url, self.node, wanted)
        try:
            reply.require_ok()
        except TransportError as error:
            reason = f"{error} for {url}"
            raise type(error)(reason) from None
        length = reply.header("content-length")
        size = self.metainfo.files[index].length
        if reply.status == 200 and length.isdecimal() and int(length[:18]) < size:
            reason = f"{url} has {length} bytes, and the torrent's file {size}"
            raise web_client.PermanentError(reason)
        return 0 if reply.status == 206 else start  # some servers ignore Range

    def _disconnect(self) -> None:
        if self._reply is not None:
            self._reply.writer.close()
        self._reply = None
