"""File transfer: a servent downloads a file from another over HTTP, in parts.

A file is requested by its index at the servent, ``GET /get/7/name``, or by its hash,
``GET /uri-res/N2R?urn:sha1:...``; a ``Range`` header selects part of it. A firewalled
servent accepts no connections, so the downloader sends a `Push` along the path of the
hit, and the servent connects back, starting with ``GIV``. Only the subset of HTTP that
servents use is implemented.

Source: RFC-Gnutella 0.6, sections 2.2.8 and 4; RFC 2616, sections 10 and 14.35.
"""

import itertools
import re
from collections.abc import Callable
from hashlib import sha1
from typing import NamedTuple
from urllib.parse import quote, unquote

from p2pkit.core import (
    Address,
    BothContext,
    Event,
    LocalProtocolError,
    Operation,
    P2PError,
    PeerUnreachable,
    RemoteProtocolError,
    Timer,
    TransportError,
    format_address,
)
from p2pkit.core.causes import current_cause, working_for
from p2pkit.protocols.gnutella import messages
from p2pkit.protocols.gnutella.library import Library, SharedFile
from p2pkit.protocols.gnutella.links import Link, Links
from p2pkit.protocols.gnutella.router import Router
from p2pkit.protocols.gnutella.wire import Http, Text
from p2pkit.protocols.http import read_range

PART_BYTES = 256 * 1024
"""Bytes per range request; a response may be up to four times as large."""


class Download(Operation[bytes]):
    """The download of a file or of a byte range."""

    def __init__(
        self, began_s: float, number: int, hit: messages.Hit, start: int, end: int
    ) -> None:
        super().__init__("fetch", number=number, began_s=began_s)
        self.hit = hit
        self.start = start
        self.end = end
        self.data = bytearray()
        self.is_pushed = False
        self.cause = 0  # the call for which its requests count
        self.timer: Timer | None = None

    def settle(self, error: P2PError | None) -> None:
        self.cancel()
        if error is None:
            self.finish(bytes(self.data))
        else:
            self.fail(error)

    def fail_unreachable(self, why: str) -> None:
        """Fail the download because its source is unreachable."""
        where = format_address(self.hit.address)
        self.settle(PeerUnreachable(f"{where}, which has {self.hit.name!r}, {why}"))

    def cancel(self) -> None:
        if self.timer is not None:
            self.timer.cancel()

    def matches_giv(self, line: str) -> bool:
        """Return whether a ``GIV`` line comes from the servent that has this file."""
        return f":{self.hit.servent.hex()}/" in line.lower()

    def request(self) -> Http:
        first = self.start + len(self.data)
        last = min(first + PART_BYTES, self.end) - 1
        host = format_address(self.hit.address)
        headers = ("user-agent", "p2pkit"), ("host", host), ("connection", "keep-alive")
        line = f"GET {path_of(self.hit.number, self.hit.name)} HTTP/1.1"
        return Http(line, (*headers, ("range", f"bytes={first}-{last}")))

    def add_response(self, text: Text) -> bool:
        """Append the part in a response; return whether the download is complete.

        Raises `P2PError` if the response does not match the request.
        """
        status = read_status(text)
        where = format_address(self.hit.address)
        if status not in (200, 206):
            reason = f"{where} answers {text.line[9:]!r} for {self.hit.name!r}: search "
            raise TransportError(reason + "again, or fetch it elsewhere")
        offered = messages.read_urn(text.header("x-gnutella-content-urn").encode())
        if offered and self.hit.sha1 and offered != self.hit.sha1:
            reason = f"{self.hit.name!r} at {where} has another SHA-1 than the hit: "
            raise TransportError(reason + "search again, or fetch it elsewhere")
        body = text.body if isinstance(text, Http) else b""
        skipped = self.start + len(self.data) if status == 200 else 0
        self.data += body[skipped : skipped + self.end - self.start - len(self.data)]
        if not body[skipped:] and len(self.data) < self.end - self.start:
            raise RemoteProtocolError("empty range response")
        is_whole = (self.start, self.end) == (0, self.hit.size_bytes)
        if len(self.data) < self.end - self.start:
            return False
        if is_whole and self.hit.sha1 and sha1(self.data).digest() != self.hit.sha1:
            raise RemoteProtocolError("content does not match its hash")
        return True


