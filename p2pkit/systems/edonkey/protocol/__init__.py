"""eDonkey: servers index files and broker connections, and peers transfer the data.

Read in this order: ``files.py`` (hashes and links), ``messages.py`` and ``wire.py``
(the format), ``server.py`` (ids, search, sources, callbacks), ``session.py`` (a peer's
side of that), ``uploads.py`` (the queue and credits), ``download.py`` (parts from many
sources), ``connections.py`` (handshakes), ``node.py`` (all of one peer).
"""

from p2pkit.systems.edonkey.protocol.config import EdonkeyConfig
from p2pkit.systems.edonkey.protocol.download import PartCorrupt, PartVerified, Queued
from p2pkit.systems.edonkey.protocol.files import Ed2kLink, link_of
from p2pkit.systems.edonkey.protocol.node import Edonkey
from p2pkit.systems.edonkey.protocol.server import Ed2kServer
from p2pkit.systems.edonkey.protocol.session import Hit

__all__ = [
    "Ed2kLink", "Ed2kServer", "Edonkey", "EdonkeyConfig", "Hit", "PartCorrupt",
    "PartVerified", "Queued", "link_of",
]  # fmt: skip
