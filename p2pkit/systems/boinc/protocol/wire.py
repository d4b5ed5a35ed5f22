"""BOINC's wire format: HTTP with XML-like bodies.

The bodies are not valid XML. An upload ends in raw bytes, a task's stderr is included
unescaped, and parts of the client parse line by line. So we write one tag per line and
parse by searching for tags, which also rules out entity expansion.
"""

from collections.abc import Iterator
from hashlib import md5
from html import escape
from math import isfinite
from urllib.parse import quote

from p2pkit.core import RemoteProtocolError
from p2pkit.protocols.http import MAX_HEAD_BYTES, HttpCodec, HttpFraming
from p2pkit.systems.boinc.protocol.config import MAX_FILE_BYTES

MAX_BYTES = MAX_FILE_BYTES + MAX_HEAD_BYTES

# States of a reported task.
COMPUTE_ERROR = 3
UPLOADED = 5

DOWNLOAD_FAILED = -186
"""Exit status of a task that never ran because a file was missing or forged."""

MIN_RESUME_BYTES = 8192
"""Minimum upload size at which a client asks for the offset to resume from."""

PART_METHOD = "PART"
"""Pseudo-method that delivers an incomplete upload; it gets no response."""


class Refusal(RemoteProtocolError):
    """A protocol violation: `reason` names the counter, `why` is the error message."""

    def __init__(self, reason: str, why: str) -> None:
        super().__init__(reason)
        self.why = why


def element(tag: str, /, *children: str, **fields: object) -> str:
    """Build an XML element from the escaped fields, then the children verbatim.

    Examples
    --------
    >>> element("app", element("beta"), name="a<b").split()
    ['<app>', '<name>a&lt;b</name>', '<beta/>', '</app>']
    """
    lines = [
        f"<{name}>{escape(value, False) if type(value) is str else value}</{name}>\n"
        for name, value in fields.items()
    ]
    inside = "".join([*lines, *children])
    return f"<{tag}>\n{inside}</{tag}>\n" if inside else f"<{tag}/>\n"


def find_all(xml: str, tag: str) -> Iterator[str]:
    """Yield the content of each element with this tag."""
    opening = f"<{tag}>"
    closing = f"</{tag}>"
    end = 0
    while (start := xml.find(opening, end)) >= 0 and (
        end := xml.find(closing, start)
    ) >= 0:
        yield xml[start + len(opening) : end].strip()


def text(xml: str, tag: str) -> str:
    """Return the content of the first element with this tag, or an empty string."""
    inside, closed, _ = xml.partition(f"<{tag}>")[2].partition(f"</{tag}>")
    return inside.strip() if closed else ""


def number(xml: str, tag: str) -> float:
    """Parse an element as a number; 0 if it is missing, malformed or out of range."""
    try:
        value = float(text(xml, tag) or 0)
    except ValueError:
        return 0.0
    return value if isfinite(value) and abs(value) < 2**63 else 0.0


def checksum(data: bytes) -> str:
    return md5(data, usedforsecurity=False).hexdigest()


def path_of(url: str) -> str:
    """Return only the path of a URL: our volunteers contact only their project."""
    return quote("/" + url.split("/", 3)[-1])


def upload_body(info: str, data: bytes, offset: int = 0) -> bytes:
    """Build the request body that uploads a file from `offset`; tags stay unclosed."""
    head = (
        f"<data_server_request>\n<file_upload>\n<file_info>\n{info}\n</file_info>\n"
        f"<nbytes>{len(data)}</nbytes>\n<md5_cksum>{checksum(data)}</md5_cksum>\n"
        f"<offset>{offset}</offset>\n<data>\n"
    )
    return head.encode() + data[offset:]


class BoincCodec(HttpCodec):
    """Plain HTTP; a subclass because captures identify a protocol by codec class."""


class UploadFraming(HttpFraming):
    """HTTP framing that also delivers the received part of an incomplete upload.

    Otherwise a broken connection would leave nothing to resume from.
    """

    _next_bytes = MIN_RESUME_BYTES

    def start(self) -> UploadFraming:
        return UploadFraming(self.max_bytes)

    def split(self, buffer: bytearray) -> list[bytes]:
        if messages := super().split(buffer):
            self._next_bytes = MIN_RESUME_BYTES
        if len(buffer) >= self._next_bytes and buffer.startswith(b"POST /upload "):
            self._next_bytes = len(buffer) * 5 // 4  # keeps the total size linear
            messages.append(PART_METHOD.encode() + buffer.removeprefix(b"POST"))
        return messages
