"""Malicious DAGs that have valid hashes but must not be extracted."""

from p2pkit.systems.ipfs.protocol import Blocks, Cid
from p2pkit.systems.ipfs.protocol.cid import DAG_PB
from p2pkit.systems.ipfs.protocol.libp2p.encoding import protobuf
from p2pkit.systems.ipfs.protocol.unixfs import DagNode, Kind, Link


def put(blocks: Blocks, node: DagNode | bytes, codec: int = DAG_PB) -> Cid:
    block = node if isinstance(node, bytes) else node.encode()
    blocks.put(cid := Cid.of(block, codec), block)
    return cid


def nested_file(blocks: Blocks, leaf: bytes, width: int, levels: int) -> Cid:
    cid, size = put(blocks, DagNode(Kind.FILE, leaf)), len(leaf)
    for _ in range(levels):
        node = DagNode(Kind.FILE, b"", (Link(cid),) * width, (size,) * width)
        cid, size = put(blocks, node), node.size
    return cid


def folders(blocks: Blocks, names: list[bytes], levels: int = 1) -> Cid:
    cid = put(blocks, DagNode(Kind.FILE, b"x"))
    for _ in range(levels):
        links = tuple(Link(cid, 0, name) for name in names)
        cid = put(blocks, DagNode(Kind.FOLDER, links=links))
    return cid


def file_with_wrong_sizes(blocks: Blocks, sizes: tuple[int, ...]) -> Cid:
    return put(
        blocks,
        DagNode(Kind.FILE, b"", (Link(nested_file(blocks, b"abc", 1, 0)),), sizes),
    )


BAD = {
    "claims 1,000,000,000,000,000 bytes": lambda b: nested_file(
        b, bytes(1000), 1000, 4
    ),
    "and its parts 0": lambda b: put(b, protobuf((1, protobuf((1, 2), (3, 10**15))))),
    "more than 1,000,000 links": lambda b: nested_file(b, b"", 10, 30),
    "1,000,000 links": lambda b: folders(b, [b"a", b"b"], 60),
    "more than 128 levels": lambda b: nested_file(b, b"x", 1, 1500),
    "not the 7 bytes": lambda b: file_with_wrong_sizes(b, (7,)),
    "not the 0 bytes": lambda b: file_with_wrong_sizes(b, (0,)),
    "one size for each link": lambda b: file_with_wrong_sizes(b, ()),
    "'..' is no name": lambda b: folders(b, [b".."]),
    "'../a' is no name": lambda b: folders(b, [b"../a"]),
    "the same name": lambda b: folders(b, [b"a", b"a"]),
    "symlink without a path": lambda b: put(b, DagNode(Kind.SYMLINK, b"\0")),
    "fanout": lambda b: put(b, DagNode(Kind.SHARD, fanout=2**40)),
    "codec is 0x71": lambda b: put(b, b"\xa0", 0x71),
}
"""Maps the expected error text to a function that stores a DAG and returns its root."""
