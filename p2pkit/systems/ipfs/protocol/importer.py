"""The importer: files and folders become a Merkle DAG, from the leaves up.

What it shows: a CID names a DAG, and one file has many. Two programs get the same CID
only if they use the same profile: the same chunking, leaf format and layout.
Source: the UnixFS specification, with the balanced layout; IPIP-499 for the profiles.
Read next: ``exporter.py``.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from p2pkit.core import LocalProtocolError
from p2pkit.systems.ipfs.protocol import chunkers
from p2pkit.systems.ipfs.protocol.cid import DAG_PB, Cid
from p2pkit.systems.ipfs.protocol.dag import Blocks
from p2pkit.systems.ipfs.protocol.hamt import shard
from p2pkit.systems.ipfs.protocol.unixfs import (
    DagNode,
    Kind,
    Link,
    decode_name,
    encode_name,
)

Tree = bytes | Mapping[str, Any]
"""A file is its bytes; a folder is a dictionary of files and folders by name."""

SizedLink = tuple[Link, int]  # a link to part of a file, and that part's size

SHARD_ABOVE_BYTES = 256 << 10


@dataclass(frozen=True)
class Profile:
    """All choices that change a CID; the defaults are those of ``ipfs add``."""

    chunk_bytes: int = chunkers.CHUNK_BYTES
    max_links: int = 174
    raw_leaves: bool = False  # a leaf is the chunk itself, not a node around it
    version: int = 0
    chunker: Callable[[chunkers.Source, int], Iterator[bytes]] = chunkers.by_size
    shards_by_block: bool = False  # shard by block size, not by names and CIDs

    def __post_init__(self) -> None:
        if self.max_links < 2 or self.version not in (0, 1):
            raise LocalProtocolError("a profile needs max_links >= 2, version 0 or 1")


PROFILES = {
    "default": Profile(),
    "raw-leaves": Profile(raw_leaves=True),
    "cid-v1": Profile(raw_leaves=True, version=1),
    "unixfs-v1-2025": Profile(1 << 20, 1024, True, 1, shards_by_block=True),
    "by-content": Profile(raw_leaves=True, version=1, chunker=chunkers.by_content),
}


def add(
    content: Tree, blocks: Blocks | None = None, profile: Profile | str = "default"
) -> Cid:
    """Return the CID of a file or folder; its blocks go to `blocks`, if given.

    >>> print(add(b""))
    QmbFMke1KXqnYyBBWxB74N4c5SBnJMVAiMNRcGu6x1AwQH
    """
    return Importer(blocks, profile).tree(content).cid


class Importer:
    """Builds blocks with one profile; each method returns a link to its result."""

    def __init__(self, blocks: Blocks | None, profile: Profile | str) -> None:
        if isinstance(profile, str) and profile not in PROFILES:
            reason = f"there is no profile {profile!r}; there are {', '.join(PROFILES)}"
            raise LocalProtocolError(reason)
        self.blocks = blocks
        self.profile = PROFILES[profile] if isinstance(profile, str) else profile

    def tree(self, content: object) -> Link:
        if isinstance(content, Mapping):
            return self.folder(
                {name: self.tree(child) for name, child in content.items()}
            )
        if isinstance(content, bytes | bytearray):
            return self.file(bytes(content))
        reason = f"a file is bytes and a folder a dict, not {type(content).__name__}"
        raise LocalProtocolError(reason)

    def file(self, source: chunkers.Source) -> Link:
        chunks = self.profile.chunker(source, self.profile.chunk_bytes)
        level = [self._leaf(chunk) for chunk in chunks] or [self._leaf(b"")]
        width = self.profile.max_links
        while len(level) > 1:
            starts = range(0, len(level), width)
            level = [self._parent(level[start : start + width]) for start in starts]
        root, _ = level[0]
        return root

    def folder(self, entries: Mapping[str, Link]) -> Link:
        links = [
            link._replace(name=encode_name(name)) for name, link in entries.items()
        ]
        links.sort(key=lambda link: link.name)
        for link in links:
            decode_name(link.name)  # reject names that could not be extracted
        node = DagNode(Kind.FOLDER, links=tuple(links))
        if self.profile.shards_by_block:
            weight = len(node.encode())
        else:
            weight = sum(len(link.name) + len(bytes(link.cid)) for link in links)
        is_large = weight > SHARD_ABOVE_BYTES
        return shard(links, self.node) if is_large else self.node(node)

    def node(self, node: DagNode) -> Link:
        block = node.encode()
        cid = self._store(Cid.of(block, DAG_PB, self.profile.version), block)
        return Link(cid, len(block) + sum(link.total_bytes for link in node.links))

    def _leaf(self, chunk: bytes) -> SizedLink:
        if self.profile.raw_leaves:
            return Link(self._store(Cid.of(chunk), chunk), len(chunk)), len(chunk)
        return self.node(DagNode(Kind.FILE, chunk)), len(chunk)

    def _parent(self, parts: Sequence[SizedLink]) -> SizedLink:
        links, sizes = zip(*parts, strict=True)
        return self.node(DagNode(Kind.FILE, b"", links, sizes)), sum(sizes)

    def _store(self, cid: Cid, block: bytes) -> Cid:
        if self.blocks is not None:
            self.blocks.put(cid, block)
        return cid
