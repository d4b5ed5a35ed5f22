"""Messages and settings of software updates."""

from collections.abc import Iterable
from functools import cached_property
from hashlib import sha256
from typing import Annotated

from msgspec import Meta, Struct
from msgspec.msgpack import encode

from p2pkit.core import Address, Event, Message, MsgpackCodec
from p2pkit.protocols.hyparview.messages import (
    Count,
    HyParViewConfig,
    PeerAddress,
    Seconds,
    codec_with,
)

NAME_PATTERN = r"^[A-Za-z0-9][A-Za-z0-9._+~%!:-]{0,199}\Z"
MAX_BLOCK_BYTES = 1 << 18
MAX_BLOCKS = 1 << 13
MAX_CATALOG_BYTES = 1 << 20
MAX_SHARERS = 64

Hash = Annotated[bytes, Meta(min_length=32, max_length=32)]
Index = Annotated[int, Meta(ge=0, lt=MAX_BLOCKS)]
Age = Annotated[float, Meta(ge=0)]


def block_bytes(size: int) -> int:
    """Return the block size for a file; even a small file has several blocks."""
    return min(max(-(-size // 8), 64), MAX_BLOCK_BYTES)


class Entry(Struct, frozen=True, array_like=True, dict=True):
    """A file's metadata: its hash, its block hashes, and index data in `about`."""

    name: Annotated[str, Meta(pattern=NAME_PATTERN)]
    size: Annotated[int, Meta(ge=1, le=MAX_BLOCKS * MAX_BLOCK_BYTES)]
    sha256: Hash
    blocks: tuple[Hash, ...]
    about: str = ""

    def __post_init__(self) -> None:
        if len(self.blocks) != -(-self.size // block_bytes(self.size)):
            raise ValueError("its size has changed")

    @cached_property
    def id(self) -> bytes:
        """The file's id in messages: the hash of this entry."""
        return sha256(encode(self)).digest()

    def verify_block(self, index: int, data: bytes) -> bool:
        return sha256(data).digest() == self.blocks[index]

    @classmethod
    def of(cls, name: str, blocks: Iterable[bytes], about: str = "") -> Entry:
        whole = sha256()
        size = 0
        hashes = []
        for block in blocks:
            whole.update(block)
            size += len(block)
            hashes.append(sha256(block).digest())
        return cls(name, size, whole.digest(), tuple(hashes), about)


class Release(Message, frozen=True):
    """A publisher's signed file list; the signature covers the version too."""

    version: Annotated[int, Meta(ge=1)]
    entries: tuple[Entry, ...]
    signature: bytes


class Sharers(Message, frozen=True):
    """The nodes that share a folder, each with the age of its last announcement."""

    ages: Annotated[tuple[tuple[PeerAddress, Age], ...], Meta(max_length=MAX_SHARERS)]
    me_too: bool


class GetCatalog(Message, frozen=True):
    """A request for a peer's catalog; `tag` identifies the cached version."""

    tag: bytes


class Catalog(Message, frozen=True):
    """The files that the sender shares; no `entries` if the cached copy is current."""

    tag: Hash
    entries: tuple[Entry, ...] | None = None
    release: Release | None = None


class Want(Message, frozen=True):
    """A request to announce the blocks of a file, now and as more arrive."""

    file: Hash


class Holds(Message, frozen=True):
    """An announcement of further blocks that the sender has."""

    file: Hash
    blocks: Annotated[tuple[Index, ...], Meta(max_length=MAX_BLOCKS)]


class GetBlock(Message, frozen=True):
    """A request for a block."""

    file: Hash
    index: Index


class Block(Message, frozen=True):
    """A block; `data` is empty if the sender no longer has it."""

    file: Hash
    index: Index
    data: bytes


MESSAGES = (Release, Sharers, GetCatalog, Catalog, Want, Holds, GetBlock, Block)
MAX_MESSAGE_BYTES = 2 * MAX_CATALOG_BYTES + 999
CODEC = MsgpackCodec(*codec_with(*MESSAGES).types, max_bytes=MAX_MESSAGE_BYTES)


class Liar(Event, frozen=True):
    """A peer sent or listed wrong data for a file."""

    peer: Address
    name: str
    reason: str


class UpdatesConfig(HyParViewConfig, frozen=True, kw_only=True):
    """Settings of an update node, in addition to those of its overlay.

    Parameters
    ----------
    key : str
        The publisher's key in hexadecimal: only what it has signed is offered. Without
        one, a name resolves to the content that most sharers have.
    follow : bool
        Whether the files of each release are fetched at once, and not on demand.
    patience_s : float
        Timeout before a block is requested elsewhere. A download fails after five
        times as long without one.
    cache_bytes : int
        Size of the cache of fetched files served to peers; the oldest is evicted.
    """

    max_links: Count = 256
    key: Annotated[str, Meta(pattern="^([0-9a-fA-F]{64})?$")] = ""
    follow: bool = False
    patience_s: Seconds = 2.0
    cache_bytes: Annotated[int, Meta(ge=0)] = 4 << 30
