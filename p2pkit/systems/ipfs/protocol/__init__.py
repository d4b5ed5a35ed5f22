"""IPFS: content addressing, so that a block can be fetched from any peer.

Read in this order:

- ``cid``: content identifiers. ``chunkers``: splitting a file into blocks.
- ``unixfs``: blocks that link to blocks.
- ``importer``, ``exporter``: files and directories to a Merkle DAG, and back.
- ``hamt``: very large directories.
- ``dag``: the block store, and limits on an untrusted DAG.
- ``car``: a DAG in one file.
- ``bitswap``, ``wants``, ``ledger``: requesting and serving blocks.
- ``session``: fetching a whole DAG. ``node``: a complete peer.

The ``libp2p`` package provides the connections.
"""

from p2pkit.systems.ipfs.protocol.bitswap import BlockReceived, BlockRefused, IpfsConfig
from p2pkit.systems.ipfs.protocol.car import export_car, import_car
from p2pkit.systems.ipfs.protocol.chunkers import by_content, by_size
from p2pkit.systems.ipfs.protocol.cid import Cid, ContentError
from p2pkit.systems.ipfs.protocol.dag import Blocks
from p2pkit.systems.ipfs.protocol.exporter import extract
from p2pkit.systems.ipfs.protocol.importer import PROFILES, Profile, add
from p2pkit.systems.ipfs.protocol.node import Ipfs

__all__ = [
    "PROFILES", "BlockReceived", "BlockRefused", "Blocks", "Cid", "ContentError",
    "Ipfs", "IpfsConfig", "Profile", "add", "by_content", "by_size", "export_car",
    "extract", "import_car",
]  # fmt: skip