class Downloads:
    """The downloads of one servent.

    `push` asks a hit's servent to connect to us, and returns whether a route exists.
    """

    def __init__(self, links: Links, push: Callable[[messages.Hit], bool]) -> None:
        self.ctx = links.ctx
        self.config = links.config
        self.streams = links.streams
        self.push = push
        # The queue of downloads on each stream; under None, those that wait for a
        # servent to connect after a Push.
        self._waiting: dict[Address | None, list[Download]] = {None: []}
        # The uploader's idle timeout is twice as long.
        self.pool = StreamPool(self.ctx, self.config.http_s / 2, self._close)
        self._started = 0

    def fetch(self, hit: messages.Hit, start: int, end: int | None) -> Download:
        """Fetch a file, or its byte range ``[start, end)``."""
        stop = hit.size_bytes if end is None else min(end, hit.size_bytes)
        if not 0 <= start <= stop:
            reason = (
                f"invalid byte range from {start} to {end} for a file of "
                f"{hit.size_bytes} bytes: start must be between 0 and the end"
            )
            raise LocalProtocolError(reason)
        self._started += 1
        download = Download(self.ctx.now(), self._started, hit, start, stop)
        download.cause = current_cause(self.ctx)
        download.then(lambda ended: self.ctx.emit(ended.event()))
        if start == stop:
            download.finish(b"")
        elif (stream := self.pool.by_servent.get(hit.address)) is not None:
            self._waiting[stream].append(download)
            if self.pool.mark_busy(stream):
                self._send_next(stream)
        elif self.streams.dial(hit.address, self, Uploads, PushHandler):
            self.pool.by_servent[hit.address] = hit.address
            self._waiting[hit.address] = [download]
        else:
            self._send_push(download)
        return download

    def on_giv(self, stream: Address, text: Text) -> bool:
        """Adopt a stream opened with ``GIV``; return whether we had requested it."""
        waiting = self._waiting[None]
        asked = [download for download in waiting if download.matches_giv(text.line)]
        for download in asked:  # the servent opens one stream for all our Pushes
            waiting.remove(download)
            download.cancel()
        if asked:
            self.streams.transfer(stream, self)
            self.pool.by_servent[asked[0].hit.address] = stream
            self._waiting[stream] = asked
            self._send_next(stream)
        return bool(asked)

    def on_open(self, stream: Address, ours: bool) -> None:
        self._send_next(stream)

    def on_close(self, stream: Address) -> None:
        """Send a Push if the stream never opened; otherwise fail its downloads."""
        self.pool.forget(stream)
        for download in self._waiting.pop(stream, []):
            if download.timer is None and not download.is_pushed:
                with working_for(self.ctx, download.cause):
                    self._send_push(download)
            else:
                download.fail_unreachable(
                    "has closed: search again, or fetch it elsewhere"
                )

    def on_text(self, stream: Address, text: Text) -> None:
        waiting = self._waiting[stream]
        try:
            is_whole = waiting[0].add_response(text)
        except P2PError as error:
            waiting.pop(0).settle(error)
            if isinstance(error, RemoteProtocolError):
                self._close(stream)
                raise
            # Unless the servent is busy, the stream stays: other downloads wait on it,
            # and a Push for a new one is lost while this one is closing.
            if read_status(text) == 503:
                self._close(stream)
                return
            is_whole = False
        if is_whole:
            waiting.pop(0).settle(None)
        self._send_next(stream)

    def stop(self) -> None:
        """Drop all downloads without notifying their callers."""
        for download in itertools.chain(*self._waiting.values()):
            download.cancel()
        self.pool.stop()
        self._waiting = {None: []}

    def _send_next(self, stream: Address) -> None:
        """Send the next request on a stream, or keep it open as idle."""
        if waiting := self._waiting[stream]:
            with working_for(self.ctx, waiting[0].cause):
                self._reset_timeout(waiting[0], stream)
                self.ctx.send_stream(stream, waiting[0].request())
        else:
            self.pool.mark_idle(stream)

    def _send_push(self, download: Download) -> None:
        download.is_pushed = True
        if not self.push(download.hit):
            why = "does not answer, and no link leads there: search again"
            download.fail_unreachable(why)
            return
        self._waiting[None].append(download)
        self._reset_timeout(download, None)

    def _reset_timeout(self, download: Download, stream: Address | None) -> None:
        """Restart the timeout that fails a stalled download."""
        download.cancel()
        wait_s = self.config.http_s
        download.timer = self.ctx.after(
            wait_s, lambda: self._on_timeout(download, stream)
        )

    def _on_timeout(self, download: Download, stream: Address | None) -> None:
        self._waiting[stream].remove(download)
        if stream is not None:
            self._close(stream)
        why = f"has sent nothing in {self.config.http_s:g} s: fetch it elsewhere"
        download.fail_unreachable(why)

    def _close(self, stream: Address) -> None:
        self.streams.close(stream)
        self.on_close(stream)


