"""Files: the two-level MD4 file hash, and the ``ed2k://`` link that contains it.

A file is split into parts. The hash of a one-part file is that part's MD4; otherwise it
is the MD4 of the part hashes, so a link can verify the list from any peer.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol
from urllib.parse import quote, unquote

from p2pkit import core
from p2pkit.core import Address, LocalProtocolError, brief, parse_address
from p2pkit.core.libraries import load
from p2pkit.systems.edonkey.protocol.config import PART_BYTES

MAX_FILE_BYTES = 4_290_048_000
"""Maximum file size: the whole parts within 32-bit offsets; eMule extends this."""

MAX_PARTS = 8192
MAX_NAME_BYTES = 255
READ_BYTES = 1 << 20

LINK = re.compile(r"ed2k://\|file\|([^|]*)\|([0-9]{1,30})\|([0-9a-f]{32})\|(.*)", re.I)
NAMED_HOST = re.compile(r"(?!localhost:)[0-9._-]*[a-z][\w.-]*:[0-9]{1,5}", re.I)


def md4(data: bytes = b"") -> Any:
    """Return an MD4 hash object; `hashlib` lacks the algorithm under OpenSSL 3."""
    return load("Crypto.Hash.MD4", "edonkey").new(data)


def root_hash(part_hashes: Sequence[bytes]) -> bytes:
    """Return a file's hash, given those of its parts."""
    if len(part_hashes) == 1:
        return part_hashes[0]
    return bytes(md4(b"".join(part_hashes)).digest())


class Ed2kLink(NamedTuple):
    """A parsed ``ed2k://`` link; `str` formats it again."""

    name: str
    size_bytes: int
    hash: bytes
    sources: tuple[Address, ...] = ()

    @classmethod
    def parse(cls, text: str) -> Ed2kLink:
        """Read a link; raise `LocalProtocolError` if it is malformed or unsafe.

        Sources with host names are left out, since nodes do not use DNS.
        """
        text = text.strip()
        if len(re.findall(r"ed2k://(?:\||%7c)", text, re.IGNORECASE)) > 1:
            reason = f"{brief(text)} holds several eDonkey links: give one at a time"
            raise LocalProtocolError(reason)
        if "|" not in text:  # as browsers copy it
            text = re.sub("%7[cC]", "|", text)
        if not (match := LINK.fullmatch(text)):
            reason = (
                f"{brief(text)} is not an eDonkey file link: write "
                "'ed2k://|file|NAME|SIZE|HASH|/' in quotes, with 32 hex digits as HASH"
            )
            raise LocalProtocolError(reason)
        name, size, digits, rest = match.groups()
        try:
            name = unquote(name, errors="strict")
        except UnicodeDecodeError:  # older clients escape Latin-1
            name = unquote(name, "latin-1")
        require_valid(name, int(size))
        listed = re.search(r"(?:^|\|)sources,([^|]+)", rest)
        addresses = listed[1].split(",") if listed else []
        sources = [
            parse_address(address)
            for address in addresses
            if not NAMED_HOST.fullmatch(address)
        ]
        return cls(name, int(size), bytes.fromhex(digits), tuple(sources))

    def __str__(self) -> str:
        name = quote(self.name, safe="")
        digits = self.hash.hex().upper()
        link = f"ed2k://|file|{name}|{self.size_bytes}|{digits}|/"
        sources = ",".join(map(core.format_address, self.sources))
        return f"{link}|sources,{sources}|/" if sources else link


def require_valid(name: str, size_bytes: int) -> None:
    """Raise `LocalProtocolError` for an unsafe file name or an excessive size."""
    if name in ("", ".", "..") or re.search(r"[/\\\0-\x1f\x7f\ud800-\udfff]", name):
        reason = (
            f"the file name {brief(name)} is refused: it must be a name inside a "
            "folder, in UTF-8, without slashes or control characters"
        )
    elif len(name.encode()) > MAX_NAME_BYTES:
        reason = (
            f"the file name {brief(name)} exceeds {MAX_NAME_BYTES} bytes: shorten it"
        )
    elif size_bytes > MAX_FILE_BYTES:
        reason = (
            f"{brief(name)} is too large: its size is given as {size_bytes:,} bytes, "
            f"and eDonkey's 32-bit offsets allow {MAX_FILE_BYTES:,}"
        )
    else:
        return
    raise LocalProtocolError(reason)


class Store(Protocol):
    """Holds a file's bytes; both methods raise `P2PError` if the medium fails."""

    def read(self, start: int, length: int) -> bytes:
        """Return bytes from `start` on; fewer than `length` at the end."""
        ...

    def write(self, start: int, data: bytes) -> None: ...


class MemoryStore:
    """A `Store` in memory."""

    def __init__(self, data: bytes = b"") -> None:
        self.data = bytearray(data)

    def read(self, start: int, length: int) -> bytes:
        return bytes(self.data[start : start + length])

    def write(self, start: int, data: bytes) -> None:
        self.data += bytes(max(0, start - len(self.data)))
        self.data[start : start + len(data)] = data


@dataclass
class File:
    """A complete or partial file at one peer."""

    link: Ed2kLink
    store: Store
    part_bytes: int
    hashes: Sequence[bytes] = ()  # of the parts; empty until a source supplies them
    have: int = 0  # bit i is set once part i is verified

    def __post_init__(self) -> None:
        if self.parts > MAX_PARTS:
            reason = (
                f"{self.link.name!r} would have {self.parts:,} parts, and the limit is "
                f"{MAX_PARTS:,}: raise the setting part_bytes"
            )
            raise LocalProtocolError(reason)

    @classmethod
    def from_store(
        cls, name: str, size_bytes: int, store: Store, part_bytes: int
    ) -> File:
        """Hash a complete file."""
        require_valid(name, size_bytes)
        file = cls(Ed2kLink(name, size_bytes, b""), store, part_bytes)
        file.hashes = [file.hash_of(part) for part in range(file.parts)]
        file.link = file.link._replace(hash=root_hash(file.hashes))
        file.have = file.all_parts
        return file

    @property
    def parts(self) -> int:
        """The number of parts; the last is empty if the part size divides the file."""
        return self.link.size_bytes // self.part_bytes + 1

    @property
    def all_parts(self) -> int:
        return (1 << self.parts) - 1

    @property
    def is_complete(self) -> bool:
        return self.have == self.all_parts

    def span(self, part: int) -> range:
        """Return the offsets of a part's bytes."""
        start = part * self.part_bytes
        return range(start, min(start + self.part_bytes, self.link.size_bytes))

    def hash_of(self, part: int) -> bytes:
        """Return the MD4 of a part as currently stored."""
        digest = md4()
        span = self.span(part)
        for start in span[::READ_BYTES]:
            digest.update(self.store.read(start, min(READ_BYTES, span.stop - start)))
        return bytes(digest.digest())

    def has_range(self, start: int, end: int) -> bool:
        """Return whether a range of bytes lies in verified parts."""
        parts = range(start // self.part_bytes, (end - 1) // self.part_bytes + 1)
        is_inside = start < end <= self.link.size_bytes
        return is_inside and all(self.have >> part & 1 for part in parts)


def link_of(name: str, data: bytes, part_bytes: int = PART_BYTES) -> Ed2kLink:
    """Return the link of a file with this content.

    Examples
    --------
    >>> print(link_of("a b.txt", b"abc"))
    ed2k://|file|a%20b.txt|3|A448017AAF21D8525FC10AE87AA6729D|/
    """
    return File.from_store(name, len(data), MemoryStore(data), part_bytes).link
