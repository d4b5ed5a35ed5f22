"""Bitswap: one message type that carries wants, block presences and blocks.

What it shows: a block is sent without its digest. The receiver hashes it to learn what
it is, so a forged block is not a wrong answer: it is an unrequested block.
Source: the Bitswap specification, version 1.2.0.
Read next: ``wants.py``.
"""

from dataclasses import dataclass, field
from typing import Annotated, NamedTuple, Self

from msgspec import Meta

from p2pkit.core import Address, Event, Heard, RemoteProtocolError, Settings
from p2pkit.systems.ipfs.protocol.cid import HASHES, IDENTITY, Cid
from p2pkit.systems.ipfs.protocol.dag import MEMORY_BYTES
from p2pkit.systems.ipfs.protocol.libp2p.encoding import (
    Fields,
    protobuf,
    read_varint,
    varint,
)

VERSIONS = ("/ipfs/bitswap/1.2.0", "/ipfs/bitswap/1.1.0")


class Want(NamedTuple):
    """A wantlist entry: a request for a block or its presence, or a cancellation."""

    cid: Cid
    cancel: bool = False
    only_have: bool = False  # want-have: ask only for presence
    send_dont_have: bool = True  # ask for DONT_HAVE if it is missing


@dataclass
class Bitswap:
    wants: list[Want] = field(default_factory=list)
    blocks: dict[Cid, bytes] = field(default_factory=dict)
    has: dict[Cid, bool] = field(default_factory=dict)
    is_full: bool = False  # these wants replace all earlier ones

    def encode(self) -> bytes:
        wants = [
            (1, protobuf((1, bytes(cid)), (2, 1), (3, cancel), (4, have), (5, dont)))
            for cid, cancel, have, dont in self.wants
        ]
        blocks = [protobuf((1, _prefix(c)), (2, b)) for c, b in self.blocks.items()]
        has = [protobuf((1, bytes(cid)), (2, not yes)) for cid, yes in self.has.items()]
        return protobuf(
            (1, protobuf(*wants, (2, self.is_full or None)) or None),
            *((3, block) for block in blocks),
            *((4, presence) for presence in has),
        )

    @classmethod
    def decode(cls, data: bytes) -> Self:
        fields = Fields(data)
        wantlist = Fields(fields.blob(1))
        message = cls(is_full=bool(wantlist.number(2)))
        entries = map(Fields, wantlist.blobs(1))
        for entry in sorted(entries, key=lambda entry: -entry.number(2)):  # by priority
            flags = (bool(entry.number(number)) for number in (3, 4, 5))
            message.wants.append(Want(Cid.decode(entry.blob(1)), *flags))
        for entry in map(Fields, fields.blobs(3)):
            message.blocks[_cid_of(entry.blob(1), entry.blob(2))] = entry.blob(2)
        for entry in map(Fields, fields.blobs(4)):
            message.has[Cid.decode(entry.blob(1))] = not entry.number(2)
        return message


def _prefix(cid: Cid) -> bytes:
    """Return a CID's prefix: everything but its digest."""
    return b"".join(map(varint, (cid.version, cid.codec, cid.hash, len(cid.digest))))


def _cid_of(prefix: bytes, block: bytes) -> Cid:
    version, offset = read_varint(prefix)
    codec, offset = read_varint(prefix, offset)
    function, _ = read_varint(prefix, offset)
    if function not in HASHES or function == IDENTITY:  # never requested
        raise RemoteProtocolError("unknown hash function")
    return Cid(version, codec, function, HASHES[function](block))


class BlockReceived(Heard, frozen=True):
    """A wanted block was received; `what` is its CID, as text."""

    size_bytes: int = 0


class BlockRefused(Event, frozen=True):
    """A peer sent a block whose hash matches nothing that we requested."""

    sender: Address


Count = Annotated[int, Meta(ge=1)]
Seconds = Annotated[float, Meta(gt=0)]


class IpfsConfig(Settings, frozen=True):
    """The settings of an IPFS node."""

    profile: str = "default"
    """How content is imported: a name in `PROFILES`."""
    max_bytes: Count = MEMORY_BYTES
    """Capacity of the in-memory store, and so the maximum size of fetched content."""
    window: Count = 128
    """Maximum blocks that one fetch wants concurrently."""
    pipeline: Count = 16
    """Maximum outstanding block requests per peer; fewer for a slow one."""
    max_wants: Count = 16_384
    """Maximum wantlist entries remembered per peer."""
    retry_s: Seconds = 3.0
    """Seconds until blocks are requested elsewhere, and contacts are redialed."""
    search_s: Seconds = 10.0
    """A fetch fails after this long without a block, if no neighbor offers one."""
    stall_s: Seconds = 60.0
    """A fetch always fails after this long without a block: 256 KiB at 35 kbit/s."""