class StreamPool:
    """A pool of persistent connections to the servents that we download from.

    `ctx` is the node's driver. `leave` closes a stream after `idle_s` idle seconds.

    There is one connection to an address at a time, so two servents download from each
    other in turns: the second waits until the first stream has closed.
    """

    def __init__(
        self, ctx: BothContext, idle_s: float, leave: Callable[[Address], None]
    ) -> None:
        self.ctx = ctx
        self.idle_s = idle_s
        self.on_idle = leave
        self.by_servent: dict[Address, Address] = {}  # streams by listening address
        self._idle: dict[Address, Timer] = {}

    def mark_idle(self, stream: Address) -> None:
        self._idle[stream] = self.ctx.after(self.idle_s, lambda: self.on_idle(stream))

    def mark_busy(self, stream: Address) -> bool:
        """Cancel a stream's idle timer; return whether it was idle."""
        timer = self._idle.pop(stream, None)
        if timer is not None:
            timer.cancel()
        return timer is not None

    def forget(self, stream: Address) -> None:
        self.mark_busy(stream)
        self.by_servent = {k: x for k, x in self.by_servent.items() if x != stream}

    def stop(self) -> None:
        for stream in list(self._idle):
            self.mark_busy(stream)


# Uploads: files are served to any peer, a few at a time.


class Uploaded(Event, frozen=True):
    """A part of a file has been sent."""

    to: Address  # the remote address of the stream
    name: str  # the file's name
    sent_bytes: int  # the size of this part


class Uploads:
    """The HTTP server side: the streams on which peers request our files."""

    def __init__(self, links: Links, library: Library) -> None:
        self.ctx = links.ctx
        self.config = links.config
        self.streams = links.streams
        self.library = library
        self._timers: dict[Address, Timer] = {}

    def adopt(self, stream: Address) -> None:
        """Take ownership of a stream on which files will be requested."""
        self.streams.transfer(stream, self)
        self._reset_timeout(stream)

    def on_open(self, stream: Address, ours: bool) -> None:
        """Do nothing; streams are already open when they are handed to us."""

    def on_close(self, stream: Address) -> None:
        self._timers.pop(stream).cancel()

    def on_text(self, stream: Address, text: Text) -> None:
        """Respond to an HTTP request.

        Raises `RemoteProtocolError` and closes the stream if it is malformed.
        """
        try:
            request = read_request(text)
        except RemoteProtocolError:
            self.ctx.send_stream(stream, response(400))
            self._close(stream)
            raise
        answered = self._respond(stream, request, text)
        self.ctx.send_stream(stream, answered)
        if request.stays and " 503 " not in answered.line:
            self._reset_timeout(stream)
        else:
            self._close(stream)

    def stop(self) -> None:
        for stream in list(self._timers):
            self._close(stream)

    def _respond(self, stream: Address, request: Request, text: Text) -> Http:
        if len(self._timers) > self.config.max_uploads:
            return response(503, ("retry-after", "30"))
        shared = self._find(request)
        if shared is None:
            return response(404)
        size = len(shared.data)
        urn = ("x-gnutella-content-urn", messages.write_urn(shared.sha1).decode())
        part = read_range(text.header("range"), size)
        if part is None and size:
            return response(416, ("content-range", f"bytes */{size}"))
        start, end = part or (0, 0)
        headers = [("content-type", "application/binary"), urn]
        is_part = (start, end) != (0, size)
        if is_part or text.header("range"):
            headers.append(("content-range", f"bytes {start}-{end - 1}/{size}"))
        headers.append(("content-length", str(end - start)))
        body = shared.data[start:end] if request.wants_body else b""
        if body:
            self.ctx.emit(Uploaded(stream, shared.name, len(body)))
        return response(206 if is_part else 200, *headers, body=body)

    def _find(self, request: Request) -> SharedFile | None:
        if request.sha1:
            return self.library.by_sha1(request.sha1)
        shared = self.library.files.get(request.number)
        return shared if shared is not None and shared.name == request.name else None

    def _reset_timeout(self, stream: Address) -> None:
        """Restart the timer that closes the stream if no request arrives."""
        if stream in self._timers:
            self._timers.pop(stream).cancel()
        wait_s = self.config.http_s
        self._timers[stream] = self.ctx.after(wait_s, lambda: self._close(stream))

    def _close(self, stream: Address) -> None:
        if stream in self._timers:
            self._timers.pop(stream).cancel()
        self.streams.close(stream)


# Push: a firewalled servent is asked to connect to the downloader.

MAX_PUSH_DIALS = 8
"""Maximum concurrent connections for Pushes, whose senders choose the address."""


