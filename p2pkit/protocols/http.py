"""A minimal HTTP/1.1 for trackers, BOINC projects and file transfers.

Source: RFC 9110 and RFC 9112. Simplified: a message is buffered whole, and its body is
delimited by Content-Length. ``systems/web.py`` serves bodies of any size.
"""

import re
from http import HTTPStatus
from urllib.parse import parse_qsl, unquote

from p2pkit.core import FrameTooLarge, Framing, Message, RemoteProtocolError

Headers = tuple[tuple[str, str], ...]

MAX_HEAD_BYTES = 1 << 16

_REQUEST = re.compile(r"([A-Z]+) (\S+) HTTP/1\.[01]")
_STATUS = re.compile(r"HTTP/1\.[01] ([1-5][0-9]{2})(?: .*)?")
_LENGTH = re.compile(rb"(?i)\ncontent-length:[ \t]*(\d{1,18})")
_RANGE = re.compile(r"bytes\s*[= ]\s*(\d{0,15})-(\d{0,15})", re.IGNORECASE)
_PHRASES = {status.value: status.phrase for status in HTTPStatus}


class Request(Message, frozen=True):
    """An HTTP request.

    Examples
    --------
    >>> request = Request("GET", "/a%20b?format=car", headers=(("Range", "bytes=2-"),))
    >>> request.path, request.query, request.header("range")
    ('/a b', {'format': 'car'}, 'bytes=2-')
    """

    method: str
    target: str
    body: bytes = b""
    headers: Headers = ()

    @property
    def path(self) -> str:
        return unquote(self.target.partition("?")[0])

    @property
    def query(self) -> dict[str, str]:
        return dict(parse_qsl(self.target.partition("?")[2], keep_blank_values=True))

    def header(self, name: str) -> str:
        return _header_value(self.headers, name)


class Response(Message, frozen=True):
    """An HTTP response; Content-Length is added when it is sent."""

    status: int
    body: bytes = b""
    headers: Headers = ()

    def header(self, name: str) -> str:
        return _header_value(self.headers, name)


def _header_value(headers: Headers, name: str) -> str:
    return next((value for key, value in headers if key.lower() == name.lower()), "")


class HttpCodec:
    """The codec for requests and responses of at most `max_bytes` in total."""

    def __init__(self, max_bytes: int = 1 << 16) -> None:
        self.max_bytes = max_bytes

    def encode(self, message: Request | Response) -> bytes:
        if isinstance(message, Request):
            first = f"{message.method} {message.target} HTTP/1.1"
        else:
            first = f"HTTP/1.1 {message.status} {_PHRASES.get(message.status, '')}"
        headers = (*message.headers, ("Content-Length", len(message.body)))
        lines = [first, *(f"{name}: {value}" for name, value in headers), "", ""]
        return "\r\n".join(lines).encode("latin-1") + message.body

    def decode(self, data: bytes) -> Request | Response:
        head, _, body = data.partition(b"\r\n\r\n")
        first, *lines = head.decode("latin-1").split("\r\n")
        headers = tuple(
            (name, value.strip())
            for name, _, value in (line.partition(":") for line in lines)
            if name.lower() != "content-length"
        )
        if _header_value(headers, "transfer-encoding"):
            raise RemoteProtocolError("body without a length")
        if match := _REQUEST.fullmatch(first):
            return Request(match[1], match[2], body, headers)
        if match := _STATUS.fullmatch(first):
            return Response(int(match[1]), body, headers)
        raise RemoteProtocolError("not HTTP")


class HttpFraming(Framing):
    """HTTP framing: headers up to an empty line, then Content-Length bytes."""

    def __init__(self, max_bytes: int = 1 << 16) -> None:
        self.max_bytes = max_bytes

    def split(self, buffer: bytearray) -> list[bytes]:
        """Remove and return the complete messages at the front of `buffer`."""
        frames: list[bytes] = []
        while (head := buffer.find(b"\r\n\r\n", 0, MAX_HEAD_BYTES)) >= 0:
            length = _LENGTH.search(buffer[:head])
            end = head + 4 + (int(length[1]) if length else 0)
            if end > self.max_bytes:
                reason = f"{end} bytes were announced, and {self.max_bytes} are taken"
                raise FrameTooLarge(reason)
            if end > len(buffer):
                return frames
            frames.append(bytes(buffer[:end]))
            del buffer[:end]
        if len(buffer) > MAX_HEAD_BYTES:
            reason = f"the headers have not ended after {MAX_HEAD_BYTES} bytes"
            raise FrameTooLarge(reason)
        return frames


def read_range(text: str, size: int) -> tuple[int, int] | None:
    """Parse a Range header into ``(start, end)``; None if it is unsatisfiable.

    A malformed header selects the whole body, as HTTP specifies.

    Examples
    --------
    >>> read_range("bytes=2-4", 10), read_range("bytes=-3", 10), read_range("", 10)
    ((2, 5), (7, 10), (0, 10))
    >>> read_range("bytes=10-", 10) is None
    True
    """
    match = _RANGE.fullmatch(text.strip())
    if match is None or match.groups() == ("", ""):
        return 0, size
    first, last = match.groups()
    if not first:
        count = min(int(last), size)
        return (size - count, size) if count else None
    start, end = int(first), min(int(last or size) + 1, size)
    if last and int(last) < start:
        return 0, size
    return (start, end) if start < size else None
