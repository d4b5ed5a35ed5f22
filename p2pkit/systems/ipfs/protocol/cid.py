"""CIDs: a block is identified by its hash, in a self-describing format.

What it shows: the CID is enough to verify the bytes, wherever they came from. It holds
a version, codec (the block's format), hash function, length and digest. Version 0 has
only the last three, and implies dag-pb and SHA-256.

Source: the CID, multihash and multibase specifications of multiformats.
Read next: ``chunkers.py``.
"""

import hashlib
from base64 import b32encode
from collections.abc import Callable
from contextlib import suppress
from typing import Self

import msgspec

from p2pkit.core import LocalProtocolError, ProtocolError, RemoteProtocolError, brief
from p2pkit.systems.ipfs.protocol.libp2p import encoding

RAW = 0x55
DAG_PB = 0x70
IDENTITY = 0x00
SHA2_256 = 0x12
MAX_DIGEST_BYTES = 128
MAX_BLOCK_BYTES = 2 << 20  # Bitswap's limit

HASHES: dict[int, Callable[[bytes], bytes]] = {
    IDENTITY: lambda data: data,  # a tiny block is inlined in its CID
    SHA2_256: lambda data: hashlib.sha256(data).digest(),
    0x13: lambda data: hashlib.sha512(data).digest(),
    0x14: lambda data: hashlib.sha3_512(data).digest(),
    0x16: lambda data: hashlib.sha3_256(data).digest(),
    0xB220: lambda data: hashlib.blake2b(data, digest_size=32).digest(),
}
"""Hash functions by multihash code; truncated digests are forgeable, so refused."""

EMPTY_DIGESTS = {code: function(b"") for code, function in HASHES.items()}


class ContentError(ProtocolError):
    """A block, DAG or CAR is damaged or incomplete, or exceeds a limit."""


class Cid(msgspec.Struct, frozen=True, gc=False):
    r"""A content identifier (CID): a block's hash, codec and version.

    >>> print(Cid.of(b"hello world\n"))
    bafkreifjjcie6lypi6ny7amxnfftagclbuxndqonfipmb64f2km2devei4
    """

    version: int
    codec: int
    hash: int
    digest: bytes

    @classmethod
    def of(cls, block: bytes, codec: int = RAW, version: int = 1) -> Self:
        """Return the CID of a block, using SHA-256."""
        return cls(version, codec, SHA2_256, hashlib.sha256(block).digest())

    def names(self, block: bytes) -> bool:
        """Return whether these bytes match this CID."""
        return self.hasher()(block) == self.digest

    def hasher(self) -> Callable[[bytes], bytes]:
        """Return the CID's hash function; raise `ContentError` if unsupported."""
        if self.hash not in HASHES:
            reason = f"{self} cannot be verified: hash {self.hash:#x} is not supported"
            raise ContentError(reason)
        return HASHES[self.hash]

    @property
    def is_inline(self) -> bool:
        """Whether the block is embedded in the CID or is empty, so is never fetched."""
        return self.hash == IDENTITY or self.digest == EMPTY_DIGESTS.get(self.hash)

    @property
    def multihash(self) -> bytes:
        """The multihash, which a block's CIDs share across versions and codecs."""
        return encoding.varint(self.hash) + encoding.prefix_length(self.digest)

    def __bytes__(self) -> bytes:
        head = (self.version, self.codec) if self.version else ()
        return b"".join(map(encoding.varint, head)) + self.multihash

    def __str__(self) -> str:
        if self.version == 0:
            return encoding.to_base58(bytes(self))
        return "b" + b32encode(bytes(self)).decode().rstrip("=").lower()

    def __repr__(self) -> str:
        return f"<Cid {self}>"

    @classmethod
    def read(cls, data: bytes) -> tuple[Self, int]:
        """Return the CID that `data` starts with, and where it ends."""
        version = 0
        codec = DAG_PB
        offset = 0
        if not data.startswith(b"\x12\x20"):
            version = 1
            (codec, offset) = encoding.read_varint(data, 1)
        function, offset = encoding.read_varint(data, offset)
        length, offset = encoding.read_varint(data, offset)
        cid = cls(version, codec, function, data[offset : offset + length])
        if length > MAX_DIGEST_BYTES or bytes(cid) != data[: offset + length]:
            raise RemoteProtocolError("not a CID")
        return cid, offset + length

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Decode a CID that fills all of `data`."""
        cid, end = cls.read(data)
        if end != len(data):
            raise RemoteProtocolError("not a CID")
        return cid

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a CID in text form; its first letter names the base."""
        based = f"z{text}" if text.startswith("Qm") else text
        with suppress(LookupError, ValueError, RemoteProtocolError):
            if len(text) < 4 * MAX_DIGEST_BYTES:
                return cls.decode(encoding.BASES[based[0].lower()](based[1:]))
        reason = f"{brief(text)} is not a CID: copy all of it, from Qm or baf on"
        raise LocalProtocolError(reason)


def parse_path(path: Cid | str) -> tuple[Cid, list[str]]:
    """Split ``CID/folder/file``, which may follow ``/ipfs/`` or ``ipfs://``."""
    text = str(path).lstrip().removeprefix("ipfs://").removeprefix("/ipfs/")
    root, *names = text.split("/")
    return Cid.parse(root.rstrip()), [name for name in names if name]
