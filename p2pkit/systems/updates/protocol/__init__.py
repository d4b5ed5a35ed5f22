"""Software updates: files come from any peer, and only their hashes are trusted.

Read ``trust`` (from a name to its hash), then ``fetching`` (blocks by hash). ``node``
runs both on a HyParView overlay, ``indexes`` has the indexes that pip and apt read, and
``messages`` the wire format.
"""

from p2pkit.systems.updates.protocol.fetching import Fetched
from p2pkit.systems.updates.protocol.messages import Liar, UpdatesConfig
from p2pkit.systems.updates.protocol.node import Updates
from p2pkit.systems.updates.protocol.trust import Released, RollbackRefused

__all__ = ["Fetched", "Liar", "Released", "RollbackRefused", "Updates", "UpdatesConfig"]
