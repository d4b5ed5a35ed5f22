"""The IPFS gateway: ``GET /ipfs/CID/path``, for programs that speak only HTTP.

With ``format=raw`` or ``format=car`` the client gets blocks and can verify them, so it
need not trust the gateway. Otherwise it gets the file itself, unverified.
Source: the Trustless Gateway and Path Gateway specifications of IPFS.
"""

import asyncio
import html
import mimetypes
import re
from collections.abc import AsyncGenerator, Iterable, Iterator
from itertools import chain
from math import inf
from urllib.parse import quote

from p2pkit.core import LocalProtocolError
from p2pkit.net.node import NetNode
from p2pkit.protocols.http import Headers, Request, Response
from p2pkit.systems.ipfs.protocol import car
from p2pkit.systems.ipfs.protocol.cid import Cid, parse_path
from p2pkit.systems.ipfs.protocol.dag import Blocks, DagSize, NotFound, walk
from p2pkit.systems.ipfs.protocol.exporter import read, resolve, scan
from p2pkit.systems.ipfs.protocol.unixfs import DagNode, Link
from p2pkit.systems.web import StreamedResponse, text

IPLD = "application/vnd.ipld."
_ENTITY_BYTES = re.compile(r"(-?[0-9]{1,19}):(-?[0-9]{1,19}|\*)")


async def answer(node: NetNode, request: Request) -> Response | StreamedResponse:
    """Serve a request from an `Ipfs` node's store, fetching missing blocks."""
    if not request.path.startswith("/ipfs/"):
        return text(404, "this is an IPFS gateway: ask for /ipfs/CID")
    reply = ResponseBuilder(node, request)
    try:
        return await reply.make()
    except LocalProtocolError as error:
        return text(400, str(error))
    except NotFound as error:
        return text(404 if reply.may_fetch else 412, str(error))


