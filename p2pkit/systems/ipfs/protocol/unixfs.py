"""UnixFS: files and folders as blocks that link to other blocks.

What it shows: a link is a hash, so the root's CID authenticates the whole DAG, and no
block can link to itself: it would have to contain its own hash. A block is two nested
protobuf messages: dag-pb holds the links, and UnixFS their meaning.

Source: the specifications of DAG-PB and UnixFS. Left out: modes and times of files.
Read next: ``importer.py``.
"""

from enum import IntEnum
from typing import NamedTuple, Self

from p2pkit.core import RemoteProtocolError
from p2pkit.systems.ipfs.protocol.cid import DAG_PB, RAW, Cid, ContentError
from p2pkit.systems.ipfs.protocol.libp2p.encoding import Fields, protobuf

MURMUR3 = 0x22


class Kind(IntEnum):
    FOLDER = 1  # its links have names
    FILE = 2  # its own data, then that of its links
    SYMLINK = 4  # its data is a path
    SHARD = 5  # part of a large folder, see hamt.py


class Link(NamedTuple):
    cid: Cid
    total_bytes: int = 0  # Tsize: the claimed size of the linked sub-DAG
    name: bytes = b""


class DagNode(NamedTuple):
    """A decoded block: a file node, folder, symlink or shard.

    >>> print(Cid.of(DagNode(Kind.FOLDER).encode(), DAG_PB, version=0))
    QmUNLLsPACCz1vLxQVkXqqLX5R1X345qqfHbsf67hvA3Nn
    """

    kind: Kind
    data: bytes = b""
    links: tuple[Link, ...] = ()
    sizes: tuple[int, ...] = ()  # bytes of the file behind each link, for seeking
    fanout: int = 0  # slots of a shard

    @property
    def is_folder(self) -> bool:
        return self.kind in (Kind.FOLDER, Kind.SHARD)

    @property
    def size(self) -> int:
        """The size in bytes that the node claims for its content."""
        if self.is_folder:
            return sum(link.total_bytes for link in self.links)
        return len(self.data) + sum(self.sizes)

    def encode(self) -> bytes:
        meaning = protobuf(
            (1, self.kind),
            (2, self.data or None),
            (3, self.size if self.kind is Kind.FILE else None),
            *((4, size) for size in self.sizes),
            (5, MURMUR3 if self.fanout else None),
            (6, self.fanout or None),
        )
        links = (
            protobuf((1, bytes(link.cid)), (2, link.name), (3, link.total_bytes))
            for link in self.links
        )
        return protobuf(*((2, link) for link in links), (1, meaning))

    @classmethod
    def decode(cls, cid: Cid, block: bytes) -> Self:
        """Decode a block with its CID's codec, or raise `ContentError`."""
        if cid.codec == RAW:
            return cls(Kind.FILE, block)
        try:
            if cid.codec != DAG_PB:
                reason = f"its codec is {cid.codec:#x}"
                raise ValueError(reason)
            return cls._from_fields(Fields(block))
        except (RemoteProtocolError, ValueError) as error:
            reason = f"{cid} is not a UnixFS file or folder: {error}"
            raise ContentError(reason) from error

    @classmethod
    def _from_fields(cls, outer: Fields) -> Self:
        if not outer.blob(1):
            raise ValueError("it does not say what it is")
        inner = Fields(outer.blob(1))
        links = tuple(
            Link(Cid.decode(link.blob(1)), link.number(3), link.blob(2))
            for link in map(Fields, outer.blobs(2))
        )
        kind = Kind(inner.number(1) or Kind.FILE)  # 0 (Raw) is a legacy leaf type
        node = cls(kind, inner.blob(2), links, tuple(inner.numbers(4)), inner.number(6))
        if not node.is_folder and len(node.sizes) != len(links):
            raise ValueError("it does not have one size for each link")
        if kind is Kind.FILE and inner.numbers(3) not in ([], [node.size]):
            reason = f"it claims {inner.number(3):,} bytes, and its parts {node.size:,}"
            raise ValueError(reason)
        if kind is Kind.SYMLINK and (not node.data or 0 in node.data):
            raise ValueError("it is a symlink without a path")
        if kind is Kind.SHARD and node.fanout not in [2**n for n in range(3, 11)]:
            raise ValueError("its fanout is not a power of two from 8 to 1,024")
        return node


def encode_name(name: str) -> bytes:
    """Encode a file name for a link, preserving bytes that are not UTF-8."""
    return name.encode(errors="surrogateescape")


def decode_name(name: bytes) -> str:
    """Decode a link's name; raises `ContentError` if it could escape its folder."""
    if name in (b"", b".", b"..") or b"/" in name or b"\0" in name:
        reason = f"{name[:60].decode(errors='replace')!r} is no name inside a folder"
        raise ContentError(reason)
    return name.decode(errors="surrogateescape")
