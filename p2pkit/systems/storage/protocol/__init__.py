"""Storage: values survive node failures through replication or erasure coding.

Read ``reed_solomon`` for the code, ``node`` for put and get, ``holders`` for locating
and moving fragments, and ``repair``. ``isal`` computes the same code with a C library.
``members`` and ``tasks`` are shared with the ``dynamo`` package.
"""

from p2pkit.systems.storage.protocol.messages import Repaired, StorageConfig
from p2pkit.systems.storage.protocol.node import Storage

__all__ = ["Repaired", "Storage", "StorageConfig"]
