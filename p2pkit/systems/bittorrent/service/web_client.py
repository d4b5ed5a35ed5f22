"""A small HTTP client for trackers and web seeds, limited to loopback by default."""

import asyncio
import os
import re
from typing import NamedTuple
from urllib.parse import quote, urljoin, urlsplit

from p2pkit.core import Address, P2PError, TransportError, format_address
from p2pkit.core.errors import close_on_error
from p2pkit.net.node import NetNode, is_allowed_ip

TIMEOUT_S = 15.0
MAX_HEAD_BYTES = 1 << 20
MAX_REDIRECTS = 5

REQUEST_ERRORS = (P2PError, OSError, EOFError)
"""The exceptions that a request may raise; a timeout is an `OSError`."""


class PermanentError(TransportError):
    """A server refused the request or is not allowed; retrying soon will not help."""


class Response(NamedTuple):
    """The status and head of a response, and the stream that carries its body."""

    status: int
    head: str
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    def header(self, name: str) -> str:
        """Return the value of a header; empty if there is none."""
        match = re.search(rf"(?im)^{name}: *([^\r\n]*)", self.head)
        return match[1].strip() if match else ""

    def require_ok(self) -> None:
        """Raise unless the status is 2xx."""
        if not 200 <= self.status < 300:
            is_lasting = 400 <= self.status < 500 and self.status not in (408, 429)
            reason = "HTTP " + self.head.partition("\r\n")[0].partition(" ")[2][:60]
            raise (PermanentError if is_lasting else TransportError)(reason)


async def get(url: str, node: NetNode, headers: str = "") -> Response:
    """Send a GET request from a node's address, and follow redirects."""
    outside = node.network.outside
    for _ in range(MAX_REDIRECTS):
        scheme, place, path = split_url(url, ("http", "https"), outside=outside)
        # On loopback a tracker lists a peer at its request's source address.
        is_same = (":" in place[0]) == (":" in node.me.address[0])
        reader, writer = await asyncio.open_connection(
            *place,
            ssl=scheme == "https" or None,
            limit=MAX_HEAD_BYTES,
            local_addr=(node.me.address[0], 0) if is_same else None,
        )
        head = f"Host: {format_address(place)}\r\nUser-Agent: p2pkit\r\n{headers}"
        try:
            with close_on_error(writer):
                writer.write(f"GET {path} HTTP/1.0\r\n{head}\r\n".encode())
                head = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1")
                reply = Response(int(head.split(None, 2)[1]), head, reader, writer)
        except (ValueError, IndexError, EOFError, asyncio.LimitOverrunError) as error:
            reason = "the reply is not HTTP"
            raise TransportError(reason) from error
        if not (300 <= reply.status < 400 and reply.header("location")):
            return reply
        writer.close()
        url = urljoin(url, reply.header("location"))
    reason = f"more than {MAX_REDIRECTS} redirects"
    raise PermanentError(reason)


def split_url(
    url: str, schemes: tuple[str, ...], *, outside: bool
) -> tuple[str, Address, str]:
    """Return a URL's scheme, address and target; `PermanentError` if disallowed."""
    try:
        split = urlsplit(url)
        host, port = (split.hostname or "").encode("idna").decode(), split.port
    except ValueError:  # a bad port, name or IPv6 address
        split = urlsplit("")
        host = ""
        port = None
    host = "127.0.0.1" if host == "localhost" else host
    if split.scheme not in schemes or not host:
        reason = f"not a valid {' or '.join(schemes)} URL"
        raise PermanentError(reason)
    if not (outside or is_allowed_ip(host, outside=False)):
        reason = f"{host} is outside this machine; pass --allow-outside to contact it"
        raise PermanentError(reason)
    target = (split.path or "/") + (f"?{split.query}" if split.query else "")
    port = port or (443 if split.scheme == "https" else 80)
    return split.scheme, (host, port), quote(target, safe="/%:@!$&'()*+,;=~?")


def describe_error(error: BaseException) -> tuple[str, bool]:
    """Return why a request failed, in a few words, and whether that is permanent."""
    why = str(error) or type(error).__name__
    if isinstance(error, TimeoutError):
        why = f"no reply in {TIMEOUT_S:g} s"
    elif isinstance(error, EOFError):
        why = "the reply ends too early"
    elif isinstance(error, ConnectionError) and error.errno:
        why = os.strerror(error.errno).lower()
    return why, isinstance(error, PermanentError)