class ResponseBuilder:
    """Builds the response to one request."""

    def __init__(self, node: NetNode, request: Request) -> None:
        self.node = node
        self.request = request
        self.blocks: Blocks = node.protocol.blocks
        self.options = _parse_accept(request.header("accept")) | request.query
        self.may_fetch = "only-if-cached" not in request.header("cache-control")
        self.path: list[Cid] = []  # the blocks from the root to the target

    async def make(self) -> Response | StreamedResponse:
        """Resolve the path, and respond in the requested format."""
        form = self._option("format", "", "raw", "car")
        root, names = parse_path(self.request.path)
        steps = self._fetch_and_walk(resolve(self.blocks, root, names))
        self.path = [step async for step in steps]
        cid = self.path[-1]
        if form == "raw":
            headers = self._headers(f"{IPLD}raw", f"{cid}.raw", f"{cid}.bin")
            return Response(200, self.blocks[cid], headers)
        if form == "car":
            return self._car(cid)
        if self._open(cid).is_folder:
            return await self._folder(cid)
        return self._file(cid, names[-1] if names else "")

    def _car(self, cid: Cid) -> StreamedResponse:
        self._option("car-version", "1")
        self._option("car-order", "dfs", "unk")
        dups = self._option("car-dups", "n", "y")
        span = self.options.get("entity-bytes", "")
        scope = self._option("dag-scope", "all", "entity", "block")
        steps: Iterable[object] = [cid]
        if span or scope == "entity":
            steps = self._walk_entity(cid, span or "0:*")
        elif scope == "all":
            self._open(cid)
            steps = walk(self.blocks, cid, repeat=dups == "y")

        async def body(start: int, end: int) -> AsyncGenerator[bytes]:
            yield car.header(cid)
            sent = set[Cid]()
            async for step in self._fetch_and_walk(chain(self.path[:-1], steps)):
                if isinstance(step, Cid) and (dups == "y" or step not in sent):
                    sent.add(step)
                    yield car.section(step, self.blocks[step])

        kind = f"{IPLD}car; version=1; order=dfs; dups={dups}"
        tag = f"{cid}.car.{scope}.{dups}{span}"
        return StreamedResponse(body, None, self._headers(kind, tag, f"{cid}.car"))

    def _walk_entity(self, cid: Cid, span: str) -> Iterator[object]:
        """Traverse a folder's listing, or a file's inclusive byte range FROM:TO."""
        node = self._open(cid)
        if match := _ENTITY_BYTES.fullmatch(span):
            ends = (int(bound.replace("*", "-1")) for bound in match.groups())
            first, last = (n if n >= 0 else max(0, node.size + n) for n in ends)
            if node.is_folder:
                return scan(self.blocks, cid)
            if first <= min(last, node.size):
                return read(self.blocks, cid, first, last + 1)
        reason = f"entity-bytes is FROM:TO or FROM:*, within {node.size:,} bytes"
        raise LocalProtocolError(reason)

    def _file(self, cid: Cid, name: str) -> StreamedResponse:
        async def body(start: int, end: int) -> AsyncGenerator[bytes]:
            async for step in self._fetch_and_walk(read(self.blocks, cid, start, end)):
                if isinstance(step, bytes):
                    yield step

        # The slash keeps a name from being read as a URL that states its own type.
        kind, encoding = mimetypes.guess_type("/" + self.options.get("filename", name))
        headers = self._headers(None if encoding else kind, str(cid))
        return StreamedResponse(body, self._open(cid).size, headers)

    async def _folder(self, cid: Cid) -> Response | StreamedResponse:
        """Return the folder's ``index.html``, or else a listing."""
        steps = self._fetch_and_walk(scan(self.blocks, cid))
        names = sorted([step.name async for step in steps if isinstance(step, Link)])
        here = quote(self.request.path.rstrip("/"))
        if b"index.html" in names:
            steps_to = self._fetch_and_walk(resolve(self.blocks, cid, ["index.html"]))
            index = [step async for step in steps_to][-1]
            if not self.request.path.endswith("/"):  # relative links need the slash
                query = "".join(self.request.target.partition("?")[1:])
                return Response(301, headers=(("Location", f"{here}/{query}"),))
            if not self._open(index).is_folder:
                return self._file(index, "index.html")
        rows = (
            f'<li><a href="{here}/{quote(name, safe="")}">'
            f"{html.escape(name.decode(errors='replace'))}</a>\n"
            for name in names
        )
        page = f"<!doctype html><title>{cid}</title>\n<ul>\n{''.join(rows)}</ul>\n"
        headers = self._headers("text/html; charset=utf-8", f"{cid}.html")
        return Response(200, page.encode(), headers)

    async def _fetch_and_walk[T](self, steps: Iterable[T]) -> AsyncGenerator[T]:
        """Yield the steps of a DAG traversal, fetching each missing block first."""
        ipfs = self.node.protocol
        for step in steps:
            if isinstance(step, Cid) and step not in self.blocks:
                if not (self.may_fetch and ipfs.host.peers):
                    reason = f"this node does not have block {step}"
                    raise NotFound(reason)
                await self.node.network.run(ipfs.block(str(step)), inf)
            await asyncio.sleep(0)  # a long traversal must not block the event loop
            yield step

    def _open(self, cid: Cid) -> DagNode:
        node = self.blocks.node(cid)
        DagSize(node.size).require_bounded(cid, self.blocks.max_bytes)
        return node

    def _option(self, name: str, default: str, *others: str) -> str:
        value = self.options.get(name, default)
        if value != default and value not in others:
            known = " or ".join(filter(None, (default, *others)))
            reason = f"{name}={value} is not served here: ask for {known}"
            raise LocalProtocolError(reason)
        return value

    def _headers(self, kind: str | None, tag: str, saved_as: str = "") -> Headers:
        headers = {
            "Content-Type": kind,
            "Etag": f'"{tag}"',
            "Cache-Control": "public, max-age=29030400, immutable",
            "Vary": "Accept",
            "X-Ipfs-Path": quote(self.request.path),
        }
        if saved_as:
            name = quote(self.options.get("filename", saved_as))
            headers["Content-Disposition"] = f'attachment; filename="{name}"'
            headers["X-Content-Type-Options"] = "nosniff"
        return tuple((name, value) for name, value in headers.items() if value)


def _parse_accept(accept: str) -> dict[str, str]:
    """Translate an Accept header into the equivalent query parameters.

    >>> _parse_accept("text/html, application/vnd.ipld.car; dups=y")
    {'format': 'car', 'car-dups': 'y'}
    """
    for offer in accept.lower().replace(" ", "").split(","):
        kind, *parameters = offer.split(";")
        if kind in (f"{IPLD}raw", f"{IPLD}car"):
            pairs = (parameter.partition("=") for parameter in parameters)
            options = {f"car-{name}": value for name, _, value in pairs}
            return {"format": kind.removeprefix(IPLD), **options}
    return {}
