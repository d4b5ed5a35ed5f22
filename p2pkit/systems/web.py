"""A node's web server for local programs: media players, pip, apt and browsers.

It runs in the node's own event loop, so a handler may call the protocol and wait for
its operations. h11 does the parsing. Only GET and HEAD are served, and pages from
other loopback origins may read the responses (CORS).
"""

import asyncio
import re
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, suppress
from dataclasses import dataclass
from http import HTTPStatus

import h11

from p2pkit.core import Address, P2PError, format_address
from p2pkit.net.node import address_of, stream_socket
from p2pkit.protocols.http import Headers, Request, Response, read_range

IDLE_TIMEOUT_S = 60
"""How long a client may take to send its next request."""

MAX_CLIENTS = 256

LOCAL_ORIGIN = re.compile(r"https?://(localhost|127(\.\d+){3}|\[::1\])(:\d+)?")


@dataclass(frozen=True)
class StreamedResponse:
    """A response whose body is generated while it is sent.

    ``read(start, end)`` yields the bytes of that range. If `size` is unknown, ranges
    are unsupported: it is called with zeros, and yields everything. If it raises a
    `P2PError` the connection is aborted, so that the client detects the truncation.
    """

    read: Callable[[int, int], AsyncGenerator[bytes]]
    size: int | None
    headers: Headers = ()
    status: int = 200


Handler = Callable[[Request], Awaitable[Response | StreamedResponse]]


def text(status: int, sentence: str) -> Response:
    """Return a plain-text response with a one-line message."""
    kind = ("Content-Type", "text/plain; charset=utf-8")
    return Response(status, f"{sentence}\n".encode(), (kind,))


@asynccontextmanager
async def serving(listen: Address, answer: Handler) -> AsyncIterator[Address]:
    """Serve HTTP at `listen`, where port 0 is any free one; yield the address.

    A `P2PError` from `answer` goes to the client as status 502, or 504 for a timeout.
    Any other error is a bug, and is raised here.
    """
    clients: dict[asyncio.Task[None], asyncio.StreamWriter] = {}

    def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if len(clients) >= MAX_CLIENTS or sock.fileno() < 0:
            writer.close()
            return
        task = tasks.create_task(
            _serve_client(reader, writer, answer), name="web client"
        )
        clients[task] = writer
        task.add_done_callback(lambda _: clients.pop(task).close())

    sock = stream_socket(listen)
    try:
        async with asyncio.TaskGroup() as tasks:
            server = await asyncio.start_server(accept, sock=sock)
            try:
                yield address_of(sock)
            finally:
                server.close()
                for task, writer in clients.items():
                    writer.transport.abort()
                    task.cancel()
    except ExceptionGroup as group:
        raise group.exceptions[0] from None


async def start_server(stack: AsyncExitStack, listen: Address, answer: Handler) -> str:
    """Serve HTTP until `stack` closes; return the server's URL, without a path."""
    address = await stack.enter_async_context(serving(listen, answer))
    return f"http://{format_address(address)}"


async def _serve_client(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, answer: Handler
) -> None:
    """Serve one client's requests in order, until either side disconnects."""
    http = h11.Connection(h11.SERVER)
    with suppress(ConnectionError, TimeoutError, P2PError, h11.RemoteProtocolError):
        while request := await _next_request(http, reader):
            response = await _handle_request(request, answer)
            async with aclosing(_response_events(request, response)) as events:
                async for event in events:
                    if writer.is_closing():
                        return
                    writer.write(http.send(event) or b"")
                    await writer.drain()
            if http.our_state is not h11.DONE:
                return
            http.start_next_cycle()


async def _next_request(
    http: h11.Connection, reader: asyncio.StreamReader
) -> Request | None:
    request = None
    async with asyncio.timeout(IDLE_TIMEOUT_S):
        while True:
            match http.next_event():
                case h11.NEED_DATA:
                    http.receive_data(await reader.read(1 << 16))
                case h11.Request(method=method, target=target, headers=raw):
                    headers = tuple((k.decode(), v.decode("latin-1")) for k, v in raw)
                    request = Request(method.decode(), target.decode(), b"", headers)
                case h11.EndOfMessage() | h11.ConnectionClosed():
                    return request


async def _handle_request(
    request: Request, answer: Handler
) -> Response | StreamedResponse:
    if request.method == "OPTIONS" and _cors(request):
        asked = request.header("access-control-request-headers")
        allowed = ("Access-Control-Allow-Headers", asked or "Range")
        return Response(200, headers=(allowed,))
    if request.method not in ("GET", "HEAD"):
        return Response(405, headers=(("Allow", "GET, HEAD"),))
    try:
        return await answer(request)
    except P2PError as error:
        return text(504 if isinstance(error, TimeoutError) else 502, str(error))


def _cors(request: Request) -> Headers:
    """Return CORS headers that allow only loopback origins to read a response."""
    origin = request.header("origin")
    if not LOCAL_ORIGIN.fullmatch(origin):
        return ()
    exposed = "Access-Control-Expose-Headers", "*"
    return ("Access-Control-Allow-Origin", origin), exposed


def _is_cached(request: Request, response: Response | StreamedResponse) -> bool:
    """Return whether If-None-Match names the response's entity tag."""
    tags = re.findall(r'"[^"]*"|\*', request.header("if-none-match"))
    own = [value for name, value in response.headers if name.lower() == "etag"]
    return bool(own) and (own[0] in tags or "*" in tags)


async def _response_events(
    request: Request, response: Response | StreamedResponse
) -> AsyncGenerator[h11.Event]:
    """Yield the h11 events of a response: its head and the requested body range."""
    size = len(response.body) if isinstance(response, Response) else response.size
    status = response.status
    headers = [*response.headers]
    start = 0
    end = size or 0
    headers += [*_cors(request), ("Vary", "Origin")]
    if status == HTTPStatus.OK and _is_cached(request, response):
        status = HTTPStatus.NOT_MODIFIED
        size = None
        end = 0
    if size is not None and status == HTTPStatus.OK:
        headers.append(("Accept-Ranges", "bytes"))
        # With If-Range the client may hold another version; the full body is safe.
        if size and request.header("range") and not request.header("if-range"):
            start, end = read_range(request.header("range"), size) or (0, 0)
            status, part = (206, f"{start}-{end - 1}") if end else (416, "*")
            headers.append(("Content-Range", f"bytes {part}/{size}"))
    if size is not None:
        headers.append(("Content-Length", str(end - start)))
    phrase = HTTPStatus(status).phrase
    yield h11.Response(status_code=status, headers=headers, reason=phrase)
    has_body = request.method != "HEAD" and status != HTTPStatus.NOT_MODIFIED
    if has_body and (end or size is None):
        if isinstance(response, Response):
            yield h11.Data(response.body[start:end])
        else:
            async with aclosing(response.read(start, end)) as parts:
                async for data in parts:
                    if data:  # an empty chunk would end the body
                        yield h11.Data(data)
    yield h11.EndOfMessage()
