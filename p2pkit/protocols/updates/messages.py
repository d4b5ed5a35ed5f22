"""Messages and settings of software updates."""

from __future__ import annotations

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

NAME = r"^[A-Za-z0-9][A-Za-z0-9._+~%!:-]{0,199}\Z"
MAX_BLOCK_BYTES = 1 << 18
MAX_BLOCKS = 1 << 13
MAX_CATALOG_BYTES = 1 << 20
MAX_SHARERS = 64

Hash = Annotated[bytes, Meta(min_length=32, max_length=32)]
Index = Annotated[int, Meta(ge=0, lt=MAX_BLOCKS)]


def block_bytes(size: int) -> int:
    """Return the length of a file's blocks: even a small one has some to swap."""
    return min(max(-(-size // 8), 64), MAX_BLOCK_BYTES)


class Entry(Struct, frozen=True, array_like=True, dict=True):
    """One file: its hash, those of its blocks, and what an index says `about` it."""

    name: Annotated[str, Meta(pattern=NAME)]
    size: Annotated[int, Meta(ge=1, le=MAX_BLOCKS * MAX_BLOCK_BYTES)]
    sha256: Hash
    blocks: tuple[Hash, ...]
    about: str = ""

    def __post_init__(self) -> None:
        if len(self.blocks) != -(-self.size // block_bytes(self.size)):
            raise ValueError("its size has changed")

    @cached_property
    def id(self) -> bytes:
        """What peers call the file: the hash of all this."""
        return sha256(encode(self)).digest()

    def is_block(self, index: int, data: bytes) -> bool:
        return sha256(data).digest() == self.blocks[index]

    @classmethod
    def of(cls, name: str, blocks: Iterable[bytes], about: str = "") -> Entry:
        whole, size, hashes = sha256(), 0, []
        for block in blocks:
            whole.update(block)
            size += len(block)
            hashes.append(sha256(block).digest())
        return cls(name, size, whole.digest(), tuple(hashes), about)


class Release(Message, frozen=True):
    """All that a publisher offers; the signature covers the version too."""

    version: Annotated[int, Meta(ge=1)]
    entries: tuple[Entry, ...]
    signature: bytes


class Sharers(Message, frozen=True):
    """Nodes that share a folder, and how many seconds ago each said so."""

    ages: Annotated[
        tuple[tuple[PeerAddress, Annotated[float, Meta(ge=0)]], ...],
        Meta(max_length=MAX_SHARERS),
    ]
    me_too: bool


class GetCatalog(Message, frozen=True):
    """What do you share? I have the catalog with this `tag`."""

    tag: bytes


class Catalog(Message, frozen=True):
    """What I share; no `entries` if you have them already."""

    tag: Hash
    entries: tuple[Entry, ...] | None = None
    release: Release | None = None


class Want(Message, frozen=True):
    """Tell me which blocks of this file you have, now and as more come."""

    file: Hash


class Holds(Message, frozen=True):
    """I have these blocks too."""

    file: Hash
    blocks: Annotated[tuple[Index, ...], Meta(max_length=MAX_BLOCKS)]


class GetBlock(Message, frozen=True):
    """Send me this block."""

    file: Hash
    index: Index


class Block(Message, frozen=True):
    """A block; no `data` if it is not here any more."""

    file: Hash
    index: Index
    data: bytes


MESSAGES = (Release, Sharers, GetCatalog, Catalog, Want, Holds, GetBlock, Block)
CODEC = MsgpackCodec(
    *codec_with(*MESSAGES).types, max_bytes=2 * MAX_CATALOG_BYTES + 999
)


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
        one, a name stands for the bytes that most sharers have.
    follow : bool
        Whether the files of each release are fetched at once, and not on demand.
    patience_s : float
        Seconds until a block is asked of another peer. A download fails after five
        times as long without one.
    cache_bytes : int
        How much of what was fetched is kept for others; the oldest goes first.
    """

    max_links: Count = 256
    key: Annotated[str, Meta(pattern="^([0-9a-fA-F]{64})?$")] = ""
    follow: bool = False
    patience_s: Seconds = 2.0
    cache_bytes: Annotated[int, Meta(ge=0)] = 4 << 30
