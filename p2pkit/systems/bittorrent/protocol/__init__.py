"""BitTorrent: a swarm shares one file, and every peer contributes bandwidth.

Read in this order:

- ``metainfo``: the torrent file. ``messages``: the peer wire protocol.
- ``pieces``: which peer has which piece. ``picking``: piece selection.
- ``choking``: which peers to upload to.
- ``download``, ``upload``, ``exchange``: downloading, uploading, and both together.
- ``tracker``, ``udp_tracker``: peer discovery.
- ``extensions``: peer exchange, and fetching the metadata of an infohash.
- ``hash_trees``: the Merkle trees of version 2 torrents.
- ``encryption``: for peers that require it.
- ``node``: a complete peer.
"""

from p2pkit.systems.bittorrent.protocol.download import PieceRefused, PieceVerified
from p2pkit.systems.bittorrent.protocol.exchange import Completed
from p2pkit.systems.bittorrent.protocol.messages import BitTorrentConfig
from p2pkit.systems.bittorrent.protocol.metainfo import File, Magnet, Metainfo
from p2pkit.systems.bittorrent.protocol.node import BitTorrent
from p2pkit.systems.bittorrent.protocol.pieces import MemoryStore, Store
from p2pkit.systems.bittorrent.protocol.tracker import Tracker, TrackerConfig

__all__ = [
    "BitTorrent", "BitTorrentConfig", "Completed", "File", "Magnet", "MemoryStore",
    "Metainfo", "PieceRefused", "PieceVerified", "Store", "Tracker", "TrackerConfig",
]  # fmt: skip
