"""Central index: one server lists the files of all peers and answers every search.

``index`` is the server's role and ``peer`` the client's; ``node`` runs either.
``messages`` has the messages and their wire format.
"""

from p2pkit.protocols.central_index.messages import (
    CentralIndexConfig,
    Expired,
    IndexGone,
    Registered,
)
from p2pkit.protocols.central_index.node import CentralIndex
from p2pkit.protocols.central_index.peer import Source

__all__ = [
    "CentralIndex", "CentralIndexConfig", "Expired", "IndexGone", "Registered",
    "Source",
]  # fmt: skip