class PushHandler:
    """Sends and forwards Push messages, and handles those addressed to us.

    `links`, `router` and `uploads` are the servent's components.
    """

    def __init__(self, links: Links, router: Router, uploads: Uploads) -> None:
        self.ctx = links.ctx
        self.streams = links.streams
        self.links = links
        self.router = router
        self.uploads = uploads
        self.servent = messages.servent_guid(self.ctx.me.address)
        self._dialing: dict[Address, str] = {}  # the GIV line for each pending dial

    def push(self, hit: messages.Hit) -> bool:
        """Ask a hit's servent to connect to us; return whether a route exists."""
        direct = (link.stream for link in self.links.to(hit.address) if link.is_open)
        route = next(direct, self.router.push_routes.get(hit.servent))
        if route is None or route not in self.links.by_stream:
            return False
        push = messages.Push(
            guid=messages.new_guid(self.ctx.rng),
            ttl=self.router.config.max_ttl,
            servent=hit.servent,
            index=hit.number,
            address=self.ctx.me.address,
        )
        self.ctx.send_stream(route, push)
        return True

    def on_push(self, link: Link, push: messages.Push) -> None:
        """Connect to the downloader if the Push is for us; otherwise forward it.

        Raises `RemoteProtocolError` if there is no route or too many dials are pending.
        """
        if push.servent == self.servent:
            self._connect_back(push)
            return
        route = self.router.push_routes.get(push.servent)
        if route is None:
            raise RemoteProtocolError("push for an unknown servent")
        if push.ttl > 1:
            self.ctx.send_stream(route, messages.next_hop_copy(push))

    def on_open(self, stream: Address, ours: bool) -> None:
        self.ctx.send_stream(stream, Http(self._dialing.pop(stream)))
        self.uploads.adopt(stream)

    def on_close(self, stream: Address) -> None:
        self._dialing.pop(stream, None)

    def on_text(self, stream: Address, text: Text) -> None:
        """Do nothing; once a stream is open, `Uploads` handles its requests."""

    def _connect_back(self, push: messages.Push) -> None:
        shared = self.uploads.library.files.get(push.index)
        name = "" if shared is None else shared.name
        if len(self._dialing) >= MAX_PUSH_DIALS:
            raise RemoteProtocolError("too many pushes")
        if self.streams.dial(push.address, self, Downloads):
            line = f"GIV {push.index}:{self.servent.hex().upper()}/{name}"
            self._dialing[push.address] = line


# HTTP: requests, ranges and responses.

_REQUEST_LINE = re.compile(r"(GET|HEAD) (\S.*) HTTP/1\.([01])")
_GET = re.compile(r"/get/(\d{1,9})/(.+)")
_URN_PATH = "/uri-res/n2r?"
_STATUS = re.compile(r"HTTP/1\.[01] (\d{3})(?: |$)")
REASON_PHRASES = {
    200: "OK",
    206: "Partial Content",
    400: "Bad Request",
    404: "Not Found",
    416: "Requested Range Not Satisfiable",
    503: "Service Unavailable",
}


class Request(NamedTuple):
    """A parsed request for a file, by index and name or by SHA-1."""

    wants_body: bool  # True for GET, False for HEAD
    # The file's index and name, or 0 and ""
    number: int
    name: str
    sha1: bytes  # the content hash, or empty
    stays: bool  # whether the connection is persistent


def read_request(text: Text) -> Request:
    """Parse an HTTP request for a file.

    Raises `RemoteProtocolError` unless it is a GET or HEAD request.
    """
    line = _REQUEST_LINE.fullmatch(text.line)
    if line is None:
        raise RemoteProtocolError("invalid HTTP request line")
    method, path, minor = line.groups()
    connection = text.header("connection", "close" if minor == "0" else "keep-alive")
    keep_alive = connection.lower() != "close"
    number = 0
    name = ""
    sha1 = b""
    if path.lower().startswith(_URN_PATH):
        sha1 = messages.read_urn(unquote(path[len(_URN_PATH) :]).encode()) or b""
    elif match := _GET.fullmatch(path):
        # Servents of version 0.4 end the path in a slash.
        number = int(match[1])
        name = unquote(match[2].removesuffix("/"))
    return Request(method == "GET", number, name, sha1, keep_alive)


def read_status(text: Text) -> int:
    """Return the status code of an HTTP response.

    Raises `RemoteProtocolError` if the status line is malformed.
    """
    match = _STATUS.match(text.line)
    if match is None:
        raise RemoteProtocolError("invalid HTTP status line")
    return int(match[1])


def path_of(number: int, name: str) -> str:
    """Return the URL path that requests a file.

    Examples
    --------
    >>> path_of(7, "small world.pdf")
    '/get/7/small%20world.pdf'
    """
    return f"/get/{number}/{quote(name)}"


def response(status: int, *headers: tuple[str, str], body: bytes = b"") -> Http:
    """Build an HTTP response, adding Content-Length unless `headers` has it."""
    if all(name != "content-length" for name, _ in headers):
        headers = (*headers, ("content-length", str(len(body))))
    line = f"HTTP/1.1 {status} {REASON_PHRASES[status]}"
    return Http(line, (("server", "p2pkit"), *headers), body)
